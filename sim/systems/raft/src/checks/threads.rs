//! Metrics of consensus loop delays: the longest delay, and how often a delay exceeded the
//! heartbeat interval. A loop is delayed when other work occupies its thread or core, or when its
//! process is paused.

use generic_checks::common::entry::{define_metric_group, make_if_heard};
use generic_checks::common::metric;
use raft_driver::event::RaftEvent;
use seed::Time;
use seed::check::{Check, CheckView, Finding, Measure, ObservedEvent};
use seed::registry::CheckDefinition;

pub const CHECK_DEFINITION: CheckDefinition = define_metric_group(
    "measures consensus loop delays: thread_late_max (the longest), thread_late_count (how many \
     exceeded the heartbeat interval)",
    make_if_heard::<LoopDelayMetrics>,
);

#[derive(Default)]
struct LoopDelayMetrics {
    max_delay: Time,
    long_delay_count: u64,
}

impl LoopDelayMetrics {
    fn record_delay(&mut self, delay: Time) {
        self.max_delay = self.max_delay.max(delay);
        self.long_delay_count += 1;
    }
}

impl Check for LoopDelayMetrics {
    hears!(RaftEvent);
    ignores_raft!(entries);

    fn observe(&mut self, observed: &ObservedEvent<'_>, _: &CheckView<'_>) -> Result<(), Finding> {
        if let Some(RaftEvent::ThreadLate { late_ns, .. }) = observed.get() {
            self.record_delay(*late_ns);
        }
        Ok(())
    }

    fn measures(&self, _: &CheckView<'_>) -> Vec<Measure> {
        vec![
            metric::time("thread_late_max", self.max_delay),
            metric::count("thread_late_count", self.long_delay_count),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn longest_delay_is_kept() {
        let mut check = LoopDelayMetrics::default();
        check.record_delay(700);
        check.record_delay(80);
        assert_eq!((check.max_delay, check.long_delay_count), (700, 2));
    }
}
