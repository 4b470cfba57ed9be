//! One run: a scenario and a seed become an outcome.
//!
//! Each run has a fresh thread, because the hash keys of the standard library and tokio's random state live
//! in threads. On it the madsim runtime comes first (it seeds the hash keys) and the tokio shell second (it
//! seeds `select!` and `watch`); nothing else touches a HashMap there. No state survives a run: `verify`
//! runs the same seed again in other surroundings and compares digests and hash canaries.

mod build;
mod ledger;
mod shell;
mod verdict;

use std::collections::BTreeSet;
use std::hash::{BuildHasher, RandomState};
use std::ops::Range;
use std::sync::Arc;

use host::unit;
use host::unit::nanos;
use madsim::runtime::Runtime;

use crate::Time;
use crate::branch::Branch;
use crate::check::{Measure, Unit};
use crate::draw::Draws;
use crate::engine::{Engine, PlanLine, Setup};
use crate::evidence::{Mistake, MistakeKind};
use crate::executor;
use crate::history::{History, Trace, Watch};
use crate::observe::Audience;
use crate::outcome::{Examined, Outcome, Verdict};
use crate::panics::{contain_panics, contained};
use crate::plan::{Plan, Sky};
use crate::registry::{Property, Registry, near, unknown};
use crate::scenario::{Scenario, Symptom, duration_jitter};
use crate::shared::Plugin;

/// What a poll costs the clock on average, in nanoseconds (drawn from 50 to 100).
const POLL_NS: u64 = 75;

/// The share of virtual time that so many polls took, in parts per million.
pub fn tax(polls: u64, virtual_ns: u64) -> u64 {
    polls.saturating_mul(POLL_NS * 1_000_000) / virtual_ns.max(1)
}
/// Above this share of virtual time polls distort what is measured.
pub const TAX_WARN_PPM: u64 = 10_000;
/// Above this share the run is not a claim.
pub const TAX_MAX_PPM: u64 = 30_000;

/// How to run.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// The seed.
    pub seed: u64,
    /// Another interleaving of the same tasks.
    pub weave: u64,
    /// Defects to plant.
    pub plants: Vec<String>,
    /// Checks to leave out.
    pub mute: Vec<String>,
    /// How much to write down.
    pub trace: Trace,
    /// A plan that replaces the scenario's faults.
    pub plan: Option<Plan>,
    /// Where the run leaves its seed's draws.
    pub branch: Option<Branch>,
    /// A `sometimes` whose first time is wanted, and how many branches from there.
    pub explore: Option<(String, u64)>,
    /// Entries of the digest whose text is wanted.
    pub window: Range<u64>,
    /// An instant at which the run ends and says how things stand; the last there is, `Time::MAX`, is
    /// where it ends by itself.
    pub look_at: Option<Time>,
    /// The run is given up at this virtual time, in nanoseconds, if it has no verdict by then.
    pub until: Option<Time>,
    /// Other hash keys: what `verify` and second runs put around a run.
    pub perturbed: bool,
    /// Another day on the wall clocks, which `verify` adds where the node does not record what day it is.
    pub other_wall: bool,
}

impl Options {
    /// A plain run of a seed.
    pub fn seed(seed: u64) -> Options {
        Options { seed, ..Options::default() }
    }
}

/// How the error begins if the simulator itself is at fault.
pub const PANICKED: &str = "the simulator itself panicked";
/// How the error begins if the system has no thread left.
pub const NO_THREAD: &str = "no thread for the run";

/// Runs a scenario under a seed. An error is one of the input, not of the run.
pub fn run(
    scenario: &Arc<Scenario>,
    registry: &'static Registry,
    options: &Options,
) -> Result<Outcome, String> {
    run_before(scenario, registry, options, Audience::default())
}

/// The same run before an audience, which changes nothing in it.
pub fn run_before(
    scenario: &Arc<Scenario>,
    registry: &'static Registry,
    options: &Options,
    audience: Audience,
) -> Result<Outcome, String> {
    examine(scenario, registry, options, audience).map(|examined| examined.outcome)
}

/// Like [`run_before`], and also returns the evidence for the verdict.
///
/// If no client succeeded, the seed is run a second time without faults. That tells a mistake in the setup,
/// which is `vacuous`, from a system that the faults broke.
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
        let node = registry.node(&scenario.cluster.node.0).expect("resolved");
        if !node.plants.iter().any(|(p, _)| p == word) {
            let unknown = unknown("plant", word, node.plants.iter().map(|p| p.0));
            return Err(format!("node `{}` has {unknown}", node.word));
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
            return Err(format!("no check `{word}` to mute{hint}"));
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
        let known = registry.check(word).expect("resolved");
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
    let mut profile = scenario.profile.clone();
    if plan.sky == Sky::Calm {
        profile.hardware.calm();
    }
    let node = registry.node(&scenario.cluster.node.0).expect("resolved");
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
        profile,
        until: options.until,
        fork: options.branch,
        fork_from,
        look_at: options.look_at,
        audience,
    })
}

/// The longest that the load lasts under this seed: `duration`, lengthened by `duration_jitter`.
fn load_ns(scenario: &Scenario, seed: u64) -> Time {
    let duration_ns = nanos(scenario.head.duration);
    let most_ns = duration_ns / 1_000_000 * u64::from(duration_jitter(scenario).0);
    duration_ns + Draws::new(seed).stream("duration jitter", 0, 0).between(0, most_ns)
}

/// The claim of the scenario for which there is a blackout. Muting it does not change what happens.
fn reads_back(scenario: &Scenario, registry: &Registry) -> Result<Option<String>, String> {
    for named in &scenario.checks {
        let known = registry.check(&named.word).expect("resolved");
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
    let word = registry.fault(kind).ok_or_else(|| format!("no fault `{kind}`"))?;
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
        // Keys that are taken from the operating system before the runtime can seed them.
        let _ = RandomState::new();
    }
    host::crc::remember();
    let seed = draws.schedule_seed(options.weave);
    let runtime = Runtime::with_seed_and_config(seed, madsim::Config::default());
    runtime.add_simulator::<Plugin>();
    let shell = shell::build(seed);
    let lines = setup.lines.len();
    let main = async {
        let before = canary();
        let shared = runtime.block_on(async { *madsim::plugin::simulator::<Plugin>().shared });
        let mut world = build::build(scenario, options, draws, &setup);
        world.effects = vec![0; lines + 1];
        world.tolerance = scenario.atlas.clone();
        world.digest.keep(options.window.clone());
        let mut history = History::new(watches, world.hosts.len(), options.trace);
        if options.trace == Trace::Full {
            world.moments.record();
        }
        history.reach = options.explore.as_ref().map(|(word, _)| word.clone());
        history.said = options.look_at.map(|_| Default::default());
        if let Some(observer) = &setup.audience.observer {
            world.admit_observer(observer.clone());
        }
        shared.install(world, history);
        let (world, history, report) =
            executor::run(&runtime, shared, Engine::new(shared, setup), seed);
        (world, history, report, (before, canary()))
    };
    // Through the handle: a runtime's own block_on would never come back from a yield.
    let (mut world, history, report, canary) =
        shell.handle().block_on(tokio_real::task::unconstrained(main));
    for task in &mut world.tasks {
        let body = task.body.take();
        // The run is over for the node's Drop too, and it may panic as it likes.
        let _ = contained(|| drop(body));
    }
    if let Some(why) = report.misfit {
        return Err(why);
    }
    if shell.metrics().num_alive_tasks() > 0 {
        return Err(executor::unsupported::TOKIO_SPAWN.to_string());
    }
    let plan = ledger::with_strikes(plan, &world);
    verdict::judge(scenario, options, plan, (world, history, report), canary)
}

/// What hash order this thread would give: a pure function of seed and of how many maps there were.
fn canary() -> u64 {
    RandomState::new().hash_one(0u64)
}

/// A measure for people.
pub fn show(measure: &Measure) -> String {
    match measure.unit {
        Unit::Time => format!("{} ms", unit::millis(measure.value)),
        Unit::Bytes => format!("{:.1} MB", measure.value as f64 / 1e6),
        Unit::Rate => format!("{:.1} /s", measure.value as f64 / 1e3),
        Unit::Count => measure.value.to_string(),
        Unit::Ratio => format!("{:.2}", measure.value as f64 / 1e3),
    }
}

/// A long-lived registry, as runs on many threads want it.
pub fn leak(registry: Registry) -> &'static Registry {
    Box::leak(Box::new(registry))
}
