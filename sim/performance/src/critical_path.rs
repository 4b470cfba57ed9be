//! Explains where the time of an operation went, and what delayed a heartbeat.
//!
//! In an observed run, the `tracer` records a `graph` of causes: each wait for a timer, a disk, a
//! core or a link, and each time that one task or thread wakes another. When an operation is
//! acknowledged, `walk` follows the graph back to its invocation, and gives every nanosecond to one
//! wait. Like the observer, none of this affects the run.

mod graph;
mod heartbeats;
mod messages;
mod operations;
mod requests;
mod strands;
#[cfg(test)]
mod tests;
mod tracer;
mod walk;

use serde::Serialize;
use util::Time;

use crate::series::OperationClass;
pub use messages::{MessageId, Transmission};
pub use requests::RequestKind;
pub use strands::TaskDelay;
pub use tracer::{Tracer, start_tracing, stop_tracing, with_cause, with_tracer};

/// What a part of a critical path is spent on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Wait {
    /// Work on a core. The subject is its kind.
    Computing,
    /// Work waits for a core.
    CoreQueue,
    /// A sleep or a timeout. The subject is a program's syscall.
    Timer,
    /// A timer, while no node leads: a backoff, or the election timeout.
    NoLeader,
    /// Another client pauses before a request that this one has to wait for.
    OtherClient,
    /// The fixed cost of an fsync. Here and for the other I/O, the subject is the kind of file.
    Fsync,
    /// The device writes the data of an fsync, or of a writer that is throttled.
    DiskWrite,
    /// The device reads.
    DiskRead,
    /// A copy to or from the page cache.
    PageCache,
    /// The device serves other jobs. The subject is the file of the largest.
    DiskQueue,
    /// A fault stalls or slows the device.
    DiskFault,
    /// The latency of a link, also in a handshake.
    Network,
    /// A link transmits the message, or earlier ones.
    Bandwidth,
    /// A message was lost, or a fault blocks its link.
    Retransmission,
    /// A small write waits for the acknowledgement of the previous one.
    Nagle,
    /// A connection gives no response, until it fails or a slow reader gets to it.
    NoResponse,
    /// A stop-the-world collection.
    GarbageCollection,
    /// A fault pauses the process.
    Paused,
    /// A fault stalls a thread, or steals its CPU.
    ThreadFault,
    /// A woken task waits for its thread to wake up and poll it.
    Scheduling,
    /// The cause is outside the models, or too long ago to be remembered.
    Unattributed,
}

/// What a request is queued for, while the work ahead of it spends the time.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Queue {
    /// Whether it is a futex or a file lock. Otherwise it is the thread itself.
    pub is_lock: bool,
    /// The host of the thread.
    pub host: String,
    /// The thread that is busy, or that waits for the lock.
    pub thread: String,
}

/// One part of a latency.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Share {
    /// From 0 to 1. The shares of a latency add up to 1.
    pub fraction: f64,
    /// How many such waits follow each other in one operation, on average.
    pub times: f64,
    /// What the time is spent on.
    pub wait: Wait,
    /// See [`Wait`]. It may be empty.
    pub subject: String,
    /// The thread that computes, or the task or thread that has set the timer. Otherwise empty.
    pub thread: String,
    /// Set if the wait is that of other work, behind which the request is queued.
    pub queue: Option<Queue>,
    /// The hosts or links, with their fractions of this share, the largest first.
    pub places: Vec<Place>,
}

/// Where a part of a [`Share`] is spent.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Place {
    /// A node, or `clients`. For a link, the sender.
    pub host: String,
    /// The receiver of a link.
    pub to: Option<String>,
    /// From 0 to 1.
    pub fraction: f64,
}

/// A latency, and what it consists of.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Shares {
    /// The latency.
    pub latency_ns: Time,
    /// The largest first.
    pub shares: Vec<Share>,
}

/// Where the time of the acknowledged operations of one class went.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct OperationShares {
    /// Their class.
    pub class: OperationClass,
    /// How many were acknowledged.
    pub acknowledged: u64,
    /// How many of those were followed. They are a uniform sample.
    pub followed: u64,
    /// The median, with the shares of the fifth of the operations around it.
    pub typical: Shares,
    /// The mean of the slowest 1%.
    pub slowest: Shares,
    /// The mean of all.
    pub mean: Shares,
}

/// How much of the load phase a thread or a task has spent on work or I/O.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct BusyThread {
    /// A node, or `clients`.
    pub host: String,
    /// Of several with this name, the busiest counts.
    pub name: String,
    /// From 0 to 1.
    pub busy: f64,
}

/// Why a leader was challenged, or a lease ran out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum LapseKind {
    /// An election began after the leader's messages had stopped.
    LeaderSilent,
    /// The node that began the election was itself held up.
    CandidateHeldUp,
    /// An election began although the leader's messages kept arriving, as in a transfer.
    HeartbeatsOnTime,
    /// The leader had stepped down before the election.
    SteppedDown,
    /// A lease expired before its holder renewed it.
    LateRenewal,
}

/// An election or a lost lease that no crash caused.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Lapse {
    /// What happened.
    pub kind: LapseKind,
    /// When the election began, or the lease expired.
    pub at_ns: Time,
    /// The leader, or the holder of the lease.
    pub leader: String,
    /// The node that began the election.
    pub candidate: Option<String>,
    /// Whether the leader's lease had expired by then.
    pub has_lost_lease: bool,
    /// The time since the last heartbeat or renewal, and what kept the next one.
    pub delay: Shares,
}

/// Where the time of a run went.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct TimeBreakdown {
    /// The operations of the load, by class.
    pub operations: Vec<OperationShares>,
    /// The busiest first.
    pub threads: Vec<BusyThread>,
    /// The first ones, in order of time.
    pub lapses: Vec<Lapse>,
    /// How many more there were.
    pub omitted_lapses: u64,
}
