//! A `sometimes` check: a replica truncated records that its leader does not have. A sweep in which
//! this never happens has not tested that diverged logs are reconciled.
//!
//! Every truncation before the final fault counts. `replicas_equal_below_high_watermark` checks
//! that no visible record is truncated.

use broker::event::BrokerEvent;
use generic_checks::common::entry::define_coverage_check;
use seed::check::ObservedEvent;
use seed::registry::CheckDefinition;

use crate::checks::partition::state_change_count_check;

pub const CHECK_DEFINITION: CheckDefinition =
    define_coverage_check("a replica truncated records that its leader does not have", |a| {
        state_change_count_check(a, is_truncation)
    });

fn is_truncation(observed: &ObservedEvent<'_>) -> bool {
    matches!(observed.get(), Some(BrokerEvent::Truncated { .. }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checks::in_sync::tests::{log_opened_event, log_truncated_event};
    use generic_checks::common::counter::count_matching_events;

    #[test]
    fn truncation_counts_but_lost_tail_does_not() {
        let truncation = log_truncated_event(4, 2);
        let opened = log_opened_event(4);
        assert_eq!(count_matching_events(is_truncation, &[(0, &opened)]), 0);
        assert_eq!(count_matching_events(is_truncation, &[(0, &truncation), (1, &truncation)]), 2);
    }
}
