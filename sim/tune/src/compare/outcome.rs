//! The result of a comparison. A metric's value is its median across runs, and its spread is the
//! mean difference over all pairs of real runs. The tolerance for a prediction is 1.5 times the
//! spread in the baseline, up to half the real value, and a quarter of the real value after a change.

use report::text::format_significant;
use seed::outcome::exit;
use serde::Serialize;
use statistics::summary::median;

use super::config::CompareConfig;
use super::network::NetworkMode;
use super::script::{AddedDelays, RunMetrics};
use crate::machine::ClusterAndWriteLoad;
use crate::machine::constants::ProfileConstants;
use crate::systems::RaftTiming;

/// The tolerance in the baseline, as a multiple of the spread.
pub(crate) const BASELINE_TOLERANCE_SPREADS: f64 = 1.5;
/// The largest tolerance in the baseline, as a fraction of the real value. Without it, one slow real
/// run would let any prediction pass.
pub(super) const MAX_BASELINE_TOLERANCE_FRACTION: f64 = 0.5;
/// The tolerance after a change, as a fraction of the real value.
pub(crate) const VARIANT_TOLERANCE_FRACTION: f64 = 0.25;

/// The result of a comparison.
pub struct CompareResult {
    pub(super) config: CompareConfig,
    /// The load, with the write rate that the clients were actually set to.
    pub(super) load: ClusterAndWriteLoad,
    /// The members' heartbeat interval and election timeout.
    pub(super) raft_timing_settings: RaftTiming,
    pub(super) network_mode: NetworkMode,
    /// The given profile, or all measurements of the host pooled into one.
    pub(super) profile: ProfileConstants,
    /// The baseline, followed by each change.
    pub(super) runs_by_configuration: Vec<RealAndSimulatedRuns>,
}

impl CompareResult {
    /// Whether the comparison was stopped before its first table was complete.
    pub fn is_empty(&self) -> bool {
        self.runs_by_configuration.is_empty()
    }

    /// Returns 0 if every metric is within its tolerance.
    pub fn exit_code(&self) -> i32 {
        if self.out_of_tolerance_count() == 0 { exit::OK } else { exit::NOT_SHOWN }
    }

    /// The number of metrics that are outside their tolerance.
    pub(super) fn out_of_tolerance_count(&self) -> usize {
        self.runs_by_configuration
            .iter()
            .flat_map(RealAndSimulatedRuns::compare_metrics)
            .filter(|row| !row.is_within_tolerance())
            .count()
    }
}

/// The real and the simulated runs of one configuration.
pub struct RealAndSimulatedRuns {
    /// How the configuration differs from the baseline.
    pub added_delays: AddedDelays,
    /// The runs of real processes.
    pub real: Vec<RunMetrics>,
    /// One run per seed, starting at seed 0.
    pub simulated: Vec<RunMetrics>,
}

/// One metric's sorted values in the real and the simulated runs, and how they compare.
#[derive(Serialize)]
pub struct MetricComparison {
    pub real: Vec<f64>,
    pub simulated: Vec<f64>,
    /// The mean difference between two real runs.
    #[serde(rename = "spread")]
    pub real_mean_abs_difference: f64,
    /// The simulated median minus the real median.
    #[serde(rename = "off")]
    pub median_difference: f64,
    /// The largest acceptable absolute `median_difference`.
    #[serde(rename = "aim")]
    pub tolerance: f64,
}

impl MetricComparison {
    pub(crate) fn is_within_tolerance(&self) -> bool {
        self.median_difference.abs() <= self.tolerance
    }
}

/// Returns the sorted values of the metric at `index` in `runs`.
fn sorted_metric_values(runs: &[RunMetrics], index: usize) -> Vec<f64> {
    sorted(runs.iter().map(|run| run.figures[index]).collect())
}

fn sorted(mut values: Vec<f64>) -> Vec<f64> {
    values.sort_by(f64::total_cmp);
    values
}

/// Summarises the medians of `runs` in one line.
pub(crate) fn format_medians(runs: &[RunMetrics]) -> String {
    let [p50, p99, no_leader] =
        [0, 1, 2].map(|index| format_significant(median(&sorted_metric_values(runs, index))));
    format!("write p50 {p50} ms, p99 {p99} ms, no leader {no_leader} ms")
}

impl RealAndSimulatedRuns {
    pub(crate) fn compare_metrics(&self) -> [MetricComparison; 5] {
        std::array::from_fn(|index| {
            let real = sorted_metric_values(&self.real, index);
            let simulated = sorted_metric_values(&self.simulated, index);
            let total_difference: f64 =
                real.iter().flat_map(|a| real.iter().map(move |b| (a - b).abs())).sum();
            let real_mean_abs_difference =
                total_difference / (real.len() * (real.len() - 1)) as f64;
            let tolerance = if self.added_delays == AddedDelays::default() {
                let limit = MAX_BASELINE_TOLERANCE_FRACTION * median(&real);
                limit.min(BASELINE_TOLERANCE_SPREADS * real_mean_abs_difference)
            } else {
                VARIANT_TOLERANCE_FRACTION * median(&real)
            };
            MetricComparison {
                median_difference: median(&simulated) - median(&real),
                real,
                simulated,
                real_mean_abs_difference,
                tolerance,
            }
        })
    }

    /// Returns the median writes per second, as `[real, simulated]`.
    pub(crate) fn median_write_rates(&self) -> [f64; 2] {
        [&self.real, &self.simulated]
            .map(|runs| median(&sorted(runs.iter().map(|run| run.rate).collect())))
    }

    /// Returns the median milliseconds per real write that threads ran, and that they waited for a
    /// core.
    pub(crate) fn run_and_wait_ms_per_write(&self) -> Option<[f64; 2]> {
        let all: Vec<[f64; 2]> = self.real.iter().map(|run| run.cores_ms).collect::<Option<_>>()?;
        Some([0, 1].map(|index| median(&sorted(all.iter().map(|times| times[index]).collect()))))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn tolerance_follows_the_spread_in_the_baseline_and_is_a_quarter_after_a_change() {
        // The real runs differ pairwise by 2, 4 and 6, so the spread is 4.
        let run = |figures| RunMetrics { figures, ..RunMetrics::default() };
        let real = [[98.0; 5], [104.0; 5], [100.0; 5]].map(run).to_vec();
        let simulated = vec![run([94.0, 106.1, 125.0, 74.0, 100.0])];
        let mut runs =
            RealAndSimulatedRuns { added_delays: AddedDelays::default(), real, simulated };
        assert_eq!(
            runs.compare_metrics().map(|row| row.is_within_tolerance()),
            [true, false, false, false, true]
        );
        runs.added_delays.syncs = Duration::from_millis(8);
        assert_eq!(
            runs.compare_metrics().map(|row| row.is_within_tolerance()),
            [true, true, true, false, true]
        );
    }

    #[test]
    fn one_slow_real_run_does_not_excuse_a_wrong_prediction() {
        let run = |figures| RunMetrics { figures, ..RunMetrics::default() };
        let real = [[98.0; 5], [5000.0; 5], [100.0; 5]].map(run).to_vec();
        let simulated = vec![run([49.0, 51.0, 149.0, 151.0, 600.0])];
        let runs = RealAndSimulatedRuns { added_delays: AddedDelays::default(), real, simulated };
        assert_eq!(
            runs.compare_metrics().map(|row| row.is_within_tolerance()),
            [false, true, true, false, false]
        );
    }
}
