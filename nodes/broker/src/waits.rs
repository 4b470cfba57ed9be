//! Who waits for a partition. A producer waits until its records are where it asked them to be, until this
//! broker leads no more, or until its time is up; a fetcher waits until there is something to fetch.
//!
//! Where who waits is noted after the replicas can see the records (`register = after`), a replica's
//! acknowledgement may come first. It is counted for nobody then, and none that comes later makes up for it,
//! because a replica acknowledges a record once: whoever came too late waits until its time is up.
//!
//! Left out: clocks. Whoever is answered knows when its time is up, and takes itself out.

use std::collections::BTreeMap;
use std::sync::Arc;

use host::Mutex;

use tokio::sync::Notify;

/// What became of one partition's part of a produce request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fate {
    /// It is where it was to be.
    Done,
    /// This broker leads no more.
    Lost,
}

/// A produce request that waits, for one partition or several.
#[derive(Debug, Default)]
pub(crate) struct Pending {
    state: Mutex<State>,
    changed: Notify,
}

#[derive(Debug, Default)]
struct State {
    fates: Vec<Option<Fate>>,
    left: usize,
}

impl Pending {
    /// A request with so many parts that wait.
    pub(crate) fn new(parts: usize) -> Arc<Pending> {
        let state = Mutex::new(State { fates: vec![None; parts], left: parts });
        Arc::new(Pending { state, changed: Notify::new() })
    }

    /// A part waits no more.
    pub(crate) fn settle(&self, part: usize, fate: Fate) {
        let mut state = self.state.lock();
        if state.fates[part].is_none() {
            state.fates[part] = Some(fate);
            state.left -= 1;
            if state.left == 0 {
                drop(state);
                self.changed.notify_one();
            }
        }
    }

    /// What became of a part; `None` if it still waits.
    pub(crate) fn fate(&self, part: usize) -> Option<Fate> {
        self.state.lock().fates[part]
    }

    /// Whether no part waits any more.
    pub(crate) fn is_settled(&self) -> bool {
        self.state.lock().left == 0
    }

    /// Completes once no part waits any more.
    pub(crate) async fn settled(&self) {
        while !self.is_settled() {
            self.changed.notified().await;
        }
    }
}

/// What a producer waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Until {
    /// This broker's disk has it.
    Durable,
    /// Other replicas have it as well.
    Replicated,
    /// The same, and so many others have said so since it was noted.
    Heard {
        /// How many.
        needed: u32,
        /// Whether only those count that are in sync.
        in_sync: bool,
    },
}

#[derive(Debug)]
struct Waiter {
    until: Until,
    pending: Arc<Pending>,
    part: usize,
    /// Replicas that have acknowledged since it was noted.
    heard: u32,
}

#[derive(Debug)]
struct Watcher {
    beyond: i64,
    follower: bool,
    token: u64,
    signal: Arc<Notify>,
}

/// Names a waiter of a partition: the end that it waits for, and a number.
pub(crate) type Name = (i64, u64);

/// Who waits for one partition.
#[derive(Debug, Default)]
pub(crate) struct Waits {
    next: u64,
    waiters: BTreeMap<Name, Waiter>,
    /// Records that replicas can see while who waits for them is not noted yet.
    unnoted: BTreeMap<Name, ()>,
    watchers: Vec<Watcher>,
}

impl Waits {
    /// Notes who waits until what lies before `end` is where it is to be.
    pub(crate) fn note(
        &mut self,
        end: i64,
        until: Until,
        pending: &Arc<Pending>,
        part: usize,
    ) -> Name {
        self.next += 1;
        self.insert((end, self.next), until, pending, part);
        (end, self.next)
    }

    fn insert(&mut self, name: Name, until: Until, pending: &Arc<Pending>, part: usize) {
        let pending = pending.clone();
        let heard = 0;
        self.waiters.insert(name, Waiter { until, pending, part, heard });
    }

    /// Records that end there are visible to replicas; who waits for them is noted later.
    pub(crate) fn expose(&mut self, end: i64) -> Name {
        self.next += 1;
        self.unnoted.insert((end, self.next), ());
        (end, self.next)
    }

    /// Notes who waits for them now, unless it has given up.
    pub(crate) fn note_exposed(
        &mut self,
        name: Name,
        until: Until,
        pending: &Arc<Pending>,
        part: usize,
    ) {
        if self.unnoted.remove(&name).is_some() {
            self.insert(name, until, pending, part);
        }
    }

    /// Who waits gives up. Whether it was noted, or still would be.
    pub(crate) fn give_up(&mut self, name: Name) -> bool {
        self.unnoted.remove(&name).is_some() | self.waiters.remove(&name).is_some()
    }

    /// Everything before these ends is where who waits wants it.
    pub(crate) fn reached(&mut self, durable: i64, replicated: i64) {
        let furthest = durable.max(replicated);
        if self.waiters.first_key_value().is_none_or(|(name, _)| name.0 > furthest) {
            return;
        }
        let reached = self.waiters.range(..=(furthest, u64::MAX)).filter(|(name, waiter)| {
            name.0
                <= match waiter.until {
                    Until::Durable => durable,
                    Until::Replicated => replicated,
                    Until::Heard { needed, .. } if waiter.heard >= needed => replicated,
                    Until::Heard { .. } => i64::MIN,
                }
        });
        let names: Vec<Name> = reached.map(|(name, _)| *name).collect();
        for waiter in names.iter().filter_map(|name| self.waiters.remove(name)) {
            waiter.pending.settle(waiter.part, Fate::Done);
        }
    }

    /// A replica, in sync or not, acknowledged what lies in `from..to`; who is noted too late hears
    /// nothing of it, and who is answered by it hears with `reached`. Whether there were records that
    /// nobody was noted for.
    pub(crate) fn acknowledged(&mut self, from: i64, to: i64, is_in_sync: bool) -> bool {
        if to <= from {
            return false;
        }
        for waiter in self.waiters.range_mut((from + 1, 0)..=(to, u64::MAX)).map(|(_, w)| w) {
            let Until::Heard { in_sync, .. } = waiter.until else { continue };
            waiter.heard += u32::from(is_in_sync || !in_sync);
        }
        self.unnoted.range((from + 1, 0)..=(to, u64::MAX)).next().is_some()
    }

    /// This broker leads no more: nobody will be answered by it.
    pub(crate) fn lost(&mut self) {
        self.unnoted.clear();
        for waiter in std::mem::take(&mut self.waiters).into_values() {
            waiter.pending.settle(waiter.part, Fate::Lost);
        }
    }

    /// `signal` is notified once the log (for a follower) or what is visible (for a consumer) reaches
    /// beyond that offset, or once this broker's role changes.
    pub(crate) fn watch(&mut self, beyond: i64, follower: bool, signal: &Arc<Notify>, token: u64) {
        self.watchers.push(Watcher { beyond, follower, token, signal: signal.clone() });
    }

    /// Who had that token no longer watches.
    pub(crate) fn unwatch(&mut self, token: u64) {
        self.watchers.retain(|w| w.token != token);
    }

    /// The log ends there, and so much is visible.
    pub(crate) fn moved(&mut self, end: i64, visible: i64) {
        if self.watchers.is_empty() {
            return;
        }
        self.watchers.retain(|watcher| {
            let waits = watcher.beyond >= if watcher.follower { end } else { visible };
            if !waits {
                watcher.signal.notify_one();
            }
            waits
        });
    }

    /// Everybody looks again.
    pub(crate) fn turned(&mut self) {
        self.watchers.drain(..).for_each(|watcher| watcher.signal.notify_one());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fates(pendings: &[Arc<Pending>]) -> Vec<Option<Fate>> {
        pendings.iter().map(|p| p.fate(0)).collect()
    }

    #[test]
    fn each_waits_for_what_it_asked() {
        let mut waits = Waits::default();
        let pending: Vec<_> = (0..3).map(|_| Pending::new(1)).collect();
        waits.note(10, Until::Durable, &pending[0], 0);
        waits.note(10, Until::Replicated, &pending[1], 0);
        waits.note(20, Until::Durable, &pending[2], 0);
        waits.reached(15, 5);
        assert_eq!(fates(&pending), [Some(Fate::Done), None, None]);
        waits.reached(15, 10);
        assert_eq!(fates(&pending), [Some(Fate::Done), Some(Fate::Done), None]);
        waits.lost();
        assert_eq!(fates(&pending)[2], Some(Fate::Lost));
    }

    #[test]
    fn who_gave_up_is_told_nothing_more() {
        let mut waits = Waits::default();
        let pending = Pending::new(1);
        let name = waits.note(10, Until::Replicated, &pending, 0);
        assert!(waits.give_up(name) && !waits.give_up(name));
        waits.reached(99, 99);
        assert_eq!(pending.fate(0), None);
    }

    #[test]
    fn an_acknowledgement_that_comes_before_the_note_is_lost() {
        let mut waits = Waits::default();
        let early = Pending::new(1);
        let late = Pending::new(1);
        let exposed = waits.expose(10);
        let until = Until::Heard { needed: 2, in_sync: true };
        assert!(waits.acknowledged(0, 10, true), "nobody was noted");
        waits.note_exposed(exposed, until, &late, 0);
        let exposed = waits.expose(20);
        waits.note_exposed(exposed, until, &early, 0);
        assert!(!waits.acknowledged(0, 20, true));
        assert!(!waits.acknowledged(0, 20, false), "one that is not in sync does not count");
        assert_eq!(early.fate(0), None);
        assert!(!waits.acknowledged(10, 20, true));
        waits.reached(99, 19);
        assert_eq!(early.fate(0), None, "one has joined that has not got it");
        waits.reached(99, 99);
        assert_eq!(fates(&[early, late]), [Some(Fate::Done), None]);
    }

    #[test]
    fn fetchers_are_woken_by_what_they_may_read() {
        let mut waits = Waits::default();
        let follower = Arc::new(Notify::new());
        let consumer = Arc::new(Notify::new());
        waits.watch(10, true, &follower, 1);
        waits.watch(10, false, &consumer, 2);
        waits.moved(11, 10);
        assert_eq!(waits.watchers.len(), 1, "the follower sees what is not visible yet");
        waits.unwatch(2);
        waits.moved(20, 20);
        assert!(waits.watchers.is_empty());
    }
}
