//! Whether a write to one key is definitely overwritten before a read: some acknowledged write follows it
//! and precedes the read. Either step may be real time or a chain of `:after` edges. After sorting the
//! key's operations once, a query takes constant time.

use std::collections::{BTreeMap, BTreeSet};

use crate::recorded::precedence::Precedence;

/// An index of the acknowledged writes to one key.
pub(super) struct Overwrites<'a> {
    order: &'a Precedence,
    /// The completions of the writes, ascending, each with the latest start of the writes up to it.
    latest_start: Vec<(i64, i64)>,
    /// For a write or read, its nearest `:after` ancestor among the writes.
    previous: BTreeMap<usize, usize>,
    /// For a write, the earliest completion among the writes that are its `:after` descendants.
    next_end: BTreeMap<usize, i64>,
}

/// A summary of the acknowledged writes that precede one read.
pub(super) struct Horizon {
    read_start: i64,
    /// The latest start among the preceding writes, if there are any.
    pub latest_start: Option<i64>,
    /// The read's nearest `:after` ancestor among the preceding writes.
    previous: Option<usize>,
}

impl<'a> Overwrites<'a> {
    pub(super) fn new(order: &'a Precedence, writes: &BTreeSet<usize>, reads: &[usize]) -> Self {
        let mut latest_start: Vec<(i64, i64)> =
            writes.iter().map(|write| (order.end[*write], order.start[*write])).collect();
        latest_start.sort_unstable();
        for i in 1..latest_start.len() {
            latest_start[i].1 = latest_start[i].1.max(latest_start[i - 1].1);
        }
        let mut ops: Vec<usize> = writes.iter().chain(reads).copied().collect();
        ops.sort_by_key(|op| order.preorder[*op]);
        ops.dedup();
        let mut previous = BTreeMap::new();
        let mut next_end = BTreeMap::new();
        let mut ancestors: Vec<usize> = Vec::new();
        for op in ops {
            while ancestors.last().is_some_and(|write| !order.is_ancestor(*write, op)) {
                ancestors.pop();
            }
            let nearest = ancestors.last().copied();
            previous.extend(nearest.map(|write| (op, write)));
            if writes.contains(&op) {
                if let Some(write) = nearest {
                    let end = next_end.entry(write).or_insert(i64::MAX);
                    *end = order.end[op].min(*end);
                }
                ancestors.push(op);
            }
        }
        Overwrites { order, latest_start, previous, next_end }
    }

    pub(super) fn horizon(&self, read: usize) -> Horizon {
        let read_start = self.order.start[read];
        let completed = self.latest_start.partition_point(|(end, _)| *end < read_start);
        let by_time = self.latest_start[..completed].last().map(|(_, start)| *start);
        let previous = self.previous.get(&read).copied();
        let by_chain = previous.map(|write| self.order.start[write]);
        Horizon { read_start, latest_start: by_time.max(by_chain), previous }
    }

    /// Whether `write` is definitely overwritten before the read. An indeterminate write never is.
    pub(super) fn is_overwritten(&self, write: usize, horizon: &Horizon) -> bool {
        horizon.latest_start.is_some_and(|start| self.order.end[write] < start)
            || self.next_end.get(&write).is_some_and(|end| *end < horizon.read_start)
            || horizon.previous.is_some_and(|later| self.order.precedes(write, later))
    }

    /// The writes that are `:after` ancestors of one of `reads`.
    pub(super) fn ancestors(&self, reads: &[usize]) -> BTreeSet<usize> {
        let mut found = BTreeSet::new();
        for mut op in reads {
            while let Some(write) = self.previous.get(op).filter(|write| !found.contains(*write)) {
                found.insert(*write);
                op = write;
            }
        }
        found
    }
}
