//! Requests that are waiting on a partition. A produce request waits until its `acks` level is met,
//! this broker loses leadership, the disk is full, or it times out. A fetch waits until there are
//! records to read.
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
pub(crate) enum ProduceWaitOutcome {
    /// The requested `acks` level was met.
    AcksMet,
    /// This broker lost leadership.
    LeadershipLost,
    /// The batch is queued, but the disk has no room for it.
    DiskFull,
}

/// A produce request that is waiting on one or more partitions.
#[derive(Debug, Default)]
pub(crate) struct PendingProduce {
    state: Mutex<PendingProduceState>,
    change_notify: Notify,
}

#[derive(Debug, Default)]
struct PendingProduceState {
    outcomes: Vec<Option<ProduceWaitOutcome>>,
    unsettled_count: usize,
}

impl PendingProduce {
    /// Creates a request that waits on `parts` partitions.
    pub(crate) fn new(parts: usize) -> Arc<PendingProduce> {
        let state =
            Mutex::new(PendingProduceState { outcomes: vec![None; parts], unsettled_count: parts });
        Arc::new(PendingProduce { state, change_notify: Notify::new() })
    }

    /// Sets the outcome of one partition, unless it already has one.
    pub(crate) fn settle_partition(&self, part: usize, outcome: ProduceWaitOutcome) {
        let mut state = self.state.lock();
        if state.outcomes[part].is_none() {
            state.outcomes[part] = Some(outcome);
            state.unsettled_count -= 1;
            if state.unsettled_count == 0 {
                drop(state);
                self.change_notify.notify_one();
            }
        }
    }

    /// The outcome of one partition, or `None` if it is still waiting.
    pub(crate) fn outcome(&self, part: usize) -> Option<ProduceWaitOutcome> {
        self.state.lock().outcomes[part]
    }

    /// Whether every partition has an outcome.
    pub(crate) fn is_settled(&self) -> bool {
        self.state.lock().unsettled_count == 0
    }

    /// Completes once every partition has an outcome.
    pub(crate) async fn wait_until_settled(&self) {
        while !self.is_settled() {
            self.change_notify.notified().await;
        }
    }
}

/// The condition that a produce request waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ProduceWaitCondition {
    /// The records are durable on this broker.
    Durable,
    /// The records are also replicated to the followers.
    Replicated,
    /// The records are replicated, and `needed` followers have acknowledged them since the waiter
    /// was registered.
    FollowerAcks {
        /// The number of acknowledgements required.
        needed: u32,
        /// Whether only acknowledgements from the ISR count.
        isr_only: bool,
    },
}

#[derive(Debug)]
struct ProduceWaiter {
    condition: ProduceWaitCondition,
    pending_produce: Arc<PendingProduce>,
    outcome_index: usize,
    /// The number of followers that have acknowledged since the waiter was registered.
    follower_acks_received: u32,
}

impl ProduceWaiter {
    fn settle(self, outcome: ProduceWaitOutcome) {
        self.pending_produce.settle_partition(self.outcome_index, outcome);
    }
}

#[derive(Debug)]
struct FetchWatcher {
    wake_past_offset: i64,
    is_follower: bool,
    token: u64,
    signal: Arc<Notify>,
}

/// Identifies a waiter within a partition: the end offset that it waits for, and a sequence number.
pub(crate) type ProduceWaiterKey = (i64, u64);

/// The produce and fetch requests that are waiting on one partition.
#[derive(Debug, Default)]
pub(crate) struct WaitingRequests {
    last_waiter_seq: u64,
    produce_waiters: BTreeMap<ProduceWaiterKey, ProduceWaiter>,
    /// Waiters that are not registered yet, although followers can already fetch their records.
    reserved_waiter_keys: BTreeMap<ProduceWaiterKey, ()>,
    fetch_watchers: Vec<FetchWatcher>,
}

impl WaitingRequests {
    /// Registers a waiter for the records before offset `end`.
    pub(crate) fn register_waiter(
        &mut self,
        end: i64,
        condition: ProduceWaitCondition,
        pending: &Arc<PendingProduce>,
        part: usize,
    ) -> ProduceWaiterKey {
        self.last_waiter_seq += 1;
        self.insert_waiter((end, self.last_waiter_seq), condition, pending, part);
        (end, self.last_waiter_seq)
    }

    fn insert_waiter(
        &mut self,
        key: ProduceWaiterKey,
        condition: ProduceWaitCondition,
        pending: &Arc<PendingProduce>,
        outcome_index: usize,
    ) {
        let pending_produce = pending.clone();
        let follower_acks_received = 0;
        self.produce_waiters.insert(
            key,
            ProduceWaiter { condition, pending_produce, outcome_index, follower_acks_received },
        );
    }

    /// Reserves a key for records that end at `end` and that followers can already fetch. The
    /// waiter is registered later.
    pub(crate) fn reserve_waiter_key(&mut self, end: i64) -> ProduceWaiterKey {
        self.last_waiter_seq += 1;
        self.reserved_waiter_keys.insert((end, self.last_waiter_seq), ());
        (end, self.last_waiter_seq)
    }

    /// Registers the waiter for a reserved key, unless it was cancelled.
    pub(crate) fn register_reserved_waiter(
        &mut self,
        key: ProduceWaiterKey,
        condition: ProduceWaitCondition,
        pending: &Arc<PendingProduce>,
        part: usize,
    ) {
        if self.reserved_waiter_keys.remove(&key).is_some() {
            self.insert_waiter(key, condition, pending, part);
        }
    }

    /// Cancels a waiter. Returns whether it was registered or reserved.
    pub(crate) fn cancel_waiter(&mut self, key: ProduceWaiterKey) -> bool {
        self.reserved_waiter_keys.remove(&key).is_some()
            | self.produce_waiters.remove(&key).is_some()
    }

    /// Completes the waiters whose condition is met by the `durable` and `replicated` offsets.
    pub(crate) fn complete_up_to(&mut self, durable: i64, replicated: i64) {
        let furthest = durable.max(replicated);
        if self.produce_waiters.first_key_value().is_none_or(|(key, _)| key.0 > furthest) {
            return;
        }
        let reached =
            self.produce_waiters.range(..=(furthest, u64::MAX)).filter(|(key, waiter)| {
                key.0
                    <= match waiter.condition {
                        ProduceWaitCondition::Durable => durable,
                        ProduceWaitCondition::Replicated => replicated,
                        ProduceWaitCondition::FollowerAcks { needed, .. }
                            if waiter.follower_acks_received >= needed =>
                        {
                            replicated
                        }
                        ProduceWaitCondition::FollowerAcks { .. } => i64::MIN,
                    }
            });
        let keys: Vec<ProduceWaiterKey> = reached.map(|(key, _)| *key).collect();
        for waiter in keys.iter().filter_map(|key| self.produce_waiters.remove(key)) {
            waiter.settle(ProduceWaitOutcome::AcksMet);
        }
    }

    /// Counts a follower's acknowledgement of offsets `from..to`. Waiters that register later miss
    /// it, and satisfied waiters are completed by `complete_up_to`. Returns whether the range
    /// included a waiter that was not registered yet.
    pub(crate) fn record_follower_ack(&mut self, from: i64, to: i64, is_in_sync: bool) -> bool {
        if to <= from {
            return false;
        }
        for waiter in self.produce_waiters.range_mut((from + 1, 0)..=(to, u64::MAX)).map(|(_, w)| w)
        {
            let ProduceWaitCondition::FollowerAcks { isr_only: in_sync, .. } = waiter.condition
            else {
                continue;
            };
            waiter.follower_acks_received += u32::from(is_in_sync || !in_sync);
        }
        self.reserved_waiter_keys.range((from + 1, 0)..=(to, u64::MAX)).next().is_some()
    }

    /// Fails all waiters because this broker lost leadership.
    pub(crate) fn fail_all_waiters(&mut self) {
        self.reserved_waiter_keys.clear();
        for waiter in std::mem::take(&mut self.produce_waiters).into_values() {
            waiter.settle(ProduceWaitOutcome::LeadershipLost);
        }
    }

    /// Fails the waiters for records beyond the offset `durable`, because the disk is full.
    pub(crate) fn fail_unwritten_waiters(&mut self, durable: i64) {
        for waiter in self.produce_waiters.split_off(&(durable + 1, 0)).into_values() {
            waiter.settle(ProduceWaitOutcome::DiskFull);
        }
    }

    /// Notifies `signal` once the log end offset (for a follower) or the high watermark (for a
    /// consumer) passes `beyond`, or this broker's role changes.
    pub(crate) fn add_fetch_watcher(
        &mut self,
        beyond: i64,
        is_follower: bool,
        signal: &Arc<Notify>,
        token: u64,
    ) {
        self.fetch_watchers.push(FetchWatcher {
            wake_past_offset: beyond,
            is_follower,
            token,
            signal: signal.clone(),
        });
    }

    /// Removes the watcher registered with `token`.
    pub(crate) fn remove_fetch_watcher(&mut self, token: u64) {
        self.fetch_watchers.retain(|w| w.token != token);
    }

    /// Wakes the watchers that can now read, given the log end offset `end` and the high watermark
    /// `visible`.
    pub(crate) fn wake_ready_watchers(&mut self, end: i64, visible: i64) {
        if self.fetch_watchers.is_empty() {
            return;
        }
        self.fetch_watchers.retain(|watcher| {
            let waits = watcher.wake_past_offset >= if watcher.is_follower { end } else { visible };
            if !waits {
                watcher.signal.notify_one();
            }
            waits
        });
    }

    /// Wakes all watchers after a role change.
    pub(crate) fn wake_all_watchers(&mut self) {
        self.fetch_watchers.drain(..).for_each(|watcher| watcher.signal.notify_one());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn produce_wait_outcomes(pendings: &[Arc<PendingProduce>]) -> Vec<Option<ProduceWaitOutcome>> {
        pendings.iter().map(|p| p.outcome(0)).collect()
    }

    #[test]
    fn each_waiter_completes_on_its_own_condition() {
        let mut waits = WaitingRequests::default();
        let pending: Vec<_> = (0..3).map(|_| PendingProduce::new(1)).collect();
        waits.register_waiter(10, ProduceWaitCondition::Durable, &pending[0], 0);
        waits.register_waiter(10, ProduceWaitCondition::Replicated, &pending[1], 0);
        waits.register_waiter(20, ProduceWaitCondition::Durable, &pending[2], 0);
        waits.complete_up_to(15, 5);
        assert_eq!(
            produce_wait_outcomes(&pending),
            [Some(ProduceWaitOutcome::AcksMet), None, None]
        );
        waits.complete_up_to(15, 10);
        assert_eq!(
            produce_wait_outcomes(&pending),
            [Some(ProduceWaitOutcome::AcksMet), Some(ProduceWaitOutcome::AcksMet), None]
        );
        waits.fail_all_waiters();
        assert_eq!(produce_wait_outcomes(&pending)[2], Some(ProduceWaitOutcome::LeadershipLost));
    }

    #[test]
    fn cancelled_waiter_gets_no_outcome() {
        let mut waits = WaitingRequests::default();
        let pending = PendingProduce::new(1);
        let key = waits.register_waiter(10, ProduceWaitCondition::Replicated, &pending, 0);
        assert!(waits.cancel_waiter(key) && !waits.cancel_waiter(key));
        waits.complete_up_to(99, 99);
        assert_eq!(pending.outcome(0), None);
    }

    #[test]
    fn ack_before_registration_is_lost() {
        let mut waits = WaitingRequests::default();
        let early = PendingProduce::new(1);
        let late = PendingProduce::new(1);
        let exposed = waits.reserve_waiter_key(10);
        let condition = ProduceWaitCondition::FollowerAcks { needed: 2, isr_only: true };
        assert!(waits.record_follower_ack(0, 10, true), "the waiter was not registered yet");
        waits.register_reserved_waiter(exposed, condition, &late, 0);
        let exposed = waits.reserve_waiter_key(20);
        waits.register_reserved_waiter(exposed, condition, &early, 0);
        assert!(!waits.record_follower_ack(0, 20, true));
        assert!(
            !waits.record_follower_ack(0, 20, false),
            "an ack from outside the ISR does not count"
        );
        assert_eq!(early.outcome(0), None);
        assert!(!waits.record_follower_ack(10, 20, true));
        waits.complete_up_to(99, 19);
        assert_eq!(
            early.outcome(0),
            None,
            "a replica that joined the ISR does not have the records yet"
        );
        waits.complete_up_to(99, 99);
        assert_eq!(
            produce_wait_outcomes(&[early, late]),
            [Some(ProduceWaitOutcome::AcksMet), None]
        );
    }

    #[test]
    fn fetchers_wake_only_for_readable_records() {
        let mut waits = WaitingRequests::default();
        let follower = Arc::new(Notify::new());
        let consumer = Arc::new(Notify::new());
        waits.add_fetch_watcher(10, true, &follower, 1);
        waits.add_fetch_watcher(10, false, &consumer, 2);
        waits.wake_ready_watchers(11, 10);
        assert_eq!(
            waits.fetch_watchers.len(),
            1,
            "the follower wakes for records past the high watermark"
        );
        waits.remove_fetch_watcher(2);
        waits.wake_ready_watchers(20, 20);
        assert!(waits.fetch_watchers.is_empty());
    }
}
