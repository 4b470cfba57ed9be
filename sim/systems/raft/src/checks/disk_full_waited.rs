//! Coverage check: a node's disk was too full for its log, and the node waited and resumed once
//! space was available. A sweep without this has not tested a full disk, or only nodes that gave up
//! on one.
//!
//! The end of the wait is counted, not its start. Events after the final fault do not count.

use generic_checks::common::entry::define_coverage_check;
use raft_driver::event::RaftEvent;
use seed::check::ObservedEvent;
use seed::registry::CheckDefinition;

use crate::checks::counter::raft_event_counter;

pub const CHECK_DEFINITION: CheckDefinition =
    define_coverage_check("a node waited for disk space and then resumed", |a| {
        raft_event_counter(a, is_disk_full_resume_event)
    });

fn is_disk_full_resume_event(observed: &ObservedEvent<'_>) -> bool {
    matches!(observed.get(), Some(RaftEvent::DiskRoom { .. }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use generic_checks::common::counter::count_matching_events;

    #[test]
    fn only_finished_wait_counts() {
        let full = RaftEvent::DiskFull { group: 0, segment: 3 };
        let room = RaftEvent::DiskRoom { group: 0, waited_ns: 5 };
        assert_eq!(count_matching_events(is_disk_full_resume_event, &[(0, &full)]), 0);
        assert_eq!(count_matching_events(is_disk_full_resume_event, &[(0, &full), (0, &room)]), 1);
    }
}
