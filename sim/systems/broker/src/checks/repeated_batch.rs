//! A `sometimes` check: an idempotent producer resent a batch, and the broker acknowledged it as a
//! duplicate of one already in the log. A sweep in which this never happens has not tested
//! deduplication.
//!
//! Every such acknowledgement before the final fault counts. `idempotent_once` checks that no
//! record is duplicated.

use broker::event::BrokerEvent;
use generic_checks::common::counter::event_count_check;
use generic_checks::common::entry::define_coverage_check;
use seed::check::ObservedEvent;
use seed::registry::CheckDefinition;

pub const CHECK_DEFINITION: CheckDefinition = define_coverage_check(
    "a resent batch was acknowledged without being written a second time",
    |a| event_count_check::<BrokerEvent>(a, is_duplicate_ack),
);

fn is_duplicate_ack(observed: &ObservedEvent<'_>) -> bool {
    matches!(observed.get(), Some(BrokerEvent::Acked { repeated: true, .. }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checks::in_sync::tests::{produce_acked_event, test_partition};
    use generic_checks::common::counter::count_matching_events;

    #[test]
    fn only_duplicate_acks_count() {
        let partition_id = test_partition();
        let epoch = 1;
        let first = 4;
        let last = 4;
        let acks = -1;
        let isr = 2;
        let min_isr = 2;
        let repeated = true;
        let again = BrokerEvent::Acked {
            place: partition_id,
            epoch,
            first,
            last,
            acks,
            isr,
            min_isr,
            repeated,
        };
        let once = produce_acked_event(1, 4, -1);
        assert_eq!(
            count_matching_events(is_duplicate_ack, &[(0, &once), (0, &again), (1, &again)]),
            2
        );
    }
}
