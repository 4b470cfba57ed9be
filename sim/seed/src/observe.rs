//! A run seen from outside while it goes: every event, every frame and what became of it, and what threads
//! were busy with. Pictures and progress are made of this; checks see none of it.
//!
//! Observing changes nothing: it draws nothing, schedules nothing, enters no digest, and does not count
//! towards `limits.memory`. A run that nobody observes pays one branch where something could be told.

use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex};

use host::Event;

use crate::Time;

/// Who looks on while a seed runs.
#[derive(Clone, Default)]
pub struct Audience {
    /// Is kept at the run's virtual time, for another thread to read.
    pub reached_ns: Option<Arc<AtomicU64>>,
    /// Is told all that happens. The outcome then has a short trace even if none was asked for.
    pub observer: Option<Arc<Mutex<dyn Observer>>>,
}

/// Is called on the run's own thread, so the rules of node code hold: no `HashMap`, no clock, no chance.
pub trait Observer: Send {
    /// The names of all hosts, of which the first so many are nodes and the others clients.
    fn begin(&mut self, hosts: &[&str], nodes: usize);
    /// Something has happened; time never goes back.
    fn see(&mut self, at_ns: Time, seen: &Seen<'_>);
}

/// What set a task going. It is handed on from a task to those of its host that it wakes or spawns, and lasts
/// while a task waits for its disk, its core or a connection. A batch has the cause that woke its task.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Cause {
    /// A boot, the end of a connection, the simulator itself.
    #[default]
    Other,
    /// A timer ran out.
    Timer,
    /// The frame of this number was read.
    Frame(u64),
}

/// Who does something, and why.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Actor {
    /// The host's number.
    pub host: usize,
    /// Its thread; `None` where the simulator acts.
    pub thread: Option<&'static str>,
    /// Why.
    pub cause: Cause,
}

/// What becomes of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// It does not get through for now.
    Held,
    /// A byte of it is changed.
    Damaged,
    /// The other machine has it.
    Arrived,
    /// A task of this thread has it.
    Read(&'static str),
    /// No task ever will, and why.
    Lost(&'static str),
}

/// What takes a task's time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Busy {
    /// Work of this kind holds its thread.
    Work(&'static str),
    /// It waits for a sync of this class.
    Sync(&'static str),
}

/// What an observer is told.
#[derive(Clone, Copy, Debug)]
#[allow(missing_docs)]
#[non_exhaustive]
pub enum Seen<'a> {
    /// A fact was recorded.
    Event { by: Actor, event: &'a dyn Event },
    /// The fact that was told last violates a claim.
    Violated,
    /// A frame was handed to a connection. Numbers count from 1; a copy that a fault makes has its own.
    Sent { by: Actor, frame: u64, to: usize, class: &'static str, bytes: u64 },
    /// It got on, or did not.
    Frame { frame: u64, step: Step },
    /// Something that takes time began. If the process dies meanwhile, no end is told.
    Began { by: Actor, ticket: u64, what: Busy },
    /// It is over, or its task waits for it no longer.
    Ended { host: usize, ticket: u64 },
}
