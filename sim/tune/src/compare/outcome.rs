//! The result of a comparison. A figure is the median of its runs, and its spread is the mean difference over
//! all pairs of real runs. On the unchanged machine a prediction may be off by 1.5 times the spread; after a
//! change, by a quarter of the real figure.

use kernel::outcome::exit;
use kernel::study::column::figure;

use super::config::CompareConfig;
use super::network::Links;
use super::script::{Change, Run};
use crate::machine::Load;
use crate::machine::constants::Constants;
use crate::systems::Timing;

/// The tolerance on the unchanged machine, in spreads.
pub const SPREADS: f64 = 1.5;
/// The tolerance after a change, as a share of the real figure.
pub const SHARE: f64 = 0.25;

/// The result of a comparison.
pub struct CompareResult {
    pub(super) config: CompareConfig,
    /// The load that was run.
    pub(super) load: Load,
    /// The members' settings.
    pub(super) timing: Timing,
    pub(super) links: Links,
    /// The profile that the predictions are based on.
    pub(super) machine: Constants,
    /// The unchanged machine, then the changes.
    pub(super) all: Vec<Both>,
}

impl CompareResult {
    /// Whether the comparison was stopped before its first table was complete.
    pub fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// 0 if every figure is within its tolerance.
    pub fn exit_code(&self) -> i32 {
        if self.missed() == 0 { exit::OK } else { exit::NOT_SHOWN }
    }

    /// How many figures are off by more than their aim.
    pub(super) fn missed(&self) -> usize {
        self.all.iter().flat_map(Both::rows).filter(|row| !row.is_within()).count()
    }
}

/// Runs of one machine, both ways.
pub struct Both {
    /// What was changed.
    pub change: Change,
    /// By real processes.
    pub real: Vec<Run>,
    /// By seeds from 0 on.
    pub simulated: Vec<Run>,
}

/// One figure of them.
pub struct Row {
    pub real: Vec<f64>,
    pub simulated: Vec<f64>,
    /// What two real runs differ by.
    pub spread: f64,
    /// Simulated less real.
    pub off: f64,
    /// What that may be.
    pub aim: f64,
}

impl Row {
    pub fn is_within(&self) -> bool {
        self.off.abs() <= self.aim
    }
}

/// One figure of some runs, sorted.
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

/// Some runs in a few words.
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

    /// Writes a second, real and simulated.
    pub fn rates(&self) -> [f64; 2] {
        [&self.real, &self.simulated]
            .map(|runs| median(&sorted(runs.iter().map(|run| run.rate).collect())))
    }

    /// What a real write took of the cores, and waited for them.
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
    fn the_aim_is_the_spread_of_real_runs_and_after_a_change_a_quarter() {
        // Pairs differ by 2, 4 and 6.
        let run = |figures| Run { figures, ..Run::default() };
        let real = [[98.0; 5], [104.0; 5], [100.0; 5]].map(run).to_vec();
        let simulated = vec![run([94.0, 106.1, 125.0, 74.0, 100.0])];
        let mut both = Both { change: Change::default(), real, simulated };
        assert_eq!(both.rows().map(|row| row.is_within()), [true, false, false, false, true]);
        both.change.syncs = Duration::from_millis(8);
        assert_eq!(both.rows().map(|row| row.is_within()), [true, true, true, false, true]);
    }
}
