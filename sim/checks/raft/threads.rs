//! Metrics of consensus loop delays: the longest delay, and how often a delay exceeded the
//! heartbeat interval. A loop is delayed when other work occupies its thread or core, or when its
//! process is paused.

use raft_driver::event::RaftEvent;
use seed::Time;
use seed::check::{Check, Fact, Finding, Measure, Unit, View};
use seed::registry::CheckDefinition;

use crate::common::entry::{metric_group, without_argument};

pub const WORD: CheckDefinition = metric_group(
    "measures consensus loop delays: thread_late_max (the longest), thread_late_count (how many \
     exceeded the heartbeat interval)",
    without_argument::<Threads>,
);

#[derive(Default)]
struct Threads {
    max_delay: Time,
    count: u64,
}

impl Threads {
    fn record_delay(&mut self, delay: Time) {
        self.max_delay = self.max_delay.max(delay);
        self.count += 1;
    }
}

impl Check for Threads {
    hears!(RaftEvent; no entries);

    fn observe(&mut self, fact: &Fact<'_>, _: &View<'_>) -> Result<(), Finding> {
        if let Some(RaftEvent::ThreadLate { late_ns, .. }) = fact.get() {
            self.record_delay(*late_ns);
        }
        Ok(())
    }

    fn measures(&self, _: &View<'_>) -> Vec<Measure> {
        vec![
            Measure { name: "thread_late_max", value: self.max_delay, unit: Unit::Time },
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
        check.record_delay(700);
        check.record_delay(80);
        assert_eq!((check.max_delay, check.count), (700, 2));
    }
}
