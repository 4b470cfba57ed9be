//! Decides what each stop of a program costs in one run.
//!
//! A cost belongs to a history, not to a piece of code: the same function takes longer on more data.
//! So a run follows an earlier trace for as long as its stops are that trace's, and measures from the
//! first difference on. A replay never differs. A run without one of the faults differs after the time
//! of that fault, and is identical before it, which is what shrinking needs.

use util::invariant;

use super::{CostEntry, CostTrace, ENTRY_INTERVAL_MAX_NS};
use crate::Time;

/// Shorter bursts of a thread add up until they reach this. It limits the length of a trace, and is
/// the most that charging adds to the latency of an operation that was not itself that slow.
const COST_MIN_US: u64 = 250;

/// A thread that has stopped at a syscall, or at a read of a clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Stop {
    pub at: Time,
    pub host: u32,
    pub tid: u32,
    /// The number of that read on its host, counted from 1 in each boot.
    pub clock_read: Option<u64>,
}

#[derive(Default)]
pub(crate) struct CostLedger {
    /// The traces that begin with `entries`, and whose next entry may still come. The oldest is first.
    followed: Vec<CostTrace>,
    entries: Vec<CostEntry>,
    last_stop: Option<CostEntry>,
}

impl CostLedger {
    pub fn following(mut traces: Vec<CostTrace>) -> CostLedger {
        traces.retain(|trace| !trace.is_empty());
        CostLedger { followed: traces, ..CostLedger::default() }
    }

    /// Returns the cost of a stop in microseconds. Its thread has used `unpaid_us` of real CPU time
    /// since its last cost.
    pub fn charge(&mut self, stop: Stop, unpaid_us: u64) -> u64 {
        let previous = self.last_stop.map_or((0, 0), |last| (last.number, last.stop.at));
        invariant!(previous.1 <= stop.at, "a program stopped at an earlier time than before");
        let number = previous.0 + 1;
        let free = CostEntry { number, stop, cost_us: 0 };
        let entry = if stop.clock_read.is_some() {
            self.entry_at_clock_read(free, unpaid_us)
        } else {
            self.last_stop = Some(free);
            self.entry_at_syscall(free, unpaid_us)
        };
        let Some(entry) = entry else { return 0 };
        let next = self.entries.len();
        self.followed.retain(|trace| trace.get(next) == Some(&entry));
        self.entries.push(entry);
        self.last_stop = Some(free);
        entry.cost_us
    }

    fn entry_at_syscall(&mut self, free: CostEntry, unpaid_us: u64) -> Option<CostEntry> {
        let next = self.entries.len();
        self.followed.retain(|trace| match trace.get(next) {
            Some(entry) if entry.number == free.number => entry.stop == free.stop,
            Some(entry) => entry.number > free.number && entry.stop.at >= free.stop.at,
            None => false,
        });
        if self.is_following() {
            return self.entries_due_at(free.number).next();
        }
        let last_at = self.entries.last().map_or(0, |entry| entry.stop.at);
        let is_overdue = free.stop.at - last_at >= ENTRY_INTERVAL_MAX_NS;
        measured(free, unpaid_us).or(is_overdue.then_some(free))
    }

    /// Another machine may not stop at this read, so it leaves no mark unless it has a cost.
    fn entry_at_clock_read(&self, free: CostEntry, unpaid_us: u64) -> Option<CostEntry> {
        if !self.is_following() {
            return measured(free, unpaid_us);
        }
        self.entries_due_at(free.number).find(|entry| entry.stop == free.stop)
    }

    /// The next entries of the followed traces that are at the stop `number`.
    fn entries_due_at(&self, number: u64) -> impl Iterator<Item = CostEntry> {
        let next = self.followed.iter().filter_map(|trace| trace.get(self.entries.len()).copied());
        next.filter(move |entry| entry.number == number)
    }

    /// The read of a clock at which a followed trace has its next cost, if that is in this `turn`.
    pub fn planned_clock_read(&self, turn: Stop) -> Option<u64> {
        let due = self.entries_due_at(self.last_stop.map_or(0, |last| last.number) + 1);
        let in_turn = due.filter(|entry| Stop { clock_read: None, ..entry.stop } == turn);
        in_turn.filter_map(|entry| entry.stop.clock_read).min()
    }

    /// Whether the last cost came from a trace.
    pub(crate) fn is_following(&self) -> bool {
        !self.followed.is_empty()
    }

    /// The trace with which another run repeats this one.
    pub fn finish(mut self) -> CostTrace {
        // A run that has only stopped sooner must not add an entry: a replay of the longer run would
        // take it for one of its own, and lose its trace.
        if let Some(longer) = self.followed.first() {
            return longer.clone();
        }
        let last_number = self.entries.last().map_or(0, |entry| entry.number);
        self.entries.extend(self.last_stop.filter(|stop| stop.number > last_number));
        self.entries.into()
    }
}

fn measured(free: CostEntry, unpaid_us: u64) -> Option<CostEntry> {
    (unpaid_us >= COST_MIN_US).then_some(CostEntry { cost_us: unpaid_us, ..free })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// The virtual time before a stop, its thread, and what the real machine measures for it.
    type Step = (Time, u32, u64);

    /// This thread reads a clock instead of making syscalls. It stops there only if the ledger plans
    /// that, or if a tick has come, which here is whenever an odd time is measured.
    const CLOCK_READER: u32 = 2;

    /// Runs three threads whose costs take virtual time. Returns the cost of each stop, and the trace.
    fn run(steps: &[Step], known: &[CostTrace]) -> (Vec<u64>, CostTrace) {
        let mut ledger = CostLedger::following(known.to_vec());
        let mut unpaid = [0; 3];
        let mut at = 0;
        let mut costs = Vec::new();
        for (index, (wait, tid, measured)) in (1..).zip(steps) {
            at += wait;
            let unpaid = &mut unpaid[*tid as usize];
            *unpaid += measured;
            let turn = Stop { at, host: 0, tid: *tid, clock_read: None };
            let cost = if *tid != CLOCK_READER {
                ledger.charge(turn, *unpaid)
            } else if measured % 2 == 1 || ledger.planned_clock_read(turn) == Some(index) {
                ledger.charge(Stop { clock_read: Some(index), ..turn }, *unpaid)
            } else {
                0
            };
            if cost > 0 {
                *unpaid = 0;
            }
            at += 1_000 * cost;
            costs.push(cost);
        }
        (costs, ledger.finish())
    }

    fn steps() -> impl Strategy<Value = Vec<Step>> {
        let wait = prop_oneof![Just(0), 0..30_000_000_u64];
        let measured = prop_oneof![5 => 0..100_u64, 1 => 0..2_000_000_u64];
        prop::collection::vec((wait, 0..3_u32, measured), 0..60)
    }

    /// The same stops on a machine that measures something else.
    fn on_other_machine(steps: &[Step], noise: u64) -> Vec<Step> {
        let measure = |(index, step): (u64, &Step)| (step.0, step.1, (noise + index * 7_919) % 900);
        (0..).zip(steps).map(measure).collect()
    }

    #[test]
    fn short_bursts_add_up() {
        let (costs, trace) = run(&[(1_000, 0, 10); 10_000], &[]);
        assert_eq!(costs.iter().sum::<u64>(), 100_000);
        assert_eq!(trace.len() as u64, 100_000 / COST_MIN_US);
    }

    #[test]
    fn a_run_that_differs_measures_its_own_costs() {
        let mut steps = vec![(10_000_000, 0, 0); 20];
        let (_, idle) = run(&steps, &[]);
        steps[5].0 += 1;
        steps[12].2 = 2_000_000;
        assert_eq!(run(&steps, &[idle]).0[12], 2_000_000);
    }

    proptest! {
        #[test]
        fn a_trace_replays_on_any_machine(mut steps in steps(), noise in 0..900_u64) {
            steps.push((0, 0, 0));
            let (costs, trace) = run(&steps, &[]);
            let replay = run(&on_other_machine(&steps, noise), std::slice::from_ref(&trace));
            prop_assert_eq!(replay, (costs, trace));
        }

        /// Runs share a prefix, as the candidates of a shrink do, and some end within it.
        #[test]
        fn related_runs_replay_alone_and_together(
            base in steps(),
            variants in prop::collection::vec((0..60_usize, steps(), any::<bool>()), 1..5),
            noise in 0..900_u64,
        ) {
            let mut runs = Vec::new();
            let mut known = Vec::new();
            for (shared, mut rest, is_cut_short) in variants {
                rest.truncate(if is_cut_short { 0 } else { rest.len() });
                // Like a real run, it ends with a syscall.
                let mut steps = [&base[..shared.min(base.len())], &rest].concat();
                while steps.pop_if(|step| step.1 == CLOCK_READER).is_some() {}
                let (costs, trace) = run(&steps, &known);
                known.push(trace.clone());
                runs.push((steps, costs, trace));
            }
            for (steps, costs, trace) in runs {
                let steps = on_other_machine(&steps, noise);
                prop_assert_eq!(&run(&steps, &[trace]).0, &costs);
                prop_assert_eq!(&run(&steps, &known).0, &costs);
            }
        }
    }
}
