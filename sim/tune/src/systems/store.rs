//! Wavetank's own store, with no adjustments. Its advice is from section 5.6 of the Raft paper: the
//! broadcast time, including an fsync, should be an order of magnitude below the election timeout.
//!
//! Every candidate's election timeout is a range from T to 2T. Other ranges are run only if `--now`
//! gives one.

use hardware::profile::Hardware;
use host::unit::{Size, show_duration, show_duration_range};
use util::Invalid;

use super::system::{
    CurrentSettingsReader, RaftTiming, TunableSystem, VendorAdvice, ceil_ms, parse_timeout_ms,
    timing_grid,
};
use crate::machine::load::VALUE_BYTES_MAX;
use crate::machine::shape::P50_PPM;
use crate::machine::{fsync_latency_at_quantile, round_trip_at_quantile};

/// `--for store`.
pub(crate) const WAVETANK_STORE: TunableSystem = TunableSystem {
    name: "store",
    default_timing: timing_from_ms(75, 150),
    value_size_max: Size(VALUE_BYTES_MAX),
    timings_to_try: || timing_grid(timing_from_ms),
    parse_timing,
    setting_columns: |t| {
        vec![
            ("heartbeat", show_duration(t.heartbeat)),
            ("election_timeout", show_duration_range(t.election_timeout)),
        ]
    },
    format_settings: |t| {
        format!(
            "heartbeat = \"{}\"\nelection_timeout = \"{}\"",
            show_duration(t.heartbeat),
            show_duration_range(t.election_timeout)
        )
    },
    to_store_timing: |timing| timing,
    store_config: &[],
    vendor_advice,
    no_leader_caveat: None,
    write_latency_caveat: None,
    fidelity_notes: &[],
};

const fn timing_from_ms(heartbeat: u64, election: u64) -> RaftTiming {
    RaftTiming::from_ms(1, heartbeat, [election, 2 * election])
}

fn parse_timing(
    overrides: &mut CurrentSettingsReader,
    defaults: RaftTiming,
) -> Result<RaftTiming, Invalid> {
    let heartbeat = overrides.take_millis(&["heartbeat"], defaults.heartbeat)?;
    let typed = overrides.take_setting(&["election", "election_timeout"]);
    let text =
        typed.map_or_else(|| show_duration_range(defaults.election_timeout), |(_, value)| value);
    let [min, max] = match text.split_once("..") {
        Some((min, max)) => [parse_timeout_ms(min)?, parse_timeout_ms(max)?],
        None => [parse_timeout_ms(&text)?, 2 * parse_timeout_ms(&text)?],
    };
    if heartbeat >= min || min > max {
        return Err(
            "the heartbeat interval must be shorter than the election timeout, and a range must \
             be written as MIN..MAX"
                .into(),
        );
    }
    Ok(RaftTiming::from_ms(1, heartbeat, [min, max]))
}

fn vendor_advice(machine: &Hardware) -> VendorAdvice {
    let broadcast = ceil_ms(
        round_trip_at_quantile(machine, P50_PPM) + fsync_latency_at_quantile(machine, P50_PPM),
    );
    let text = format!(
        "The Raft paper (section 5.6) recommends an election timeout an order of magnitude above \
         the broadcast time, including its fsync: here, at least {} ms.",
        10 * broadcast
    );
    VendorAdvice { text, shortest_timing: Some(timing_from_ms(2 * broadcast, 10 * broadcast)) }
}
