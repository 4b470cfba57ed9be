//! Program order in the search. A task is a candidate only once its predecessor is done. Thousands of tasks
//! may be invoked at one instant, so scanning them all at each node would be quadratic: a task invoked with
//! no return since its predecessor's invocation stays out of the list, and takes the predecessor's place.

use super::{HEAD, Search};

impl Search<'_> {
    /// Takes the waiting tasks out of the initial list.
    pub(super) fn hide_waiting(&mut self) {
        let tasks = &self.plan.tasks;
        if tasks.iter().all(|task| task.after.is_none()) {
            return;
        }
        let mut returns = 0;
        let mut returns_before = Vec::with_capacity(self.entries.len());
        for (_, is_call) in &self.entries {
            returns_before.push(returns);
            returns += u32::from(!is_call);
        }
        self.waiting = vec![Vec::new(); tasks.len()];
        for (i, task) in tasks.iter().enumerate() {
            let Some(parent) = task.after.map(|parent| parent as usize) else { continue };
            let entry = self.call[i];
            if returns_before[entry as usize] == returns_before[self.call[parent] as usize] {
                self.waiting[parent].push(entry);
                self.unlink(entry);
            }
        }
    }

    /// Inserts the tasks that wait for `task` after its invocation, which is still in the list.
    pub(super) fn release_waiting(&mut self, task: usize) {
        let call = self.call[task];
        debug_assert_ne!(call, HEAD);
        for i in 0..self.waiting.get(task).map_or(0, Vec::len) {
            let entry = self.waiting[task][i];
            self.prev[entry as usize] = call;
            self.next[entry as usize] = self.next[call as usize];
            self.relink(entry);
            self.cost += 1;
        }
    }

    /// Reverts `release_waiting`.
    pub(super) fn recall_waiting(&mut self, task: usize) {
        for i in 0..self.waiting.get(task).map_or(0, Vec::len) {
            self.unlink(self.waiting[task][i]);
        }
    }

    /// Whether the predecessor of `task`, if it has one, is done.
    pub(super) fn is_ready(&self, task: u32) -> bool {
        self.plan.tasks[task as usize].after.is_none_or(|parent| self.done[parent as usize])
    }
}
