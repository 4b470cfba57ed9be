//! Coverage check: a node other than the previous leader became leader. A sweep in which the leader
//! never changes has tested no election after the first.
//!
//! The first leader does not count, nor does the same node in a new term, nor any change after the
//! final fault. The metric `leader_changes` gives the number per run.

use std::collections::BTreeMap;

use events::RoleEvent;
use generic_checks::common::entry::define_coverage_check;
use raft_driver::event::RaftEvent;
use seed::check::ObservedEvent;
use seed::registry::CheckDefinition;

use crate::checks::counter::raft_event_counter;

pub const CHECK_DEFINITION: CheckDefinition =
    define_coverage_check("another node became the leader", |a| {
        raft_event_counter(a, leader_change_predicate())
    });

fn leader_change_predicate() -> impl FnMut(&ObservedEvent<'_>) -> bool {
    let mut leaders = BTreeMap::new();
    move |observed| {
        let group = match (observed.get(), observed.get()) {
            (Some(RaftEvent::Leader { group, .. }), _) => *group,
            (_, Some(RoleEvent::Leader { .. })) => 0,
            _ => return false,
        };
        leaders.insert(group, observed.host).is_some_and(|before| before != observed.host)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use generic_checks::common::counter::count_matching_events;

    #[test]
    fn only_a_different_node_counts_as_change() {
        let elected =
            |group| RaftEvent::Leader { group, term: 1, last_index: 0, last_term: 0, chain: 0 };
        let one = elected(0);
        let other = elected(1);
        assert_eq!(
            count_matching_events(leader_change_predicate(), &[(1, &one), (1, &one), (2, &other)]),
            0
        );
        assert_eq!(
            count_matching_events(leader_change_predicate(), &[(1, &one), (2, &other), (2, &one)]),
            1
        );
    }
}
