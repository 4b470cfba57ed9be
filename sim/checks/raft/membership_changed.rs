//! Coverage check: a node left a joint configuration, which completes a membership change. A sweep
//! without this has not tested membership changes.
//!
//! Each node that does so counts, except one that learns of the change from a snapshot.
//! `config_agreed` checks the change itself.

use std::collections::BTreeSet;

use raft_driver::event::RaftEvent;
use seed::check::Fact;
use seed::registry::CheckWord;

use crate::common::word::sometimes;
use crate::raft::configs::Config;
use crate::raft::counter::seen;

pub const WORD: CheckWord = sometimes("a node completed a membership change", |a| seen(a, sees()));

fn sees() -> impl FnMut(&Fact<'_>) -> bool {
    // The (group, host) pairs that are in a joint configuration.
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
    fn only_leaving_a_joint_configuration_counts() {
        let boot = goes_by(0, 0);
        let enters = goes_by(4, 0b1);
        let leaves = goes_by(5, 0);
        assert_eq!(count(sees(), &[(0, &boot), (0, &enters), (1, &leaves)]), 0);
        assert_eq!(count(sees(), &[(0, &boot), (0, &enters), (0, &leaves), (0, &leaves)]), 1);
    }
}
