//! Coverage check: the consensus loop was delayed by more than a heartbeat interval while its host
//! was taking a snapshot. This is how a healthy cluster ends up in an election: the thread that
//! handles heartbeats is serialising state instead.
//!
//! The delay counts if it overlaps the time from the snapshot's start until it is durable. A delay
//! during which the host was paused does not count. The metric `needless_elections` shows whether
//! an election followed.

use std::collections::BTreeMap;

use raft_driver::event::RaftEvent;
use seed::Time;
use seed::check::{Check, Fact, Finding, View};
use seed::event::KernelEvent;
use seed::registry::CheckDefinition;

use crate::common::entry::{sometimes, without_argument};
use crate::common::node::termination_cause;

pub const WORD: CheckDefinition = sometimes(
    "a consensus loop was delayed by more than a heartbeat interval while its host took a snapshot",
    without_argument::<SnapshotStarved>,
);

/// A host's most recent snapshot and resume from a pause.
#[derive(Clone, Copy, Debug, Default)]
struct RecentActivity {
    /// The start of the latest snapshot, and its end if it has finished.
    snapshot: Option<(Time, Option<Time>)>,
    resumed: Option<Time>,
}

impl RecentActivity {
    /// Whether the snapshot delayed a loop that ran at time `at`, `delay` after it was due.
    fn is_starved(&self, at: Time, delay: Time) -> bool {
        let due = at.saturating_sub(delay);
        let paused = self.resumed.is_some_and(|resumed| resumed >= due);
        let overlaps = |(_, end): (Time, Option<Time>)| end.is_none_or(|end| end > due);
        !paused && self.snapshot.is_some_and(overlaps)
    }
}

#[derive(Default)]
struct SnapshotStarved {
    hosts: BTreeMap<usize, RecentActivity>,
    count: u64,
}

impl Check for SnapshotStarved {
    hears!(KernelEvent, RaftEvent);

    fn observe(&mut self, fact: &Fact<'_>, _: &View<'_>) -> Result<(), Finding> {
        if termination_cause(fact).is_some() {
            self.hosts.remove(&fact.host);
        } else if let Some(KernelEvent::Resumed { .. }) = fact.get() {
            self.hosts.entry(fact.host).or_default().resumed = Some(fact.at);
        }
        let Some(event) = fact.get::<RaftEvent>() else { return Ok(()) };
        match event {
            RaftEvent::SnapshotStarted { .. } => {
                self.hosts.entry(fact.host).or_default().snapshot = Some((fact.at, None));
            }
            RaftEvent::SnapshotFinished { .. } => {
                let recent = self.hosts.entry(fact.host).or_default();
                recent.snapshot = recent.snapshot.map(|(start, _)| (start, Some(fact.at)));
            }
            RaftEvent::ThreadLate { late_ns, .. } => {
                let recent = self.hosts.entry(fact.host).or_default();
                self.count += u64::from(recent.is_starved(fact.at, *late_ns));
            }
            _ => {}
        }
        Ok(())
    }

    fn count(&self) -> u64 {
        self.count
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delay_during_snapshot_is_starvation() {
        let open = RecentActivity { snapshot: Some((100, None)), resumed: None };
        assert!(open.is_starved(800, 600));
        let ended = RecentActivity { snapshot: Some((100, Some(700))), resumed: Some(50) };
        assert!(ended.is_starved(800, 600));
    }

    #[test]
    fn delay_outside_snapshot_or_during_pause_is_not_starvation() {
        assert!(!RecentActivity::default().is_starved(800, 600));
        let ended = RecentActivity { snapshot: Some((100, Some(150))), resumed: None };
        assert!(!ended.is_starved(800, 600));
        let paused = RecentActivity { snapshot: Some((100, None)), resumed: Some(750) };
        assert!(!paused.is_starved(800, 600));
    }
}
