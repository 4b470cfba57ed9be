//! Searches for the cause of a failed run, within a time budget.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use seed::Time;
use seed::history::Trace;
use seed::outcome::Outcome;
use seed::run::Options;
use seed::scenario::Scenario;

use super::ladder::{Case, Rung, search};
use crate::error::Error;
use crate::parallel::{Stop, jobs};
use crate::session::Session;
use crate::shrink::Failure;

/// How thoroughly to search. The default is a quick search.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct CauseConfig {
    /// The number of branches to run from each instant.
    pub branches: u64,
    /// The number of instants to measure in each round.
    pub rungs: u64,
    /// The number of rounds. Each round after the first subdivides the interval in which the
    /// failure rate rose most.
    pub rounds: u64,
    /// The wall-clock time after which no further instant is measured.
    pub budget: Duration,
}

impl Default for CauseConfig {
    fn default() -> CauseConfig {
        CauseConfig { branches: 20, rungs: 8, rounds: 2, budget: Duration::from_secs(60) }
    }
}

impl CauseConfig {
    /// The maximum number of instants that a search measures.
    pub fn instants(&self) -> u64 {
        self.rounds * self.rungs
    }
}

/// The result of [`find`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct CauseResult {
    /// The violated check.
    pub check: String,
    /// The virtual time of the violation.
    pub violated_at: Time,
    /// The measured instants, in time order.
    pub ladder: Vec<Rung>,
    /// Why the search ended early, if it did.
    pub stopped: Option<Stopped>,
}

/// Why a search ended before it had measured every instant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Stopped {
    /// The caller stopped it.
    Interrupted,
    /// This wall-clock budget ran out.
    OutOfTime(Duration),
}

/// Searches for the instant at which the failure of `outcome`, a run under `options`, became
/// inevitable. Returns `None` if the run violated no check. `progress` receives the number of
/// instants measured so far.
pub fn find(
    session: &Session,
    scenario: &Arc<Scenario>,
    options: &Options,
    outcome: &Outcome,
    config: &CauseConfig,
    stop: Stop<'_>,
    progress: &mut dyn FnMut(u64),
) -> Result<Option<CauseResult>, Error> {
    let Some(kind) = Failure::of(outcome, scenario) else { return Ok(None) };
    let Some(violation) = outcome.violations.iter().find(|v| v.check == kind.check) else {
        return Ok(None);
    };
    if options.plan.is_some() || options.branch.is_some() {
        let text = "cannot search for a cause with --plan or --branch, because the search varies the \
             seed's own random choices; remove these flags";
        return Err(Error::usage(text));
    }
    let case = Case {
        scenario: scenario.clone(),
        registry: session.registry,
        options: Options { trace: Trace::Off, ..options.clone() },
        kind,
        branches: config.branches,
        jobs: jobs(None),
    };
    let from = host::unit::nanos(scenario.head.boot).min(violation.at_ns);
    let started = Instant::now();
    let mut done = 0;
    let should_stop = AtomicBool::new(false);
    let size = (config.rungs, config.rounds);
    let searched = search(&case, (from, violation.at_ns), size, &should_stop, &mut |_| {
        done += 1;
        progress(done);
        should_stop.store(started.elapsed() >= config.budget || stop(), Ordering::SeqCst);
    });
    let searched = searched.map_err(Error::data)?;
    let reason = if stop() { Stopped::Interrupted } else { Stopped::OutOfTime(config.budget) };
    let mut ladder = searched.ladder;
    ladder.sort_by_key(|rung| rung.at);
    Ok(Some(CauseResult {
        check: violation.check.clone(),
        violated_at: violation.at_ns,
        ladder,
        stopped: (!searched.complete).then_some(reason),
    }))
}
