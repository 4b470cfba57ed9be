//! Finds the metrics of a run that the end of its load or of the run cut off. Their true values are
//! at least those measured, so they can show that a cell violates an upper limit, but never that it
//! meets one or beats another cell.
//!
//! The metric groups decide what was interrupted, and report it in metrics named `*_cut_off`.

use seed::outcome::Outcome;

/// The counts of failed operations, which a stalled operation might have raised.
const FAILURE_COUNTS: &[&str] = &[
    "failures",
    "unknowns",
    "writes_failed",
    "records_failed",
    "failed_share",
    "failed_per_million",
    "batches_failed",
];

/// Each indicator, with metrics that are lower bounds if it is not 0.
const METRICS_BY_INDICATOR: &[(&str, &[&str])] = &[
    ("no_ack_cut_off", &["no_ack_max", "write_max", "record_max"]),
    ("no_ack_cut_off", FAILURE_COUNTS),
    (
        "writes_cut_off",
        &[
            "write_max",
            "write_mean",
            "write_q4_mean",
            "write_slowdown",
            "record_max",
            "record_mean",
        ],
    ),
    ("writes_cut_off", FAILURE_COUNTS),
    ("reads_cut_off", &["failures", "unknowns"]),
    ("no_leader_cut_off", &["no_leader_max", "no_leader_total"]),
    ("no_leader_cut_off", &["elections", "reelections", "needless_elections", "leader_changes"]),
    ("lease_gap_cut_off", &["lease_gap_max", "lease_gap_total"]),
    ("election_cut_off", &["election_won", "election_heard", "elections_split"]),
    ("snapshot_cut_off", &["snapshot_max"]),
    ("recovery_cut_off", &["recovery_time", "recovery_batches"]),
    ("load_cut_off", &["load_time"]),
    ("checkpoint_cut_off", &["checkpoint_max"]),
];

/// Each latency quantile, the count of stalled operations that it omits, and the share of all
/// operations that is slower than the quantile.
const QUANTILES: &[(&str, &str, f64)] = &[
    ("write_p50", "writes_cut_off", 0.5),
    ("write_p99", "writes_cut_off", 0.01),
    ("record_p50", "writes_cut_off", 0.5),
    ("record_p99", "writes_cut_off", 0.01),
    ("read_p50", "reads_cut_off", 0.5),
    ("read_p99", "reads_cut_off", 0.01),
];

/// A quantile is a lower bound if stalled operations would add this much to those slower than it.
const TAIL_GROWTH_MIN: f64 = 0.1;

/// Whether `metric` was cut off in this run. The run may then lack the metric altogether.
pub(super) fn is_lower_bound(outcome: &Outcome, metric: &str) -> bool {
    let value = |name: &str| outcome.measure(name).map_or(0.0, |m| m.number());
    if let Some((_, stalled, tail)) = QUANTILES.iter().find(|(name, ..)| *name == metric) {
        return value(stalled) > TAIL_GROWTH_MIN * tail * value("acks");
    }
    // A load can be cut off after its rows were streamed, while the index is being built.
    if metric == "stream_time" {
        return value("load_cut_off") > 0.0 && outcome.measure(metric).is_none();
    }
    METRICS_BY_INDICATOR
        .iter()
        .any(|(indicator, metrics)| metrics.contains(&metric) && value(indicator) > 0.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tables_name_existing_metrics_and_use_every_indicator() {
        let known: Vec<&str> = checks::metric_descriptions().iter().map(|m| m.0).collect();
        let indicators = METRICS_BY_INDICATOR.iter().map(|row| row.0);
        let metrics = METRICS_BY_INDICATOR.iter().flat_map(|row| row.1.iter().copied());
        let quantiles = QUANTILES.iter().flat_map(|row| [row.0, row.1]);
        let used: Vec<&str> = indicators.chain(metrics).chain(quantiles).collect();
        for name in &used {
            assert!(known.contains(name), "{name}");
        }
        for name in known.iter().filter(|name| name.ends_with("_cut_off")) {
            assert!(used.contains(name), "{name}");
        }
    }
}
