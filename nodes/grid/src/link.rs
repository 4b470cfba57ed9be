//! Outgoing connections to nodes, used by clients and by other nodes. There is one per node, opened
//! on demand, and it multiplexes many requests. If it breaks, all pending requests fail with an
//! unknown outcome.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use host::{Addr, CancelOnDrop, Class, Host, Members, Mutex, Receiver, Sender, Style, Thread};
use tokio::sync::oneshot;

use crate::wire::{Reply, Request};

/// The request timeout. No node works on a request for longer.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(120);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// How long sent data may stay unacknowledged before the connection is dropped and reopened. This
/// exceeds the time a node needs to read a backlog of rows that fills the window.
const UNACKED_TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Default)]
struct PendingRequests {
    last_id: u64,
    calls: BTreeMap<u64, oneshot::Sender<Reply>>,
    closed: bool,
}

/// A connection.
struct Link {
    _reader: CancelOnDrop,
    sender: Mutex<Sender>,
    waiting: Arc<Mutex<PendingRequests>>,
}

async fn read(mut receiver: Receiver, waiting: Arc<Mutex<PendingRequests>>) {
    while let Ok(Some(frame)) = receiver.recv().await {
        let Some((id, reply)) = Reply::decode(&frame) else { break };
        if let Some(call) = waiting.lock().calls.remove(&id) {
            let _ = call.send(reply);
        }
    }
    let mut waiting = waiting.lock();
    waiting.closed = true;
    waiting.calls.clear();
}

/// Connections to all nodes.
pub(crate) struct Links {
    host: Host,
    thread: Thread,
    addresses: BTreeMap<u64, Addr>,
    open: Mutex<BTreeMap<u64, Arc<Link>>>,
}

impl Links {
    /// Creates an empty connection pool that reads responses on `thread`.
    pub(crate) fn new(host: &Host, thread: &Thread, members: &Members) -> Arc<Links> {
        let addresses = members.all.iter().map(|m| (m.id, m.client_addr.clone())).collect();
        let host = host.clone();
        let thread = thread.clone();
        let open = Mutex::default();
        Arc::new(Links { host, thread, addresses, open })
    }

    async fn link(&self, node: u64) -> io::Result<Arc<Link>> {
        let cached = self.open.lock().get(&node).cloned();
        if let Some(link) = cached.filter(|link| !link.waiting.lock().closed) {
            return Ok(link);
        }
        let addr = self.addresses.get(&node).ok_or(io::ErrorKind::NotFound)?;
        let (sender, receiver) =
            self.host.net().dial(addr, CONNECT_TIMEOUT, Style::Stream).await?.split();
        sender.give_up_after(UNACKED_TIMEOUT);
        let waiting = Arc::new(Mutex::new(PendingRequests::default()));
        let reader =
            CancelOnDrop(vec![self.thread.spawn("grid_link", read(receiver, waiting.clone()))]);
        let link = Arc::new(Link { _reader: reader, sender: Mutex::new(sender), waiting });
        self.open.lock().insert(node, link.clone());
        Ok(link)
    }

    /// Sends a request to `node` and waits for the response. It times out, since a node that lost
    /// power never responds.
    pub(crate) async fn request(
        &self,
        node: u64,
        request: &Request,
        body: Bytes,
    ) -> io::Result<Reply> {
        let exchange = self.exchange(node, request, body);
        let response = self.host.clock().within(REQUEST_TIMEOUT, exchange).await;
        response.unwrap_or(Err(io::ErrorKind::TimedOut.into()))
    }

    async fn exchange(&self, node: u64, request: &Request, body: Bytes) -> io::Result<Reply> {
        let link = self.link(node).await?;
        let (response, sent) = {
            let mut sender = link.sender.lock();
            let mut waiting = link.waiting.lock();
            if waiting.closed {
                return Err(io::ErrorKind::ConnectionReset.into());
            }
            let (response_sender, response) = oneshot::channel();
            waiting.last_id += 1;
            let id = waiting.last_id;
            waiting.calls.insert(id, response_sender);
            (response, sender.send(Class(request.class()), request.encode(id, body)))
        };
        sent.await?;
        response.await.map_err(|_| io::ErrorKind::ConnectionReset.into())
    }
}
