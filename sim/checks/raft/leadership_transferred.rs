//! Should be seen now and then: a leader handed leadership over, and the node that it named won the
//! next term. Without that, a sweep has not tested handing over.
//!
//! A hand-over is forgotten when anybody else leads first, or when a later one begins. What follows
//! the blackout does not count. Source: Ongaro's thesis, section 3.10.

use std::collections::BTreeMap;

use raft_driver::event::RaftEvent;
use seed::check::Fact;
use seed::registry::CheckWord;

use crate::common::word::sometimes;
use crate::raft::counter::seen;

pub const WORD: CheckWord =
    sometimes("a leader handed leadership over, and the node that it named led next", |a| {
        seen(a, sees())
    });

fn sees() -> impl FnMut(&Fact<'_>) -> bool {
    // By group: in which term leadership is handed over, and to which member.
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
    fn the_named_node_must_lead_next() {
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
