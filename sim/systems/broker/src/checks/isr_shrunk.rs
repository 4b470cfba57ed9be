//! A `sometimes` check: a leader's ISR shrank. A sweep in which this never happens has not tested
//! that a partition keeps working without a lagging or dead replica.
//!
//! A new leader's initial ISR is not a change, and events after the final fault are ignored.
//! `isr_rules` checks which replicas may join or leave.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use broker::event::BrokerEvent;
use generic_checks::common::entry::define_coverage_check;
use seed::check::ObservedEvent;
use seed::registry::CheckDefinition;

use crate::checks::partition::{PerPartition, get_or_default, state_change_count_check};

pub const CHECK_DEFINITION: CheckDefinition =
    define_coverage_check("a leader removed a replica from the ISR", |a| {
        state_change_count_check(a, isr_resize_predicate(Ordering::Less))
    });

/// Returns a predicate that matches when a leader's ISR shrinks (`Less`) or grows (`Greater`).
pub fn isr_resize_predicate(direction: Ordering) -> impl FnMut(&ObservedEvent<'_>) -> bool {
    // The ISR size, by partition and leader.
    let mut sizes = PerPartition::<BTreeMap<usize, usize>>::default();
    move |observed| match observed.get() {
        Some(BrokerEvent::LeaderBegins { place, isr, .. }) => {
            get_or_default(&mut sizes, place).insert(observed.host, isr.len());
            false
        }
        Some(BrokerEvent::IsrChanged { place, isr, .. }) => {
            let before = get_or_default(&mut sizes, place).insert(observed.host, isr.len());
            before.is_some_and(|before| isr.len().cmp(&before) == direction)
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use host::Event;

    use super::*;
    use crate::checks::in_sync::tests::{isr_changed_event, leader_begins_event};
    use generic_checks::common::counter::count_matching_events;

    #[test]
    fn initial_isr_is_not_a_change() {
        let two = leader_begins_event(1, 0, &[1, 2]);
        let three = leader_begins_event(2, 0, &[1, 2, 3]);
        let one = isr_changed_event(2, &[(1, 0)], 0);
        let more = isr_changed_event(2, &[(1, 0), (2, 0)], 0);
        for direction in [Ordering::Less, Ordering::Greater] {
            let counts = |events: &[(usize, &dyn Event)]| {
                count_matching_events(isr_resize_predicate(direction), events)
            };
            assert_eq!(counts(&[(0, &three), (0, &two), (0, &three)]), 0);
            assert_eq!(counts(&[(0, &three), (0, &one), (0, &more)]), 1);
            assert_eq!(counts(&[(0, &two), (0, &more)]), 0);
        }
    }
}
