//! TiKV 8 (`components/raftstore/src/store/config.rs`), whose Raft library is ours. It counts in ticks, and
//! warns of any other number than 10 for an election: so it is the tick that is varied. The leader's lease
//! has to end a tick before that. From 8.0 on the log is written by a thread of its own.
//!
//! Left out: `raft-min-election-timeout-ticks` and its upper end, with which far members are kept from
//! leading.

use host::unit::{Size, show};

use super::system::{Advice, Given, LADDER_MS, System, TIMEOUT_MAX_MS, Timing};

const TICK: &str = "raft-base-tick-interval";
const HEARTBEAT: &str = "raft-heartbeat-ticks";
const ELECTION: &str = "raft-election-timeout-ticks";

/// `--for tikv`.
pub const TIKV: System = System {
    word: "tikv",
    usual: timing(1_000, 2, 10),
    value_max: Size(8 << 20),
    candidates: || {
        LADDER_MS.iter().filter(|ms| **ms >= 1_000).map(|ms| timing(ms / 10, 2, 10)).collect()
    },
    read,
    knobs: |t| vec![(TICK, show(t.tick))],
    settings,
    ours: |timing| timing,
    config: &[("missed_ticks", "drop"), ("disk_patience", "1h")],
    advice: |_| Advice {
        text: "TiDB's manual has no rule for it; for far data centres it gives the members there \
               more ticks, so that they do not lead."
            .to_string(),
        timing: None,
    },
    no_leader: None,
    writes: Some(
        "No number for writes: they go through RocksDB and transactions, which ours lack.",
    ),
    differs: &[
        "What ran is one group of our store, on TiKV's own Raft library, set up as the source of \
         TiKV 8 reads: the log has a thread of its own, so a leader with a stalled disk keeps \
         leading and answers nobody. Before 8.0 it had none.",
        "TiKV has a group for each region. Each tick costs processor time for all that are awake, \
         which is not run here, and so no tick below 100 ms is; one that hibernates notices a \
         crash later. Shorten the lease on all members before the tick on any.",
    ],
};

const fn timing(tick: u64, heartbeat: u64, election: u64) -> Timing {
    Timing::of(tick, heartbeat * tick, [election * tick, (2 * election - 1) * tick])
}

fn settings(timing: Timing) -> String {
    let [tick, heartbeat, election] =
        [timing.tick, timing.heartbeat, timing.election.min].map(|t| t.as_millis());
    format!(
        "[raftstore]\n{TICK} = \"{tick}ms\"\n{HEARTBEAT} = {}\n{ELECTION} = \
         {}\nraft-store-max-leader-lease = \"{}ms\"",
        heartbeat / tick,
        election / tick,
        election - tick
    )
}

fn read(given: &mut Given, usual: Timing) -> Result<Timing, String> {
    let tick = given.millis(&[TICK], usual.tick)?;
    let heartbeat = given.number(HEARTBEAT, 1..=1_000)?.unwrap_or(2);
    let election = given.number(ELECTION, 2..=1_000)?.unwrap_or(10);
    if heartbeat >= election {
        return Err("TiKV wants fewer ticks for a heartbeat than for an election".to_string());
    }
    if tick > 10_000 || election * tick > TIMEOUT_MAX_MS {
        return Err(
            "a tick of 10s, and an election time-out of 2min, are the most that can be run"
                .to_string(),
        );
    }
    Ok(timing(tick, heartbeat, election))
}
