//! A `sometimes` check: a replica truncated records that its leader does not have. A sweep in which
//! this never happens has not tested that diverged logs are reconciled.
//!
//! Every truncation before the final fault counts. `replicas_equal_below_high_watermark` checks
//! that no visible record is truncated.

use broker::event::BrokerEvent;
use seed::check::Fact;
use seed::registry::CheckWord;

use crate::common::counter::seen;
use crate::common::word::sometimes;

pub const WORD: CheckWord =
    sometimes("a replica truncated records that its leader does not have", |a| {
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
    fn truncation_counts_but_lost_tail_does_not() {
        let cut = cut(4, 2);
        let opened = opened(4);
        assert_eq!(count(sees, &[(0, &opened)]), 0);
        assert_eq!(count(sees, &[(0, &cut), (1, &cut)]), 2);
    }
}
