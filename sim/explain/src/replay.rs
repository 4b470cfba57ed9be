//! Replays a recorded failure. The `[expect]` table of a plan records how it failed and under which
//! origin. If the failure does not recur, a [`ReplayComparison`] reports what has changed since.

use std::path::{Path, PathBuf};

use runner::changes::RunOverrides;
use runner::costs::COSTS_KEY;
use runner::error::Error;
use runner::files::{relative_to_cwd, write_atomically};
use runner::origin::RunProvenance;
use runner::session::Session;
use seed::outcome::{Outcome, exit};
use seed::plan::{ExpectedOutcome, Plan};
use seed::run::Options;
use seed::scenario::Scenario;
use serde::Serialize;

use crate::anchored::SearchReport;
use crate::saved_plans;
use crate::shrink::{FailureIdentity as Kind, ShrinkResult};

/// Returns the plan that replays a run exactly: the faults that fired, and an `[expect]` table if
/// the run failed.
pub fn exact_replay_plan(
    session: &Session,
    overrides: &RunOverrides,
    scenario: &Scenario,
    options: &Options,
    outcome: &Outcome,
) -> Result<Plan, Error> {
    let expect = Kind::of(outcome, scenario)
        .map(|kind| {
            build_expect_table(&session.project_root(), overrides, scenario, &kind, &outcome.digest)
        })
        .transpose()?;
    let Plan { mask, sky, load, .. } = options.plan.clone().unwrap_or_default();
    let final_loss = outcome.final_loss.clone();
    Ok(Plan { mask, sky, load, final_loss, branch: options.branch, expect, ..outcome.plan() })
}

fn build_expect_table(
    root: &Path,
    overrides: &RunOverrides,
    scenario: &Scenario,
    kind: &Kind,
    digest: &str,
) -> Result<ExpectedOutcome, Error> {
    // A plan tests later versions of a program too, so it must not keep the costs of this one.
    let has_costs = scenario.charges_computation();
    let settings = overrides.settings.iter().filter(|(key, _)| !has_costs || key != COSTS_KEY);
    let mut envelope = saved_plans::current_dependency_hashes(root, scenario)?;
    envelope.extend(RunProvenance::of_runs_so_far(scenario).to_envelope_entry());
    Ok(ExpectedOutcome {
        check: kind.check.clone(),
        class: kind.class.word().to_string(),
        plants: overrides.injected_bugs.clone(),
        sets: settings.map(|(key, value)| format!("{key}={value}")).collect(),
        mute: overrides.muted_checks.clone(),
        weave: overrides.interleaving,
        digest: digest.to_string(),
        envelope,
    })
}

/// A plan that was written to a file.
#[derive(Clone, Debug)]
pub struct SavedPlan {
    /// The file, relative to the project's root unless it is absolute.
    pub path: PathBuf,
    /// The command-line options that replay the plan.
    pub replay_options: RunOverrides,
}

/// Writes the smallest plan of a seed that was shrunk under `overrides`. It goes to `directory` if
/// given, or else to the saved plans of the project at `root`.
/// With `elsewhere`, a plan that would replace another goes there instead.
pub fn save_shrunk_plan(
    root: &Path,
    directory: Option<&Path>,
    elsewhere: Option<&Path>,
    overrides: &RunOverrides,
    result: &ShrinkResult,
) -> Result<SavedPlan, Error> {
    let best = &result.smallest_case;
    let mut overrides = RunOverrides { interleaving: best.case.weave, ..overrides.clone() };
    let expect =
        build_expect_table(root, &overrides, &result.scenario, &result.failure, &best.digest)?;
    let plan = result.plan(expect);
    let mut path = saved_plans::choose_plan_path(root, &plan, directory)?;
    if elsewhere.is_some() && root.join(&path).exists() {
        path = saved_plans::choose_plan_path(root, &plan, elsewhere)?;
    }
    let file = std::path::absolute(root.join(&path)).map_err(|error| Error::io(&path, &error))?;
    write_atomically(&file, &plan.to_toml())?;
    overrides.plan_path = Some(relative_to_cwd(&file).into());
    Ok(SavedPlan { path, replay_options: overrides })
}

/// A run compared with the recorded failure that it replays.
#[derive(Clone, Debug, Serialize)]
pub struct ReplayComparison {
    /// A description of the failure, used as the subject of the warning.
    #[serde(skip)]
    what: String,
    recorded: RunProvenance,
    #[serde(skip)]
    here: RunProvenance,
    same_origin: bool,
    reproduced: bool,
    search: Option<SearchReport>,
}

impl ReplayComparison {
    /// Compares `outcome` with the failure recorded by the plan or `--recorded-by`. Returns `None`
    /// if there is no such record.
    pub fn of(
        recorded_by: Option<&RunProvenance>,
        expect: Option<&ExpectedOutcome>,
        scenario: &Scenario,
        outcome: &Outcome,
    ) -> Option<ReplayComparison> {
        let failure = Kind::of(outcome, scenario);
        let (what, recorded, reproduced) = match (recorded_by, expect) {
            (Some(provenance), _) => (
                format!("the failure of seed {}", outcome.seed),
                provenance.clone(),
                outcome.exit_code() != exit::OK,
            ),
            (None, Some(expect)) => (
                format!("this plan's failure ({}, {})", expect.check, expect.class),
                RunProvenance::from_plan_envelope(&expect.envelope),
                failure.is_some_and(|f| f.check == expect.check && f.class.word() == expect.class),
            ),
            (None, None) => return None,
        };
        let here = RunProvenance::of_runs_so_far(scenario);
        let same_origin = recorded.matches(&here);
        Some(ReplayComparison { what, recorded, here, same_origin, reproduced, search: None })
    }

    /// Adds what the search around the plan's anchors has done.
    pub fn with_search(self, search: Option<SearchReport>) -> ReplayComparison {
        ReplayComparison { search, ..self }
    }

    /// Returns a warning for the user if the failure did not recur.
    pub fn not_reproduced_warning(&self) -> Option<String> {
        if let Some(search) = &self.search {
            let inputs = self.recorded.format_other_inputs(&self.here);
            return (!search.has_failed).then(|| format!("the plan {search}\n{inputs}"));
        }
        (!self.reproduced).then(|| self.recorded.not_reproduced_warning(&self.what, &self.here))
    }
}
