//! Decides which run of a search starts next, so that the results do not depend on the number of
//! workers or on interrupts.
//!
//! Every other run is a fresh seed, and can start at any time. Each of the rest is planned from exactly
//! the results up to a fixed distance before it, and waits for those.

use std::collections::BTreeMap;

use explain::result::SeedResult;
use runner::result_store::LinesBySeed;
use runner::seeds::SeedSet;

use super::{AimedRun, Planner};

/// The position of the first run that may be aimed.
const FIRST_PLANNED: u64 = 3;

/// The number of results from which the run at `position` is planned. The distance grows, so that a
/// short search learns quickly and a long one keeps many workers busy.
fn results_before(position: u64) -> u64 {
    position - (position / 8).clamp(1, 64)
}

/// What a worker does next.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum NextRun {
    /// Start the run with this number.
    Start(u64, Option<AimedRun>),
    /// Wait for a result.
    Wait,
    Done,
}

/// The remaining runs of a search. A position counts the runs of this shard from 0.
pub(crate) struct SearchSchedule {
    planner: Planner,
    seeds: SeedSet,
    /// The results of an earlier invocation that have not been learnt.
    stored: LinesBySeed,
    /// The new results that have not been learnt, by number.
    finished: BTreeMap<u64, SeedResult>,
    learnt_count: u64,
    next_fresh: u64,
    next_planned: u64,
    /// The numbers that need no run.
    done: std::collections::BTreeSet<u64>,
}

impl SearchSchedule {
    pub fn new(planner: Planner, seeds: SeedSet, stored: LinesBySeed) -> SearchSchedule {
        SearchSchedule {
            planner,
            seeds,
            done: stored.keys().copied().collect(),
            stored,
            finished: BTreeMap::new(),
            learnt_count: 0,
            next_fresh: 0,
            next_planned: FIRST_PLANNED,
        }
    }

    fn number_at(&self, position: u64) -> Option<u64> {
        let first = self.seeds.first_at_or_after(0)?;
        let number = first.checked_add(position.checked_mul(self.seeds.shard.shard_count)?)?;
        self.seeds.contains(number).then_some(number)
    }

    /// Whether the run with this number is one that starts without waiting for any result.
    pub(crate) fn is_fresh(&self, number: u64) -> bool {
        let first = self.seeds.first_at_or_after(0).unwrap_or(0);
        let position = number.saturating_sub(first) / self.seeds.shard.shard_count;
        position < FIRST_PLANNED || (position - FIRST_PLANNED) % 2 == 1
    }

    /// The stored results of such runs that failed.
    pub(crate) fn stored_fresh_failures(&self) -> impl Iterator<Item = SeedResult> {
        // Most lines need no parsing.
        let lines = self.stored.iter().filter(|(number, line)| {
            self.is_fresh(**number) && line.contains(r#""verdict":"fail""#)
        });
        lines.filter_map(|(_, line)| SeedResult::parse(line).ok())
    }

    /// Takes the result of a run's first execution.
    pub fn on_result(&mut self, result: &SeedResult) {
        self.finished.insert(result.seed, result.clone());
    }

    pub fn next(&mut self) -> NextRun {
        loop {
            let fresh = self.number_at(self.next_fresh);
            let planned = self.number_at(self.next_planned);
            let is_turn_of_planned = fresh.is_none() || self.next_planned < self.next_fresh;
            let (number, aimed) = match (planned, fresh) {
                (Some(number), _) if is_turn_of_planned && self.learn_results() => {
                    self.next_planned += 2;
                    (number, self.planner.plan(number))
                }
                (_, Some(number)) => {
                    self.next_fresh += if self.next_fresh + 1 < FIRST_PLANNED { 1 } else { 2 };
                    (number, None)
                }
                (Some(_), None) => return NextRun::Wait,
                (None, None) => return NextRun::Done,
            };
            if !self.done.remove(&number) {
                return NextRun::Start(number, aimed);
            }
        }
    }

    /// Learns the results that the next planned run needs. Returns whether all of them are there.
    fn learn_results(&mut self) -> bool {
        while self.learnt_count < results_before(self.next_planned) {
            let number = self.number_at(self.learnt_count).expect("a later position has a number");
            if let Some(result) = self.finished.remove(&number) {
                self.planner.learn(&result);
            } else if let Some(line) = self.stored.remove(&number) {
                // The sweep reports an unreadable line when it counts it.
                SeedResult::parse(&line).iter().for_each(|result| self.planner.learn(result));
            } else {
                return false;
            }
            self.learnt_count += 1;
        }
        true
    }
}
