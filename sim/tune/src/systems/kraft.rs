//! Kafka's KRaft controllers, between 3.9 and 4.0 (`QuorumConfig` at commit 148510df,
//! `KafkaRaftClient`). There are no heartbeats: followers fetch, and the leader responds within 500
//! ms, which is not configurable. A follower starts an election when no fetch has succeeded for the
//! fetch timeout, which is not randomised. The thread that responds to fetches also fsyncs the log.

use host::unit::Size;

use super::system::{Advice, CANDIDATE_TIMEOUTS_MS, Overrides, System, Timing};

/// How long the leader delays its response to a fetch when it has no new data.
const FETCH_WAIT_MS: u64 = 500;
const KEY: &str = "controller.quorum.fetch.timeout.ms";

/// `--for kraft`.
pub const KRAFT: System = System {
    name: "kraft",
    defaults: timing(2_000),
    value_max: Size(8 << 20),
    candidates: || {
        CANDIDATE_TIMEOUTS_MS
            .into_iter()
            .filter(|ms| *ms >= 2 * FETCH_WAIT_MS)
            .map(timing)
            .collect()
    },
    parse,
    knobs: |t| vec![("fetch.timeout.ms", t.election_ms().to_string())],
    format_settings: |t| format!("{KEY}={}", t.election_ms()),
    store_timing: |t| Timing::for_fixed_timeout(FETCH_WAIT_MS, t.election_ms()),
    store_config: &[("wal_thread", "raft"), ("disk_patience", "1h")],
    advice: |_| Advice {
        text: "Kafka's source gives no rule for this timeout, and notes that its defaults are \
             deliberately low."
            .to_string(),
        timing: None,
    },
    no_leader_caveat: Some(
        "Time without a leader is not estimated. In KRaft, all followers start an election when \
         the fetch timeout expires, and back off after a split vote. The simulated store \
         randomises its timeouts instead.",
    ),
    write_latency_caveat: Some(
        "Write latency is not estimated. In KRaft, writes linger for 25 ms and are then fetched, \
         while the simulated store sends them immediately.",
    ),
    differences: &[
        "The simulation ran Wavetank's store, configured to match Kafka's source between 3.9 and \
         4.0: a heartbeat represents a fetch that waits 500 ms, and fsyncs block the thread that \
         responds. The store starts an election up to 20% before the fetch timeout, and uses \
         pre-vote, as Kafka does since 4.0. Fetch timeouts below 1000 ms are not tried, and \
         controller.quorum.election.timeout.ms is not varied.",
    ],
};

const fn timing(fetch: u64) -> Timing {
    Timing::from_ms(1, FETCH_WAIT_MS, [fetch, fetch])
}

fn parse(overrides: &mut Overrides, defaults: Timing) -> Result<Timing, String> {
    match overrides.millis(&["fetch.timeout.ms", KEY], defaults.election.min)? {
        ..650 => Err(format!(
            "a fetch timeout below 650 ms cannot be simulated, because an idle fetch takes \
             {FETCH_WAIT_MS} ms"
        )),
        fetch => Ok(timing(fetch)),
    }
}
