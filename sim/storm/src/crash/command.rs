//! Runs a command once, and a check in every state that a power loss could have left.
//!
//! Both run on simulated hosts, in `/data`, which starts as a copy of the current directory.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use filesystem::crash::{
    Candidate, CheckResults, CrashState, CrashStates, Explanation, Probe, Reads, Recording, Reducer,
};
use filesystem::{CrashModel, Inode, Timestamp, Tree};
use hardware::draw::RandomStreams;
use record::evidence::NoteKind;
use runner::error::Error;
use runner::external_programs::support;
use runner::parallel::{ShouldStopFn, parallel_map};
use runner::session::Session;
use seed::outcome::{FailureClass, Verdict};
use util::shell::shell_quote;

use super::sandbox::{Execution, HOST, Job, Sandbox};
use super::{Progress, export};

/// The working directory of the command and of the check.
const WORKING_DIRECTORY: &str = "/data";
/// Where the check finds the command's output.
const OUTPUT_FILES: [(&str, &str); 2] =
    [("WAVETANK_STDOUT", "/var/wavetank/stdout"), ("WAVETANK_STDERR", "/var/wavetank/stderr")];
/// The time from the end of the command to the start of a check.
const REBOOT_TIME: Duration = Duration::from_secs(60);
/// The most findings that are explained.
const FINDINGS_MAX: usize = 8;

/// What to test.
#[derive(Clone, Debug)]
pub struct CommandTest {
    /// The program and its arguments.
    pub command: Vec<String>,
    /// A shell command that exits with 0 if the files are acceptable.
    pub check: String,
    /// Environment variables for both, as `NAME=VALUE`, or as `NAME` for this process's value.
    pub env: Vec<String>,
    /// What a power loss can do.
    pub model: CrashModel,
    /// The most power losses that are tried. Beyond that, a sample is.
    pub power_loss_limit: u64,
    /// The seed of the runs and of the sample.
    pub seed: u64,
    /// The virtual time that the command, and each check, may take.
    pub timeout: Duration,
    /// The number of checks that run concurrently.
    pub jobs: usize,
}

/// One kind of failure.
pub struct Finding {
    /// The operations that matter.
    pub explanation: Explanation,
    /// The check's run in the state that the explanation describes.
    pub check: Execution,
    state: CrashState,
}

/// The result of a [`CommandTest`].
pub struct CommandResult {
    /// The number of file system operations of the command.
    pub operation_count: usize,
    /// The number of possible power losses.
    pub power_loss_count: u64,
    /// How many of them were tried.
    pub tried_count: u64,
    /// The number of states among those that differ in what the check reads. It ran once in each.
    pub state_count: u64,
    /// The number of states in which the check failed.
    pub failed_count: u64,
    /// The wall-clock time of the checks.
    pub elapsed: Duration,
    /// The first few kinds of failure.
    pub findings: Vec<Finding>,
    /// Why a pass would prove nothing.
    pub vacuity: Option<String>,
    /// The unsupported syscalls, which keep the test from passing.
    pub unsupported: BTreeSet<String>,
    /// What the result does not cover.
    pub notes: Vec<String>,
    /// Whether the test was stopped early.
    pub is_interrupted: bool,
    project: programs::Launch,
}

impl CommandResult {
    /// The verdict.
    pub fn verdict(&self) -> Verdict {
        if self.failed_count > 0 {
            Verdict::Fail
        } else if self.vacuity.is_some() {
            Verdict::Vacuous
        } else if self.is_interrupted || !self.unsupported.is_empty() {
            Verdict::Unknown
        } else {
            Verdict::Pass
        }
    }

    /// The exit code for the verdict.
    pub fn exit_code(&self) -> i32 {
        self.verdict().exit_code((self.failed_count > 0).then_some(FailureClass::Safety))
    }

    /// Writes the working directory and the output of each finding to `directory/N`.
    pub fn export(&self, directory: &Path) -> Result<(), Error> {
        for (Finding { state, .. }, number) in self.findings.iter().zip(1..) {
            let directory = directory.join(format!("{number}"));
            let to_real = |target: &Path| self.project.to_real(target);
            export::write_tree(
                &state.tree,
                WORKING_DIRECTORY.as_ref(),
                &[],
                &directory.join("data"),
                &to_real,
            )?;
            for (name, bytes) in [("stdout", &state.stdout), ("stderr", &state.stderr)] {
                let path = directory.join(name);
                std::fs::write(&path, bytes).map_err(|error| Error::io(&path, &error))?;
            }
        }
        Ok(())
    }
}

/// What a check finds after the reboot.
struct Reboot {
    /// With the files that have the command's output.
    disk: Tree,
    exit_code: Option<i32>,
}

impl From<CrashState> for Reboot {
    fn from(state: CrashState) -> Reboot {
        let mut disk = state.tree;
        for ((_, path), bytes) in OUTPUT_FILES.into_iter().zip([state.stdout, state.stderr]) {
            disk.install(path.as_ref(), Inode::file(bytes, 0o444, Timestamp::default()));
        }
        Reboot { disk, exit_code: state.exit_code }
    }
}

/// Runs the check in crash states, once for all that it cannot tell apart.
struct Checker<'a> {
    sandbox: &'a Sandbox,
    job: Job,
    results: CheckResults<'a, Execution>,
}

impl Checker<'_> {
    fn known(&self, reboot: &Reboot) -> Option<&Execution> {
        self.results.get(&reboot.disk, reboot.exit_code.is_some())
    }

    fn execute(&self, reboot: &Reboot) -> Result<(Execution, Reads), Error> {
        let mut job = self.job.clone().on_disk(reboot.disk.clone());
        let env = &mut job.launch.program.env;
        env.extend(OUTPUT_FILES.map(|(variable, path)| format!("{variable}={path}")));
        env.extend(reboot.exit_code.map(|code| format!("WAVETANK_EXIT_CODE={code}")));
        let probe = Arc::new(Probe { collects_reads: true, ..Probe::default() });
        let execution = self.sandbox.run(job, probe.clone())?;
        let reads = std::mem::take(&mut probe.observed().reads);
        Ok((execution, reads))
    }

    fn remember(&mut self, reboot: &Reboot, execution: Execution, reads: Reads) {
        self.results.insert(&reboot.disk, reboot.exit_code.is_some(), reads, execution);
    }

    fn run(&mut self, state: CrashState) -> Result<Execution, Error> {
        let reboot = Reboot::from(state);
        if let Some(known) = self.known(&reboot) {
            return Ok(known.clone());
        }
        let (execution, reads) = self.execute(&reboot)?;
        self.remember(&reboot, execution.clone(), reads);
        Ok(execution)
    }

    /// Fails unless the check accepts the states before and after the command.
    fn require_clean_states(&mut self, recording: &Recording) -> Result<(), Error> {
        let states = [
            (recording.end(), "after the command, without a power loss", ""),
            (0, "before the command has changed anything", "; it must accept the old state too"),
        ];
        for (point, when, advice) in states {
            let check = self.run(recording.state_without_loss(point))?;
            if !check.succeeded() {
                return Err(Error::usage(format!(
                    "the check fails {when}{advice}: it {}",
                    check.describe()
                )));
            }
        }
        Ok(())
    }

    /// Returns why the check cannot find anything, if that is so.
    fn vacuity(&mut self, recording: &Recording) -> Result<Option<String>, Error> {
        for state in recording.ruined_states() {
            if !self.run(state)?.succeeded() {
                return Ok(None);
            }
        }
        let text = "the check also succeeds if the files that the command wrote are missing or full of \
                    garbage; it must read them, and exit with a code other than 0 if they are wrong";
        Ok(Some(text.into()))
    }
}

impl CommandTest {
    fn job(&self, line: &str) -> Result<Job, Error> {
        support().check_machine()?;
        let mut job = Job::new(line, self.timeout).map_err(Error::usage)?;
        job.launch.crash_model = self.model;
        for variable in &self.env {
            job.launch.set_or_pass_variable(variable).map_err(Error::usage)?;
        }
        job.launch.redirect_paths_to_copy();
        Ok(job)
    }

    /// Runs the command in a copy of the current directory, and records it.
    fn record(&self, sandbox: &Sandbox, job: &Job) -> Result<(Execution, Recording), Error> {
        let probe = Probe { records: true, ..Probe::default() };
        let mut execution = sandbox.run(job.clone(), Arc::new(probe))?;
        let recording = execution.recording.take().filter(|_| execution.succeeded());
        let Some(mut recording) = recording else {
            return Err(Error::usage(format!("the command {}", execution.describe())));
        };
        recording.add_exit(0);
        Ok((execution, recording))
    }

    /// Runs the test. No check starts once `stop` returns true.
    pub fn run(
        &self,
        session: &Session,
        stop: ShouldStopFn<'_>,
        progress: &mut dyn FnMut(Progress),
    ) -> Result<CommandResult, Error> {
        let named = [&self.command[..], &self.env, std::slice::from_ref(&self.check)].concat();
        let sandbox = Sandbox::new(session, self.seed, &named)?;
        let words: Vec<String> = self.command.iter().map(|word| shell_quote(word)).collect();
        let command = self.job(&words.join(" "))?;
        let project = command.launch.clone();
        let disk: Tree =
            project.image_of_project().map_err(|error| Error::usage(error.to_string()))?;
        let command = command.on_disk(disk);
        let (execution, recording) = self.record(&sandbox, &command)?;
        reject_changes_beside_copy(&recording, &command.launch)?;

        let mut check = self.job(&format!("sh -c {}", shell_quote(&self.check)))?;
        check.delay = execution.duration + REBOOT_TIME;
        // After a reboot, random numbers differ.
        check.launch.program.run = 1;
        let results = CheckResults::new(&recording);
        let mut checker = Checker { sandbox: &sandbox, job: check, results };
        let started = Instant::now();
        checker.require_clean_states(&recording)?;

        let rng = RandomStreams::new(self.seed).stream("crash_states", 0, 0);
        let mut states = CrashStates::new(&recording, self.model, self.power_loss_limit, rng);
        let failing = self.check_all(&mut states, &mut checker, stop, progress)?;
        let state_count = checker.results.values().count() as u64;
        let elapsed = started.elapsed();

        let is_interrupted = stop();
        let mut findings = Vec::new();
        if !is_interrupted {
            findings = self.explain(&recording, &failing, &mut checker)?;
            add_callers(&sandbox, command, &mut findings)?;
        }
        let vacuity = match recording.operation_count() {
            0 => Some("the command changed no file on the disk".into()),
            _ if failing.is_empty() && !is_interrupted => checker.vacuity(&recording)?,
            _ => None,
        };
        let unsupported =
            checker.results.values().chain([&execution]).flat_map(|it| it.unsupported.clone());
        let notes = execution
            .notes
            .iter()
            .filter(|note| note.refusal.as_ref().is_none_or(|it| it.changes_real_file));
        Ok(CommandResult {
            operation_count: recording.operation_count(),
            power_loss_count: states.candidate_count(),
            tried_count: states.visited_count(),
            state_count,
            failed_count: failing.len() as u64,
            elapsed,
            findings,
            vacuity,
            unsupported: unsupported.collect(),
            notes: notes
                .filter(|note| note.kind != NoteKind::ReplayRisk)
                .map(|note| note.text.clone())
                .collect(),
            is_interrupted,
            project,
        })
    }

    /// Returns the first candidate of each failing state, in order.
    fn check_all(
        &self,
        states: &mut CrashStates<'_>,
        checker: &mut Checker<'_>,
        stop: ShouldStopFn<'_>,
        progress: &mut dyn FnMut(Progress),
    ) -> Result<Vec<Candidate>, Error> {
        let total = states.sample_size();
        let mut failing = Vec::new();
        loop {
            let mut batch = Vec::new();
            while batch.len() < self.jobs.max(1)
                && !stop()
                && let Some((candidate, state)) = states.next()
            {
                let reboot = Reboot::from(state);
                batch.extend(checker.known(&reboot).is_none().then_some((candidate, reboot)));
                let failed = failing.len() as u64;
                progress(Progress { done: states.visited_count(), total, failed });
            }
            if batch.is_empty() || stop() {
                return Ok(failing);
            }
            let runs = parallel_map(batch.len(), self.jobs, |it| checker.execute(&batch[it].1));
            for ((candidate, reboot), run) in batch.into_iter().zip(runs) {
                // A run that one job would not have made is dropped, so `jobs` changes no result.
                if checker.known(&reboot).is_none() {
                    let (execution, reads) = run?;
                    failing.extend((!execution.succeeded()).then_some(candidate));
                    checker.remember(&reboot, execution, reads);
                }
            }
        }
    }

    fn explain(
        &self,
        recording: &Recording,
        failing: &[Candidate],
        checker: &mut Checker<'_>,
    ) -> Result<Vec<Finding>, Error> {
        let reducer = Reducer::new(recording, self.model.into(), WORKING_DIRECTORY.as_ref());
        let fails =
            |state: &CrashState| checker.run(state.clone()).is_ok_and(|check| !check.succeeded());
        let explained = reducer.explain_candidates(failing, FINDINGS_MAX, fails).into_iter();
        explained
            .map(|(explanation, state)| {
                Ok(Finding { explanation, check: checker.run(state.clone())?, state })
            })
            .collect()
    }
}

/// Fails if the command has changed the original of a copied file, which the check would not read.
fn reject_changes_beside_copy(
    recording: &Recording,
    launch: &programs::Launch,
) -> Result<(), Error> {
    let Some((directory, disk)) = std::env::current_dir().ok().zip(launch.disk_image.as_ref())
    else {
        return Ok(());
    };
    for original in recording
        .changed_paths()
        .filter(|path| !path.starts_with(WORKING_DIRECTORY))
        .map(|path| launch.to_real(path))
    {
        let Ok(relative) = original.strip_prefix(&directory) else { continue };
        let copy = Path::new(WORKING_DIRECTORY).join(relative);
        let is_link =
            |path: &Path| disk.find(path).is_some_and(|inode| disk[inode].link_target().is_some());
        if !copy.ancestors().any(is_link) && directory.parent().is_some() {
            return Err(Error::usage(format!(
                "the command changes {} through its absolute path, but it runs in a copy of the current directory; make it use a relative path, or one below $PWD",
                original.display()
            )));
        }
    }
    Ok(())
}

/// Runs the command again, to look up the callers of the operations in `findings`.
fn add_callers(sandbox: &Sandbox, command: Job, findings: &mut [Finding]) -> Result<(), Error> {
    let mut explanations: Vec<&mut Explanation> =
        findings.iter_mut().map(|it| &mut it.explanation).collect();
    explain::loss_cause::add_callers(HOST, &mut explanations, |probe| {
        sandbox.run(command, probe).map(drop)
    })
}
