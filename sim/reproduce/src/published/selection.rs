//! Selects the report rows that scenarios claim, and runs the scenarios that those rows need.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use interrupt::InterruptHandler;
use runner::claims::audit::{ScenarioPair, audit, sibling_scenario_pairs};
use runner::claims::layout::placeholder_names;
use runner::claims::{ClaimRow, SimulatedQuantity};
use runner::error::{Error, join_problems, worst_exit_code};
use runner::session::{Session, require_known_name};
use seed::scenario::Scenario;
use sweep::batch::{ScenarioRuns, ScenarioSeeds};

use super::score::{ClaimScores, RunsByScenario, ScoredRow};
use crate::batch::run_scenario_batch;

/// The size at which a scaled-down scenario runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ScenarioScale {
    /// The size of the real system.
    Full,
    /// The reduced size given in the scenario file.
    Reduced,
}

/// All scenarios, with their claims validated, and the selected rows.
pub(crate) struct ClaimSelection<'a> {
    pub session: &'a Session,
    /// Every scenario in the library, plus any that was given by path.
    pub all_scenarios: Vec<Arc<Scenario>>,
    /// Maps the name of a scenario that was given by path to that path.
    given_paths_by_name: BTreeMap<String, String>,
    /// Overridden settings, by scenario.
    pub setting_overrides: BTreeMap<String, Vec<(String, String)>>,
    /// The selected rows, in the order of their reports.
    pub rows: Vec<(Arc<Scenario>, ClaimRow)>,
    /// Existing runs (without overridden settings) that the caller supplies for reuse.
    pub reusable_runs: RunsByScenario,
}

/// Returns the names of the scenarios whose runs a row of `scenario` is scored on.
fn operand_scenarios<'a>(scenario: &'a Scenario, row: &'a ClaimRow) -> Vec<&'a str> {
    let SimulatedQuantity::Order(operands, _) = &row.simulated else {
        return vec![scenario.name.as_str()];
    };
    operands.iter().map(|(other, _)| other.as_deref().unwrap_or(&scenario.name)).collect()
}

impl ClaimSelection<'_> {
    /// Loads every scenario, validates all claims, and selects the rows of a report or of a
    /// scenario.
    pub fn new<'a>(
        session: &'a Session,
        subject: Option<&str>,
        scale: ScenarioScale,
    ) -> Result<ClaimSelection<'a>, Error> {
        let names = session.library.scenario_names();
        let mut all_scenarios = Vec::new();
        let mut setting_overrides = BTreeMap::new();
        let mut load = |name_or_path: &str| {
            let scenario = session.load_scenario(name_or_path, &[])?;
            if scale == ScenarioScale::Reduced || scenario.head.scale == 1 {
                return Ok::<_, Error>(scenario);
            }
            let full = vec![("scale".to_string(), "1".to_string())];
            let scenario = session.load_scenario(name_or_path, &full)?;
            setting_overrides.insert(scenario.name.clone(), full);
            Ok(scenario)
        };
        for name in &names {
            all_scenarios.push(load(name)?);
        }
        let mut given_paths_by_name = BTreeMap::new();
        if let Some(path) = subject.filter(|subject| config::text::is_toml(subject)) {
            let scenario = load(path)?;
            all_scenarios.retain(|s| s.name != scenario.name);
            given_paths_by_name.insert(scenario.name.clone(), path.to_string());
            all_scenarios.push(scenario);
        }
        let reports = session.library.published_report_names();
        let problems = audit(&all_scenarios, &reports);
        if !problems.is_empty() {
            return Err(Error::invalid_data(join_problems(&problems)));
        }
        let subject = subject.map(|subject| session.registry.lookup_published_report(subject).0);
        let wanted = subject.map(|subject| {
            given_paths_by_name.iter().find(|p| p.1 == subject).map_or(subject, |p| p.0)
        });
        if let Some(selected) = wanted.filter(|_| given_paths_by_name.is_empty()) {
            let candidates = reports.iter().chain(&names).map(String::as_str);
            require_known_name(selected, candidates, "unknown report or scenario")?;
        }
        let is_wanted = |s: &Scenario, row: &ClaimRow| {
            wanted.is_none_or(|selected| row.report == selected || s.name == selected)
        };
        let mut rows = Vec::new();
        for scenario in &all_scenarios {
            let claimed = scenario.claims.rows.iter().filter(|row| is_wanted(scenario, row));
            rows.extend(claimed.map(|row| (scenario.clone(), row.clone())));
        }
        if rows.is_empty() {
            let qualifier = wanted.map_or(String::new(), |selected| format!(" of `{selected}`"));
            return Err(Error::usage(format!("no scenario claims a row{qualifier}")));
        }
        let mut row_order: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for name in &reports {
            let (_, text) = session.library.report_layout_text(name)?;
            row_order.insert(name.clone(), placeholder_names(&text).map(str::to_string).collect());
        }
        rows.sort_by_cached_key(|(_, row)| {
            let position =
                row_order.get(&row.report).and_then(|p| p.iter().position(|r| *r == row.row));
            (row.document.clone(), position.unwrap_or(usize::MAX))
        });
        Ok(ClaimSelection {
            session,
            all_scenarios,
            given_paths_by_name,
            setting_overrides,
            rows,
            reusable_runs: RunsByScenario::new(),
        })
    }

    /// The scenarios that the rows need, by name.
    pub(crate) fn required_scenarios(&self) -> BTreeMap<String, &Arc<Scenario>> {
        let find = |name: &str| {
            let scenario = self.all_scenarios.iter().find(|s| s.name == name);
            (name.to_string(), scenario.expect("the audit checked that the scenario exists"))
        };
        self.rows.iter().flat_map(|(s, row)| operand_scenarios(s, row)).map(find).collect()
    }

    /// Returns the name or path to load a scenario with.
    pub fn name_or_path<'a>(&'a self, name: &'a str) -> &'a str {
        self.given_paths_by_name.get(name).map_or(name, String::as_str)
    }

    /// Runs the scenarios and scores the rows. A scenario that is referred to by rows of other
    /// scenarios runs as many seeds as any of them needs. Returns `None` if interrupted.
    pub(crate) fn run_and_score(
        &self,
        seeds: &dyn Fn(&Scenario) -> Range<u64>,
        jobs: usize,
        interrupt: &InterruptHandler,
    ) -> Result<Option<ClaimScores>, Error> {
        let scenarios = self.required_scenarios();
        let mut orders = Vec::new();
        let mut reused = Vec::new();
        for (name, scenario) in &scenarios {
            let referring_rows = self.rows.iter().filter(|(s, row)| {
                s.name == *name || operand_scenarios(s, row).contains(&name.as_str())
            });
            let ends = referring_rows.map(|(s, _)| seeds(s).end);
            let range = seeds(scenario).start..ends.max().unwrap_or_default();
            let sets = self.setting_overrides.get(name).cloned().unwrap_or_default();
            let order = ScenarioSeeds::new(self.session, self.name_or_path(name), sets, range)?;
            match self.find_reusable_runs(name, &order) {
                Some(runs) => reused.push((order, runs)),
                None => orders.push(order),
            }
        }
        let name =
            if self.given_paths_by_name.is_empty() { "reproduce" } else { "reproduce a file" };
        let Some(all) = run_scenario_batch(self.session, name, &orders, jobs, interrupt)? else {
            return Ok(None);
        };
        let all: Vec<(ScenarioSeeds, ScenarioRuns)> =
            orders.into_iter().zip(all).chain(reused).collect();
        let exit_code =
            worst_exit_code(all.iter().map(|(o, runs)| runs.tally.exit_code(&o.scenario)));
        let runs_by_scenario: RunsByScenario =
            all.into_iter().map(|(o, runs)| (o.scenario.name.clone(), Arc::new(runs))).collect();
        let mut rows = Vec::new();
        for (scenario, row) in &self.rows {
            rows.push(ScoredRow::new(scenario, row, &runs_by_scenario, &seeds(scenario))?);
        }
        Ok(Some(ClaimScores { runs_by_scenario, rows, exit_code }))
    }

    /// Returns the runs for `order` if `reusable_runs` already has all of them for the scenario
    /// `name`.
    fn find_reusable_runs(&self, name: &str, order: &ScenarioSeeds) -> Option<ScenarioRuns> {
        self.reusable_runs
            .get(name)
            .filter(|_| order.overrides.is_empty())?
            .subset(order.seeds.clone())
    }

    /// Returns the pairs of sibling scenarios (such as a failure and its fix) that include a
    /// scenario of the selected rows.
    pub fn sibling_scenario_pairs(&self) -> Vec<ScenarioPair<'_>> {
        let names: BTreeSet<&str> = self.rows.iter().map(|(s, _)| s.name.as_str()).collect();
        let mut pairs = sibling_scenario_pairs(&self.all_scenarios);
        pairs.retain(|p| {
            names.contains(p.ill.name.as_str()) || names.contains(p.other.name.as_str())
        });
        pairs
    }
}
