//! Kafka's KRaft controllers, between 3.9 and 4.0 (`QuorumConfig` at commit 148510df,
//! `KafkaRaftClient`). There are no heartbeats: followers fetch, and the leader responds within 500
//! ms, which is not configurable. A follower starts an election when no fetch has succeeded for the
//! fetch timeout, which is not randomised. The thread that responds to fetches also fsyncs the log.

use host::unit::Size;
use util::{Invalid, invalid};

use super::system::{
    CurrentSettingsReader, RaftTiming, TIMEOUTS_TO_TRY_MS, TunableSystem, VendorAdvice,
};

/// How long the leader delays its response to a fetch when it has no new data.
const FETCH_WAIT_MS: u64 = 500;
const FETCH_TIMEOUT_KEY: &str = "controller.quorum.fetch.timeout.ms";

/// `--for kraft`.
pub(crate) const KRAFT: TunableSystem = TunableSystem {
    name: "kraft",
    default_timing: kraft_timing(2_000),
    value_size_max: Size(8 << 20),
    timings_to_try: || {
        TIMEOUTS_TO_TRY_MS
            .into_iter()
            .filter(|ms| *ms >= 2 * FETCH_WAIT_MS)
            .map(kraft_timing)
            .collect()
    },
    parse_timing,
    setting_columns: |t| vec![("fetch.timeout.ms", t.min_election_timeout_ms().to_string())],
    format_settings: |t| format!("{FETCH_TIMEOUT_KEY}={}", t.min_election_timeout_ms()),
    to_store_timing: |t| RaftTiming::for_fixed_timeout(FETCH_WAIT_MS, t.min_election_timeout_ms()),
    store_config: &[("wal_thread", "raft"), ("disk_patience", "1h")],
    vendor_advice: |_| VendorAdvice {
        text: "Kafka's source gives no rule for this timeout, and notes that its defaults are \
             deliberately low."
            .to_string(),
        shortest_timing: None,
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
    fidelity_notes: &[
        "The simulation ran Wavetank's store, configured to match Kafka's source between 3.9 and \
         4.0: a heartbeat represents a fetch that waits 500 ms, and fsyncs block the thread that \
         responds. The store starts an election up to 20% before the fetch timeout, and uses \
         pre-vote, as Kafka does since 4.0. Fetch timeouts below 1000 ms are not tried, and \
         controller.quorum.election.timeout.ms is not varied.",
    ],
};

const fn kraft_timing(fetch: u64) -> RaftTiming {
    RaftTiming::from_ms(1, FETCH_WAIT_MS, [fetch, fetch])
}

fn parse_timing(
    overrides: &mut CurrentSettingsReader,
    defaults: RaftTiming,
) -> Result<RaftTiming, Invalid> {
    match overrides
        .take_millis(&["fetch.timeout.ms", FETCH_TIMEOUT_KEY], defaults.election_timeout.min)?
    {
        ..650 => Err(invalid!(
            "a fetch timeout below 650 ms cannot be simulated, because an idle fetch takes \
             {FETCH_WAIT_MS} ms"
        )),
        fetch => Ok(kraft_timing(fetch)),
    }
}
