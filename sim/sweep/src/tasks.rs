//! Hands out the runs of a sweep to its workers: seeds in order, or the runs that a search plans.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Condvar, Mutex, PoisonError};
use std::time::{Duration, Instant};

use explain::result::SeedResult;
use runner::parallel::{ShouldStopFn, lock_ignoring_poison};
use runner::seeds::SeedSet;

use super::repeated_failures::{Decision, RepeatedFailures};
use super::rerun::{is_sampled_for_rerun, needs_rerun};
use super::schedule::{ScheduledRun, SeedSchedule};
use super::spec::SeedRequest;
use crate::search::AimedRun;
use crate::search::schedule::{NextRun, SearchSchedule};

/// How often a worker that waits for a result checks whether the sweep was stopped.
const STOP_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A run for a worker.
pub(super) struct SeedTask {
    pub request: SeedRequest,
    /// For a second run, the result of the first and the id of its worker.
    pub first_run: Option<(Box<SeedResult>, u64)>,
}

struct Schedules {
    /// In a search it has no seeds, so it hands out second runs immediately.
    seeds: SeedSchedule<Box<SeedResult>>,
    search: Option<SearchSchedule>,
    /// Given requests, which come before anything else.
    requests: VecDeque<SeedRequest>,
    /// Only a search uses it. The shards of an ordinary sweep must store what a single sweep would.
    failures: RepeatedFailures,
    /// The number of first runs that may still start regardless of the deadline.
    guaranteed_runs: u64,
}

/// The remaining work of a sweep.
pub(super) struct TaskQueue {
    schedules: Mutex<Schedules>,
    has_new_result: Condvar,
    /// The aimed runs of a list of seeds, by number.
    listed_aims: BTreeMap<u64, AimedRun>,
    /// After this time, only second runs and guaranteed ones are started.
    pub deadline: Option<Instant>,
}

impl TaskQueue {
    /// All `seeds` that are not in `done`.
    pub(crate) fn of_seeds(
        seeds: SeedSet,
        done: BTreeSet<u64>,
        listed_aims: BTreeMap<u64, AimedRun>,
    ) -> TaskQueue {
        let schedules = Mutex::new(Schedules {
            seeds: SeedSchedule::new(seeds, done),
            search: None,
            requests: VecDeque::new(),
            failures: RepeatedFailures::default(),
            guaranteed_runs: 0,
        });
        TaskQueue { schedules, has_new_result: Condvar::new(), listed_aims, deadline: None }
    }

    pub(crate) fn of_search(search: SearchSchedule) -> TaskQueue {
        let queue = TaskQueue::of_seeds((0..0).into(), BTreeSet::new(), BTreeMap::new());
        let mut schedules = lock_ignoring_poison(&queue.schedules);
        search.stored_fresh_failures().for_each(|run| schedules.failures.on_fresh_result(&run));
        schedules.search = Some(search);
        drop(schedules);
        queue
    }

    pub(crate) fn of_requests(requests: Vec<SeedRequest>) -> TaskQueue {
        let queue = TaskQueue::of_seeds((0..0).into(), BTreeSet::new(), BTreeMap::new());
        lock_ignoring_poison(&queue.schedules).requests = requests.into();
        queue
    }

    /// Lets the next `count` first runs start regardless of the deadline.
    pub(crate) fn guarantee_runs(&self, count: u64) {
        lock_ignoring_poison(&self.schedules).guaranteed_runs = count;
    }

    /// Returns the next task for `worker`, which is `None` if it has not been started yet. It blocks
    /// while a search needs the results of other workers.
    pub fn next(&self, worker: Option<u64>, stop: ShouldStopFn<'_>) -> Option<SeedTask> {
        let first = |schedules: &mut Schedules, seed, aimed| {
            schedules.guaranteed_runs = schedules.guaranteed_runs.saturating_sub(1);
            Some(SeedTask {
                request: SeedRequest { seed, aimed, is_rerun: false, costs: None, examines: false },
                first_run: None,
            })
        };
        let mut schedules = lock_ignoring_poison(&self.schedules);
        while !stop() {
            if let Some(request) = schedules.requests.pop_front() {
                return Some(SeedTask { request, first_run: None });
            }
            let is_late = schedules.guaranteed_runs == 0
                && self.deadline.is_some_and(|deadline| Instant::now() >= deadline);
            match schedules.seeds.next_task(worker, is_late) {
                Some(ScheduledRun::First(seed)) => {
                    return first(&mut schedules, seed, self.listed_aims.get(&seed).cloned());
                }
                Some(ScheduledRun::Rerun(pending)) => {
                    let aimed = pending.first_result.aimed.clone();
                    let costs = pending.first_result.measured_costs.clone();
                    let request = SeedRequest {
                        seed: pending.seed,
                        aimed,
                        is_rerun: true,
                        costs,
                        examines: false,
                    };
                    let first_run = Some((pending.first_result, pending.first_worker));
                    return Some(SeedTask { request, first_run });
                }
                None => {}
            }
            match schedules.search.as_mut().filter(|_| !is_late)?.next() {
                NextRun::Start(number, aimed) => {
                    if schedules.is_fresh_in_search(number) {
                        schedules.failures.on_fresh_start(number);
                    }
                    return first(&mut schedules, number, aimed);
                }
                NextRun::Done => break,
                NextRun::Wait => {
                    let woken = self.has_new_result.wait_timeout(schedules, STOP_POLL_INTERVAL);
                    schedules = woken.unwrap_or_else(PoisonError::into_inner).0;
                }
            }
        }
        None
    }

    /// Takes the result of a first run on `worker`, and may schedule a second. Returns the results that
    /// have become final.
    pub(crate) fn on_first_result(&self, result: SeedResult, worker: u64) -> Vec<SeedResult> {
        let mut schedules = lock_ignoring_poison(&self.schedules);
        schedules.search.iter_mut().for_each(|search| search.on_result(&result));
        self.has_new_result.notify_all();
        if !needs_rerun(&result) {
            return schedules.settle(Some(result));
        }
        if schedules.search.is_some() && !is_sampled_for_rerun(result.seed) {
            schedules.failures.hold(result, worker);
        } else {
            schedules.seeds.schedule_rerun(result.seed, Box::new(result), worker);
        }
        schedules.settle(None)
    }

    /// Takes the combined result of both runs of a seed. Returns the results that have become final.
    pub(crate) fn on_second_result(&self, result: SeedResult) -> Vec<SeedResult> {
        let mut schedules = lock_ignoring_poison(&self.schedules);
        self.has_new_result.notify_all();
        schedules.settle(Some(result))
    }
}

impl Schedules {
    fn is_fresh_in_search(&self, number: u64) -> bool {
        self.search.as_ref().is_some_and(|search| search.is_fresh(number))
    }

    /// Returns the `finished` result, and those of the held failures that now need no second run.
    fn settle(&mut self, mut finished: Option<SeedResult>) -> Vec<SeedResult> {
        let mut results = Vec::new();
        loop {
            if let Some(result) = finished.take() {
                if self.is_fresh_in_search(result.seed) {
                    self.failures.on_fresh_result(&result);
                }
                results.push(result);
            }
            match self.failures.next_decision() {
                Some(Decision::Final(result)) => finished = Some(result),
                Some(Decision::Rerun(result, worker)) => {
                    self.seeds.schedule_rerun(result.seed, Box::new(result), worker);
                }
                None => return results,
            }
        }
    }
}
