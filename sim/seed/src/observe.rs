//! Live observation of a run: every event, every message and its delivery, and the work on each
//! thread. Visualisations and progress reports use this. Checks do not.
//!
//! Observation does not affect the run. It uses no randomness, schedules nothing, is not part of
//! the digest, and does not count towards `limits.memory`. Without an observer, each hook costs one
//! branch.

use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex};

use host::Event;

use crate::Time;

/// Optional hooks that monitor a run while it executes.
#[derive(Clone, Default)]
pub struct RunObservers {
    /// Updated with the run's current virtual time, for another thread to read.
    pub reached_ns: Option<Arc<AtomicU64>>,
    /// Receives all activity of the run. With an observer, the outcome has a short trace even if
    /// none was requested.
    pub observer: Option<Arc<Mutex<dyn Observer>>>,
}

/// Receives the activity of a run. It is called on the run's thread, so the determinism rules for
/// node code apply: no `HashMap`, no real clock and no randomness.
pub trait Observer: Send {
    /// Called at the start with the names of all hosts. The first `nodes` are nodes, and the rest
    /// are clients.
    fn begin(&mut self, hosts: &[&str], nodes: usize);
    /// Called for each activity. `at_ns` never decreases.
    fn see(&mut self, at_ns: Time, activity: &ObservedActivity<'_>);
}

/// The reason why a task is running. A task passes its cause to the tasks that it wakes or spawns
/// on the same host, and keeps it while it waits for the disk, a core or a connection. A batch of
/// work has the cause that woke its task.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TaskCause {
    /// A boot, a closed connection, or the simulator itself.
    #[default]
    Other,
    /// A timer expired.
    Timer,
    /// The message with this id was read.
    Frame(u64),
}

/// The host and thread that perform an activity, and its cause.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Actor {
    /// The index of the host.
    pub host: usize,
    /// The name of the thread, or `None` for an action of the simulator.
    pub thread: Option<&'static str>,
    /// The reason why the task is running.
    pub cause: TaskCause,
}

/// A step in the delivery of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeliveryStep {
    /// The message is held back for now.
    Held,
    /// One byte of the message was corrupted.
    Damaged,
    /// The message reached the destination host.
    Arrived,
    /// A task on the named thread read the message.
    Read(&'static str),
    /// The message will never be read, for the given reason.
    Lost(&'static str),
}

/// The activity that a task spends time on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BusyReason {
    /// CPU work of the named kind occupies the task's thread.
    Work(&'static str),
    /// The task waits for an fsync of the named I/O class.
    Sync(&'static str),
}

/// An activity of the run that is reported to an [`Observer`].
#[derive(Clone, Copy, Debug)]
#[allow(missing_docs)]
pub enum ObservedActivity<'a> {
    /// An event was recorded.
    Event { by: Actor, event: &'a dyn Event },
    /// The most recently reported event violates a check.
    Violated,
    /// A message was written to a connection. Ids start at 1, and a duplicate made by a fault gets
    /// a new id.
    Sent { by: Actor, frame: u64, to: usize, class: &'static str, bytes: u64 },
    /// A message made progress, or was held or lost.
    Frame { frame: u64, step: DeliveryStep },
    /// CPU work or an fsync started. If the process dies before it finishes, there is no matching
    /// `Ended`.
    Began { by: Actor, ticket: u64, what: BusyReason },
    /// The work or fsync with this ticket finished, or its task stopped waiting for it.
    Ended { host: usize, ticket: u64 },
    /// A client checked whether the plan skips this operation. A plan can skip only such
    /// operations, and not those that follow from them, such as the ones that a command prints.
    SkippableOp { client: u64, op: u64 },
}

/// An observer that records nothing. A run with any observer has a `breakdown`.
pub fn idle_observer() -> Arc<Mutex<dyn Observer>> {
    struct Idle;

    impl Observer for Idle {
        fn begin(&mut self, _: &[&str], _: usize) {}

        fn see(&mut self, _: Time, _: &ObservedActivity<'_>) {}
    }

    Arc::new(Mutex::new(Idle))
}
