//! Runs one command on a simulated host whose disk has given contents.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use filesystem::Tree;
use filesystem::crash::{Probe, Recording};
use filesystem::device::Device;
use host::{Host, Members};
use programs::{Launch, OutputLine, ProjectSettings};
use record::evidence::{NoteKind, RunNote};
use runner::error::Error;
use runner::library::Library;
use runner::parallel::lock_ignoring_poison;
use runner::session::Session;
use runner::start_date::derive_from_command;
use seed::history::Trace;
use seed::registry::{NoParams, Registry, define_node, define_workload};
use seed::run::{Hooks, Options, leak, run_seed};
use seed::scenario::Scenario;
use seed::workload::{Client, ClientFuture, Workload, WorkloadRun};
use util::Invalid;

/// The command is the only client of a cluster that does nothing.
const SCENARIO: &str = r#"
title = "One command"
profile = "ssd_lan"
boot = "0s"
duration = "24h"

[cluster]
node = "idle"
hosts = 1

[[workload]]
kind = "job"

[limits]
polls = 100000000000
"#;
/// The name of the command's host.
pub(super) const HOST: &str = "c1";
/// How many of a command's last lines of output are kept, and how much of each.
const OUTPUT_LINES_MAX: usize = 10;
const OUTPUT_LINE_CHARS_MAX: usize = 300;

/// How a command ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ending {
    /// With this exit code.
    Exited(i32),
    /// It was still running after this much virtual time.
    TimedOut(Duration),
    /// The simulator could not start or continue it, for this reason.
    Aborted(String),
}

impl std::fmt::Display for Ending {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Ending::Exited(code) => write!(f, "exited with {code}"),
            Ending::TimedOut(limit) => {
                write!(f, "did not exit within {} (--timeout)", host::unit::show_duration(*limit))
            }
            Ending::Aborted(why) => write!(f, "did not finish: {why}"),
        }
    }
}

/// The result of one run of a command.
#[derive(Clone, Debug)]
pub struct Execution {
    /// How it ended.
    pub ending: Ending,
    /// Its last lines on stdout and stderr.
    pub last_lines: Vec<String>,
    /// A sentence for each unsupported syscall that it made.
    pub unsupported: Vec<String>,
    /// The notes of its host.
    pub notes: Vec<RunNote>,
    pub(super) duration: Duration,
    pub(super) recording: Option<Recording>,
}

impl Execution {
    /// Whether it exited with 0.
    pub fn succeeded(&self) -> bool {
        self.ending == Ending::Exited(0)
    }

    /// How it ended, followed by its last lines and what the simulated kernel refused.
    pub(super) fn describe(&self) -> String {
        let notes = self.notes.iter().filter(|note| note.kind == NoteKind::Refusal);
        let refusals = notes.map(|note| format!("(refused: {})", note.text));
        let lines = self.last_lines.iter().cloned().chain(refusals);
        lines.fold(self.ending.to_string(), |text, line| format!("{text}\n    {line}"))
    }
}

/// A command to run.
#[derive(Clone)]
pub(super) struct Job {
    pub launch: Launch,
    /// The virtual time before it starts.
    pub delay: Duration,
    pub timeout: Duration,
}

impl Job {
    /// Prepares the command `line` to run in a copy of the current directory.
    pub fn new(line: &str, timeout: Duration) -> Result<Job, Invalid> {
        let project = ProjectSettings { copy_project: true, ..Default::default() };
        programs::find(line)?;
        let mut launch = Launch::new(line, HOST, &Members { me: 0, all: Vec::new() }, &project)?;
        launch.program.ends_with_first = true;
        Ok(Job { launch, delay: Duration::ZERO, timeout })
    }

    pub fn on_disk(mut self, disk: Tree) -> Job {
        self.launch.disk_image = Some(disk);
        self
    }
}

/// What the job's client leaves for the caller.
#[derive(Default)]
struct JobResult {
    ending: Option<(Ending, Duration)>,
    last_lines: VecDeque<String>,
    recording: Option<Recording>,
}

#[derive(Clone, Default)]
struct JobWorkload {
    /// `None` in the scenario as it is loaded. Each run replaces that workload.
    job: Option<Job>,
    result: Arc<Mutex<JobResult>>,
}

impl Workload for JobWorkload {
    fn clients(&self) -> u64 {
        1
    }

    fn start(&self) -> Arc<dyn WorkloadRun> {
        Arc::new(self.clone())
    }
}

impl WorkloadRun for JobWorkload {
    fn load(self: Arc<Self>, client: Client) -> ClientFuture {
        Box::pin(async move { self.run(client.host).await })
    }

    fn read_back(self: Arc<Self>, _: Client) -> ClientFuture {
        Box::pin(async {})
    }
}

impl JobWorkload {
    async fn run(&self, host: Host) {
        let Some(job) = &self.job else { return };
        let result = self.result.clone();
        let listener = Arc::new(move |line: OutputLine<'_>| {
            let lines = &mut lock_ignoring_poison(&result).last_lines;
            let text: String = line.text.chars().take(OUTPUT_LINE_CHARS_MAX).collect();
            lines.extend(Some(text).filter(|text| !text.trim().is_empty()));
            lines.drain(..lines.len().saturating_sub(OUTPUT_LINES_MAX));
            true
        });
        let clock = host.clock();
        clock.sleep(job.delay).await;
        let start = clock.now();
        let command = programs::run_program(host.clone(), job.launch.clone(), listener);
        let ending = match clock.timeout(job.timeout, command).await {
            Some(Ok(code)) => Ending::Exited(code),
            Some(Err(error)) => Ending::Aborted(error.to_string()),
            None => Ending::TimedOut(job.timeout),
        };
        let files = host.service::<Box<dyn Device>>().and_then(|device| device.mount());
        let mut result = lock_ignoring_poison(&self.result);
        result.recording = files.and_then(|files| files.borrow().recording_mut().cloned());
        result.ending = Some((ending, clock.now().since(start)));
    }
}

/// Runs jobs, each on a new simulated host.
pub(super) struct Sandbox {
    registry: &'static Registry,
    scenario: Scenario,
    seed: u64,
}

impl Sandbox {
    /// `words` are those of the commands and their environment.
    pub fn new(session: &Session, seed: u64, words: &[String]) -> Result<Sandbox, Error> {
        let idle = |host: Host, _: NoParams, _| async move {
            host.stopping().await;
            Ok(())
        };
        let registry = leak(Registry {
            nodes: vec![define_node("idle", "Does nothing.", &[], &[], |_| Ok(()), idle)],
            workloads: vec![define_workload("job", "Runs a job.", |_: NoParams| {
                Ok(JobWorkload::default())
            })],
            scenarios: vec![("crash", SCENARIO)],
            profiles: session.registry.profiles.clone(),
            ..Registry::default()
        });
        let scenario = Library::builtin(registry).load("crash", &[])?;
        Ok(Sandbox { registry, scenario: derive_from_command(scenario, words), seed })
    }

    /// `Err` means that the simulator itself failed.
    pub fn run(&self, job: Job, probe: Arc<Probe>) -> Result<Execution, Error> {
        let result = Arc::<Mutex<JobResult>>::default();
        let workloads: Vec<Arc<dyn Workload>> =
            vec![Arc::new(JobWorkload { job: Some(job), result: result.clone() })];
        let mut scenario = self.scenario.clone();
        scenario.workloads = workloads;
        let scenario = Arc::new(scenario);
        let options = Options { trace: Trace::Short, ..Options::seed(self.seed) };
        let run = run_seed(&scenario, self.registry, &options, Hooks::default().attach(probe));
        let run = run.map_err(|error| Error::of_run("crash", &error))?;
        let JobResult { ending, last_lines, recording } =
            std::mem::take(&mut *lock_ignoring_poison(&result));
        let (ending, duration) = ending.unwrap_or_else(|| {
            let why = run.violations.first().map_or("the run ended", |it| &it.text);
            (Ending::Aborted(why.to_string()), Duration::ZERO)
        });
        let unsupported = run.trace.iter().filter(|line| line.word == "unanswered");
        Ok(Execution {
            ending,
            last_lines: last_lines.into(),
            unsupported: unsupported.map(|line| line.text.clone()).collect(),
            notes: run.evidence.notes,
            duration,
            recording,
        })
    }
}
