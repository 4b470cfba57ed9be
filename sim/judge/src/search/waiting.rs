//! Program order in the search. A task is a candidate only once its predecessor is done. Thousands
//! of tasks may be invoked at one instant, so scanning them all at each node would be quadratic: a
//! task invoked with no return since its predecessor's invocation stays out of the list, and takes
//! the predecessor's place.

use super::{LinearizationSearch, SENTINEL_ENTRY};

impl LinearizationSearch<'_> {
    /// Takes the waiting tasks out of the initial list.
    pub(super) fn unlink_waiting_successors(&mut self) {
        let tasks = &self.plan.tasks;
        if tasks.iter().all(|task| task.predecessor.is_none()) {
            return;
        }
        let mut returns = 0;
        let mut returns_before = Vec::with_capacity(self.call_return_entries.len());
        for (_, is_call) in &self.call_return_entries {
            returns_before.push(returns);
            returns += u32::from(!is_call);
        }
        self.waiting_successors = vec![Vec::new(); tasks.len()];
        for (i, task) in tasks.iter().enumerate() {
            let Some(parent) = task.predecessor.map(|parent| parent as usize) else { continue };
            let entry = self.call_entry_by_task[i];
            if returns_before[entry as usize]
                == returns_before[self.call_entry_by_task[parent] as usize]
            {
                self.waiting_successors[parent].push(entry);
                self.unlink_entry(entry);
            }
        }
    }

    /// Inserts the tasks that wait for `task` after its invocation, which is still in the list.
    pub(super) fn release_successors(&mut self, task: usize) {
        let call = self.call_entry_by_task[task];
        debug_assert_ne!(call, SENTINEL_ENTRY);
        for i in 0..self.waiting_successors.get(task).map_or(0, Vec::len) {
            let entry = self.waiting_successors[task][i];
            self.prev_entry[entry as usize] = call;
            self.next_entry[entry as usize] = self.next_entry[call as usize];
            self.relink_entry(entry);
            self.uncharged_cost += 1;
        }
    }

    /// Reverts `release_successors`.
    pub(super) fn unrelease_successors(&mut self, task: usize) {
        for i in 0..self.waiting_successors.get(task).map_or(0, Vec::len) {
            self.unlink_entry(self.waiting_successors[task][i]);
        }
    }

    /// Whether the predecessor of `task`, if it has one, is done.
    pub(super) fn is_predecessor_done(&self, task: u32) -> bool {
        self.plan.tasks[task as usize]
            .predecessor
            .is_none_or(|parent| self.is_linearized[parent as usize])
    }
}
