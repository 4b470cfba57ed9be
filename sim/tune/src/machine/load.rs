//! The cluster and the load that somebody asks about: members, size of values, writes a second. A rate is
//! made of clients that each write at a pace, one write after the other, and of so many that a usual write
//! is answered before its client's next is due. They are as far from the members as those from each other.
//!
//! Left out: reads, and bursts.

use std::time::Duration;

use host::unit::{Size, parse_duration_for, show, show_size};
use kernel::profile::Hardware;

use super::latency::{round_trip, sync};
use super::shape::{HALF, P99};
use kernel::error::Error;
use kernel::session::Session;

/// The node whose code is run.
pub const NODE: &str = "store";
/// Each client is a host with links to all others.
const CLIENTS_MAX: u64 = 256;
/// The longest value.
pub const VALUE_MAX: u64 = 16_000_000;

/// A cluster and the writes that it serves.
#[derive(Clone, Copy, Debug)]
pub struct Load {
    /// Members of the cluster, 3 to 9.
    pub members: u64,
    /// The size of a value that is written, up to 16MB.
    pub value: Size,
    /// Writes of all clients together, 1/s to 100000/s.
    pub rate: u64,
}

/// Clients that make a rate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Clients {
    /// How many.
    pub count: u64,
    /// From one write of a client to its next, on average.
    pub pace: Duration,
    /// Writes a second; less than was asked for if there cannot be clients enough.
    pub rate: u64,
}

impl Load {
    /// In a few words.
    pub(crate) fn about(&self) -> String {
        format!("{} members, writes of {} at {}/s", self.members, show_size(self.value), self.rate)
    }

    /// The clients for this machine.
    pub(crate) fn clients(&self, machine: &Hardware) -> Clients {
        let moved = |bytes: u64, speed: u64| bytes as f64 / speed as f64;
        let transfer = moved(self.value.0 * self.members, machine.link_bandwidth.0)
            + moved(self.value.0, machine.disk_write_bandwidth.0);
        // Two round trips, its own sync and the one before it; and half as much again.
        let write =
            |p| 3.0 * ((round_trip(machine, p) + sync(machine, p)).as_secs_f64() + transfer);
        let rate = self.rate.min((CLIENTS_MAX as f64 / write(HALF)) as u64).max(1);
        let count = ((rate as f64 * write(P99)).ceil() as u64).clamp(rate.min(4), CLIENTS_MAX);
        Clients { count, pace: Duration::from_micros(count * 1_000_000 / rate), rate }
    }

    /// The tables of a scenario for the cluster and for so many writes; keys of `[cluster.config]` may
    /// follow.
    pub(crate) fn tables(&self, clients: Clients, writes: u64) -> String {
        let [soonest, pace, latest] = [3, 4, 5].map(|quarters| show(clients.pace * quarters / 4));
        let count = clients.count;
        let value = show_size(self.value);
        let members = self.members;
        format!(
            r#"[[workload]]
kind = "kv_write"
clients = {count}
count = {writes}
value = "{value}"
keys = "shared"
think = "{soonest}..{latest}"
paced = "on"
connects_first = "on"
stagger = "{pace}"
within = "10min"

[check]
always = ["election_safety"]

[cluster]
node = "{NODE}"
hosts = {members}

[cluster.config]
max_value = "{VALUE_MAX}B"
"#
        )
    }
}

/// Refuses a program of other nodes.
pub fn has_node(session: &Session) -> Result<(), Error> {
    let lacks =
        || Error::usage(format!("this runs the node `{NODE}`, which this program does not have"));
    session.registry.node(NODE).map(drop).ok_or_else(lacks)
}

/// Parses a time from `least_ms` to `most_ms` milliseconds.
pub fn parse_time_within(text: &str, least_ms: u64, most_ms: u64) -> Result<Duration, String> {
    let [least, most] = [least_ms, most_ms].map(Duration::from_millis);
    let allowed =
        Some(parse_duration_for(text, (least, most))?).filter(|time| (least..=most).contains(time));
    allowed.ok_or_else(|| {
        format!("`{text}` is out of range; allowed: {} to {}", show(least), show(most))
    })
}
