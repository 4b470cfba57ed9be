//! A `sometimes` check: a leader's ISR grew. A sweep in which this never happens has not tested
//! that replicas catch up and rejoin the ISR.
//!
//! A new leader's initial ISR is not a change, and events after the final fault are ignored.
//! `isr_rules` checks which replicas may join or leave.

use std::cmp::Ordering;

use broker::event::BrokerEvent;
use seed::check::Fact;
use seed::registry::CheckDefinition;

use crate::broker::isr_shrunk::isr_size_changes;
use crate::common::counter::event_counter;
use crate::common::entry::sometimes;

pub const WORD: CheckDefinition =
    sometimes("a replica that had fallen behind rejoined the ISR", |a| {
        event_counter::<BrokerEvent>(a, predicate())
    });

fn predicate() -> impl FnMut(&Fact<'_>) -> bool {
    isr_size_changes(Ordering::Greater)
}
