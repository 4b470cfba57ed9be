//! The operations of the load, and the stretches of it that no fault has affected.

use std::collections::BTreeSet;
use std::ops::Range;

use performance::series::OperationClass;
use seed::Time;

use crate::common::operation_log::{Ending, FinishedOperation};

/// Beyond this many operations, every second one is dropped.
const OPERATIONS_MAX: usize = 1 << 16;
/// Beyond this many keys, every further one counts as new each time.
const KEYS_MAX: usize = 1 << 14;
/// The effects of a fault may last this much longer than the fault lasted itself. TCP's backoff alone can
/// double a partition.
const AFTERMATH_NS: Time = 2_000_000_000;

#[derive(Clone, Copy, Debug)]
pub(super) struct Operation {
    pub invoked_ns: Time,
    pub ended_ns: Time,
    pub class: OperationClass,
    pub ending: Ending,
    /// Whether it wrote a key that had been written before.
    pub overwrites: bool,
}

impl Operation {
    pub fn is_answered(&self) -> bool {
        self.ending == Ending::Answered
    }

    pub fn has_timed_out(&self) -> bool {
        self.ending == Ending::TimedOut
    }

    /// `None` unless it is an answered operation of this class, whose invocation is known.
    pub(crate) fn latency_of(&self, class: OperationClass) -> Option<Time> {
        let latency = self.ended_ns - self.invoked_ns;
        (self.class == class && self.is_answered() && latency > 0).then_some(latency)
    }
}

/// All operations, or a uniform sample of them, in the order of their ends.
#[derive(Default)]
pub(super) struct Operations {
    kept: Vec<Operation>,
    count: u64,
    halvings: u32,
    keys: BTreeSet<u64>,
}

impl Operations {
    pub fn record(&mut self, operation: &FinishedOperation) {
        let FinishedOperation { invoked_ns, ended_ns, class, ending, replaced_key, .. } =
            *operation;
        let overwrites = replaced_key.is_some_and(|key| {
            if self.keys.len() < KEYS_MAX {
                !self.keys.insert(key)
            } else {
                self.keys.contains(&key)
            }
        });
        self.count += 1;
        if self.count.is_multiple_of(self.stride()) {
            self.kept.push(Operation { invoked_ns, ended_ns, class, ending, overwrites });
        }
        if self.kept.len() == OPERATIONS_MAX {
            self.kept = self.kept.iter().copied().step_by(2).collect();
            self.halvings += 1;
        }
    }

    /// The number of operations that each kept one stands for.
    pub fn stride(&self) -> u64 {
        1 << self.halvings
    }

    pub fn is_empty(&self) -> bool {
        self.kept.is_empty()
    }

    pub(crate) fn ending_in(&self, period: &Range<Time>) -> &[Operation] {
        let index_of = |at: Time| self.kept.partition_point(|it| it.ended_ns < at);
        &self.kept[index_of(period.start)..index_of(period.end.max(period.start))]
    }

    /// The operations that begin and end in `period`.
    pub fn within(
        &self,
        period: &Range<Time>,
    ) -> impl Iterator<Item = &Operation> + Clone + use<'_> {
        let start = period.start;
        self.ending_in(period).iter().filter(move |it| it.invoked_ns >= start)
    }
}

/// A load, and what disturbed it.
pub(super) struct Timeline<'a> {
    pub load: Range<Time>,
    /// Ordered by their starts. They may overlap.
    pub disturbances: Vec<Range<Time>>,
    pub operations: &'a Operations,
}

impl<'a> Timeline<'a> {
    pub fn new(
        load: Range<Time>,
        faults: &[Range<Time>],
        upsets_ns: &[Time],
        operations: &'a Operations,
    ) -> Timeline<'a> {
        let mut disturbances: Vec<_> =
            faults.iter().cloned().chain(upsets_ns.iter().map(|at| *at..*at)).collect();
        disturbances.retain(|it| it.start < load.end);
        disturbances.sort_by_key(|it| it.start);
        Timeline { load, disturbances, operations }
    }

    /// The parts of the load outside the disturbances and their aftermaths. Each begins with an operation
    /// that was answered, because a failover takes as long as the system's own timeouts say.
    pub(crate) fn calm_stretches(&self) -> Vec<Range<Time>> {
        let mut stretches = Vec::new();
        let mut start = self.load.start;
        for disturbance in self.disturbances.iter().chain([&(self.load.end..self.load.end)]) {
            let first =
                self.operations.within(&(start..disturbance.start)).find(|it| it.is_answered());
            stretches.extend(first.map(|it| it.invoked_ns..disturbance.start));
            let aftermath = (disturbance.end - disturbance.start).saturating_add(AFTERMATH_NS);
            start = start.max(disturbance.end.saturating_add(aftermath));
        }
        stretches
    }
}

/// Splits `period` into `N` equal parts.
pub(super) fn split<const N: usize>(period: &Range<Time>) -> [Range<Time>; N] {
    let edge =
        |index: usize| period.start + (period.end - period.start) / N as Time * index as Time;
    std::array::from_fn(|index| edge(index)..edge(index + 1))
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub const MS: Time = 1_000_000;

    /// A write of one key every 10 ms for `seconds`, with the latency that `latency_at` gives.
    pub(crate) fn steady_writes(seconds: u64, latency_at: impl Fn(Time) -> Time) -> Operations {
        let mut operations = Operations::default();
        for ended_ns in (10..seconds * 100).map(|n| n * 10 * MS) {
            operations.record(&FinishedOperation {
                connection: 0,
                host: 1,
                class: OperationClass::Write,
                invoked_ns: ended_ns - latency_at(ended_ns),
                ended_ns,
                ending: Ending::Answered,
                cause: String::new(),
                replaced_key: Some(7),
            });
        }
        operations
    }

    #[test]
    fn a_fault_disturbs_for_twice_its_length_and_the_aftermath() {
        let operations = steady_writes(20, |_| MS);
        let faults = [3_000 * MS..4_000 * MS, 19_000 * MS..Time::MAX];
        let timeline = Timeline::new(0..20_000 * MS, &faults, &[10_000 * MS], &operations);
        let in_ms: Vec<_> =
            timeline.calm_stretches().iter().map(|it| (it.start / MS, it.end / MS)).collect();
        assert_eq!(in_ms, [(99, 3_000), (7_009, 10_000), (12_009, 19_000)]);
    }

    #[test]
    fn a_long_load_keeps_an_even_sample() {
        let operations = steady_writes(2_000, |_| MS);
        assert!(operations.kept.len() < OPERATIONS_MAX);
        for quarter in split::<4>(&(0..2_000_000 * MS)) {
            let count = operations.ending_in(&quarter).len() as u64 * operations.stride();
            assert!(count.abs_diff(50_000) < 20, "{count}");
        }
    }
}
