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
pub(crate) enum WaitOutcome {
    /// The requested `acks` level was met.
    Done,
    /// This broker lost leadership.
    LeadershipLost,
}

/// A produce request that is waiting on one or more partitions.
#[derive(Debug, Default)]
pub(crate) struct PendingProduce {
    state: Mutex<State>,
    changed: Notify,
}

#[derive(Debug, Default)]
struct State {
    outcomes: Vec<Option<WaitOutcome>>,
    remaining: usize,
}

impl PendingProduce {
    /// Creates a request that waits on `parts` partitions.
    pub(crate) fn new(parts: usize) -> Arc<PendingProduce> {
        let state = Mutex::new(State { outcomes: vec![None; parts], remaining: parts });
        Arc::new(PendingProduce { state, changed: Notify::new() })
    }

    /// Sets the outcome of one partition, unless it already has one.
    pub(crate) fn settle(&self, part: usize, outcome: WaitOutcome) {
        let mut state = self.state.lock();
        if state.outcomes[part].is_none() {
            state.outcomes[part] = Some(outcome);
            state.remaining -= 1;
            if state.remaining == 0 {
                drop(state);
                self.changed.notify_one();
            }
        }
    }

    /// The outcome of one partition, or `None` if it is still waiting.
    pub(crate) fn outcome(&self, part: usize) -> Option<WaitOutcome> {
        self.state.lock().outcomes[part]
    }

    /// Whether every partition has an outcome.
    pub(crate) fn is_settled(&self) -> bool {
        self.state.lock().remaining == 0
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
pub(crate) enum WaitCondition {
    /// The records are durable on this broker.
    Durable,
    /// The records are also replicated to the followers.
    Replicated,
    /// The records are replicated, and `needed` followers have acknowledged them since the waiter
    /// was registered.
    Acknowledged {
        /// The number of acknowledgements required.
        needed: u32,
        /// Whether only acknowledgements from the ISR count.
        isr_only: bool,
    },
}

#[derive(Debug)]
struct Waiter {
    condition: WaitCondition,
    pending: Arc<PendingProduce>,
    part: usize,
    /// The number of followers that have acknowledged since the waiter was registered.
    acks: u32,
}

#[derive(Debug)]
struct Watcher {
    beyond: i64,
    follower: bool,
    token: u64,
    signal: Arc<Notify>,
}

/// Identifies a waiter within a partition: the end offset that it waits for, and a sequence number.
pub(crate) type WaiterKey = (i64, u64);

/// The produce and fetch requests that are waiting on one partition.
#[derive(Debug, Default)]
pub(crate) struct Waits {
    next: u64,
    waiters: BTreeMap<WaiterKey, Waiter>,
    /// Waiters that are not registered yet, although followers can already fetch their records.
    unregistered: BTreeMap<WaiterKey, ()>,
    watchers: Vec<Watcher>,
}

impl Waits {
    /// Registers a waiter for the records before offset `end`.
    pub(crate) fn register(
        &mut self,
        end: i64,
        condition: WaitCondition,
        pending: &Arc<PendingProduce>,
        part: usize,
    ) -> WaiterKey {
        self.next += 1;
        self.insert((end, self.next), condition, pending, part);
        (end, self.next)
    }

    fn insert(
        &mut self,
        key: WaiterKey,
        condition: WaitCondition,
        pending: &Arc<PendingProduce>,
        part: usize,
    ) {
        let pending = pending.clone();
        let acks = 0;
        self.waiters.insert(key, Waiter { condition, pending, part, acks });
    }

    /// Reserves a key for records that end at `end` and that followers can already fetch. The
    /// waiter is registered later.
    pub(crate) fn reserve(&mut self, end: i64) -> WaiterKey {
        self.next += 1;
        self.unregistered.insert((end, self.next), ());
        (end, self.next)
    }

    /// Registers the waiter for a reserved key, unless it was cancelled.
    pub(crate) fn register_reserved(
        &mut self,
        key: WaiterKey,
        condition: WaitCondition,
        pending: &Arc<PendingProduce>,
        part: usize,
    ) {
        if self.unregistered.remove(&key).is_some() {
            self.insert(key, condition, pending, part);
        }
    }

    /// Cancels a waiter. Returns whether it was registered or reserved.
    pub(crate) fn cancel(&mut self, key: WaiterKey) -> bool {
        self.unregistered.remove(&key).is_some() | self.waiters.remove(&key).is_some()
    }

    /// Completes the waiters whose condition is met by the `durable` and `replicated` offsets.
    pub(crate) fn complete_up_to(&mut self, durable: i64, replicated: i64) {
        let furthest = durable.max(replicated);
        if self.waiters.first_key_value().is_none_or(|(key, _)| key.0 > furthest) {
            return;
        }
        let reached = self.waiters.range(..=(furthest, u64::MAX)).filter(|(key, waiter)| {
            key.0
                <= match waiter.condition {
                    WaitCondition::Durable => durable,
                    WaitCondition::Replicated => replicated,
                    WaitCondition::Acknowledged { needed, .. } if waiter.acks >= needed => {
                        replicated
                    }
                    WaitCondition::Acknowledged { .. } => i64::MIN,
                }
        });
        let keys: Vec<WaiterKey> = reached.map(|(key, _)| *key).collect();
        for waiter in keys.iter().filter_map(|key| self.waiters.remove(key)) {
            waiter.pending.settle(waiter.part, WaitOutcome::Done);
        }
    }

    /// Counts a follower's acknowledgement of offsets `from..to`. Waiters that register later miss
    /// it, and satisfied waiters are completed by `complete_up_to`. Returns whether the range
    /// included a waiter that was not registered yet.
    pub(crate) fn record_ack(&mut self, from: i64, to: i64, is_in_sync: bool) -> bool {
        if to <= from {
            return false;
        }
        for waiter in self.waiters.range_mut((from + 1, 0)..=(to, u64::MAX)).map(|(_, w)| w) {
            let WaitCondition::Acknowledged { isr_only: in_sync, .. } = waiter.condition else {
                continue;
            };
            waiter.acks += u32::from(is_in_sync || !in_sync);
        }
        self.unregistered.range((from + 1, 0)..=(to, u64::MAX)).next().is_some()
    }

    /// Fails all waiters because this broker lost leadership.
    pub(crate) fn fail_all(&mut self) {
        self.unregistered.clear();
        for waiter in std::mem::take(&mut self.waiters).into_values() {
            waiter.pending.settle(waiter.part, WaitOutcome::LeadershipLost);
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
    pub(crate) fn wake_ready_watchers(&mut self, end: i64, visible: i64) {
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
    pub(crate) fn wake_all_watchers(&mut self) {
        self.watchers.drain(..).for_each(|watcher| watcher.signal.notify_one());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outcomes(pendings: &[Arc<PendingProduce>]) -> Vec<Option<WaitOutcome>> {
        pendings.iter().map(|p| p.outcome(0)).collect()
    }

    #[test]
    fn each_waiter_completes_on_its_own_condition() {
        let mut waits = Waits::default();
        let pending: Vec<_> = (0..3).map(|_| PendingProduce::new(1)).collect();
        waits.register(10, WaitCondition::Durable, &pending[0], 0);
        waits.register(10, WaitCondition::Replicated, &pending[1], 0);
        waits.register(20, WaitCondition::Durable, &pending[2], 0);
        waits.complete_up_to(15, 5);
        assert_eq!(outcomes(&pending), [Some(WaitOutcome::Done), None, None]);
        waits.complete_up_to(15, 10);
        assert_eq!(outcomes(&pending), [Some(WaitOutcome::Done), Some(WaitOutcome::Done), None]);
        waits.fail_all();
        assert_eq!(outcomes(&pending)[2], Some(WaitOutcome::LeadershipLost));
    }

    #[test]
    fn cancelled_waiter_gets_no_outcome() {
        let mut waits = Waits::default();
        let pending = PendingProduce::new(1);
        let key = waits.register(10, WaitCondition::Replicated, &pending, 0);
        assert!(waits.cancel(key) && !waits.cancel(key));
        waits.complete_up_to(99, 99);
        assert_eq!(pending.outcome(0), None);
    }

    #[test]
    fn ack_before_registration_is_lost() {
        let mut waits = Waits::default();
        let early = PendingProduce::new(1);
        let late = PendingProduce::new(1);
        let exposed = waits.reserve(10);
        let condition = WaitCondition::Acknowledged { needed: 2, isr_only: true };
        assert!(waits.record_ack(0, 10, true), "the waiter was not registered yet");
        waits.register_reserved(exposed, condition, &late, 0);
        let exposed = waits.reserve(20);
        waits.register_reserved(exposed, condition, &early, 0);
        assert!(!waits.record_ack(0, 20, true));
        assert!(!waits.record_ack(0, 20, false), "an ack from outside the ISR does not count");
        assert_eq!(early.outcome(0), None);
        assert!(!waits.record_ack(10, 20, true));
        waits.complete_up_to(99, 19);
        assert_eq!(
            early.outcome(0),
            None,
            "a replica that joined the ISR does not have the records yet"
        );
        waits.complete_up_to(99, 99);
        assert_eq!(outcomes(&[early, late]), [Some(WaitOutcome::Done), None]);
    }

    #[test]
    fn fetchers_wake_only_for_readable_records() {
        let mut waits = Waits::default();
        let follower = Arc::new(Notify::new());
        let consumer = Arc::new(Notify::new());
        waits.watch(10, true, &follower, 1);
        waits.watch(10, false, &consumer, 2);
        waits.wake_ready_watchers(11, 10);
        assert_eq!(
            waits.watchers.len(),
            1,
            "the follower wakes for records past the high watermark"
        );
        waits.unwatch(2);
        waits.wake_ready_watchers(20, 20);
        assert!(waits.watchers.is_empty());
    }
}
