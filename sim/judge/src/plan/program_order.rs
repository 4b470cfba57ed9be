//! Program order: edges that put one operation after another although their intervals overlap. Together with
//! real time they form a partial order that is not an interval order, so the search has to enforce them.
//! Each operation has at most one predecessor, which completed earlier, so the edges form a forest.

use std::collections::BTreeMap;

use super::Task;

/// Maps the position of an operation's invocation to that of its predecessor's. Positions, unlike indices,
/// stay valid in every prefix of a history.
pub(crate) type ProgramOrder = BTreeMap<i64, i64>;

/// What an operation inherits from its ancestors.
#[derive(Clone, Copy)]
struct Inherited {
    /// The nearest ancestor that is a required task.
    task: Option<u32>,
    /// The latest invocation among the operation and its ancestors.
    call: i64,
}

/// Sets `after` and `precedes` of the tasks. An ancestor that is not a required task (it is still
/// pending in this prefix, or has no usable result) is skipped, which only relaxes the order.
pub(crate) fn link(tasks: &mut [Task], order: &ProgramOrder) {
    if order.is_empty() {
        return;
    }
    let required = tasks.iter().zip(0..).filter(|(task, _)| task.required);
    let required: BTreeMap<i64, u32> = required.map(|(task, i)| (task.call, i)).collect();
    let mut known: BTreeMap<i64, Inherited> = BTreeMap::new();
    for i in 0..tasks.len() {
        let mut path = Vec::new();
        let mut call = tasks[i].call;
        while let Some(parent) = order.get(&call).filter(|_| !known.contains_key(&call)) {
            path.push(call);
            call = *parent;
        }
        let mut inherited = known.get(&call).copied().unwrap_or(Inherited { task: None, call });
        for child in path.into_iter().rev() {
            inherited.task = required.get(&call).copied().or(inherited.task);
            inherited.call = inherited.call.max(child);
            known.insert(child, inherited);
            call = child;
        }
        tasks[i].call = inherited.call;
        // Real time already enforces an edge between operations that do not overlap.
        tasks[i].after = inherited.task.filter(|task| tasks[*task as usize].ret > inherited.call);
        if let Some(parent) = tasks[i].after {
            tasks[parent as usize].precedes = true;
        }
    }
}
