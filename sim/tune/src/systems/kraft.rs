//! Kafka's controllers, between 3.9 and 4.0 (`QuorumConfig` at commit 148510df, `KafkaRaftClient`). There are
//! no heartbeats: followers fetch, and the leader answers within 500 ms, which cannot be set. A follower
//! stands when no fetch has succeeded for the fetch time-out, which is not drawn. The thread that answers
//! fetches also flushes the log.

use host::unit::Size;

use super::system::{Advice, Given, LADDER_MS, System, Timing};

/// How long a leader holds a fetch when it has nothing to say.
const WAIT_MS: u64 = 500;
const KEY: &str = "controller.quorum.fetch.timeout.ms";

/// `--for kraft`.
pub const KRAFT: System = System {
    word: "kraft",
    usual: timing(2_000),
    value_max: Size(8 << 20),
    candidates: || LADDER_MS.into_iter().filter(|ms| *ms >= 2 * WAIT_MS).map(timing).collect(),
    read,
    knobs: |t| vec![("fetch.timeout.ms", t.election_ms().to_string())],
    settings: |t| format!("{KEY}={}", t.election_ms()),
    ours: |t| Timing::at_the_latest(WAIT_MS, t.election_ms()),
    config: &[("wal_thread", "raft"), ("disk_patience", "1h")],
    advice: |_| Advice {
        text: "Kafka's source has no rule for it, and says that its defaults are low on purpose."
            .to_string(),
        timing: None,
    },
    no_leader: Some(
        "No number for the time without a leader: its followers all stand when the fetch time-out \
         is over, and back off where votes are split. Ours draw their time-outs.",
    ),
    writes: Some(
        "No number for writes: they linger for 25 ms and are fetched; ours are sent at once.",
    ),
    differs: &[
        "What ran is our store, set up as Kafka's source between 3.9 and 4.0 reads: a heartbeat \
         stands for a fetch that waits 500 ms, and syncs hold the thread that answers. Ours elects \
         up to a fifth before the fetch time-out, and asks for votes beforehand, as Kafka does \
         from 4.0 on. Less than 1000 is not tried, nor another \
         controller.quorum.election.timeout.ms.",
    ],
};

const fn timing(fetch: u64) -> Timing {
    Timing::of(1, WAIT_MS, [fetch, fetch])
}

fn read(given: &mut Given, usual: Timing) -> Result<Timing, String> {
    match given.millis(&["fetch.timeout.ms", KEY], usual.election.min)? {
        ..650 => {
            Err(format!("an idle fetch takes {WAIT_MS} ms; a time-out below 650 ms cannot be run"))
        }
        fetch => Ok(timing(fetch)),
    }
}
