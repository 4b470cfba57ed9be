//! Should be seen now and then: a command came a second time, and its client's session answered it
//! instead of doing it again. Without that, a sweep has not tested that commands take effect once.
//!
//! Each node that meets the repetition in its log counts. What follows the blackout does not count;
//! that nothing is done twice is the business of `exactly_once`.

use seed::check::Fact;
use seed::registry::CheckWord;
use store::event::StoreEvent;

use crate::common::counter::seen;
use crate::common::word::sometimes;

pub const WORD: CheckWord =
    sometimes("a client's command came again and was answered from its session", |a| {
        seen::<StoreEvent>(a, sees)
    });

fn sees(fact: &Fact<'_>) -> bool {
    matches!(fact.get(), Some(StoreEvent::Repeated { .. }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::common::counter::tests::count;

    #[test]
    fn a_repetition_counts_and_the_first_time_does_not() {
        let done = StoreEvent::Done { session: 7, op: 1, index: 20 };
        let again = StoreEvent::Repeated { session: 7, op: 1, index: 24 };
        assert_eq!(count(sees, &[(0, &done), (1, &done)]), 0);
        assert_eq!(count(sees, &[(0, &done), (0, &again), (1, &again)]), 2);
    }
}
