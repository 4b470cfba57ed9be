//! Metrics of the grid's leases and unavailable groups, as an operator would count them in the
//! nodes' logs. Warnings about repeated appends are included, and startup warnings are not. The
//! `lease_failures_explained` check verifies that stalls account for the failures.

use std::any::Any;

use grid::event::{GridEvent, Severity, logged};
use host::Event;
use raft_driver::event::RaftEvent;
use seed::Time;
use seed::check::{Check, Fact, Finding, Measure, Unit, View};
use seed::registry::CheckWord;

use crate::common::word::{measured, plain};

pub const WORD: CheckWord = measured(
    "measures the grid's leases: lease_failures, lease_slow, lease_update_max, leases_expired, \
     primary_changes, peers_unavailable, appends_repeated, warnings",
    plain::<GridLeases>,
);

#[derive(Default)]
struct GridLeases {
    heard: bool,
    failures: u64,
    slow: u64,
    longest: Time,
    expired: u64,
    changes: u64,
    unavailable: u64,
    repeated: u64,
    warnings: u64,
}

impl GridLeases {
    fn note(&mut self, event: &dyn Event) {
        let warns = logged(event).is_some_and(|(_, severity)| severity == Severity::Warn);
        let event: &dyn Any = event;
        let Some(event) = event.downcast_ref::<GridEvent>() else {
            self.repeated += u64::from(warns);
            self.warnings += u64::from(warns);
            return;
        };
        self.heard = true;
        // Startup warnings do not indicate a problem.
        let starts = matches!(event, GridEvent::SeedFiltered | GridEvent::GroupNoted);
        self.warnings += u64::from(warns && !starts);
        match event {
            GridEvent::LeaseAsked { took_ns, .. } => self.longest = self.longest.max(*took_ns),
            GridEvent::LeaseOutdated => self.failures += 1,
            GridEvent::LeaseSlow { .. } => self.slow += 1,
            GridEvent::LeaseExpired { .. } => self.expired += 1,
            GridEvent::PrimaryChanged { .. } => self.changes += 1,
            GridEvent::PeersUnavailable { .. } => self.unavailable += 1,
            _ => {}
        }
    }

    fn all(&self) -> Vec<Measure> {
        let count = |name, value| Measure { name, value, unit: Unit::Count };
        vec![
            count("lease_failures", self.failures),
            count("lease_slow", self.slow),
            Measure { name: "lease_update_max", value: self.longest, unit: Unit::Time },
            count("leases_expired", self.expired),
            count("primary_changes", self.changes),
            count("peers_unavailable", self.unavailable),
            count("appends_repeated", self.repeated),
            count("warnings", self.warnings),
        ]
    }
}

impl Check for GridLeases {
    hears!(GridEvent, RaftEvent; no entries);

    fn observe(&mut self, fact: &Fact<'_>, _: &View<'_>) -> Result<(), Finding> {
        self.note(fact.event);
        Ok(())
    }

    fn measures(&self, _: &View<'_>) -> Vec<Measure> {
        if self.heard { self.all() } else { Vec::new() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use raft_driver::event::RaftEvent;

    #[test]
    fn warnings_are_counted_by_kind() {
        let mut check = GridLeases::default();
        check.note(&GridEvent::LeaseOutdated);
        check.note(&GridEvent::PeersUnavailable { group: 3 });
        check.note(&GridEvent::SeedFiltered);
        check.note(&GridEvent::LeaseAsked { took_ns: 7, known_ns: Some(7) });
        check.note(&RaftEvent::AppendRepeated { group: 3, last: 5, committed: 5 });
        let values: Vec<u64> = check.all().iter().map(|m| m.value).collect();
        assert_eq!(values, [1, 0, 7, 0, 0, 1, 1, 3]);
        assert!(check.all().iter().all(|m| WORD.about.contains(m.name)));
    }
}
