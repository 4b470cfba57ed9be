//! A leader whose disk hangs. It goes on sending heartbeats and a majority commits without it, yet it can
//! answer nobody: it may not apply what its own disk lacks. So it lets another lead, once a majority has
//! had on its disks for `disk_patience` what this disk lacks, and this disk has written nothing more
//! meanwhile. That majority can elect without it.
//!
//! It first hands leadership over, as an operator would. If that comes to nothing, for the successor may
//! hang as well, it steps down and is silent, and whoever can write is elected.
//!
//! A slow disk makes nobody give up as long as no single write or sync takes longer than the patience, and
//! neither does one that hangs where nobody could take over: an only voter, one of two, one whose peers are
//! silent or hang as well. A leader that stood still itself knows nothing of its disk yet, and begins to
//! count anew.

use std::time::Duration;

use host::{Host, Mono};

use super::Group;
use crate::answer::Answer;
use crate::event::RaftEvent;

/// What a leader's disk lacks while a majority has it.
pub(super) struct Hangs {
    patience: Duration,
    lacks: Option<Lacks>,
}

#[derive(Clone, Copy)]
struct Lacks {
    /// The last entry that the disk has.
    persisted: u64,
    since: Mono,
    /// When this was looked at last.
    seen: Mono,
    /// Leadership was to be handed over.
    told: bool,
}

impl Hangs {
    /// A disk hangs that has written nothing for so long.
    pub(super) fn new(patience: Duration) -> Hangs {
        Hangs { patience, lacks: None }
    }

    /// For how long the disk has had no more than `persisted`, if that is too long.
    fn too_long(&mut self, persisted: u64, now: Mono, beat: Duration) -> Option<Lacks> {
        let fresh = Lacks { persisted, since: now, seen: now, told: false };
        let lacks = self.lacks.get_or_insert(fresh);
        // A leader looks at least as often as it sends heartbeats.
        let stood_still = now.since(lacks.seen) > beat * 2;
        if lacks.persisted != persisted || stood_still {
            *lacks = Lacks { persisted, since: now, seen: now, told: false };
        }
        lacks.seen = now;
        (now.since(lacks.since) >= self.patience).then_some(*lacks)
    }
}

impl Group {
    /// Gives leadership up if the disk hangs and others can go on without it. True if that made work.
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
        // Nobody is known to be there just after a look at the quorum, until the next answer.
        let Some(to) = self.best_voter() else { return false };
        self.hangs.lacks = Some(Lacks { told: true, ..lacks });
        let hangs_ns = host::unit::nanos(now.since(lacks.since));
        host.emit(RaftEvent::DiskHangs { group: self.id, persisted, committed, hangs_ns });
        self.hand_over(host, to, Answer::new(|_| {}));
        // Nothing that waits here can be applied here for as long as that lasts.
        self.lets_go();
        true
    }

    /// It leads no more. If that is for its disk, readers that it admitted while it handed leadership over
    /// would wait for that disk.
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
    fn a_disk_hangs_that_writes_nothing_while_its_leader_runs() {
        const BEAT: Duration = Duration::from_millis(50);
        let mut hangs = Hangs::new(Duration::from_millis(300));
        let mut looks = |persisted: u64, from: u64, until: u64| {
            let at = |ms: &u64| hangs.too_long(persisted, Mono(ms * 1_000_000), BEAT).is_some();
            (from..=until).step_by(50).find(at)
        };
        assert_eq!(looks(7, 1_000, 2_000), Some(1_300));
        // It writes on, however slowly.
        assert_eq!(looks(8, 2_050, 2_300), None);
        assert_eq!(looks(9, 2_350, 2_600), None);
        // Nobody looked for a while.
        assert_eq!(looks(9, 9_000, 9_250), None);
        assert_eq!(looks(9, 9_300, 9_400), Some(9_300));
    }
}
