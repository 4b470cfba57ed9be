//! Checks that a streaming client finishes loading its rows into the table. The violation gives the
//! client's progress, the nodes with a full disk (the usual cause), and the number of unreadable
//! partitions. `rows_readable` checks that no acknowledged rows are lost.

use std::collections::BTreeSet;

use grid::event::GridEvent;
use grid::stream::StreamEvent;
use raft_driver::event::RaftEvent;
use seed::check::{Check, Fact, Finding, Standing, View};
use seed::registry::CheckWord;

use crate::common::node::node;
use crate::common::word::{eventually, plain};

pub const WORD: CheckWord = eventually(
    "a streaming client eventually loads all its rows into the table",
    plain::<TableLoaded>,
);

#[derive(Default)]
struct TableLoaded {
    loaded: bool,
    done: u64,
    gave_up: bool,
    /// Hosts whose disk is full.
    full: BTreeSet<usize>,
    /// Partitions whose last read failed.
    unread: BTreeSet<u32>,
}

impl TableLoaded {
    fn note(&mut self, event: &StreamEvent) {
        match event {
            StreamEvent::Over { rows, done: true, .. } => self.done += rows,
            StreamEvent::GaveUp { .. } => self.gave_up = true,
            StreamEvent::Loaded { .. } => self.loaded = true,
            StreamEvent::Unread { partition } => drop(self.unread.insert(*partition)),
            StreamEvent::Compared { partition, .. } => drop(self.unread.remove(partition)),
            _ => {}
        }
    }

    fn awaits(&self) -> Option<String> {
        if self.loaded {
            return None;
        }
        let why = if self.gave_up { ", and its client gave up" } else { "" };
        let mut text = format!(
            "the table was not loaded completely: {} rows were acknowledged{why}",
            self.done
        );
        if !self.full.is_empty() {
            let names: Vec<String> = self.full.iter().map(|host| node(*host)).collect();
            text.push_str(&format!("; disk full on {}", names.join(", ")));
        }
        if !self.unread.is_empty() {
            text.push_str(&format!("; unreadable partitions: {}", self.unread.len()));
        }
        Some(text)
    }
}

impl Check for TableLoaded {
    hears!(StreamEvent, GridEvent, RaftEvent);

    fn observe(&mut self, fact: &Fact<'_>, _: &View<'_>) -> Result<(), Finding> {
        if let Some(event) = fact.get() {
            self.note(event);
        } else if let Some(GridEvent::PagesWait) = fact.get() {
            self.full.insert(fact.host);
        } else if let Some(GridEvent::PagesRoom) = fact.get() {
            self.full.remove(&fact.host);
        } else if let Some(RaftEvent::DiskFull { .. }) = fact.get() {
            self.full.insert(fact.host);
        } else if let Some(RaftEvent::DiskRoom { .. }) = fact.get() {
            self.full.remove(&fact.host);
        }
        Ok(())
    }

    fn standing(&self, _: &View<'_>) -> Standing {
        self.awaits().map_or(Standing::Holds, Standing::Awaits)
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
        check.note(&StreamEvent::Over { partition: 1, rows: 500, done: true, attempts: 1 });
        check.note(&StreamEvent::Over { partition: 1, rows: 500, done: false, attempts: 9 });
        check.note(&StreamEvent::GaveUp { rows: 500, of: 1_000 });
        check.full.insert(2);
        check.note(&StreamEvent::Unread { partition: 1 });
        let text = check.awaits().expect("the table is not loaded");
        assert!(text.contains("500 rows were acknowledged, and its client gave up"), "{text}");
        assert!(text.ends_with("disk full on n3; unreadable partitions: 1"), "{text}");
        check.note(&StreamEvent::Loaded { rows: 1_000 });
        assert_eq!(check.awaits(), None);
    }
}
