//! Runs a test as a sweep that ends at its first failure, or replays one of its runs.

use std::ops::Range;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use report::sweep::SweepSummary;
use runner::error::Error;
use runner::library::Library;
use runner::seeds::parse_seed;
use runner::session::Session;
use seed::outcome::{Outcome, Verdict, exit};
use seed::registry::Registry;
use sweep::{ResultsDirectory, Sweep, SweepConfig, SweepEvent, SweepResult};
use testkit::protocol::TestResult;
use testkit::spec::{Invocation, Spec};

use crate::controls::Controls;
use crate::explain::{PLAN_VARIABLE, SEED_VARIABLE, Test, WITHOUT_FAULTS};
use crate::mode::{Mode, TestContext};
use crate::progress::Progress;
use crate::scenario;

const COUNT_VARIABLE: &str = "MADSIM_TEST_NUM";
const DETERMINISM_VARIABLE: &str = "MADSIM_TEST_CHECK_DETERMINISM";
/// How often a sweep starts again because only the first run of a seed has differed.
const SWEEP_RETRIES_MAX: u32 = 2;

/// Runs the seeds that the test or the environment asks for. Its warnings go to stderr.
pub fn run(spec: Spec, mode: Arc<dyn Mode>, invocation: Invocation) -> TestResult {
    let context = TestContext::new(spec, mode);
    let (registry, scenario) = scenario::build(&context)?;
    let registry = seed::run::leak(registry);
    let mut session = Session::new(registry);
    session.library = Library::builtin(registry);
    let session = session.with_built_scenario(&invocation.name, scenario);
    let loaded = session.load_scenario(&invocation.name, &[]);
    loaded.map_err(|error| without_file_names(&error.message))?;
    let test = Test { session, context, invocation, budget: OnceLock::new() };
    runner::hash::identify_executable_by_metadata();
    run_requested_seeds(&test, &test.context.spec)
        .map_err(|it| format!("error: {}\n", it.message))?
}

/// Returns a registry that has the test as the scenario `name`.
pub fn into_registry(spec: Spec, mode: Arc<dyn Mode>, name: &str) -> Result<Registry, String> {
    let (registry, scenario) = scenario::build(&TestContext::new(spec, mode))?;
    // A registry can hold a scenario only as the text of its file.
    let scenarios = vec![(&*name.to_string().leak(), &*scenario.to_toml().leak())];
    Ok(Registry { scenarios, ..registry })
}

/// Removes the places in the generated scenario from its errors.
fn without_file_names(errors: &str) -> String {
    let lines = errors.lines().map(|line| match line.split_once(": ") {
        Some((place, error)) if place.contains(".toml") => error,
        _ => line,
    });
    lines.map(|line| format!("{line}\n")).collect()
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

fn run_requested_seeds(test: &Test, spec: &Spec) -> Result<TestResult, Error> {
    let number = |name| {
        let parsed = variable(name).map(|value| parse_seed(&value)).transpose();
        parsed.map_err(|why| Error::usage(format!("{name}: {why}")))
    };
    if let Some(path) = variable(PLAN_VARIABLE) {
        return test.replay_plan(path.into());
    }
    let seeds = match (variable(SEED_VARIABLE), number(COUNT_VARIABLE)?) {
        (Some(seed), None | Some(1)) => return test.replay_seed(&seed),
        (_, Some(count)) => {
            let first = number(SEED_VARIABLE)?.unwrap_or(spec.seeds().start);
            first..first.saturating_add(count)
        }
        (None, None) => spec.seeds(),
    };
    // Few seeds have no fault, and only such a run can show that the service loses a request.
    let calm = format!("{}{WITHOUT_FAULTS}", seeds.start);
    if spec.has_default_faults() {
        let outcome = test.outcome_of(&calm)?;
        let is_vacuous = outcome.verdict == Verdict::Vacuous;
        let first = FirstRun::of(outcome);
        if first.failure.is_some() || is_vacuous {
            return explain(test, &calm, &first);
        }
    }
    // A sweep repeats one seed in twenty, which may be none of a small test. That is enough for
    // processes, which have no statics in common.
    let repeat_count = match variable(DETERMINISM_VARIABLE) {
        Some(_) => usize::MAX,
        None => test.context.mode.shares_memory().into(),
    };
    for seed in seeds.clone().take(repeat_count).map(|seed| seed.to_string()) {
        if let Some(text) = nondeterminism(test, &seed, &FirstRun::of(test.outcome_of(&seed)?))? {
            return Ok(Err(text));
        }
    }
    let started_at = Instant::now();
    let mut retries = 0..SWEEP_RETRIES_MAX;
    loop {
        let (result, first) = sweep(test, seeds.clone(), spec.has_default_faults())?;
        let Some(failed) = result.tally.listed_failures.first() else {
            return conclude_without_failure(test, spec, &result, started_at.elapsed());
        };
        let seed = result.tally.search.seed_argument(failed.seed);
        // A mistake in the test is listed as a failure too, but does not end the sweep.
        let Some(first) = first.filter(|first| first.seed == failed.seed) else {
            return explain(test, &seed, &FirstRun::of(test.outcome_of(&seed)?));
        };
        if failed.class != Verdict::Flaky.word()
            || first.failure.is_some()
            || retries.next().is_none()
        {
            return explain(test, &seed, &first);
        }
        if let Some(text) = nondeterminism(test, &seed, &first)? {
            return Ok(Err(text));
        }
    }
}

/// Libraries draw random numbers when they initialise their statics, so the first run that reaches
/// one may differ from all later ones. That is forgiven unless it has failed.
fn nondeterminism(test: &Test, seed: &str, first: &FirstRun) -> Result<Option<String>, Error> {
    let second = test.outcome_of(seed)?;
    if let Some(failure) = first.failure.as_ref().filter(|_| second.verdict != Verdict::Fail) {
        let explanation = test.explain_nondeterminism(seed)?;
        return Ok(Some(format!("a failure does not replay: {failure}\n{explanation}")));
    }
    if first.digest != second.digest && second.digest != test.outcome_of(seed)?.digest {
        return test.explain_nondeterminism(seed).map(Some);
    }
    Ok(None)
}

/// What is known of the first run of a seed.
#[derive(Clone)]
struct FirstRun {
    seed: u64,
    digest: String,
    failure: Option<String>,
}

impl FirstRun {
    fn of(outcome: Outcome) -> FirstRun {
        let failure = (outcome.verdict == Verdict::Fail)
            .then(|| outcome.violations.first().map_or(String::new(), |it| it.text.clone()));
        FirstRun { seed: outcome.seed, digest: outcome.digest, failure }
    }
}

fn explain(test: &Test, seed: &str, first: &FirstRun) -> Result<TestResult, Error> {
    first.failure.iter().for_each(|failure| test.announce_seed(seed, failure));
    if let Some(text) = nondeterminism(test, seed, first)? {
        return Ok(Err(text));
    }
    let explanation = test.explain_seed(seed)?.err();
    explanation.map_or_else(|| test.explain_nondeterminism(seed), Ok).map(Err)
}

fn conclude_without_failure(
    test: &Test,
    spec: &Spec,
    result: &SweepResult,
    sweep_time: Duration,
) -> Result<TestResult, Error> {
    let notes = SweepSummary(result).render_host_notes();
    if !notes.is_empty() {
        // The harness does not capture this thread, and would hide the output of a test that passes.
        eprint!("\n{}:\n{notes}", test.invocation.name);
    }
    let summary = SweepSummary(result).render_for_test();
    if result.exit_code() != exit::OK {
        return Ok(Err(summary));
    }
    // The sweep counts faults only by their kind. The test's own are the last in the scenario.
    let first_index = (result.scenario.faults.len() - spec.faults.len()) as u64;
    let mut unfired: Vec<_> = (first_index..).zip(&spec.faults).collect();
    let mut seeds = result.requested_seeds.range.clone();
    while let Some((_, fault)) = unfired.first() {
        let Some(seed) = seeds.next() else {
            return Ok(Err(format!(
                "the added fault `{}` fired in no seed: its event does not occur, the load ends \
                 before it is due, or it cannot apply to madsim's network, files or timers\n",
                fault.kind
            )));
        };
        let outcome = test.outcome_of(&seed.to_string())?;
        unfired.retain(|(index, fault)| {
            // Only the tally leaves out the faults that could not apply.
            outcome.faults.iter().all(|it| it.kind != fault.kind || it.fired == 0)
                || outcome.fired.iter().all(|it| it.origin.0 != *index || it.hosts.is_empty())
        });
    }
    if test.context.mode.shares_memory() && !spec.creates_own_nodes() {
        let controls = Controls { test, seeds: result.requested_seeds.range.clone(), sweep_time };
        return Ok(controls.run().map(|()| summary));
    }
    Ok(Ok(summary))
}

/// Also returns the run that has ended the sweep early.
fn sweep(
    test: &Test,
    seeds: Range<u64>,
    aims_faults: bool,
) -> Result<(SweepResult, Option<FirstRun>), Error> {
    static SWEEP_COUNT: AtomicU64 = AtomicU64::new(0);
    // Results are never reused, because a test's closures may depend on anything.
    let unique = format!("sweep-{}-{}", std::process::id(), SWEEP_COUNT.fetch_add(1, Relaxed));
    let directory = test.invocation.directory.join(unique);
    _ = std::fs::remove_dir_all(&directory);
    let mut config = SweepConfig::new(&test.invocation.name);
    let mut progress =
        Progress::start(&test.invocation.name, seeds.end.saturating_sub(seeds.start));
    config.seeds = Some(seeds);
    config.run_spec.search = aims_faults;
    config.results_dir = ResultsDirectory::At(directory.clone());
    let sweep = Sweep::new(&test.session, config)?;
    let locked = sweep.open()?;
    let handle = locked.shared_handle();
    let failed = Arc::new(OnceLock::new());
    let on_failure = failed.clone();
    // Results are reported in order, so the lowest failing seed is found whatever the timing.
    let observer = move |event: SweepEvent<'_>| {
        if let SweepEvent::Progress { .. } = event {
            progress.count_run();
        }
        if let SweepEvent::NextSeedResult { result, .. } = event
            && matches!(result.verdict, Verdict::Fail | Verdict::Flaky)
        {
            // A flaky result lists the difference before the violations of its first run.
            let violation = result.violations.get(usize::from(result.verdict == Verdict::Flaky));
            let failure = violation.map(|it| it.text.clone());
            _ = on_failure.set(FirstRun {
                seed: result.seed,
                digest: result.digest.clone(),
                failure,
            });
        }
    };
    let finished = locked.run(&|| failed.get().is_some(), observer);
    let result = handle.close_and_collect(None);
    _ = std::fs::remove_dir_all(&directory);
    finished.map(|()| (result, failed.get().cloned()))
}
