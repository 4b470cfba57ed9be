//! Should be seen now and then: another broker leads a partition than the one before. A sweep without that
//! has tested no election of a partition's leader after the first.
//!
//! The first leader is no change, nor is the same broker in a new epoch; what follows the blackout does not
//! count.

use broker::event::BrokerEvent;
use seed::check::Fact;
use seed::registry::CheckWord;

use crate::broker::partition::{Places, at};
use crate::common::counter::seen;
use crate::common::word::sometimes;

pub const WORD: CheckWord =
    sometimes("another broker began to lead a partition", |a| seen::<BrokerEvent>(a, sees()));

fn sees() -> impl FnMut(&Fact<'_>) -> bool {
    let mut leaders = Places::<Option<usize>>::default();
    move |fact| {
        let Some(BrokerEvent::LeaderBegins { place, .. }) = fact.get() else { return false };
        at(&mut leaders, place).replace(fact.host).is_some_and(|before| before != fact.host)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::broker::in_sync::tests::begins;
    use crate::common::counter::tests::count;

    #[test]
    fn only_another_broker_is_a_change() {
        let epochs = [begins(1, 0, &[1]), begins(2, 0, &[1]), begins(3, 0, &[2])];
        let [first, again, other] = &epochs;
        assert_eq!(count(sees(), &[(0, first), (0, again)]), 0);
        assert_eq!(count(sees(), &[(0, first), (0, again), (1, other)]), 1);
    }
}
