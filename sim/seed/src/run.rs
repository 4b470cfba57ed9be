//! Runs one scenario with one seed and returns its outcome.
//!
//! Each run gets a fresh thread, because the standard library's hash keys and tokio's random state
//! are thread-local. The thread first creates the madsim runtime, which seeds the hash keys, and
//! then an idle tokio runtime, which seeds `select!` and `watch`. Nothing else on that thread
//! touches a `HashMap`.
//!
//! No state survives a run. `verify` checks this by running the same seed in a different
//! environment and comparing the digests and hash canaries.

mod build;
mod fault_effects;
mod metrics;
mod options;
mod tokio_rng;
mod verdict;

use std::hash::{BuildHasher, RandomState};
use std::panic::resume_unwind;
use std::sync::Arc;

use host::backend::Attachment;
use host::internal::invariants::SelfCheck;
use host::unit::nanos;
use madsim::runtime::Runtime;

use crate::Time;
use crate::check::FinalFault;
use crate::draw::RandomStreams;
use crate::engine::{Engine, EngineConfig, FaultPlanEntry};
use crate::evidence::{NoteKind, TestMistake, TestMistakeKind};
use crate::executor;
use crate::history::{ActiveCheck, ControlResults, History};
pub use crate::internal::run_error::{SIMULATOR_PANIC_PREFIX, THREAD_SPAWN_ERROR_PREFIX};
use crate::internal::{ControlRun, RunError};
use crate::observe::RunObservers;
use crate::outcome::{Outcome, OutcomeWithEvidence, Verdict};
use crate::panics::{catch_node_panic, install_panic_hook, with_self_check};
use crate::plan::{DrawnFault, Plan, Timing, draw_faults};
use crate::registry::{PropertyKind, Registry, did_you_mean, unknown_name_error};
use crate::scenario::{Details, Scenario, Symptom};
use crate::shared::MadsimPlugin;
use crate::unsupported;
pub use metrics::{
    POLL_OVERHEAD_MAX_PPM, POLL_OVERHEAD_WARN_PPM, format_metric, poll_overhead_ppm,
};
pub use options::Options;
use verdict::FinishedRun;

/// Runs a scenario with one seed. A failing run is still `Ok`. `Err` means that the input is
/// invalid or that the simulator itself failed.
pub fn run(
    scenario: &Arc<Scenario>,
    registry: &'static Registry,
    options: &Options,
) -> Result<Outcome, String> {
    run_observed(scenario, registry, options, RunObservers::default())
}

/// Like [`run`], with observers attached. They do not affect the run.
pub fn run_observed(
    scenario: &Arc<Scenario>,
    registry: &'static Registry,
    options: &Options,
    observers: RunObservers,
) -> Result<Outcome, String> {
    run_with_evidence(scenario, registry, options, observers).map(|run| run.outcome)
}

/// If no client succeeded, the seed is run again without faults. This distinguishes a mistake in
/// the setup, which is `vacuous`, from a system that the faults broke.
pub fn run_with_evidence(
    scenario: &Arc<Scenario>,
    registry: &'static Registry,
    options: &Options,
    observers: RunObservers,
) -> Result<OutcomeWithEvidence, String> {
    run_with_attachment(scenario, registry, options, observers, None)
}

/// Like [`run_with_evidence`], with a value that hosts get from [`host::Host::attachment`].
pub fn run_with_attachment(
    scenario: &Arc<Scenario>,
    registry: &'static Registry,
    options: &Options,
    observers: RunObservers,
    attachment: Option<Attachment>,
) -> Result<OutcomeWithEvidence, String> {
    try_run(scenario, registry, options, observers, attachment).map_err(|error| error.to_string())
}

/// Like [`run_with_attachment`], with a typed error. It is internal, like [`RunError`].
#[doc(hidden)]
pub fn try_run(
    scenario: &Arc<Scenario>,
    registry: &'static Registry,
    options: &Options,
    observers: RunObservers,
    attachment: Option<Attachment>,
) -> Result<OutcomeWithEvidence, RunError> {
    let is_setup = |mistake: &mut TestMistake| mistake.kind == TestMistakeKind::Setup;
    let mut run = run_once(scenario, registry, options, observers, attachment)?;
    let OutcomeWithEvidence { outcome, evidence } = &mut run;
    let Some(mut mistake) = evidence.test_mistake.take_if(is_setup) else { return Ok(run) };
    if outcome.fired.iter().any(|fault| !fault.hosts.is_empty()) {
        let fault_free = Options { plan: Some(Plan::default()), branch: None, ..options.clone() };
        let mut fault_free =
            run_once(scenario, registry, &fault_free, RunObservers::default(), None)?;
        let Some(confirmed) = fault_free.evidence.test_mistake.take_if(is_setup) else {
            outcome.undecided.push("no client succeeded under this seed's faults".to_string());
            return Ok(run);
        };
        mistake = confirmed;
    }
    outcome.verdict = Verdict::Vacuous;
    outcome.class = None;
    outcome.violations.clear();
    // An unsupported syscall stays among the reasons: it may be the cause.
    outcome.undecided.retain(|why| !evidence.vacuity_reasons.contains(why));
    outcome.undecided.insert(0, mistake.text.clone());
    evidence.violation_operations.clear();
    evidence.violation_kind = None;
    evidence.notes.retain(|note| !matches!(note.kind, NoteKind::Blocked | NoteKind::Warning));
    evidence.test_mistake = Some(mistake);
    Ok(run)
}

fn run_once(
    scenario: &Arc<Scenario>,
    registry: &'static Registry,
    options: &Options,
    observers: RunObservers,
    attachment: Option<Attachment>,
) -> Result<OutcomeWithEvidence, RunError> {
    let configure = |config| EngineConfig { observers, attachment, ..config };
    simulate(scenario, registry, options, configure, move |scenario, options, run| {
        let run_control = |control| run_control(scenario, registry, options, control);
        verdict::build_outcome(scenario, options, run, run_control)
    })
}

/// Runs a variation of the seed for its checks. It draws from the seed's own streams, and is not
/// part of the digest. If it cannot run, the checks keep their conclusions.
fn run_control(
    scenario: &Arc<Scenario>,
    registry: &'static Registry,
    options: &Options,
    control: ControlRun,
) -> ControlResults {
    let mut variant = Options {
        plan: options.plan.clone(),
        branch: options.branch,
        plants: options.plants.clone(),
        mute: options.mute.clone(),
        weave: options.weave,
        ..Options::seed(options.seed)
    };
    if control != ControlRun::WithoutNewClients {
        let plan = variant.plan.take().unwrap_or_default();
        variant.plan = Some(Plan { drawn: Vec::new(), exact: Vec::new(), branch: None, ..plan });
        variant.branch = None;
    }
    let configure = |mut config: EngineConfig| {
        match control {
            ControlRun::WithoutLoad => {
                config.final_fault = FinalFault::None;
                config.skips_load = true;
                config.probes_service = false;
                config.read_back_check_name.get_or_insert_default();
            }
            ControlRun::WithoutFaults => config.final_fault = FinalFault::None,
            ControlRun::WithoutNewClients => config.probes_service = false,
        }
        config
    };
    let finish = |_: &Arc<Scenario>, _: &Options, run: FinishedRun| {
        Ok(run.history.control_results(&run.world))
    };
    match simulate(scenario, registry, &variant, configure, finish) {
        // Without the control, a check might blame the user for a bug in the simulator.
        Err(RunError::SimulatorPanic(text)) => resume_unwind(Box::new(text.unwrap_or_default())),
        results => results.unwrap_or_default(),
    }
}

/// Runs the seed on a new thread, and calls `finish` there, because the world cannot leave it.
fn simulate<T: Send + 'static>(
    scenario: &Arc<Scenario>,
    registry: &'static Registry,
    options: &Options,
    configure: impl FnOnce(EngineConfig) -> EngineConfig,
    finish: impl FnOnce(&Arc<Scenario>, &Options, FinishedRun) -> Result<T, String> + Send + 'static,
) -> Result<T, RunError> {
    let streams = RandomStreams::new(options.seed);
    let boot = scenario.node_boot_fn(registry, &streams)?;
    let details = scenario.details();
    let plan = options.plan.clone().unwrap_or_default();
    let (faults, first_branch_entry) = plan_faults(scenario, &details, options, &streams);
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
    let setup = build_run_setup(scenario, &details, registry, boot, &faults, &plan, options)?;
    let setup = configure(EngineConfig { first_branch_entry, ..setup });
    install_panic_hook();
    let scenario = scenario.clone();
    let options = options.clone();
    let self_check = SelfCheck::current();
    let thread = std::thread::Builder::new()
        .name(format!("seed {}", options.seed))
        .stack_size(8 << 20)
        .spawn(move || {
            with_self_check(self_check, || {
                let run =
                    run_on_this_thread(&scenario, &options, streams, setup, active_checks, plan)?;
                finish(&scenario, &options, run)
            })
        })
        .map_err(RunError::ThreadSpawn)?;
    let finished = thread.join().map_err(|panic| {
        let text = panic.downcast_ref::<String>().map(String::as_str);
        let text = text.or_else(|| panic.downcast_ref::<&str>().copied());
        RunError::SimulatorPanic(text.map(str::to_string))
    })?;
    finished.map_err(RunError::InvalidInput)
}

/// Returns the faults of the run, and the index of the first one that belongs to its branch.
fn plan_faults(
    scenario: &Scenario,
    details: &Details,
    options: &Options,
    streams: &RandomStreams,
) -> (Vec<FaultPlanEntry>, usize) {
    let entries = &details.faults;
    let Some(plan) = &options.plan else {
        let mut drawn = draw_faults(entries, &scenario.swarm, streams);
        let first_branch_entry = drawn.len();
        if let Some(branch) = options.branch {
            drawn.extend(draw_faults(entries, &scenario.swarm, &streams.branch(branch.number)));
        }
        return (drawn.into_iter().map(FaultPlanEntry::Sampled).collect(), first_branch_entry);
    };
    let drawn =
        plan.drawn.iter().map(|it| FaultPlanEntry::Sampled(DrawnFault::from_released(it, entries)));
    let exact = plan.exact.iter().map(|fired| {
        let timing = fired.when.as_ref().map(|when| Timing::from_released(when, entries));
        FaultPlanEntry::Replayed(fired.clone(), timing)
    });
    (drawn.chain(exact).collect(), plan.drawn.len() + plan.exact.len())
}

fn build_active_checks(
    scenario: &Scenario,
    registry: &Registry,
    mute: &[String],
) -> Result<Vec<ActiveCheck>, String> {
    for name in mute {
        if registry.check(name).is_none() {
            let hint = did_you_mean(name, registry.checks.iter().map(|c| c.word));
            return Err(format!("cannot mute unknown check `{name}`{hint}"));
        }
    }
    let expected = |name: &str| {
        let symptoms = scenario.shows.iter().flat_map(|s| &s.symptoms);
        symptoms.into_iter().any(|(_, s)| *s == Symptom::Violates(name.to_string()))
    };
    let named = scenario.checks.iter().map(|c| (c.word.as_str(), c.argument.as_deref(), &*c.text));
    let metric_checks = registry.checks.iter().filter(|c| c.claim == PropertyKind::Measures);
    let all = named.chain(metric_checks.map(|c| (c.word, None, c.word)));
    let settings = scenario.settings_for_checks();
    let watch = |(name, argument, text): (&str, Option<&str>, &str)| {
        let definition = registry.check(name).expect("the check was validated with the scenario");
        let mut check = (definition.make)(argument)?;
        check.configure(&settings)?;
        Ok(ActiveCheck::new(
            (text.to_string(), name.to_string()),
            definition.claim,
            expected(name),
            check,
        ))
    };
    all.filter(|(name, ..)| !mute.iter().any(|m| m == name)).map(watch).collect()
}

fn build_run_setup(
    scenario: &Scenario,
    details: &Details,
    registry: &'static Registry,
    boot_node: crate::registry::BootFn,
    faults: &[FaultPlanEntry],
    plan: &Plan,
    options: &Options,
) -> Result<EngineConfig, String> {
    let with_action = |entry: &FaultPlanEntry| Ok((entry.clone(), make_fault(registry, entry)?));
    let fault_plan = faults.iter().map(with_action).collect::<Result<_, String>>()?;
    let mut loads = Vec::new();
    let mut prepare_rounds = Vec::new();
    let mut preload_clients = Vec::new();
    for workload in &scenario.workloads {
        let load = workload.start();
        let first = loads.len() as u64;
        loads.extend((0..workload.clients()).map(|_| (load.clone(), first)));
        let clients = first as usize..loads.len();
        if workload.is_setup() {
            prepare_rounds.push(clients.collect());
        } else if workload.comes_before() {
            preload_clients.extend(clients);
        }
    }
    prepare_rounds.extend(Some(preload_clients).filter(|clients| !clients.is_empty()));
    let node =
        registry.node(&scenario.cluster.node.0).expect("the node was validated with the scenario");
    let config = scenario.config_of_seed(&RandomStreams::new(options.seed));
    Ok(EngineConfig {
        readiness_conditions: details.names.readiness_conditions(
            node,
            &config,
            scenario.cluster.hosts,
        ),
        boot_node,
        boot_fn_for_settings: Box::new(move |changes| node.make_with_overrides(&config, changes)),
        client_workloads: loads,
        prepare_rounds,
        fault_plan,
        boot_phase_ns: nanos(scenario.head.boot),
        load_phase_ns: load_phase_ns(scenario, details, options.seed)
            .min(plan.load.unwrap_or(Time::MAX)),
        recovery_phase_ns: nanos(scenario.head.recovery),
        settle_phase_ns: nanos(scenario.head.settle),
        read_back_check_name: find_check(scenario, registry, |check| check.reads_back())?,
        probes_service: find_check(scenario, registry, |check| check.probes_service())?.is_some(),
        skips_load: false,
        final_fault: scenario.settings_for_checks().final_fault,
        operation_mask: Arc::new(plan.mask.clone()),
        polls_max: scenario.limits.polls,
        memory_bytes_max: scenario.limits.memory.0,
        stop_at: options.until,
        branch: options.branch,
        first_branch_entry: faults.len(),
        world_snapshot_at: options.look_at,
        observers: RunObservers::default(),
        attachment: None,
    })
}

/// Returns the maximum duration of the load phase for this seed: `duration`, lengthened by
/// `duration_jitter`.
fn load_phase_ns(scenario: &Scenario, details: &Details, seed: u64) -> Time {
    let duration_ns = nanos(scenario.head.duration);
    let max_jitter_ns =
        duration_ns / 1_000_000 * u64::from(details.keys.top_level.duration_jitter.0);
    duration_ns + RandomStreams::new(seed).stream("duration jitter", 0, 0).between(0, max_jitter_ns)
}

/// Returns the first check of the scenario that needs certain phases, if any. Muting the check does
/// not remove those phases.
fn find_check(
    scenario: &Scenario,
    registry: &Registry,
    needs_phases: fn(&dyn crate::check::Check) -> bool,
) -> Result<Option<String>, String> {
    for named in &scenario.checks {
        let definition =
            registry.check(&named.word).expect("the check was validated with the scenario");
        if needs_phases(&*(definition.make)(named.argument.as_deref())?) {
            return Ok(Some(named.word.clone()));
        }
    }
    Ok(None)
}

fn make_fault(
    registry: &Registry,
    entry: &FaultPlanEntry,
) -> Result<Arc<dyn crate::fault::Fault>, String> {
    let (kind, params) = entry.kind_and_params();
    let definition = registry.fault(kind).ok_or_else(|| format!("unknown fault `{kind}`"))?;
    definition.make(params).map_err(|(key, why)| format!("{kind}.{key}: {why}"))
}

fn run_on_this_thread(
    scenario: &Scenario,
    options: &Options,
    streams: RandomStreams,
    setup: EngineConfig,
    active_checks: Vec<ActiveCheck>,
    plan: Plan,
) -> Result<FinishedRun, String> {
    let faults = setup.fault_plan.iter().map(|(entry, _)| entry.clone()).collect();
    if options.perturbed {
        // Make the thread take its hash keys from the OS before the runtime can seed them.
        let _ = RandomState::new();
    }
    host::crc::enable_checksum_cache();
    let seed = streams.schedule_seed(options.weave);
    let runtime = Runtime::with_seed_and_config(seed, madsim::Config::default());
    runtime.add_simulator::<MadsimPlugin>();
    let tokio_runtime = tokio_rng::build_seeded_runtime(seed);
    let main = async {
        let before = hash_keys_fingerprint();
        let shared =
            runtime.block_on(async { *madsim::plugin::simulator::<MadsimPlugin>().shared });
        let world = build::build_world(scenario, options, streams, &setup, plan.sky);
        let mut history = History::new(active_checks, world.env.hosts.len(), options.trace);
        history.target_sometimes_check = options.explore.as_ref().map(|(word, _)| word.clone());
        history.last_events_by_host = options.look_at.map(|_| Default::default());
        shared.install_state(world, history);
        let (world, history, report) =
            executor::run_to_completion(&runtime, shared, Engine::new(shared, setup), seed);
        (world, history, report, (before, hash_keys_fingerprint()))
    };
    // Use the handle, because the runtime's own `block_on` would never resume after a yield.
    let (mut world, history, report, canary) =
        tokio_runtime.handle().block_on(tokio_real::task::unconstrained(main));
    for body in world.env.scheduler.drain_futures() {
        // The run is over, so a panic in a node's `Drop` is ignored.
        let _ = catch_node_panic(|| drop(body));
    }
    if let Some(why) = report.scenario_error {
        return Err(why);
    }
    if tokio_runtime.metrics().num_alive_tasks() > 0 {
        return Err(unsupported::TOKIO_SPAWN_UNSUPPORTED.to_string());
    }
    let faults = fault_effects::with_repeated_faults(faults, &world);
    Ok(FinishedRun { plan, faults, world, history, report, canary })
}

/// Returns a fingerprint of this thread's hash keys. It depends only on the seed and on the number
/// of maps created so far.
fn hash_keys_fingerprint() -> u64 {
    RandomState::new().hash_one(0u64)
}

/// Leaks a registry to get the `'static` reference that runs on several threads need.
pub fn leak(registry: Registry) -> &'static Registry {
    Box::leak(Box::new(registry))
}

#[cfg(not(without_compat))]
#[doc(hidden)]
pub use crate::compat::run::*;
