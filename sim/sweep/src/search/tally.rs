//! The totals of a search: which sites its runs reached, and which faults it aimed at them.

use std::collections::BTreeMap;

use explain::result::SeedResult;
use serde::Serialize;

use super::AimedRun;

/// What a search did at one site.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct SiteTotals {
    /// The number of runs that reached the site.
    pub runs: u64,
    /// The number of aimed faults that fired there, by kind.
    pub faults: BTreeMap<String, u64>,
}

/// The totals of the runs that reported their sites. They are empty in an ordinary sweep.
#[derive(Clone, Debug, Default)]
pub struct SearchTally {
    /// By the name of the site.
    pub sites: BTreeMap<String, SiteTotals>,
    /// The runs with aimed faults, by number.
    aimed_runs: BTreeMap<u64, AimedRun>,
    /// Those among them that passed.
    pub(crate) aimed_passed_count: u64,
    /// Those among them that were vacuous because too little happened.
    pub(crate) aimed_vacuous_count: u64,
}

impl SearchTally {
    pub fn add(&mut self, run: &SeedResult) {
        self.aimed_runs.extend(run.aimed.clone().map(|aimed| (run.seed, aimed)));
        for site in run.details.iter().flat_map(|details| &details.sites).flatten() {
            let totals = self.sites.entry(site.name.clone()).or_default();
            totals.runs += 1;
            site.faults
                .iter()
                .for_each(|kind| *totals.faults.entry(kind.clone()).or_default() += 1);
        }
    }

    /// The number of runs with aimed faults.
    pub fn aimed_count(&self) -> u64 {
        self.aimed_runs.len() as u64
    }

    /// The run with this number, if it was aimed.
    pub fn aimed_run(&self, number: u64) -> Option<&AimedRun> {
        self.aimed_runs.get(&number)
    }

    /// The value of `--seed` that replays the run with this number.
    pub fn seed_argument(&self, number: u64) -> String {
        self.aimed_run(number).map_or_else(|| number.to_string(), AimedRun::to_string)
    }

    /// Names a run in a list of seeds.
    pub fn label(&self, number: u64) -> String {
        let prefix = if self.aimed_runs.contains_key(&number) { "aimed run " } else { "" };
        format!("{prefix}{number}")
    }

    /// The sites at which no aimed fault has fired.
    pub fn unfaulted_sites(&self) -> impl Iterator<Item = &str> {
        let unfaulted = self.sites.iter().filter(|(_, totals)| totals.faults.is_empty());
        unfaulted.map(|(name, _)| name.as_str())
    }
}
