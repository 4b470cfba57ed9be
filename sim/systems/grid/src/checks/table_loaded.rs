//! Checks that a streaming client finishes loading its rows into the table. The violation gives the
//! client's progress, the nodes with a full disk (the usual cause), and the number of unreadable
//! partitions. `rows_readable` checks that no acknowledged rows are lost.

use std::collections::BTreeSet;

use generic_checks::common::entry::{define_liveness_check, make_without_argument};
use generic_checks::common::node::node_name;
use grid::event::GridEvent;
use grid::stream::TableLoaderEvent;
use raft_driver::event::RaftEvent;
use seed::check::{Check, CheckView, Finding, LivenessStatus, ObservedEvent};
use seed::registry::CheckDefinition;

pub const CHECK_DEFINITION: CheckDefinition = define_liveness_check(
    "a streaming client eventually loads all its rows into the table",
    make_without_argument::<TableLoadedCheck>,
);

#[derive(Default)]
struct TableLoadedCheck {
    is_load_complete: bool,
    acked_rows: u64,
    client_gave_up: bool,
    /// Hosts whose disk is full.
    hosts_with_full_disk: BTreeSet<usize>,
    /// Partitions whose last read failed.
    unreadable_partitions: BTreeSet<u32>,
}

impl TableLoadedCheck {
    fn record(&mut self, event: &TableLoaderEvent) {
        match event {
            TableLoaderEvent::Over { rows, done: true, .. } => self.acked_rows += rows,
            TableLoaderEvent::GaveUp { .. } => self.client_gave_up = true,
            TableLoaderEvent::Loaded { .. } => self.is_load_complete = true,
            TableLoaderEvent::Unread { partition } => {
                self.unreadable_partitions.insert(*partition);
            }
            TableLoaderEvent::Compared { partition, .. } => {
                self.unreadable_partitions.remove(partition);
            }
            _ => {}
        }
    }

    fn describe_incomplete_load(&self) -> Option<String> {
        if self.is_load_complete {
            return None;
        }
        let why = if self.client_gave_up { ", and its client gave up" } else { "" };
        let mut text = format!(
            "the table was not loaded completely: {} rows were acknowledged{why}",
            self.acked_rows
        );
        if !self.hosts_with_full_disk.is_empty() {
            let names: Vec<String> =
                self.hosts_with_full_disk.iter().map(|host| node_name(*host)).collect();
            text.push_str(&format!("; disk full on {}", names.join(", ")));
        }
        if !self.unreadable_partitions.is_empty() {
            text.push_str(&format!(
                "; unreadable partitions: {}",
                self.unreadable_partitions.len()
            ));
        }
        Some(text)
    }
}

impl Check for TableLoadedCheck {
    hears!(TableLoaderEvent, GridEvent, RaftEvent);
    compares!(|check| u64::from(check.is_load_complete));
    violation_code!("incomplete");

    fn observe(&mut self, observed: &ObservedEvent<'_>, _: &CheckView<'_>) -> Result<(), Finding> {
        if let Some(event) = observed.get() {
            self.record(event);
        } else if let Some(GridEvent::PagesWait) = observed.get() {
            self.hosts_with_full_disk.insert(observed.host);
        } else if let Some(GridEvent::PagesRoom) = observed.get() {
            self.hosts_with_full_disk.remove(&observed.host);
        } else if let Some(RaftEvent::DiskFull { .. }) = observed.get() {
            self.hosts_with_full_disk.insert(observed.host);
        } else if let Some(RaftEvent::DiskRoom { .. }) = observed.get() {
            self.hosts_with_full_disk.remove(&observed.host);
        }
        Ok(())
    }

    fn standing(&self, _: &CheckView<'_>) -> LivenessStatus {
        self.describe_incomplete_load().map_or(LivenessStatus::Holds, LivenessStatus::Awaits)
    }

    /// The load is already over, so this check does not affect whether the cluster has recovered.
    fn is_back(&self, _: &CheckView<'_>) -> Option<bool> {
        Some(true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn violation_gives_progress_and_cause() {
        let mut check = TableLoadedCheck::default();
        check.record(&TableLoaderEvent::Over { partition: 1, rows: 500, done: true, attempts: 1 });
        check.record(&TableLoaderEvent::Over { partition: 1, rows: 500, done: false, attempts: 9 });
        check.record(&TableLoaderEvent::GaveUp { rows: 500, of: 1_000 });
        check.hosts_with_full_disk.insert(2);
        check.record(&TableLoaderEvent::Unread { partition: 1 });
        let text = check.describe_incomplete_load().expect("the table is not loaded");
        assert!(text.contains("500 rows were acknowledged, and its client gave up"), "{text}");
        assert!(text.ends_with("disk full on n3; unreadable partitions: 1"), "{text}");
        check.record(&TableLoaderEvent::Loaded { rows: 1_000 });
        assert_eq!(check.describe_incomplete_load(), None);
    }
}
