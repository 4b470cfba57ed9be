//! A `sometimes` check: a partition's leadership moved to another broker. A sweep in which this
//! never happens has tested no partition leader election after the first.
//!
//! Neither the first leader nor the same broker in a new epoch counts as a move. Events after the
//! final fault are ignored.

use broker::event::BrokerEvent;
use generic_checks::common::entry::define_coverage_check;
use seed::check::ObservedEvent;
use seed::registry::CheckDefinition;

use crate::checks::partition::{PerPartition, get_or_default, state_change_count_check};

pub const CHECK_DEFINITION: CheckDefinition =
    define_coverage_check("a partition's leadership moved to another broker", |a| {
        state_change_count_check(a, leader_move_predicate())
    });

fn leader_move_predicate() -> impl FnMut(&ObservedEvent<'_>) -> bool {
    let mut leaders = PerPartition::<Option<usize>>::default();
    move |observed| {
        let Some(BrokerEvent::LeaderBegins { place, .. }) = observed.get() else { return false };
        get_or_default(&mut leaders, place)
            .replace(observed.host)
            .is_some_and(|before| before != observed.host)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checks::in_sync::tests::leader_begins_event;
    use generic_checks::common::counter::count_matching_events;

    #[test]
    fn only_a_different_broker_counts_as_a_move() {
        let epochs = [
            leader_begins_event(1, 0, &[1]),
            leader_begins_event(2, 0, &[1]),
            leader_begins_event(3, 0, &[2]),
        ];
        let [first, again, other] = &epochs;
        assert_eq!(count_matching_events(leader_move_predicate(), &[(0, first), (0, again)]), 0);
        assert_eq!(
            count_matching_events(leader_move_predicate(), &[(0, first), (0, again), (1, other)]),
            1
        );
    }
}
