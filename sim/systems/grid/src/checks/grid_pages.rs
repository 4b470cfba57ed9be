//! Metrics of the checkpoints, page memory and log of the grid's nodes. Per-node counts are
//! reported as the minimum and maximum over all nodes, and checkpoint size and speed as the minimum
//! and maximum over all checkpoints. A checkpoint's speed is its size divided by its total
//! duration, as the nodes compute it.

use std::collections::BTreeMap;

use generic_checks::common::cut_off::cut_off_metric;
use generic_checks::common::entry::{define_metric_group, make_without_argument};
use generic_checks::common::metric;
use generic_checks::common::node::termination_cause;
use grid::event::GridEvent;
use record::event::KernelEvent;
use seed::Time;
use seed::check::{Check, CheckView, Finding, Measure, MetricUnit, ObservedEvent};
use seed::registry::CheckDefinition;

pub const CHECK_DEFINITION: CheckDefinition = define_metric_group(
    "measures the grid's page memory: checkpoints_min, checkpoints_max, log_flushes_min, \
     log_flushes_max (per node); checkpoint_pages_min, checkpoint_pages_max, checkpoint_max, \
     checkpoint_speed_min, checkpoint_speed_max (over all checkpoints); checkpoint_slowest_min, \
     checkpoint_sync_share, checkpoint_cut_off, page_replacements, throttlings",
    make_without_argument::<PageMemoryMetrics>,
);

const PAGE_BYTES: u64 = 16 * 1024;

#[derive(Default)]
struct NodePersistenceStats {
    checkpoint_count: u64,
    longest_checkpoint: Time,
    log_flush_count: u64,
}

/// A finished checkpoint.
struct FinishedCheckpoint {
    pages: u64,
    fsync_duration_ns: Time,
    total_duration_ns: Time,
}

impl FinishedCheckpoint {
    /// The write speed in bytes per second.
    fn bytes_per_second(&self) -> u64 {
        let bytes = u128::from(self.pages * PAGE_BYTES) * 1_000_000_000;
        u64::try_from(bytes / u128::from(self.total_duration_ns.max(1))).unwrap_or(u64::MAX)
    }
}

#[derive(Default)]
struct PageMemoryMetrics {
    nodes: BTreeMap<usize, NodePersistenceStats>,
    checkpoints: Vec<FinishedCheckpoint>,
    page_replacement_starts: u64,
    throttlings: u64,
    /// The start of the checkpoint in progress on each host.
    checkpoint_started_at: BTreeMap<usize, Time>,
}

impl PageMemoryMetrics {
    fn record(&mut self, host: usize, event: &GridEvent) {
        let node = self.nodes.entry(host).or_default();
        match event {
            GridEvent::CheckpointFinished { pages, sync_ns, total_ns, .. } => {
                node.checkpoint_count += 1;
                node.longest_checkpoint = node.longest_checkpoint.max(*total_ns);
                self.checkpoints.push(FinishedCheckpoint {
                    pages: *pages,
                    fsync_duration_ns: *sync_ns,
                    total_duration_ns: *total_ns,
                });
            }
            GridEvent::LogFlushed { .. } => node.log_flush_count += 1,
            GridEvent::ReplacementStarted => self.page_replacement_starts += 1,
            GridEvent::Throttled { .. } => self.throttlings += 1,
            _ => {}
        }
    }

    fn metrics(&self) -> Vec<Measure> {
        let mut out = vec![
            metric::count("page_replacements", self.page_replacement_starts),
            metric::count("throttlings", self.throttlings),
        ];
        let mut range = |names: [&'static str; 2], unit, values: &mut dyn Iterator<Item = u64>| {
            let all: Vec<u64> = values.collect();
            let extremes = [all.iter().min(), all.iter().max()];
            let known =
                names.into_iter().zip(extremes).filter_map(|(name, end)| Some((name, *end?)));
            out.extend(known.map(|(name, value)| Measure { name, value, unit }));
        };
        let nodes = self.nodes.values();
        let done = self.checkpoints.iter();
        let checkpoints = &mut nodes.clone().map(|n| n.checkpoint_count);
        range(["checkpoints_min", "checkpoints_max"], MetricUnit::Count, checkpoints);
        let flushes = &mut nodes.map(|n| n.log_flush_count);
        range(["log_flushes_min", "log_flushes_max"], MetricUnit::Count, flushes);
        let pages = &mut done.clone().map(|d| d.pages);
        range(["checkpoint_pages_min", "checkpoint_pages_max"], MetricUnit::Count, pages);
        let speeds = &mut done.clone().map(FinishedCheckpoint::bytes_per_second);
        range(["checkpoint_speed_min", "checkpoint_speed_max"], MetricUnit::Bytes, speeds);
        let (sync, total) = done
            .clone()
            .fold((0, 0), |(s, t), d| (s + d.fsync_duration_ns, t + d.total_duration_ns));
        if let Some(longest) = done.map(|d| d.total_duration_ns).max() {
            out.push(metric::time("checkpoint_max", longest));
            let slowest =
                self.nodes.values().map(|n| n.longest_checkpoint).min().unwrap_or_default();
            out.push(metric::time("checkpoint_slowest_min", slowest));
            out.push(metric::ratio("checkpoint_sync_share", sync * 1_000 / total.max(1)));
        }
        out
    }
}

impl Check for PageMemoryMetrics {
    hears!(KernelEvent, GridEvent);

    fn observe(&mut self, observed: &ObservedEvent<'_>, _: &CheckView<'_>) -> Result<(), Finding> {
        if let Some(event) = observed.get() {
            self.record(observed.host, event);
        }
        let has_finished = matches!(observed.get(), Some(GridEvent::CheckpointFinished { .. }));
        if let Some(GridEvent::CheckpointStarted { .. }) = observed.get() {
            self.checkpoint_started_at.insert(observed.host, observed.at);
        } else if has_finished || termination_cause(observed).is_some() {
            self.checkpoint_started_at.remove(&observed.host);
        }
        Ok(())
    }

    fn measures(&self, view: &CheckView<'_>) -> Vec<Measure> {
        if self.nodes.is_empty() {
            return Vec::new();
        }
        let longest = self.nodes.values().map(|node| node.longest_checkpoint).max().unwrap_or(0);
        let is_cut_off = self.checkpoint_started_at.values().any(|at| view.now() - at > longest);
        let mut out = self.metrics();
        out.push(cut_off_metric("checkpoint_cut_off", is_cut_off));
        out
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn minimum_and_maximum_are_reported() {
        let mut check = PageMemoryMetrics::default();
        let finished = |pages, seconds: u64| GridEvent::CheckpointFinished {
            pages,
            mark_ns: 0,
            log_ns: 0,
            write_ns: 0,
            sync_ns: seconds * 900_000_000,
            total_ns: seconds * 1_000_000_000,
        };
        check.record(0, &finished(1_000, 1));
        check.record(0, &finished(2_000, 4));
        check.record(1, &finished(1_500, 1));
        let all = check.metrics();
        let value = |name| all.iter().find(|m| m.name == name).expect(name).value;
        assert_eq!((value("checkpoints_min"), value("checkpoints_max")), (1, 2));
        assert_eq!((value("checkpoint_pages_max"), value("checkpoint_sync_share")), (2_000, 900));
        assert_eq!(
            (value("checkpoint_speed_min"), value("checkpoint_max")),
            (8_192_000, 4_000_000_000)
        );
        assert_eq!(value("checkpoint_slowest_min"), 1_000_000_000);
        assert!(all.iter().all(|m| CHECK_DEFINITION.about.contains(m.name)));
    }
}
