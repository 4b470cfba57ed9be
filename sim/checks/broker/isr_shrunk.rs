//! A `sometimes` check: a leader's ISR shrank. A sweep in which this never happens has not tested
//! that a partition keeps working without a lagging or dead replica.
//!
//! A new leader's initial ISR is not a change, and events after the final fault are ignored.
//! `isr_rules` checks which replicas may join or leave.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use broker::event::BrokerEvent;
use seed::check::Fact;
use seed::registry::CheckWord;

use crate::broker::partition::{Places, at};
use crate::common::counter::seen;
use crate::common::word::sometimes;

pub const WORD: CheckWord =
    sometimes("a leader removed a replica from the ISR", |a| seen::<BrokerEvent>(a, sees()));

fn sees() -> impl FnMut(&Fact<'_>) -> bool {
    changes(Ordering::Less)
}

/// Returns a predicate that matches when a leader's ISR shrinks (`Less`) or grows (`Greater`).
pub fn changes(how: Ordering) -> impl FnMut(&Fact<'_>) -> bool {
    // The ISR size, by partition and leader.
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
    fn initial_isr_is_not_a_change() {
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
