//! Metrics of work that nodes rejected or abandoned: peer requests larger than `body_limit`, local
//! snapshots that failed, and snapshots that could not be restored for lack of memory. Each is
//! retried, so a persistent cause is counted repeatedly. Snapshots that did not reach a peer are
//! not counted; their sender emits an event for them.

use raft_driver::event::RaftEvent;
use seed::check::{Check, Fact, Finding, Measure, Unit, View};
use seed::registry::CheckDefinition;

use crate::common::entry::{metric_group, without_argument};

pub const WORD: CheckDefinition = metric_group(
    "measures rejected and failed work: bodies_refused (peer requests larger than body_limit), \
     snapshots_failed (local snapshots that failed), restores_failed (snapshots not restored for \
     lack of memory)",
    without_argument::<Refusals>,
);

#[derive(Default)]
struct Refusals {
    bodies: u64,
    snapshots: u64,
    restores: u64,
}

impl Refusals {
    fn record(&mut self, event: &RaftEvent) {
        match event {
            RaftEvent::BodyRefused { .. } => self.bodies += 1,
            RaftEvent::SnapshotFailed { .. } => self.snapshots += 1,
            RaftEvent::RestoreFailed { .. } => self.restores += 1,
            _ => {}
        }
    }
}

impl Check for Refusals {
    hears!(RaftEvent; no entries);

    fn observe(&mut self, fact: &Fact<'_>, _: &View<'_>) -> Result<(), Finding> {
        if let Some(event) = fact.get() {
            self.record(event);
        }
        Ok(())
    }

    fn measures(&self, _: &View<'_>) -> Vec<Measure> {
        let metric = |name, value| Measure { name, value, unit: Unit::Count };
        vec![
            metric("bodies_refused", self.bodies),
            metric("snapshots_failed", self.snapshots),
            metric("restores_failed", self.restores),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_attempt_counts() {
        let mut check = Refusals::default();
        for _ in 0..2 {
            check.record(&RaftEvent::BodyRefused { group: 0, from: 1, bytes: 1 });
        }
        check.record(&RaftEvent::SnapshotFailed { group: 0, why: 1 });
        check.record(&RaftEvent::SnapshotSent { group: 0, to: 2, index: 1, ok: false });
        assert_eq!((check.bodies, check.snapshots, check.restores), (2, 1, 0));
        check.record(&RaftEvent::RestoreFailed { group: 0, index: 1, bytes: 1 });
        assert_eq!(check.restores, 1);
    }
}
