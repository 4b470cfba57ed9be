//! Runs a test as a sweep that ends at its first failure, or replays one of its runs.

use std::io::Write;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Once};
use std::time::{Duration, Instant};

use report::sweep::SweepSummary;
use runner::error::Error;
use runner::library::Library;
use runner::seeds::parse_seed;
use runner::session::Session;
use runner::sweep::{ResultsDirectory, Sweep, SweepConfig, SweepEvent, SweepResult};
use seed::outcome::{Verdict, exit};

use super::explain::{
    PLAN_VARIABLE, SEED_VARIABLE, Test, TestResult, WITHOUT_FAULTS, is_release_build,
};
use super::scenario;
use super::spec::Spec;
use super::target_directory::target_directory;
use crate::libc_hooks::thread::spawn_uncaptured;
use crate::machine::Environment;

const COUNT_VARIABLE: &str = "MADSIM_TEST_NUM";
const DETERMINISM_VARIABLE: &str = "MADSIM_TEST_CHECK_DETERMINISM";
/// The seconds of real time for which code may run without yielding.
const HANG_SECONDS: u32 = 30;
const SLOW_TEST: Duration = Duration::from_secs(20);
/// How often a sweep starts again because only the first run of a seed has differed.
const SWEEP_RETRIES_MAX: u32 = 2;

pub(super) fn run(spec: Spec) -> TestResult {
    let environment = Arc::new(Environment { captures_output: true, ..spec.environment() });
    let test_name = std::thread::current().name().filter(|it| *it != "main").map(String::from);
    let name = test_name.as_deref().unwrap_or("test").replace("::", "-");
    let registry = seed::run::leak(scenario::registry(&spec, &name, &environment)?);
    let mut session = Session::new(registry);
    session.library = Library::builtin(registry);
    session.load_scenario(&name, &[]).map_err(|error| without_file_names(&error.message))?;
    let test = Test { session, name, test_name, directory: output_directory() };
    runner::hash::identify_executable_by_metadata();

    let (sender, result) = mpsc::channel();
    let work = move || _ = sender.send(run_requested_seeds(&test, &spec));
    spawn_uncaptured(work).map_err(|error| format!("cannot start a thread: {error}"))?;
    let started_at = Instant::now();
    loop {
        match result.recv_timeout(Duration::from_secs(1)) {
            Ok(result) => return result.map_err(|error| format!("error: {}\n", error.message))?,
            Err(RecvTimeoutError::Disconnected) => return Err("the simulator has panicked".into()),
            Err(RecvTimeoutError::Timeout) => {}
        }
        if started_at.elapsed() > SLOW_TEST && cfg!(debug_assertions) && !is_release_build() {
            suggest_optimisation();
        }
        if let Some((run, ip)) = environment.watchdog.inspect(HANG_SECONDS) {
            return Err(format!(
                "{run}: {} has not yielded for {HANG_SECONDS} s of real time. All hosts share one \
                 thread, so look for a loop without `.await`, a `std::sync` lock that is held across \
                 one, or a `spawn_blocking` that waits for a task.\n",
                environment.names.host_at(ip.into()).unwrap_or_default()
            ));
        }
    }
}

fn suggest_optimisation() {
    static ONCE: Once = Once::new();
    let text = b"\nwavetank: this is a debug build; seeds run much faster with `--release`\n";
    // Bypass `eprintln!`, whose output the test harness captures.
    ONCE.call_once(|| _ = std::io::stderr().write_all(text));
}

/// Removes the places in the generated scenario from its errors.
fn without_file_names(errors: &str) -> String {
    let lines = errors.lines().map(|line| match line.split_once(": ") {
        Some((place, error)) if place.contains(".toml") => error,
        _ => line,
    });
    lines.map(|line| format!("{line}\n")).collect()
}

/// `wavetank/TEST_BINARY` in cargo's target directory.
fn output_directory() -> PathBuf {
    let executable = std::env::current_exe().unwrap_or_default();
    let binary = executable.file_name().unwrap_or_default().to_string_lossy();
    let without_hash = binary.rsplit_once('-').map_or(&*binary, |(name, _)| name);
    target_directory(&executable).join("wavetank").join(without_hash)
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
    if spec.has_default_faults() && test.outcome_of(&calm)?.verdict == Verdict::Fail {
        return explain(test, &calm);
    }
    // A sweep repeats one seed in twenty, which may be none of a small test.
    let repeat_count = if variable(DETERMINISM_VARIABLE).is_some() { usize::MAX } else { 1 };
    for seed in seeds.clone().take(repeat_count).map(|seed| seed.to_string()) {
        if !is_deterministic(test, &seed)? {
            return test.explain_nondeterminism(&seed);
        }
    }
    let mut retries = 0..SWEEP_RETRIES_MAX;
    loop {
        let result = sweep(test, seeds.clone(), spec.has_default_faults())?;
        let Some(failed) = result.tally.listed_failures.first() else {
            return conclude_without_failure(test, spec, &result);
        };
        let seed = result.tally.search.seed_argument(failed.seed);
        if failed.class != Verdict::Flaky.word() {
            return explain(test, &seed);
        }
        if retries.next().is_none() || !is_deterministic(test, &seed)? {
            return test.explain_nondeterminism(&seed);
        }
    }
}

/// Libraries draw random numbers when they initialise their statics, so the first run that reaches
/// one may differ from all later ones.
fn is_deterministic(test: &Test, seed: &str) -> Result<bool, Error> {
    let first = test.outcome_of(seed)?.digest;
    let second = test.outcome_of(seed)?.digest;
    Ok(first == second || second == test.outcome_of(seed)?.digest)
}

fn explain(test: &Test, seed: &str) -> Result<TestResult, Error> {
    let is_replayable = is_deterministic(test, seed)?;
    let explanation = if is_replayable { test.explain_seed(seed)?.err() } else { None };
    explanation.map_or_else(|| test.explain_nondeterminism(seed), |text| Ok(Err(text)))
}

fn conclude_without_failure(
    test: &Test,
    spec: &Spec,
    result: &SweepResult,
) -> Result<TestResult, Error> {
    let notes = SweepSummary(result).render_host_notes();
    if !notes.is_empty() {
        // The harness does not capture this thread, and would hide the output of a test that passes.
        eprint!("\n{}:\n{notes}", test.name);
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
                 before it is due, or it cannot apply to `madsim::net` or `madsim::fs`\n",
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
    Ok(Ok(summary))
}

fn sweep(test: &Test, seeds: Range<u64>, aims_faults: bool) -> Result<SweepResult, Error> {
    static SWEEP_COUNT: AtomicU64 = AtomicU64::new(0);
    // Results are never reused, because a test's closures may depend on anything.
    let unique = format!("sweep-{}-{}", std::process::id(), SWEEP_COUNT.fetch_add(1, Relaxed));
    let directory = test.directory.join(unique);
    _ = std::fs::remove_dir_all(&directory);
    let mut config = SweepConfig::new(&test.name);
    config.seeds = Some(seeds);
    config.run_spec.search = aims_faults;
    config.results_dir = ResultsDirectory::At(directory.clone());
    let sweep = Sweep::new(&test.session, config)?;
    let locked = sweep.open()?;
    let handle = locked.shared_handle();
    let has_failed = Arc::new(AtomicBool::new(false));
    let on_failure = has_failed.clone();
    // Results are reported in order, so the lowest failing seed is found whatever the timing.
    let observer = move |event: SweepEvent<'_>| {
        if let SweepEvent::NextSeedResult { result, .. } = event {
            on_failure.fetch_or(matches!(result.verdict, Verdict::Fail | Verdict::Flaky), Relaxed);
        }
    };
    let finished = locked.run(&|| has_failed.load(Relaxed), observer);
    let result = handle.close_and_collect(None);
    _ = std::fs::remove_dir_all(&directory);
    finished.map(|()| result)
}
