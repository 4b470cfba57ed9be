//! Coverage check: a leader served reads under its lease, without contacting other nodes. A sweep
//! without this has not tested leases, however many were granted.
//!
//! Each batch of admitted reads counts once. The metric `lease_reads` gives the number of reads.
//! Events after the final fault do not count.

use generic_checks::common::entry::define_coverage_check;
use raft_driver::event::RaftEvent;
use seed::check::ObservedEvent;
use seed::registry::CheckDefinition;

use crate::checks::counter::raft_event_counter;

pub const CHECK_DEFINITION: CheckDefinition =
    define_coverage_check("a leader served reads under its lease", |a| {
        raft_event_counter(a, is_lease_read)
    });

fn is_lease_read(observed: &ObservedEvent<'_>) -> bool {
    matches!(observed.get(), Some(RaftEvent::LeaseRead { reads: 1.., .. }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use generic_checks::common::counter::count_matching_events;

    #[test]
    fn lease_reads_count_but_grants_do_not() {
        let held = RaftEvent::LeaseHeld { group: 1, term: 4, until_ns: 9 };
        let read = |reads| RaftEvent::LeaseRead { group: 1, term: 4, index: 7, reads };
        assert_eq!(count_matching_events(is_lease_read, &[(0, &held), (0, &read(0))]), 0);
        assert_eq!(
            count_matching_events(is_lease_read, &[(0, &held), (0, &read(3)), (1, &read(1))]),
            2
        );
    }
}
