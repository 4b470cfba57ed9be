//! Should be seen now and then: a node leaves a joint configuration, so a change of members was gone
//! through with. A sweep that never sees one has tested no change.
//!
//! Each node that does so counts. Left out: those that learn of a change from a snapshot, and what
//! the change was (`config_agreed`).

use std::collections::BTreeSet;

use raft_driver::event::RaftEvent;
use seed::check::Fact;
use seed::registry::CheckWord;

use crate::common::word::sometimes;
use crate::raft::configs::Config;
use crate::raft::counter::seen;

pub const WORD: CheckWord =
    sometimes("a node went through a change of members to its end", |a| seen(a, sees()));

fn sees() -> impl FnMut(&Fact<'_>) -> bool {
    // The nodes that are in a joint configuration, by group.
    let mut joint = BTreeSet::new();
    move |fact| {
        let Some(event) = fact.get::<RaftEvent>() else { return false };
        let Some(config) = Config::stated(event) else { return false };
        let key = (event.group(), fact.host);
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
    use crate::common::counter::tests::count;

    fn goes_by(index: u64, outgoing: u64) -> RaftEvent {
        RaftEvent::ConfigChanged { group: 1, index, voters: 0b111, outgoing, learners: 0 }
    }

    #[test]
    fn only_who_leaves_a_joint_configuration_has_gone_through_with_it() {
        let boot = goes_by(0, 0);
        let enters = goes_by(4, 0b1);
        let leaves = goes_by(5, 0);
        assert_eq!(count(sees(), &[(0, &boot), (0, &enters), (1, &leaves)]), 0);
        assert_eq!(count(sees(), &[(0, &boot), (0, &enters), (0, &leaves), (0, &leaves)]), 1);
    }
}
