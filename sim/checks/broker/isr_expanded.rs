//! A `sometimes` check: a leader's ISR grew. A sweep in which this never happens has not tested
//! that replicas catch up and rejoin the ISR.
//!
//! A new leader's initial ISR is not a change, and events after the final fault are ignored.
//! `isr_rules` checks which replicas may join or leave.

use std::cmp::Ordering;

use broker::event::BrokerEvent;
use seed::check::Fact;
use seed::registry::CheckWord;

use crate::broker::isr_shrunk::changes;
use crate::common::counter::seen;
use crate::common::word::sometimes;

pub const WORD: CheckWord = sometimes("a replica that had fallen behind rejoined the ISR", |a| {
    seen::<BrokerEvent>(a, sees())
});

fn sees() -> impl FnMut(&Fact<'_>) -> bool {
    changes(Ordering::Greater)
}
