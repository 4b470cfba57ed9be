//! A pool of worker processes, each driven by a thread that sends it tasks and reads the responses.
//! Sweeps and studies define the tasks.
//!
//! A seed that kills its worker affects no other seed. Workers respond seed by seed, so the culprit
//! is the seed after the last response. It is retried once in a new worker, and if that worker dies
//! too, the death is the seed's result. The first death is only reported on stderr, because it may
//! have an external cause, which must not affect the results.
//!
//! Results arrive in any order. The caller sorts them if necessary.

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::Sender;
use std::time::{Duration, Instant};

use seed::outcome::FailureClass;

use super::process::{NoResponseReason, WorkerLaunchConfig, WorkerProcess};
use crate::error::Error;
use crate::parallel::{ShouldStopFn, run_workers};

/// A message from the worker threads to the caller.
pub enum WorkerMessage<R> {
    /// The result of a finished seed.
    Result(R),
    /// A diagnostic for stderr.
    Diagnostic(String),
    /// An error that ends the sweep or study.
    Fatal(Error),
}

/// A worker's response for one seed.
pub struct SeedResponse<'a> {
    /// The seed.
    pub seed: u64,
    /// The worker that ran the seed.
    pub worker: &'a WorkerProcess,
    /// The wall time that the seed took.
    pub wall_time: Duration,
    /// The response line, or the failure class and reason if the seed killed two workers.
    pub response_or_failure: Result<String, (FailureClass, String)>,
}

/// Supplies tasks to a worker pool, and handles the responses.
pub trait TaskSource: Sync {
    /// A range of seeds that is sent to one worker in a single request.
    type Task;
    /// The result of a seed.
    type Result: Send;
    /// The number of seeds that a worker runs before it is replaced.
    const SEEDS_PER_WORKER_MAX: u32;
    /// Returns the next task for `worker`, which is `None` if it has not been started yet. Returns
    /// `None` if no task is left.
    fn next(&self, worker: &mut Option<WorkerProcess>) -> Option<Self::Task>;
    /// Returns the seeds of a task.
    fn seeds(&self, task: &Self::Task) -> Range<u64>;
    /// Returns the request line for `seeds`, which are some or all of the task's seeds.
    fn worker_request_line(&self, task: &Self::Task, seeds: &Range<u64>) -> String;
    /// Returns the name of a seed in messages on stderr.
    fn seed_label(&self, task: &Self::Task, seed: u64) -> String;
    /// Turns a response into a result, or into a follow-up task.
    fn handle_response(
        &self,
        task: &Self::Task,
        response: SeedResponse<'_>,
        messages: &Sender<WorkerMessage<Self::Result>>,
    ) -> Result<(), Error>;
}

/// The worker processes of a sweep or study.
pub struct WorkerPool<'a> {
    /// How workers are started.
    pub launch_config: WorkerLaunchConfig,
    /// The number of concurrent workers.
    pub jobs: usize,
    /// Once this returns true, no task is started and running tasks are abandoned.
    pub should_stop: ShouldStopFn<'a>,
}

/// The state of the thread that drives one worker process at a time.
struct WorkerDriver<'a, T: TaskSource> {
    pool: &'a WorkerPool<'a>,
    task_source: &'a T,
    next_worker_id: &'a AtomicU64,
    message_sender: Sender<WorkerMessage<T::Result>>,
    worker: Option<WorkerProcess>,
}

impl WorkerPool<'_> {
    /// Runs all tasks, and passes each message to `on_message`.
    pub fn run<T: TaskSource>(
        &self,
        task_source: &T,
        on_message: &mut dyn FnMut(WorkerMessage<T::Result>),
    ) {
        let next_worker_id = &AtomicU64::new(0);
        let drive = |_, message_sender| {
            let mut driver = WorkerDriver {
                pool: self,
                task_source,
                next_worker_id,
                message_sender,
                worker: None,
            };
            if let Err(failure) = driver.run() {
                let _ = driver.message_sender.send(WorkerMessage::Fatal(failure));
            }
        };
        run_workers(self.jobs.max(1), drive, on_message);
    }
}

impl<T: TaskSource> WorkerDriver<'_, T> {
    fn run(&mut self) -> Result<(), Error> {
        while !(self.pool.should_stop)() {
            if self.worker.as_ref().is_some_and(|w| w.seeds_requested >= T::SEEDS_PER_WORKER_MAX) {
                self.worker = None;
            }
            let Some(task) = self.task_source.next(&mut self.worker) else { return Ok(()) };
            let mut seeds = self.task_source.seeds(&task);
            let mut suspect = None;
            while !seeds.is_empty() && self.run_seeds(&task, &mut seeds, &mut suspect)? {}
        }
        Ok(())
    }

    /// Runs `seeds`, removing each finished one, until none is left or the worker dies. `suspect`
    /// is the seed that has already killed one worker. Returns `false` if the pool was stopped.
    fn run_seeds(
        &mut self,
        task: &T::Task,
        seeds: &mut Range<u64>,
        suspect: &mut Option<u64>,
    ) -> Result<bool, Error> {
        let WorkerPool { launch_config, should_stop, .. } = self.pool;
        if self.worker.is_none() {
            let id = self.next_worker_id.fetch_add(1, Ordering::Relaxed);
            self.worker = Some(WorkerProcess::start(launch_config, id, *should_stop)?);
        }
        let worker = self.worker.as_mut().expect("started");
        let mut started = Instant::now();
        let request = self.task_source.worker_request_line(task, seeds);
        let mut send_error = worker.send_request(&request, (seeds.end - seeds.start) as u32).err();
        while !seeds.is_empty() {
            let seed = seeds.start;
            let response = match send_error.take() {
                None => worker.wait_for_response(seed, *should_stop, launch_config.seed_timeout),
                Some(send_error) => Err(send_error),
            };
            let response_or_failure = match response {
                Ok(text) => Ok(text),
                Err(NoResponseReason::Stopped) => return Ok(false),
                Err(NoResponseReason::Died(class, why)) if *suspect == Some(seed) => {
                    Err((class, format!("{why}, twice")))
                }
                Err(NoResponseReason::Died(_, why)) => {
                    let name = self.task_source.seed_label(task, seed);
                    let _ = self
                        .message_sender
                        .send(WorkerMessage::Diagnostic(format!("{name}: {why}; retrying once\n")));
                    (*suspect, self.worker) = (Some(seed), None);
                    return Ok(true);
                }
            };
            let worker_died = response_or_failure.is_err();
            let wall_time = started.elapsed();
            self.task_source.handle_response(
                task,
                SeedResponse { seed, worker, wall_time, response_or_failure },
                &self.message_sender,
            )?;
            (seeds.start, started) = (seed + 1, Instant::now());
            if worker_died {
                self.worker = None;
                return Ok(true);
            }
        }
        Ok(true)
    }
}
