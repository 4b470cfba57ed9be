//! Incoming connections. Each request runs in its own task on its partition's thread, and replies
//! are sent in order of completion. A malformed request closes the connection.
//!
//! Not modelled: a limit on concurrent requests per connection. Clients enforce their own (see
//! `stream`).

use std::sync::Arc;
use std::time::Duration;

use host::{Conn, IoClass, Listener, Receiver, Sender};
use tokio::sync::mpsc;

use crate::node::GridNode;
use crate::wire::{GridRequest, Reply};

/// Pause after a failed accept.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(20);

/// Accepts and serves connections forever.
pub(crate) async fn accept_loop(node: Arc<GridNode>, listener: Listener) {
    loop {
        match listener.accept().await {
            Ok(conn) => spawn_connection(&node, conn),
            Err(_) => node.host.clock().sleep(ACCEPT_RETRY_DELAY).await,
        }
    }
}

fn spawn_connection(node: &Arc<GridNode>, conn: Conn) {
    let (sender, receiver) = conn.split();
    let (replies, outgoing) = mpsc::unbounded_channel();
    let thread = node.host.thread("net");
    drop(thread.spawn("grid_reply", send_replies(sender, outgoing)));
    drop(thread.spawn("grid_receive", receive_requests(node.clone(), receiver, replies)));
}

async fn receive_requests(
    node: Arc<GridNode>,
    mut receiver: Receiver,
    replies: mpsc::UnboundedSender<(u64, Reply)>,
) {
    while let Ok(Some(frame)) = receiver.recv().await {
        let Some((id, request, body)) = GridRequest::decode(&frame) else { return };
        let handler = node.clone();
        let replies = replies.clone();
        let thread = node.thread_for(&request).clone();
        drop(thread.spawn("grid_request", async move {
            let reply = handler.handle_request(request, body).await;
            let _ = replies.send((id, reply));
        }));
    }
}

async fn send_replies(mut sender: Sender, mut outgoing: mpsc::UnboundedReceiver<(u64, Reply)>) {
    while let Some((id, reply)) = outgoing.recv().await {
        if sender.send(IoClass("reply"), reply.encode(id)).await.is_err() {
            return;
        }
    }
}
