//! Runs the seeds of one scenario on threads or in worker processes, some of them twice (see
//! `rerun` and `schedule`). A worker process is replaced after a fixed number of seeds, and
//! whenever it would otherwise rerun a seed that it ran itself.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Sender, channel};
use std::time::{Duration, Instant};

use host::unit::Size;
use seed::outcome::Verdict;

use super::commands::has_programs;
use super::rerun;
use super::schedule::{CHUNK, Schedule, Task};
use super::spec::LoadedSpec;
use super::worker::{self, Request};
use crate::error::Error;
use crate::parallel::{Stop, locked};
use crate::result::SeedResult;
use crate::seeds::Seeds;
use crate::session::Session;
use crate::worker::{Fleet, Heard, Launch, News, Process, Tasks};

/// The default wall time limits of a seed, without and with external programs. The second is long
/// because a real cluster can take minutes per seed on a slow machine, and the tracer itself
/// detects a program that spins.
const SEED_TIMEOUT: Duration = Duration::from_secs(60);
const PROGRAM_TIMEOUT: Duration = Duration::from_secs(3_600);

/// Where seeds run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Isolation {
    /// On threads of this process. A seed that aborts, overflows its stack or never yields takes
    /// down the process, and neither memory nor wall time is limited. Second runs share the process
    /// too, so they cannot detect a dependence on state that is initialised once per process.
    #[default]
    Threads,
    /// In copies of this executable, whose `main` must call
    /// [`serve_if_worker`](crate::serve_if_worker). A seed that kills its worker twice fails, and
    /// the sweep continues.
    Processes,
}

/// The concurrency, isolation and resource limits for running seeds.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Workers {
    /// The number of seeds that run concurrently. The default is one per CPU.
    pub jobs: usize,
    /// Whether seeds run on threads or in processes.
    pub isolation: Isolation,
    /// The memory limit of a worker process. The default is 4 GiB.
    pub memory: Size,
    /// The wall time limit of a seed in a worker process. The default is 60 s, or 1 h if the
    /// scenario runs external programs.
    pub seed_timeout: Option<Duration>,
}

impl Default for Workers {
    fn default() -> Workers {
        let jobs = crate::parallel::jobs(None);
        Workers { jobs, isolation: Isolation::Threads, memory: Size(4 << 30), seed_timeout: None }
    }
}

/// The peak resource usage of a set of runs. It is not stored with the results, because it is not
/// deterministic.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct Spent {
    /// The wall time of the longest run.
    pub wall: Duration,
    /// The peak resident memory of a worker process, in bytes.
    pub memory: u64,
}

/// Runs the remaining seeds of a scenario.
pub struct Runner<'a> {
    session: &'a Session,
    loaded: &'a LoadedSpec,
    schedule: Mutex<Schedule<Box<SeedResult>>>,
    deadline: Option<Instant>,
    spent: Mutex<Spent>,
}

impl<'a> Runner<'a> {
    /// Creates a runner for all `seeds` that are not in `done`. After `deadline`, only second runs
    /// are started.
    pub fn new(
        session: &'a Session,
        loaded: &'a LoadedSpec,
        seeds: Seeds,
        done: BTreeSet<u64>,
        deadline: Option<Instant>,
    ) -> Runner<'a> {
        let schedule = Mutex::new(Schedule::new(seeds, done));
        Runner { session, loaded, schedule, deadline, spent: Mutex::default() }
    }

    /// Runs the seeds and passes each result to `finished`, in any order. The first error stops all workers.
    pub fn run(
        &self,
        workers: &Workers,
        stop: Stop<'_>,
        finished: &mut dyn FnMut(SeedResult) -> Result<(), Error>,
    ) -> Result<Spent, Error> {
        let failed = AtomicBool::new(false);
        let stop = &|| stop() || failed.load(Ordering::SeqCst);
        let mut first_error = None;
        let mut receive = |news| {
            let _guard = SetOnPanic(&failed);
            let error = match news {
                News::Result(result) => finished(result).err(),
                News::Trouble(error) => Some(error),
                News::Note(note) => return self.session.note(&note),
            };
            if let Some(error) = error {
                first_error.get_or_insert(error);
                failed.store(true, Ordering::SeqCst);
            }
        };
        match workers.isolation {
            Isolation::Threads => self.run_on_threads(workers.jobs, stop, &mut receive),
            Isolation::Processes => {
                Fleet { launch: self.launch(workers), jobs: workers.jobs, stop }
                    .run(self, &mut receive);
            }
        }
        first_error.map_or(Ok(*locked(&self.spent)), Err)
    }

    fn launch(&self, workers: &Workers) -> Launch {
        let usual =
            if has_programs(&self.loaded.scenario) { PROGRAM_TIMEOUT } else { SEED_TIMEOUT };
        let arguments = worker::arguments(&self.loaded.spec, workers.memory);
        Launch::new(
            self.session,
            arguments,
            self.loaded.contents(),
            workers.seed_timeout.unwrap_or(usual),
        )
    }

    fn run_on_threads(
        &self,
        jobs: usize,
        stop: Stop<'_>,
        receive: &mut dyn FnMut(News<SeedResult>),
    ) {
        let (news, received) = channel();
        std::thread::scope(|scope| {
            for number in 0..jobs.max(1) as u64 {
                let news = news.clone();
                scope.spawn(move || {
                    while !stop()
                        && let Some(task) = self.next_task(Some(number))
                    {
                        let Request { seed, again } = request(&task);
                        self.finish(
                            &task,
                            self.loaded.run(self.session, seed, again),
                            number,
                            &news,
                        );
                    }
                });
            }
            drop(news);
            received.into_iter().for_each(receive);
        });
    }

    fn next_task(&self, worker: Option<u64>) -> Option<SeedTask> {
        let late = self.deadline.is_some_and(|deadline| Instant::now() >= deadline);
        locked(&self.schedule).next(worker, late)
    }

    /// Reports a task's result, or schedules a second run if the seed needs one.
    fn finish(
        &self,
        task: &SeedTask,
        run: SeedResult,
        worker: u64,
        news: &Sender<News<SeedResult>>,
    ) {
        let result = match task {
            Task::First(seed) if rerun::wanted(&run) => {
                return locked(&self.schedule).owe(*seed, Box::new(run), worker);
            }
            Task::First(_) => run,
            Task::Again(owed) => rerun::compare(SeedResult::clone(&owed.first), &run),
        };
        let _ = news.send(News::Result(result));
    }
}

/// Sets the stop flag if the caller's callback panics. Unwinding joins the worker threads, so they
/// must stop.
struct SetOnPanic<'a>(&'a AtomicBool);

impl Drop for SetOnPanic<'_> {
    fn drop(&mut self) {
        self.0.fetch_or(std::thread::panicking(), Ordering::SeqCst);
    }
}

type SeedTask = Task<Box<SeedResult>>;

fn request(task: &SeedTask) -> Request {
    match task {
        Task::First(seed) => Request { seed: *seed, again: false },
        Task::Again(owed) => Request { seed: owed.seed, again: true },
    }
}

impl Tasks for Runner<'_> {
    type Task = SeedTask;
    type Result = SeedResult;
    const SERVED_MAX: u32 = CHUNK;

    fn next(&self, worker: &mut Option<Process>) -> Option<SeedTask> {
        let number = worker.as_ref().map(|w| w.number);
        let task = self.next_task(number)?;
        if matches!(&task, Task::Again(owed) if number == Some(owed.by)) {
            *worker = None;
        }
        Some(task)
    }

    fn seeds(&self, task: &SeedTask) -> Range<u64> {
        let seed = request(task).seed;
        seed..seed + 1
    }

    fn request(&self, task: &SeedTask, _: &Range<u64>) -> String {
        request(task).line()
    }

    fn name(&self, _: &SeedTask, seed: u64) -> String {
        format!("seed {seed}")
    }

    fn hear(
        &self,
        task: &SeedTask,
        Heard { seed, worker, wall, answer }: Heard<'_>,
        news: &Sender<News<SeedResult>>,
    ) -> Result<(), Error> {
        let run = match answer {
            Ok(text) => {
                let mut spent = locked(&self.spent);
                spent.wall = spent.wall.max(wall);
                spent.memory = spent.memory.max(worker.memory_max());
                drop(spent);
                let unreadable = |why| {
                    Error::data(format!("seed {seed}: invalid response from the worker: {why}"))
                };
                SeedResult::parse(&text).map_err(unreadable)?
            }
            Err((class, why)) => SeedResult::not_run(
                &self.loaded.scenario.name,
                seed,
                Verdict::Fail,
                Some(class),
                &why,
            ),
        };
        self.finish(task, run, worker.number, news);
        Ok(())
    }
}
