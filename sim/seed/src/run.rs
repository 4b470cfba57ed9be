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
mod ledger;
mod measures;
mod options;
mod shell;
mod verdict;

use std::collections::BTreeSet;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

use host::unit::nanos;
use madsim::runtime::Runtime;

use crate::Time;
use crate::draw::Draws;
use crate::engine::{Engine, PlanLine, Setup};
use crate::evidence::{Mistake, MistakeKind};
use crate::executor;
use crate::history::{History, Watch};
use crate::observe::Audience;
use crate::outcome::{Examined, Outcome, Verdict};
use crate::panics::{contain_panics, contained};
use crate::plan::Plan;
use crate::registry::{Property, Registry, near, unknown};
use crate::scenario::{Scenario, Symptom};
use crate::shared::Plugin;
use crate::unsupported;
pub use measures::{TAX_MAX_PPM, TAX_WARN_PPM, show, tax};
pub use options::Options;

/// The prefix of the error for a bug in the simulator itself.
pub const PANICKED: &str = "the simulator itself panicked";
/// The prefix of the error when the OS cannot create the run's thread.
pub const NO_THREAD: &str = "cannot start a thread for the run";

/// Runs a scenario with one seed. A failing run is still `Ok`. `Err` means that the input is
/// invalid or that the simulator itself failed.
pub fn run(
    scenario: &Arc<Scenario>,
    registry: &'static Registry,
    options: &Options,
) -> Result<Outcome, String> {
    run_before(scenario, registry, options, Audience::default())
}

/// Like [`run`], with observers attached. They do not affect the run.
pub fn run_before(
    scenario: &Arc<Scenario>,
    registry: &'static Registry,
    options: &Options,
    audience: Audience,
) -> Result<Outcome, String> {
    examine(scenario, registry, options, audience).map(|examined| examined.outcome)
}

/// If no client succeeded, the seed is run again without faults. This distinguishes a mistake in
/// the setup, which is `vacuous`, from a system that the faults broke.
pub fn examine(
    scenario: &Arc<Scenario>,
    registry: &'static Registry,
    options: &Options,
    audience: Audience,
) -> Result<Examined, String> {
    let is_setup = |mistake: &mut Mistake| mistake.kind == MistakeKind::Setup;
    let mut examined = run_once(scenario, registry, options, audience)?;
    let Examined { outcome, evidence } = &mut examined;
    let Some(mut mistake) = evidence.mistake.take_if(is_setup) else { return Ok(examined) };
    if outcome.fired.iter().any(|fault| !fault.hosts.is_empty()) {
        let calm = Options { plan: Some(Plan::default()), branch: None, ..options.clone() };
        let mut calm = run_once(scenario, registry, &calm, Audience::default())?;
        let Some(confirmed) = calm.evidence.mistake.take_if(is_setup) else {
            outcome.undecided.push("no client succeeded under this seed's faults".to_string());
            return Ok(examined);
        };
        mistake = confirmed;
    }
    outcome.verdict = Verdict::Vacuous;
    outcome.class = None;
    outcome.violations.clear();
    // An unsupported syscall stays among the reasons: it may be the cause.
    outcome.undecided.retain(|why| !evidence.gaps.contains(why));
    outcome.undecided.insert(0, mistake.text.clone());
    evidence.operations.clear();
    evidence.mistake = Some(mistake);
    Ok(examined)
}

fn run_once(
    scenario: &Arc<Scenario>,
    registry: &'static Registry,
    options: &Options,
    audience: Audience,
) -> Result<Examined, String> {
    let draws = Draws::new(options.seed);
    let boot = scenario.boot(registry, &draws)?;
    let mut plan = match &options.plan {
        Some(plan) => plan.clone(),
        None => Plan::draw(&scenario.faults, &scenario.swarm, &draws),
    };
    let fork_from = plan.drawn.len() + plan.exact.len();
    if let Some(branch) = options.branch
        && options.plan.is_none()
    {
        let draws = draws.branch(branch.number);
        plan.drawn.extend(Plan::draw(&scenario.faults, &scenario.swarm, &draws).drawn);
    }
    for word in &options.plants {
        let node = registry
            .node(&scenario.cluster.node.0)
            .expect("the node was validated with the scenario");
        if !node.plants.iter().any(|(p, _)| p == word) {
            let unknown = unknown("injected bug", word, node.plants.iter().map(|p| p.0));
            return Err(format!("node `{}`: {unknown}", node.word));
        }
    }
    let watches = watches(scenario, registry, &options.mute)?;
    let setup = setup(scenario, registry, boot, (&plan, fork_from), options, audience)?;
    contain_panics();
    let scenario = scenario.clone();
    let options = options.clone();
    let thread = std::thread::Builder::new()
        .name(format!("seed {}", options.seed))
        .stack_size(8 << 20)
        .spawn(move || on_thread(&scenario, &options, draws, setup, watches, plan))
        .map_err(|e| format!("{NO_THREAD}: {e}"))?;
    thread.join().map_err(|panic| {
        let text = panic.downcast_ref::<String>().map(String::as_str);
        let text = text.or_else(|| panic.downcast_ref::<&str>().copied());
        text.map_or(PANICKED.to_string(), |text| format!("{PANICKED}: {text}"))
    })?
}

fn watches(
    scenario: &Scenario,
    registry: &Registry,
    mute: &[String],
) -> Result<Vec<Watch>, String> {
    for word in mute {
        if registry.check(word).is_none() {
            let hint = near(word, registry.checks.iter().map(|c| c.word));
            return Err(format!("cannot mute unknown check `{word}`{hint}"));
        }
    }
    let expected = |word: &str| {
        let symptoms = scenario.shows.iter().flat_map(|s| &s.symptoms);
        symptoms.into_iter().any(|(_, s)| *s == Symptom::Violates(word.to_string()))
    };
    let named = scenario.checks.iter().map(|c| (c.word.as_str(), c.argument.as_deref(), &*c.text));
    let measures = registry.checks.iter().filter(|c| c.claim == Property::Measures);
    let all = named.chain(measures.map(|c| (c.word, None, c.word)));
    let settings = scenario.check_settings();
    let watch = |(word, argument, text): (&str, Option<&str>, &str)| {
        let known = registry.check(word).expect("the check was validated with the scenario");
        let mut check = (known.make)(argument)?;
        check.configure(&settings)?;
        Ok(Watch::new((text.to_string(), word.to_string()), known.claim, expected(word), check))
    };
    all.filter(|(word, ..)| !mute.iter().any(|m| m == word)).map(watch).collect()
}

fn setup(
    scenario: &Scenario,
    registry: &'static Registry,
    boot: crate::registry::Boot,
    (plan, fork_from): (&Plan, usize),
    options: &Options,
    audience: Audience,
) -> Result<Setup, String> {
    let mut lines = Vec::new();
    for drawn in &plan.drawn {
        let fault = make_fault(registry, &drawn.kind, &drawn.params)?;
        lines.push((PlanLine::Drawn(drawn.clone()), fault));
    }
    for fired in &plan.exact {
        let fault = make_fault(registry, &fired.kind, &fired.params)?;
        lines.push((PlanLine::Exact(fired.clone()), fault));
    }
    let mut loads = Vec::new();
    let mut before = BTreeSet::new();
    for workload in &scenario.workloads {
        let load = workload.start();
        let first = loads.len() as u64;
        for _ in 0..workload.clients() {
            before.extend(workload.comes_before().then_some(loads.len()));
            loads.push((load.clone(), first));
        }
    }
    let node =
        registry.node(&scenario.cluster.node.0).expect("the node was validated with the scenario");
    let mut config = scenario.config.clone();
    config.extend(scenario.drawn_config(&Draws::new(options.seed)));
    Ok(Setup {
        boot,
        remake: Box::new(move |changes| node.changed(&config, changes)),
        loads,
        before,
        lines,
        boot_ns: nanos(scenario.head.boot),
        duration_ns: load_ns(scenario, options.seed).min(plan.load.unwrap_or(Time::MAX)),
        recovery_ns: nanos(scenario.head.recovery),
        settle_ns: nanos(scenario.head.settle),
        reads_back: reads_back(scenario, registry)?,
        final_fault: scenario.check_settings().final_fault,
        mask: Arc::new(plan.mask.clone()),
        polls_max: scenario.limits.polls,
        bytes_max: scenario.limits.memory.0,
        until: options.until,
        fork: options.branch,
        fork_from,
        look_at: options.look_at,
        audience,
    })
}

/// Returns the maximum duration of the load phase for this seed: `duration`, lengthened by
/// `duration_jitter`.
fn load_ns(scenario: &Scenario, seed: u64) -> Time {
    let duration_ns = nanos(scenario.head.duration);
    let most_ns = duration_ns / 1_000_000 * u64::from(scenario.duration_jitter().0);
    duration_ns + Draws::new(seed).stream("duration jitter", 0, 0).between(0, most_ns)
}

/// Returns the first check of the scenario that needs the final fault and the read-back phase, if
/// any. Muting the check does not remove those phases.
fn reads_back(scenario: &Scenario, registry: &Registry) -> Result<Option<String>, String> {
    for named in &scenario.checks {
        let known = registry.check(&named.word).expect("the check was validated with the scenario");
        if (known.make)(named.argument.as_deref())?.reads_back() {
            return Ok(Some(named.word.clone()));
        }
    }
    Ok(None)
}

fn make_fault(
    registry: &Registry,
    kind: &str,
    params: &crate::registry::Params,
) -> Result<Arc<dyn crate::fault::Fault>, String> {
    let word = registry.fault(kind).ok_or_else(|| format!("unknown fault `{kind}`"))?;
    word.make(params).map_err(|(key, why)| format!("{kind}.{key}: {why}"))
}

fn on_thread(
    scenario: &Scenario,
    options: &Options,
    draws: Draws,
    setup: Setup,
    watches: Vec<Watch>,
    plan: Plan,
) -> Result<Examined, String> {
    if options.perturbed {
        // Make the thread take its hash keys from the OS before the runtime can seed them.
        let _ = RandomState::new();
    }
    host::crc::remember();
    let seed = draws.schedule_seed(options.weave);
    let runtime = Runtime::with_seed_and_config(seed, madsim::Config::default());
    runtime.add_simulator::<Plugin>();
    let shell = shell::build(seed);
    let main = async {
        let before = canary();
        let shared = runtime.block_on(async { *madsim::plugin::simulator::<Plugin>().shared });
        let world = build::build(scenario, options, draws, &setup, plan.sky);
        let mut history = History::new(watches, world.env.hosts.len(), options.trace);
        history.reach = options.explore.as_ref().map(|(word, _)| word.clone());
        history.said = options.look_at.map(|_| Default::default());
        shared.install(world, history);
        let (world, history, report) =
            executor::run(&runtime, shared, Engine::new(shared, setup), seed);
        (world, history, report, (before, canary()))
    };
    // Use the handle, because the runtime's own `block_on` would never resume after a yield.
    let (mut world, history, report, canary) =
        shell.handle().block_on(tokio_real::task::unconstrained(main));
    for body in world.env.scheduler.drain_bodies() {
        // The run is over, so a panic in a node's `Drop` is ignored.
        let _ = contained(|| drop(body));
    }
    if let Some(why) = report.misfit {
        return Err(why);
    }
    if shell.metrics().num_alive_tasks() > 0 {
        return Err(unsupported::TOKIO_SPAWN.to_string());
    }
    let plan = ledger::with_strikes(plan, &world);
    verdict::judge(scenario, options, plan, (world, history, report), canary)
}

/// Returns a fingerprint of this thread's hash keys. It depends only on the seed and on the number
/// of maps created so far.
fn canary() -> u64 {
    RandomState::new().hash_one(0u64)
}

/// Leaks a registry to get the `'static` reference that runs on several threads need.
pub fn leak(registry: Registry) -> &'static Registry {
    Box::leak(Box::new(registry))
}
