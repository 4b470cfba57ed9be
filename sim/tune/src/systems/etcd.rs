//! etcd 3.5.16. Bounds and defaults: `server/embed/config.go`. A tick is a heartbeat, and the time-out is
//! drawn from N to 2N - 1 ticks: `raft/raft.go`, of which our Raft is a port. One loop ticks, sends and saves
//! the log, so a slow sync silences a member and its ticks are lost: `server/etcdserver/raft.go`. Advice: the
//! page "Tuning" of its manual for 3.5.

use host::unit::Size;
use kernel::profile::Hardware;

use super::system::{Advice, Given, LADDER_MS, System, Timing, whole_ms};
use crate::machine::round_trip;
use crate::machine::shape::HALF;

const ELECTION_MAX_MS: u64 = 50_000;
/// Heartbeats in an election time-out at least.
const BEATS_MIN: u64 = 5;

/// `--for etcd`.
pub const ETCD: System = System {
    word: "etcd",
    usual: timing(100, 1_000),
    value_max: Size(1_572_864),
    candidates: || {
        LADDER_MS
            .iter()
            .flat_map(|ms| [10, BEATS_MIN].map(|beats| timing(ms / beats, *ms)))
            .collect()
    },
    read,
    knobs: |t| {
        vec![
            ("heartbeat-interval", t.heartbeat.as_millis().to_string()),
            ("election-timeout", t.election_ms().to_string()),
        ]
    },
    settings: |t| {
        format!(
            "--heartbeat-interval={} --election-timeout={}",
            t.heartbeat.as_millis(),
            t.election_ms()
        )
    },
    ours: |timing| timing,
    config: &[("wal_thread", "raft"), ("missed_ticks", "drop"), ("disk_patience", "1h")],
    advice,
    no_leader: None,
    writes: None,
    differs: &[
        "What ran is our store, set up as the source of etcd 3.5.16 reads: a tick is a heartbeat, \
         syncs hold the loop that sends heartbeats, votes are asked for beforehand (3.4 needs \
         --pre-vote for that).",
        "etcd also commits its backend to the same disk, speaks gRPC and collects garbage: its writes take \
         longer than ours. Give all members the same values.",
    ],
};

const fn timing(heartbeat: u64, election: u64) -> Timing {
    let ticks = election / heartbeat;
    Timing::of(heartbeat, heartbeat, [ticks * heartbeat, (2 * ticks - 1) * heartbeat])
}

fn read(given: &mut Given, usual: Timing) -> Result<Timing, String> {
    let heartbeat = given.millis(&["heartbeat", "heartbeat-interval"], usual.heartbeat)?;
    let election = given.millis(&["election", "election-timeout"], usual.election.min)?;
    if !(BEATS_MIN * heartbeat..=ELECTION_MAX_MS).contains(&election) {
        return Err(format!(
            "etcd wants an election time-out from {BEATS_MIN} times the heartbeat to {ELECTION_MAX_MS} ms"
        ));
    }
    Ok(timing(heartbeat, election))
}

fn advice(machine: &Hardware) -> Advice {
    let trip = whole_ms(round_trip(machine, HALF));
    let text = format!(
        "etcd's page on tuning wants a heartbeat of about a round trip, and an election time-out of ten at \
         least: {trip} and {} ms.",
        10 * trip
    );
    Advice { text, timing: Some(timing(trip, 10 * trip)) }
}
