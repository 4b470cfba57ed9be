//! Pruning and ranking for values that are appended to. Pruning tests necessary conditions for the
//! remaining reads to be satisfiable, given the current value and the remaining writes and appends.
//! Ranking prefers candidates that lead towards a pending read's result.
//!
//! The number of times an append would be needed is ignored. Counting it would be exact, but would
//! need its own search.

use super::{HEAD, Search};
use crate::datum::{Shape, State};
use crate::plan::Kind;

impl Search<'_> {
    /// Whether the remaining reads may still be satisfied. Checks all of them if the value is also
    /// overwritten. Otherwise checks only the next few, since all observed one growing value.
    pub(super) fn reads_are_satisfiable(&mut self, state: State) -> bool {
        let plan = self.plan;
        let fits = |path: usize| plan.paths[path].is_reachable_from(state);
        if plan.mixed {
            self.cost += plan.paths.len() as u64;
            return (0..plan.paths.len()).all(|path| {
                self.readers[path] == 0
                    || (self.prefix_writes[path] > 0 || fits(path))
                        && self.is_reachable(path, state)
            });
        }
        while plan.reads.get(self.first_read).is_some_and(|t| self.done[*t as usize]) {
            self.first_read += 1;
        }
        let left = plan.reads[self.first_read..].iter().filter(|t| !self.done[**t as usize]);
        let mut next = left.map(|t| plan.tasks[*t as usize].path as usize).take(3);
        !plan.has_prefixes || next.all(|path| self.prefix_writes[path] > 0 || fits(path))
    }

    /// Whether the remaining appends may produce a path's value, from the current value or a
    /// remaining write. Ignores how many times each append would be needed.
    fn is_reachable(&mut self, path: usize, state: State) -> bool {
        let path = &self.plan.paths[path];
        self.cost += 1 + (path.steps.len() + path.starts.len()) as u64;
        let end = path.state.len as usize;
        if !matches!(state.shape, Shape::Absent) && state.shape != path.state.shape {
            return true;
        }
        self.lengths.clear();
        self.lengths.resize(end + 1, false);
        if path.is_reachable_from(state) {
            self.lengths[state.len as usize] = true;
        }
        for (task, len) in &path.starts {
            // A scalar may become the start of a list, which comparing lengths cannot capture.
            let same = matches!(&self.plan.tasks[*task as usize].kind,
                Kind::Write(value) if value.shape == path.state.shape || value.shape == Shape::Absent);
            if !self.done[*task as usize] && !same {
                return true;
            }
            self.lengths[*len as usize] |= !self.done[*task as usize];
        }
        for (from, effect, to) in &path.steps {
            if self.lengths[*from as usize] && self.supply[*effect as usize] > 0 {
                self.lengths[*to as usize] = true;
            }
        }
        self.lengths[end]
    }

    /// Returns the paths of the reads that can be linearized next.
    pub(super) fn pending(&self) -> Vec<u32> {
        let mut pending = Vec::new();
        let mut entry = self.next[HEAD as usize];
        while entry != HEAD {
            let (task, calls) = self.entries[entry as usize];
            let task = &self.plan.tasks[task as usize];
            if !calls {
                break;
            }
            if matches!(task.kind, Kind::Read(_)) {
                pending.push(task.path);
            }
            entry = self.next[entry as usize];
        }
        pending
    }

    /// Returns 0 if a pending read returned this value, 1 if one returned an extension of it, and 2
    /// otherwise.
    pub(super) fn rank(&self, pending: &[u32], state: State) -> u8 {
        let paths = || pending.iter().map(|path| &self.plan.paths[*path as usize]);
        if paths().any(|path| path.state == state) {
            0
        } else if paths().any(|path| path.is_reachable_from(state)) {
            1
        } else {
            2
        }
    }
}
