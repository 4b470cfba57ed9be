//! Which operations definitely precede which: the transitive closure of real time and `:after`. An
//! `:after` is ignored unless it names exactly one operation on the same object that completed `ok`
//! before this one completed. Ignoring an edge can hide a violation, but never causes one.

use std::collections::BTreeMap;

use super::view::{OpView, ResolvedHistory};
use crate::history::Status;
use crate::plan::ProgramOrder;

/// The position among `views` of each operation's predecessor.
fn predecessor_indices(history: &ResolvedHistory<'_>, views: &[OpView<'_>]) -> Vec<Option<usize>> {
    let mut by_index: BTreeMap<i64, Option<usize>> = BTreeMap::new();
    for (i, view) in views.iter().enumerate() {
        if let Some(index) = view.op.jepsen_index {
            by_index.entry(index).and_modify(|ambiguous| *ambiguous = None).or_insert(Some(i));
        }
    }
    let predecessor = |view: &OpView<'_>| {
        let i = (*by_index.get(&view.op.predecessor_index?)?)?;
        let earlier = views[i].op;
        let compared = history.options.failed_cas_compared && earlier.f == "cas";
        let happened = earlier.status == Status::Ok || compared && earlier.status == Status::Fail;
        (happened && earlier.return_position? < view.op.return_position.unwrap_or(i64::MAX))
            .then_some(i)
    };
    views.iter().map(predecessor).collect()
}

/// The `:after` edges among the operations on one object, for the linearizability search.
pub(crate) fn after_edge_order(
    history: &ResolvedHistory<'_>,
    views: &[OpView<'_>],
) -> ProgramOrder {
    if views.iter().all(|view| view.op.predecessor_index.is_none()) {
        return ProgramOrder::new();
    }
    let edges = views.iter().zip(predecessor_indices(history, views));
    edges
        .filter_map(|(view, earlier)| {
            Some((view.op.invoke_position, views[earlier?].op.invoke_position))
        })
        .collect()
}

/// Answers in constant time whether one operation definitely precedes another. Operations are named
/// by their position among the views of one object.
pub(crate) struct PrecedenceIndex {
    /// The latest invocation among an operation and its `:after` ancestors.
    pub effective_start: Vec<i64>,
    /// The completion of an `ok` operation, else `i64::MAX`.
    pub completed_at: Vec<i64>,
    /// The preorder number of an operation in the `:after` forest.
    pub preorder: Vec<usize>,
    /// The size of its subtree.
    subtree_size: Vec<usize>,
}

impl PrecedenceIndex {
    pub(crate) fn of(history: &ResolvedHistory<'_>, views: &[OpView<'_>]) -> PrecedenceIndex {
        let parents = predecessor_indices(history, views);
        // A predecessor completes earlier, so this order has parents before their children.
        let mut sorted: Vec<usize> = (0..views.len()).collect();
        sorted.sort_by_key(|i| views[*i].op.return_position.unwrap_or(i64::MAX));
        let mut subtree_size = vec![1; views.len()];
        for &i in sorted.iter().rev() {
            if let Some(parent) = parents[i] {
                subtree_size[parent] += subtree_size[i];
            }
        }
        let mut effective_start: Vec<i64> =
            views.iter().map(|view| view.op.invoke_position).collect();
        let mut preorder = vec![0; views.len()];
        // The next free number in each subtree; the last entry is for the roots.
        let mut free = vec![0; views.len() + 1];
        for &i in &sorted {
            let above = parents[i].unwrap_or(views.len());
            preorder[i] = free[above];
            free[above] += subtree_size[i];
            free[i] = preorder[i] + 1;
            effective_start[i] = effective_start[i]
                .max(parents[i].map_or(i64::MIN, |parent| effective_start[parent]));
        }
        PrecedenceIndex {
            effective_start,
            completed_at: views.iter().map(OpView::latest_effect_position).collect(),
            preorder,
            subtree_size,
        }
    }

    /// Whether a chain of `:after` edges leads from `later` back to `earlier`.
    pub(crate) fn is_ancestor(&self, earlier: usize, later: usize) -> bool {
        let first = self.preorder[earlier];
        (first + 1..first + self.subtree_size[earlier]).contains(&self.preorder[later])
    }

    /// Whether `earlier` completed `ok` and took effect before `later`.
    pub(crate) fn precedes(&self, earlier: usize, later: usize) -> bool {
        let end = self.completed_at[earlier];
        end < self.effective_start[later] || end != i64::MAX && self.is_ancestor(earlier, later)
    }
}
