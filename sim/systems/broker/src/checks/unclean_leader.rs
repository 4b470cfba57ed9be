//! A `sometimes` check for scenarios with `unclean_election` on: an out-of-sync replica became
//! leader. Acknowledged records may be lost then, so the other checks ignore the partition's
//! earlier history.
//!
//! Every such election before the final fault counts. With the setting off there must be none,
//! which `isr_rules` checks.

use broker::event::BrokerEvent;
use generic_checks::common::entry::define_coverage_check;
use seed::check::ObservedEvent;
use seed::registry::CheckDefinition;

use crate::checks::partition::state_change_count_check;

pub const CHECK_DEFINITION: CheckDefinition =
    define_coverage_check("an out-of-sync replica became the leader of a partition", |a| {
        state_change_count_check(a, is_unclean_election)
    });

fn is_unclean_election(observed: &ObservedEvent<'_>) -> bool {
    matches!(observed.get(), Some(BrokerEvent::LeaderBegins { unclean: true, .. }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checks::in_sync::tests::{leader_begins_event, test_partition};
    use generic_checks::common::counter::count_matching_events;

    #[test]
    fn only_unclean_elections_count() {
        let partition_id = test_partition();
        let isr = vec![1];
        let unclean =
            BrokerEvent::LeaderBegins { place: partition_id, epoch: 2, end: 0, isr, unclean: true };
        let clean = leader_begins_event(3, 0, &[1]);
        assert_eq!(count_matching_events(is_unclean_election, &[(0, &clean), (0, &unclean)]), 1);
    }
}
