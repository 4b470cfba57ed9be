//! Metrics of snapshots: the number of local snapshots that became durable, the longest time from
//! start to durability, and the number installed from peers. The serialisation time of each host's
//! first five snapshots is reported separately, because a full snapshot takes longer as the state
//! grows. A snapshot that is interrupted by a crash or by the end of the run is not counted.

use std::collections::BTreeMap;

use generic_checks::common::cut_off::cut_off_metric;
use generic_checks::common::entry::{define_metric_group, make_if_heard};
use generic_checks::common::metric;
use generic_checks::common::node::termination_cause;
use raft_driver::event::RaftEvent;
use record::event::KernelEvent;
use seed::Time;
use seed::check::{Check, CheckView, Finding, Measure, ObservedEvent};
use seed::registry::CheckDefinition;

pub const CHECK_DEFINITION: CheckDefinition = define_metric_group(
    "measures snapshots: snapshots (local snapshots that became durable), snapshot_max (longest \
     time from start to durability), snapshots_installed (received from a peer), snapshot_1 to \
     snapshot_5 (time to serialise a host's first to fifth snapshot), snapshot_cut_off \
     (whether the run ended during its longest snapshot)",
    make_if_heard::<SnapshotMetrics>,
);

/// The metric names for a host's first five snapshots.
const NTH_SNAPSHOT_METRIC_NAMES: [&str; 5] =
    ["snapshot_1", "snapshot_2", "snapshot_3", "snapshot_4", "snapshot_5"];

#[derive(Default)]
struct SnapshotMetrics {
    taken: u64,
    /// The number of snapshots taken by each (group, host).
    taken_by_replica: BTreeMap<(u32, usize), usize>,
    /// The longest serialisation time of any host's first snapshot, second snapshot, and so on.
    nth_serialize_time_max: Vec<Time>,
    duration_max: Time,
    installed: u64,
    /// The start of the snapshot in progress on each (group, host).
    started_at: BTreeMap<(u32, usize), Time>,
}

impl SnapshotMetrics {
    fn record(&mut self, host: usize, event: &RaftEvent) {
        match event {
            RaftEvent::SnapshotFinished { group, took_ns, serialized_ns, .. } => {
                self.taken += 1;
                self.duration_max = self.duration_max.max(*took_ns);
                let count = self.taken_by_replica.entry((*group, host)).or_default();
                if self.nth_serialize_time_max.len() == *count
                    && *count < NTH_SNAPSHOT_METRIC_NAMES.len()
                {
                    self.nth_serialize_time_max.push(0);
                }
                if let Some(longest) = self.nth_serialize_time_max.get_mut(*count) {
                    *longest = (*longest).max(*serialized_ns);
                }
                *count += 1;
            }
            RaftEvent::SnapshotInstalled { .. } => self.installed += 1,
            _ => {}
        }
    }
}

impl Check for SnapshotMetrics {
    hears!(KernelEvent, RaftEvent);
    ignores_raft!(entries);

    fn observe(&mut self, observed: &ObservedEvent<'_>, _: &CheckView<'_>) -> Result<(), Finding> {
        if let Some(event) = observed.get() {
            self.record(observed.host, event);
            let replica = (event.group(), observed.host);
            match event {
                RaftEvent::SnapshotStarted { .. } => {
                    self.started_at.insert(replica, observed.at);
                }
                RaftEvent::SnapshotFinished { .. } | RaftEvent::SnapshotFailed { .. } => {
                    self.started_at.remove(&replica);
                }
                _ => {}
            }
        } else if termination_cause(observed).is_some() {
            self.started_at.retain(|(_, host), _| *host != observed.host);
        }
        Ok(())
    }

    fn measures(&self, view: &CheckView<'_>) -> Vec<Measure> {
        let is_cut_off = self.started_at.values().any(|at| view.now() - at > self.duration_max);
        let nth = NTH_SNAPSHOT_METRIC_NAMES.into_iter().zip(&self.nth_serialize_time_max);
        let nth = nth.map(|(name, value)| metric::time(name, *value));
        let all = [
            metric::count("snapshots", self.taken),
            metric::time("snapshot_max", self.duration_max),
            metric::count("snapshots_installed", self.installed),
            cut_off_metric("snapshot_cut_off", is_cut_off),
        ];
        all.into_iter().chain(nth).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn snapshot_finished_event(took_ns: u64, serialized_ns: u64) -> RaftEvent {
        RaftEvent::SnapshotFinished { group: 0, index: 1, bytes: 1, took_ns, serialized_ns }
    }

    #[test]
    fn longest_is_kept_and_unfinished_snapshot_is_ignored() {
        let mut check = SnapshotMetrics::default();
        for took_ns in [5, 9, 7] {
            check.record(0, &RaftEvent::SnapshotStarted { group: 0, index: 1, bytes: 1 });
            check.record(0, &snapshot_finished_event(took_ns, 0));
        }
        check.record(0, &RaftEvent::SnapshotStarted { group: 0, index: 2, bytes: 1 });
        assert_eq!((check.taken, check.duration_max, check.installed), (3, 9, 0));
    }

    #[test]
    fn first_five_snapshots_report_the_slowest_host() {
        let mut check = SnapshotMetrics::default();
        for (host, took_ns) in [(0, 4), (1, 6), (1, 2), (0, 3), (0, 1), (0, 1), (0, 8), (0, 99)] {
            check.record(host, &snapshot_finished_event(500, took_ns));
        }
        assert_eq!(check.nth_serialize_time_max, [6, 3, 1, 1, 8]);
    }
}
