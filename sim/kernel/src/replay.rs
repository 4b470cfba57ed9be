//! Replaying a recorded failure. The `[expect]` of a plan records how it failed and under which origin. When
//! the failure does not recur, a [`Replay`] says what has changed since.

use seed::outcome::{Outcome, exit};
use seed::plan::Expect;
use seed::scenario::Scenario;
use serde::Serialize;

use crate::changes::Changes;
use crate::error::Error;
use crate::kept;
use crate::origin::Origin;
use crate::session::Session;
use crate::shrink::Failure as Kind;

/// The `[expect]` that records this run; `None` if it did not fail.
pub fn expectation(
    session: &Session,
    changes: &Changes,
    scenario: &Scenario,
    outcome: &Outcome,
) -> Result<Option<Expect>, Error> {
    let Some(kind) = Kind::of(outcome, scenario) else { return Ok(None) };
    Ok(Some(Expect {
        check: kind.check,
        class: kind.class.word().to_string(),
        plants: changes.plants.clone(),
        sets: changes.sets.iter().map(|(key, value)| format!("{key}={value}")).collect(),
        mute: changes.mute.clone(),
        weave: changes.interleaving,
        digest: outcome.digest.clone(),
        envelope: kept::envelope(&session.root(), scenario)?,
    }))
}

/// A run compared with the recorded failure that it replays.
#[derive(Clone, Debug, Serialize)]
pub struct Replay {
    /// The failure, as the subject of a sentence.
    #[serde(skip)]
    what: String,
    recorded: Origin,
    #[serde(skip)]
    here: Origin,
    same_origin: bool,
    reproduced: bool,
}

impl Replay {
    /// `None` unless the plan or `--recorded-by` says that this run once failed.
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
        let here = Origin::here(scenario);
        let same_origin = recorded == here;
        Some(Replay { what, recorded, here, same_origin, reproduced })
    }

    /// What to tell the user if the failure did not recur.
    pub fn warning(&self) -> Option<String> {
        (!self.reproduced).then(|| self.recorded.not_reproduced(&self.what, &self.here))
    }
}
