//! A `sometimes` check: a partition's leadership moved to another broker. A sweep in which this
//! never happens has tested no partition leader election after the first.
//!
//! Neither the first leader nor the same broker in a new epoch counts as a move. Events after the
//! final fault are ignored.

use broker::event::BrokerEvent;
use seed::check::Fact;
use seed::registry::CheckWord;

use crate::broker::partition::{Places, at};
use crate::common::counter::seen;
use crate::common::word::sometimes;

pub const WORD: CheckWord = sometimes("a partition's leadership moved to another broker", |a| {
    seen::<BrokerEvent>(a, sees())
});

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
    fn only_a_different_broker_counts_as_a_move() {
        let epochs = [begins(1, 0, &[1]), begins(2, 0, &[1]), begins(3, 0, &[2])];
        let [first, again, other] = &epochs;
        assert_eq!(count(sees(), &[(0, first), (0, again)]), 0);
        assert_eq!(count(sees(), &[(0, first), (0, again), (1, other)]), 1);
    }
}
