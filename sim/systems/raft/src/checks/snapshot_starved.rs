//! Coverage check: the consensus loop was delayed by more than a heartbeat interval while its host
//! was taking a snapshot. This is how a healthy cluster ends up in an election: the thread that
//! handles heartbeats is serialising state instead.
//!
//! The delay counts if it overlaps the time from the snapshot's start until it is durable. A delay
//! during which the host was paused does not count. The metric `needless_elections` shows whether
//! an election followed.

use std::collections::BTreeMap;

use generic_checks::common::entry::{define_coverage_check, make_without_argument};
use generic_checks::common::node::termination_cause;
use raft_driver::event::RaftEvent;
use record::event::KernelEvent;
use seed::Time;
use seed::check::{Check, CheckView, Finding, ObservedEvent};
use seed::registry::CheckDefinition;

pub const CHECK_DEFINITION: CheckDefinition = define_coverage_check(
    "a consensus loop was delayed by more than a heartbeat interval while its host took a snapshot",
    make_without_argument::<LoopStarvedBySnapshot>,
);

/// A host's most recent snapshot and resume from a pause.
#[derive(Clone, Copy, Debug, Default)]
struct SnapshotAndResumeTimes {
    /// The start of the latest snapshot, and its end if it has finished.
    snapshot_span: Option<(Time, Option<Time>)>,
    resumed_at: Option<Time>,
}

impl SnapshotAndResumeTimes {
    /// Whether the snapshot delayed a loop that ran at time `at`, `delay` after it was due.
    fn is_delayed_by_snapshot(&self, at: Time, delay: Time) -> bool {
        let due = at.saturating_sub(delay);
        let paused = self.resumed_at.is_some_and(|resumed| resumed >= due);
        let overlaps = |(_, end): (Time, Option<Time>)| end.is_none_or(|end| end > due);
        !paused && self.snapshot_span.is_some_and(overlaps)
    }
}

#[derive(Default)]
struct LoopStarvedBySnapshot {
    times_by_host: BTreeMap<usize, SnapshotAndResumeTimes>,
    starvation_count: u64,
}

impl Check for LoopStarvedBySnapshot {
    hears!(KernelEvent, RaftEvent);

    fn observe(&mut self, observed: &ObservedEvent<'_>, _: &CheckView<'_>) -> Result<(), Finding> {
        if termination_cause(observed).is_some() {
            self.times_by_host.remove(&observed.host);
        } else if let Some(KernelEvent::Resumed { .. }) = observed.get() {
            self.times_by_host.entry(observed.host).or_default().resumed_at = Some(observed.at);
        }
        let Some(event) = observed.get::<RaftEvent>() else { return Ok(()) };
        match event {
            RaftEvent::SnapshotStarted { .. } => {
                self.times_by_host.entry(observed.host).or_default().snapshot_span =
                    Some((observed.at, None));
            }
            RaftEvent::SnapshotFinished { .. } => {
                let recent = self.times_by_host.entry(observed.host).or_default();
                recent.snapshot_span =
                    recent.snapshot_span.map(|(start, _)| (start, Some(observed.at)));
            }
            RaftEvent::ThreadLate { late_ns, .. } => {
                let recent = self.times_by_host.entry(observed.host).or_default();
                self.starvation_count +=
                    u64::from(recent.is_delayed_by_snapshot(observed.at, *late_ns));
            }
            _ => {}
        }
        Ok(())
    }

    fn count(&self) -> u64 {
        self.starvation_count
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delay_during_snapshot_is_starvation() {
        let open = SnapshotAndResumeTimes { snapshot_span: Some((100, None)), resumed_at: None };
        assert!(open.is_delayed_by_snapshot(800, 600));
        let ended =
            SnapshotAndResumeTimes { snapshot_span: Some((100, Some(700))), resumed_at: Some(50) };
        assert!(ended.is_delayed_by_snapshot(800, 600));
    }

    #[test]
    fn delay_outside_snapshot_or_during_pause_is_not_starvation() {
        assert!(!SnapshotAndResumeTimes::default().is_delayed_by_snapshot(800, 600));
        let ended =
            SnapshotAndResumeTimes { snapshot_span: Some((100, Some(150))), resumed_at: None };
        assert!(!ended.is_delayed_by_snapshot(800, 600));
        let paused =
            SnapshotAndResumeTimes { snapshot_span: Some((100, None)), resumed_at: Some(750) };
        assert!(!paused.is_delayed_by_snapshot(800, 600));
    }
}
