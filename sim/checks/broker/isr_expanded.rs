//! Should be seen now and then: a leader counts with more in-sync replicas than it did.
//! A sweep without that has not tested that replicas catch up and count again.
//!
//! What a new leader begins with is no change, and what follows the blackout does not count. Who may join
//! or leave is the business of `isr_rules`.

use std::cmp::Ordering;

use broker::event::BrokerEvent;
use seed::check::Fact;
use seed::registry::CheckWord;

use crate::broker::isr_shrunk::changes;
use crate::common::counter::seen;
use crate::common::word::sometimes;

pub const WORD: CheckWord = sometimes("a replica that had fallen behind came back in sync", |a| {
    seen::<BrokerEvent>(a, sees())
});

fn sees() -> impl FnMut(&Fact<'_>) -> bool {
    changes(Ordering::Greater)
}
