//! The tour runs the scenarios that have `[shows] tour = N`, in order of N, each next to its fix.
//! All runs use the same seed and run in parallel.

use std::sync::Arc;

use performance::series::RunSeries;
use seed::history::Trace;
use seed::outcome::{Outcome, exit};
use seed::run::Options;
use seed::scenario::Scenario;

use crate::error::Error;
use crate::parallel::{self, ShouldStopFn};
use crate::session::Session;

/// The scenarios of the tour, each with its fix. There is at least one.
pub struct TourScenarios {
    scenario_fix_pairs: Vec<(Arc<Scenario>, Option<Arc<Scenario>>)>,
}

/// The result of a tour.
pub struct TourResult {
    /// The seed of all runs.
    pub seed: u64,
    /// The result of each scenario and its fix, in tour order. There is at least one.
    pub stops: Vec<TourStop>,
}

/// The runs of one scenario of the tour and of its fix.
pub struct TourStop {
    /// The run of the scenario that shows a failure.
    pub failing_run: TourRun,
    /// The run of the scenario that fixes the failure, if there is one.
    pub fixed_run: Option<TourRun>,
}

/// One run of a tour.
pub struct TourRun {
    /// The scenario.
    pub scenario: Arc<Scenario>,
    /// The outcome of the run.
    pub outcome: Outcome,
    /// Its series.
    pub series: RunSeries,
}

impl TourScenarios {
    /// Loads the tour. Fails if no scenario belongs to it.
    pub fn load(session: &Session) -> Result<TourScenarios, Error> {
        let mut scenario_fix_pairs = Vec::new();
        for name in session.library.scenario_names() {
            let failure = session.load_scenario(&name, &[])?;
            if failure.shows.as_ref().is_some_and(|shows| shows.tour > 0) {
                let fix = session.load_fix_scenario(&failure)?;
                scenario_fix_pairs.push((failure, fix));
            }
        }
        scenario_fix_pairs
            .sort_by_key(|(failure, _)| failure.shows.as_ref().map(|shows| shows.tour));
        if scenario_fix_pairs.is_empty() {
            let home = session.registry.home();
            let text = format!(
                "there is no tour: no scenario in {home}/scenarios has `[shows] tour = 1`; run \
                 `{} list` to see the scenarios",
                session.registry.launch_command()
            );
            return Err(Error::usage(text));
        }
        Ok(TourScenarios { scenario_fix_pairs })
    }

    /// The number of runs.
    pub fn run_count(&self) -> usize {
        self.scenarios().count()
    }

    fn scenarios(&self) -> impl Iterator<Item = &Arc<Scenario>> {
        self.scenario_fix_pairs
            .iter()
            .flat_map(|(failure, fix)| std::iter::once(failure).chain(fix))
    }

    /// Runs the tour. Returns `None` if `stop` prevented a run. Only the first scenario is traced,
    /// at the level `first_trace`. `progress` receives the numbers of finished and failed runs.
    pub fn run(
        &self,
        session: &Session,
        seed: u64,
        first_trace: Trace,
        stop: ShouldStopFn<'_>,
        progress: &mut dyn FnMut(u64, u64),
    ) -> Result<Option<TourResult>, Error> {
        let mut runs = Vec::new();
        for scenario in self.scenarios() {
            let trace = if runs.is_empty() { first_trace } else { Trace::Off };
            runs.push((scenario, Options { trace, ..Options::seed(seed) }));
        }
        let outcomes = parallel::run_scenarios_parallel(session, &runs, stop, progress)?;
        if outcomes.len() < runs.len() {
            return Ok(None);
        }
        let mut outcomes = outcomes.into_values();
        let mut next = |scenario: &Arc<Scenario>| {
            let run = outcomes.next().expect("one outcome per scenario");
            TourRun { scenario: scenario.clone(), series: run.series.to_series(), outcome: run }
        };
        let stops = self.scenario_fix_pairs.iter().map(|(failure, fix)| TourStop {
            failing_run: next(failure),
            fixed_run: fix.as_ref().map(&mut next),
        });
        Ok(Some(TourResult { seed, stops: stops.collect() }))
    }
}

impl TourResult {
    /// The first nonzero exit code of the runs, or 0.
    pub fn exit_code(&self) -> i32 {
        let runs =
            self.stops.iter().flat_map(|s| std::iter::once(&s.failing_run).chain(&s.fixed_run));
        runs.map(|run| run.outcome.exit_code()).find(|code| *code != exit::OK).unwrap_or(exit::OK)
    }
}
