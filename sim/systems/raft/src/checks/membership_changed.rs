//! Coverage check: a node left a joint configuration, which completes a membership change. A sweep
//! without this has not tested membership changes.
//!
//! Each node that does so counts, except one that learns of the change from a snapshot.
//! `config_agreed` checks the change itself.

use std::collections::BTreeSet;

use generic_checks::common::entry::define_coverage_check;
use raft_driver::event::RaftEvent;
use seed::check::ObservedEvent;
use seed::registry::CheckDefinition;

use crate::checks::configs::RaftMembership;
use crate::checks::counter::raft_event_counter;

pub const CHECK_DEFINITION: CheckDefinition =
    define_coverage_check("a node completed a membership change", |a| {
        raft_event_counter(a, leave_joint_predicate())
    });

fn leave_joint_predicate() -> impl FnMut(&ObservedEvent<'_>) -> bool {
    // The (group, host) pairs that are in a joint configuration.
    let mut joint = BTreeSet::new();
    move |observed| {
        let Some(event) = observed.get::<RaftEvent>() else { return false };
        let Some(config) = RaftMembership::from_event(event) else { return false };
        let key = (event.group(), observed.host);
        if config.is_joint() {
            joint.insert(key);
            return false;
        }
        joint.remove(&key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use generic_checks::common::counter::count_matching_events;

    fn config_changed_event(index: u64, outgoing: u64) -> RaftEvent {
        RaftEvent::ConfigChanged { group: 1, index, voters: 0b111, outgoing, learners: 0 }
    }

    #[test]
    fn only_leaving_a_joint_configuration_counts() {
        let boot = config_changed_event(0, 0);
        let enters = config_changed_event(4, 0b1);
        let leaves = config_changed_event(5, 0);
        assert_eq!(
            count_matching_events(
                leave_joint_predicate(),
                &[(0, &boot), (0, &enters), (1, &leaves)]
            ),
            0
        );
        assert_eq!(
            count_matching_events(
                leave_joint_predicate(),
                &[(0, &boot), (0, &enters), (0, &leaves), (0, &leaves)]
            ),
            1
        );
    }
}
