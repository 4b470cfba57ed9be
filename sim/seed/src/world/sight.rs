//! How things stand at one instant: what the kernel knows of every host, written down for people.
//!
//! Nothing here changes the run or enters the digest, and node code sees none of it. Tasks say what they
//! wait for in the words of the verdict `deadlock`; a file's durable bytes are those that every power loss
//! would leave; its dirty bytes are those that the device has not got.
//!
//! Left out: bytes inside files, frames under way, and what a node keeps in memory beyond what it said
//! and what it claimed.

use std::collections::BTreeMap;

use crate::Time;

/// The time and text of the last event, by host, source and name.
pub(crate) type LastEvents = BTreeMap<(usize, &'static str, &'static str), (Time, String)>;

/// One instant of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sight {
    /// Virtual time in nanoseconds.
    pub at: Time,
    /// The phase's word.
    pub phase: String,
    /// Every host, nodes first.
    pub hosts: Vec<HostSight>,
    /// Directed links that are not as they should be: from, to, what is wrong.
    pub links: Vec<(String, String, String)>,
}

/// One host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostSight {
    /// Its name.
    pub name: String,
    /// How many boots it had; of clients always 1.
    pub boots: u32,
    /// `up`, `paused`, `collecting`, `down`, `dark` (no power) or `refuses`.
    pub state: &'static str,
    /// Its monotonic clock in nanoseconds, and by how much its wall clock is off true time.
    pub clock: (u64, i64),
    /// Tasks that live: (thread, task, what it waits for from the kernel, empty if it waits for
    /// another task of its node or is about to run), and how many alike.
    pub tasks: Vec<(String, String, String, u64)>,
    /// Files: (name, length, durable bytes, dirty bytes).
    pub files: Vec<(String, u64, u64, u64)>,
    /// Open connections by peer: (peer, how many, bytes not yet taken at the other end, frames that wait).
    pub connections: Vec<(String, u64, u64, u64)>,
    /// Bytes of memory: live, garbage, the most that was held, the runtime's own among them.
    pub memory: (u64, u64, u64),
    /// What is claimed: (what, bytes, how many claims).
    pub claims: Vec<(String, u64, u64)>,
    /// What its node said last in each word: (source, word, when, as the event reads).
    pub said: Vec<(String, String, Time, String)>,
}
