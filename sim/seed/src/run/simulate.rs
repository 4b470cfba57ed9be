//! Simulates a seed, and the variations of it that its verdict needs.
//!
//! Each run gets a fresh thread, because the standard library's hash keys and tokio's random state
//! are thread-local. The thread first creates the madsim runtime, which seeds the hash keys, and
//! then an idle tokio runtime, which seeds `select!` and `watch`. Nothing else on that thread
//! touches a `HashMap`.
//!
//! No state survives a run, apart from [measured costs](crate::costs). `verify` checks this by running the same seed in a different
//! environment and comparing the digests and hash canaries.

use std::hash::{BuildHasher, RandomState};
use std::panic::resume_unwind;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, OnceLock};

use hardware::draw::RandomStreams;
use host::backend::Attachment;
use madsim::runtime::Runtime;
use record::evidence::{NoteKind, TestMistake, TestMistakeKind};
use util::invariants::SelfCheck;

use super::options::{Hooks, Options};
use super::resumable::ResumableObserver;
use super::setup::{build_active_checks, build_run_setup, health_check_of, plan_faults};
use super::verdict::{self, FinishedRun};
use super::{build, exit_guard, fault_effects, isolated, tokio_rng};
use crate::cancellation::Cancellation;
use crate::check::FinalFault;
use crate::control::ControlRun;
use crate::costs::VerdictCosts;
use crate::engine::{Engine, EngineConfig};
use crate::history::{ActiveCheck, ControlResults, History, Trace};
use crate::isolation::{IsolationRequest, Isolator};
use crate::observe::RunObservers;
use crate::outcome::{Outcome, Verdict};
use crate::panics::{catch_node_panic, install_panic_hook, with_self_check};
use crate::plan::Plan;
use crate::registry::{Registry, unknown_name_error};
use crate::run::RunError;
use crate::scenario::Scenario;
use crate::shared::MadsimPlugin;
use crate::world::MadsimFsState;
use crate::{Time, executor, unsupported};

/// Takes the seed, and calls a part of its run exactly once.
type ExecutorWrapper = fn(u64, &mut dyn FnMut());

static EXECUTOR_WRAPPER: OnceLock<ExecutorWrapper> = OnceLock::new();

/// Makes `wrapper` enclose all node code of each later run in this process, on the run's thread. It
/// does not enclose the control runs of a verdict, so it may hold a lock.
pub fn wrap_executors(wrapper: ExecutorWrapper) {
    assert!(EXECUTOR_WRAPPER.set(wrapper).is_ok(), "a process has one wrapper");
}

fn call_wrapped<T>(seed: u64, executor: impl FnOnce() -> T) -> T {
    let Some(wrapper) = EXECUTOR_WRAPPER.get() else { return executor() };
    let mut executor = Some(executor);
    let mut result = None;
    wrapper(seed, &mut || result = executor.take().map(|executor| executor()));
    result.expect("the wrapper calls the executor once")
}

/// Runs a scenario with one seed. A failing run is still `Ok`.
pub fn run_seed(
    scenario: &Arc<Scenario>,
    registry: &'static Registry,
    options: &Options,
    hooks: Hooks<'_>,
) -> Result<Outcome, RunError> {
    let Hooks { observers, attachment, cancellation } = hooks;
    let new_costs = || VerdictCosts::new(scenario.costs.clone(), options.seed);
    let costs = scenario.charges_computation().then(new_costs);
    let runner = Runner { scenario, registry, cancellation, costs };
    let run = reach_verdict(&runner, options, observers, attachment)?;
    if let Some(costs) = runner.costs {
        costs.finish(&run.digest);
    }
    Ok(run)
}

/// Runs the seed, and again without faults if no client succeeded. That tells a mistake in the setup,
/// which is `vacuous`, from a system that the faults broke.
fn reach_verdict(
    runner: &Runner<'_>,
    options: &Options,
    mut observers: RunObservers,
    attachment: Option<Attachment>,
) -> Result<Outcome, RunError> {
    let is_setup = |mistake: &mut TestMistake| mistake.kind == TestMistakeKind::Setup;
    observers.observer = observers.observer.map(ResumableObserver::wrap);
    let attach = |config| EngineConfig { observers, attachment, ..config };
    let mut run = run_once(runner, options, attach)?;
    if run.has_starved_workload && run.verdict == Verdict::Pass && run.min_acks > 0 {
        // Faults excuse a workload only if it can succeed without them.
        let fault_free = Options { plan: Some(Plan::default()), branch: None, ..options.clone() };
        let reasons = run_once(runner, &fault_free, |config| config)?.untested_workloads;
        if !reasons.is_empty() {
            run.verdict = Verdict::Vacuous;
            run.undecided.extend(reasons.iter().cloned());
            run.evidence.vacuity_reasons.extend(reasons);
        }
    }
    let ends_at_first_write = !run.has_failed_setup;
    let is_tested_by_new_clients = run.served_count >= run.min_acks.max(1);
    let Some(mut mistake) = run.evidence.test_mistake.take_if(is_setup) else { return Ok(run) };
    if run.fired.iter().any(|fault| !fault.hosts.is_empty()) {
        let fault_free = Options { plan: Some(Plan::default()), branch: None, ..options.clone() };
        // One acknowledged write refutes that no client succeeds.
        let shorten = |config| EngineConfig { ends_at_first_write, ..config };
        let mut fault_free = run_once(runner, &fault_free, shorten)?;
        let Some(confirmed) = fault_free.evidence.test_mistake.take_if(is_setup) else {
            // A slow restart may take all of the load. What the new clients wrote is checked too.
            if is_tested_by_new_clients
                && run.verdict == Verdict::Vacuous
                && run.undecided.is_empty()
                && run.shown.is_empty()
            {
                run.verdict = Verdict::Pass;
            } else {
                run.undecided.push("no client succeeded under this seed's faults".to_string());
            }
            return Ok(run);
        };
        mistake = confirmed;
    }
    run.verdict = Verdict::Vacuous;
    run.class = None;
    run.violations.clear();
    // An unsupported syscall stays among the reasons: it may be the cause.
    run.undecided.retain(|why| !run.evidence.vacuity_reasons.contains(why));
    run.undecided.insert(0, mistake.text.clone());
    run.evidence.violation_operations.clear();
    run.evidence.violation_kind = None;
    run.evidence.death = None;
    run.evidence.first_failure = None;
    run.evidence.notes.retain(|note| !matches!(note.kind, NoteKind::Blocked | NoteKind::Warning));
    run.evidence.test_mistake = Some(mistake);
    Ok(run)
}

/// What all runs for one verdict have in common.
struct Runner<'a> {
    scenario: &'a Arc<Scenario>,
    registry: &'static Registry,
    cancellation: Cancellation<'a>,
    /// `None` unless computation is charged.
    costs: Option<VerdictCosts>,
}

fn run_once(
    runner: &Runner<'_>,
    options: &Options,
    configure: impl FnOnce(EngineConfig) -> EngineConfig + Clone,
) -> Result<Outcome, RunError> {
    let registry = runner.registry;
    let costs = runner.costs.clone();
    simulate(runner, options, configure, move |scenario, options, run| {
        let cancellation = Cancellation::following(run.world.env.cancel_flag.clone());
        let runner = Runner { scenario, registry, cancellation, costs };
        verdict::build_outcome(scenario, registry, options, run, |control| {
            run_control(&runner, options, control)
        })
    })
}

/// Runs a variation of the seed for its checks. It draws from the seed's own streams, and is not
/// part of the digest. If it cannot run, the checks keep their conclusions.
fn run_control(runner: &Runner<'_>, options: &Options, control: ControlRun) -> ControlResults {
    let mut variant = Options {
        plan: options.plan.clone(),
        branch: options.branch,
        plants: options.plants.clone(),
        mute: options.mute.clone(),
        weave: options.weave,
        ..Options::seed(options.seed)
    };
    let has_faults = match control {
        ControlRun::WithRenewedLoad(load) => {
            // The clients repeat their values, which the checks of the history must not see.
            let checks = runner.scenario.checks.iter().map(|check| check.word.clone());
            let health = health_check_of(runner.scenario, runner.registry).unwrap_or_default();
            variant.mute.extend(checks.filter(|name| Some(name) != health.as_ref()));
            load.has_faults
        }
        _ => matches!(control, ControlRun::WithoutNewClients | ControlRun::WithFirstStart(_)),
    };
    if !has_faults {
        let plan = variant.plan.take().unwrap_or_default();
        variant.plan =
            Some(Plan { mask: plan.mask, sky: plan.sky, load: plan.load, ..Plan::default() });
        variant.branch = None;
    }
    let configure = |mut config: EngineConfig| {
        config.is_control_run = true;
        match control {
            ControlRun::WithoutLoad => {
                config.final_fault = FinalFault::None;
                config.skips_load = true;
                config.probes_service = false;
                config.read_back_check_name.get_or_insert_default();
            }
            ControlRun::WithoutFaults => {
                config.final_fault = FinalFault::None;
                config.soak_ns = 0;
            }
            ControlRun::WithoutNewClients => config.probes_service = false,
            ControlRun::WithFirstStart(start) => config.first_start = Some(start),
            ControlRun::WithRenewedLoad(load) => {
                config.renewed_load = Some(load);
                config.probes_service = true;
            }
            ControlRun::WithFirstStartWithoutFaults(start) => {
                config.first_start = Some(start);
                config.final_fault = FinalFault::None;
            }
        }
        if !has_faults || config.first_start.is_some() {
            config.cut_off_nodes.clear();
        }
        if config.has_late_clients() {
            // Their only start comes before the read-back.
            config.read_back_check_name = None;
        }
        config
    };
    let finish = |_: &Arc<Scenario>, _: &Options, run: FinishedRun| {
        Ok(run.history.control_results(&run.world))
    };
    match simulate(runner, &variant, configure, finish) {
        // Without the control, a check might blame the user for a bug in the simulator.
        Err(RunError::SimulatorPanic(text)) => resume_unwind(Box::new(text.unwrap_or_default())),
        results => results.unwrap_or_default(),
    }
}

/// Runs a task on a copy of one host, and replies. If that run fails, the host runs the task itself.
fn run_isolated(runner: &Runner<'_>, request: IsolationRequest) {
    let options = Options { plan: Some(Plan::default()), trace: Trace::Full, ..Options::seed(0) };
    let reply = request.reply.clone();
    let configure = |config| isolated::configure(config, request);
    let finish = |_: &Arc<Scenario>, _: &Options, run| Ok(isolated::is_unremarkable(&run));
    let attempt = run_attempt(runner, &options, MadsimFsState::Disabled, configure, finish);
    _ = reply.send(matches!(attempt, Ok(Attempt::Finished(true))));
}

/// Tells the waiting thread that the run is over, however it ends.
struct EndsRequests(mpsc::Sender<Option<IsolationRequest>>);

impl Drop for EndsRequests {
    fn drop(&mut self) {
        _ = self.0.send(None);
    }
}

/// How an attempt at a seed ended. See [`MadsimFsState`].
enum Attempt<T> {
    Finished(T),
    NeedsMadsimFs { first_use_at: Time },
}

/// Runs the seed, and starts it again if it turns out to use `madsim::fs`.
fn simulate<T: Send + 'static>(
    runner: &Runner<'_>,
    options: &Options,
    configure: impl FnOnce(EngineConfig) -> EngineConfig + Clone,
    finish: impl FnOnce(&Arc<Scenario>, &Options, FinishedRun) -> Result<T, String>
    + Clone
    + Send
    + 'static,
) -> Result<T, RunError> {
    let mut madsim_fs = MadsimFsState::Disabled;
    loop {
        match run_attempt(runner, options, madsim_fs, configure.clone(), finish.clone())? {
            Attempt::Finished(result) => return Ok(result),
            Attempt::NeedsMadsimFs { first_use_at } => {
                madsim_fs = MadsimFsState::Enabled { first_use_at }
            }
        }
    }
}

/// Runs the seed on a new thread, and calls `finish` there, because the world cannot leave it.
fn run_attempt<T: Send + 'static>(
    runner: &Runner<'_>,
    options: &Options,
    madsim_fs: MadsimFsState,
    configure: impl FnOnce(EngineConfig) -> EngineConfig,
    finish: impl FnOnce(&Arc<Scenario>, &Options, FinishedRun) -> Result<T, String> + Send + 'static,
) -> Result<Attempt<T>, RunError> {
    let &Runner { scenario, registry, ref cancellation, ref costs } = runner;
    if cancellation.poll() {
        return Err(RunError::Cancelled { is_joined: true });
    }
    let streams = RandomStreams::new(options.seed);
    let boot = scenario.node_boot_fn(registry, &streams)?;
    let plan = options.plan.clone().unwrap_or_default();
    let (faults, first_branch_entry) = plan_faults(scenario, registry, options, &streams)?;
    for bug in &options.plants {
        let node = registry
            .node(&scenario.cluster.node.0)
            .expect("the node was validated with the scenario");
        if !node.plants.iter().any(|(p, _)| p == bug) {
            let unknown = unknown_name_error("injected bug", bug, node.plants.iter().map(|p| p.0));
            return Err(format!("node `{}`: {unknown}", node.word).into());
        }
    }
    let active_checks = build_active_checks(scenario, registry, &options.mute)?;
    let setup = build_run_setup(scenario, registry, boot, &faults, &plan, options)?;
    let (requests, isolation_requests) = mpsc::channel();
    let ends_requests = EndsRequests(requests.clone());
    let isolator = Some(Isolator {
        requests,
        fault_free_until: isolated::fault_free_until(&setup, &scenario.faults),
    });
    let cancel_flag = cancellation.flag.clone();
    let costs = costs.clone();
    let setup = EngineConfig { first_branch_entry, isolator, cancel_flag, ..setup };
    let cost_traces = costs.as_ref().map(VerdictCosts::traces);
    let setup = configure(EngineConfig { cost_traces, ..setup });
    install_panic_hook();
    let own_scenario = scenario.clone();
    let perturbed = options.perturbed && !registry.runs_unmodified_code(&scenario.cluster.node.0);
    let options = Options { perturbed, ..options.clone() };
    let self_check = SelfCheck::current();
    let thread = std::thread::Builder::new()
        .name(format!("seed {}", options.seed))
        .stack_size(8 << 20)
        .spawn(move || {
            let _ends_requests = ends_requests;
            let scenario = own_scenario;
            with_self_check(self_check, || {
                let mut run = run_on_this_thread(
                    &scenario,
                    &options,
                    streams,
                    setup,
                    active_checks,
                    plan,
                    madsim_fs,
                );
                // The checks would take their time to judge half a run.
                if run.world.env.cancel_flag.is_set() {
                    return Err(RunError::Cancelled { is_joined: true });
                }
                if let MadsimFsState::Requested { first_use_at } = run.world.madsim_usage.fs {
                    return Ok(Attempt::NeedsMadsimFs { first_use_at });
                }
                if let Some(why) = run.report.scenario_error {
                    return Err(why.into());
                }
                // Before `finish`, whose control runs begin as this one did.
                let trace = run.world.computation.finish(&mut run.world.env);
                if let Some((costs, trace)) = costs.zip(trace) {
                    costs.add(&trace);
                }
                Ok(Attempt::Finished(finish(&scenario, &options, run)?))
            })
        })
        .map_err(RunError::ThreadSpawn)?;
    loop {
        match cancellation.receive(&isolation_requests) {
            Ok(Some(request)) => run_isolated(runner, request),
            Ok(None) | Err(RecvTimeoutError::Disconnected) => break,
            Err(RecvTimeoutError::Timeout) => return Err(RunError::Cancelled { is_joined: false }),
        }
    }
    let finished = thread.join().map_err(|panic| {
        let text = panic.downcast_ref::<String>().map(String::as_str);
        let text = text.or_else(|| panic.downcast_ref::<&str>().copied());
        RunError::SimulatorPanic(text.map(str::to_string))
    })?;
    // A verdict that was reached meanwhile may lack a control run.
    if cancellation.flag.is_set() { Err(RunError::Cancelled { is_joined: true }) } else { finished }
}

fn run_on_this_thread(
    scenario: &Scenario,
    options: &Options,
    streams: RandomStreams,
    setup: EngineConfig,
    active_checks: Vec<ActiveCheck>,
    plan: Plan,
    madsim_fs: MadsimFsState,
) -> FinishedRun {
    let faults = setup.fault_plan.iter().map(|(entry, _)| entry.clone()).collect();
    if options.perturbed {
        // Make the thread take its hash keys from the OS before the runtime can seed them.
        let _ = RandomState::new();
    }
    host::crc::enable_checksum_cache();
    let seed = streams.schedule_seed(options.weave);
    let runtime = Runtime::with_seed_and_config(seed, madsim::Config::default());
    crate::created_nodes::exclude(|| runtime.add_simulator::<MadsimPlugin>());
    let tokio_runtime = tokio_rng::build_seeded_runtime(seed);
    let main = async {
        let before = hash_keys_fingerprint();
        let shared =
            runtime.block_on(async { *madsim::plugin::simulator::<MadsimPlugin>().shared });
        let mut world = build::build_world(scenario, options, streams, &setup, plan.sky);
        world.madsim_usage.fs = madsim_fs;
        let mut history = History::new(active_checks, world.env.hosts.len(), options.trace);
        history.target_sometimes_check = options.explore.as_ref().map(|(word, _)| word.clone());
        history.awaited_writes = setup.ends_at_first_write.then(Default::default);
        history.last_events_by_host = options.look_at.map(|_| Default::default());
        shared.install_state(world, history);
        exit_guard::install(options.seed);
        let (world, history, report) = call_wrapped(options.seed, || {
            executor::run_to_completion(&runtime, shared, Engine::new(shared, setup), seed)
        });
        (world, history, report, (before, hash_keys_fingerprint()))
    };
    // Use the handle, because the runtime's own `block_on` would never resume after a yield.
    let (mut world, history, mut report, canary) =
        tokio_runtime.handle().block_on(tokio_real::task::unconstrained(main));
    call_wrapped(options.seed, || {
        for body in world.env.scheduler.drain_futures() {
            // The run is over, so a panic in a node's `Drop` is ignored.
            let _ = catch_node_panic(|| drop(body));
        }
    });
    // An escape often leads to a panic, whose message says less about the cause.
    report.scenario_error = crate::escape::take_escape().or(report.scenario_error);
    if tokio_runtime.metrics().num_alive_tasks() > 0 {
        report.scenario_error.get_or_insert(unsupported::TOKIO_SPAWN_UNSUPPORTED.to_string());
    }
    let faults = fault_effects::with_repeated_faults(faults, &world);
    FinishedRun { plan, faults, world, history, report, canary }
}

/// Returns a fingerprint of this thread's hash keys. It depends only on the seed and on the number
/// of maps created so far.
fn hash_keys_fingerprint() -> u64 {
    RandomState::new().hash_one(0u64)
}
