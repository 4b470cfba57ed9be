//! The tour runs the scenarios that have `[shows] tour = N`, in order of N, each next to its fix.
//! All runs use the same seed and run in parallel.

use std::sync::Arc;

use seed::history::Trace;
use seed::outcome::{Outcome, exit};
use seed::run::Options;
use seed::scenario::Scenario;

use crate::error::Error;
use crate::parallel::{self, Stop};
use crate::session::Session;

/// The scenarios of the tour, each with its fix. There is at least one.
pub struct Tour {
    stops: Vec<(Arc<Scenario>, Option<Arc<Scenario>>)>,
}

/// The result of a tour.
#[non_exhaustive]
pub struct TourResult {
    /// The seed of all runs.
    pub seed: u64,
    /// The result of each scenario and its fix, in tour order. There is at least one.
    pub stops: Vec<TourStop>,
}

/// The runs of one scenario of the tour and of its fix.
#[non_exhaustive]
pub struct TourStop {
    /// The run of the scenario that shows a failure.
    pub failure: TourRun,
    /// The run of the scenario that fixes the failure, if there is one.
    pub fix: Option<TourRun>,
}

/// One run of a tour.
#[non_exhaustive]
pub struct TourRun {
    /// The scenario.
    pub scenario: Arc<Scenario>,
    /// The outcome of the run.
    pub outcome: Outcome,
}

impl Tour {
    /// Loads the tour. Fails if no scenario belongs to it.
    pub fn load(session: &Session) -> Result<Tour, Error> {
        let mut stops = Vec::new();
        for name in session.library.scenario_names() {
            let failure = session.scenario(&name, &[])?;
            if failure.shows.as_ref().is_some_and(|shows| shows.tour > 0) {
                let fix = session.fix(&failure)?;
                stops.push((failure, fix));
            }
        }
        stops.sort_by_key(|(failure, _)| failure.shows.as_ref().map(|shows| shows.tour));
        if stops.is_empty() {
            let home = session.registry.home();
            let text = format!(
                "there is no tour: no scenario in {home}/scenarios has `[shows] tour = 1`; run \
                 `{} list` to see the scenarios",
                session.registry.program()
            );
            return Err(Error::usage(text));
        }
        Ok(Tour { stops })
    }

    /// The number of runs.
    pub fn runs(&self) -> usize {
        self.scenarios().count()
    }

    fn scenarios(&self) -> impl Iterator<Item = &Arc<Scenario>> {
        self.stops.iter().flat_map(|(failure, fix)| std::iter::once(failure).chain(fix))
    }

    /// Runs the tour. Returns `None` if `stop` prevented a run. Only the first scenario is traced,
    /// at the level `first_trace`. `progress` receives the numbers of finished and failed runs.
    pub fn run(
        &self,
        session: &Session,
        seed: u64,
        first_trace: Trace,
        stop: Stop<'_>,
        progress: &mut dyn FnMut(u64, u64),
    ) -> Result<Option<TourResult>, Error> {
        let mut runs = Vec::new();
        for scenario in self.scenarios() {
            let trace = if runs.is_empty() { first_trace } else { Trace::Off };
            runs.push((scenario, Options { trace, ..Options::seed(seed) }));
        }
        let outcomes = parallel::run_all(session, &runs, stop, progress)?;
        if outcomes.len() < runs.len() {
            return Ok(None);
        }
        let mut outcomes = outcomes.into_values();
        let mut next = |scenario: &Arc<Scenario>| TourRun {
            scenario: scenario.clone(),
            outcome: outcomes.next().expect("one outcome per scenario"),
        };
        let stops = self.stops.iter().map(|(failure, fix)| TourStop {
            failure: next(failure),
            fix: fix.as_ref().map(&mut next),
        });
        Ok(Some(TourResult { seed, stops: stops.collect() }))
    }
}

impl TourResult {
    /// The first nonzero exit code of the runs, or 0.
    pub fn exit_code(&self) -> i32 {
        let runs = self.stops.iter().flat_map(|s| std::iter::once(&s.failure).chain(&s.fix));
        runs.map(|run| run.outcome.exit_code()).find(|code| *code != exit::OK).unwrap_or(exit::OK)
    }
}
