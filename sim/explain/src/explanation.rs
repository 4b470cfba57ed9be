//! Explains a failing run by replaying it, within one budget. The steps that need a single replay come
//! first, because the searches take whatever time is left.

use std::sync::Arc;
use std::time::{Duration, Instant};

use record::evidence::NoteKind;
use runner::changes::RunOverrides;
use runner::error::Error;
use runner::parallel::run_until;
use runner::session::Session;
use seed::outcome::Outcome;
use seed::run::Options;
use seed::scenario::Scenario;

use crate::diagnosis::{Diagnosis, replay_with_longer_settle, replay_without_final_fault};
use crate::investigation::{
    DetailedTrace, NeededFaults, find_needed_faults, is_same_failure, replay_without_faults,
    trace_in_detail,
};
use crate::loss_cause::add_power_loss_note;
use crate::result::SeedResult;

/// The budget of a command's report.
pub const EXPLANATION_TIME: Duration = Duration::from_secs(30);
/// A slow run gets the time of this many replays, since a budget that fits none explains nothing.
const REPLAYS_MIN: u32 = 3;

/// The wall-clock time for all replays of a report. The replay that is running at its end is cancelled.
#[derive(Clone, Copy, Debug)]
pub struct ExplanationBudget {
    total: Duration,
    deadline: Instant,
}

impl ExplanationBudget {
    /// Starts a budget of `time`, or more if the failing run took `run_time`.
    pub fn start(time: Duration, run_time: Duration) -> ExplanationBudget {
        let total = time.max(REPLAYS_MIN * run_time);
        ExplanationBudget { total, deadline: Instant::now() + total }
    }

    /// The time that it had at its start.
    pub fn total(&self) -> Duration {
        self.total
    }

    /// Whether no time is left.
    pub fn is_spent(&self) -> bool {
        Instant::now() >= self.deadline
    }
}

/// What the replays have found, apart from the notes that they add to the run.
#[derive(Clone, Debug, Default)]
pub struct Findings {
    /// Whether the run had faults, but fails without any, even the final one.
    pub fails_without_faults: bool,
    /// The result of a replay with one setting changed.
    pub diagnosis: Option<Diagnosis>,
    /// The faults that suffice for the failure.
    pub needed_faults: Option<NeededFaults>,
    /// A fuller trace of the failure than the outcome has.
    pub detailed_trace: Option<DetailedTrace>,
    /// The budget, if it ran out.
    pub spent_budget: Option<Duration>,
}

/// How a run was made, and which findings its report can show.
pub struct Explainer<'a> {
    /// The session that has loaded the scenario.
    pub session: &'a Session,
    /// The scenario's name or path.
    pub name: &'a str,
    /// The changes that `scenario` and `options` have.
    pub overrides: &'a RunOverrides,
    /// The run's scenario.
    pub scenario: &'a Arc<Scenario>,
    /// The run's options.
    pub options: &'a Options,
    /// Whether to look for the data whose loss caused the failure.
    pub finds_power_loss: bool,
    /// Whether to look for [`Findings::needed_faults`].
    pub finds_faults: bool,
    /// Whether to record [`Findings::detailed_trace`].
    pub traces_in_detail: bool,
}

impl Explainer<'_> {
    /// Replays `run` until the budget is spent, and adds notes to it.
    pub fn explain(&self, run: &mut Outcome, budget: ExplanationBudget) -> Result<Findings, Error> {
        let Explainer { session, scenario, options, .. } = *self;
        let stop = &|| budget.is_spent();
        let mut findings = Findings::default();
        let Some(violation) = run.class.and(run.violations.first()) else {
            // A scenario may expect its violation, and a program's report still has the cause.
            add_power_loss_note(session, scenario, options, run, stop)?;
            return Ok(findings);
        };
        let failed_at = run.evidence.failed_at(violation.at_ns);
        let had_faults = run.first_fault_at.is_some_and(|at| at <= failed_at);
        let fault_free =
            had_faults.then(|| replay_without_faults(session, scenario, options, stop)).flatten();
        findings.fails_without_faults = fault_free
            .as_ref()
            .is_some_and(|it| is_same_failure(&SeedResult::of(run), &SeedResult::of(it)));
        let may_need_faults = had_faults && !findings.fails_without_faults;
        let diagnosis = self.diagnose(run, fault_free.as_ref(), may_need_faults, stop);
        findings.diagnosis =
            diagnosis.or_else(|error| if stop() { Ok(None) } else { Err(error) })?;
        if self.traces_in_detail {
            findings.detailed_trace = trace_in_detail(session, scenario, options, run, stop);
        }
        if may_need_faults && self.finds_power_loss {
            add_power_loss_note(session, scenario, options, run, stop)?;
        }
        // Programs are slow to replay, and this note already names the cause.
        let is_explained = run.syscalls > 0
            && run.evidence.notes.iter().any(|note| note.kind == NoteKind::PowerLoss);
        if !may_need_faults {
            findings.needed_faults = Some(NeededFaults::none());
        } else if self.finds_faults && !is_explained {
            findings.needed_faults = find_needed_faults(session, scenario, options, run, stop);
        }
        findings.spent_budget = stop().then_some(budget.total);
        Ok(findings)
    }

    /// A replay that `stop` cancels is an error.
    fn diagnose(
        &self,
        run: &Outcome,
        fault_free: Option<&Outcome>,
        may_need_faults: bool,
        stop: &dyn Fn() -> bool,
    ) -> Result<Option<Diagnosis>, Error> {
        let Explainer { session, name, overrides, .. } = *self;
        let replay = |scenario: &Arc<Scenario>, options: &Options| {
            let replay = run_until(scenario, session.registry, options, stop);
            let replay = replay?;
            replay.ok_or_else(|| Error::usage("the replay was cancelled"))
        };
        // Without faults, a slow service is the only cause that a replay can still reveal.
        let has_failed_host = run
            .evidence
            .first_failure
            .as_ref()
            .is_some_and(|it| it.host.is_some())
            || run.evidence.violation_kind.as_ref().is_some_and(|kind| kind.code == "crash_loop");
        if (may_need_faults || !has_failed_host)
            && let Some(it) = replay_with_longer_settle(session, name, overrides, run, &replay)?
        {
            return Ok(Some(Diagnosis::Timeout(it)));
        }
        if !may_need_faults {
            return Ok(None);
        }
        // If the final fault was the only one, the replay without it has been made.
        let had_only_final_fault = run.fired.iter().all(|fault| fault.hosts.is_empty())
            && !seed::run::drawn::cuts_off_minority(self.scenario, self.options.seed);
        let replay = |scenario: &Arc<Scenario>, options: &Options| {
            let made = fault_free.filter(|_| had_only_final_fault);
            made.map_or_else(|| replay(scenario, options), |it| Ok(it.clone()))
        };
        let diagnosis = replay_without_final_fault(session, name, overrides, run, &replay)?;
        Ok(diagnosis.map(Diagnosis::FinalFault))
    }
}
