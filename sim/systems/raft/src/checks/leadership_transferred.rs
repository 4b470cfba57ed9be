//! Coverage check: a leader started a leadership transfer, and the target won the next term. A
//! sweep without this has not tested leadership transfer.
//!
//! A transfer is forgotten if another node becomes leader first, or if a later transfer starts.
//! Events after the final fault do not count. Source: Ongaro's thesis, section 3.10.

use std::collections::BTreeMap;

use generic_checks::common::entry::define_coverage_check;
use raft_driver::event::RaftEvent;
use seed::check::ObservedEvent;
use seed::registry::CheckDefinition;

use crate::checks::counter::raft_event_counter;

pub const CHECK_DEFINITION: CheckDefinition = define_coverage_check(
    "a leader transferred leadership, and the target became the next leader",
    |a| raft_event_counter(a, transfer_done_predicate()),
);

fn transfer_done_predicate() -> impl FnMut(&ObservedEvent<'_>) -> bool {
    // The term and target of each group's pending transfer.
    let mut transfers = BTreeMap::new();
    move |observed| match observed.get() {
        Some(RaftEvent::TransferStarted { group, term, to }) => {
            transfers.insert(*group, (*term, *to));
            false
        }
        Some(RaftEvent::Leader { group, term, .. }) => {
            let transfers = transfers.remove(group);
            transfers.is_some_and(|(before, to)| *term > before && to == observed.host as u64 + 1)
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use generic_checks::common::counter::count_matching_events;

    #[test]
    fn target_must_become_next_leader() {
        let transfer = RaftEvent::TransferStarted { group: 1, term: 3, to: 2 };
        let elected =
            |term| RaftEvent::Leader { group: 1, term, last_index: 0, last_term: 0, chain: 0 };
        assert_eq!(
            count_matching_events(
                transfer_done_predicate(),
                &[(0, &transfer), (1, &elected(4)), (2, &elected(5)), (1, &elected(6))]
            ),
            1
        );
        assert_eq!(
            count_matching_events(
                transfer_done_predicate(),
                &[(0, &transfer), (2, &elected(4)), (1, &elected(5))]
            ),
            0
        );
        assert_eq!(
            count_matching_events(transfer_done_predicate(), &[(0, &transfer), (0, &elected(3))]),
            0
        );
        assert_eq!(count_matching_events(transfer_done_predicate(), &[(1, &elected(4))]), 0);
    }
}
