//! Consul and Nomad, which use hashicorp/raft 1.5.0 (`config.go`, `raft.go`, `replication.go`). A
//! single multiplier scales a timeout T of one second. Heartbeats are sent every T/10 to T/5, and
//! bypass the disks of both sender and receiver. The first timeout to expire is the leader's, which
//! steps down after T/2 without a majority. So T/2 is used as the store's election timeout.
//!
//! Defaults and advice: Consul's "Server Performance" page at commit 005adac4, and Nomad's pages on
//! the `server` block at 0272fec9 and on requirements at 0eae603a.

use host::unit::Size;
use util::Invalid;

use super::system::{CurrentSettingsReader, RaftTiming, TunableSystem, VendorAdvice};
use crate::machine::load::VALUE_BYTES_MAX;

const RAFT_MULTIPLIER_RANGE: std::ops::RangeInclusive<u64> = 1..=10;

/// `--for consul`.
pub(crate) const CONSUL: TunableSystem = TunableSystem {
    name: "consul",
    default_timing: timing_for_raft_multiplier(5),
    // The default of `kv_max_value_size`.
    value_size_max: Size(512 << 10),
    timings_to_try: || RAFT_MULTIPLIER_RANGE.map(timing_for_raft_multiplier).collect(),
    parse_timing,
    setting_columns: |t| vec![("raft_multiplier", raft_multiplier_of(t).to_string())],
    format_settings: |t| format!("performance {{ raft_multiplier = {} }}", raft_multiplier_of(t)),
    to_store_timing: |t| {
        RaftTiming::for_fixed_timeout(
            t.min_election_timeout_ms() / 5,
            t.min_election_timeout_ms() / 2,
        )
    },
    store_config: &[("heartbeat_answer", "at_once"), ("disk_patience", "1h")],
    vendor_advice: |_| {
        raft_multiplier_one_advice(
            "Consul's server performance guide recommends 1 in production. The default of 5 is \
             meant for the smallest machines.",
        )
    },
    no_leader_caveat: Some(
        "Time without a leader is not estimated. In hashicorp/raft, followers detect a crash \
         after 1 to 3 s times the multiplier, using a timer that heartbeats do not reset, and a \
         majority must detect it. The simulated store works differently.",
    ),
    write_latency_caveat: Some(
        "Write latency is not estimated. In hashicorp/raft, the leader fsyncs an entry before it \
         sends it, while the simulated store does both concurrently.",
    ),
    fidelity_notes: &[
        "The simulation ran Wavetank's store, configured to match the source of hashicorp/raft \
         1.5.0: heartbeats do not wait for the disk, so a leader with a stalled disk stays \
         leader but serves no requests. A real leader steps down after 0.5 s times the \
         multiplier without a majority; the simulated one is replaced up to 20% sooner. The \
         store uses pre-vote, which hashicorp/raft has only since 1.7.0.",
    ],
};

/// `--for nomad`.
pub(crate) const NOMAD: TunableSystem = TunableSystem {
    name: "nomad",
    default_timing: timing_for_raft_multiplier(1),
    // Nomad does not limit a Raft entry: `nomad/rpc.go` only logs a warning above 1 MiB. Its limit
    // of 64 KiB applies to variables, not to jobs or plans.
    value_size_max: Size(VALUE_BYTES_MAX),
    format_settings: |t| format!("server {{ raft_multiplier = {} }}", raft_multiplier_of(t)),
    vendor_advice: |_| {
        raft_multiplier_one_advice(
            "Nomad's manual recommends 1 for servers that are less than 10 ms apart, and more \
             for slow or unreliable networks.",
        )
    },
    ..CONSUL
};

const fn timing_for_raft_multiplier(multiplier: u64) -> RaftTiming {
    RaftTiming::from_ms(1, 200 * multiplier, [1_000 * multiplier, 2_000 * multiplier])
}

fn raft_multiplier_of(timing: RaftTiming) -> u64 {
    timing.election_timeout.min.as_secs()
}

fn parse_timing(
    overrides: &mut CurrentSettingsReader,
    defaults: RaftTiming,
) -> Result<RaftTiming, Invalid> {
    Ok(overrides
        .take_integer("raft_multiplier", RAFT_MULTIPLIER_RANGE)?
        .map_or(defaults, timing_for_raft_multiplier))
}

/// Returns advice that recommends a multiplier of 1.
fn raft_multiplier_one_advice(text: &str) -> VendorAdvice {
    VendorAdvice { text: text.to_string(), shortest_timing: Some(timing_for_raft_multiplier(1)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_consul_limits_the_value_size() {
        assert_eq!(CONSUL.value_size_max, Size(524_288));
        assert_eq!(NOMAD.value_size_max, Size(VALUE_BYTES_MAX));
    }
}
