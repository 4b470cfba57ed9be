//! Metrics of consensus loop delays: the longest delay, and how often a delay exceeded the
//! heartbeat interval. A loop is delayed when other work occupies its thread or core, or when its
//! process is paused.

use raft_driver::event::RaftEvent;
use seed::Time;
use seed::check::{Check, Fact, Finding, Measure, Unit, View};
use seed::registry::CheckWord;

use crate::common::word::{measured, plain};

pub const WORD: CheckWord = measured(
    "measures consensus loop delays: thread_late_max (the longest), thread_late_count (how many \
     exceeded the heartbeat interval)",
    plain::<Threads>,
);

#[derive(Default)]
struct Threads {
    latest: Time,
    count: u64,
}

impl Threads {
    fn late(&mut self, by: Time) {
        self.latest = self.latest.max(by);
        self.count += 1;
    }
}

impl Check for Threads {
    hears!(RaftEvent; no entries);

    fn observe(&mut self, fact: &Fact<'_>, _: &View<'_>) -> Result<(), Finding> {
        if let Some(RaftEvent::ThreadLate { late_ns, .. }) = fact.get() {
            self.late(*late_ns);
        }
        Ok(())
    }

    fn measures(&self, _: &View<'_>) -> Vec<Measure> {
        vec![
            Measure { name: "thread_late_max", value: self.latest, unit: Unit::Time },
            Measure { name: "thread_late_count", value: self.count, unit: Unit::Count },
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn longest_delay_is_kept() {
        let mut check = Threads::default();
        check.late(700);
        check.late(80);
        assert_eq!((check.latest, check.count), (700, 2));
    }
}
