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
use crate::batch::{Write, Writes};
use crate::command::Command;
use crate::config::Close;
use crate::connection::{self, Limits, Outbox};
use crate::event::StoreEvent;
use crate::machine::SharedTable;
use crate::plants::Plants;
use crate::proposal::{GROUP, outcome, refusal};
use crate::wire::{Item, Reply, Request, Rule};

/// How long to wait after a failed `accept`.
const ACCEPT_PAUSE: Duration = Duration::from_millis(20);
/// How long a shutdown waits for the last replies to be sent.
const LAST_REPLIES: Duration = Duration::from_secs(1);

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
    let weights = (&table, members.all.len() as u64 - 1);
    let (writes, batching) = Writes::new(&host, &thread, &raft, &config.own, weights);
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
        open: Mutex::new(BTreeMap::new()),
    });
    let accepting = node.thread.spawn("store_accept", accept(node.clone(), listener));
    let own = &node.config.own;
    let collecting = (!own.collect_every.is_zero()).then(|| {
        let work = collect(node.host.clone(), own.collect_every, own.collect_above.0);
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
            if node.table.was_found_closed() { Ok(()) } else { outcome }
        }
    };
    batching.into_iter().chain(collecting).for_each(Task::cancel);
    node.close().await;
    outcome
}

/// Forces a garbage collection at each interval `every` if memory use exceeds `above` bytes.
async fn collect(host: Host, every: Duration, above: u64) {
    let memory = host.memory();
    loop {
        host.clock().sleep(every).await;
        if memory.used() > above {
            memory.collect().await;
        }
    }
}

/// A client connection's outbox and tasks.
struct Open {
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
    writes: Writes,
    table: SharedTable,
    /// The open connections, numbered in the order in which they were accepted.
    open: Mutex<BTreeMap<u64, Open>>,
}

impl Node {
    /// Closes all connections once their last replies are sent, or after `REPLY_DRAIN_TIMEOUT`.
    async fn close(&self) {
        let open = std::mem::take(&mut *self.open.lock());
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
        if self.host.clock().within(LAST_REPLIES, sent).await.is_none() {
            outboxes.iter().for_each(Outbox::close);
        }
    }
}

async fn accept(node: Arc<Node>, listener: Listener) {
    for number in 0.. {
        match listener.accept().await {
            Ok(conn) if node.open.lock().len() as u64 >= node.config.own.max_clients => {
                conn.split().0.abort();
            }
            Ok(conn) => welcome(&node, number, conn),
            Err(_) => node.host.clock().sleep(ACCEPT_PAUSE).await,
        }
    }
}

/// Spawns the two tasks of a connection. They run on the accepting thread, so neither can finish
/// before the connection is registered.
fn welcome(node: &Arc<Node>, number: u64, conn: Conn) {
    let (tx, rx) = conn.split();
    let outbox = Outbox::default();
    let own = &node.config.own;
    let limits = Limits { requests: own.max_requests, idle: own.idle_timeout };
    let server = node.clone();
    let serve = move |outbox: &Outbox, id, request| serve(&server, outbox, id, request);
    let receiving = connection::receive(node.host.clone(), rx, outbox.clone(), limits, serve);
    let replying = connection::reply(tx, outbox.clone());
    let server = node.clone();
    let replying = async move {
        let in_order = replying.await;
        // Injected bug: an aborted connection keeps its slot forever, a common leak in connection
        // pools.
        if !in_order && server.plants.place_not_freed {
            return;
        }
        if let Some(ended) = server.open.lock().remove(&number) {
            ended.receiving.cancel();
        }
    };
    let receiving = node.thread.spawn("store_receive", receiving);
    let replying = node.thread.spawn("store_reply", replying);
    node.open.lock().insert(number, Open { outbox, receiving, replying });
}

/// Starts a request; its reply will be pushed into the outbox.
fn serve(node: &Arc<Node>, outbox: &Outbox, id: u64, request: Request) {
    let own = &node.config.own;
    match request {
        Request::Do { value, .. } if value.len() as u64 > own.max_value.0 => {
            outbox.push(id, Reply::Refused { rule: Rule::ValueTooLong });
        }
        Request::Do { value, .. }
            if node.table.buffers.take_text("request", value.len() as u64).is_err() =>
        {
            outbox.push(id, Reply::Busy);
        }
        Request::Do { by, act, key, value } => {
            let outbox = outbox.clone();
            node.writes.start(node.members.me, Write { outbox, id, by, act, key, value });
        }
        Request::Open => open_session(node, outbox, id),
        Request::Get { key } if node.plants.stale_get => {
            outbox.push(id, look_up(&node.table, &key));
        }
        Request::Get { key } => read(node, outbox, id, move |table| look_up(table, &key)),
        Request::Range { from, to, limit } => {
            let most = own.max_range.0;
            read(node, outbox, id, move |table| list(table, &from, &to, limit, most));
        }
        Request::Transfer { to } if node.members.get(to).is_none() => {
            outbox.push(id, Reply::Refused { rule: Rule::NoSuchMember });
        }
        Request::Transfer { to } => transfer(node, outbox, id, to),
        Request::Members => members(node, outbox, id),
        Request::Addresses => {
            let addr =
                |m: &host::Member| (m.id, Bytes::copy_from_slice(m.client_addr.0.as_bytes()));
            outbox.push(id, Reply::Addresses(node.members.all.iter().map(addr).collect()));
        }
        Request::Change(target) => change(node, outbox, id, target),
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
        outbox.push(id, outcome(done));
    });
}

fn read(
    node: &Node,
    outbox: &Outbox,
    id: u64,
    look: impl FnOnce(&SharedTable) -> Reply + Send + 'static,
) {
    let outbox = outbox.clone();
    let table = node.table.clone();
    node.raft.read_with(GROUP, move |outcome| {
        outbox.push(id, outcome.map_or_else(refusal, |()| look(&table)));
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
                Err(ProposeError::Dropped) => Reply::Lost,
                Err(error) => refusal(error),
            },
        );
    });
}

/// Replies with the membership if this node considers itself the leader, and redirects otherwise.
fn members(node: &Node, outbox: &Outbox, id: u64) {
    let leader = node.raft.leader(GROUP);
    outbox.push(
        id,
        match leader == node.members.me {
            true => Reply::Members(node.raft.membership(GROUP)),
            false => Reply::Redirect { leader },
        },
    );
}

fn change(node: &Node, outbox: &Outbox, id: u64, target: Target) {
    let outbox = outbox.clone();
    node.raft.change_with(GROUP, target, move |outcome| {
        outbox.push(
            id,
            match outcome {
                Ok(Changed::Done { index }) => Reply::Done { version: index },
                Ok(Changed::Refused(why)) => Reply::Refused { rule: Rule::Change(why) },
                Err(error) => refusal(error),
            },
        );
    });
}

fn look_up(table: &SharedTable, key: &[u8]) -> Reply {
    let found = table.lock().get(key).cloned();
    let Some(item) = found else { return Reply::Missing };
    if table.buffers.take_text("reply", item.len()).is_err() {
        return Reply::Busy;
    }
    match item.value() {
        Some(value) => {
            Reply::Value { version: item.version, client: item.client, op: item.op, value }
        }
        None => Reply::Refused { rule: Rule::Unreadable },
    }
}

/// Returns at most `limit` items and `max_bytes` bytes of a range. The first item may exceed
/// `max_bytes`.
fn list(shared: &SharedTable, from: &[u8], to: &[u8], limit: u32, most: u64) -> Reply {
    let table = shared.lock();
    let mut items = Vec::new();
    let mut bytes = 0;
    for (key, item) in table.range(from, to) {
        bytes += Item::len(key, item.len());
        if items.len() >= limit as usize || (bytes > most && !items.is_empty()) {
            return Reply::Listing { items, more: true };
        }
        if shared.buffers.take_text("reply", item.len()).is_err() {
            return Reply::Busy;
        }
        let version = item.version;
        let client = item.client;
        let op = item.op;
        let Some(value) = item.value() else {
            return Reply::Refused { rule: Rule::Unreadable };
        };
        items.push(Item { key: key.clone(), version, client, op, value });
    }
    Reply::Listing { items, more: false }
}
