//! Measures how long the threads of real processes ran, and how long they were runnable but waiting
//! for a core. The Raft driver's times give the simulator the cost of a Raft step, and the
//! totals show whether the host was busy. They come from `/proc/PID/task/TID/schedstat`; see
//! Linux's `Documentation/scheduler/sched-stats.rst`.
//!
//! Not counted: threads that exit during the measurement, and kernel threads.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;

/// What a member's thread does for Raft.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum ThreadRole {
    Consensus,
    WalOrApply,
    #[default]
    Other,
}

impl ThreadRole {
    fn from_thread_name(name: &str) -> ThreadRole {
        match name.trim_end().rsplit_once('/') {
            Some((_, "raft")) => ThreadRole::Consensus,
            Some((_, "wal" | "apply")) => ThreadRole::WalOrApply,
            _ => ThreadRole::Other,
        }
    }
}

/// One thread's cumulative scheduler statistics.
#[derive(Clone, Copy, Default)]
struct ThreadStats {
    role: ThreadRole,
    running_ns: u64,
    waiting_ns: u64,
    /// How often the thread was given a core.
    timeslices: u64,
}

/// A snapshot of each thread's scheduler statistics.
pub struct ThreadCpuTimes(BTreeMap<PathBuf, ThreadStats>);

impl ThreadCpuTimes {
    /// Reads the times of all threads of these pids. The result is empty if the kernel has no
    /// scheduler statistics.
    pub fn read(pids: &[u32]) -> ThreadCpuTimes {
        let listed = pids.iter().flat_map(|id| fs::read_dir(format!("/proc/{id}/task")));
        let read = |thread: fs::DirEntry| {
            let line = fs::read_to_string(thread.path().join("schedstat")).ok()?;
            let mut numbers = line.split_whitespace().map_while(|number| number.parse().ok());
            let name = fs::read_to_string(thread.path().join("comm")).ok()?;
            let stats = ThreadStats {
                role: ThreadRole::from_thread_name(&name),
                running_ns: numbers.next()?,
                waiting_ns: numbers.next()?,
                timeslices: numbers.next()?,
            };
            Some((thread.path(), stats))
        };
        ThreadCpuTimes(listed.flatten().flatten().filter_map(read).collect())
    }

    /// Returns the `[running, waiting]` time of all threads since `before`, or `None` if no running
    /// time was recorded.
    pub(crate) fn run_and_wait_ns_since(&self, before: &ThreadCpuTimes) -> Option<[u64; 2]> {
        let running_ns = self.increase_since(before, |stats| stats.running_ns);
        let waiting_ns = self.increase_since(before, |stats| stats.waiting_ns);
        (running_ns > 0).then_some([running_ns, waiting_ns])
    }

    /// Returns the CPU time of the Raft driver's threads for each time that a consensus thread was
    /// given a core, since `before`. At low load, that thread sleeps after every step, so this is the
    /// CPU time of one step, including the WAL writes and the applying that it causes.
    pub(crate) fn raft_step_ns_since(&self, before: &ThreadCpuTimes) -> Option<u64> {
        let running_ns = self.increase_since(before, |stats| {
            u64::from(stats.role != ThreadRole::Other) * stats.running_ns
        });
        let steps = self.increase_since(before, |stats| {
            u64::from(stats.role == ThreadRole::Consensus) * stats.timeslices
        });
        running_ns.checked_div(steps)
    }

    /// Returns by how much `counter` has grown since `before`, summed over all threads.
    fn increase_since(
        &self,
        before: &ThreadCpuTimes,
        counter: impl Fn(&ThreadStats) -> u64,
    ) -> u64 {
        let earlier = |thread| before.0.get(thread).map_or(0, &counter);
        self.0.iter().map(|(thread, stats)| counter(stats).saturating_sub(earlier(thread))).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_threads_count_in_full_and_exited_threads_are_ignored() {
        let thread = |&(name, [running_ns, waiting_ns, timeslices]): &(&str, [u64; 3])| {
            let role = ThreadRole::from_thread_name(name);
            let stats = ThreadStats { role, running_ns, waiting_ns, timeslices };
            (PathBuf::from(name), stats)
        };
        let threads = |all: &[(&str, [u64; 3])]| ThreadCpuTimes(all.iter().map(thread).collect());
        let before = threads(&[("n1/raft", [100, 10, 4]), ("n2/raft", [900, 900, 9])]);
        let after = threads(&[("n1/raft", [130, 15, 7]), ("n1/wal", [7, 2, 1])]);
        assert_eq!(after.raft_step_ns_since(&before), Some(12));
        assert_eq!(ThreadCpuTimes::read(&[]).raft_step_ns_since(&before), None);
        assert_eq!(after.run_and_wait_ns_since(&before), Some([37, 7]));
        assert_eq!(ThreadCpuTimes::read(&[]).run_and_wait_ns_since(&before), None);
    }
}
