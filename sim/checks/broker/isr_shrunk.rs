//! Should be seen now and then: a leader counts with fewer in-sync replicas than it did.
//! A sweep without that has not tested that a partition goes on without a replica that lags or is gone.
//!
//! What a new leader begins with is no change, and what follows the blackout does not count. Who may join
//! or leave is the business of `isr_rules`.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use broker::event::BrokerEvent;
use seed::check::Fact;
use seed::registry::CheckWord;

use crate::broker::partition::{Places, at};
use crate::common::counter::seen;
use crate::common::word::sometimes;

pub const WORD: CheckWord =
    sometimes("a leader went on without a replica that had been in sync", |a| {
        seen::<BrokerEvent>(a, sees())
    });

fn sees() -> impl FnMut(&Fact<'_>) -> bool {
    changes(Ordering::Less)
}

/// A leader goes on with fewer, or with more, than it counted with.
pub fn changes(how: Ordering) -> impl FnMut(&Fact<'_>) -> bool {
    // By partition and leader.
    let mut counted = Places::<BTreeMap<usize, usize>>::default();
    move |fact| match fact.get() {
        Some(BrokerEvent::LeaderBegins { place, isr, .. }) => {
            at(&mut counted, place).insert(fact.host, isr.len());
            false
        }
        Some(BrokerEvent::IsrChanged { place, isr, .. }) => {
            let before = at(&mut counted, place).insert(fact.host, isr.len());
            before.is_some_and(|before| isr.len().cmp(&before) == how)
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use host::Event;

    use super::*;
    use crate::broker::in_sync::tests::{begins, changed};
    use crate::common::counter::tests::count;

    #[test]
    fn what_a_leader_begins_with_is_no_change() {
        let two = begins(1, 0, &[1, 2]);
        let three = begins(2, 0, &[1, 2, 3]);
        let one = changed(2, &[(1, 0)], 0);
        let more = changed(2, &[(1, 0), (2, 0)], 0);
        for how in [Ordering::Less, Ordering::Greater] {
            let counts = |facts: &[(usize, &dyn Event)]| count(changes(how), facts);
            assert_eq!(counts(&[(0, &three), (0, &two), (0, &three)]), 0);
            assert_eq!(counts(&[(0, &three), (0, &one), (0, &more)]), 1);
            assert_eq!(counts(&[(0, &two), (0, &more)]), 0);
        }
    }
}
