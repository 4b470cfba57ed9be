//! Shrinks a failing seed: runs the strategy's candidates on threads, within a budget.

use std::sync::Arc;
use std::time::{Duration, Instant};

use seed::outcome::{Class, Outcome, exit};
use seed::plan::{Plan, When};
use seed::run::Options;
use seed::scenario::Scenario;

use super::strategy::{Case, FailingCase, Failure, Judge, shrink};
use super::trial::Trial;
use crate::error::Error;
use crate::parallel::Stop;
use crate::session::Session;

/// How much later than the original a candidate may fail.
const GRACE_NS: u64 = 500_000_000;

/// The limits of a search.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Budget {
    /// No candidate starts after this time.
    pub until: Instant,
    /// The maximum number of candidates.
    pub runs: u64,
    /// The number of candidates to run concurrently.
    pub jobs: usize,
}

impl Budget {
    /// Creates a budget of `time` from now on `jobs` threads, with no limit on the number of
    /// candidates.
    pub fn new(time: Duration, jobs: usize) -> Budget {
        Budget { until: Instant::now() + time, runs: u64::MAX, jobs }
    }
}

/// The size of a failing run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Size {
    /// The number of faults in the plan.
    pub faults: usize,
    /// The number of client operations.
    pub ops: usize,
    /// Virtual time at the end of the run.
    pub virtual_ns: u64,
}

impl Size {
    /// The size of this run.
    pub fn of(seen: &FailingCase) -> Size {
        let (faults, ops) = seen.size();
        Size { faults, ops, virtual_ns: seen.virtual_ns }
    }
}

/// A step of the strategy that made the plan smaller.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Step {
    /// The step's name, such as "fewer faults".
    pub name: &'static str,
    /// The size of the failing run after this step.
    pub size: Size,
    /// The number of runs since the search began.
    pub runs: u64,
}

/// The intermediate or final result of shrinking a seed.
#[derive(Clone)]
#[non_exhaustive]
pub struct ShrinkResult {
    /// The scenario.
    pub scenario: Arc<Scenario>,
    /// The seed.
    pub seed: u64,
    /// The failure that the seed and every accepted candidate produce.
    pub failure: Failure,
    /// The size before shrinking.
    pub original: Size,
    /// The smallest failing case found.
    pub best: FailingCase,
    /// The steps that made the plan smaller.
    pub steps: Vec<Step>,
    /// The number of runs, including the replay of the original.
    pub runs: u64,
    /// Whether the budget ran out, or the search was stopped, before the strategy had finished.
    pub cut_short: bool,
}

/// A failing seed whose faults, replayed as an exact plan, reproduce the failure.
pub struct Shrinker {
    trial: Trial,
    result: ShrinkResult,
}

impl Shrinker {
    /// Replays the faults of `outcome`, a run under `options` that ended in `failure`. It is an error if they
    /// do not reproduce the failure.
    pub fn new(
        session: &Session,
        scenario: &Arc<Scenario>,
        options: &Options,
        outcome: &Outcome,
        failure: Failure,
    ) -> Result<Shrinker, Error> {
        let seed = options.seed;
        let mut trial = Trial {
            scenario: scenario.clone(),
            registry: session.registry,
            base: Options { plan: None, ..options.clone() },
            failure: failure.clone(),
            verdict: outcome.verdict,
            deadline_ns: None,
        };
        let best = trial.try_case(&exact_case(options, outcome)).ok_or_else(|| {
            let text = format!(
                "cannot shrink seed {seed}: replaying its faults does not reproduce the failure; \
                 check its determinism with `verify`"
            );
            Error::new(exit::NONDETERMINISM, text)
        })?;
        // Safety violations and panics occur at a specific instant, which a smaller plan barely
        // moves.
        let is_instant = matches!(failure.class, Class::Safety | Class::Panic);
        trial.deadline_ns = is_instant.then_some(best.virtual_ns + GRACE_NS);
        let result = ShrinkResult {
            scenario: scenario.clone(),
            seed,
            failure,
            original: Size::of(&best),
            best,
            steps: Vec::new(),
            runs: 1,
            cut_short: false,
        };
        Ok(Shrinker { trial, result })
    }

    /// The result before any step.
    pub fn initial(&self) -> &ShrinkResult {
        &self.result
    }

    /// Searches until nothing improves, the budget is spent or `stop` returns true. `progress` receives the
    /// result after each step.
    pub fn run(
        self,
        budget: Budget,
        stop: Stop<'_>,
        progress: &mut dyn FnMut(&ShrinkResult),
    ) -> ShrinkResult {
        let Shrinker { trial, result } = self;
        let start = result.best.clone();
        let mut search = Search { trial, budget, stop, progress, result };
        let best = shrink(start, &mut search);
        ShrinkResult { best, ..search.result }
    }
}

/// Shrinks a failing seed for `time`, and returns the numbers of remaining faults and operations.
/// Returns `None` if the seed does not fail, or if its faults do not reproduce the failure.
pub fn size(
    session: &Session,
    scenario: &Arc<Scenario>,
    options: &Options,
    time: Duration,
    jobs: usize,
    stop: Stop<'_>,
) -> Option<(usize, usize)> {
    let outcome = seed::run::run(scenario, session.registry, options).ok()?;
    let failure = Failure::of(&outcome, scenario)?;
    let shrinker = Shrinker::new(session, scenario, options, &outcome, failure).ok()?;
    Some(shrinker.run(Budget::new(time, jobs), stop, &mut |_| ()).best.size())
}

/// Builds the case that replays exactly the faults that fired in a run.
fn exact_case(options: &Options, outcome: &Outcome) -> Case {
    let plan = Plan {
        drawn: Vec::new(),
        exact: outcome.fired.clone(),
        scenario: Some(outcome.scenario.clone()),
        seed: Some(outcome.seed),
        expect: None,
        ..options.plan.clone().unwrap_or_default()
    };
    Case { plan, weave: options.weave }
}

struct Search<'a> {
    trial: Trial,
    /// The remaining budget.
    budget: Budget,
    stop: Stop<'a>,
    progress: &'a mut dyn FnMut(&ShrinkResult),
    result: ShrinkResult,
}

impl Judge for Search<'_> {
    fn width(&self) -> usize {
        self.budget.jobs
    }

    fn judge(&mut self, cases: &[Case]) -> Option<Vec<Option<FailingCase>>> {
        let count = cases.len() as u64;
        if self.budget.runs < count || Instant::now() >= self.budget.until || (self.stop)() {
            self.result.cut_short = true;
            return None;
        }
        self.budget.runs -= count;
        self.result.runs += count;
        let trial = &self.trial;
        if let [case] = cases {
            return Some(vec![trial.try_case(case)]);
        }
        Some(std::thread::scope(|scope| {
            let runs: Vec<_> =
                cases.iter().map(|case| scope.spawn(move || trial.try_case(case))).collect();
            runs.into_iter().map(|run| run.join().unwrap_or_default()).collect()
        }))
    }

    fn events(&mut self, case: &Case) -> Vec<(usize, When)> {
        self.trial.triggers(case)
    }

    fn improved(&mut self, name: &'static str, best: &FailingCase) {
        self.result.best = best.clone();
        self.result.steps.push(Step { name, size: Size::of(best), runs: self.result.runs });
        (self.progress)(&self.result);
    }
}
