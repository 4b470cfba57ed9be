//! A `sometimes` check: two brokers both considered themselves leader of a partition. A sweep in
//! which this never happens has not tested a deposed leader that is unaware of its successor, which
//! is the case that leader epochs exist for.
//!
//! It counts each time a broker becomes leader while another running broker has not stepped down.
//! Events after the final fault are ignored. `no_ack_after_epoch_end` and related checks verify
//! that the deposed leader does no damage.

use std::collections::BTreeMap;

use broker::event::BrokerEvent;
use generic_checks::common::entry::define_coverage_check;
use generic_checks::common::node::termination_cause;
use seed::check::ObservedEvent;
use seed::registry::CheckDefinition;

use crate::checks::partition::{PerPartition, get_or_default, state_change_count_check};

pub const CHECK_DEFINITION: CheckDefinition = define_coverage_check(
    "two brokers considered themselves leader of a partition at the same time",
    |a| state_change_count_check(a, leader_overlap_predicate()),
);

fn leader_overlap_predicate() -> impl FnMut(&ObservedEvent<'_>) -> bool {
    // The epoch of each current leader, by partition and host.
    let mut partitions = PerPartition::<BTreeMap<usize, i32>>::default();
    move |observed| {
        if termination_cause(observed).is_some() {
            for leaders in partitions.values_mut() {
                leaders.remove(&observed.host);
            }
        }
        match observed.get() {
            Some(BrokerEvent::LeaderBegins { place, epoch, .. }) => {
                let leaders = get_or_default(&mut partitions, place);
                leaders.insert(observed.host, *epoch);
                leaders.len() > 1
            }
            Some(BrokerEvent::LeaderEnds { place, epoch }) => {
                let leaders = get_or_default(&mut partitions, place);
                if leaders.get(&observed.host) == Some(epoch) {
                    leaders.remove(&observed.host);
                }
                false
            }
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use record::event::KernelEvent;

    use super::*;
    use crate::checks::in_sync::tests::{leader_begins_event, test_partition};
    use generic_checks::common::counter::count_matching_events;

    #[test]
    fn leader_overlaps_until_it_steps_down_or_dies() {
        let one = leader_begins_event(1, 0, &[1]);
        let two = leader_begins_event(2, 0, &[2]);
        let ends = BrokerEvent::LeaderEnds { place: test_partition(), epoch: 1 };
        let dies = KernelEvent::Crashed { tasks: 1 };
        assert_eq!(
            count_matching_events(leader_overlap_predicate(), &[(0, &one), (1, &two), (0, &ends)]),
            1
        );
        assert_eq!(
            count_matching_events(leader_overlap_predicate(), &[(0, &one), (0, &ends), (1, &two)]),
            0
        );
        assert_eq!(
            count_matching_events(leader_overlap_predicate(), &[(0, &one), (0, &dies), (1, &two)]),
            0
        );
        assert_eq!(
            count_matching_events(leader_overlap_predicate(), &[(0, &one), (0, &two)]),
            0,
            "the same broker in a new epoch"
        );
    }
}
