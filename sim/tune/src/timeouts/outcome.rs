//! The result of a search. Nothing in it depends on wall clocks, so the same seeds give the same output.

use std::path::PathBuf;

use host::text::quoted;
use kernel::outcome::exit;

use super::case::{Case, KEYS, Test};
use super::search::Answer;
use super::trial::Price;
use crate::machine::MachineSpec;
use crate::systems::Timing;

/// The number of seeds needed to observe, with 95% confidence, an event that occurs in 1 seed
/// in 20. With fewer, the result is provisional.
pub const SEEDS_SURE: u64 = 60;

/// The result of a search.
pub struct TuneResult {
    pub(super) machine: MachineSpec,
    /// Whether the current settings are the system's defaults because none were given.
    pub(super) today_is_default: bool,
    pub(super) case: Case,
    pub(super) answer: Answer,
    /// The directory of the scenarios.
    pub(super) dir: PathBuf,
    /// The name of this program, for commands that rerun a seed.
    pub(super) program: &'static str,
}

impl TuneResult {
    /// Returns 0 if any setting is stable.
    pub fn exit_code(&self) -> i32 {
        if self.answer.best().is_some() { exit::OK } else { exit::NOT_SHOWN }
    }

    pub(super) fn is_provisional(&self) -> bool {
        self.answer.seeds.end - self.answer.seeds.start < SEEDS_SURE
    }

    /// Finds the test in which these settings had an election in the most seeds. Returns a phrase
    /// that names the test, and the command that reruns the first such seed. Returns `None` if the
    /// settings are stable.
    pub(super) fn witness(&self, price: &Price) -> Option<(String, String)> {
        let tests = self.case.tests();
        let (test, met) = tests.iter().zip(&price.met).max_by_key(|(_, met)| met.lost.len())?;
        let what = match test {
            Test::Trouble(_, trouble) => format!("under {trouble}"),
            _ => "without any disruption".to_string(),
        };
        Some((what, self.again(test, price.timing, *met.lost.first()?)))
    }

    pub(super) fn again(&self, test: &Test, timing: Timing, seed: u64) -> String {
        let file = kernel::files::relative(&self.dir.join(format!("{}.toml", test.name())));
        let sets = KEYS.iter().zip(self.case.cell(test, timing));
        let sets: Vec<String> = sets.map(|(key, value)| format!("{key}={value}")).collect();
        format!("{} run {} --seed {seed} --set {}", self.program, quoted(&file), sets.join(" "))
    }

    /// Returns the 95% upper confidence bound on needless elections per month, for settings that
    /// had none in any seed.
    pub(super) fn unseen_monthly(&self) -> f64 {
        let share =
            1.0 - 0.05f64.powf(1.0 / (self.answer.seeds.end - self.answer.seeds.start) as f64);
        share * self.case.troubles().iter().map(|trouble| trouble.monthly).sum::<f64>()
    }
}
