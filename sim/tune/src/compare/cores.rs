//! What real processes ask of this machine's cores: how long their threads ran, and how long they were ready
//! to run and had no core. The simulated store takes neither, so this tells how much of a miss is theirs.
//! Source: `/proc/PID/task/TID/schedstat`, by Linux's `Documentation/scheduler/sched-stats.rst`.
//!
//! Left out: threads that end meanwhile, and the kernel's own.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;

/// Nanoseconds so far of each thread: on a core, and waiting for one.
pub struct Threads(BTreeMap<PathBuf, [u64; 2]>);

impl Threads {
    /// Those of these processes; none if the kernel does not count.
    pub fn of(processes: &[u32]) -> Threads {
        let listed = processes.iter().flat_map(|id| fs::read_dir(format!("/proc/{id}/task")));
        let read = |thread: fs::DirEntry| {
            let line = fs::read_to_string(thread.path().join("schedstat")).ok()?;
            let mut numbers = line.split(' ').map_while(|number| number.parse().ok());
            Some((thread.path(), [numbers.next()?, numbers.next()?]))
        };
        Threads(listed.flatten().flatten().filter_map(read).collect())
    }

    /// Both sums over all threads since then, if anything was counted.
    pub fn since(&self, before: &Threads) -> Option<[u64; 2]> {
        let sum = |at: usize| {
            let then = |thread| before.0.get(thread).map_or(0, |both| both[at]);
            self.0.iter().map(|(thread, both)| both[at].saturating_sub(then(thread))).sum()
        };
        Some([sum(0), sum(1)]).filter(|[ran, _]| *ran > 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_threads_count_whole_and_those_that_ended_not_at_all() {
        let threads = |all: &[(&str, [u64; 2])]| {
            Threads(all.iter().map(|(name, both)| (PathBuf::from(name), *both)).collect())
        };
        let before = threads(&[("stays", [100, 10]), ("ends", [900, 900])]);
        let after = threads(&[("stays", [130, 15]), ("begins", [7, 2])]);
        assert_eq!(after.since(&before), Some([37, 7]));
        assert_eq!(Threads::of(&[]).since(&before), None);
    }
}
