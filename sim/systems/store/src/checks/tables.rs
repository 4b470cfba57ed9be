//! Metrics of the store's table, batches and value encoding: the bytes written to an on-disk table
//! and its exact peak size, the commands per batch, and the bytes of values per byte of log.
//!
//! `log_ratio` counts a value once for each node that encoded it, so a command that was proposed
//! twice counts twice, as it does in the log. Values that no node encoded are not counted, and the
//! ratio is absent if values are logged without encoding. Table sizes are absent if there is no
//! table on disk.

use generic_checks::common::entry::{define_metric_group, make_if_heard};
use generic_checks::common::metric;
use raft_driver::event::RaftEvent;
use seed::check::{Check, CheckView, Finding, Measure, ObservedEvent};
use seed::registry::CheckDefinition;
use store::event::StoreEvent;

pub const CHECK_DEFINITION: CheckDefinition = define_metric_group(
    "measures the store's table and batches: table_written_bytes, table_bytes_max and \
     written_bytes (log, table and snapshots), each as the maximum over all nodes; batch_mean \
     (commands per batch) and batches_given_up (not applied in time); for encoded values, \
     log_ratio (value bytes per log byte) and write_amplification (bytes written per value byte); \
     applied_after_close (nodes that applied a command after closing their table)",
    make_if_heard::<StoreTableMetrics>,
);

/// The directory of a node's table files.
const TABLE_DIR: &str = "table/";

#[derive(Default)]
struct StoreTableMetrics {
    batch_count: u64,
    batched_commands: u64,
    batches_timed_out: u64,
    /// The size of the encoded values before encoding.
    unencoded_value_bytes: u64,
    /// The number of boots in which a command was applied to a closed table.
    boots_applying_after_close: u64,
}

impl StoreTableMetrics {
    fn record(&mut self, event: &StoreEvent) {
        match event {
            StoreEvent::Batched { commands, .. } => {
                self.batch_count += 1;
                self.batched_commands += commands;
            }
            StoreEvent::BatchGivenUp { .. } => self.batches_timed_out += 1,
            StoreEvent::Encoded { raw, .. } => self.unencoded_value_bytes += raw,
            StoreEvent::AppliedAfterClose { .. } => self.boots_applying_after_close += 1,
            _ => {}
        }
    }

    /// Returns the metrics. The last arguments are the bytes written to the table, to the log, and to
    /// the table, log and snapshots together, each as the maximum over all nodes.
    fn metrics(
        &self,
        peak_table_bytes: u64,
        table_written: u64,
        log_written: u64,
        written: u64,
    ) -> Vec<Measure> {
        let mut out = Vec::new();
        if table_written > 0 {
            out.push(metric::bytes("table_written_bytes", table_written));
            out.push(metric::bytes("table_bytes_max", peak_table_bytes));
        }
        out.push(metric::count("applied_after_close", self.boots_applying_after_close));
        let batch = (self.batched_commands * 1000).checked_div(self.batch_count);
        if let Some(value) = batch {
            out.push(metric::ratio("batch_mean", value));
            out.push(metric::count("batches_given_up", self.batches_timed_out));
        }
        out.push(metric::bytes("written_bytes", written));
        if self.unencoded_value_bytes > 0 {
            let ratio = |of: u64, to: u64| {
                let thousandths = (u128::from(of) * 1000).checked_div(u128::from(to));
                thousandths.map(|value| u64::try_from(value).unwrap_or(u64::MAX))
            };
            let of_log = ratio(self.unencoded_value_bytes, log_written);
            out.extend(of_log.map(|value| metric::ratio("log_ratio", value)));
            let of_all = ratio(written, self.unencoded_value_bytes);
            out.extend(of_all.map(|value| metric::ratio("write_amplification", value)));
        }
        out
    }
}

impl Check for StoreTableMetrics {
    hears!(RaftEvent, StoreEvent);
    ignores_raft!(entries);

    fn observe(&mut self, observed: &ObservedEvent<'_>, _: &CheckView<'_>) -> Result<(), Finding> {
        if let Some(event) = observed.get() {
            self.record(event);
        }
        Ok(())
    }

    fn measures(&self, view: &CheckView<'_>) -> Vec<Measure> {
        let nodes = 0..view.node_count();
        let max_of = |of: &dyn Fn(usize) -> u64| nodes.clone().map(of).max().unwrap_or(0);
        let peak_table_bytes =
            max_of(&|host| view.peak_of_directory(host, TABLE_DIR).map_or(0, |peak| peak.bytes));
        let written = |class| move |host| view.written_bytes(host, class);
        let layers = ["wal", "snapshot", "table"];
        let sum = |host| layers.iter().map(|class| view.written_bytes(host, class)).sum();
        self.metrics(
            peak_table_bytes,
            max_of(&written("table")),
            max_of(&written("wal")),
            max_of(&sum),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn metric_value(all: &[Measure], name: &str) -> Option<u64> {
        all.iter().find(|m| m.name == name).map(|m| m.value)
    }

    #[test]
    fn batch_mean_and_byte_ratios_are_computed() {
        let mut check = StoreTableMetrics::default();
        check.record(&StoreEvent::Batched { commands: 4, bytes: 9 });
        check.record(&StoreEvent::Batched { commands: 5, bytes: 9 });
        check.record(&StoreEvent::Encoded { raw: 850, body: 10 });
        check.record(&StoreEvent::AppliedAfterClose { index: 3 });
        check.record(&StoreEvent::BatchGivenUp { commands: 2 });
        let all = check.metrics(7, 40, 10, 1_700);
        assert_eq!(metric_value(&all, "batch_mean"), Some(4_500));
        assert_eq!(metric_value(&all, "log_ratio"), Some(85_000));
        assert_eq!(metric_value(&all, "write_amplification"), Some(2_000));
        assert_eq!(metric_value(&all, "applied_after_close"), Some(1));
        assert_eq!(metric_value(&all, "batches_given_up"), Some(1));
        assert_eq!(metric_value(&all, "table_bytes_max"), Some(7));
        assert!(all.iter().all(|m| CHECK_DEFINITION.about.contains(m.name)));
    }

    #[test]
    fn metrics_without_data_are_absent() {
        let all = StoreTableMetrics::default().metrics(0, 0, 900, 900);
        let names: Vec<&str> = all.iter().map(|m| m.name).collect();
        assert_eq!(names, ["applied_after_close", "written_bytes"]);
    }
}
