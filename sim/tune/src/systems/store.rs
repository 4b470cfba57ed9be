//! Wavetank's own store, with no adjustments. Its advice is from section 5.6 of the Raft paper: the
//! broadcast time, including an fsync, should be an order of magnitude below the election timeout.
//!
//! Every candidate's election timeout is a range from T to 2T. Other ranges are run only if `--now`
//! gives one.

use host::unit::{Size, show, show_span};
use kernel::profile::Hardware;

use super::system::{Advice, Given, LADDER_MS, System, Timing, millis, whole_ms};
use crate::machine::load::VALUE_MAX;
use crate::machine::shape::HALF;
use crate::machine::{round_trip, sync};

/// `--for store`.
pub const STORE: System = System {
    word: "store",
    usual: timing(75, 150),
    value_max: Size(VALUE_MAX),
    candidates: || {
        LADDER_MS.iter().flat_map(|ms| [10, 5].map(|beats| timing(ms / beats, *ms))).collect()
    },
    read,
    knobs: |t| vec![("heartbeat", show(t.heartbeat)), ("election_timeout", show_span(t.election))],
    settings: |t| {
        format!(
            "heartbeat = \"{}\"\nelection_timeout = \"{}\"",
            show(t.heartbeat),
            show_span(t.election)
        )
    },
    ours: |timing| timing,
    config: &[],
    advice,
    no_leader: None,
    writes: None,
    differs: &[],
};

const fn timing(heartbeat: u64, election: u64) -> Timing {
    Timing::of(1, heartbeat, [election, 2 * election])
}

fn read(given: &mut Given, usual: Timing) -> Result<Timing, String> {
    let heartbeat = given.millis(&["heartbeat"], usual.heartbeat)?;
    let typed = given.take(&["election", "election_timeout"]);
    let text = typed.map_or_else(|| show_span(usual.election), |(_, value)| value);
    let [least, most] = match text.split_once("..") {
        Some((least, most)) => [millis(least)?, millis(most)?],
        None => [millis(&text)?, 2 * millis(&text)?],
    };
    if heartbeat >= least || least > most {
        return Err(
            "the heartbeat interval must be shorter than the election timeout, and a range must \
             be written as MIN..MAX"
                .to_string(),
        );
    }
    Ok(Timing::of(1, heartbeat, [least, most]))
}

fn advice(machine: &Hardware) -> Advice {
    let broadcast = whole_ms(round_trip(machine, HALF) + sync(machine, HALF));
    let text = format!(
        "The Raft paper (section 5.6) recommends an election timeout an order of magnitude above \
         the broadcast time, including its fsync: here, at least {} ms.",
        10 * broadcast
    );
    Advice { text, timing: Some(timing(2 * broadcast, 10 * broadcast)) }
}
