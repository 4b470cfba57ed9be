//! Metrics of the peak size of a node's log files, and of the effects of power losses: how many
//! discarded data, how many bytes they discarded, and how often a node truncated a torn tail at
//! boot.
//!
//! File sizes are sampled when a segment is created, when a snapshot becomes durable (just before
//! the log is compacted), and at the end. Between samples a log can be larger by less than one
//! segment.

use raft_driver::event::RaftEvent;
use seed::check::{Check, Fact, Finding, Measure, Unit, View};
use seed::event::KernelEvent;
use seed::registry::CheckDefinition;

use crate::common::entry::{metric_group, without_argument};

pub const WORD: CheckDefinition = metric_group(
    "measures log files and power losses: wal_segments_max and wal_bytes_max (peak files and \
     bytes on one node), tails_lost (power losses that discarded bytes), lost_bytes (total \
     discarded), tail_cuts (torn log tails truncated at boot)",
    without_argument::<Wal>,
);

/// The directory of a node's log files.
pub(crate) const WAL_DIR: &str = "wal/";

#[derive(Default)]
struct Wal {
    /// The peak number of segments on one node.
    segments: u64,
    /// The peak log size on one node.
    bytes: u64,
    tails_lost: u64,
    lost_bytes: u64,
    tail_cuts: u64,
}

impl Wal {
    fn record_size(&mut self, segments: u64, bytes: u64) {
        self.segments = self.segments.max(segments);
        self.bytes = self.bytes.max(bytes);
    }

    fn record_power_loss(&mut self, lost: u64) {
        self.tails_lost += u64::from(lost > 0);
        self.lost_bytes += lost;
    }

    /// Returns the metrics. `bytes_at_end` is the size of the largest log at the end of the run.
    fn metrics(&self, bytes_at_end: u64) -> Vec<Measure> {
        let metric = |name, value, unit| Measure { name, value, unit };
        vec![
            metric("wal_segments_max", self.segments, Unit::Count),
            metric("wal_bytes_max", self.bytes.max(bytes_at_end), Unit::Bytes),
            metric("tails_lost", self.tails_lost, Unit::Count),
            metric("lost_bytes", self.lost_bytes, Unit::Bytes),
            metric("tail_cuts", self.tail_cuts, Unit::Count),
        ]
    }
}

impl Check for Wal {
    hears!(KernelEvent, RaftEvent; no entries);

    fn observe(&mut self, fact: &Fact<'_>, view: &View<'_>) -> Result<(), Finding> {
        match fact.get() {
            Some(RaftEvent::WalRolled { segments, .. }) => {
                self.record_size(*segments, view.bytes_below(fact.host, WAL_DIR));
            }
            Some(RaftEvent::SnapshotFinished { .. }) => {
                self.record_size(0, view.bytes_below(fact.host, WAL_DIR));
            }
            Some(RaftEvent::TailCut { .. }) => self.tail_cuts += 1,
            _ => {}
        }
        if let Some(KernelEvent::PowerLost { lost, .. }) = fact.get() {
            self.record_power_loss(*lost);
        }
        Ok(())
    }

    fn measures(&self, view: &View<'_>) -> Vec<Measure> {
        let at_end = (0..view.nodes()).map(|host| view.bytes_below(host, WAL_DIR)).max();
        self.metrics(at_end.unwrap_or(0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peak_log_size_and_total_loss_are_kept() {
        let mut check = Wal::default();
        check.record_size(2, 900);
        check.record_size(3, 100);
        check.record_power_loss(0);
        check.record_power_loss(96);
        let values: Vec<u64> = check.metrics(50).iter().map(|m| m.value).collect();
        assert_eq!(values, [3, 900, 1, 96, 0]);
    }

    #[test]
    fn description_lists_every_metric() {
        assert!(Wal::default().metrics(0).iter().all(|m| WORD.about.contains(m.name)));
    }

    #[test]
    fn final_log_size_counts_towards_peak() {
        let mut check = Wal::default();
        check.record_size(1, 110);
        assert_eq!(check.metrics(4_000)[1].value, 4_000);
    }
}
