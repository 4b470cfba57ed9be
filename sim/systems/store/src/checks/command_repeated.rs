//! Coverage check: a duplicate command was answered from its client's session instead of being
//! executed again. A sweep without this has not tested exactly-once semantics.
//!
//! Each node that finds the duplicate in its log counts. Events after the final fault do not count.
//! `exactly_once` checks that no command is executed twice.

use generic_checks::common::counter::event_count_check;
use generic_checks::common::entry::define_coverage_check;
use seed::check::ObservedEvent;
use seed::registry::CheckDefinition;
use store::event::StoreEvent;

pub const CHECK_DEFINITION: CheckDefinition =
    define_coverage_check("a client's duplicate command was answered from its session", |a| {
        event_count_check::<StoreEvent>(a, is_duplicate_command)
    });

fn is_duplicate_command(observed: &ObservedEvent<'_>) -> bool {
    matches!(observed.get(), Some(StoreEvent::Repeated { .. }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use generic_checks::common::counter::count_matching_events;

    #[test]
    fn duplicate_counts_but_first_execution_does_not() {
        let done = StoreEvent::Done { session: 7, op: 1, index: 20 };
        let again = StoreEvent::Repeated { session: 7, op: 1, index: 24 };
        assert_eq!(count_matching_events(is_duplicate_command, &[(0, &done), (1, &done)]), 0);
        assert_eq!(
            count_matching_events(is_duplicate_command, &[(0, &done), (0, &again), (1, &again)]),
            2
        );
    }
}
