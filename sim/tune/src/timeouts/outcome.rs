//! The result of a search. Nothing in it depends on wall clocks, so the same seeds give the same output.

use std::path::PathBuf;

use host::text::quoted;
use kernel::outcome::exit;

use super::case::{CELL_KEYS, Case, Test};
use super::search::RoundResult;
use super::trial::Evaluation;
use crate::machine::MachineSpec;
use crate::systems::Timing;

/// The number of seeds needed to observe, with 95% confidence, an event that occurs in 1 seed
/// in 20. With fewer, the result is provisional.
pub const MIN_RELIABLE_SEEDS: u64 = 60;

/// The result of a search.
pub struct TuneResult {
    pub(super) machine: MachineSpec,
    /// Whether the current settings are the system's defaults because none were given.
    pub(super) current_is_default: bool,
    pub(super) case: Case,
    pub(super) round: RoundResult,
    /// The directory of the scenarios.
    pub(super) dir: PathBuf,
    /// The name of this program, for commands that rerun a seed.
    pub(super) program: &'static str,
}

impl TuneResult {
    /// Returns 0 if any setting is stable.
    pub fn exit_code(&self) -> i32 {
        if self.round.best().is_some() { exit::OK } else { exit::NOT_SHOWN }
    }

    pub(super) fn is_provisional(&self) -> bool {
        self.round.seeds.end - self.round.seeds.start < MIN_RELIABLE_SEEDS
    }

    /// Finds the test in which these settings had an election in the most seeds. Returns a phrase
    /// that names the test, and the command that reruns the first such seed. Returns `None` if the
    /// settings are stable.
    pub(super) fn counterexample(&self, evaluation: &Evaluation) -> Option<(String, String)> {
        let tests = self.case.tests();
        let (test, result) = tests
            .iter()
            .zip(&evaluation.results)
            .max_by_key(|(_, result)| result.unstable_seeds.len())?;
        let cause = match test {
            Test::Disruption(_, disruption) => format!("under {disruption}"),
            _ => "without any disruption".to_string(),
        };
        Some((cause, self.rerun_command(test, evaluation.timing, *result.unstable_seeds.first()?)))
    }

    pub(super) fn rerun_command(&self, test: &Test, timing: Timing, seed: u64) -> String {
        let file = kernel::files::relative(&self.dir.join(format!("{}.toml", test.name())));
        let sets = CELL_KEYS.iter().zip(self.case.cell(test, timing));
        let sets: Vec<String> = sets.map(|(key, value)| format!("{key}={value}")).collect();
        format!("{} run {} --seed {seed} --set {}", self.program, quoted(&file), sets.join(" "))
    }

    /// Returns the 95% upper confidence bound on needless elections per month, for settings that
    /// had none in any seed.
    pub(super) fn undetected_per_month(&self) -> f64 {
        let fraction =
            1.0 - 0.05f64.powf(1.0 / (self.round.seeds.end - self.round.seeds.start) as f64);
        fraction
            * self.case.disruptions().iter().map(|disruption| disruption.per_month).sum::<f64>()
    }
}
