//! Should be seen now and then: a node had no room on its disk for the log, waited, and went on when
//! there was room again. Without that, a sweep has not tested a full disk, or only nodes that gave
//! up on one.
//!
//! The end of the wait counts, not its beginning. What follows the blackout does not count.

use raft_driver::event::RaftEvent;
use seed::check::Fact;
use seed::registry::CheckWord;

use crate::common::word::sometimes;
use crate::raft::counter::seen;

pub const WORD: CheckWord =
    sometimes("a node waited for room on its disk and then went on", |a| seen(a, sees));

fn sees(fact: &Fact<'_>) -> bool {
    matches!(fact.get(), Some(RaftEvent::DiskRoom { .. }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::common::counter::tests::count;

    #[test]
    fn a_wait_that_ended_counts() {
        let full = RaftEvent::DiskFull { group: 0, segment: 3 };
        let room = RaftEvent::DiskRoom { group: 0, waited_ns: 5 };
        assert_eq!(count(sees, &[(0, &full)]), 0);
        assert_eq!(count(sees, &[(0, &full), (0, &room)]), 1);
    }
}
