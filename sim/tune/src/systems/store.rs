//! Wavetank's own store, with no adjustments. Its advice is from section 5.6 of the Raft paper: the
//! broadcast time, including an fsync, should be an order of magnitude below the election timeout.
//!
//! Every candidate's election timeout is a range from T to 2T. Other ranges are run only if `--now`
//! gives one.

use host::unit::{Size, show, show_span};
use kernel::profile::Hardware;

use super::system::{Advice, CANDIDATE_TIMEOUTS_MS, Overrides, System, Timing, ceil_ms, millis};
use crate::machine::load::VALUE_MAX;
use crate::machine::shape::P50;
use crate::machine::{fsync_latency, round_trip};

/// `--for store`.
pub const STORE: System = System {
    name: "store",
    defaults: timing(75, 150),
    value_max: Size(VALUE_MAX),
    candidates: || {
        CANDIDATE_TIMEOUTS_MS
            .iter()
            .flat_map(|ms| [10, 5].map(|beats| timing(ms / beats, *ms)))
            .collect()
    },
    parse,
    knobs: |t| vec![("heartbeat", show(t.heartbeat)), ("election_timeout", show_span(t.election))],
    format_settings: |t| {
        format!(
            "heartbeat = \"{}\"\nelection_timeout = \"{}\"",
            show(t.heartbeat),
            show_span(t.election)
        )
    },
    store_timing: |timing| timing,
    store_config: &[],
    advice,
    no_leader_caveat: None,
    write_latency_caveat: None,
    differences: &[],
};

const fn timing(heartbeat: u64, election: u64) -> Timing {
    Timing::from_ms(1, heartbeat, [election, 2 * election])
}

fn parse(overrides: &mut Overrides, defaults: Timing) -> Result<Timing, String> {
    let heartbeat = overrides.millis(&["heartbeat"], defaults.heartbeat)?;
    let typed = overrides.take(&["election", "election_timeout"]);
    let text = typed.map_or_else(|| show_span(defaults.election), |(_, value)| value);
    let [min, max] = match text.split_once("..") {
        Some((min, max)) => [millis(min)?, millis(max)?],
        None => [millis(&text)?, 2 * millis(&text)?],
    };
    if heartbeat >= min || min > max {
        return Err(
            "the heartbeat interval must be shorter than the election timeout, and a range must \
             be written as MIN..MAX"
                .to_string(),
        );
    }
    Ok(Timing::from_ms(1, heartbeat, [min, max]))
}

fn advice(machine: &Hardware) -> Advice {
    let broadcast = ceil_ms(round_trip(machine, P50) + fsync_latency(machine, P50));
    let text = format!(
        "The Raft paper (section 5.6) recommends an election timeout an order of magnitude above \
         the broadcast time, including its fsync: here, at least {} ms.",
        10 * broadcast
    );
    Advice { text, timing: Some(timing(2 * broadcast, 10 * broadcast)) }
}
