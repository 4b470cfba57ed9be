//! The result of a search. Nothing in it depends on wall clocks, so the same seeds give the same output.

use std::path::PathBuf;

use host::text::quoted;
use kernel::outcome::exit;

use super::case::{Case, KEYS, Test};
use super::search::Answer;
use super::trial::Price;
use crate::machine::MachineSpec;
use crate::systems::Timing;

/// This many seeds show, with 95% confidence, what happens in one seed of 20.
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
    /// 0 if any settings hold.
    pub fn exit_code(&self) -> i32 {
        if self.answer.best().is_some() { exit::OK } else { exit::NOT_SHOWN }
    }

    pub(super) fn is_provisional(&self) -> bool {
        self.answer.seeds.end - self.answer.seeds.start < SEEDS_SURE
    }

    /// What cost these settings their leader most often, and the first seed of it.
    pub(super) fn witness(&self, price: &Price) -> Option<(String, String)> {
        let tests = self.case.tests();
        let (test, met) = tests.iter().zip(&price.met).max_by_key(|(_, met)| met.lost.len())?;
        let what = match test {
            Test::Trouble(_, trouble) => format!("to {trouble}"),
            _ => "without any trouble".to_string(),
        };
        Some((what, self.again(test, price.timing, *met.lost.first()?)))
    }

    pub(super) fn again(&self, test: &Test, timing: Timing, seed: u64) -> String {
        let file = kernel::files::relative(&self.dir.join(format!("{}.toml", test.name())));
        let sets = KEYS.iter().zip(self.case.cell(test, timing));
        let sets: Vec<String> = sets.map(|(key, value)| format!("{key}={value}")).collect();
        format!("{} run {} --seed {seed} --set {}", self.program, quoted(&file), sets.join(" "))
    }

    /// What the seeds cannot tell from no needless election at all, with 95 % confidence.
    pub(super) fn unseen_monthly(&self) -> f64 {
        let share =
            1.0 - 0.05f64.powf(1.0 / (self.answer.seeds.end - self.answer.seeds.start) as f64);
        share * self.case.troubles().iter().map(|trouble| trouble.monthly).sum::<f64>()
    }
}
