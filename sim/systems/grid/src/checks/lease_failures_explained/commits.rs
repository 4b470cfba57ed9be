//! Measures lease updates up to their commit. A simulated leader applies a committed entry only
//! after its own fsync, whereas a leader in Apache Ignite 3 applies it as soon as any majority has
//! stored it. These metrics estimate what that system would log, without changing the run.

use std::collections::BTreeMap;

use generic_checks::common::metric;
use seed::Time;
use seed::check::Measure;

/// A leader appends a proposal within this time, unless its cores are busy.
const APPEND_WINDOW_NS: Time = 1_000_000;

/// When a node's copy of the metastorage's log reached which index, in order of time.
#[derive(Default)]
struct LogProgress {
    appended: Vec<(Time, u64)>,
    committed: Vec<(Time, u64)>,
}

impl LogProgress {
    /// Returns when the entry proposed at `start` was committed. Of several entries proposed at
    /// about that time, the last counts.
    fn commit_time(&self, start: Time) -> Option<Time> {
        let later = &self.appended[self.appended.partition_point(|(at, _)| *at < start)..];
        let in_window = later.iter().take_while(|(at, _)| *at <= start + APPEND_WINDOW_NS).last();
        let (appended_at, index) = in_window.or(later.first())?;
        let from = self.committed.partition_point(|(at, _)| at < appended_at);
        self.committed[from..].iter().find(|(_, commit)| commit >= index).map(|(at, _)| *at)
    }
}

/// The commit latencies of successful lease updates.
#[derive(Default)]
pub(super) struct CommitLatencies {
    logs: BTreeMap<usize, LogProgress>,
    latencies_ns: Vec<Time>,
}

impl CommitLatencies {
    pub(super) fn record_append(&mut self, host: usize, at: Time, last_index: u64) {
        self.logs.entry(host).or_default().appended.push((at, last_index));
    }

    pub(super) fn record_commit(&mut self, host: usize, at: Time, index: u64) {
        self.logs.entry(host).or_default().committed.push((at, index));
    }

    /// Records a successful update that `host` submitted at `start`.
    pub(super) fn record_update(&mut self, host: usize, start: Time) {
        let committed_at = self.logs.get(&host).and_then(|log| log.commit_time(start));
        self.latencies_ns.extend(committed_at.map(|at| at - start));
    }

    pub(super) fn metrics(&self, updater_period_ns: Time) -> Vec<Measure> {
        let Some(longest) = self.latencies_ns.iter().max() else { return Vec::new() };
        let failures = self.latencies_ns.iter().map(|ns| ns / updater_period_ns).sum();
        vec![
            metric::count("lease_failures_at_commit", failures),
            metric::time("lease_commit_max", *longest),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Time = 1_000_000;

    #[test]
    fn update_is_measured_to_the_commit_of_its_own_entry() {
        let mut commits = CommitLatencies::default();
        assert!(commits.metrics(500 * MS).is_empty());
        // Entry 8 is another write just before the update, which is entry 9.
        for (at, index) in [(750 * MS, 7), (1_000 * MS, 8), (1_000 * MS + 200, 9), (1_250 * MS, 10)]
        {
            commits.record_append(2, at, index);
        }
        commits.record_commit(2, 1_100 * MS, 8);
        commits.record_commit(3, 1_200 * MS, 9);
        commits.record_commit(2, 2_200 * MS, 10);
        commits.record_update(2, 1_000 * MS);
        // This update is appended late.
        commits.record_append(2, 4_020 * MS, 11);
        commits.record_commit(2, 4_600 * MS, 11);
        commits.record_update(2, 4_000 * MS);
        let values: Vec<u64> = commits.metrics(500 * MS).iter().map(|m| m.value).collect();
        assert_eq!(values, [2 + 1, 1_200 * MS]);
    }
}
