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
    storms: Vec<(Arc<Scenario>, Option<Arc<Scenario>>)>,
}

/// The result of a tour.
#[non_exhaustive]
pub struct TourResult {
    /// The seed of all runs.
    pub seed: u64,
    /// The result of each scenario and its fix, in tour order. There is at least one.
    pub storms: Vec<StormResult>,
}

/// The runs of one scenario of the tour and of its fix.
#[non_exhaustive]
pub struct StormResult {
    /// The run of the scenario that shows a failure.
    pub storm: TourRun,
    /// The run of the scenario that fixes the failure, if there is one.
    pub cure: Option<TourRun>,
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
        let mut storms = Vec::new();
        for name in session.library.scenario_names() {
            let storm = session.scenario(&name, &[])?;
            if storm.shows.as_ref().is_some_and(|shows| shows.tour > 0) {
                let cure = session.cure(&storm)?;
                storms.push((storm, cure));
            }
        }
        storms.sort_by_key(|(storm, _)| storm.shows.as_ref().map(|shows| shows.tour));
        if storms.is_empty() {
            let folder = session.registry.home();
            let text = format!(
                "there is no tour: no scenario in {folder}/scenarios has `[shows] tour = 1`; run \
                 `{} list` to see the scenarios",
                session.registry.program()
            );
            return Err(Error::usage(text));
        }
        Ok(Tour { storms })
    }

    /// The number of runs.
    pub fn runs(&self) -> usize {
        self.scenarios().count()
    }

    fn scenarios(&self) -> impl Iterator<Item = &Arc<Scenario>> {
        self.storms.iter().flat_map(|(storm, cure)| std::iter::once(storm).chain(cure))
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
        let mut wanted = Vec::new();
        for scenario in self.scenarios() {
            let trace = if wanted.is_empty() { first_trace } else { Trace::Off };
            wanted.push((scenario, Options { trace, ..Options::seed(seed) }));
        }
        let outcomes = parallel::runs(session, &wanted, stop, progress)?;
        if outcomes.len() < wanted.len() {
            return Ok(None);
        }
        let mut outcomes = outcomes.into_values();
        let mut next = |scenario: &Arc<Scenario>| TourRun {
            scenario: scenario.clone(),
            outcome: outcomes.next().expect("one outcome per scenario"),
        };
        let storms = self.storms.iter().map(|(storm, cure)| StormResult {
            storm: next(storm),
            cure: cure.as_ref().map(&mut next),
        });
        Ok(Some(TourResult { seed, storms: storms.collect() }))
    }
}

impl TourResult {
    /// The first nonzero exit code of the runs, or 0.
    pub fn exit_code(&self) -> i32 {
        let runs = self.storms.iter().flat_map(|s| std::iter::once(&s.storm).chain(&s.cure));
        runs.map(|run| run.outcome.exit_code()).find(|code| *code != exit::OK).unwrap_or(exit::OK)
    }
}
