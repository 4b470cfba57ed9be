//! Measures how long the threads of real processes ran, and how long they were runnable but waiting
//! for a core. The simulated store spends no time on either, so these times show how much of a
//! prediction error they explain. They come from `/proc/PID/task/TID/schedstat`; see Linux's
//! `Documentation/scheduler/sched-stats.rst`.
//!
//! Not counted: threads that exit during the measurement, and kernel threads.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;

/// A snapshot of each thread's cumulative nanoseconds: `[running, waiting for a core]`.
pub struct ThreadCpuTimes(BTreeMap<PathBuf, [u64; 2]>);

impl ThreadCpuTimes {
    /// Reads the times of all threads of these pids. The result is empty if the kernel has no
    /// scheduler statistics.
    pub fn read(pids: &[u32]) -> ThreadCpuTimes {
        let listed = pids.iter().flat_map(|id| fs::read_dir(format!("/proc/{id}/task")));
        let read = |thread: fs::DirEntry| {
            let line = fs::read_to_string(thread.path().join("schedstat")).ok()?;
            let mut numbers = line.split(' ').map_while(|number| number.parse().ok());
            Some((thread.path(), [numbers.next()?, numbers.next()?]))
        };
        ThreadCpuTimes(listed.flatten().flatten().filter_map(read).collect())
    }

    /// Returns the `[running, waiting]` time of all threads since `before`, or `None` if no running
    /// time was recorded.
    pub fn run_and_wait_ns_since(&self, before: &ThreadCpuTimes) -> Option<[u64; 2]> {
        let sum = |column: usize| {
            let earlier = |thread| before.0.get(thread).map_or(0, |times| times[column]);
            self.0.iter().map(|(thread, times)| times[column].saturating_sub(earlier(thread))).sum()
        };
        Some([sum(0), sum(1)]).filter(|[ran, _]| *ran > 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_threads_count_in_full_and_exited_threads_are_ignored() {
        let threads = |all: &[(&str, [u64; 2])]| {
            ThreadCpuTimes(all.iter().map(|(name, both)| (PathBuf::from(name), *both)).collect())
        };
        let before = threads(&[("stays", [100, 10]), ("ends", [900, 900])]);
        let after = threads(&[("stays", [130, 15]), ("begins", [7, 2])]);
        assert_eq!(after.run_and_wait_ns_since(&before), Some([37, 7]));
        assert_eq!(ThreadCpuTimes::read(&[]).run_and_wait_ns_since(&before), None);
    }
}
