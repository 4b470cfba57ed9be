//! The queue of scheduled events, ordered by time. Within an instant, planned faults fire last, and
//! other ties are broken by insertion order. The heap holds only keys, because events are large.

use std::cmp::{Ordering, Reverse};
use std::collections::BinaryHeap;

use crate::Time;
use crate::world::due::Due;

#[derive(Clone, Copy, PartialEq, Eq)]
struct Key {
    at: Time,
    /// The insertion sequence number. The top bit is set for the start of a planned fault.
    order: u64,
    place: usize,
}

impl Ord for Key {
    fn cmp(&self, other: &Key) -> Ordering {
        let one = |key: &Key| u128::from(key.at) << 64 | u128::from(key.order);
        one(self).cmp(&one(other))
    }
}

impl PartialOrd for Key {
    fn partial_cmp(&self, other: &Key) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

#[derive(Default)]
pub(super) struct Agenda {
    keys: BinaryHeap<Reverse<Key>>,
    places: Vec<Option<Due>>,
    free: Vec<usize>,
    scheduled: u64,
    /// The number of events that are not bookkeeping.
    foreground: usize,
}

impl Agenda {
    pub fn push(&mut self, at: Time, due: Due) {
        self.scheduled += 1;
        self.foreground += usize::from(!due.is_bookkeeping());
        let order = u64::from(due.is_fire()) << 63 | self.scheduled;
        let place = self.free.pop().unwrap_or_else(|| {
            self.places.push(None);
            self.places.len() - 1
        });
        self.places[place] = Some(due);
        self.keys.push(Reverse(Key { at, order, place }));
    }

    pub fn next(&self) -> Option<Time> {
        self.keys.peek().map(|key| key.0.at)
    }

    pub fn pop(&mut self) -> Option<(Time, Due)> {
        let Reverse(Key { at, place, .. }) = self.keys.pop()?;
        let due = self.places[place].take()?;
        self.free.push(place);
        self.foreground -= usize::from(!due.is_bookkeeping());
        Some((at, due))
    }

    /// Drops the events that match, which must all be bookkeeping.
    pub fn drop_bookkeeping(&mut self, these: impl Fn(&Due) -> bool) {
        self.keys.retain(|Reverse(key)| {
            let gone = self.places[key.place].take_if(|due| these(due)).is_some();
            self.free.extend(gone.then_some(key.place));
            !gone
        });
    }

    pub fn has_only_bookkeeping(&self) -> bool {
        self.foreground == 0
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::world::due::EngineEvent;

    proptest! {
        #[test]
        fn events_pop_by_time_then_faults_last_then_insertion_order(
            things in prop::collection::vec((0u64..6, any::<bool>()), 0..40),
            dropped in any::<bool>(),
        ) {
            let mut agenda = Agenda::default();
            let mut expected = Vec::new();
            for (line, (at, fires)) in things.into_iter().enumerate() {
                let fire = EngineEvent::Fire { line, there: None };
                agenda.push(at, if fires { fire.into() } else { Due::Cores(line) });
                expected.extend((!(fires && dropped)).then_some((at, fires, line)));
            }
            agenda.drop_bookkeeping(|due| dropped && due.is_of_plan());
            expected.sort();
            let told = |(at, due)| match due {
                Due::Engine(EngineEvent::Fire { line, .. }) => (at, true, line),
                Due::Cores(line) => (at, false, line),
                other => panic!("{other:?}"),
            };
            let came: Vec<_> = std::iter::from_fn(|| agenda.pop()).map(told).collect();
            prop_assert_eq!(came, expected);
            prop_assert_eq!((agenda.foreground, agenda.free.len()), (0, agenda.places.len()));
        }
    }
}
