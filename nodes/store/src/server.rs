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
use raft_driver::members::{MembershipOutcome, TargetMembership};
use raft_driver::{ProposeError, Raft};

use crate::Config;
use crate::batch::{ClientWrite, WriteProposer};
use crate::command::LogEntryCommand;
use crate::config::TableCloseTiming;
use crate::connection::{self, ConnectionLimits, Outbox};
use crate::event::StoreEvent;
use crate::machine::SharedTable;
use crate::plants::InjectedBugs;
use crate::proposal::{RAFT_GROUP, error_reply, proposal_reply};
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
    let table = SharedTable::create_empty(&host, &config).await?;
    let machine = |_| -> Box<dyn raft_driver::StateMachine> { Box::new(table.new_state_machine()) };
    let raft = raft_driver::start(&host, &config.raft, &members, &[RAFT_GROUP], machine).await?;
    let listener = host.net().listen(&me.client_addr).await?;
    host.emit(StoreEvent::Serving { keys: table.lock().key_count() });
    let client_thread = host.thread("client");
    let table_and_peers = (&table, members.all.len() as u64 - 1);
    let (proposer, batching) =
        WriteProposer::new(&host, &client_thread, &raft, &config.own, table_and_peers);
    let batching = batching.map(|batching| client_thread.spawn("store_batches", batching));
    let node = Arc::new(StoreNode {
        client_thread,
        proposer,
        injected_bugs: InjectedBugs::of(&host),
        host,
        config,
        members,
        raft,
        table,
        connections: Mutex::new(BTreeMap::new()),
    });
    let accepting =
        node.client_thread.spawn("store_accept", accept_connections(node.clone(), listener));
    let settings = &node.config.own;
    let collecting = (!settings.collect_every.is_zero()).then(|| {
        let work =
            heap_gc_loop(node.host.clone(), settings.collect_every, settings.collect_above.0);
        node.client_thread.spawn("store_collect", work)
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
            if node.config.own.close == TableCloseTiming::AtOnce {
                node.table.close();
            }
            let outcome = ended.await;
            if node.table.was_used_after_close() { Ok(()) } else { outcome }
        }
    };
    batching.into_iter().chain(collecting).for_each(Task::cancel);
    node.close_connections().await;
    outcome
}

/// Forces a garbage collection at each interval `every` if memory use exceeds `above` bytes.
async fn heap_gc_loop(host: Host, every: Duration, above: u64) {
    let memory = host.memory();
    loop {
        host.clock().sleep(every).await;
        if memory.used() > above {
            memory.collect().await;
        }
    }
}

/// A client connection's outbox and tasks.
struct ClientConnection {
    outbox: Outbox,
    receive_task: Task,
    reply_task: Task,
}

struct StoreNode {
    host: Host,
    injected_bugs: InjectedBugs,
    client_thread: Thread,
    config: Config,
    members: Members,
    raft: Raft,
    proposer: WriteProposer,
    table: SharedTable,
    /// The open connections, numbered in the order in which they were accepted.
    connections: Mutex<BTreeMap<u64, ClientConnection>>,
}

impl StoreNode {
    /// Closes all connections once their last replies are sent, or after `REPLY_DRAIN_TIMEOUT`.
    async fn close_connections(&self) {
        let open = std::mem::take(&mut *self.connections.lock());
        let mut outboxes = Vec::new();
        let mut replying = Vec::new();
        for connection in open.into_values() {
            connection.receive_task.cancel();
            connection.outbox.drain_and_close();
            outboxes.push(connection.outbox);
            replying.push(connection.reply_task);
        }
        let sent = async {
            for task in replying {
                task.join().await;
            }
        };
        if self.host.clock().timeout(REPLY_DRAIN_TIMEOUT, sent).await.is_none() {
            outboxes.iter().for_each(Outbox::close);
        }
    }
}

async fn accept_connections(node: Arc<StoreNode>, listener: Listener) {
    for number in 0..u64::MAX {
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
fn start_connection(node: &Arc<StoreNode>, number: u64, conn: Conn) {
    let (tx, rx) = conn.split();
    let outbox = Outbox::default();
    let settings = &node.config.own;
    let limits = ConnectionLimits {
        max_requests: settings.max_requests,
        idle_timeout: settings.idle_timeout,
    };
    let server = node.clone();
    let serve = move |outbox: &Outbox, id, request| dispatch_request(&server, outbox, id, request);
    let receiving =
        connection::receive_requests(node.host.clone(), rx, outbox.clone(), limits, serve);
    let replying = connection::send_replies(tx, outbox.clone());
    let server = node.clone();
    let replying = async move {
        let closed_gracefully = replying.await;
        // Injected bug: an aborted connection keeps its slot forever, a common leak in connection
        // pools.
        if !closed_gracefully && server.injected_bugs.place_not_freed {
            return;
        }
        if let Some(ended) = server.connections.lock().remove(&number) {
            ended.receive_task.cancel();
        }
    };
    let receive_task = node.client_thread.spawn("store_receive", receiving);
    let reply_task = node.client_thread.spawn("store_reply", replying);
    node.connections.lock().insert(number, ClientConnection { outbox, receive_task, reply_task });
}

/// Starts a request; its reply will be pushed into the outbox.
fn dispatch_request(node: &Arc<StoreNode>, outbox: &Outbox, request_id: u64, request: Request) {
    let settings = &node.config.own;
    match request {
        Request::Write { value, .. } if value.len() as u64 > settings.max_value.0 => {
            outbox.push(request_id, Reply::Rejected { reason: RejectReason::ValueTooLong });
        }
        Request::Write { value, .. }
            if node
                .table
                .buffer_memory
                .account_temp_string("request", value.len() as u64)
                .is_err() =>
        {
            outbox.push(request_id, Reply::Busy);
        }
        Request::Write { origin, action, key, value } => {
            let outbox = outbox.clone();
            node.proposer.start_write(
                node.members.me,
                ClientWrite { outbox, request_id, origin, action, key, value },
            );
        }
        Request::OpenSession => open_session(node, outbox, request_id),
        Request::Get { key } if node.injected_bugs.stale_get => {
            outbox.push(request_id, look_up_key(&node.table, &key));
        }
        Request::Get { key } => {
            start_linearizable_read(node, outbox, request_id, move |table| look_up_key(table, &key))
        }
        Request::Range { start_key, end_key, max_items } => {
            let max_bytes = settings.max_range.0;
            start_linearizable_read(node, outbox, request_id, move |table| {
                read_range(table, &start_key, &end_key, max_items, max_bytes)
            });
        }
        Request::TransferLeadership { to } if node.members.get(to).is_none() => {
            outbox.push(request_id, Reply::Rejected { reason: RejectReason::NoSuchMember });
        }
        Request::TransferLeadership { to } => transfer_leadership(node, outbox, request_id, to),
        Request::GetMembership => reply_with_membership(node, outbox, request_id),
        Request::GetAddresses => {
            let addr =
                |m: &host::Member| (m.id, Bytes::copy_from_slice(m.client_addr.0.as_bytes()));
            outbox.push(request_id, Reply::Addresses(node.members.all.iter().map(addr).collect()));
        }
        Request::ChangeMembership(target) => change_membership(node, outbox, request_id, target),
        Request::Status => {
            let table = node.table.lock();
            let applied_index = table.applied_index;
            let state_hash = table.state_hash();
            let key_count = table.key_count();
            let member_id = node.members.me;
            let leader = node.raft.leader(RAFT_GROUP);
            outbox.push(
                request_id,
                Reply::Status { member_id, leader, applied_index, state_hash, key_count },
            );
        }
    }
}

fn open_session(node: &StoreNode, outbox: &Outbox, id: u64) {
    let outbox = outbox.clone();
    let open = LogEntryCommand::OpenSession { max_sessions: node.config.own.max_sessions }.encode();
    node.raft.propose_with_callback(
        RAFT_GROUP,
        &open,
        Bytes::new(),
        crc32fast::hash(b""),
        move |done| {
            outbox.push(id, proposal_reply(done));
        },
    );
}

fn start_linearizable_read(
    node: &StoreNode,
    outbox: &Outbox,
    id: u64,
    query: impl FnOnce(&SharedTable) -> Reply + Send + 'static,
) {
    let outbox = outbox.clone();
    let table = node.table.clone();
    node.raft.read_with_callback(RAFT_GROUP, move |outcome| {
        outbox.push(id, outcome.map_or_else(error_reply, |()| query(&table)));
    });
}

/// Transfers leadership to `to`. Succeeds if `to` is already the leader, so that a client can retry
/// after an unknown outcome.
fn transfer_leadership(node: &StoreNode, outbox: &Outbox, id: u64, to: u64) {
    if to == node.members.me && node.raft.leader(RAFT_GROUP) == to {
        return outbox.push(id, Reply::Done { version: 0 });
    }
    let outbox = outbox.clone();
    node.raft.transfer_with(RAFT_GROUP, to, move |outcome| {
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
fn reply_with_membership(node: &StoreNode, outbox: &Outbox, id: u64) {
    let leader = node.raft.leader(RAFT_GROUP);
    outbox.push(
        id,
        match leader == node.members.me {
            true => Reply::Membership(node.raft.membership(RAFT_GROUP)),
            false => Reply::Redirect { leader },
        },
    );
}

fn change_membership(node: &StoreNode, outbox: &Outbox, id: u64, target: TargetMembership) {
    let outbox = outbox.clone();
    node.raft.change_membership_with(RAFT_GROUP, target, move |outcome| {
        outbox.push(
            id,
            match outcome {
                Ok(MembershipOutcome::Done { index }) => Reply::Done { version: index },
                Ok(MembershipOutcome::Refused(refusal)) => {
                    Reply::Rejected { reason: RejectReason::MembershipChangeFailed(refusal) }
                }
                Err(error) => error_reply(error),
            },
        );
    });
}

fn look_up_key(table: &SharedTable, key: &[u8]) -> Reply {
    let found = table.lock().get(key).cloned();
    let Some(item) = found else { return Reply::KeyNotFound };
    if table.buffer_memory.account_temp_string("reply", item.len()).is_err() {
        return Reply::Busy;
    }
    match item.value() {
        Some(value) => Reply::Value {
            version: item.version,
            client_id: item.client_id,
            op_id: item.op_id,
            value,
        },
        None => Reply::Rejected { reason: RejectReason::UnreadableValue },
    }
}

/// Returns at most `limit` items and `max_bytes` bytes of a range. The first item may exceed
/// `max_bytes`.
fn read_range(shared: &SharedTable, from: &[u8], to: &[u8], limit: u32, max_bytes: u64) -> Reply {
    let table = shared.lock();
    let mut items = Vec::new();
    let mut bytes = 0;
    for (key, item) in table.range(from, to) {
        bytes += Item::len(key, item.len());
        if items.len() >= limit as usize || (bytes > max_bytes && !items.is_empty()) {
            return Reply::RangeItems { items, has_more: true };
        }
        if shared.buffer_memory.account_temp_string("reply", item.len()).is_err() {
            return Reply::Busy;
        }
        let version = item.version;
        let client = item.client_id;
        let op = item.op_id;
        let Some(value) = item.value() else {
            return Reply::Rejected { reason: RejectReason::UnreadableValue };
        };
        items.push(Item { key: key.clone(), version, client, op, value });
    }
    Reply::RangeItems { items, has_more: false }
}
