//! The queue of scheduled events, ordered by time. Within an instant, planned faults fire last, and
//! other ties are broken by insertion order. The heap holds only keys, because events are large.

use std::cmp::{Ordering, Reverse};
use std::collections::BinaryHeap;

use crate::Time;
use crate::world::scheduled_event::ScheduledEvent;

#[derive(Clone, Copy, PartialEq, Eq)]
struct EventKey {
    due_at: Time,
    /// The insertion sequence number. The top bit is set for the start of a planned fault.
    tie_breaker: u64,
    slot: usize,
}

impl Ord for EventKey {
    fn cmp(&self, other: &EventKey) -> Ordering {
        let packed = |key: &EventKey| u128::from(key.due_at) << 64 | u128::from(key.tie_breaker);
        packed(self).cmp(&packed(other))
    }
}

impl PartialOrd for EventKey {
    fn partial_cmp(&self, other: &EventKey) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

#[derive(Default)]
pub(super) struct EventQueue {
    keys: BinaryHeap<Reverse<EventKey>>,
    slots: Vec<Option<ScheduledEvent>>,
    free_slots: Vec<usize>,
    push_count: u64,
    /// The number of events that are not bookkeeping.
    foreground_count: usize,
}

impl EventQueue {
    pub fn push(&mut self, due_at: Time, event: ScheduledEvent) {
        self.push_count += 1;
        self.foreground_count += usize::from(!event.is_bookkeeping());
        let tie_breaker = u64::from(event.is_fault_begin()) << 63 | self.push_count;
        let slot = self.free_slots.pop().unwrap_or_else(|| {
            self.slots.push(None);
            self.slots.len() - 1
        });
        self.slots[slot] = Some(event);
        self.keys.push(Reverse(EventKey { due_at, tie_breaker, slot }));
    }

    pub fn peek_time(&self) -> Option<Time> {
        self.keys.peek().map(|key| key.0.due_at)
    }

    pub fn pop(&mut self) -> Option<(Time, ScheduledEvent)> {
        let Reverse(EventKey { due_at, slot, .. }) = self.keys.pop()?;
        let event = self.slots[slot].take()?;
        self.free_slots.push(slot);
        self.foreground_count -= usize::from(!event.is_bookkeeping());
        Some((due_at, event))
    }

    /// Drops the events that match, which must all be bookkeeping.
    pub fn drop_bookkeeping_events_if(&mut self, predicate: impl Fn(&ScheduledEvent) -> bool) {
        self.keys.retain(|Reverse(key)| {
            let removed = self.slots[key.slot].take_if(|event| predicate(event)).is_some();
            self.free_slots.extend(removed.then_some(key.slot));
            !removed
        });
    }

    pub fn has_only_bookkeeping(&self) -> bool {
        self.foreground_count == 0
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::world::scheduled_event::EngineEvent;

    proptest! {
        #[test]
        fn events_pop_by_time_then_faults_last_then_insertion_order(
            events in prop::collection::vec((0u64..6, any::<bool>()), 0..40),
            dropped in any::<bool>(),
        ) {
            let mut queue = EventQueue::default();
            let mut expected = Vec::new();
            for (index, (at, fires)) in events.into_iter().enumerate() {
                let fire = EngineEvent::FaultBegin { plan_entry: index, trigger_host: None };
                queue.push(at, if fires { fire.into() } else { ScheduledEvent::CoresDue(index) });
                expected.extend((!(fires && dropped)).then_some((at, fires, index)));
            }
            queue.drop_bookkeeping_events_if(|event| dropped && event.is_fault_event());
            expected.sort();
            let describe = |(at, event)| match event {
                ScheduledEvent::Engine(EngineEvent::FaultBegin { plan_entry: index, .. }) => (at, true, index),
                ScheduledEvent::CoresDue(index) => (at, false, index),
                other => panic!("{other:?}"),
            };
            let popped: Vec<_> = std::iter::from_fn(|| queue.pop()).map(describe).collect();
            prop_assert_eq!(popped, expected);
            prop_assert_eq!((queue.foreground_count, queue.free_slots.len()), (0, queue.slots.len()));
        }
    }
}
