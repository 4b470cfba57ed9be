//! The store node: starts Raft, listens for clients and dispatches their requests. A command is
//! proposed, and gets its reply once it is applied. A read waits until Raft confirms that it is
//! safe, and then reads the table. Other requests get an immediate reply.
//!
//! On shutdown, a node stops accepting connections, waits for Raft to stop, sends the resulting
//! replies, and closes its connections. Redirects contain only a member id; a client can request
//! the members' addresses separately.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use host::{Conn, Host, Listener, Members, Mutex, Task, Thread};
use raft_driver::members::{Changed, Target};
use raft_driver::{ProposeError, Raft};

use crate::Config;
use crate::batch::{Proposer, Write};
use crate::command::Command;
use crate::config::Close;
use crate::connection::{self, Limits, Outbox};
use crate::event::StoreEvent;
use crate::machine::SharedTable;
use crate::plants::Plants;
use crate::proposal::{GROUP, error_reply, proposal_reply};
use crate::wire::{Item, RejectReason, Reply, Request};

/// How long to wait after a failed `accept`.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(20);
/// How long a shutdown waits for the last replies to be sent.
const REPLY_DRAIN_TIMEOUT: Duration = Duration::from_secs(1);

/// Runs a store node until it is stopped or its disk fails. Call it at each boot.
pub async fn run(host: Host, config: Config, members: Members) -> io::Result<()> {
    let invalid = |why: String| io::Error::new(io::ErrorKind::InvalidInput, why);
    config.validate().map_err(invalid)?;
    let me = members
        .get(members.me)
        .ok_or_else(|| invalid("this host is not a member of the cluster".into()))?;
    let table = SharedTable::open(&host, &config).await?;
    let machine = |_| -> Box<dyn raft_driver::StateMachine> { Box::new(table.machine()) };
    let raft = raft_driver::start(&host, &config.raft, &members, &[GROUP], machine).await?;
    let listener = host.net().listen(&me.client_addr).await?;
    host.emit(StoreEvent::Serving { keys: table.lock().keys() });
    let thread = host.thread("client");
    let table_and_peers = (&table, members.all.len() as u64 - 1);
    let (writes, batching) = Proposer::new(&host, &thread, &raft, &config.own, table_and_peers);
    let batching = batching.map(|batching| thread.spawn("store_batches", batching));
    let node = Arc::new(Node {
        thread,
        writes,
        plants: Plants::of(&host),
        host,
        config,
        members,
        raft,
        table,
        connections: Mutex::new(BTreeMap::new()),
    });
    let accepting = node.thread.spawn("store_accept", accept(node.clone(), listener));
    let settings = &node.config.own;
    let collecting = (!settings.collect_every.is_zero()).then(|| {
        let work = collect_garbage_periodically(
            node.host.clone(),
            settings.collect_every,
            settings.collect_above.0,
        );
        node.thread.spawn("store_collect", work)
    });
    let mut ended = pin!(node.raft.ended());
    let mut stopping = pin!(node.host.stopping());
    let early = poll_fn(|cx| match ended.as_mut().poll(cx) {
        Poll::Ready(outcome) => Poll::Ready(Some(outcome)),
        Poll::Pending => stopping.as_mut().poll(cx).map(|()| None),
    });
    let early = early.await;
    accepting.cancel();
    let outcome = match early {
        Some(outcome) => outcome,
        None => {
            if node.config.own.close == Close::AtOnce {
                node.table.close();
            }
            let outcome = ended.await;
            if node.table.was_used_after_close() { Ok(()) } else { outcome }
        }
    };
    batching.into_iter().chain(collecting).for_each(Task::cancel);
    node.close().await;
    outcome
}

/// Forces a garbage collection at each interval `every` if memory use exceeds `above` bytes.
async fn collect_garbage_periodically(host: Host, every: Duration, above: u64) {
    let memory = host.memory();
    loop {
        host.clock().sleep(every).await;
        if memory.used() > above {
            memory.collect().await;
        }
    }
}

/// A client connection's outbox and tasks.
struct Connection {
    outbox: Outbox,
    receiving: Task,
    replying: Task,
}

struct Node {
    host: Host,
    plants: Plants,
    thread: Thread,
    config: Config,
    members: Members,
    raft: Raft,
    writes: Proposer,
    table: SharedTable,
    /// The open connections, numbered in the order in which they were accepted.
    connections: Mutex<BTreeMap<u64, Connection>>,
}

impl Node {
    /// Closes all connections once their last replies are sent, or after `REPLY_DRAIN_TIMEOUT`.
    async fn close(&self) {
        let open = std::mem::take(&mut *self.connections.lock());
        let mut outboxes = Vec::new();
        let mut replying = Vec::new();
        for connection in open.into_values() {
            connection.receiving.cancel();
            connection.outbox.finish();
            outboxes.push(connection.outbox);
            replying.push(connection.replying);
        }
        let sent = async {
            for task in replying {
                task.join().await;
            }
        };
        if self.host.clock().within(REPLY_DRAIN_TIMEOUT, sent).await.is_none() {
            outboxes.iter().for_each(Outbox::close);
        }
    }
}

async fn accept(node: Arc<Node>, listener: Listener) {
    for number in 0.. {
        match listener.accept().await {
            Ok(conn) if node.connections.lock().len() as u64 >= node.config.own.max_clients => {
                conn.split().0.abort();
            }
            Ok(conn) => start_connection(&node, number, conn),
            Err(_) => node.host.clock().sleep(ACCEPT_RETRY_DELAY).await,
        }
    }
}

/// Spawns the two tasks of a connection. They run on the accepting thread, so neither can finish
/// before the connection is registered.
fn start_connection(node: &Arc<Node>, number: u64, conn: Conn) {
    let (tx, rx) = conn.split();
    let outbox = Outbox::default();
    let settings = &node.config.own;
    let limits = Limits { requests: settings.max_requests, idle: settings.idle_timeout };
    let server = node.clone();
    let serve = move |outbox: &Outbox, id, request| serve(&server, outbox, id, request);
    let receiving = connection::receive(node.host.clone(), rx, outbox.clone(), limits, serve);
    let replying = connection::send_replies(tx, outbox.clone());
    let server = node.clone();
    let replying = async move {
        let closed_gracefully = replying.await;
        // Injected bug: an aborted connection keeps its slot forever, a common leak in connection
        // pools.
        if !closed_gracefully && server.plants.place_not_freed {
            return;
        }
        if let Some(ended) = server.connections.lock().remove(&number) {
            ended.receiving.cancel();
        }
    };
    let receiving = node.thread.spawn("store_receive", receiving);
    let replying = node.thread.spawn("store_reply", replying);
    node.connections.lock().insert(number, Connection { outbox, receiving, replying });
}

/// Starts a request; its reply will be pushed into the outbox.
fn serve(node: &Arc<Node>, outbox: &Outbox, id: u64, request: Request) {
    let settings = &node.config.own;
    match request {
        Request::Write { value, .. } if value.len() as u64 > settings.max_value.0 => {
            outbox.push(id, Reply::Rejected { reason: RejectReason::ValueTooLong });
        }
        Request::Write { value, .. }
            if node.table.buffers.allocate_text("request", value.len() as u64).is_err() =>
        {
            outbox.push(id, Reply::Busy);
        }
        Request::Write { origin, action, key, value } => {
            let outbox = outbox.clone();
            node.writes.start(node.members.me, Write { outbox, id, origin, action, key, value });
        }
        Request::Open => open_session(node, outbox, id),
        Request::Get { key } if node.plants.stale_get => {
            outbox.push(id, look_up(&node.table, &key));
        }
        Request::Get { key } => read(node, outbox, id, move |table| look_up(table, &key)),
        Request::Range { from, to, limit } => {
            let max_bytes = settings.max_range.0;
            read(node, outbox, id, move |table| list(table, &from, &to, limit, max_bytes));
        }
        Request::Transfer { to } if node.members.get(to).is_none() => {
            outbox.push(id, Reply::Rejected { reason: RejectReason::NoSuchMember });
        }
        Request::Transfer { to } => transfer(node, outbox, id, to),
        Request::Members => reply_with_membership(node, outbox, id),
        Request::Addresses => {
            let addr =
                |m: &host::Member| (m.id, Bytes::copy_from_slice(m.client_addr.0.as_bytes()));
            outbox.push(id, Reply::Addresses(node.members.all.iter().map(addr).collect()));
        }
        Request::Change(target) => change_membership(node, outbox, id, target),
        Request::Status => {
            let table = node.table.lock();
            let index = table.index;
            let hash = table.hash();
            let keys = table.keys();
            let me = node.members.me;
            let leader = node.raft.leader(GROUP);
            outbox.push(id, Reply::Status { me, leader, index, hash, keys });
        }
    }
}

fn open_session(node: &Node, outbox: &Outbox, id: u64) {
    let outbox = outbox.clone();
    let open = Command::Open { limit: node.config.own.max_sessions }.encode();
    node.raft.propose_with(GROUP, &open, Bytes::new(), crc32fast::hash(b""), move |done| {
        outbox.push(id, proposal_reply(done));
    });
}

fn read(
    node: &Node,
    outbox: &Outbox,
    id: u64,
    query: impl FnOnce(&SharedTable) -> Reply + Send + 'static,
) {
    let outbox = outbox.clone();
    let table = node.table.clone();
    node.raft.read_with(GROUP, move |outcome| {
        outbox.push(id, outcome.map_or_else(error_reply, |()| query(&table)));
    });
}

/// Transfers leadership to `to`. Succeeds if `to` is already the leader, so that a client can retry
/// after an unknown outcome.
fn transfer(node: &Node, outbox: &Outbox, id: u64, to: u64) {
    if to == node.members.me && node.raft.leader(GROUP) == to {
        return outbox.push(id, Reply::Done { version: 0 });
    }
    let outbox = outbox.clone();
    node.raft.transfer_with(GROUP, to, move |outcome| {
        outbox.push(
            id,
            match outcome {
                Ok(()) => Reply::Done { version: 0 },
                // The transfer timed out, but may still happen.
                Err(ProposeError::Dropped) => Reply::OutcomeUnknown,
                Err(error) => error_reply(error),
            },
        );
    });
}

/// Replies with the membership if this node considers itself the leader, and redirects otherwise.
fn reply_with_membership(node: &Node, outbox: &Outbox, id: u64) {
    let leader = node.raft.leader(GROUP);
    outbox.push(
        id,
        match leader == node.members.me {
            true => Reply::Members(node.raft.membership(GROUP)),
            false => Reply::Redirect { leader },
        },
    );
}

fn change_membership(node: &Node, outbox: &Outbox, id: u64, target: Target) {
    let outbox = outbox.clone();
    node.raft.change_with(GROUP, target, move |outcome| {
        outbox.push(
            id,
            match outcome {
                Ok(Changed::Done { index }) => Reply::Done { version: index },
                Ok(Changed::Refused(why)) => Reply::Rejected { reason: RejectReason::Change(why) },
                Err(error) => error_reply(error),
            },
        );
    });
}

fn look_up(table: &SharedTable, key: &[u8]) -> Reply {
    let found = table.lock().get(key).cloned();
    let Some(item) = found else { return Reply::Missing };
    if table.buffers.allocate_text("reply", item.len()).is_err() {
        return Reply::Busy;
    }
    match item.value() {
        Some(value) => {
            Reply::Value { version: item.version, client: item.client, op: item.op, value }
        }
        None => Reply::Rejected { reason: RejectReason::Unreadable },
    }
}

/// Returns at most `limit` items and `max_bytes` bytes of a range. The first item may exceed
/// `max_bytes`.
fn list(shared: &SharedTable, from: &[u8], to: &[u8], limit: u32, max_bytes: u64) -> Reply {
    let table = shared.lock();
    let mut items = Vec::new();
    let mut bytes = 0;
    for (key, item) in table.range(from, to) {
        bytes += Item::len(key, item.len());
        if items.len() >= limit as usize || (bytes > max_bytes && !items.is_empty()) {
            return Reply::Listing { items, more: true };
        }
        if shared.buffers.allocate_text("reply", item.len()).is_err() {
            return Reply::Busy;
        }
        let version = item.version;
        let client = item.client;
        let op = item.op;
        let Some(value) = item.value() else {
            return Reply::Rejected { reason: RejectReason::Unreadable };
        };
        items.push(Item { key: key.clone(), version, client, op, value });
    }
    Reply::Listing { items, more: false }
}
