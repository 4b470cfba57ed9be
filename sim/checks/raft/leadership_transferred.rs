//! Coverage check: a leader started a leadership transfer, and the target won the next term. A
//! sweep without this has not tested leadership transfer.
//!
//! A transfer is forgotten if another node becomes leader first, or if a later transfer starts.
//! Events after the final fault do not count. Source: Ongaro's thesis, section 3.10.

use std::collections::BTreeMap;

use raft_driver::event::RaftEvent;
use seed::check::Fact;
use seed::registry::CheckWord;

use crate::common::word::sometimes;
use crate::raft::counter::seen;

pub const WORD: CheckWord =
    sometimes("a leader transferred leadership, and the target became the next leader", |a| {
        seen(a, sees())
    });

fn sees() -> impl FnMut(&Fact<'_>) -> bool {
    // The term and target of each group's pending transfer.
    let mut handed = BTreeMap::new();
    move |fact| match fact.get() {
        Some(RaftEvent::TransferStarted { group, term, to }) => {
            handed.insert(*group, (*term, *to));
            false
        }
        Some(RaftEvent::Leader { group, term, .. }) => {
            let handed = handed.remove(group);
            handed.is_some_and(|(before, to)| *term > before && to == fact.host as u64 + 1)
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::common::counter::tests::count;

    #[test]
    fn target_must_become_next_leader() {
        let hands = RaftEvent::TransferStarted { group: 1, term: 3, to: 2 };
        let leads =
            |term| RaftEvent::Leader { group: 1, term, last_index: 0, last_term: 0, chain: 0 };
        assert_eq!(
            count(sees(), &[(0, &hands), (1, &leads(4)), (2, &leads(5)), (1, &leads(6))]),
            1
        );
        assert_eq!(count(sees(), &[(0, &hands), (2, &leads(4)), (1, &leads(5))]), 0);
        assert_eq!(count(sees(), &[(0, &hands), (0, &leads(3))]), 0);
        assert_eq!(count(sees(), &[(1, &leads(4))]), 0);
    }
}
