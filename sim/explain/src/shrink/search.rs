//! Shrinks a failing seed: runs the strategy's candidates on threads, within a budget.

use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};

use hardware::files::SurvivorsByHost;
use runner::error::Error;
use runner::external_programs::{has_external_programs, has_images};
use runner::parallel::{ShouldStopFn, parallel_map};
use runner::session::Session;
use seed::cancellation::Cancellation;
use seed::outcome::{FailureClass, Outcome, exit};
use seed::plan::anchors::Anchors;
use seed::plan::{ClientOpId, ExpectedOutcome, Plan, Timing};
use seed::run::{Hooks, Options, run_seed};
use seed::scenario::Scenario;

use super::clients::ClientActivity;
use super::strategy::{FailingCase, FailureIdentity, ShrinkCase, ShrinkJudge, shrink};
use super::trial::CandidateRunner;

/// How much later than the original a candidate may fail.
const FAILURE_TIME_SLACK_NS: u64 = 500_000_000;

/// The limits of a search.
#[derive(Clone, Copy, Debug)]
pub struct ShrinkBudget {
    /// When the search ends, and cancels the candidates that are running.
    pub deadline: Instant,
    /// The maximum number of candidates.
    pub runs_max: u64,
    /// The number of candidates to run concurrently.
    pub jobs: usize,
}

impl ShrinkBudget {
    /// Creates a budget of `time` from now on `jobs` threads, with no limit on the number of
    /// candidates.
    pub fn new(time: Duration, jobs: usize) -> ShrinkBudget {
        ShrinkBudget { deadline: Instant::now() + time, runs_max: u64::MAX, jobs }
    }
}

/// The size of a failing run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FailingRunSize {
    /// The number of faults in the plan.
    pub faults: usize,
    /// The number of client operations.
    pub ops: usize,
    /// Virtual time at the end of the run.
    pub virtual_ns: u64,
}

impl FailingRunSize {
    /// The size of this run.
    pub fn of(seen: &FailingCase) -> FailingRunSize {
        let (faults, ops) = seen.size();
        FailingRunSize { faults, ops, virtual_ns: seen.virtual_ns }
    }
}

/// A step of the strategy that made the plan smaller.
#[derive(Clone, Copy, Debug)]
pub struct ShrinkStep {
    /// The step's name, such as "fewer faults".
    pub name: &'static str,
    /// The size of the failing run after this step.
    pub size_after: FailingRunSize,
    /// The number of runs since the search began.
    pub runs_so_far: u64,
}

/// The intermediate or final result of shrinking a seed.
#[derive(Clone)]
pub struct ShrinkResult {
    /// The scenario.
    pub scenario: Arc<Scenario>,
    /// The seed.
    pub seed: u64,
    /// The failure that the seed and every accepted candidate produce.
    pub failure: FailureIdentity,
    /// The size before shrinking.
    pub original_size: FailingRunSize,
    /// The smallest failing case found.
    pub smallest_case: FailingCase,
    /// The clients that issue operations in the smallest case.
    pub clients: Vec<ClientActivity>,
    /// The steps that made the plan smaller.
    pub steps: Vec<ShrinkStep>,
    /// The number of runs, including the replay of the original.
    pub runs: u64,
    /// Whether the budget ran out, or the search was stopped, before the strategy had finished.
    pub stopped_early: bool,
    /// What survived the final power loss of the smallest case.
    pub(crate) final_loss: SurvivorsByHost,
    pub anchors: Option<Anchors>,
}

impl ShrinkResult {
    /// The fault that follows the plan, before the clients read back.
    pub fn final_fault(&self) -> seed::check::FinalFault {
        seed::run::setup::final_fault_of(&self.scenario, self.seed)
    }

    /// The plan of the smallest case, with what survived its final power loss.
    pub fn plan(&self, expect: ExpectedOutcome) -> Plan {
        Plan {
            expect: Some(expect),
            final_loss: self.final_loss.clone(),
            anchors: self.anchors.clone(),
            ..self.smallest_case.case.plan.clone()
        }
    }

    /// The plan and the options that replay the smallest case, which was shrunk under `options`.
    pub(crate) fn smallest_run(&self, options: &Options) -> (Plan, Options) {
        let plan = self.plan(ExpectedOutcome {
            check: self.failure.check.clone(),
            class: self.failure.class.word().to_string(),
            ..ExpectedOutcome::default()
        });
        (plan, Options { weave: self.smallest_case.case.weave, ..options.clone() })
    }
}

/// A failing seed whose faults, replayed as an exact plan, reproduce the failure.
pub struct Shrinker {
    runner: CandidateRunner,
    initial_result: ShrinkResult,
}

impl Shrinker {
    /// Replays the faults of `outcome`, a run under `options` that ended in `failure`. It is an
    /// error if they do not reproduce the failure.
    pub fn new(
        session: &Session,
        scenario: &Arc<Scenario>,
        options: &Options,
        outcome: &Outcome,
        failure: FailureIdentity,
    ) -> Result<Shrinker, Error> {
        let seed = options.seed;
        let mut runner = CandidateRunner {
            scenario: scenario.clone(),
            registry: session.registry,
            base_options: Options { plan: None, ..options.clone() },
            expected_failure: failure.clone(),
            expected_program_failure: OnceLock::new(),
            original_verdict: outcome.verdict,
            deadline_ns: None,
            has_programs: has_external_programs(scenario)
                || session.registry.runs_unmodified_code(&scenario.cluster.node.0),
            observations: Mutex::default(),
        };
        let replay = exact_replay_case(options, outcome);
        let smallest_case = runner.reproduce_failure(&replay, Cancellation::default()).ok_or_else(|| {
            let text = format!(
                "cannot shrink seed {seed}: replaying its faults does not reproduce the failure; \
                 check its determinism with `verify`"
            );
            Error::new(exit::NONDETERMINISM, text)
        })?;
        // Safety violations and panics occur at a specific instant, which a smaller plan barely
        // moves.
        let is_instant = matches!(failure.class, FailureClass::Safety | FailureClass::Panic);
        runner.deadline_ns = is_instant.then_some(smallest_case.virtual_ns + FAILURE_TIME_SLACK_NS);
        let initial_result = ShrinkResult {
            scenario: scenario.clone(),
            seed,
            failure,
            original_size: FailingRunSize::of(&smallest_case),
            clients: runner.client_activity(&smallest_case),
            final_loss: runner.final_loss(&smallest_case),
            anchors: None,
            smallest_case,
            steps: Vec::new(),
            runs: 1,
            stopped_early: false,
        };
        Ok(Shrinker { runner, initial_result })
    }

    /// The result before any step.
    pub fn initial_result(&self) -> &ShrinkResult {
        &self.initial_result
    }

    /// Searches until nothing improves, the budget is spent or `stop` returns true. `progress`
    /// receives the result after each step.
    pub fn run(
        self,
        budget: ShrinkBudget,
        stop: ShouldStopFn<'_>,
        progress: &mut dyn FnMut(&ShrinkResult),
    ) -> ShrinkResult {
        let Shrinker { runner, initial_result: result } = self;
        let start = result.smallest_case.clone();
        let mut judge = BudgetedShrinkJudge {
            runner,
            budget,
            should_stop: stop,
            on_progress: progress,
            result_so_far: result,
        };
        let smallest_case = shrink(start, &mut judge);
        let clients = judge.runner.client_activity(&smallest_case);
        let final_loss = judge.runner.final_loss(&smallest_case);
        ShrinkResult { smallest_case, clients, final_loss, ..judge.result_so_far }
    }
}

/// Shrinks a failing seed for `time`, and returns the numbers of remaining faults and operations.
/// Returns `None` if the seed does not fail, or if its faults do not reproduce the failure.
pub fn shrink_and_count(
    session: &Session,
    scenario: &Arc<Scenario>,
    options: &Options,
    time: Duration,
    jobs: usize,
    stop: ShouldStopFn<'_>,
) -> Option<(usize, usize)> {
    let outcome = run_seed(scenario, session.registry, options, Hooks::default()).ok()?;
    let failure = FailureIdentity::of(&outcome, scenario)?;
    let shrinker = Shrinker::new(session, scenario, options, &outcome, failure).ok()?;
    Some(shrinker.run(ShrinkBudget::new(time, jobs), stop, &mut |_| ()).smallest_case.size())
}

/// Builds the case that replays exactly the faults that fired in a run.
fn exact_replay_case(options: &Options, outcome: &Outcome) -> ShrinkCase {
    let plan = Plan {
        drawn: Vec::new(),
        exact: outcome.fired.clone(),
        scenario: Some(outcome.scenario.clone()),
        seed: Some(outcome.seed),
        expect: None,
        anchors: None,
        branch: options.branch,
        ..options.plan.clone().unwrap_or_default()
    };
    ShrinkCase { plan, weave: options.weave }
}

struct BudgetedShrinkJudge<'a> {
    runner: CandidateRunner,
    /// The remaining budget.
    budget: ShrinkBudget,
    should_stop: ShouldStopFn<'a>,
    on_progress: &'a mut dyn FnMut(&ShrinkResult),
    result_so_far: ShrinkResult,
}

impl ShrinkJudge for BudgetedShrinkJudge<'_> {
    fn width(&self) -> usize {
        self.budget.jobs
    }

    fn judge(&mut self, cases: &[ShrinkCase]) -> Option<Vec<Option<FailingCase>>> {
        let count = cases.len() as u64;
        let BudgetedShrinkJudge { runner, budget, should_stop, result_so_far, .. } = self;
        let deadline = budget.deadline;
        let is_over = || Instant::now() >= deadline || should_stop();
        let mut results = None;
        if budget.runs_max >= count && !is_over() {
            budget.runs_max -= count;
            result_so_far.runs += count;
            let run = |i: usize| runner.reproduce_failure(&cases[i], Cancellation::when(&is_over));
            let outcomes = parallel_map(cases.len(), cases.len(), run);
            // A cancelled candidate must not count as one that passes.
            results = (!is_over()).then_some(outcomes);
        }
        result_so_far.stopped_early |= results.is_none();
        results
    }

    fn events(&mut self, case: &ShrinkCase) -> Vec<(usize, Timing)> {
        self.runner.infer_event_triggers(case)
    }

    fn improved(&mut self, name: &'static str, best: &FailingCase) {
        self.result_so_far.smallest_case = best.clone();
        self.result_so_far.clients = self.runner.client_activity(best);
        self.result_so_far.final_loss = self.runner.final_loss(best);
        self.result_so_far.steps.push(ShrinkStep {
            name,
            size_after: FailingRunSize::of(best),
            runs_so_far: self.result_so_far.runs,
        });
        (self.on_progress)(&self.result_so_far);
    }

    fn has_slow_runs(&self) -> bool {
        self.runner.has_programs
    }

    fn has_slow_starts(&self) -> bool {
        has_images(&self.runner.scenario)
    }

    fn is_skippable(&self, op: ClientOpId) -> bool {
        self.runner.is_skippable(op)
    }
}
