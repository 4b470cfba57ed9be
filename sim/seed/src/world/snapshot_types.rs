//! A human-readable snapshot of the simulated kernel's state for every host at one instant.
//!
//! Taking a snapshot does not change the run or its digest, and node code cannot see it. Tasks'
//! wait reasons use the same text as deadlock reports. A file's durable bytes are those that
//! survive any power loss. Its dirty bytes are those not yet written to the device.
//!
//! Not included: file contents, messages in flight, and a node's in-memory state other than its
//! events and memory claims.

use std::collections::BTreeMap;

use crate::Time;

/// The time and text of the last event, by host, source and name.
pub(crate) type LastEventByKind = BTreeMap<(usize, &'static str, &'static str), (Time, String)>;

/// The state of a run at one instant.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WorldSnapshot {
    /// Virtual time in nanoseconds.
    pub at: Time,
    /// The name of the current phase.
    pub phase: String,
    /// Every host, nodes first.
    pub hosts: Vec<HostStateSnapshot>,
    /// The directed links that have faults, as (from, to, description of the faults).
    pub links: Vec<(String, String, String)>,
}

/// The state of one host in a [`WorldSnapshot`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostStateSnapshot {
    /// The host's name.
    pub name: String,
    /// The number of boots so far. Always 1 for a client.
    pub boots: u32,
    /// `up`, `paused`, `collecting` (garbage), `down`, `dark` (no power) or `refuses` (to serve
    /// from a damaged disk).
    pub state: &'static str,
    /// The monotonic clock, and the wall clock's offset from true time, both in nanoseconds.
    pub clock: (u64, i64),
    /// The live tasks, as (thread, task name, wait reason, number of identical tasks). The wait
    /// reason is empty if the task is waiting for another task of its node or is about to run.
    pub tasks: Vec<(String, String, String, u64)>,
    /// The files, as (name, length, durable bytes, dirty bytes).
    pub files: Vec<(String, u64, u64, u64)>,
    /// The open connections by peer, as (peer, connections, bytes that the peer has not read,
    /// queued messages).
    pub connections: Vec<(String, u64, u64, u64)>,
    /// Memory use in bytes, as (live, garbage, peak). Includes the runtime's own memory.
    pub memory: (u64, u64, u64),
    /// The node's memory claims, as (name, bytes, number of claims).
    pub claims: Vec<(String, u64, u64)>,
    /// The node's last event of each kind, as (source, event name, time, text).
    pub said: Vec<(String, String, Time, String)>,
}
