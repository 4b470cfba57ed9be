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

use super::Group;
use crate::answer::Answer;
use crate::event::RaftEvent;

/// Detects that a leader's disk is stalled behind the commit index.
pub(super) struct Hangs {
    patience: Duration,
    lacks: Option<Lacks>,
}

#[derive(Clone, Copy)]
struct Lacks {
    /// The last persisted index.
    persisted: u64,
    since: Mono,
    /// The time of the last check.
    seen: Mono,
    /// Whether a leadership transfer was started because of this stall.
    told: bool,
}

impl Hangs {
    /// Creates a detector that reports a stall after `timeout` without progress.
    pub(super) fn new(patience: Duration) -> Hangs {
        Hangs { patience, lacks: None }
    }

    /// Returns the lag if the disk has been stuck at index `persisted` for at least the timeout.
    fn too_long(&mut self, persisted: u64, now: Mono, beat: Duration) -> Option<Lacks> {
        let fresh = Lacks { persisted, since: now, seen: now, told: false };
        let lacks = self.lacks.get_or_insert(fresh);
        // A running leader checks at least once per heartbeat interval.
        let stood_still = now.since(lacks.seen) > beat * 2;
        if lacks.persisted != persisted || stood_still {
            *lacks = Lacks { persisted, since: now, seen: now, told: false };
        }
        lacks.seen = now;
        (now.since(lacks.since) >= self.patience).then_some(*lacks)
    }
}

impl Group {
    /// Gives up leadership if the disk is stalled and the other nodes can continue without it.
    /// Returns true if there is work to process.
    pub(crate) fn watch_disk(&mut self, host: &Host, now: Mono) -> bool {
        let log = &self.raw.raft.raft_log;
        let persisted = log.persisted;
        let committed = log.committed;
        if !self.is_leader() || committed <= persisted {
            self.hangs.lacks = None;
            return false;
        }
        let Some(lacks) = self.hangs.too_long(persisted, now, self.config.heartbeat()) else {
            return false;
        };
        if self.transfer.is_some() {
            return false;
        }
        if lacks.told {
            self.step_down(host);
            return true;
        }
        // Right after a quorum check, no peer is marked active until its next response.
        let Some(to) = self.best_voter() else { return false };
        self.hangs.lacks = Some(Lacks { told: true, ..lacks });
        let hangs_ns = host::unit::nanos(now.since(lacks.since));
        host.emit(RaftEvent::DiskHangs { group: self.id, persisted, committed, hangs_ns });
        self.hand_over(host, to, Answer::new(|_| {}));
        // Pending requests cannot be applied on this node while the disk is stalled.
        self.lets_go();
        true
    }

    /// Called after losing leadership. If a disk stall was the cause, fails the reads admitted
    /// during the transfer, which would otherwise wait for the disk.
    pub(super) fn leaves_disk(&mut self) {
        let persisted = self.raw.raft.raft_log.persisted;
        if self.hangs.lacks.is_some_and(|lacks| lacks.told && lacks.persisted == persisted) {
            self.lets_go();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stall_is_detected_only_without_progress_while_the_leader_runs() {
        const BEAT: Duration = Duration::from_millis(50);
        let mut hangs = Hangs::new(Duration::from_millis(300));
        let mut looks = |persisted: u64, from: u64, until: u64| {
            let at = |ms: &u64| hangs.too_long(persisted, Mono(ms * 1_000_000), BEAT).is_some();
            (from..=until).step_by(50).find(at)
        };
        assert_eq!(looks(7, 1_000, 2_000), Some(1_300));
        // The disk is slow but makes progress.
        assert_eq!(looks(8, 2_050, 2_300), None);
        assert_eq!(looks(9, 2_350, 2_600), None);
        // The leader was paused, so the timer restarts.
        assert_eq!(looks(9, 9_000, 9_250), None);
        assert_eq!(looks(9, 9_300, 9_400), Some(9_300));
    }
}
