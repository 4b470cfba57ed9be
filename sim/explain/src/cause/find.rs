//! Searches for the cause of a failed run, within a time budget.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use runner::error::Error;
use runner::parallel::{ShouldStopFn, jobs_or_cpu_count};
use runner::session::Session;
use seed::Time;
use seed::history::Trace;
use seed::outcome::Outcome;
use seed::plan::Plan;
use seed::run::Options;
use seed::scenario::Scenario;

use super::ladder::{BranchPoint, FailureToExplain, search_until};
use crate::shrink::FailureIdentity;

/// How thoroughly to search. The default is a quick search.
#[derive(Clone, Copy, Debug)]
pub struct CauseSearchConfig {
    /// The number of branches to run from each instant.
    pub branches_per_instant: u64,
    /// The number of instants to measure in each round.
    pub instants_per_round: u64,
    /// The number of rounds. Each round after the first subdivides the interval in which the
    /// failure rate rose most.
    pub rounds: u64,
    /// The wall-clock time after which no further instant is measured.
    pub wall_time_budget: Duration,
}

impl Default for CauseSearchConfig {
    fn default() -> CauseSearchConfig {
        CauseSearchConfig {
            branches_per_instant: 20,
            instants_per_round: 8,
            rounds: 2,
            wall_time_budget: Duration::from_secs(60),
        }
    }
}

impl CauseSearchConfig {
    /// The maximum number of instants that a search measures.
    pub fn max_instants(&self) -> u64 {
        self.rounds * self.instants_per_round
    }
}

/// The result of [`find_cause`].
#[derive(Clone, Debug)]
pub struct CauseSearchResult {
    /// The violated check.
    pub violated_check: String,
    /// The virtual time of the violation.
    pub violated_at: Time,
    /// The measured instants, in time order.
    pub measured_instants: Vec<BranchPoint>,
    /// Why the search ended early, if it did.
    pub early_stop: Option<EarlyStopReason>,
    /// Whether the run follows a plan. Its branches then have no further faults, instead of new ones.
    pub follows_plan: bool,
}

/// Why a search ended before it had measured every instant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EarlyStopReason {
    /// The caller stopped it.
    Interrupted,
    /// This wall-clock budget ran out.
    OutOfTime(Duration),
}

/// Searches for the instant at which the failure of `outcome`, a run under `options`, became
/// inevitable. Returns `None` if the run violated no check. `progress` receives the number of
/// instants measured so far.
pub fn find_cause(
    session: &Session,
    scenario: &Arc<Scenario>,
    options: &Options,
    outcome: &Outcome,
    config: &CauseSearchConfig,
    stop: ShouldStopFn<'_>,
    progress: &mut dyn FnMut(u64),
) -> Result<Option<CauseSearchResult>, Error> {
    let Some(kind) = FailureIdentity::of(outcome, scenario) else { return Ok(None) };
    let Some(violation) = outcome.violations.iter().find(|v| v.check == kind.check) else {
        return Ok(None);
    };
    if options.branch.is_some() {
        let text = "cannot search for the cause of a branch, because the search branches the run itself; \
             use `shrink` to find the faults that matter";
        return Err(Error::usage(text));
    }
    // A fault that waits for an event gets the time at which it has fired in this run.
    let plan = options.plan.as_ref().map(|original| Plan {
        drawn: Vec::new(),
        exact: outcome.fired.clone(),
        ..original.clone()
    });
    let failure = FailureToExplain {
        scenario: scenario.clone(),
        registry: session.registry,
        options: Options { trace: Trace::Off, plan, ..options.clone() },
        kind,
        branches: config.branches_per_instant,
        jobs: jobs_or_cpu_count(None),
    };
    let from = host::unit::nanos(scenario.head.boot).min(violation.at_ns);
    let started = Instant::now();
    let done = AtomicU64::new(0);
    // A result needs at least one instant.
    let is_over = || {
        done.load(Ordering::Relaxed) > 0 && (started.elapsed() >= config.wall_time_budget || stop())
    };
    let size = (config.instants_per_round, config.rounds);
    let searched = search_until(&failure, (from, violation.at_ns), size, &is_over, &mut |_| {
        progress(done.fetch_add(1, Ordering::Relaxed) + 1);
    });
    let searched = searched.map_err(Error::invalid_data)?;
    let reason = if stop() {
        EarlyStopReason::Interrupted
    } else {
        EarlyStopReason::OutOfTime(config.wall_time_budget)
    };
    let mut measured_instants = searched.measured_instants;
    measured_instants.sort_by_key(|point| point.at);
    Ok(Some(CauseSearchResult {
        violated_check: violation.check.clone(),
        violated_at: violation.at_ns,
        measured_instants,
        early_stop: (!searched.is_complete).then_some(reason),
        follows_plan: options.plan.is_some(),
    }))
}
