//! What is to come, in its order, and the alarm by which the engine wakes for it.
//!
//! The plan acts last, on what the instant came to; else the order of scheduling decides. The heap moves
//! keys only, and what is due lies still beside it. An alarm is never taken back: one for something that was
//! dropped wakes the engine in vain.

use std::cmp::{Ordering, Reverse};
use std::collections::BinaryHeap;

use super::{Due, World};
use crate::Time;
use crate::executor::MadsimClock;
use crate::ready::{READY, Ready, Runner};

#[derive(Clone, Copy, PartialEq, Eq)]
struct Key {
    at: Time,
    /// The order of scheduling, below a bit for acts of the plan.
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
    /// How much of it is no bookkeeping.
    foreground: usize,
    /// The next one last.
    alarms: Vec<Time>,
    /// What is scheduled before this needs an alarm. Before its first turn the engine needs none.
    armed: Time,
}

impl Agenda {
    fn push(&mut self, at: Time, due: Due) {
        self.scheduled += 1;
        self.foreground += usize::from(!due.is_bookkeeping());
        let order = u64::from(matches!(due, Due::Fire { .. })) << 63 | self.scheduled;
        let place = self.free.pop().unwrap_or_else(|| {
            self.places.push(None);
            self.places.len() - 1
        });
        self.places[place] = Some(due);
        self.keys.push(Reverse(Key { at, order, place }));
    }

    fn next(&self) -> Option<Time> {
        self.keys.peek().map(|key| key.0.at)
    }

    fn pop(&mut self) -> Option<(Time, Due)> {
        let Reverse(Key { at, place, .. }) = self.keys.pop()?;
        let due = self.places[place].take()?;
        self.free.push(place);
        self.foreground -= usize::from(!due.is_bookkeeping());
        Some((at, due))
    }

    /// Forgets some of the bookkeeping.
    fn forget(&mut self, these: impl Fn(&Due) -> bool) {
        self.keys.retain(|Reverse(key)| {
            let gone = self.places[key.place].take_if(|due| these(due)).is_some();
            self.free.extend(gone.then_some(key.place));
            !gone
        });
    }
}

impl World {
    /// Puts something into the future.
    pub(crate) fn schedule(&mut self, at: Time, due: Due) {
        self.agenda.push(at, due);
        if at < self.agenda.armed {
            self.arm_engine(at);
        }
    }

    fn arm_engine(&mut self, at: Time) {
        self.agenda.armed = at;
        if at <= self.now {
            return Runner::ENGINE.wake();
        }
        let alarms = &mut self.agenda.alarms;
        let later = alarms.iter().rposition(|alarm| *alarm >= at);
        if later.is_none_or(|later| alarms[later] != at) {
            alarms.insert(later.map_or(0, |later| later + 1), at);
        }
    }

    /// The engine's first turn begins.
    pub(crate) fn engine_listens(&mut self) {
        self.agenda.armed = Time::MAX;
    }

    /// When the engine is to wake.
    pub(crate) fn alarm(&self) -> Option<Time> {
        self.agenda.alarms.last().copied()
    }

    /// Time passes; it stands still during a turn.
    pub(crate) fn pass_to(&mut self, now: Time) {
        self.now = now;
        while self.agenda.alarms.pop_if(|alarm| *alarm <= now).is_some() {
            Runner::ENGINE.wake();
        }
    }

    /// A madsim task is about to use the world between two turns. The world's time has to be current, and the
    /// executor has to look at whatever the task changes.
    #[cold]
    pub(crate) fn catch_up_with_madsim(&mut self) {
        let now = self.madsim_clock.as_ref().map_or(0, MadsimClock::now);
        self.pass_to(now.max(self.now));
        READY.with_borrow_mut(Ready::wake_executor);
    }

    /// The next thing that is due by now, and for when it was scheduled. If there is none, the engine will be
    /// woken for what comes.
    pub(crate) fn pop_due(&mut self) -> Option<(Time, Due)> {
        match self.agenda.next() {
            Some(at) if at <= self.now => return self.agenda.pop(),
            Some(at) => self.arm_engine(at),
            None => self.agenda.armed = Time::MAX,
        }
        None
    }

    /// Forgets what the plan still has to do.
    pub(crate) fn drop_plan(&mut self) {
        self.agenda.forget(Due::is_of_plan);
        self.moments.clear();
    }

    /// Forgets what the plan has not begun.
    pub(crate) fn drop_fires(&mut self) {
        self.agenda.forget(|due| matches!(due, Due::Fire { .. }));
    }

    /// Whether nothing is to come but the run's own bookkeeping.
    pub(crate) fn nothing_to_come(&self) -> bool {
        self.agenda.foreground == 0
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn things_come_by_time_then_the_plan_last_then_as_scheduled(
            things in prop::collection::vec((0u64..6, any::<bool>()), 0..40),
            dropped in any::<bool>(),
        ) {
            let mut agenda = Agenda::default();
            let mut expected = Vec::new();
            for (line, (at, fires)) in things.into_iter().enumerate() {
                agenda.push(at, if fires { Due::Fire { line, there: None } } else { Due::Cpu(line) });
                expected.extend((!(fires && dropped)).then_some((at, fires, line)));
            }
            agenda.forget(|due| dropped && due.is_of_plan());
            expected.sort();
            let told = |(at, due)| match due {
                Due::Fire { line, .. } => (at, true, line),
                Due::Cpu(line) => (at, false, line),
                other => panic!("{other:?}"),
            };
            let came: Vec<_> = std::iter::from_fn(|| agenda.pop()).map(told).collect();
            prop_assert_eq!(came, expected);
            prop_assert_eq!((agenda.foreground, agenda.free.len()), (0, agenda.places.len()));
        }
    }
}
