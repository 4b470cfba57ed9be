//! Metrics of a node's log files: their exact peak size and number, and how often a node truncated a
//! torn tail at boot. They are absent unless some node has files in a directory `wal`.

use generic_checks::common::entry::{define_metric_group, make_without_argument};
use generic_checks::common::metric;
use raft_driver::event::RaftEvent;
use seed::check::{Check, CheckView, Finding, Measure, ObservedEvent};
use seed::registry::CheckDefinition;

pub const CHECK_DEFINITION: CheckDefinition = define_metric_group(
    "measures log files: wal_segments_max and wal_bytes_max (peak files and bytes in `wal/` on one \
     node), tail_cuts (torn log tails truncated at boot)",
    make_without_argument::<WalMetrics>,
);

/// The directory of a node's log files.
pub(crate) const WAL_DIR: &str = "wal/";

#[derive(Default)]
struct WalMetrics {
    /// `None` unless a node runs the Raft driver.
    torn_tails_truncated: Option<u64>,
}

impl Check for WalMetrics {
    hears!(RaftEvent);
    ignores_raft!(entries);

    fn observe(&mut self, observed: &ObservedEvent<'_>, _: &CheckView<'_>) -> Result<(), Finding> {
        let is_cut = matches!(observed.get(), Some(RaftEvent::TailCut { .. }));
        *self.torn_tails_truncated.get_or_insert(0) += u64::from(is_cut);
        Ok(())
    }

    fn measures(&self, view: &CheckView<'_>) -> Vec<Measure> {
        let peaks =
            || (0..view.node_count()).filter_map(|node| view.peak_of_directory(node, WAL_DIR));
        let segments = peaks().map(|peak| peak.files).max();
        let bytes = peaks().map(|peak| peak.bytes).max();
        let metrics = [
            segments.map(|count| metric::count("wal_segments_max", count)),
            bytes.map(|bytes| metric::bytes("wal_bytes_max", bytes)),
            self.torn_tails_truncated.map(|count| metric::count("tail_cuts", count)),
        ];
        metrics.into_iter().flatten().collect()
    }
}
