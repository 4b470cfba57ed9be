//! Measures: what the store does with values beside its log. How much a table that lives on disk wrote
//! and how large its files grew, how large all files of a node grew together, how many commands its
//! batches had, and how many bytes of values went into each byte of log.
//!
//! Sizes of files are looked at when a log segment begins, when a snapshot is durable (while the one
//! before is still there) and at the end; between two looks they can be larger. The ratio counts a
//! value once for each node that encoded it, so a command that was proposed twice counts twice, as it
//! does in the log. It has no sense, and is absent, where values lie in the log as they came; so are
//! sizes of tables where there are none on disk. Left out: values that no node encoded.

use raft_driver::event::RaftEvent;
use seed::check::{Check, Fact, Finding, Measure, Unit, View};
use seed::registry::CheckWord;
use store::event::StoreEvent;

use crate::common::word::{measured, plain};

pub const WORD: CheckWord = measured(
    "measures what the store keeps beside its log, of the node with most: table_written_bytes and \
     table_bytes_max, bytes written to the table's files and their size; disk_used_max, bytes of \
     all files of a node; and of all nodes batch_mean, commands of a batch, and batches_given_up, \
     those not applied in time; for encoded values log_ratio, their bytes per byte of log, and \
     write_amplification, bytes written to log, table and snapshots per byte of them; \
     written_bytes, the sum of these layers; applied_after_close, nodes that applied a command \
     after they had closed their table",
    plain::<Tables>,
);

/// Where nodes keep their table.
const TABLE: &str = "table/";

#[derive(Default)]
struct Tables {
    /// The most bytes of one node's table.
    table: u64,
    /// The most bytes of all files of one node.
    disk: u64,
    batches: u64,
    commands: u64,
    given_up: u64,
    /// Bytes of values that were encoded.
    raw: u64,
    /// Boots of nodes in which something was applied to a closed table.
    after_close: u64,
}

impl Tables {
    fn looked(&mut self, table: u64, disk: u64) {
        self.table = self.table.max(table);
        self.disk = self.disk.max(disk);
    }

    fn look(&mut self, view: &View<'_>, host: usize) {
        self.looked(view.bytes_below(host, TABLE), view.bytes_below(host, ""));
    }

    fn note(&mut self, event: &StoreEvent) {
        match event {
            StoreEvent::Batched { commands, .. } => {
                self.batches += 1;
                self.commands += commands;
            }
            StoreEvent::BatchGivenUp { .. } => self.given_up += 1,
            StoreEvent::Encoded { raw, .. } => self.raw += raw,
            StoreEvent::AppliedAfterClose { .. } => self.after_close += 1,
            _ => {}
        }
    }

    /// All measures, given the bytes that were written to the table, to the log, and to both and
    /// snapshots, each by the node that wrote most.
    fn all(&self, table_written: u64, log_written: u64, written: u64) -> Vec<Measure> {
        let one = |name, value, unit| Measure { name, value, unit };
        let mut out = Vec::new();
        if table_written > 0 {
            out.push(one("table_written_bytes", table_written, Unit::Bytes));
            out.push(one("table_bytes_max", self.table, Unit::Bytes));
        }
        out.push(one("disk_used_max", self.disk, Unit::Bytes));
        out.push(one("applied_after_close", self.after_close, Unit::Count));
        let batch = (self.commands * 1000).checked_div(self.batches);
        if let Some(value) = batch {
            out.push(one("batch_mean", value, Unit::Ratio));
            out.push(one("batches_given_up", self.given_up, Unit::Count));
        }
        out.push(one("written_bytes", written, Unit::Bytes));
        if self.raw > 0 {
            let ratio = |of: u64, to: u64| {
                let thousandths = (u128::from(of) * 1000).checked_div(u128::from(to));
                thousandths.map(|value| u64::try_from(value).unwrap_or(u64::MAX))
            };
            let of_log = ratio(self.raw, log_written);
            out.extend(of_log.map(|value| one("log_ratio", value, Unit::Ratio)));
            let of_all = ratio(written, self.raw);
            out.extend(of_all.map(|value| one("write_amplification", value, Unit::Ratio)));
        }
        out
    }
}

impl Check for Tables {
    hears!(RaftEvent, StoreEvent; no entries);

    fn observe(&mut self, fact: &Fact<'_>, view: &View<'_>) -> Result<(), Finding> {
        match fact.get() {
            Some(RaftEvent::WalRolled { .. } | RaftEvent::SnapshotFinished { .. }) => {
                self.look(view, fact.host);
            }
            Some(_) => {}
            None => {
                if let Some(event) = fact.get() {
                    self.note(event);
                }
            }
        }
        Ok(())
    }

    fn measures(&self, view: &View<'_>) -> Vec<Measure> {
        let nodes = 0..view.nodes();
        let most = |of: &dyn Fn(usize) -> u64| nodes.clone().map(of).max().unwrap_or(0);
        let mut end = Tables { ..*self };
        end.looked(
            most(&|host| view.bytes_below(host, TABLE)),
            most(&|host| view.bytes_below(host, "")),
        );
        let written = |class| move |host| view.written(host, class);
        let layers = ["wal", "snapshot", "table"];
        let sum = |host| layers.iter().map(|class| view.written(host, class)).sum();
        end.all(most(&written("table")), most(&written("wal")), most(&sum))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn value(all: &[Measure], name: &str) -> Option<u64> {
        all.iter().find(|m| m.name == name).map(|m| m.value)
    }

    #[test]
    fn batches_and_encoded_bytes_are_means_and_ratios() {
        let mut check = Tables::default();
        check.note(&StoreEvent::Batched { commands: 4, bytes: 9 });
        check.note(&StoreEvent::Batched { commands: 5, bytes: 9 });
        check.note(&StoreEvent::Encoded { raw: 850, body: 10 });
        check.note(&StoreEvent::AppliedAfterClose { index: 3 });
        check.note(&StoreEvent::BatchGivenUp { commands: 2 });
        check.looked(7, 20);
        check.looked(5, 30);
        let all = check.all(40, 10, 1_700);
        assert_eq!(value(&all, "batch_mean"), Some(4_500));
        assert_eq!(value(&all, "log_ratio"), Some(85_000));
        assert_eq!(value(&all, "write_amplification"), Some(2_000));
        assert_eq!(value(&all, "applied_after_close"), Some(1));
        assert_eq!(value(&all, "batches_given_up"), Some(1));
        assert_eq!(
            (value(&all, "table_bytes_max"), value(&all, "disk_used_max")),
            (Some(7), Some(30))
        );
        assert!(all.iter().all(|m| WORD.about.contains(m.name)));
    }

    #[test]
    fn what_there_was_not_is_absent() {
        let all = Tables::default().all(0, 900, 900);
        let names: Vec<&str> = all.iter().map(|m| m.name).collect();
        assert_eq!(names, ["disk_used_max", "applied_after_close", "written_bytes"]);
    }
}
