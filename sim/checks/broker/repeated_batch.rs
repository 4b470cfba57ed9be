//! Should be seen now and then: an idempotent producer's batch came again, and was acknowledged as the one
//! that is in the log already. A sweep without that has not tested that records are there once.
//!
//! Each such answer counts, and what follows the blackout does not; that no record is there twice is the
//! business of `idempotent_once`.

use broker::event::BrokerEvent;
use seed::check::Fact;
use seed::registry::CheckWord;

use crate::common::counter::seen;
use crate::common::word::sometimes;

pub const WORD: CheckWord =
    sometimes("a batch came again and was acknowledged without being written again", |a| {
        seen::<BrokerEvent>(a, sees)
    });

fn sees(fact: &Fact<'_>) -> bool {
    matches!(fact.get(), Some(BrokerEvent::Acked { repeated: true, .. }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::broker::in_sync::tests::{acked, place};
    use crate::common::counter::tests::count;

    #[test]
    fn a_repetition_counts_and_the_first_time_does_not() {
        let place = place();
        let epoch = 1;
        let first = 4;
        let last = 4;
        let acks = -1;
        let isr = 2;
        let min_isr = 2;
        let repeated = true;
        let again = BrokerEvent::Acked { place, epoch, first, last, acks, isr, min_isr, repeated };
        let once = acked(1, 4, -1);
        assert_eq!(count(sees, &[(0, &once), (0, &again), (1, &again)]), 2);
    }
}
