//! TiKV 8 (`components/raftstore/src/store/config.rs`), which uses the same Raft library as the
//! store. Its timeouts are in ticks, and it warns if the election timeout is not 10 ticks, so
//! `tune` varies the tick interval. The leader's lease must end one tick before the election
//! timeout. Since 8.0, a separate thread writes the log.
//!
//! Not supported: `raft-min-election-timeout-ticks` and the corresponding maximum, which keep
//! distant members from becoming leader.

use host::unit::{Size, show_duration};
use util::Invalid;

use super::system::{
    CURRENT_TIMEOUT_MAX_MS, CurrentSettingsReader, RaftTiming, TIMEOUTS_TO_TRY_MS, TunableSystem,
    VendorAdvice,
};

const TICK_INTERVAL_KEY: &str = "raft-base-tick-interval";
const HEARTBEAT_TICKS_KEY: &str = "raft-heartbeat-ticks";
const ELECTION_TICKS_KEY: &str = "raft-election-timeout-ticks";

/// `--for tikv`.
pub(crate) const TIKV: TunableSystem = TunableSystem {
    name: "tikv",
    default_timing: tikv_timing(1_000, 2, 10),
    value_size_max: Size(8 << 20),
    timings_to_try: || {
        TIMEOUTS_TO_TRY_MS
            .iter()
            .filter(|ms| **ms >= 1_000)
            .map(|ms| tikv_timing(ms / 10, 2, 10))
            .collect()
    },
    parse_timing,
    setting_columns: |t| vec![(TICK_INTERVAL_KEY, show_duration(t.tick))],
    format_settings: format_tikv_config,
    to_store_timing: |timing| timing,
    store_config: &[("missed_ticks", "drop"), ("disk_patience", "1h")],
    vendor_advice: |_| VendorAdvice {
        text: "TiDB's manual gives no rule for this timeout. It gives members in distant data \
             centres more ticks, so that they do not become leader."
            .to_string(),
        shortest_timing: None,
    },
    no_leader_caveat: None,
    write_latency_caveat: Some(
        "Write latency is not estimated. In TiKV, writes go through RocksDB and transactions, \
         which the simulated store does not have.",
    ),
    fidelity_notes: &[
        "The simulation ran one group of Wavetank's store on TiKV's own Raft library, configured \
         to match the source of TiKV 8: a separate thread writes the log, so a leader with a \
         stalled disk stays leader but serves no requests. TiKV had no such thread before 8.0.",
        "TiKV has one Raft group per region, and each tick costs CPU time for every active \
         group. That is not simulated, so ticks below 100 ms are not tried. A hibernating group \
         detects a crash later. Shorten the lease on all members before you shorten the tick on \
         any.",
    ],
};

const fn tikv_timing(tick: u64, heartbeat: u64, election: u64) -> RaftTiming {
    RaftTiming::from_ms(tick, heartbeat * tick, [election * tick, (2 * election - 1) * tick])
}

fn format_tikv_config(timing: RaftTiming) -> String {
    let [tick, heartbeat, election] =
        [timing.tick, timing.heartbeat, timing.election_timeout.min].map(|t| t.as_millis());
    format!(
        "[raftstore]\n{TICK_INTERVAL_KEY} = \"{tick}ms\"\n{HEARTBEAT_TICKS_KEY} = {}\n{ELECTION_TICKS_KEY} = \
         {}\nraft-store-max-leader-lease = \"{}ms\"",
        heartbeat / tick,
        election / tick,
        election - tick
    )
}

fn parse_timing(
    overrides: &mut CurrentSettingsReader,
    defaults: RaftTiming,
) -> Result<RaftTiming, Invalid> {
    let tick = overrides.take_millis(&[TICK_INTERVAL_KEY], defaults.tick)?;
    let heartbeat = overrides.take_integer(HEARTBEAT_TICKS_KEY, 1..=1_000)?.unwrap_or(2);
    let election = overrides.take_integer(ELECTION_TICKS_KEY, 2..=1_000)?.unwrap_or(10);
    if heartbeat >= election {
        return Err("TiKV requires fewer heartbeat ticks than election timeout ticks".into());
    }
    if tick > 10_000 || election * tick > CURRENT_TIMEOUT_MAX_MS {
        return Err("a tick above 10s or an election timeout above 2min cannot be simulated".into());
    }
    Ok(tikv_timing(tick, heartbeat, election))
}
