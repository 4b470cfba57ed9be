//! Metrics of the grid's leases and unavailable groups, as an operator would count them in the
//! nodes' logs. Warnings about repeated appends are included, and startup warnings are not. The
//! `lease_failures_explained` check verifies that stalls account for the failures.

use std::any::Any;

use grid::event::{GridEvent, Severity, logged};
use host::Event;
use raft_driver::event::RaftEvent;
use seed::Time;
use seed::check::{Check, Fact, Finding, Measure, Unit, View};
use seed::registry::CheckDefinition;

use crate::common::entry::{metric_group, without_argument};

pub const WORD: CheckDefinition = metric_group(
    "measures the grid's leases: lease_failures, lease_slow, lease_update_max, leases_expired, \
     primary_changes, peers_unavailable, appends_repeated, warnings",
    without_argument::<GridLeases>,
);

#[derive(Default)]
struct GridLeases {
    has_grid_events: bool,
    failures: u64,
    slow: u64,
    longest_update: Time,
    expired: u64,
    primary_changes: u64,
    unavailable: u64,
    repeated_appends: u64,
    warnings: u64,
}

impl GridLeases {
    fn record(&mut self, event: &dyn Event) {
        let is_warning = logged(event).is_some_and(|(_, severity)| severity == Severity::Warn);
        let event: &dyn Any = event;
        let Some(event) = event.downcast_ref::<GridEvent>() else {
            self.repeated_appends += u64::from(is_warning);
            self.warnings += u64::from(is_warning);
            return;
        };
        self.has_grid_events = true;
        // Startup warnings do not indicate a problem.
        let is_startup = matches!(event, GridEvent::SeedFiltered | GridEvent::GroupNoted);
        self.warnings += u64::from(is_warning && !is_startup);
        match event {
            GridEvent::LeaseAsked { took_ns, .. } => {
                self.longest_update = self.longest_update.max(*took_ns)
            }
            GridEvent::LeaseOutdated => self.failures += 1,
            GridEvent::LeaseSlow { .. } => self.slow += 1,
            GridEvent::LeaseExpired { .. } => self.expired += 1,
            GridEvent::PrimaryChanged { .. } => self.primary_changes += 1,
            GridEvent::PeersUnavailable { .. } => self.unavailable += 1,
            _ => {}
        }
    }

    fn metrics(&self) -> Vec<Measure> {
        let count = |name, value| Measure { name, value, unit: Unit::Count };
        vec![
            count("lease_failures", self.failures),
            count("lease_slow", self.slow),
            Measure { name: "lease_update_max", value: self.longest_update, unit: Unit::Time },
            count("leases_expired", self.expired),
            count("primary_changes", self.primary_changes),
            count("peers_unavailable", self.unavailable),
            count("appends_repeated", self.repeated_appends),
            count("warnings", self.warnings),
        ]
    }
}

impl Check for GridLeases {
    hears!(GridEvent, RaftEvent; no entries);

    fn observe(&mut self, fact: &Fact<'_>, _: &View<'_>) -> Result<(), Finding> {
        self.record(fact.event);
        Ok(())
    }

    fn measures(&self, _: &View<'_>) -> Vec<Measure> {
        if self.has_grid_events { self.metrics() } else { Vec::new() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use raft_driver::event::RaftEvent;

    #[test]
    fn warnings_are_counted_by_kind() {
        let mut check = GridLeases::default();
        check.record(&GridEvent::LeaseOutdated);
        check.record(&GridEvent::PeersUnavailable { group: 3 });
        check.record(&GridEvent::SeedFiltered);
        check.record(&GridEvent::LeaseAsked { took_ns: 7, known_ns: Some(7) });
        check.record(&RaftEvent::AppendRepeated { group: 3, last: 5, committed: 5 });
        let values: Vec<u64> = check.metrics().iter().map(|m| m.value).collect();
        assert_eq!(values, [1, 0, 7, 0, 0, 1, 1, 3]);
        assert!(check.metrics().iter().all(|m| WORD.about.contains(m.name)));
    }
}
