//! Checks that a streaming client finishes loading its rows into the table. The violation gives the
//! client's progress, the nodes with a full disk (the usual cause), and the number of unreadable
//! partitions. `rows_readable` checks that no acknowledged rows are lost.

use std::collections::BTreeSet;

use grid::event::GridEvent;
use grid::stream::StreamEvent;
use raft_driver::event::RaftEvent;
use seed::check::{Check, Fact, Finding, LivenessStatus, View};
use seed::registry::CheckDefinition;

use crate::common::entry::{eventually, without_argument};
use crate::common::node::node_name;

pub const WORD: CheckDefinition = eventually(
    "a streaming client eventually loads all its rows into the table",
    without_argument::<TableLoaded>,
);

#[derive(Default)]
struct TableLoaded {
    loaded: bool,
    acked_rows: u64,
    gave_up: bool,
    /// Hosts whose disk is full.
    full_disks: BTreeSet<usize>,
    /// Partitions whose last read failed.
    unreadable: BTreeSet<u32>,
}

impl TableLoaded {
    fn record(&mut self, event: &StreamEvent) {
        match event {
            StreamEvent::Over { rows, done: true, .. } => self.acked_rows += rows,
            StreamEvent::GaveUp { .. } => self.gave_up = true,
            StreamEvent::Loaded { .. } => self.loaded = true,
            StreamEvent::Unread { partition } => drop(self.unreadable.insert(*partition)),
            StreamEvent::Compared { partition, .. } => drop(self.unreadable.remove(partition)),
            _ => {}
        }
    }

    fn unmet(&self) -> Option<String> {
        if self.loaded {
            return None;
        }
        let why = if self.gave_up { ", and its client gave up" } else { "" };
        let mut text = format!(
            "the table was not loaded completely: {} rows were acknowledged{why}",
            self.acked_rows
        );
        if !self.full_disks.is_empty() {
            let names: Vec<String> = self.full_disks.iter().map(|host| node_name(*host)).collect();
            text.push_str(&format!("; disk full on {}", names.join(", ")));
        }
        if !self.unreadable.is_empty() {
            text.push_str(&format!("; unreadable partitions: {}", self.unreadable.len()));
        }
        Some(text)
    }
}

impl Check for TableLoaded {
    hears!(StreamEvent, GridEvent, RaftEvent);

    fn observe(&mut self, fact: &Fact<'_>, _: &View<'_>) -> Result<(), Finding> {
        if let Some(event) = fact.get() {
            self.record(event);
        } else if let Some(GridEvent::PagesWait) = fact.get() {
            self.full_disks.insert(fact.host);
        } else if let Some(GridEvent::PagesRoom) = fact.get() {
            self.full_disks.remove(&fact.host);
        } else if let Some(RaftEvent::DiskFull { .. }) = fact.get() {
            self.full_disks.insert(fact.host);
        } else if let Some(RaftEvent::DiskRoom { .. }) = fact.get() {
            self.full_disks.remove(&fact.host);
        }
        Ok(())
    }

    fn standing(&self, _: &View<'_>) -> LivenessStatus {
        self.unmet().map_or(LivenessStatus::Holds, LivenessStatus::Awaits)
    }

    /// The load is already over, so this check does not affect whether the cluster has recovered.
    fn is_back(&self, _: &View<'_>) -> Option<bool> {
        Some(true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn violation_gives_progress_and_cause() {
        let mut check = TableLoaded::default();
        check.record(&StreamEvent::Over { partition: 1, rows: 500, done: true, attempts: 1 });
        check.record(&StreamEvent::Over { partition: 1, rows: 500, done: false, attempts: 9 });
        check.record(&StreamEvent::GaveUp { rows: 500, of: 1_000 });
        check.full_disks.insert(2);
        check.record(&StreamEvent::Unread { partition: 1 });
        let text = check.unmet().expect("the table is not loaded");
        assert!(text.contains("500 rows were acknowledged, and its client gave up"), "{text}");
        assert!(text.ends_with("disk full on n3; unreadable partitions: 1"), "{text}");
        check.record(&StreamEvent::Loaded { rows: 1_000 });
        assert_eq!(check.unmet(), None);
    }
}
