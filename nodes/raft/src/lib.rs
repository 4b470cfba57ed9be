//! A Raft driver: TiKV's `raft` crate (raft-rs) plus everything that it leaves to the application.
//! All groups in a process share one write-ahead log (WAL), one connection per peer and one clock.
//! Snapshots are taken on a named thread and streamed separately from Raft messages. The node
//! reports its actions as typed events.
//!
//! [`start`] recovers from disk and starts the node. The [`Raft`] handle proposes, reads and stops.
//! The application implements [`StateMachine`]. A write takes this path: `propose` -> consensus
//! loop (`driver`, `group`) -> Ready (`ready`) -> WAL (`wal`) and peers (`transport`) -> commit ->
//! `apply` -> response to the proposer.
//!
//! Not supported: follower reads.
//!
//! # Example
//!
//! This node starts one group, proposes a command and shuts down. A real application passes its own
//! [`StateMachine`] instead of [`Stateless`].
//!
//! ```no_run
//! use bytes::Bytes;
//! use host::{Host, Members};
//! use raft_driver::{Config, StateMachine, Stateless};
//!
//! const GROUP: u32 = 1;
//!
//! async fn run(host: Host, config: Config, members: Members) -> std::io::Result<()> {
//!     let machine = |_group: u32| -> Box<dyn StateMachine> { Box::new(Stateless) };
//!     let raft = raft_driver::start(&host, &config, &members, &[GROUP], machine).await?;
//!     match raft.propose(GROUP, b"put", Bytes::from_static(b"value")).await {
//!         Ok(applied) => println!("applied at index {}", applied.index),
//!         // The error is `NotLeader` until this node has won an election.
//!         Err(error) => eprintln!("the proposal failed: {error}"),
//!     }
//!     raft.stop().await
//! }
//! ```

mod apply;
pub mod audit;
mod boot;
mod chain;
pub mod config;
mod driver;
pub mod event;
mod format;
mod group;
mod lease;
mod log;
mod mailbox;
pub mod members;
mod plants;
pub mod prior;
mod ready;
mod responder;
pub mod rope;
mod snapshot;
mod transport;
mod wal;

use host::Mutex;
use std::fmt;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use tokio::sync::{Notify, oneshot};

pub use apply::{StateMachine, StateMachineFuture, Stateless};
pub use boot::start;
pub use chain::{EMPTY_LOG_HASH, extend_chain_hash};
pub use config::{AppSettings, Config, NodeConfig};
pub use format::unknown_format_error;
pub use plants::PLANTS;
pub use snapshot::file::SnapshotImage;

use driver::DriverInput;
use mailbox::Mailbox;
use members::{Membership, MembershipOutcome, TargetMembership};
use responder::Responder;

/// The maximum size of a proposal's body, in bytes.
pub const MAX_BODY: usize = transport::codec::MAX_ENTRY_BODY_BYTES;
/// The maximum size of a proposal's context, in bytes.
pub const MAX_CONTEXT: usize = wal::codec::MAX_RECORD_CONTEXT_LEN - chain::BODY_CRC_LEN;

/// The result of a proposal that was committed and applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Applied {
    /// The log index of the entry.
    pub index: u64,
    /// The term it was proposed in.
    pub term: u64,
    /// The state machine's response.
    pub reply: Bytes,
}

/// The reason why a proposal or a read failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProposeError {
    /// This node is not the leader. The request had no effect.
    NotLeader {
        /// The current leader as known to this node, or 0 if unknown.
        leader: u64,
    },
    /// The proposal was definitely not applied: it never entered a log, or a different entry was
    /// applied at its index.
    Dropped,
    /// The outcome is unknown and this node will not report it. The proposal may have been applied,
    /// or may be applied later.
    Stopped,
}

impl fmt::Display for ProposeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ProposeError::NotLeader { leader: 0 } => f.write_str("no leader is known"),
            ProposeError::NotLeader { leader } => write!(f, "n{leader} leads"),
            ProposeError::Dropped => f.write_str("dropped"),
            ProposeError::Stopped => f.write_str("stopped, outcome unknown"),
        }
    }
}

impl std::error::Error for ProposeError {}

/// State shared between the consensus loop and the `Raft` handles.
pub(crate) struct RaftShared {
    inbox: Mailbox<DriverInput>,
    group_ids: Vec<u32>,
    /// The known leader of each group, or 0.
    leaders: Vec<AtomicU64>,
    /// The membership of each group, as known to this node.
    memberships: Mutex<Vec<Membership>>,
    exit_result: Mutex<Option<Result<(), (io::ErrorKind, String)>>>,
    exit_notify: Notify,
}

impl RaftShared {
    pub(crate) fn new(
        inbox: Mailbox<DriverInput>,
        group_ids: Vec<u32>,
        members: Vec<Membership>,
    ) -> RaftShared {
        let leaders = group_ids.iter().map(|_| AtomicU64::new(0)).collect();
        let memberships = Mutex::new(members);
        let exit_result = Mutex::new(None);
        RaftShared {
            inbox,
            group_ids,
            leaders,
            memberships,
            exit_result,
            exit_notify: Notify::new(),
        }
    }

    pub(crate) fn set_membership(&self, idx: usize, membership: &Membership) {
        self.memberships.lock()[idx] = membership.clone();
    }

    pub(crate) fn set_leader(&self, idx: usize, leader: u64) {
        self.leaders[idx].store(leader, Ordering::Relaxed);
    }

    pub(crate) fn publish_exit_result(&self, outcome: io::Result<()>) {
        let cloneable = outcome.map_err(|e| (e.kind(), e.to_string()));
        *self.exit_result.lock() = Some(cloneable);
        self.exit_notify.notify_waiters();
    }
}

/// Returns a callback and a future that resolves to the callback's argument.
fn callback_and_future<T: Send + 'static>() -> (
    impl FnOnce(Result<T, ProposeError>) + Send + 'static,
    impl Future<Output = Result<T, ProposeError>> + Send,
) {
    let (reply, outcome) = oneshot::channel();
    let reply = move |result| drop(reply.send(result));
    (reply, async move { outcome.await.unwrap_or(Err(ProposeError::Stopped)) })
}

/// A handle to a running Raft node. Clones refer to the same node.
#[derive(Clone)]
pub struct Raft {
    shared: Arc<RaftShared>,
}

impl Raft {
    pub(crate) fn new(shared: Arc<RaftShared>) -> Raft {
        Raft { shared }
    }

    /// Proposes a command. `context` is a small header and `data` is the body, which is shared
    /// rather than copied. The future completes when this node's state machine has applied the
    /// command, or the proposal has failed. The proposal is queued before this returns, even if the
    /// future is never polled.
    pub fn propose(
        &self,
        group: u32,
        context: &[u8],
        data: Bytes,
    ) -> impl Future<Output = Result<Applied, ProposeError>> + Send + use<> {
        let (reply, outcome) = callback_and_future();
        let data_crc = host::crc::checksum(&data);
        self.propose_with_callback(group, context, data, data_crc, reply);
        outcome
    }

    /// Queues a request for `group`, or fails it with `Dropped` if there is no such group.
    fn submit_request<T>(
        &self,
        group: u32,
        reply: impl FnOnce(Result<T, ProposeError>) + Send + 'static,
        input: impl FnOnce(Responder<T>) -> DriverInput,
    ) {
        match self.shared.group_ids.binary_search(&group) {
            Ok(_) => drop(self.shared.inbox.push(input(Responder::new(reply)))),
            Err(_) => reply(Err(ProposeError::Dropped)),
        }
    }

    /// Like `propose`, but with a callback, for callers with many concurrent proposals. `reply`
    /// runs on a driver thread and must return quickly. It is always called, with `Stopped` if the
    /// outcome is unknown. `data_crc` must be the CRC32 of `data`, because the log relies on it.
    pub fn propose_with_callback(
        &self,
        group: u32,
        context: &[u8],
        data: Bytes,
        data_crc: u32,
        reply: impl FnOnce(Result<Applied, ProposeError>) + Send + 'static,
    ) {
        debug_assert_eq!(data_crc, crc32fast::hash(&data));
        if context.len() > MAX_CONTEXT || data.len() > MAX_BODY {
            return reply(Err(ProposeError::Dropped));
        }
        let context = chain::prefix_with_crc(context, data_crc);
        self.submit_request(group, reply, |reply| DriverInput::Propose {
            group,
            context,
            data,
            reply,
        });
    }

    /// Waits until this node's state machine has applied every write that any node acknowledged
    /// before the call. Reading the state machine is then linearizable. Succeeds only on the
    /// leader.
    pub fn read(
        &self,
        group: u32,
    ) -> impl Future<Output = Result<(), ProposeError>> + Send + use<> {
        let (reply, outcome) = callback_and_future();
        self.read_with_callback(group, reply);
        outcome
    }

    /// Like `read`, but with a callback, for callers with many concurrent reads.
    pub fn read_with_callback(
        &self,
        group: u32,
        reply: impl FnOnce(Result<(), ProposeError>) + Send + 'static,
    ) {
        self.submit_request(group, reply, |reply| DriverInput::ReadBarrier { group, reply });
    }

    /// Transfers leadership of the group to member `to`. Completes when this node learns of another
    /// leader in a later term, which need not be `to`, and keeps waiting while no leader is known.
    /// Proposals fail with `Dropped` during the transfer.
    ///
    /// Fails with `NotLeader` if this node is not the leader. Fails with `Dropped` if `to` is not
    /// another member, or if the transfer did not finish within the minimum election timeout (it
    /// may still happen later).
    pub fn transfer(
        &self,
        group: u32,
        to: u64,
    ) -> impl Future<Output = Result<(), ProposeError>> + Send + use<> {
        let (reply, outcome) = callback_and_future();
        self.transfer_with(group, to, reply);
        outcome
    }

    /// Like `transfer`, but with a callback.
    pub fn transfer_with(
        &self,
        group: u32,
        to: u64,
        reply: impl FnOnce(Result<(), ProposeError>) + Send + 'static,
    ) {
        self.submit_request(group, reply, |reply| DriverInput::TransferLeadership {
            group,
            to,
            reply,
        });
    }

    /// Changes the group's membership to `target`. Completes when the change has taken effect or
    /// has definitely failed. `Dropped` means that the change was not started and can be retried.
    /// `Stopped` means that it may still complete.
    pub fn change_membership(
        &self,
        group: u32,
        target: TargetMembership,
    ) -> impl Future<Output = Result<MembershipOutcome, ProposeError>> + Send + use<> {
        let (reply, outcome) = callback_and_future();
        self.change_membership_with(group, target, reply);
        outcome
    }

    /// Like `change_membership`, but with a callback.
    pub fn change_membership_with(
        &self,
        group: u32,
        target: TargetMembership,
        reply: impl FnOnce(Result<MembershipOutcome, ProposeError>) + Send + 'static,
    ) {
        self.submit_request(group, reply, |reply| DriverInput::ChangeMembership {
            group,
            target,
            reply,
        });
    }

    /// Returns the group's membership as known to this node. It is empty if there is no such group.
    pub fn membership(&self, group: u32) -> Membership {
        match self.shared.group_ids.binary_search(&group) {
            Ok(idx) => self.shared.memberships.lock()[idx].clone(),
            Err(_) => Membership::default(),
        }
    }

    /// Returns the group's leader as known to this node, or 0 if unknown.
    pub fn leader(&self, group: u32) -> u64 {
        match self.shared.group_ids.binary_search(&group) {
            Ok(idx) => self.shared.leaders[idx].load(Ordering::Relaxed),
            Err(_) => 0,
        }
    }

    /// Shuts down gracefully: rejects new proposals, transfers leadership, and applies and responds
    /// to entries known to be committed, all within the maximum election timeout. On success,
    /// everything acknowledged is durable and all tasks have exited. The wait for the disk has no
    /// timeout.
    pub async fn stop(&self) -> io::Result<()> {
        let _ = self.shared.inbox.push(DriverInput::Stop);
        self.ended().await
    }

    /// Waits until the consensus loop has exited, either after a shutdown or with a disk error.
    pub async fn ended(&self) -> io::Result<()> {
        loop {
            let notified = self.shared.exit_notify.notified();
            let outcome = self.shared.exit_result.lock().clone();
            match outcome {
                Some(outcome) => {
                    return outcome.map_err(|(kind, text)| io::Error::new(kind, text));
                }
                None => notified.await,
            }
        }
    }
}
