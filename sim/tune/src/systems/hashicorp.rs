//! Consul and Nomad, on hashicorp/raft 1.5.0 (`config.go`, `raft.go`, `replication.go`). One multiplier
//! scales a time-out T of a second. Heartbeats leave every T/10 to T/5 and pass both disks. What gives way
//! first is the leader, after T/2 without a majority: that is the time-out which our store is given.
//!
//! Defaults and advice: Consul's page "Server Performance" at commit 005adac4, Nomad's pages on the `server`
//! block at 0272fec9 and on requirements at 0eae603a.

use host::unit::Size;

use super::system::{Advice, Given, System, Timing};

const MULTIPLIERS: std::ops::RangeInclusive<u64> = 1..=10;

/// `--for consul`.
pub const CONSUL: System = System {
    word: "consul",
    usual: timing(5),
    value_max: Size(512 << 10),
    candidates: || MULTIPLIERS.map(timing).collect(),
    read,
    knobs: |t| vec![("raft_multiplier", multiplier(t).to_string())],
    settings: |t| format!("performance {{ raft_multiplier = {} }}", multiplier(t)),
    ours: |t| Timing::at_the_latest(t.election_ms() / 5, t.election_ms() / 2),
    config: &[("heartbeat_answer", "at_once"), ("disk_patience", "1h")],
    advice: |_| {
        one("Consul's page on server performance wants 1 in production; its default of 5 is for \
             the smallest machines.")
    },
    no_leader: Some(
        "No number for the time without a leader: its followers notice a crash after 1 to 3 s \
         times the multiplier, by a timer that heartbeats do not restart, and a majority has to \
         have noticed. Ours do not.",
    ),
    writes: Some(
        "No number for writes: its leader syncs an entry before it sends it, ours does both at once.",
    ),
    differs: &[
        "What ran is our store, set up as the source of hashicorp/raft 1.5.0 reads: heartbeats \
         wait for no disk, so a leader with a stalled one keeps leading and answers nobody. Its \
         leader steps down after 0.5 s times the multiplier without a majority; ours is replaced \
         up to a fifth sooner. It asks for votes beforehand, as ours does, only from 1.7.0 on.",
    ],
};

/// `--for nomad`.
pub const NOMAD: System = System {
    word: "nomad",
    usual: timing(1),
    settings: |t| format!("server {{ raft_multiplier = {} }}", multiplier(t)),
    advice: |_| {
        one("Nomad's manual has 1 for servers less than 10 ms apart, and more for slow or \
             unreliable networks.")
    },
    ..CONSUL
};

const fn timing(multiplier: u64) -> Timing {
    Timing::of(1, 200 * multiplier, [1_000 * multiplier, 2_000 * multiplier])
}

fn multiplier(timing: Timing) -> u64 {
    timing.election.min.as_secs()
}

fn read(given: &mut Given, usual: Timing) -> Result<Timing, String> {
    Ok(given.number("raft_multiplier", MULTIPLIERS)?.map_or(usual, timing))
}

/// The advice to take a multiplier of 1.
fn one(text: &str) -> Advice {
    Advice { text: text.to_string(), timing: Some(timing(1)) }
}
