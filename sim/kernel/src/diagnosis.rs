//! Determines whether data that is missing after the final fault was lost by that fault or earlier.
//! The seed is replayed without the final fault, which leaves the run unchanged up to that point.

use std::sync::Arc;

use seed::check::FinalFault;
use seed::history::Trace;
use seed::outcome::{OutcomeWithEvidence, Verdict, Violation};
use seed::run::Options;
use seed::scenario::Scenario;

use crate::changes::RunOverrides;
use crate::error::Error;
use crate::session::Session;

/// The result of the replay without the final fault.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct FinalFaultDiagnosis {
    /// The final fault of the original run: a power loss or a crash.
    pub final_fault: FinalFault,
    /// The verdict of the replay.
    pub verdict_without_fault: Verdict,
    /// The replay's violation of the check that the original run violated first, if any.
    pub violation_without_fault: Option<Violation>,
}

/// A function that runs a seed. The caller supplies it so that it can show progress.
pub type RunSeedFn<'a> = &'a dyn Fn(&Arc<Scenario>, &Options) -> Result<OutcomeWithEvidence, Error>;

/// Replays `run`, a run of `scenario_name` with `overrides`, without its final fault. Returns `None`
/// without replaying unless the failure was detected by a read after a final power loss or crash.
pub fn replay_without_final_fault(
    session: &Session,
    scenario_name: &str,
    overrides: &RunOverrides,
    run: &OutcomeWithEvidence,
    examine: RunSeedFn<'_>,
) -> Result<Option<FinalFaultDiagnosis>, Error> {
    let is_final = run.evidence.violation_operations.iter().any(|op| op.blamed && op.is_final);
    if !is_final || run.outcome.class.is_none() {
        return Ok(None);
    }
    let final_fault = session
        .load_scenario(scenario_name, &overrides.settings)?
        .settings_for_checks()
        .final_fault;
    if !matches!(final_fault, FinalFault::PowerLoss | FinalFault::Crash) {
        return Ok(None);
    }
    let mut sets = overrides.settings.clone();
    sets.push(("check.final_fault".to_string(), "none".to_string()));
    let scenario = session.load_scenario(scenario_name, &sets)?;
    let options = session.run_options(&scenario, Some(run.outcome.seed), overrides, Trace::Off)?;
    let replay = examine(&scenario, &options)?.outcome;
    let check = run.outcome.violations.first().map(|violation| &violation.check);
    let violation_without_fault = replay.violations.into_iter().find(|v| Some(&v.check) == check);
    Ok(Some(FinalFaultDiagnosis {
        final_fault,
        verdict_without_fault: replay.verdict,
        violation_without_fault,
    }))
}
