//! Should be seen now and then: a leader admitted reads on the strength of its lease, without
//! asking anybody. Without that, a sweep says nothing about leases, however many were held.
//!
//! Each admission counts once, however many reads it let in; their number is the measure
//! `lease_reads`. What follows the blackout does not count.

use raft_driver::event::RaftEvent;
use seed::check::Fact;
use seed::registry::CheckWord;

use crate::common::word::sometimes;
use crate::raft::counter::seen;

pub const WORD: CheckWord = sometimes("a leader admitted reads under its lease", |a| seen(a, sees));

fn sees(fact: &Fact<'_>) -> bool {
    matches!(fact.get(), Some(RaftEvent::LeaseRead { reads: 1.., .. }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::common::counter::tests::count;

    #[test]
    fn reads_count_and_leases_do_not() {
        let held = RaftEvent::LeaseHeld { group: 1, term: 4, until_ns: 9 };
        let read = |reads| RaftEvent::LeaseRead { group: 1, term: 4, index: 7, reads };
        assert_eq!(count(sees, &[(0, &held), (0, &read(0))]), 0);
        assert_eq!(count(sees, &[(0, &held), (0, &read(3)), (1, &read(1))]), 2);
    }
}
