//! Replaying a recorded failure. The `[expect]` of a plan holds the injected bugs, settings, muted
//! checks and interleaving under which it failed; `--plan` applies them, because without them it would
//! be a different run. When a recorded failure does not recur, `run` says what has changed since.

use kernel::doc::{Doc, Reader};
use kernel::outcome::{Outcome, exit};
use kernel::plan::Expect;
use kernel::scenario::Scenario;
use kernel::shrink::Failure as Kind;
use serde_json::{Value, json};

use crate::args::{Changes, Run};
use crate::kept;
use crate::origin::Origin;
use crate::session::{Failure, Session};

/// Adds what the plan was recorded under to what was typed, which takes precedence. This has to happen before
/// the scenario is loaded; a plan that cannot be read is reported after that, when it is parsed in full.
pub fn apply_plan(changes: &mut Changes) {
    // A pipe can be read only once.
    let Some(path) = changes.plan.as_ref().filter(|path| path.is_file() && !changes.faults_only)
    else {
        return;
    };
    let Ok(text) = host::text::read(path) else { return };
    let Ok(doc) = Doc::parse(&path.display().to_string(), &text, "") else { return };
    let mut reader = Reader::new(&doc);
    for (name, typed) in [("plants", &mut changes.plants), ("mute", &mut changes.mute)] {
        let recorded = reader.many("expect", name);
        typed.retain(|word| !recorded.contains(word));
        typed.splice(..0, recorded);
    }
    let mut recorded: Vec<_> =
        reader.many("expect", "sets").iter().filter_map(|set| kept::split(set)).collect();
    recorded.retain(|(key, _)| changes.sets.iter().all(|(typed, _)| typed != key));
    changes.sets.splice(..0, recorded);
    if changes.interleaving == 0 {
        let weave = reader.one("expect", "weave").and_then(|text| text.parse().ok());
        changes.interleaving = weave.unwrap_or(0);
    }
}

/// Refuses a plan from a pipe whose injected bugs or settings [`apply_plan`] could not apply.
pub fn check_applied(changes: &Changes, expect: &Expect) -> Result<(), Failure> {
    let is_set = |set: &String| {
        kept::split(set).is_some_and(|(key, _)| changes.sets.iter().any(|(typed, _)| *typed == key))
    };
    let applied = expect.plants.iter().all(|plant| changes.plants.contains(plant))
        && expect.sets.iter().all(is_set);
    if applied || changes.faults_only {
        return Ok(());
    }
    Err(Failure::usage(
        "--plan: a plan with injected bugs or settings has to be a regular file; save it to one, or pass \
         --faults-only",
    ))
}

/// The `[expect]` that records this run; `None` if it did not fail.
pub fn expectation(
    session: &Session,
    changes: &Changes,
    scenario: &Scenario,
    outcome: &Outcome,
) -> Result<Option<Expect>, Failure> {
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
pub struct Replay {
    /// The failure, as the subject of a sentence.
    what: String,
    recorded: Origin,
    here: Origin,
    reproduced: bool,
}

impl Replay {
    /// `None` unless the plan or `--recorded-by` says that this run once failed.
    pub fn of(
        args: &Run,
        expect: Option<&Expect>,
        scenario: &Scenario,
        outcome: &Outcome,
    ) -> Option<Replay> {
        let failure = Kind::of(outcome, scenario);
        let (what, recorded, reproduced) = match (&args.recorded_by, expect) {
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
        Some(Replay { what, recorded, here: Origin::here(scenario), reproduced })
    }

    /// What to tell the user if the failure did not recur.
    pub fn warning(&self) -> Option<String> {
        (!self.reproduced).then(|| self.recorded.not_reproduced(&self.what, &self.here))
    }

    /// The `replay` field of `run --format json`.
    pub fn json(&self) -> Value {
        let same_origin = self.recorded == self.here;
        json!({"recorded": self.recorded, "same_origin": same_origin, "reproduced": self.reproduced})
    }
}
