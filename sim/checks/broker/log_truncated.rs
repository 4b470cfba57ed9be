//! Should be seen now and then: a replica cut off the end of its log what its leader does not have. A
//! sweep without that has not tested that logs which parted come together again.
//!
//! Each cut counts, and what follows the blackout does not. That nothing visible is cut is the business of
//! `replicas_equal_below_high_watermark`.

use broker::event::BrokerEvent;
use seed::check::Fact;
use seed::registry::CheckWord;

use crate::common::counter::seen;
use crate::common::word::sometimes;

pub const WORD: CheckWord =
    sometimes("a replica cut from its log what its leader does not have", |a| {
        seen::<BrokerEvent>(a, sees)
    });

fn sees(fact: &Fact<'_>) -> bool {
    matches!(fact.get(), Some(BrokerEvent::Truncated { .. }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::broker::in_sync::tests::{cut, opened};
    use crate::common::counter::tests::count;

    #[test]
    fn a_cut_counts_and_a_lost_tail_does_not() {
        let cut = cut(4, 2);
        let opened = opened(4);
        assert_eq!(count(sees, &[(0, &opened)]), 0);
        assert_eq!(count(sees, &[(0, &cut), (1, &cut)]), 2);
    }
}
