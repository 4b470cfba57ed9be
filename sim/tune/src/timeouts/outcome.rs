//! The result of a search. Nothing in it depends on wall clocks, so the same seeds give the same
//! output.

use std::path::PathBuf;

use seed::outcome::exit;
use util::shell::shell_quote;

use super::case::{ClusterToTune, STUDY_CELL_KEYS, TestCondition};
use super::search::SearchRoundResult;
use super::trial::TimingEvaluation;
use crate::machine::MachineProfileSpec;
use crate::systems::RaftTiming;

/// The number of seeds needed to observe, with 95% confidence, an event that occurs in 1 seed
/// in 20. With fewer, the result is provisional.
pub(crate) const MIN_RELIABLE_SEEDS: u64 = 60;

/// The result of a search.
pub struct TimeoutTuningResult {
    pub(super) machine_spec: MachineProfileSpec,
    /// Whether the current settings are the system's defaults because none were given.
    pub(super) current_is_default: bool,
    pub(super) target: ClusterToTune,
    pub(super) last_round: SearchRoundResult,
    /// The directory of the scenarios.
    pub(super) scenario_dir: PathBuf,
    /// The name of this program, for commands that rerun a seed.
    pub(super) simulator_command: &'static str,
}

impl TimeoutTuningResult {
    /// Returns 0 if a setting is recommended.
    pub fn exit_code(&self) -> i32 {
        if self.last_round.best().is_some() { exit::OK } else { exit::NOT_SHOWN }
    }

    pub(super) fn is_provisional(&self) -> bool {
        self.last_round.seed_count() < MIN_RELIABLE_SEEDS
    }

    /// Finds the test in which these settings had an election in the most seeds. Returns a phrase
    /// that names the test, and the command that reruns the first such seed. Returns `None` if the
    /// settings are stable.
    pub(super) fn failing_test_and_command(
        &self,
        evaluation: &TimingEvaluation,
    ) -> Option<(String, String)> {
        let tests = self.target.conditions_to_test();
        let (test, result) = tests
            .iter()
            .zip(&evaluation.condition_results)
            .max_by_key(|(_, result)| result.unstable_seeds.len())?;
        let cause = match test {
            TestCondition::Disruption(_, disruption) => format!("under {disruption}"),
            _ => "without any disruption".to_string(),
        };
        Some((cause, self.rerun_command(test, evaluation.timing, *result.unstable_seeds.first()?)))
    }

    pub(super) fn rerun_command(
        &self,
        test: &TestCondition,
        timing: RaftTiming,
        seed: u64,
    ) -> String {
        let file = runner::files::relative_to_cwd(
            &self.scenario_dir.join(format!("{}.toml", test.scenario_name())),
        );
        let sets = STUDY_CELL_KEYS.iter().zip(self.target.study_cell_values(test, timing));
        let sets: Vec<String> = sets.map(|(key, value)| format!("{key}={value}")).collect();
        format!(
            "{} run {} --seed {seed} --set {}",
            self.simulator_command,
            shell_quote(&file),
            sets.join(" ")
        )
    }

    /// Returns the 95% upper confidence bound on the monthly elections that disruptions cause, for
    /// settings that had none in any seed.
    pub(super) fn undetected_elections_bound(&self) -> f64 {
        let fraction = 1.0 - 0.05f64.powf(1.0 / self.last_round.seed_count() as f64);
        let disruptions = self.target.all_disruptions();
        fraction * disruptions.iter().map(|disruption| disruption.per_month).sum::<f64>()
    }
}
