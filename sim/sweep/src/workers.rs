//! Runs the seeds of one scenario on threads or in worker processes, some of them twice (see
//! `rerun` and `schedule`). A worker process is replaced after a fixed number of seeds, and
//! whenever it would otherwise rerun a seed that it ran itself.

use std::ops::Range;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::Sender;
use std::time::Duration;

use explain::replayer::default_seed_timeout;
use explain::result::SeedResult;
use host::unit::Size;
use runner::error::Error;
use runner::external_programs::{FilesReadCursor, has_external_programs, support};
use runner::parallel::{ShouldStopFn, lock_ignoring_poison, run_workers};
use runner::program_files::ProgramFiles;
use runner::session::Session;
use runner::worker::{
    SeedResponse, TaskSource, WorkerLaunchConfig, WorkerMessage, WorkerPool, WorkerProcess,
};
use seed::outcome::Verdict;
use seed::scenario::Scenario;

use super::schedule::WORKER_LIFETIME_SEEDS;
use super::spec::LoadedRunSpec;
use super::tasks::{SeedTask, TaskQueue};
use super::{rerun, worker};

/// Where seeds run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum SeedIsolation {
    /// On threads of this process. A seed that aborts, overflows its stack or never yields takes
    /// down the process, and neither memory nor wall time is limited. Second runs share the process
    /// too, so they cannot detect a dependence on state that is initialised once per process.
    #[default]
    Threads,
    /// In copies of this executable, whose `main` must call
    /// [`serve_if_worker`](crate::worker::serve_if_worker). A seed that kills its worker twice fails, and
    /// the sweep continues.
    Processes,
}

/// The concurrency, isolation and resource limits for running seeds.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct WorkerConfig {
    /// The number of seeds that run concurrently. The default is one per CPU.
    pub jobs: usize,
    /// Whether seeds run on threads or in processes.
    pub isolation: SeedIsolation,
    /// The memory limit of a worker process. The default is 4 GiB.
    pub memory_limit: Size,
    /// The wall time limit of a seed in a worker process. The default is 60 s, or 1 h if the
    /// scenario runs external programs.
    pub seed_timeout: Option<Duration>,
}

impl Default for WorkerConfig {
    fn default() -> WorkerConfig {
        let jobs = runner::parallel::jobs_or_cpu_count(None);
        WorkerConfig {
            jobs,
            isolation: SeedIsolation::Threads,
            memory_limit: Size(4 << 30),
            seed_timeout: None,
        }
    }
}

impl WorkerConfig {
    /// Returns the wall time limit of one run of `scenario`.
    pub(crate) fn timeout_for(&self, scenario: &Scenario) -> Duration {
        self.seed_timeout.unwrap_or(match self.isolation {
            SeedIsolation::Threads => Duration::MAX,
            SeedIsolation::Processes => default_seed_timeout(scenario),
        })
    }
}

/// The peak resource usage of a set of runs. It is not stored with the results, because it is not
/// deterministic.
#[derive(Clone, Copy, Debug, Default)]
pub struct PeakUsage {
    /// The wall time of the longest run.
    pub wall_time: Duration,
    /// The peak resident memory of a worker process, in bytes.
    pub resident_bytes: u64,
}

/// Runs the remaining seeds of a scenario.
pub(super) struct SeedRunner<'a> {
    session: &'a Session,
    loaded_spec: &'a LoadedRunSpec,
    pub tasks: TaskQueue,
    peak_usage: Mutex<PeakUsage>,
    /// `None` if the results are not stored, or depend on no external program.
    program_files: Option<&'a Mutex<ProgramFiles>>,
    /// Called on a worker's thread as soon as a run fails, before any second run.
    pub on_failure: &'a (dyn Fn(&SeedResult) + Sync),
}

impl<'a> SeedRunner<'a> {
    pub fn new(
        session: &'a Session,
        loaded_spec: &'a LoadedRunSpec,
        tasks: TaskQueue,
    ) -> SeedRunner<'a> {
        SeedRunner {
            session,
            loaded_spec,
            tasks,
            peak_usage: Mutex::default(),
            program_files: None,
            on_failure: &|_| {},
        }
    }

    /// Adds the files that the programs of each run have read to `files`.
    pub fn with_program_files(self, files: Option<&'a Mutex<ProgramFiles>>) -> SeedRunner<'a> {
        let has_programs = has_external_programs(&self.loaded_spec.scenario);
        SeedRunner { program_files: files.filter(|_| has_programs), ..self }
    }

    /// Runs the seeds and passes each result to `finished`, in any order. The first error stops all
    /// workers.
    pub fn run(
        &self,
        workers: &WorkerConfig,
        stop: ShouldStopFn<'_>,
        finished: &mut dyn FnMut(SeedResult) -> Result<(), Error>,
    ) -> Result<PeakUsage, Error> {
        let failed = AtomicBool::new(false);
        let should_stop = &|| stop() || failed.load(Ordering::SeqCst);
        let mut first_error = None;
        let mut receive = |message| {
            let _guard = StopOnPanic(&failed);
            let error = match message {
                WorkerMessage::Result(result) => finished(result).err(),
                WorkerMessage::Fatal(error) => Some(error),
                WorkerMessage::Diagnostic(note) => return self.session.emit_diagnostic(&note),
            };
            if let Some(error) = error {
                first_error.get_or_insert(error);
                failed.store(true, Ordering::SeqCst);
            }
        };
        match workers.isolation {
            SeedIsolation::Threads => self.run_on_threads(workers.jobs, should_stop, &mut receive),
            SeedIsolation::Processes => {
                WorkerPool {
                    launch_config: self.launch_config(workers),
                    jobs: workers.jobs,
                    should_stop,
                }
                .run(&ProcessTasks { runner: self, should_stop }, &mut receive);
            }
        }
        first_error.map_or(Ok(*lock_ignoring_poison(&self.peak_usage)), Err)
    }

    fn launch_config(&self, workers: &WorkerConfig) -> WorkerLaunchConfig {
        let arguments = worker::worker_arguments(&self.loaded_spec.spec, workers.memory_limit);
        let mut config = WorkerLaunchConfig::new(
            self.session,
            arguments,
            self.loaded_spec.inputs_hash(),
            workers.timeout_for(&self.loaded_spec.scenario),
        );
        config.programs_id = support().images_and_executables_hash(&self.loaded_spec.scenario);
        config
    }

    fn run_on_threads(
        &self,
        jobs: usize,
        stop: ShouldStopFn<'_>,
        receive: &mut dyn FnMut(WorkerMessage<SeedResult>),
    ) {
        let worker = |index, messages| {
            let number = index as u64;
            // The threads share one list, which may also have the files of an earlier sweep.
            let mut files_read = FilesReadCursor::default();
            while let Some(task) = self.tasks.next(Some(number), stop) {
                let run = self.loaded_spec.run_request(self.session, &task.request);
                let run = SeedResult { files_read: files_read.take_new(), ..run };
                self.report_or_rerun(&task, run, number, &messages);
            }
        };
        run_workers(jobs.max(1), worker, receive);
    }

    /// Reports a task's result, or schedules a second run if the seed needs one.
    fn report_or_rerun(
        &self,
        task: &SeedTask,
        mut run: SeedResult,
        worker: u64,
        messages: &Sender<WorkerMessage<SeedResult>>,
    ) {
        // Now, because the worker's next results rely on them, and this one may be held back.
        let paths = std::mem::take(&mut run.files_read);
        if let Some(files) = &self.program_files
            && let Err(error) = lock_ignoring_poison(files).add(paths)
        {
            let _ = messages.send(WorkerMessage::Fatal(error));
            return;
        }
        if task.request.examines {
            let _ = messages.send(WorkerMessage::Result(run));
            return;
        }
        let finished = match &task.first_run {
            Some((first, _)) => {
                let result = rerun::combine_with_rerun_result(SeedResult::clone(first), &run);
                if result.verdict != first.verdict {
                    (self.on_failure)(&result);
                }
                self.tasks.on_second_result(result)
            }
            None => {
                if run.verdict == Verdict::Fail {
                    (self.on_failure)(&run);
                }
                self.tasks.on_first_result(run, worker)
            }
        };
        finished.into_iter().for_each(|result| _ = messages.send(WorkerMessage::Result(result)));
    }
}

/// Sets the stop flag if the caller's callback panics. Unwinding joins the worker threads, so they
/// must stop.
struct StopOnPanic<'a>(&'a AtomicBool);

impl Drop for StopOnPanic<'_> {
    fn drop(&mut self) {
        self.0.fetch_or(std::thread::panicking(), Ordering::SeqCst);
    }
}

/// The tasks of a pool of worker processes.
struct ProcessTasks<'a> {
    runner: &'a SeedRunner<'a>,
    should_stop: ShouldStopFn<'a>,
}

impl TaskSource for ProcessTasks<'_> {
    type Task = SeedTask;
    type Result = SeedResult;
    const SEEDS_PER_WORKER_MAX: u32 = WORKER_LIFETIME_SEEDS;

    fn next(&self, worker: &mut Option<WorkerProcess>) -> Option<SeedTask> {
        let number = worker.as_ref().map(|w| w.id);
        let task = self.runner.tasks.next(number, self.should_stop)?;
        if task.first_run.as_ref().is_some_and(|(_, first_worker)| number == Some(*first_worker)) {
            *worker = None;
        }
        Some(task)
    }

    fn seeds(&self, task: &SeedTask) -> Range<u64> {
        task.request.seed..task.request.seed + 1
    }

    fn worker_request_line(&self, task: &SeedTask, _: &Range<u64>) -> String {
        runner::json::to_json_line(&task.request)
    }

    fn seed_label(&self, _: &SeedTask, seed: u64) -> String {
        format!("seed {seed}")
    }

    fn handle_response(
        &self,
        task: &SeedTask,
        SeedResponse { seed, worker, wall_time, response_or_failure }: SeedResponse<'_>,
        messages: &Sender<WorkerMessage<SeedResult>>,
    ) -> Result<(), Error> {
        let run = match response_or_failure {
            Ok(text) => {
                let mut usage = lock_ignoring_poison(&self.runner.peak_usage);
                usage.wall_time = usage.wall_time.max(wall_time);
                usage.resident_bytes = usage.resident_bytes.max(worker.peak_resident_bytes());
                drop(usage);
                let unreadable = |why| {
                    Error::invalid_data(format!(
                        "seed {seed}: invalid response from the worker: {why}"
                    ))
                };
                SeedResult::parse(&text).map_err(unreadable)?
            }
            Err((class, why)) => {
                let name = &self.runner.loaded_spec.scenario.name;
                let result = SeedResult::not_run(name, seed, Verdict::Fail, Some(class), &why);
                SeedResult { aimed: task.request.aimed.clone(), ..result }
            }
        };
        self.runner.report_or_rerun(task, run, worker.id, messages);
        Ok(())
    }
}
