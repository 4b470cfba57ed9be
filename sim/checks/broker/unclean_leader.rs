//! Should be seen now and then where `unclean_election` is on: a replica that was not in sync began to lead.
//! Records that were acknowledged may be gone with that, and the claims about them do not judge the
//! partition by what was before.
//!
//! Each such beginning counts, and what follows the blackout does not. Where the setting is off there must
//! be none; `isr_rules` then sees who leads.

use broker::event::BrokerEvent;
use seed::check::Fact;
use seed::registry::CheckWord;

use crate::common::counter::seen;
use crate::common::word::sometimes;

pub const WORD: CheckWord =
    sometimes("a replica that was not in sync began to lead a partition", |a| {
        seen::<BrokerEvent>(a, sees)
    });

fn sees(fact: &Fact<'_>) -> bool {
    matches!(fact.get(), Some(BrokerEvent::LeaderBegins { unclean: true, .. }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::broker::in_sync::tests::{begins, place};
    use crate::common::counter::tests::count;

    #[test]
    fn an_unclean_leader_counts_and_a_clean_one_does_not() {
        let place = place();
        let isr = vec![1];
        let unclean = BrokerEvent::LeaderBegins { place, epoch: 2, end: 0, isr, unclean: true };
        let clean = begins(3, 0, &[1]);
        assert_eq!(count(sees, &[(0, &clean), (0, &unclean)]), 1);
    }
}
