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
use std::sync::mpsc::{Sender, channel};
use std::time::{Duration, Instant};

use seed::outcome::Class;

use super::process::{Launch, Lost, Process};
use crate::error::Error;
use crate::parallel::Stop;

/// A message from the worker threads to the caller.
pub enum News<R> {
    /// The result of a finished seed.
    Result(R),
    /// A diagnostic for stderr.
    Note(String),
    /// An error that ends the sweep or study.
    Trouble(Error),
}

/// A worker's response for one seed.
pub struct Heard<'a> {
    /// The seed.
    pub seed: u64,
    /// The worker that ran the seed.
    pub worker: &'a Process,
    /// The wall time that the seed took.
    pub wall: Duration,
    /// The response line, or the failure class and reason if the seed killed two workers.
    pub answer: Result<String, (Class, String)>,
}

/// Supplies tasks to a worker pool, and handles the responses.
pub trait Tasks: Sync {
    /// A range of seeds that is sent to one worker in a single request.
    type Task;
    /// The result of a seed.
    type Result: Send;
    /// The number of seeds that a worker runs before it is replaced.
    const SERVED_MAX: u32;
    /// Returns the next task for `worker`, which is `None` if it has not been started yet. Returns
    /// `None` if no task is left.
    fn next(&self, worker: &mut Option<Process>) -> Option<Self::Task>;
    /// Returns the seeds of a task.
    fn seeds(&self, task: &Self::Task) -> Range<u64>;
    /// Returns the request line for `seeds`, which are some or all of the task's seeds.
    fn request(&self, task: &Self::Task, seeds: &Range<u64>) -> String;
    /// Returns the name of a seed in messages on stderr.
    fn name(&self, task: &Self::Task, seed: u64) -> String;
    /// Turns a response into a result, or into a follow-up task.
    fn hear(
        &self,
        task: &Self::Task,
        heard: Heard<'_>,
        news: &Sender<News<Self::Result>>,
    ) -> Result<(), Error>;
}

/// The worker processes of a sweep or study.
pub struct Fleet<'a> {
    /// How workers are started.
    pub launch: Launch,
    /// The number of concurrent workers.
    pub jobs: usize,
    /// Once this returns true, no task is started and running tasks are abandoned.
    pub stop: Stop<'a>,
}

/// The state of the thread that drives one worker process at a time.
struct Lane<'a, T: Tasks> {
    fleet: &'a Fleet<'a>,
    tasks: &'a T,
    numbers: &'a AtomicU64,
    news: Sender<News<T::Result>>,
    worker: Option<Process>,
}

impl Fleet<'_> {
    /// Runs all tasks, and passes each message to `on_message`.
    pub fn run<T: Tasks>(&self, tasks: &T, on: &mut dyn FnMut(News<T::Result>)) {
        let numbers = &AtomicU64::new(0);
        let (news, heard) = channel();
        std::thread::scope(|scope| {
            for _ in 0..self.jobs.max(1) {
                let news = news.clone();
                scope.spawn(move || {
                    let mut lane = Lane { fleet: self, tasks, numbers, news, worker: None };
                    if let Err(failure) = lane.run() {
                        let _ = lane.news.send(News::Trouble(failure));
                    }
                });
            }
            drop(news);
            heard.into_iter().for_each(on);
        });
    }
}

impl<T: Tasks> Lane<'_, T> {
    fn run(&mut self) -> Result<(), Error> {
        while !(self.fleet.stop)() {
            if self.worker.as_ref().is_some_and(|w| w.served >= T::SERVED_MAX) {
                self.worker = None;
            }
            let Some(task) = self.tasks.next(&mut self.worker) else { return Ok(()) };
            let mut seeds = self.tasks.seeds(&task);
            let mut suspect = None;
            while !seeds.is_empty() && self.serve(&task, &mut seeds, &mut suspect)? {}
        }
        Ok(())
    }

    /// Runs `seeds`, removing each finished one, until none is left or the worker dies. `suspect`
    /// is the seed that has already killed one worker. Returns `false` if the pool was stopped.
    fn serve(
        &mut self,
        task: &T::Task,
        seeds: &mut Range<u64>,
        suspect: &mut Option<u64>,
    ) -> Result<bool, Error> {
        let Fleet { launch, stop, .. } = self.fleet;
        if self.worker.is_none() {
            let number = self.numbers.fetch_add(1, Ordering::Relaxed);
            self.worker = Some(Process::start(launch, number, *stop)?);
        }
        let worker = self.worker.as_mut().expect("started");
        let mut asked = Instant::now();
        let request = self.tasks.request(task, seeds);
        let mut lost = worker.send(&request, (seeds.end - seeds.start) as u32).err();
        while !seeds.is_empty() {
            let seed = seeds.start;
            let answer = match lost.take() {
                None => worker.answer(seed, *stop, launch.patience),
                Some(lost) => Err(lost),
            };
            let answer = match answer {
                Ok(text) => Ok(text),
                Err(Lost::Stopped) => return Ok(false),
                Err(Lost::Died(class, why)) if *suspect == Some(seed) => {
                    Err((class, format!("{why}, twice")))
                }
                Err(Lost::Died(_, why)) => {
                    let name = self.tasks.name(task, seed);
                    let _ = self.news.send(News::Note(format!("{name}: {why}; retrying once\n")));
                    (*suspect, self.worker) = (Some(seed), None);
                    return Ok(true);
                }
            };
            let dead = answer.is_err();
            let wall = asked.elapsed();
            self.tasks.hear(task, Heard { seed, worker, wall, answer }, &self.news)?;
            (seeds.start, asked) = (seed + 1, Instant::now());
            if dead {
                self.worker = None;
                return Ok(true);
            }
        }
        Ok(true)
    }
}
