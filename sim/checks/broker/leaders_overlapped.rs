//! Should be seen now and then: two brokers lead a partition at once, as far as each of them knows. A sweep
//! without that has not met a leader that was replaced and does not know it yet, which is what epochs are
//! there for.
//!
//! Each beginning of a leader counts while another one, whose process lives, has not ended; what follows
//! the blackout does not count. That the older one does no harm is the business of `no_ack_after_epoch_end`
//! and its neighbours.

use std::collections::BTreeMap;

use broker::event::BrokerEvent;
use seed::check::Fact;
use seed::registry::CheckWord;

use crate::broker::partition::{Places, at};
use crate::common::counter::seen;
use crate::common::node::death;
use crate::common::word::sometimes;

pub const WORD: CheckWord =
    sometimes("two brokers led a partition at once, as far as each knew", |a| {
        seen::<BrokerEvent>(a, sees())
    });

fn sees() -> impl FnMut(&Fact<'_>) -> bool {
    // Who leads, and in which epoch.
    let mut places = Places::<BTreeMap<usize, i32>>::default();
    move |fact| {
        if death(fact).is_some() {
            for leads in places.values_mut() {
                leads.remove(&fact.host);
            }
        }
        match fact.get() {
            Some(BrokerEvent::LeaderBegins { place, epoch, .. }) => {
                let leads = at(&mut places, place);
                leads.insert(fact.host, *epoch);
                leads.len() > 1
            }
            Some(BrokerEvent::LeaderEnds { place, epoch }) => {
                let leads = at(&mut places, place);
                if leads.get(&fact.host) == Some(epoch) {
                    leads.remove(&fact.host);
                }
                false
            }
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use seed::event::KernelEvent;

    use super::*;
    use crate::broker::in_sync::tests::{begins, place};
    use crate::common::counter::tests::count;

    #[test]
    fn a_leader_that_has_not_ended_overlaps() {
        let one = begins(1, 0, &[1]);
        let two = begins(2, 0, &[2]);
        let ends = BrokerEvent::LeaderEnds { place: place(), epoch: 1 };
        let dies = KernelEvent::Crashed { tasks: 1 };
        assert_eq!(count(sees(), &[(0, &one), (1, &two), (0, &ends)]), 1);
        assert_eq!(count(sees(), &[(0, &one), (0, &ends), (1, &two)]), 0);
        assert_eq!(count(sees(), &[(0, &one), (0, &dies), (1, &two)]), 0);
        assert_eq!(count(sees(), &[(0, &one), (0, &two)]), 0, "its own next epoch");
    }
}
