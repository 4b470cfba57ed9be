//! Replays a recorded failure. The `[expect]` table of a plan records how it failed and under which
//! origin. If the failure does not recur, a [`Replay`] reports what has changed since.

use std::path::{Path, PathBuf};

use seed::outcome::{Outcome, exit};
use seed::plan::{Expect, Plan};
use seed::run::Options;
use seed::scenario::Scenario;
use serde::Serialize;

use crate::changes::Changes;
use crate::error::Error;
use crate::files::write_atomically;
use crate::origin::Origin;
use crate::saved_plans;
use crate::session::Session;
use crate::shrink::{Failure as Kind, ShrinkResult};

/// Returns the plan that replays a run exactly: the faults that fired, and an `[expect]` table if
/// the run failed.
pub fn exact_plan(
    session: &Session,
    changes: &Changes,
    scenario: &Scenario,
    options: &Options,
    outcome: &Outcome,
) -> Result<Plan, Error> {
    let expect = Kind::of(outcome, scenario)
        .map(|kind| expect(&session.root(), changes, scenario, &kind, &outcome.digest))
        .transpose()?;
    let Plan { mask, sky, load, .. } = options.plan.clone().unwrap_or_default();
    Ok(Plan { mask, sky, load, branch: options.branch, expect, ..outcome.plan() })
}

fn expect(
    root: &Path,
    changes: &Changes,
    scenario: &Scenario,
    kind: &Kind,
    digest: &str,
) -> Result<Expect, Error> {
    Ok(Expect {
        check: kind.check.clone(),
        class: kind.class.word().to_string(),
        plants: changes.plants.clone(),
        sets: changes.sets.iter().map(|(key, value)| format!("{key}={value}")).collect(),
        mute: changes.mute.clone(),
        weave: changes.interleaving,
        digest: digest.to_string(),
        envelope: saved_plans::envelope(root, scenario)?,
    })
}

/// A plan that was written to a file.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct SavedPlan {
    /// The file, relative to the project's root unless it is absolute.
    pub path: PathBuf,
    /// The command-line options that replay the plan.
    pub changes: Changes,
}

/// Writes the smallest plan of a seed that was shrunk under `changes`. It goes to `directory` if
/// given, or else to the saved plans of the project at `root`.
pub fn save_shrunk(
    root: &Path,
    directory: Option<&Path>,
    changes: &Changes,
    result: &ShrinkResult,
) -> Result<SavedPlan, Error> {
    let best = &result.best;
    let mut changes = Changes { interleaving: best.case.weave, ..changes.clone() };
    let expect = expect(root, &changes, &result.scenario, &result.failure, &best.digest)?;
    let plan = Plan { expect: Some(expect), ..best.case.plan.clone() };
    let path = saved_plans::path(root, &plan, directory)?;
    write_atomically(&root.join(&path), &plan.artifact())?;
    changes.plan = Some(path.clone());
    Ok(SavedPlan { path, changes })
}

/// A run compared with the recorded failure that it replays.
#[derive(Clone, Debug, Serialize)]
pub struct Replay {
    /// A description of the failure, used as the subject of the warning.
    #[serde(skip)]
    what: String,
    recorded: Origin,
    #[serde(skip)]
    here: Origin,
    same_origin: bool,
    reproduced: bool,
}

impl Replay {
    /// Compares `outcome` with the failure recorded by the plan or `--recorded-by`. Returns `None`
    /// if there is no such record.
    pub fn of(
        recorded_by: Option<&Origin>,
        expect: Option<&Expect>,
        scenario: &Scenario,
        outcome: &Outcome,
    ) -> Option<Replay> {
        let failure = Kind::of(outcome, scenario);
        let (what, recorded, reproduced) = match (recorded_by, expect) {
            (Some(origin), _) => (
                format!("the failure of seed {}", outcome.seed),
                origin.clone(),
                outcome.exit_code() != exit::OK,
            ),
            (None, Some(expect)) => (
                format!("this plan's failure ({}, {})", expect.check, expect.class),
                Origin::of_plan(&expect.envelope),
                failure.is_some_and(|f| f.check == expect.check && f.class.word() == expect.class),
            ),
            (None, None) => return None,
        };
        let here = Origin::current(scenario);
        let same_origin = recorded == here;
        Some(Replay { what, recorded, here, same_origin, reproduced })
    }

    /// Returns a warning for the user if the failure did not recur.
    pub fn warning(&self) -> Option<String> {
        (!self.reproduced).then(|| self.recorded.not_reproduced(&self.what, &self.here))
    }
}
