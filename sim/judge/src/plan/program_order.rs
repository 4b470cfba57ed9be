//! Program order: edges that put one operation after another although their intervals overlap.
//! Together with real time they form a partial order that is not an interval order, so the search
//! has to enforce them. Each operation has at most one predecessor, which completed earlier, so the
//! edges form a forest.

use std::collections::BTreeMap;

use super::LinearizationTask;

/// Maps the position of an operation's invocation to that of its predecessor's. Positions, unlike
/// indices, stay valid in every prefix of a history.
pub(crate) type ProgramOrder = BTreeMap<i64, i64>;

/// What an operation inherits from its ancestors.
#[derive(Clone, Copy)]
struct AncestorSummary {
    /// The nearest ancestor that is a required task.
    nearest_required_task: Option<u32>,
    /// The latest invocation among the operation and its ancestors.
    latest_call: i64,
}

/// Sets `predecessor` and `has_successor` of the tasks. An ancestor that is not a required task (it
/// is still pending in this prefix, or has no usable result) is skipped, which only relaxes the
/// order.
pub(crate) fn link_predecessors(tasks: &mut [LinearizationTask], order: &ProgramOrder) {
    if order.is_empty() {
        return;
    }
    let required = tasks.iter().zip(0..).filter(|(task, _)| task.must_take_effect);
    let required: BTreeMap<i64, u32> = required.map(|(task, i)| (task.invoked_at, i)).collect();
    let mut known: BTreeMap<i64, AncestorSummary> = BTreeMap::new();
    for i in 0..tasks.len() {
        let mut path = Vec::new();
        let mut latest_call = tasks[i].invoked_at;
        while let Some(parent) =
            order.get(&latest_call).filter(|_| !known.contains_key(&latest_call))
        {
            path.push(latest_call);
            latest_call = *parent;
        }
        let mut inherited = known
            .get(&latest_call)
            .copied()
            .unwrap_or(AncestorSummary { nearest_required_task: None, latest_call });
        for child in path.into_iter().rev() {
            inherited.nearest_required_task =
                required.get(&latest_call).copied().or(inherited.nearest_required_task);
            inherited.latest_call = inherited.latest_call.max(child);
            known.insert(child, inherited);
            latest_call = child;
        }
        tasks[i].invoked_at = inherited.latest_call;
        // Real time already enforces an edge between operations that do not overlap.
        tasks[i].predecessor = inherited
            .nearest_required_task
            .filter(|task| tasks[*task as usize].returned_at > inherited.latest_call);
        if let Some(parent) = tasks[i].predecessor {
            tasks[parent as usize].has_successor = true;
        }
    }
}
