//! Consensus for real nodes: tikv's `raft` with everything it leaves to its user. Several groups
//! per process share one write-ahead log, one connection per peer and one clock; snapshots are
//! taken on a named thread and streamed beside Raft; what a node did is stated as typed facts.
//!
//! [`start`] recovers from disk and runs; the [`Raft`] handle proposes, reads and stops. The
//! replicated thing is a [`StateMachine`]. The path of a write: `propose` -> loop (`driver`,
//! `group`) -> Ready (`ready`) -> WAL (`wal`) and peers (`transport`) -> commit -> `apply` -> the
//! proposer's answer.
//!
//! Left out: reads from followers.

mod answer;
mod apply;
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

pub use apply::{Settling, StateMachine, Stateless};
pub use boot::start;
pub use chain::{GENESIS, chain};
pub use config::{Config, NodeConfig, Own};
pub use format::foreign;
pub use plants::PLANTS;
pub use snapshot::file::Image;

use answer::Answer;
use driver::Input;
use mailbox::Mailbox;
use members::{Changed, Membership, Target};

/// Longest body of a proposal.
pub const MAX_BODY: usize = transport::codec::MAX_BODY;
/// Longest context of a proposal.
pub const MAX_CONTEXT: usize = wal::codec::MAX_CONTEXT - chain::ENVELOPE;

/// What became of a proposal that went through.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Applied {
    /// Its place in the log.
    pub index: u64,
    /// The term it was proposed in.
    pub term: u64,
    /// What the state machine answered.
    pub reply: Bytes,
}

/// Why a proposal or a read did not go through.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProposeError {
    /// This node does not lead; surely nothing happened. `leader` is 0 if it knows none.
    NotLeader {
        /// Who leads, as far as this node knows.
        leader: u64,
    },
    /// It never entered a log, or another entry was applied at its place: it is surely not applied.
    Dropped,
    /// Nobody here will learn what became of it: it may be applied, now or later.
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

/// What the loop and its handles share.
pub(crate) struct Shared {
    inbox: Mailbox<Input>,
    groups: Vec<u32>,
    /// Per group whom it follows.
    leaders: Vec<AtomicU64>,
    /// Per group who belongs to it, as this node knows.
    members: Mutex<Vec<Membership>>,
    outcome: Mutex<Option<Result<(), (io::ErrorKind, String)>>>,
    ended: Notify,
}

impl Shared {
    pub(crate) fn new(inbox: Mailbox<Input>, groups: Vec<u32>, members: Vec<Membership>) -> Shared {
        let leaders = groups.iter().map(|_| AtomicU64::new(0)).collect();
        let members = Mutex::new(members);
        let outcome = Mutex::new(None);
        Shared { inbox, groups, leaders, members, outcome, ended: Notify::new() }
    }

    pub(crate) fn set_members(&self, at: usize, membership: &Membership) {
        self.members.lock()[at] = membership.clone();
    }

    pub(crate) fn set_leader(&self, at: usize, leader: u64) {
        self.leaders[at].store(leader, Ordering::Relaxed);
    }

    pub(crate) fn finish(&self, outcome: io::Result<()>) {
        let kept = outcome.map_err(|e| (e.kind(), e.to_string()));
        *self.outcome.lock() = Some(kept);
        self.ended.notify_waiters();
    }
}

/// A callback, and a future of what it is called with.
fn told<T: Send + 'static>() -> (
    impl FnOnce(Result<T, ProposeError>) + Send + 'static,
    impl Future<Output = Result<T, ProposeError>> + Send,
) {
    let (reply, outcome) = oneshot::channel();
    let reply = move |said| drop(reply.send(said));
    (reply, async move { outcome.await.unwrap_or(Err(ProposeError::Stopped)) })
}

/// A running node's consensus. Clones share it.
#[derive(Clone)]
pub struct Raft {
    shared: Arc<Shared>,
}

impl Raft {
    pub(crate) fn new(shared: Arc<Shared>) -> Raft {
        Raft { shared }
    }

    /// Proposes a command: `context` is its small header, `data` its body, which is shared and not
    /// copied. The future completes when the command went through this node's state machine, or
    /// cannot. It is in the queue when this returns, whether or not anybody waits.
    pub fn propose(
        &self,
        group: u32,
        context: &[u8],
        data: Bytes,
    ) -> impl Future<Output = Result<Applied, ProposeError>> + Send + use<> {
        let (reply, outcome) = told();
        let data_crc = host::crc::of(&data);
        self.propose_with(group, context, data, data_crc, reply);
        outcome
    }

    /// Puts something for a group into the queue, if there is such a group.
    fn ask<T>(
        &self,
        group: u32,
        reply: impl FnOnce(Result<T, ProposeError>) + Send + 'static,
        input: impl FnOnce(Answer<T>) -> Input,
    ) {
        match self.shared.groups.binary_search(&group) {
            Ok(_) => drop(self.shared.inbox.push(input(Answer::new(reply)))),
            Err(_) => reply(Err(ProposeError::Dropped)),
        }
    }

    /// Like `propose`, for many at a time: `reply` is called with the outcome, on a thread of the
    /// driver, and must not take long. It is always called: with `Stopped` if nobody will learn the
    /// outcome. `data_crc` is the crc32 of `data`, on which the log will rely.
    pub fn propose_with(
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
        let context = chain::seal(context, data_crc);
        self.ask(group, reply, |reply| Input::Propose { group, context, data, reply });
    }

    /// Completes when this node's state machine holds everything that was acknowledged anywhere
    /// before the call: a read of it is then linearizable. Only a leader can say so.
    pub fn read(
        &self,
        group: u32,
    ) -> impl Future<Output = Result<(), ProposeError>> + Send + use<> {
        let (reply, outcome) = told();
        self.read_with(group, reply);
        outcome
    }

    /// Like `read`, for many at a time.
    pub fn read_with(
        &self,
        group: u32,
        reply: impl FnOnce(Result<(), ProposeError>) + Send + 'static,
    ) {
        self.ask(group, reply, |reply| Input::Read { group, reply });
    }

    /// Hands leadership of the group to another member. Completes when another leader of a later
    /// term is known here, whoever it is. `NotLeader` if this node does not lead; `Dropped` if `to`
    /// is no other member, or if nothing came of it within the lower election timeout (it may still
    /// happen then). Waits for as long as no leader is known. Proposals meanwhile are `Dropped`.
    pub fn transfer(
        &self,
        group: u32,
        to: u64,
    ) -> impl Future<Output = Result<(), ProposeError>> + Send + use<> {
        let (reply, outcome) = told();
        self.transfer_with(group, to, reply);
        outcome
    }

    /// Like `transfer`, without a future.
    pub fn transfer_with(
        &self,
        group: u32,
        to: u64,
        reply: impl FnOnce(Result<(), ProposeError>) + Send + 'static,
    ) {
        self.ask(group, reply, |reply| Input::Transfer { group, to, reply });
    }

    /// Makes the group what `target` says. Completes when it is so, or surely will not be by this
    /// call; `Dropped` means that nothing was begun and it may be tried again, `Stopped` that it
    /// may still be gone through with.
    pub fn change(
        &self,
        group: u32,
        target: Target,
    ) -> impl Future<Output = Result<Changed, ProposeError>> + Send + use<> {
        let (reply, outcome) = told();
        self.change_with(group, target, reply);
        outcome
    }

    /// Like `change`, without a future.
    pub fn change_with(
        &self,
        group: u32,
        target: Target,
        reply: impl FnOnce(Result<Changed, ProposeError>) + Send + 'static,
    ) {
        self.ask(group, reply, |reply| Input::Change { group, target, reply });
    }

    /// Who belongs to the group, as this node knows; nobody if there is no such group.
    pub fn membership(&self, group: u32) -> Membership {
        match self.shared.groups.binary_search(&group) {
            Ok(at) => self.shared.members.lock()[at].clone(),
            Err(_) => Membership::default(),
        }
    }

    /// Whom the group follows here; 0 if nobody is known.
    pub fn leader(&self, group: u32) -> u64 {
        match self.shared.groups.binary_search(&group) {
            Ok(at) => self.shared.leaders[at].load(Ordering::Relaxed),
            Err(_) => 0,
        }
    }

    /// Stops gracefully: no proposal is taken any more, leadership is handed over, and what is known
    /// to be committed is applied and answered, all of it within the upper election timeout. When
    /// this returns without error, everything that was promised is durable and no task runs any more;
    /// that takes as long as the disk does.
    pub async fn stop(&self) -> io::Result<()> {
        let _ = self.shared.inbox.push(Input::Stop);
        self.ended().await
    }

    /// Completes when consensus has ended here: by a stop, or with the error of a disk that failed.
    pub async fn ended(&self) -> io::Result<()> {
        loop {
            let notified = self.shared.ended.notified();
            let outcome = self.shared.outcome.lock().clone();
            match outcome {
                Some(outcome) => {
                    return outcome.map_err(|(kind, text)| io::Error::new(kind, text));
                }
                None => notified.await,
            }
        }
    }
}
