//! A metric that grades a data load by the operator guidelines in the report `datastreamer`.
//!
//! The thresholds are the report's, with two additions. Repeated appends have the same threshold as
//! lease failures. A single lease update with an unknown outcome makes the grade poor, because
//! leases then expire. The report's checkpoint speed is for 2 GiB of memory and is scaled for
//! smaller sizes.
//!
//! Not graded: anything that the report calls minor or moderate without a number, and how long
//! peers were unavailable (nodes log that only once).

use generic_checks::common::entry::{define_metric_group, make_without_argument};
use generic_checks::common::metric;
use grid::event::GridEvent;
use raft_driver::event::RaftEvent;
use seed::check::{Check, CheckView, Finding, Measure, ObservedEvent};
use seed::registry::CheckDefinition;

pub const CHECK_DEFINITION: CheckDefinition = define_metric_group(
    "measures health: 3 (excellent), 2 (good) or 1 (poor), by the rules of the report \
     `datastreamer`",
    make_without_argument::<GridHealthMetrics>,
);

/// The grade is poor above this number of lease update failures, or of repeated appends.
const GOOD_GRADE_FAILURES_MAX: u64 = 100;
/// A checkpoint is slow below this speed in bytes per second, given `SPEED_BASIS_MEMORY_BYTES`
/// bytes of memory.
const CHECKPOINT_BYTES_PER_SEC_MIN: u64 = 10_000_000;
const SPEED_BASIS_MEMORY_BYTES: u64 = 130_048 * 16 * 1024;

#[derive(Default)]
struct GridHealthMetrics {
    has_grid_events: bool,
    /// The size of a node's memory, in pages.
    memory_capacity_pages: u64,
    failed_lease_updates: u64,
    /// Whether any lease update had an unknown outcome.
    has_unknown_lease_update: bool,
    resent_raft_appends: u64,
    checkpoint_count: u64,
    slow_checkpoint_count: u64,
}

impl GridHealthMetrics {
    fn record_event(&mut self, event: &GridEvent) {
        self.has_grid_events = true;
        match event {
            GridEvent::LeaseOutdated => self.failed_lease_updates += 1,
            GridEvent::LeaseFailed => self.has_unknown_lease_update = true,
            GridEvent::CheckpointStarted { memory, .. } => self.memory_capacity_pages = *memory,
            GridEvent::CheckpointFinished { pages, total_ns, .. } => {
                let threshold = u128::from(CHECKPOINT_BYTES_PER_SEC_MIN) * u128::from(*total_ns);
                let bytes = u128::from(*pages) * u128::from(SPEED_BASIS_MEMORY_BYTES)
                    / u128::from(self.memory_capacity_pages.max(1));
                self.checkpoint_count += 1;
                self.slow_checkpoint_count += u64::from(bytes * 1_000_000_000 < threshold);
            }
            _ => {}
        }
    }

    fn grade(&self) -> u64 {
        let slow = self.slow_checkpoint_count * 2 > self.checkpoint_count;
        match self.failed_lease_updates {
            _ if slow
                || self.has_unknown_lease_update
                || self.resent_raft_appends > GOOD_GRADE_FAILURES_MAX =>
            {
                1
            }
            0 => 3,
            1..=GOOD_GRADE_FAILURES_MAX => 2,
            _ => 1,
        }
    }
}

impl Check for GridHealthMetrics {
    hears!(GridEvent, RaftEvent);
    ignores_raft!(entries);

    fn observe(&mut self, observed: &ObservedEvent<'_>, _: &CheckView<'_>) -> Result<(), Finding> {
        if let Some(event) = observed.get() {
            self.record_event(event);
        } else if let Some(RaftEvent::AppendRepeated { .. }) = observed.get() {
            self.resent_raft_appends += 1;
        }
        Ok(())
    }

    fn measures(&self, _: &CheckView<'_>) -> Vec<Measure> {
        let grade = metric::count("health", self.grade());
        if self.has_grid_events { vec![grade] } else { Vec::new() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn health_grade_for(failures: u64, repeated: u64, seconds: u64) -> u64 {
        let mut check =
            GridHealthMetrics { resent_raft_appends: repeated, ..GridHealthMetrics::default() };
        (0..failures).for_each(|_| check.record_event(&GridEvent::LeaseOutdated));
        let memory = 130_048;
        let reason = "timeout";
        check.record_event(&GridEvent::CheckpointStarted { pages: 97_536, memory, reason });
        check.record_event(&GridEvent::CheckpointFinished {
            pages: 97_536,
            mark_ns: 0,
            log_ns: 0,
            write_ns: 0,
            sync_ns: 0,
            total_ns: seconds * 1_000_000_000,
        });
        check.grade()
    }

    #[test]
    fn grades_match_the_report() {
        assert_eq!(
            [
                health_grade_for(0, 0, 53),
                health_grade_for(10, 0, 111),
                health_grade_for(394, 986, 6)
            ],
            [3, 2, 1]
        );
        assert_eq!(
            [
                health_grade_for(0, 101, 53),
                health_grade_for(101, 0, 53),
                health_grade_for(0, 0, 200)
            ],
            [1, 1, 1]
        );
        let mut check = GridHealthMetrics::default();
        check.record_event(&GridEvent::LeaseFailed);
        assert_eq!(check.grade(), 1);
    }
}
