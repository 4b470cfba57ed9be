//! Worker processes, and a thread for each that asks it for the seeds of a task and listens. What a task is,
//! sweeps and studies say. What a seed does to its worker costs that seed
//! at most: answers come seed by seed, so the one after the last answer is it; it is tried once more in a
//! fresh worker, and if that one dies of it too, that is the seed's result. Nothing is told of a first death
//! but on stderr, since it may have come from outside, and results must be those of a run which nobody
//! disturbed.
//!
//! Results come in any order; who wants them in the order of the seeds puts them into it.

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Sender, channel};
use std::time::{Duration, Instant};

use seed::outcome::Class;

use super::process::{Launch, Lost, Process};
use crate::error::Error;
use crate::parallel::Stop;

/// What becomes known while seeds run.
pub enum News<R> {
    /// A seed is finished.
    Result(R),
    /// Something to tell on stderr.
    Note(String),
    /// It cannot go on.
    Trouble(Error),
}

/// What became of a seed.
pub struct Heard<'a> {
    /// The seed.
    pub seed: u64,
    /// Who ran it.
    pub worker: &'a Process,
    /// How long that took.
    pub wall: Duration,
    /// The worker's answer, or how two workers died of it.
    pub answer: Result<String, (Class, String)>,
}

/// What workers are asked for.
pub trait Tasks: Sync {
    /// Some seeds that one worker is asked for in one go.
    type Task;
    /// What a seed comes to.
    type Result: Send;
    /// Seeds that a worker runs before it makes room for a fresh one.
    const SERVED_MAX: u32;
    /// The next task for a worker, or for one that is yet to be started; `None` if nothing is left.
    fn next(&self, worker: &mut Option<Process>) -> Option<Self::Task>;
    /// Its seeds.
    fn seeds(&self, task: &Self::Task) -> Range<u64>;
    /// The line that asks for some of them.
    fn request(&self, task: &Self::Task, seeds: &Range<u64>) -> String;
    /// What a seed of it is called on stderr.
    fn name(&self, task: &Self::Task, seed: u64) -> String;
    /// Makes a result of what was heard, or another task.
    fn hear(
        &self,
        task: &Self::Task,
        heard: Heard<'_>,
        news: &Sender<News<Self::Result>>,
    ) -> Result<(), Error>;
}

/// The workers of a sweep or study.
pub struct Fleet<'a> {
    /// How they are started.
    pub launch: Launch,
    /// How many there are at a time.
    pub jobs: usize,
    /// No task begins after this is set, and those that run are dropped.
    pub stop: Stop<'a>,
}

/// One thread's view.
struct Lane<'a, T: Tasks> {
    fleet: &'a Fleet<'a>,
    tasks: &'a T,
    numbers: &'a AtomicU64,
    news: Sender<News<T::Result>>,
    worker: Option<Process>,
}

impl Fleet<'_> {
    /// Runs all tasks; hands over what becomes known.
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

    /// Takes seeds off a task until none is left or the worker dies. A worker died of the suspect already.
    /// `false` if all ends.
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
                    let _ = self.news.send(News::Note(format!("{name}: {why}; tried once more\n")));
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
