//! Metrics of the grid's leases and unavailable groups, as an operator would count them in the
//! nodes' logs. Warnings about repeated appends are included, and startup warnings are not. The
//! `lease_failures_explained` check verifies that stalls account for the failures.

use std::any::Any;

use generic_checks::common::entry::{define_metric_group, make_without_argument};
use generic_checks::common::metric;
use grid::event::{GridEvent, Severity, logger_and_severity};
use host::Event;
use raft_driver::event::RaftEvent;
use seed::Time;
use seed::check::{Check, CheckView, Finding, Measure, ObservedEvent};
use seed::registry::CheckDefinition;

pub const CHECK_DEFINITION: CheckDefinition = define_metric_group(
    "measures the grid's leases: lease_failures, lease_slow, lease_update_max, leases_expired, \
     primary_changes, peers_unavailable, appends_repeated, warnings",
    make_without_argument::<GridLeaseMetrics>,
);

#[derive(Default)]
struct GridLeaseMetrics {
    has_grid_events: bool,
    failed_updates: u64,
    slow_updates: u64,
    longest_update_ns: Time,
    expired_leases: u64,
    primary_changes: u64,
    peers_unavailable_warnings: u64,
    append_resend_warnings: u64,
    warnings: u64,
}

impl GridLeaseMetrics {
    fn record(&mut self, event: &dyn Event) {
        let is_warning =
            logger_and_severity(event).is_some_and(|(_, severity)| severity == Severity::Warn);
        let event: &dyn Any = event;
        let Some(event) = event.downcast_ref::<GridEvent>() else {
            self.append_resend_warnings += u64::from(is_warning);
            self.warnings += u64::from(is_warning);
            return;
        };
        self.has_grid_events = true;
        // Startup warnings do not indicate a problem.
        let is_startup = matches!(event, GridEvent::SeedFiltered | GridEvent::GroupNoted);
        self.warnings += u64::from(is_warning && !is_startup);
        match event {
            GridEvent::LeaseAsked { took_ns, .. } => {
                self.longest_update_ns = self.longest_update_ns.max(*took_ns)
            }
            GridEvent::LeaseOutdated => self.failed_updates += 1,
            GridEvent::LeaseSlow { .. } => self.slow_updates += 1,
            GridEvent::LeaseExpired { .. } => self.expired_leases += 1,
            GridEvent::PrimaryChanged { .. } => self.primary_changes += 1,
            GridEvent::PeersUnavailable { .. } => self.peers_unavailable_warnings += 1,
            _ => {}
        }
    }

    fn metrics(&self) -> Vec<Measure> {
        vec![
            metric::count("lease_failures", self.failed_updates),
            metric::count("lease_slow", self.slow_updates),
            metric::time("lease_update_max", self.longest_update_ns),
            metric::count("leases_expired", self.expired_leases),
            metric::count("primary_changes", self.primary_changes),
            metric::count("peers_unavailable", self.peers_unavailable_warnings),
            metric::count("appends_repeated", self.append_resend_warnings),
            metric::count("warnings", self.warnings),
        ]
    }
}

impl Check for GridLeaseMetrics {
    hears!(GridEvent, RaftEvent);
    ignores_raft!(entries);

    fn observe(&mut self, observed: &ObservedEvent<'_>, _: &CheckView<'_>) -> Result<(), Finding> {
        self.record(observed.event);
        Ok(())
    }

    fn measures(&self, _: &CheckView<'_>) -> Vec<Measure> {
        if self.has_grid_events { self.metrics() } else { Vec::new() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use raft_driver::event::RaftEvent;

    #[test]
    fn warnings_are_counted_by_kind() {
        let mut check = GridLeaseMetrics::default();
        check.record(&GridEvent::LeaseOutdated);
        check.record(&GridEvent::PeersUnavailable { group: 3 });
        check.record(&GridEvent::SeedFiltered);
        check.record(&GridEvent::LeaseAsked { took_ns: 7, known_ns: Some(7) });
        check.record(&RaftEvent::AppendRepeated { group: 3, last: 5, committed: 5 });
        let values: Vec<u64> = check.metrics().iter().map(|m| m.value).collect();
        assert_eq!(values, [1, 0, 7, 0, 0, 1, 1, 3]);
        assert!(check.metrics().iter().all(|m| CHECK_DEFINITION.about.contains(m.name)));
    }
}
