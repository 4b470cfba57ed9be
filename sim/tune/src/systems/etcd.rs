//! etcd 3.5.16. Sources:
//! - Limits and defaults: `server/embed/config.go`.
//! - One tick is one heartbeat interval, and the election timeout is chosen at random from N to
//!   2N - 1 ticks: `raft/raft.go`. The store's Raft library is a port of it.
//! - A single loop ticks, sends messages and saves the log, so a slow fsync blocks a member's
//!   messages and drops its ticks: `server/etcdserver/raft.go`.
//! - Advice: the "Tuning" page of the 3.5 manual.

use hardware::profile::Hardware;
use host::unit::Size;
use util::{Invalid, invalid};

use super::system::{
    CurrentSettingsReader, RaftTiming, TunableSystem, VendorAdvice, ceil_ms, timing_grid,
};
use crate::machine::round_trip_at_quantile;
use crate::machine::shape::P50_PPM;

const ELECTION_TIMEOUT_MAX_MS: u64 = 50_000;
/// The minimum number of heartbeat intervals per election timeout.
const HEARTBEATS_PER_TIMEOUT_MIN: u64 = 5;

/// `--for etcd`.
pub(crate) const ETCD: TunableSystem = TunableSystem {
    name: "etcd",
    default_timing: etcd_timing(100, 1_000),
    value_size_max: Size(1_572_864),
    timings_to_try: || timing_grid(etcd_timing),
    parse_timing,
    setting_columns: |t| {
        vec![
            ("heartbeat-interval", t.heartbeat.as_millis().to_string()),
            ("election-timeout", t.min_election_timeout_ms().to_string()),
        ]
    },
    format_settings: |t| {
        format!(
            "--heartbeat-interval={} --election-timeout={}",
            t.heartbeat.as_millis(),
            t.min_election_timeout_ms()
        )
    },
    to_store_timing: |timing| timing,
    store_config: &[("wal_thread", "raft"), ("missed_ticks", "drop"), ("disk_patience", "1h")],
    vendor_advice,
    no_leader_caveat: None,
    write_latency_caveat: None,
    fidelity_notes: &[
        "The simulation ran Wavetank's store, configured to match the source of etcd 3.5.16: one \
         tick is one heartbeat interval, fsyncs block the loop that sends heartbeats, and \
         pre-vote is on (etcd 3.4 needs --pre-vote for that).",
        "etcd also commits its backend to the same disk, uses gRPC and runs a garbage collector, \
         so its writes take longer than the simulated ones. Use the same values on all members.",
    ],
};

const fn etcd_timing(heartbeat: u64, election: u64) -> RaftTiming {
    let ticks = election / heartbeat;
    RaftTiming::from_ms(heartbeat, heartbeat, [ticks * heartbeat, (2 * ticks - 1) * heartbeat])
}

fn parse_timing(
    overrides: &mut CurrentSettingsReader,
    defaults: RaftTiming,
) -> Result<RaftTiming, Invalid> {
    let heartbeat =
        overrides.take_millis(&["heartbeat", "heartbeat-interval"], defaults.heartbeat)?;
    let election =
        overrides.take_millis(&["election", "election-timeout"], defaults.election_timeout.min)?;
    if !(HEARTBEATS_PER_TIMEOUT_MIN * heartbeat..=ELECTION_TIMEOUT_MAX_MS).contains(&election) {
        return Err(invalid!(
            "etcd requires an election timeout between {HEARTBEATS_PER_TIMEOUT_MIN} times the heartbeat interval \
             and {ELECTION_TIMEOUT_MAX_MS} ms"
        ));
    }
    Ok(etcd_timing(heartbeat, election))
}

fn vendor_advice(machine: &Hardware) -> VendorAdvice {
    let round_trip = ceil_ms(round_trip_at_quantile(machine, P50_PPM));
    let text = format!(
        "etcd's tuning guide recommends a heartbeat interval of about one round trip, and an \
         election timeout of at least ten: here, {round_trip} ms and {} ms.",
        10 * round_trip
    );
    VendorAdvice { text, shortest_timing: Some(etcd_timing(round_trip, 10 * round_trip)) }
}
