//! Decides which seed a worker runs next. First runs are started in seed order. A second run is
//! delayed by a chunk of other seeds, and goes to a different worker.
//!
//! The schedule does no I/O and depends only on the order of the calls to it. Results do not depend
//! on the schedule.
//!
//! After the deadline no new seed is started. Pending second runs are still handed out, because
//! their seeds are not finished without them.

use std::collections::{BTreeSet, VecDeque};

use runner::seeds::SeedSet;

/// The number of seeds that a worker runs before it is replaced. It is also the number of seeds
/// started between the two runs of a seed, if that many remain.
pub(crate) const WORKER_LIFETIME_SEEDS: u32 = 50;

/// A seed that is waiting for its second run.
#[derive(Clone, Debug, PartialEq)]
pub struct PendingRerun<R> {
    /// The seed.
    pub seed: u64,
    /// The result of the first run.
    pub first_result: R,
    /// The id of the worker that did the first run.
    pub first_worker: u64,
    /// The second run is due once this many first runs have started in total.
    due_after_starts: u64,
}

/// A unit of work for a worker.
#[derive(Clone, Debug, PartialEq)]
pub enum ScheduledRun<R> {
    /// The first run of a seed.
    First(u64),
    /// The second run of a seed.
    Rerun(PendingRerun<R>),
}

/// The remaining work of a sweep. `R` is the result of a run.
pub struct SeedSchedule<R> {
    seeds: SeedSet,
    seeds_with_results: BTreeSet<u64>,
    next_seed: Option<u64>,
    first_runs_started: u64,
    pending_reruns: VecDeque<PendingRerun<R>>,
}

impl<R> SeedSchedule<R> {
    /// Creates a schedule for all `seeds` that are not in `done`.
    pub fn new(seeds: SeedSet, done: BTreeSet<u64>) -> SeedSchedule<R> {
        let next_seed = Some(seeds.range.start);
        SeedSchedule {
            seeds,
            seeds_with_results: done,
            next_seed,
            first_runs_started: 0,
            pending_reruns: VecDeque::new(),
        }
    }

    /// Returns the next task for `worker`, which is `None` if it has not been started yet. Returns
    /// `None` if no work is left.
    pub(crate) fn next_task(
        &mut self,
        worker: Option<u64>,
        is_past_deadline: bool,
    ) -> Option<ScheduledRun<R>> {
        let new_seed = if is_past_deadline { None } else { self.peek_new_seed() };
        let is_due = |o: &PendingRerun<R>| {
            new_seed.is_none() || o.due_after_starts <= self.first_runs_started
        };
        let from_other_worker =
            self.pending_reruns.iter().position(|o| is_due(o) && Some(o.first_worker) != worker);
        let index = from_other_worker
            .or((new_seed.is_none() && !self.pending_reruns.is_empty()).then_some(0));
        if let Some(pending) = index.and_then(|index| self.pending_reruns.remove(index)) {
            return Some(ScheduledRun::Rerun(pending));
        }
        let seed = new_seed?;
        self.first_runs_started += 1;
        self.next_seed = seed.checked_add(1);
        Some(ScheduledRun::First(seed))
    }

    /// Schedules a second run of `seed`, whose first run was done by `first_worker`.
    pub(crate) fn schedule_rerun(&mut self, seed: u64, first_result: R, first_worker: u64) {
        let due_after_starts = self.first_runs_started + u64::from(WORKER_LIFETIME_SEEDS);
        self.pending_reruns.push_back(PendingRerun {
            seed,
            first_result,
            first_worker,
            due_after_starts,
        });
    }

    fn peek_new_seed(&mut self) -> Option<u64> {
        loop {
            let seed = self.seeds.first_at_or_after(self.next_seed?)?;
            self.next_seed = Some(seed);
            if !self.seeds_with_results.remove(&seed) {
                return Some(seed);
            }
            self.next_seed = seed.checked_add(1);
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn second_run_waits_for_other_seeds_and_another_worker() {
        let mut schedule = SeedSchedule::new((0..1_000).into(), BTreeSet::new());
        assert_eq!(schedule.next_task(Some(1), false), Some(ScheduledRun::First(0)));
        schedule.schedule_rerun(0, 0, 1);
        for seed in 1..=u64::from(WORKER_LIFETIME_SEEDS) {
            assert_eq!(schedule.next_task(Some(1), false), Some(ScheduledRun::First(seed)));
        }
        // The second run is now due, but not for the worker that did the first.
        assert!(matches!(schedule.next_task(Some(1), false), Some(ScheduledRun::First(_))));
        assert!(
            matches!(schedule.next_task(Some(2), false), Some(ScheduledRun::Rerun(o)) if o.seed == 0)
        );
    }

    #[test]
    fn only_second_runs_start_after_the_deadline() {
        let mut schedule = SeedSchedule::new((0..9).into(), BTreeSet::from([0]));
        assert_eq!(schedule.next_task(None, false), Some(ScheduledRun::First(1)));
        schedule.schedule_rerun(1, 1, 4);
        assert!(
            matches!(schedule.next_task(Some(4), true), Some(ScheduledRun::Rerun(o)) if o.first_worker == 4)
        );
        assert_eq!(schedule.next_task(Some(4), true), None);
        assert_eq!(schedule.next_task(Some(4), false), Some(ScheduledRun::First(2)));
    }

    proptest! {
        /// In whatever order workers ask for tasks, each seed runs once, plus once more if a second
        /// run is scheduled.
        #[test]
        fn every_run_is_scheduled_exactly_once(
            len in 0u64..200,
            done in prop::collection::btree_set(0u64..200, 0..50),
            workers in prop::collection::vec(0u64..4, 1..50),
        ) {
            let mut schedule = SeedSchedule::new((0..len).into(), done.clone());
            let mut first = Vec::new();
            let mut again = Vec::new();
            for worker in workers.iter().cycle() {
                match schedule.next_task(Some(*worker), false) {
                    Some(ScheduledRun::First(seed)) => {
                        first.push(seed);
                        if seed % 3 == 0 {
                            schedule.schedule_rerun(seed, seed, *worker);
                        }
                    }
                    Some(ScheduledRun::Rerun(pending)) => again.push(pending.seed),
                    None => break,
                }
            }
            let all: Vec<u64> = (0..len).filter(|seed| !done.contains(seed)).collect();
            again.sort_unstable();
            prop_assert_eq!(again, all.iter().copied().filter(|s| s % 3 == 0).collect::<Vec<_>>());
            prop_assert_eq!(first, all);
        }
    }
}
