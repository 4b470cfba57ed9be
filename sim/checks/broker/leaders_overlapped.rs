//! A `sometimes` check: two brokers both considered themselves leader of a partition. A sweep in
//! which this never happens has not tested a deposed leader that is unaware of its successor, which
//! is the case that leader epochs exist for.
//!
//! It counts each time a broker becomes leader while another running broker has not stepped down.
//! Events after the final fault are ignored. `no_ack_after_epoch_end` and related checks verify
//! that the deposed leader does no damage.

use std::collections::BTreeMap;

use broker::event::BrokerEvent;
use seed::check::Fact;
use seed::registry::CheckWord;

use crate::broker::partition::{Places, at};
use crate::common::counter::seen;
use crate::common::node::death;
use crate::common::word::sometimes;

pub const WORD: CheckWord =
    sometimes("two brokers considered themselves leader of a partition at the same time", |a| {
        seen::<BrokerEvent>(a, sees())
    });

fn sees() -> impl FnMut(&Fact<'_>) -> bool {
    // The epoch of each current leader, by partition and host.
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
    fn leader_overlaps_until_it_steps_down_or_dies() {
        let one = begins(1, 0, &[1]);
        let two = begins(2, 0, &[2]);
        let ends = BrokerEvent::LeaderEnds { place: place(), epoch: 1 };
        let dies = KernelEvent::Crashed { tasks: 1 };
        assert_eq!(count(sees(), &[(0, &one), (1, &two), (0, &ends)]), 1);
        assert_eq!(count(sees(), &[(0, &one), (0, &ends), (1, &two)]), 0);
        assert_eq!(count(sees(), &[(0, &one), (0, &dies), (1, &two)]), 0);
        assert_eq!(count(sees(), &[(0, &one), (0, &two)]), 0, "the same broker in a new epoch");
    }
}
