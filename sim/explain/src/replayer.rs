//! Runs variations of one failing run, and counts what they cost.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use host::backend::Attachment;
use runner::external_programs::has_external_programs;
use runner::parallel::ShouldStopFn;
use seed::cancellation::Cancellation;
use seed::outcome::Outcome;
use seed::registry::Registry;
use seed::run::{Hooks, Options, RunError, run_seed};
use seed::scenario::Scenario;

/// The cost of a syscall, in polls.
const SYSCALL_WORK: u64 = 8;
/// The cost of starting a run, in polls.
const START_WORK: u64 = 500;
/// About one second of CPU time. A limit on work instead of time gives the same result on every machine.
pub const WORK_PER_SECOND: u64 = 200_000;

/// What a run has cost, in polls.
pub fn work_of(polls: u64, syscalls: u64) -> u64 {
    START_WORK + polls + syscalls * SYSCALL_WORK
}

pub struct Replayer<'a> {
    pub registry: &'static Registry,
    stop: ShouldStopFn<'a>,
    /// With other faults, a node may compute for ever.
    run_timeout: Duration,
    work: AtomicU64,
}

impl<'a> Replayer<'a> {
    pub fn new(
        registry: &'static Registry,
        stop: ShouldStopFn<'a>,
        run_timeout: Duration,
    ) -> Replayer<'a> {
        Replayer { registry, stop, run_timeout, work: AtomicU64::new(0) }
    }

    /// The work of all runs so far.
    pub fn work(&self) -> u64 {
        self.work.load(Ordering::Relaxed)
    }

    pub fn run(&self, scenario: &Arc<Scenario>, options: &Options) -> Result<Outcome, RunError> {
        self.run_attached(scenario, options, None)
    }

    pub(crate) fn run_attached(
        &self,
        scenario: &Arc<Scenario>,
        options: &Options,
        attachment: Option<Attachment>,
    ) -> Result<Outcome, RunError> {
        let started_at = Instant::now();
        let is_over = || started_at.elapsed() >= self.run_timeout || (self.stop)();
        let until = Cancellation::when(&is_over);
        let run = run_seed(
            scenario,
            self.registry,
            options,
            Hooks { attachment, ..Hooks::default() }.until(until),
        )?;
        self.work.fetch_add(work_of(run.polls, run.syscalls), Ordering::Relaxed);
        Ok(run)
    }
}

/// The default wall time limits of a seed, without and with external programs. The second is long
/// because a real cluster can take minutes per seed on a slow machine, and the tracer itself
/// detects a program that spins.
const SEED_TIMEOUT: Duration = Duration::from_secs(60);
const PROGRAM_SEED_TIMEOUT: Duration = Duration::from_secs(3_600);

/// The wall time after which a run of `scenario` counts as hung.
pub fn default_seed_timeout(scenario: &Scenario) -> Duration {
    if has_external_programs(scenario) { PROGRAM_SEED_TIMEOUT } else { SEED_TIMEOUT }
}
