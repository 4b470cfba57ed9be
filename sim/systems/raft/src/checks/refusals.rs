//! Metrics of work that nodes rejected or abandoned: peer requests larger than `body_limit`, local
//! snapshots that failed, and snapshots that could not be restored for lack of memory. Each is
//! retried, so a persistent cause is counted repeatedly. Snapshots that did not reach a peer are
//! not counted; their sender emits an event for them.

use generic_checks::common::entry::{define_metric_group, make_if_heard};
use generic_checks::common::metric;
use raft_driver::event::RaftEvent;
use seed::check::{Check, CheckView, Finding, Measure, ObservedEvent};
use seed::registry::CheckDefinition;

pub const CHECK_DEFINITION: CheckDefinition = define_metric_group(
    "measures rejected and failed work: bodies_refused (peer requests larger than body_limit), \
     snapshots_failed (local snapshots that failed), restores_failed (snapshots not restored for \
     lack of memory)",
    make_if_heard::<RaftFailureMetrics>,
);

#[derive(Default)]
struct RaftFailureMetrics {
    oversized_requests: u64,
    snapshots_failed: u64,
    restores_failed: u64,
}

impl RaftFailureMetrics {
    fn record(&mut self, event: &RaftEvent) {
        match event {
            RaftEvent::BodyRefused { .. } => self.oversized_requests += 1,
            RaftEvent::SnapshotFailed { .. } => self.snapshots_failed += 1,
            RaftEvent::RestoreFailed { .. } => self.restores_failed += 1,
            _ => {}
        }
    }
}

impl Check for RaftFailureMetrics {
    hears!(RaftEvent);
    ignores_raft!(entries);

    fn observe(&mut self, observed: &ObservedEvent<'_>, _: &CheckView<'_>) -> Result<(), Finding> {
        if let Some(event) = observed.get() {
            self.record(event);
        }
        Ok(())
    }

    fn measures(&self, _: &CheckView<'_>) -> Vec<Measure> {
        vec![
            metric::count("bodies_refused", self.oversized_requests),
            metric::count("snapshots_failed", self.snapshots_failed),
            metric::count("restores_failed", self.restores_failed),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_attempt_counts() {
        let mut check = RaftFailureMetrics::default();
        for _ in 0..2 {
            check.record(&RaftEvent::BodyRefused { group: 0, from: 1, bytes: 1 });
        }
        check.record(&RaftEvent::SnapshotFailed { group: 0, why: 1 });
        check.record(&RaftEvent::SnapshotSent { group: 0, to: 2, index: 1, ok: false });
        assert_eq!(
            (check.oversized_requests, check.snapshots_failed, check.restores_failed),
            (2, 1, 0)
        );
        check.record(&RaftEvent::RestoreFailed { group: 0, index: 1, bytes: 1 });
        assert_eq!(check.restores_failed, 1);
    }
}
