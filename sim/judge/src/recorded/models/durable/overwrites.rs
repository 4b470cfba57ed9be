//! Whether a write to one key is definitely overwritten before a read: some acknowledged write
//! follows it and precedes the read. Either step may be real time or a chain of `:after` edges.
//! After sorting the key's operations once, a query takes constant time.

use std::collections::{BTreeMap, BTreeSet};

use crate::recorded::precedence::PrecedenceIndex;

/// An index of the acknowledged writes to one key.
pub(super) struct AckedWriteIndex<'a> {
    precedence: &'a PrecedenceIndex,
    /// The completions of the writes, ascending, each with the latest start of the writes up to it.
    latest_start_by_end: Vec<(i64, i64)>,
    /// For a write or read, its nearest `:after` ancestor among the writes.
    nearest_ancestor_write: BTreeMap<usize, usize>,
    /// For a write, the earliest completion among the writes that are its `:after` descendants.
    earliest_descendant_end: BTreeMap<usize, i64>,
}

/// A summary of the acknowledged writes that precede one read.
pub(super) struct PrecedingWrites {
    read_start: i64,
    /// The latest start among the preceding writes, if there are any.
    pub latest_start: Option<i64>,
    /// The read's nearest `:after` ancestor among the preceding writes.
    nearest_ancestor: Option<usize>,
}

impl<'a> AckedWriteIndex<'a> {
    pub(super) fn new(
        precedence: &'a PrecedenceIndex,
        writes: &BTreeSet<usize>,
        reads: &[usize],
    ) -> Self {
        let mut latest_start_by_end: Vec<(i64, i64)> = writes
            .iter()
            .map(|write| (precedence.completed_at[*write], precedence.effective_start[*write]))
            .collect();
        latest_start_by_end.sort_unstable();
        for i in 1..latest_start_by_end.len() {
            latest_start_by_end[i].1 = latest_start_by_end[i].1.max(latest_start_by_end[i - 1].1);
        }
        let mut ops: Vec<usize> = writes.iter().chain(reads).copied().collect();
        ops.sort_by_key(|op| precedence.preorder[*op]);
        ops.dedup();
        let mut nearest_ancestor_write = BTreeMap::new();
        let mut earliest_descendant_end = BTreeMap::new();
        let mut ancestors: Vec<usize> = Vec::new();
        for op in ops {
            while ancestors.last().is_some_and(|write| !precedence.is_ancestor(*write, op)) {
                ancestors.pop();
            }
            let nearest = ancestors.last().copied();
            nearest_ancestor_write.extend(nearest.map(|write| (op, write)));
            if writes.contains(&op) {
                if let Some(write) = nearest {
                    let end = earliest_descendant_end.entry(write).or_insert(i64::MAX);
                    *end = precedence.completed_at[op].min(*end);
                }
                ancestors.push(op);
            }
        }
        AckedWriteIndex {
            precedence,
            latest_start_by_end,
            nearest_ancestor_write,
            earliest_descendant_end,
        }
    }

    pub(super) fn preceding_writes(&self, read: usize) -> PrecedingWrites {
        let read_start = self.precedence.effective_start[read];
        let completed = self.latest_start_by_end.partition_point(|(end, _)| *end < read_start);
        let by_time = self.latest_start_by_end[..completed].last().map(|(_, start)| *start);
        let nearest_ancestor = self.nearest_ancestor_write.get(&read).copied();
        let by_chain = nearest_ancestor.map(|write| self.precedence.effective_start[write]);
        PrecedingWrites { read_start, latest_start: by_time.max(by_chain), nearest_ancestor }
    }

    /// Whether `write` is definitely overwritten before the read. An indeterminate write never is.
    pub(super) fn is_overwritten(&self, write: usize, horizon: &PrecedingWrites) -> bool {
        horizon.latest_start.is_some_and(|start| self.precedence.completed_at[write] < start)
            || self.earliest_descendant_end.get(&write).is_some_and(|end| *end < horizon.read_start)
            || horizon.nearest_ancestor.is_some_and(|later| self.precedence.precedes(write, later))
    }

    /// The writes that are `:after` ancestors of one of `reads`.
    pub(super) fn ancestor_writes(&self, reads: &[usize]) -> BTreeSet<usize> {
        let mut found = BTreeSet::new();
        for mut op in reads {
            while let Some(write) =
                self.nearest_ancestor_write.get(op).filter(|write| !found.contains(*write))
            {
                found.insert(*write);
                op = write;
            }
        }
        found
    }
}
