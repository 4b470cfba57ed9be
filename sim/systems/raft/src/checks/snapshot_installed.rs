//! Coverage check: a node installed a snapshot from a peer, because the log entries that it needed
//! had been compacted. Events after the final fault do not count.
//!
//! The metric `snapshots_installed` gives the number per run. Source: Raft, section 7.

use generic_checks::common::entry::define_coverage_check;
use raft_driver::event::RaftEvent;
use seed::check::ObservedEvent;
use seed::registry::CheckDefinition;

use crate::checks::counter::raft_event_counter;

pub const CHECK_DEFINITION: CheckDefinition =
    define_coverage_check("a node installed a snapshot from a peer", |a| {
        raft_event_counter(a, is_snapshot_install)
    });

fn is_snapshot_install(observed: &ObservedEvent<'_>) -> bool {
    matches!(observed.get(), Some(RaftEvent::SnapshotInstalled { .. }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use generic_checks::common::counter::count_matching_events;

    #[test]
    fn installed_snapshot_counts_but_local_one_does_not() {
        let installed =
            RaftEvent::SnapshotInstalled { group: 0, index: 9, term: 2, chain: 7, state_hash: 5 };
        let took_ns = 5;
        let serialized_ns = 4;
        let own =
            RaftEvent::SnapshotFinished { group: 0, index: 9, bytes: 1, took_ns, serialized_ns };
        assert_eq!(count_matching_events(is_snapshot_install, &[(0, &own)]), 0);
        assert_eq!(
            count_matching_events(
                is_snapshot_install,
                &[(0, &installed), (0, &own), (0, &installed)]
            ),
            2
        );
    }
}
