//! The queue of scheduled events, ordered by time. Within an instant, planned faults fire last, and
//! other ties are broken by insertion order.
//!
//! Most events are due within microseconds, while most of those that are queued at any time are
//! distant timeouts. The two kinds have separate heaps, so the frequent ones are sorted among only
//! a few others. The heaps hold only keys, because events are large.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use crate::Time;
use crate::world::scheduled_event::ScheduledEvent;

/// An event that is due within this time goes into the heap of near events.
const NEAR_HORIZON_NS: Time = 5_000_000;

/// The bits of a key for the slot. That many slots would take over 6 GB.
const SLOT_BITS: u32 = 26;
/// The bits of a key for the insertion number. That many events would take a day of CPU time.
const SEQUENCE_BITS: u32 = 63 - SLOT_BITS;

/// From the highest bit down: the due time, whether the event starts a planned fault, the insertion
/// number and the slot. A heap compares and moves a single integer fastest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct EventKey(u128);

impl EventKey {
    #[inline(always)]
    fn new(due_at: Time, is_fault_begin: bool, sequence: u64, slot: usize) -> EventKey {
        assert!(sequence < 1 << SEQUENCE_BITS, "a run has scheduled too many events");
        let low = u64::from(is_fault_begin) << 63 | sequence << SLOT_BITS | slot as u64;
        EventKey(u128::from(due_at) << 64 | u128::from(low))
    }

    fn due_at(self) -> Time {
        (self.0 >> 64) as Time
    }

    fn slot(self) -> usize {
        self.0 as usize & ((1 << SLOT_BITS) - 1)
    }
}

#[derive(Default)]
pub(super) struct EventQueue {
    /// The earliest event, which is in neither heap.
    first: Option<EventKey>,
    near: BinaryHeap<Reverse<EventKey>>,
    distant: BinaryHeap<Reverse<EventKey>>,
    slots: Vec<Option<ScheduledEvent>>,
    free_slots: Vec<usize>,
    push_count: u64,
    /// The number of events that are not bookkeeping.
    foreground_count: usize,
}

impl EventQueue {
    #[inline(always)]
    pub fn push(&mut self, now: Time, due_at: Time, event: ScheduledEvent) {
        self.push_count += 1;
        self.foreground_count += usize::from(!event.is_bookkeeping());
        let slot = self.free_slots.pop().unwrap_or_else(|| self.add_slot());
        let key = EventKey::new(due_at, event.is_fault_begin(), self.push_count, slot);
        self.slots[slot].get_or_insert(event);
        self.push_key(now, key);
    }

    #[cold]
    fn add_slot(&mut self) -> usize {
        assert!(self.slots.len() < 1 << SLOT_BITS, "too many events are pending");
        self.slots.push(None);
        self.slots.len() - 1
    }

    fn push_key(&mut self, now: Time, mut key: EventKey) {
        let Some(first) = &mut self.first else { return self.first = Some(key) };
        if key < *first {
            std::mem::swap(first, &mut key);
        }
        // The former first event would only return to the top of the distant heap.
        let is_near = key.due_at().saturating_sub(now) <= NEAR_HORIZON_NS
            || self.distant.peek().is_some_and(|Reverse(distant)| key < *distant);
        if is_near { &mut self.near } else { &mut self.distant }.push(Reverse(key));
    }

    /// The time of the earliest event.
    #[inline]
    pub(crate) fn peek_time(&self) -> Option<Time> {
        self.first.map(|key| key.due_at())
    }

    /// The earliest event.
    #[inline]
    pub fn peek(&self) -> Option<&ScheduledEvent> {
        self.slots[self.first?.slot()].as_ref()
    }

    #[inline(always)]
    pub fn pop(&mut self) -> Option<(Time, ScheduledEvent)> {
        let key = self.first?;
        let slot = key.slot();
        self.advance_first();
        self.free_slots.push(slot);
        let event = self.slots[slot].take()?;
        self.foreground_count -= usize::from(!event.is_bookkeeping());
        Some((key.due_at(), event))
    }

    /// Drops the earliest event.
    #[inline(never)]
    pub(crate) fn discard_first(&mut self) {
        self.pop();
    }

    /// Replaces the first key with the earliest one in the heaps.
    fn advance_first(&mut self) {
        // `Reverse` makes the earlier key the greater one, and `None` is less than both.
        let is_near = self.near.peek() > self.distant.peek();
        self.first =
            if is_near { &mut self.near } else { &mut self.distant }.pop().map(|key| key.0);
    }

    /// Drops the events that match, which must all be bookkeeping.
    pub(crate) fn drop_bookkeeping_events_if(
        &mut self,
        predicate: impl Fn(&ScheduledEvent) -> bool,
    ) {
        self.near.extend(self.first.map(Reverse));
        for heap in [&mut self.near, &mut self.distant] {
            heap.retain(|Reverse(key)| {
                let removed = self.slots[key.slot()].take_if(|event| predicate(event)).is_some();
                self.free_slots.extend(removed.then_some(key.slot()));
                !removed
            });
        }
        self.advance_first();
    }

    pub(crate) fn has_only_bookkeeping(&self) -> bool {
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
                // Equal times end up in both heaps, depending on when they are pushed.
                let at = at * NEAR_HORIZON_NS / 2;
                let now = index as u64 % 3 * NEAR_HORIZON_NS / 2;
                let fire = EngineEvent::FaultBegin { plan_entry: index, trigger_host: None };
                queue.push(now, at, if fires { fire.into() } else { ScheduledEvent::CoresDue(index) });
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
