//! Requests that are waiting on a partition. A produce request waits until its `acks` level is met,
//! this broker loses leadership, or it times out. A fetch waits until there are records to read.
//!
//! With `register = after`, a waiter is registered only after followers can fetch its records, so
//! an acknowledgement can arrive first. That acknowledgement is lost. A follower acknowledges each
//! record only once, so the waiter times out.
//!
//! This module has no timers. Each request tracks its own deadline and removes its waiter.

use std::collections::BTreeMap;
use std::sync::Arc;

use host::Mutex;

use tokio::sync::Notify;

/// The outcome of a produce request for one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fate {
    /// The requested `acks` level was met.
    Done,
    /// This broker lost leadership.
    Lost,
}

/// A produce request that is waiting on one or more partitions.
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
    /// Creates a request that waits on `parts` partitions.
    pub(crate) fn new(parts: usize) -> Arc<Pending> {
        let state = Mutex::new(State { fates: vec![None; parts], left: parts });
        Arc::new(Pending { state, changed: Notify::new() })
    }

    /// Sets the outcome of one partition, unless it already has one.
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

    /// The outcome of one partition, or `None` if it is still waiting.
    pub(crate) fn fate(&self, part: usize) -> Option<Fate> {
        self.state.lock().fates[part]
    }

    /// Whether every partition has an outcome.
    pub(crate) fn is_settled(&self) -> bool {
        self.state.lock().left == 0
    }

    /// Completes once every partition has an outcome.
    pub(crate) async fn settled(&self) {
        while !self.is_settled() {
            self.changed.notified().await;
        }
    }
}

/// The condition that a produce request waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Until {
    /// The records are durable on this broker.
    Durable,
    /// The records are also replicated to the followers.
    Replicated,
    /// The records are replicated, and `needed` followers have acknowledged them since the waiter
    /// was registered.
    Heard {
        /// The number of acknowledgements required.
        needed: u32,
        /// Whether only acknowledgements from the ISR count.
        in_sync: bool,
    },
}

#[derive(Debug)]
struct Waiter {
    until: Until,
    pending: Arc<Pending>,
    part: usize,
    /// The number of followers that have acknowledged since the waiter was registered.
    heard: u32,
}

#[derive(Debug)]
struct Watcher {
    beyond: i64,
    follower: bool,
    token: u64,
    signal: Arc<Notify>,
}

/// Identifies a waiter within a partition: the end offset that it waits for, and a sequence number.
pub(crate) type Name = (i64, u64);

/// The produce and fetch requests that are waiting on one partition.
#[derive(Debug, Default)]
pub(crate) struct Waits {
    next: u64,
    waiters: BTreeMap<Name, Waiter>,
    /// Waiters that are not registered yet, although followers can already fetch their records.
    unnoted: BTreeMap<Name, ()>,
    watchers: Vec<Watcher>,
}

impl Waits {
    /// Registers a waiter for the records before offset `end`.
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

    /// Reserves a key for records that end at `end` and that followers can already fetch. The
    /// waiter is registered later.
    pub(crate) fn expose(&mut self, end: i64) -> Name {
        self.next += 1;
        self.unnoted.insert((end, self.next), ());
        (end, self.next)
    }

    /// Registers the waiter for a reserved key, unless it was cancelled.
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

    /// Cancels a waiter. Returns whether it was registered or reserved.
    pub(crate) fn give_up(&mut self, name: Name) -> bool {
        self.unnoted.remove(&name).is_some() | self.waiters.remove(&name).is_some()
    }

    /// Completes the waiters whose condition is met by the `durable` and `replicated` offsets.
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

    /// Counts a follower's acknowledgement of offsets `from..to`. Waiters that register later miss
    /// it, and satisfied waiters are completed by `complete_up_to`. Returns whether the range
    /// included a waiter that was not registered yet.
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

    /// Fails all waiters because this broker lost leadership.
    pub(crate) fn lost(&mut self) {
        self.unnoted.clear();
        for waiter in std::mem::take(&mut self.waiters).into_values() {
            waiter.pending.settle(waiter.part, Fate::Lost);
        }
    }

    /// Notifies `signal` once the log end offset (for a follower) or the high watermark (for a
    /// consumer) passes `beyond`, or this broker's role changes.
    pub(crate) fn watch(&mut self, beyond: i64, follower: bool, signal: &Arc<Notify>, token: u64) {
        self.watchers.push(Watcher { beyond, follower, token, signal: signal.clone() });
    }

    /// Removes the watcher registered with `token`.
    pub(crate) fn unwatch(&mut self, token: u64) {
        self.watchers.retain(|w| w.token != token);
    }

    /// Wakes the watchers that can now read, given the log end offset `end` and the high watermark
    /// `visible`.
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

    /// Wakes all watchers after a role change.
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
    fn each_waiter_completes_on_its_own_condition() {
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
    fn cancelled_waiter_gets_no_outcome() {
        let mut waits = Waits::default();
        let pending = Pending::new(1);
        let name = waits.note(10, Until::Replicated, &pending, 0);
        assert!(waits.give_up(name) && !waits.give_up(name));
        waits.reached(99, 99);
        assert_eq!(pending.fate(0), None);
    }

    #[test]
    fn ack_before_registration_is_lost() {
        let mut waits = Waits::default();
        let early = Pending::new(1);
        let late = Pending::new(1);
        let exposed = waits.expose(10);
        let until = Until::Heard { needed: 2, in_sync: true };
        assert!(waits.acknowledged(0, 10, true), "the waiter was not registered yet");
        waits.note_exposed(exposed, until, &late, 0);
        let exposed = waits.expose(20);
        waits.note_exposed(exposed, until, &early, 0);
        assert!(!waits.acknowledged(0, 20, true));
        assert!(!waits.acknowledged(0, 20, false), "an ack from outside the ISR does not count");
        assert_eq!(early.fate(0), None);
        assert!(!waits.acknowledged(10, 20, true));
        waits.reached(99, 19);
        assert_eq!(
            early.fate(0),
            None,
            "a replica that joined the ISR does not have the records yet"
        );
        waits.reached(99, 99);
        assert_eq!(fates(&[early, late]), [Some(Fate::Done), None]);
    }

    #[test]
    fn fetchers_wake_only_for_readable_records() {
        let mut waits = Waits::default();
        let follower = Arc::new(Notify::new());
        let consumer = Arc::new(Notify::new());
        waits.watch(10, true, &follower, 1);
        waits.watch(10, false, &consumer, 2);
        waits.moved(11, 10);
        assert_eq!(
            waits.watchers.len(),
            1,
            "the follower wakes for records past the high watermark"
        );
        waits.unwatch(2);
        waits.moved(20, 20);
        assert!(waits.watchers.is_empty());
    }
}
