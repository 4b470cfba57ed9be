//! The tour: the scenarios with `[shows] tour = N`, in the order of N, each beside its cure. All runs use one
//! seed and share the CPUs.

use std::sync::Arc;

use seed::history::Trace;
use seed::outcome::{Outcome, exit};
use seed::run::Options;
use seed::scenario::Scenario;

use crate::error::Error;
use crate::parallel::{self, Stop};
use crate::session::Session;

/// The storms of the tour; there is at least one.
pub struct Tour {
    storms: Vec<(Arc<Scenario>, Option<Arc<Scenario>>)>,
}

/// The result of a tour.
#[non_exhaustive]
pub struct TourResult {
    /// The seed of all runs.
    pub seed: u64,
    /// The storms in their order; there is at least one.
    pub storms: Vec<StormResult>,
}

/// The run of a storm, and that of its cure.
#[non_exhaustive]
pub struct StormResult {
    /// The scenario that shows a failure.
    pub storm: TourRun,
    /// The scenario that fixes it, if there is one.
    pub cure: Option<TourRun>,
}

/// One run of a tour.
#[non_exhaustive]
pub struct TourRun {
    /// The scenario.
    pub scenario: Arc<Scenario>,
    /// Its outcome.
    pub outcome: Outcome,
}

impl Tour {
    /// Loads the tour; it is an error if no scenario belongs to it.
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
                "there is no tour: no scenario of {folder}/scenarios has `[shows] tour = 1`; `{} list` \
                 names them",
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

    /// Runs the tour; `None` if `stop` prevented a run. Only the first storm is traced, at `first_trace`.
    /// `progress` receives the numbers of finished and of failed runs.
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
    /// The exit code of the first run that has one other than 0.
    pub fn exit_code(&self) -> i32 {
        let runs = self.storms.iter().flat_map(|s| std::iter::once(&s.storm).chain(&s.cure));
        runs.map(|run| run.outcome.exit_code()).find(|code| *code != exit::OK).unwrap_or(exit::OK)
    }
}
