//! Metrics of the bytes written to each storage layer of a node, over all its boots. They use the
//! simulator's count of bytes that reached the page cache, not figures that the node reports.
//!
//! The log is written once per entry, plus copies of the hard state. Snapshots, including those
//! received from a peer, are written repeatedly. `disk_write_factor` is the sum of both divided by
//! the log bytes, so it is 1.0 for a node that took no snapshot.
//!
//! Not measured: amplification relative to the clients' data (no event carries the size of a
//! value), and what the device itself writes.

use seed::check::{Check, CheckView, Finding, Measure, ObservedEvent};
use seed::registry::CheckDefinition;

use crate::common::entry::{define_metric_group, make_without_argument};
use crate::common::metric;

pub const CHECK_DEFINITION: CheckDefinition = define_metric_group(
    "measures bytes written per storage layer, as the maximum over all nodes: wal_written_bytes \
     (log files), snapshot_written_bytes (snapshots), disk_write_factor (both, divided by the \
     log bytes)",
    make_without_argument::<WriteAmplificationMetrics>,
);

#[derive(Default)]
struct WriteAmplificationMetrics;

/// The bytes that one node has written.
#[derive(Clone, Copy)]
struct NodeBytesWritten {
    wal: u64,
    snapshot: u64,
}

impl NodeBytesWritten {
    /// Returns the total bytes written per byte of log, in thousandths.
    fn write_amplification_milli(self) -> Option<u64> {
        let all = u128::from(self.wal) + u128::from(self.snapshot);
        let thousandths = (all * 1000).checked_div(u128::from(self.wal))?;
        Some(u64::try_from(thousandths).unwrap_or(u64::MAX))
    }
}

fn bytes_written_metrics(nodes: &[NodeBytesWritten]) -> Vec<Measure> {
    // Only nodes that label their writes have layers. A program's are all of one class.
    if nodes.iter().all(|node| node.wal == 0 && node.snapshot == 0) {
        return Vec::new();
    }
    let max_of = |of: fn(&NodeBytesWritten) -> u64| nodes.iter().map(of).max().unwrap_or(0);
    let mut out = vec![
        metric::bytes("wal_written_bytes", max_of(|w| w.wal)),
        metric::bytes("snapshot_written_bytes", max_of(|w| w.snapshot)),
    ];
    let factor = nodes.iter().filter_map(|w| w.write_amplification_milli()).max();
    out.extend(factor.map(|value| metric::ratio("disk_write_factor", value)));
    out
}

impl Check for WriteAmplificationMetrics {
    hears!();

    fn observe(&mut self, _: &ObservedEvent<'_>, _: &CheckView<'_>) -> Result<(), Finding> {
        Ok(())
    }

    fn measures(&self, view: &CheckView<'_>) -> Vec<Measure> {
        let of = |host| NodeBytesWritten {
            wal: view.written_bytes(host, "wal"),
            snapshot: view.written_bytes(host, "snapshot"),
        };
        bytes_written_metrics(&(0..view.node_count()).map(of).collect::<Vec<_>>())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_metric_is_the_maximum_over_nodes() {
        let nodes = [
            NodeBytesWritten { wal: 4_000, snapshot: 0 },
            NodeBytesWritten { wal: 2_000, snapshot: 3_000 },
        ];
        let values: Vec<u64> = bytes_written_metrics(&nodes).iter().map(|m| m.value).collect();
        assert_eq!(values, [4_000, 3_000, 2_500]);
        assert!(
            bytes_written_metrics(&nodes).iter().all(|m| CHECK_DEFINITION.about.contains(m.name))
        );
    }

    #[test]
    fn node_without_log_has_no_factor() {
        assert_eq!(bytes_written_metrics(&[NodeBytesWritten { wal: 0, snapshot: 9 }]).len(), 2);
    }
}
