//! The result of a comparison. A metric's value is its median across runs, and its spread is the
//! mean difference over all pairs of real runs. The tolerance for a prediction is 1.5 times the
//! spread in the baseline, and a quarter of the real value after a change.

use kernel::outcome::exit;
use kernel::study::column::figure;

use super::config::CompareConfig;
use super::network::Links;
use super::script::{Change, Run};
use crate::machine::Load;
use crate::machine::constants::Constants;
use crate::systems::Timing;

/// The tolerance in the baseline, as a multiple of the spread.
pub const SPREADS: f64 = 1.5;
/// The tolerance after a change, as a fraction of the real value.
pub const SHARE: f64 = 0.25;

/// The result of a comparison.
pub struct CompareResult {
    pub(super) config: CompareConfig,
    /// The load, with the write rate that the clients were actually set to.
    pub(super) load: Load,
    /// The members' heartbeat interval and election timeout.
    pub(super) timing: Timing,
    pub(super) links: Links,
    /// The profile that the predictions are based on.
    pub(super) machine: Constants,
    /// The baseline, followed by each change.
    pub(super) all: Vec<Both>,
}

impl CompareResult {
    /// Whether the comparison was stopped before its first table was complete.
    pub fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// Returns 0 if every metric is within its tolerance.
    pub fn exit_code(&self) -> i32 {
        if self.missed() == 0 { exit::OK } else { exit::NOT_SHOWN }
    }

    /// The number of metrics that are outside their tolerance.
    pub(super) fn missed(&self) -> usize {
        self.all.iter().flat_map(Both::rows).filter(|row| !row.is_within()).count()
    }
}

/// The real and the simulated runs of one configuration.
pub struct Both {
    /// How the configuration differs from the baseline.
    pub change: Change,
    /// The runs of real processes.
    pub real: Vec<Run>,
    /// One run per seed, starting at seed 0.
    pub simulated: Vec<Run>,
}

/// One metric's sorted values in the real and the simulated runs, and how they compare.
pub struct Row {
    pub real: Vec<f64>,
    pub simulated: Vec<f64>,
    /// The mean difference between two real runs.
    pub spread: f64,
    /// The simulated median minus the real median.
    pub off: f64,
    /// The largest acceptable absolute `error`.
    pub aim: f64,
}

impl Row {
    pub fn is_within(&self) -> bool {
        self.off.abs() <= self.aim
    }
}

/// Returns the sorted values of the metric at `index` in `runs`.
fn column(runs: &[Run], at: usize) -> Vec<f64> {
    sorted(runs.iter().map(|run| run.figures[at]).collect())
}

fn sorted(mut all: Vec<f64>) -> Vec<f64> {
    all.sort_by(f64::total_cmp);
    all
}

pub fn median(sorted: &[f64]) -> f64 {
    sorted[(sorted.len() - 1) / 2].midpoint(sorted[sorted.len() / 2])
}

/// Summarises the medians of `runs` in one line.
pub fn line(runs: &[Run]) -> String {
    let [p50, p99, without] = [0, 1, 2].map(|at| figure(median(&column(runs, at))));
    format!("write p50 {p50} ms, p99 {p99} ms, no leader {without} ms")
}

impl Both {
    pub fn rows(&self) -> [Row; 5] {
        std::array::from_fn(|at| {
            let real = column(&self.real, at);
            let simulated = column(&self.simulated, at);
            let apart: f64 =
                real.iter().flat_map(|a| real.iter().map(move |b| (a - b).abs())).sum();
            let spread = apart / (real.len() * (real.len() - 1)) as f64;
            let aim = if self.change == Change::default() {
                SPREADS * spread
            } else {
                SHARE * median(&real)
            };
            Row { off: median(&simulated) - median(&real), real, simulated, spread, aim }
        })
    }

    /// Returns the median writes per second, as `[real, simulated]`.
    pub fn rates(&self) -> [f64; 2] {
        [&self.real, &self.simulated]
            .map(|runs| median(&sorted(runs.iter().map(|run| run.rate).collect())))
    }

    /// Returns the median milliseconds per real write that threads ran, and that they waited for a
    /// core.
    pub fn cores_ms(&self) -> Option<[f64; 2]> {
        let all: Vec<[f64; 2]> = self.real.iter().map(|run| run.cores_ms).collect::<Option<_>>()?;
        Some([0, 1].map(|at| median(&sorted(all.iter().map(|both| both[at]).collect()))))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn tolerance_follows_the_spread_in_the_baseline_and_is_a_quarter_after_a_change() {
        // The real runs differ pairwise by 2, 4 and 6, so the spread is 4.
        let run = |figures| Run { figures, ..Run::default() };
        let real = [[98.0; 5], [104.0; 5], [100.0; 5]].map(run).to_vec();
        let simulated = vec![run([94.0, 106.1, 125.0, 74.0, 100.0])];
        let mut both = Both { change: Change::default(), real, simulated };
        assert_eq!(both.rows().map(|row| row.is_within()), [true, false, false, false, true]);
        both.change.syncs = Duration::from_millis(8);
        assert_eq!(both.rows().map(|row| row.is_within()), [true, true, true, false, true]);
    }
}
