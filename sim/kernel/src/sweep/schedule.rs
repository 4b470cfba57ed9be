//! Decides which seed a worker runs next. First runs are started in seed order. A second run is
//! delayed by a chunk of other seeds, and goes to a different worker.
//!
//! The schedule does no I/O and depends only on the order of the calls to it. Results do not depend
//! on the schedule.
//!
//! After the deadline no new seed is started. Pending second runs are still handed out, because
//! their seeds are not finished without them.

use std::collections::{BTreeSet, VecDeque};

use crate::seeds::Seeds;

/// The number of seeds that a worker runs before it is replaced. It is also the number of seeds
/// started between the two runs of a seed, if that many remain.
pub const CHUNK: u32 = 50;

/// A seed that is waiting for its second run.
#[derive(Clone, Debug, PartialEq)]
pub struct Owed<R> {
    /// The seed.
    pub seed: u64,
    /// The result of the first run.
    pub first: R,
    /// The id of the worker that did the first run.
    pub by: u64,
    /// The second run is due once this many first runs have started in total.
    due: u64,
}

/// A unit of work for a worker.
#[derive(Clone, Debug, PartialEq)]
pub enum Task<R> {
    /// The first run of a seed.
    First(u64),
    /// The second run of a seed.
    Again(Owed<R>),
}

/// The remaining work of a sweep. `R` is the result of a run.
pub struct Schedule<R> {
    seeds: Seeds,
    done: BTreeSet<u64>,
    from: Option<u64>,
    begun: u64,
    owed: VecDeque<Owed<R>>,
}

impl<R> Schedule<R> {
    /// Creates a schedule for all `seeds` that are not in `done`.
    pub fn new(seeds: Seeds, done: BTreeSet<u64>) -> Schedule<R> {
        let from = Some(seeds.range.start);
        Schedule { seeds, done, from, begun: 0, owed: VecDeque::new() }
    }

    /// Returns the next task for `worker`, which is `None` if it has not been started yet. Returns
    /// `None` if no work is left.
    pub fn next(&mut self, worker: Option<u64>, late: bool) -> Option<Task<R>> {
        let fresh = if late { None } else { self.fresh() };
        let due = |o: &Owed<R>| fresh.is_none() || o.due <= self.begun;
        let others = self.owed.iter().position(|o| due(o) && Some(o.by) != worker);
        let place = others.or((fresh.is_none() && !self.owed.is_empty()).then_some(0));
        if let Some(owed) = place.and_then(|place| self.owed.remove(place)) {
            return Some(Task::Again(owed));
        }
        let seed = fresh?;
        self.begun += 1;
        self.from = seed.checked_add(1);
        Some(Task::First(seed))
    }

    /// Schedules a second run of `seed`, whose first run was done by `first_worker`.
    pub fn owe(&mut self, seed: u64, first: R, by: u64) {
        let due = self.begun + u64::from(CHUNK);
        self.owed.push_back(Owed { seed, first, by, due });
    }

    fn fresh(&mut self) -> Option<u64> {
        loop {
            let seed = self.seeds.next(self.from?)?;
            self.from = Some(seed);
            if !self.done.remove(&seed) {
                return Some(seed);
            }
            self.from = seed.checked_add(1);
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn second_run_waits_for_other_seeds_and_another_worker() {
        let mut schedule = Schedule::new((0..1_000).into(), BTreeSet::new());
        assert_eq!(schedule.next(Some(1), false), Some(Task::First(0)));
        schedule.owe(0, 0, 1);
        for seed in 1..=u64::from(CHUNK) {
            assert_eq!(schedule.next(Some(1), false), Some(Task::First(seed)));
        }
        // The second run is now due, but not for the worker that did the first.
        assert!(matches!(schedule.next(Some(1), false), Some(Task::First(_))));
        assert!(matches!(schedule.next(Some(2), false), Some(Task::Again(o)) if o.seed == 0));
    }

    #[test]
    fn only_second_runs_start_after_the_deadline() {
        let mut schedule = Schedule::new((0..9).into(), BTreeSet::from([0]));
        assert_eq!(schedule.next(None, false), Some(Task::First(1)));
        schedule.owe(1, 1, 4);
        assert!(matches!(schedule.next(Some(4), true), Some(Task::Again(o)) if o.by == 4));
        assert_eq!(schedule.next(Some(4), true), None);
        assert_eq!(schedule.next(Some(4), false), Some(Task::First(2)));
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
            let mut schedule = Schedule::new((0..len).into(), done.clone());
            let mut first = Vec::new();
            let mut again = Vec::new();
            for worker in workers.iter().cycle() {
                match schedule.next(Some(*worker), false) {
                    Some(Task::First(seed)) => {
                        first.push(seed);
                        if seed % 3 == 0 {
                            schedule.owe(seed, seed, *worker);
                        }
                    }
                    Some(Task::Again(owed)) => again.push(owed.seed),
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
