//! Metrics of the peak size of a node's log files, and of the effects of power losses: how many
//! discarded data, how many bytes they discarded, and how often a node truncated a torn tail at
//! boot.
//!
//! File sizes are sampled when a segment is created, when a snapshot becomes durable (just before
//! the log is compacted), and at the end. Between samples a log can be larger by less than one
//! segment.

use raft_driver::event::RaftEvent;
use seed::check::{Check, CheckView, Finding, Measure, ObservedEvent};
use seed::event::KernelEvent;
use seed::registry::CheckDefinition;

use crate::common::entry::{define_metric_group, make_without_argument};
use crate::common::metric;

pub const CHECK_DEFINITION: CheckDefinition = define_metric_group(
    "measures log files and power losses: wal_segments_max and wal_bytes_max (peak files and \
     bytes on one node), tails_lost (power losses that discarded bytes), lost_bytes (total \
     discarded), tail_cuts (torn log tails truncated at boot)",
    make_without_argument::<WalMetrics>,
);

/// The directory of a node's log files.
pub(crate) const WAL_DIR: &str = "wal/";

#[derive(Default)]
struct WalMetrics {
    /// The peak number of segments on one node.
    peak_segments: u64,
    /// The peak log size on one node.
    peak_bytes: u64,
    lossy_power_losses: u64,
    lost_bytes: u64,
    torn_tails_truncated: u64,
}

impl WalMetrics {
    fn record_size(&mut self, segments: u64, bytes: u64) {
        self.peak_segments = self.peak_segments.max(segments);
        self.peak_bytes = self.peak_bytes.max(bytes);
    }

    fn record_power_loss(&mut self, lost: u64) {
        self.lossy_power_losses += u64::from(lost > 0);
        self.lost_bytes += lost;
    }

    /// Returns the metrics. `bytes_at_end` is the size of the largest log at the end of the run.
    fn metrics(&self, bytes_at_end: u64) -> Vec<Measure> {
        vec![
            metric::count("wal_segments_max", self.peak_segments),
            metric::bytes("wal_bytes_max", self.peak_bytes.max(bytes_at_end)),
            metric::count("tails_lost", self.lossy_power_losses),
            metric::bytes("lost_bytes", self.lost_bytes),
            metric::count("tail_cuts", self.torn_tails_truncated),
        ]
    }
}

impl Check for WalMetrics {
    hears!(KernelEvent, RaftEvent; no entries);

    fn observe(
        &mut self,
        observed: &ObservedEvent<'_>,
        view: &CheckView<'_>,
    ) -> Result<(), Finding> {
        match observed.get() {
            Some(RaftEvent::WalRolled { segments, .. }) => {
                self.record_size(*segments, view.file_bytes_with_prefix(observed.host, WAL_DIR));
            }
            Some(RaftEvent::SnapshotFinished { .. }) => {
                self.record_size(0, view.file_bytes_with_prefix(observed.host, WAL_DIR));
            }
            Some(RaftEvent::TailCut { .. }) => self.torn_tails_truncated += 1,
            _ => {}
        }
        if let Some(KernelEvent::PowerLost { lost, .. }) = observed.get() {
            self.record_power_loss(*lost);
        }
        Ok(())
    }

    fn measures(&self, view: &CheckView<'_>) -> Vec<Measure> {
        let at_end =
            (0..view.node_count()).map(|host| view.file_bytes_with_prefix(host, WAL_DIR)).max();
        self.metrics(at_end.unwrap_or(0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peak_log_size_and_total_loss_are_kept() {
        let mut check = WalMetrics::default();
        check.record_size(2, 900);
        check.record_size(3, 100);
        check.record_power_loss(0);
        check.record_power_loss(96);
        let values: Vec<u64> = check.metrics(50).iter().map(|m| m.value).collect();
        assert_eq!(values, [3, 900, 1, 96, 0]);
    }

    #[test]
    fn description_lists_every_metric() {
        assert!(
            WalMetrics::default()
                .metrics(0)
                .iter()
                .all(|m| CHECK_DEFINITION.about.contains(m.name))
        );
    }

    #[test]
    fn final_log_size_counts_towards_peak() {
        let mut check = WalMetrics::default();
        check.record_size(1, 110);
        assert_eq!(check.metrics(4_000)[1].value, 4_000);
    }
}
