//! Pruning and ranking for values that are appended to. Pruning tests necessary conditions for the
//! remaining reads to be satisfiable, given the current value and the remaining writes and appends.
//! Ranking prefers candidates that lead towards a pending read's result.
//!
//! The number of times an append would be needed is ignored. Counting it would be exact, but would
//! need its own search.

use super::{LinearizationSearch, SENTINEL_ENTRY};
use crate::datum::{HashedValue, ValueType};
use crate::plan::SearchTaskKind;

impl LinearizationSearch<'_> {
    /// Whether the remaining reads may still be satisfied. Checks all of them if the value is also
    /// overwritten. Otherwise checks only the next few, since all observed one growing value.
    pub(super) fn reads_are_satisfiable(&mut self, state: HashedValue) -> bool {
        let plan = self.plan;
        let fits = |path: usize| plan.read_result_paths[path].is_reachable_from(state);
        if plan.observing_paths_computed {
            self.uncharged_cost += plan.read_result_paths.len() as u64;
            return (0..plan.read_result_paths.len()).all(|path| {
                self.reads_per_result[path] == 0
                    || (self.prefix_writes_per_result[path] > 0 || fits(path))
                        && self.is_append_path_reachable(path, state)
            });
        }
        while plan
            .read_task_indices
            .get(self.first_remaining_read)
            .is_some_and(|t| self.is_linearized[*t as usize])
        {
            self.first_remaining_read += 1;
        }
        let left = plan.read_task_indices[self.first_remaining_read..]
            .iter()
            .filter(|t| !self.is_linearized[**t as usize]);
        let mut next = left.map(|t| plan.tasks[*t as usize].path_index as usize).take(3);
        !plan.prefix_of_paths_computed
            || next.all(|path| self.prefix_writes_per_result[path] > 0 || fits(path))
    }

    /// Whether the remaining appends may produce a path's value, from the current value or a
    /// remaining write. Ignores how many times each append would be needed.
    fn is_append_path_reachable(&mut self, path: usize, state: HashedValue) -> bool {
        let path = &self.plan.read_result_paths[path];
        self.uncharged_cost +=
            1 + (path.append_steps.len() + path.prefix_writing_tasks.len()) as u64;
        let end = path.read_result.len as usize;
        if !matches!(state.value_type, ValueType::Absent)
            && state.value_type != path.read_result.value_type
        {
            return true;
        }
        self.reachable_lengths.clear();
        self.reachable_lengths.resize(end + 1, false);
        if path.is_reachable_from(state) {
            self.reachable_lengths[state.len as usize] = true;
        }
        for (task, len) in &path.prefix_writing_tasks {
            // A scalar may become the start of a list, which comparing lengths cannot capture.
            let same = matches!(&self.plan.tasks[*task as usize].kind,
                SearchTaskKind::Write(value) if value.value_type == path.read_result.value_type || value.value_type == ValueType::Absent);
            if !self.is_linearized[*task as usize] && !same {
                return true;
            }
            self.reachable_lengths[*len as usize] |= !self.is_linearized[*task as usize];
        }
        for (from, effect, to) in &path.append_steps {
            if self.reachable_lengths[*from as usize] && self.tasks_per_effect[*effect as usize] > 0
            {
                self.reachable_lengths[*to as usize] = true;
            }
        }
        self.reachable_lengths[end]
    }

    /// Returns the paths of the reads that can be linearized next.
    pub(super) fn pending_read_append_paths(&self) -> Vec<u32> {
        let mut pending = Vec::new();
        let mut entry = self.next_entry[SENTINEL_ENTRY as usize];
        while entry != SENTINEL_ENTRY {
            let (task, calls) = self.call_return_entries[entry as usize];
            let task = &self.plan.tasks[task as usize];
            if !calls {
                break;
            }
            if matches!(task.kind, SearchTaskKind::Read(_)) {
                pending.push(task.path_index);
            }
            entry = self.next_entry[entry as usize];
        }
        pending
    }

    /// Returns 0 if a pending read returned this value, 1 if one returned an extension of it, and 2
    /// otherwise.
    pub(super) fn rank_by_pending_reads(&self, pending: &[u32], state: HashedValue) -> u8 {
        let paths = || pending.iter().map(|path| &self.plan.read_result_paths[*path as usize]);
        if paths().any(|path| path.read_result == state) {
            0
        } else if paths().any(|path| path.is_reachable_from(state)) {
            1
        } else {
            2
        }
    }
}
