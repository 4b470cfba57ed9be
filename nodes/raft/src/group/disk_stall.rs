//! Handles a leader with a stalled disk. It keeps sending heartbeats and a majority commits without
//! it, but it cannot respond to clients, because it may not apply entries that are missing from its
//! own disk. It therefore gives up leadership once a majority has stored such entries for
//! `disk_patience` and its own disk has made no progress in that time. That majority can elect a
//! leader without it.
//!
//! It first tries a leadership transfer, as an operator would. If that fails (the target may be
//! stalled too), it steps down and stays silent, and a node with a working disk is elected.
//!
//! A slow disk does not trigger this as long as no single write or fsync exceeds `disk_patience`.
//! Nor does a stall when no other node could take over: with a sole voter, with two voters, or when
//! the peers are unresponsive or stalled too. If the leader itself was paused, it has no
//! information about its disk and restarts the timer.

use std::time::Duration;

use host::{Host, Mono};

use super::RaftGroup;
use crate::event::RaftEvent;
use crate::responder::Responder;

/// Detects that a leader's disk is stalled behind the commit index.
pub(super) struct DiskStallDetector {
    timeout: Duration,
    ongoing_stall: Option<OngoingStall>,
}

#[derive(Clone, Copy)]
struct OngoingStall {
    /// The last persisted index.
    persisted_index: u64,
    stalled_since: Mono,
    /// The time of the last check.
    last_checked: Mono,
    /// Whether a leadership transfer was started because of this stall.
    leader_transfer_started: bool,
}

impl DiskStallDetector {
    /// Creates a detector that reports a stall after `timeout` without progress.
    pub(super) fn new(timeout: Duration) -> DiskStallDetector {
        DiskStallDetector { timeout, ongoing_stall: None }
    }

    /// Returns the lag if the disk has been stuck at index `persisted` for at least the timeout.
    fn detect_stall(
        &mut self,
        persisted: u64,
        now: Mono,
        heartbeat: Duration,
    ) -> Option<OngoingStall> {
        let fresh = OngoingStall {
            persisted_index: persisted,
            stalled_since: now,
            last_checked: now,
            leader_transfer_started: false,
        };
        let lag = self.ongoing_stall.get_or_insert(fresh);
        // A running leader checks at least once per heartbeat interval.
        let was_paused = now.since(lag.last_checked) > heartbeat * 2;
        if lag.persisted_index != persisted || was_paused {
            *lag = fresh;
        }
        lag.last_checked = now;
        (now.since(lag.stalled_since) >= self.timeout).then_some(*lag)
    }
}

impl RaftGroup {
    /// Gives up leadership if the disk is stalled and the other nodes can continue without it.
    /// Returns true if there is work to process.
    pub(crate) fn check_disk_stall(&mut self, host: &Host, now: Mono) -> bool {
        let log = &self.raw_node.raft.raft_log;
        let persisted = log.persisted;
        let committed = log.committed;
        if !self.is_leader() || committed <= persisted {
            self.disk_stall_detector.ongoing_stall = None;
            return false;
        }
        let Some(lag) =
            self.disk_stall_detector.detect_stall(persisted, now, self.config.heartbeat_interval())
        else {
            return false;
        };
        if self.leader_transfer.is_some() {
            return false;
        }
        if lag.leader_transfer_started {
            self.step_down(host);
            return true;
        }
        // Right after a quorum check, no peer is marked active until its next response.
        let Some(to) = self.best_successor() else { return false };
        self.disk_stall_detector.ongoing_stall =
            Some(OngoingStall { leader_transfer_started: true, ..lag });
        let hangs_ns = host::unit::nanos(now.since(lag.stalled_since));
        host.emit(RaftEvent::DiskHangs { group: self.id, persisted, committed, hangs_ns });
        self.transfer_leadership(host, to, Responder::new(|_| {}));
        // Pending requests cannot be applied on this node while the disk is stalled.
        self.fail_pending_requests();
        true
    }

    /// Called after losing leadership. If a disk stall was the cause, fails the reads admitted
    /// during the transfer, which would otherwise wait for the disk.
    pub(super) fn fail_pending_if_disk_stalled(&mut self) {
        let persisted = self.raw_node.raft.raft_log.persisted;
        if self
            .disk_stall_detector
            .ongoing_stall
            .is_some_and(|lag| lag.leader_transfer_started && lag.persisted_index == persisted)
        {
            self.fail_pending_requests();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stall_is_detected_only_without_progress_while_the_leader_runs() {
        const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(50);
        let mut detector = DiskStallDetector::new(Duration::from_millis(300));
        let mut first_stall = |persisted: u64, from: u64, until: u64| {
            let is_stalled = |ms: &u64| {
                detector.detect_stall(persisted, Mono(ms * 1_000_000), HEARTBEAT_INTERVAL).is_some()
            };
            (from..=until).step_by(50).find(is_stalled)
        };
        assert_eq!(first_stall(7, 1_000, 2_000), Some(1_300));
        // The disk is slow but makes progress.
        assert_eq!(first_stall(8, 2_050, 2_300), None);
        assert_eq!(first_stall(9, 2_350, 2_600), None);
        // The leader was paused, so the timer restarts.
        assert_eq!(first_stall(9, 9_000, 9_250), None);
        assert_eq!(first_stall(9, 9_300, 9_400), Some(9_300));
    }
}
