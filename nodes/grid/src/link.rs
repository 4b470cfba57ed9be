//! Outgoing connections to nodes, used by clients and by other nodes. There is one per node, opened
//! on demand, and it multiplexes many requests. If it breaks, all pending requests fail with an
//! unknown outcome.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use host::{
    Addr, CancelOnDrop, DeliveryMode, Host, IoClass, Members, Mutex, Receiver, Sender, Thread,
};
use tokio::sync::oneshot;

use crate::wire::{GridRequest, Reply};

/// The request timeout. No node works on a request for longer.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(120);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// How long sent data may stay unacknowledged before the connection is dropped and reopened. This
/// exceeds the time a node needs to read a backlog of rows that fills the window.
const UNACKED_TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Default)]
struct PendingRequests {
    last_id: u64,
    reply_senders: BTreeMap<u64, oneshot::Sender<Reply>>,
    is_closed: bool,
}

/// A connection.
struct NodeConnection {
    _reader_task: CancelOnDrop,
    sender: Mutex<Sender>,
    pending: Arc<Mutex<PendingRequests>>,
}

async fn receive_replies(mut receiver: Receiver, waiting: Arc<Mutex<PendingRequests>>) {
    while let Ok(Some(frame)) = receiver.recv().await {
        let Some((id, reply)) = Reply::decode(&frame) else { break };
        if let Some(call) = waiting.lock().reply_senders.remove(&id) {
            let _ = call.send(reply);
        }
    }
    let mut waiting = waiting.lock();
    waiting.is_closed = true;
    waiting.reply_senders.clear();
}

/// Connections to all nodes.
pub(crate) struct ConnectionPool {
    host: Host,
    reader_thread: Thread,
    addresses: BTreeMap<u64, Addr>,
    connections: Mutex<BTreeMap<u64, Arc<NodeConnection>>>,
}

impl ConnectionPool {
    /// Creates an empty connection pool that reads responses on `thread`.
    pub(crate) fn new(host: &Host, thread: &Thread, members: &Members) -> Arc<ConnectionPool> {
        let addresses = members.all.iter().map(|m| (m.id, m.client_addr.clone())).collect();
        let host = host.clone();
        let thread = thread.clone();
        let connections = Mutex::default();
        Arc::new(ConnectionPool { host, reader_thread: thread, addresses, connections })
    }

    async fn get_or_connect(&self, node: u64) -> io::Result<Arc<NodeConnection>> {
        let cached = self.connections.lock().get(&node).cloned();
        if let Some(link) = cached.filter(|link| !link.pending.lock().is_closed) {
            return Ok(link);
        }
        let addr = self.addresses.get(&node).ok_or(io::ErrorKind::NotFound)?;
        let (sender, receiver) =
            self.host.net().dial(addr, CONNECT_TIMEOUT, DeliveryMode::Stream).await?.split();
        sender.give_up_after(UNACKED_TIMEOUT);
        let pending = Arc::new(Mutex::new(PendingRequests::default()));
        let reader = CancelOnDrop(vec![
            self.reader_thread.spawn("grid_link", receive_replies(receiver, pending.clone())),
        ]);
        let link =
            Arc::new(NodeConnection { _reader_task: reader, sender: Mutex::new(sender), pending });
        self.connections.lock().insert(node, link.clone());
        Ok(link)
    }

    /// Sends a request to `node` and waits for the response. It times out, since a node that lost
    /// power never responds.
    pub(crate) async fn request(
        &self,
        node: u64,
        request: &GridRequest,
        body: Bytes,
    ) -> io::Result<Reply> {
        let exchange = self.request_without_timeout(node, request, body);
        let response = self.host.clock().timeout(REQUEST_TIMEOUT, exchange).await;
        response.unwrap_or(Err(io::ErrorKind::TimedOut.into()))
    }

    async fn request_without_timeout(
        &self,
        node: u64,
        request: &GridRequest,
        body: Bytes,
    ) -> io::Result<Reply> {
        let link = self.get_or_connect(node).await?;
        let (response, sent) = {
            let mut sender = link.sender.lock();
            let mut waiting = link.pending.lock();
            if waiting.is_closed {
                return Err(io::ErrorKind::ConnectionReset.into());
            }
            let (response_sender, response) = oneshot::channel();
            waiting.last_id += 1;
            let id = waiting.last_id;
            waiting.reply_senders.insert(id, response_sender);
            (response, sender.send(IoClass(request.message_class()), request.encode(id, body)))
        };
        sent.await?;
        response.await.map_err(|_| io::ErrorKind::ConnectionReset.into())
    }
}
