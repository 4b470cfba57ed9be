//! Replays a failing seed with one setting changed, which leaves the run the same until that setting
//! matters. Without the final fault, it shows whether that fault lost the data or an earlier one.
//! With a longer `settle`, it shows whether the service is stuck or only slow.

use std::sync::Arc;
use std::time::Duration;

use runner::changes::RunOverrides;
use runner::error::Error;
use runner::session::Session;
use seed::check::FinalFault;
use seed::history::Trace;
use seed::outcome::{Outcome, Verdict, Violation};
use seed::run::Options;
use seed::run::setup::final_fault_of;
use seed::scenario::Scenario;

/// The result of the replay without the final fault.
#[derive(Clone, Debug)]
pub struct FinalFaultDiagnosis {
    /// The final fault of the original run: a power loss or a crash.
    pub final_fault: FinalFault,
    /// The verdict of the replay.
    pub verdict_without_fault: Verdict,
    /// The replay's violation of the check that the original run violated first, if any.
    pub violation_without_fault: Option<Violation>,
    /// Whether any power loss of the original run dropped anything.
    pub has_dropped_data: bool,
}

/// A function that runs a seed. The caller supplies it so that it can show progress.
pub type RunSeedFn<'a> = &'a dyn Fn(&Arc<Scenario>, &Options) -> Result<Outcome, Error>;

/// Replays `run`, a run of `scenario_name` with `overrides`, without its final fault. Returns `None`
/// without replaying unless the failure was detected by a read after a final power loss or crash.
pub(crate) fn replay_without_final_fault(
    session: &Session,
    scenario_name: &str,
    overrides: &RunOverrides,
    run: &Outcome,
    examine: RunSeedFn<'_>,
) -> Result<Option<FinalFaultDiagnosis>, Error> {
    let is_final = run.evidence.violation_operations.iter().any(|op| op.blamed && op.is_final);
    if !is_final || run.class.is_none() {
        return Ok(None);
    }
    let original = session.load_scenario(scenario_name, &overrides.settings)?;
    let final_fault = final_fault_of(&original, run.seed);
    if !matches!(final_fault, FinalFault::PowerLoss | FinalFault::Crash) {
        return Ok(None);
    }
    let mut sets = overrides.settings.clone();
    sets.push(("check.final_fault".to_string(), "none".to_string()));
    let scenario = session.load_scenario(scenario_name, &sets)?;
    let options = session.run_options(&scenario, Some(run.seed), overrides, Trace::Off)?;
    let replay = examine(&scenario, &options)?;
    let check = run.violations.first().map(|violation| &violation.check);
    let violation_without_fault = replay.violations.into_iter().find(|v| Some(&v.check) == check);
    Ok(Some(FinalFaultDiagnosis {
        final_fault,
        verdict_without_fault: replay.verdict,
        violation_without_fault,
        has_dropped_data: run.first_lossy_power_loss_at.is_some(),
    }))
}

/// The result of the replay with a longer `settle`.
#[derive(Clone, Debug)]
pub struct TimeoutDiagnosis {
    /// The `settle` of the replay.
    pub settle: Duration,
    /// The verdict of the replay.
    pub verdict: Verdict,
    /// Whether the replay also gave up waiting.
    pub timed_out_again: bool,
}

/// Replays `run`, a run of `scenario_name` with `overrides`, with much more time to recover. Returns
/// `None` without replaying unless it failed because it gave up waiting for a program.
pub(crate) fn replay_with_longer_settle(
    session: &Session,
    scenario_name: &str,
    overrides: &RunOverrides,
    run: &Outcome,
    examine: RunSeedFn<'_>,
) -> Result<Option<TimeoutDiagnosis>, Error> {
    const FACTOR: u32 = 6;
    const SETTLE_MIN: Duration = Duration::from_secs(120);
    const SETTLE_MAX: Duration = Duration::from_secs(3600);
    let has_timed_out = |run: &Outcome| {
        let kind = run.evidence.violation_kind.as_ref();
        run.class.is_some() && kind.is_some_and(|kind| kind.was_retried)
    };
    if !has_timed_out(run) {
        return Ok(None);
    }
    let before = session.load_scenario(scenario_name, &overrides.settings)?.head.settle;
    let settle = (FACTOR * before).clamp(SETTLE_MIN, SETTLE_MAX);
    if settle <= before {
        return Ok(None);
    }
    let mut sets = overrides.settings.clone();
    sets.push(("settle".to_string(), host::unit::show_duration(settle)));
    let scenario = session.load_scenario(scenario_name, &sets)?;
    let options = session.run_options(&scenario, Some(run.seed), overrides, Trace::Off)?;
    let replay = examine(&scenario, &options)?;
    Ok(Some(TimeoutDiagnosis {
        settle,
        verdict: replay.verdict,
        timed_out_again: has_timed_out(&replay),
    }))
}

/// The result of a replay with one setting changed.
#[derive(Clone, Debug)]
pub enum Diagnosis {
    /// The replay had no final fault.
    FinalFault(FinalFaultDiagnosis),
    /// The replay had a longer `settle`.
    Timeout(TimeoutDiagnosis),
}
