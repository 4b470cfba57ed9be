//! A producer, which accepts records and sends them to the partition leaders in batches. The caller
//! reserves buffer space before submitting a record, and the space is released when the record's
//! batch completes. This applies backpressure to a producer that is faster than its brokers.
//!
//! Each producer has one task that tracks leaders and obtains the producer id, and one task per
//! leader (`link`).
//!
//! There is no partitioner: the caller chooses the partition.

use std::collections::BTreeMap;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use host::{Host, Mutex, Task, Thread};
use tokio::sync::{Notify, Semaphore, oneshot};

use super::queue::{AttemptResult, NewRecord, PendingBatch, Queues, VALUE_PREFIX_LEN, Wake};
use super::{Batch, Cluster, Options, Outcome, Witness, link};
use crate::PartitionId;

/// The backoff after a failed request for a producer id.
const PRODUCER_ID_BACKOFF: Duration = Duration::from_millis(100);

/// A producer. Dropping it cancels its tasks, and unfinished batches never complete.
pub struct Producer(Arc<Inner>);

/// Buffer space reserved for one record. It is held until the record's batch completes.
#[must_use]
pub struct Room(usize);

/// The state shared by a producer's tasks.
pub(crate) struct Inner {
    pub(crate) host: Host,
    pub(crate) thread: Thread,
    pub(crate) cluster: Cluster,
    pub(crate) options: Options,
    pub(crate) witness: Arc<dyn Witness>,
    queues: Mutex<Queues>,
    /// The free buffer space, in bytes.
    buffer_space: Semaphore,
    /// Wakes the link task of each broker.
    links: Mutex<BTreeMap<i32, Arc<Notify>>>,
    /// Wakes the metadata task.
    metadata_wakeup: Arc<Notify>,
    /// Notified when a batch completes, to wake `flush`.
    batch_completed: Notify,
    tasks: Mutex<Vec<Task>>,
}

impl Producer {
    /// Creates a producer whose tasks run on `thread`. That thread is charged `client_encode` for
    /// each batch.
    pub fn new(
        host: &Host,
        thread: Thread,
        cluster: &Cluster,
        options: Options,
        witness: Arc<dyn Witness>,
    ) -> Producer {
        let metadata_wakeup = Arc::new(Notify::new());
        cluster.add_listener(&metadata_wakeup);
        let buffer = usize::try_from(options.buffer_memory).unwrap_or(Semaphore::MAX_PERMITS);
        let inner = Arc::new(Inner {
            host: host.clone(),
            thread: thread.clone(),
            cluster: cluster.clone(),
            queues: Mutex::new(Queues::new(&options)),
            buffer_space: Semaphore::new(buffer.min(Semaphore::MAX_PERMITS)),
            options,
            witness,
            links: Mutex::default(),
            metadata_wakeup,
            batch_completed: Notify::new(),
            tasks: Mutex::default(),
        });
        inner.track_task(thread.spawn("producer", inner.clone().metadata_loop()));
        Producer(inner)
    }

    /// Returns the index that identifies a partition in calls to this producer.
    pub fn lane(&self, place: &PartitionId) -> usize {
        self.0.cluster.track_topic(&place.topic);
        let lane = self.0.queues().partition_index(place);
        self.0.metadata_wakeup.notify_one();
        lane
    }

    /// Waits for `bytes` bytes of buffer space and reserves them.
    pub async fn room(&self, bytes: u64) -> Room {
        let capacity = usize::try_from(self.0.options.buffer_memory).unwrap_or(usize::MAX);
        let bytes =
            usize::try_from(bytes).unwrap_or(usize::MAX).min(capacity).min(u32::MAX as usize);
        if let Ok(permit) = self.0.buffer_space.acquire_many(bytes as u32).await {
            permit.forget();
        }
        Room(bytes)
    }

    /// Submits a record with the timestamp `time_ms`, in ms since the Unix epoch. `value` builds
    /// the value, as a prefix and a body, from the record's index in its partition.
    pub fn put<'a>(
        &self,
        lane: usize,
        room: Room,
        time_ms: i64,
        value: impl Fn(u64) -> ([u8; VALUE_PREFIX_LEN], &'a [u8]) + 'a,
    ) {
        self.0.put(lane, NewRecord { time_ms, reserved_bytes: room.0, value: &value }, None);
    }

    /// Submits a record and returns a receiver for its outcome.
    pub fn put_and_wait<'a>(
        &self,
        lane: usize,
        room: Room,
        time_ms: i64,
        value: impl Fn(u64) -> ([u8; VALUE_PREFIX_LEN], &'a [u8]) + 'a,
    ) -> oneshot::Receiver<Outcome> {
        let (tx, rx) = oneshot::channel();
        self.0.put(lane, NewRecord { time_ms, reserved_bytes: room.0, value: &value }, Some(tx));
        rx
    }

    /// Sends all batches without lingering and waits until every submitted record has completed.
    pub async fn flush(&self) {
        self.0.queues().flushing = true;
        self.0.wake_all();
        loop {
            let completed = self.0.batch_completed.notified();
            if self.0.queues().incomplete == 0 {
                break;
            }
            completed.await;
        }
        self.0.queues().flushing = false;
    }
}

impl Drop for Producer {
    fn drop(&mut self) {
        self.0.cluster.remove_listener(&self.0.metadata_wakeup);
        let tasks = std::mem::take(&mut *self.0.tasks.lock());
        tasks.into_iter().for_each(Task::cancel);
    }
}

impl Inner {
    pub(crate) fn queues(&self) -> MutexGuard<'_, Queues> {
        self.queues.lock()
    }

    fn track_task(&self, task: Task) {
        self.tasks.lock().push(task);
    }

    fn put(
        self: &Arc<Self>,
        lane: usize,
        record: NewRecord<'_, '_>,
        waiter: Option<oneshot::Sender<Outcome>>,
    ) {
        let now = self.host.now();
        let mut queues = self.queues();
        let (pending_batch, wake) = queues.push(lane, now, record);
        pending_batch.waiters.extend(waiter);
        drop(queues);
        match wake {
            Wake::NoTask => {}
            Wake::Leader(node) => self.wake(node),
            Wake::Metadata => self.wake_metadata_task(),
        }
    }

    /// Wakes the link task for `node`, spawning it if necessary.
    fn wake(self: &Arc<Self>, node: i32) {
        let mut links = self.links.lock();
        let wake = links.entry(node).or_insert_with(|| {
            let wake = Arc::new(Notify::new());
            let link = link::run(self.clone(), node, wake.clone());
            self.track_task(self.thread.spawn("producer_link", link));
            wake
        });
        wake.notify_one();
    }

    /// Wakes the task that tracks leaders and obtains producer ids.
    pub(crate) fn wake_metadata_task(&self) {
        self.metadata_wakeup.notify_one();
    }

    fn wake_all(&self) {
        self.links.lock().values().for_each(|link| link.notify_one());
    }

    /// Handles the result of one attempt to send a batch.
    pub(crate) fn finish_attempt(
        self: &Arc<Self>,
        pending_batch: PendingBatch,
        result: AttemptResult,
    ) {
        let lane = pending_batch.lane;
        let mut queues = self.queues();
        let completion = queues.finish_attempt(pending_batch, result, self.host.now());
        let leader = queues.leader(lane);
        drop(queues);
        match completion {
            None => {}
            Some((pending_batch, outcome)) => self.complete(pending_batch, outcome),
        }
        match leader {
            // Another batch of the partition may be waiting for this one, possibly on another link.
            Some(node) => self.wake(node),
            None => self.wake_metadata_task(),
        }
    }

    /// Reports a batch's final outcome and releases its buffer space.
    pub(crate) fn complete(&self, pending_batch: PendingBatch, outcome: Outcome) {
        self.with_batch_info(&pending_batch, |batch| match outcome {
            Outcome::LeftOut => self.witness.skipped(batch),
            _ => self.witness.ended(batch, outcome),
        });
        for waiter in pending_batch.waiters {
            let _ = waiter.send(outcome);
        }
        self.buffer_space.add_permits(pending_batch.reserved_bytes);
        self.batch_completed.notify_waiters();
    }

    /// Calls `f` with the description of a batch that a `Witness` receives.
    pub(crate) fn with_batch_info(&self, pending_batch: &PendingBatch, f: impl FnOnce(&Batch<'_>)) {
        let place = self.queues().place(pending_batch.lane).clone();
        let PendingBatch { number, first, count, since, attempts, .. } = *pending_batch;
        f(&Batch { place: &place, number, first, count, since, attempts });
    }

    /// Tracks leaders, obtains the producer id and expires batches that waited too long for a
    /// leader.
    async fn metadata_loop(self: Arc<Self>) {
        let clock = self.host.clock();
        loop {
            let (new_leaders, expired, leaderless, needs_producer_id) = {
                let mut queues = self.queues();
                let new_leaders = queues.update_leaders(|place| self.cluster.leader(place));
                let expired = queues.expire(None, clock.now());
                (new_leaders, expired, queues.leaderless(), queues.needs_producer_id())
            };
            for (pending_batch, outcome) in expired {
                self.complete(pending_batch, outcome);
            }
            for node in new_leaders {
                self.wake(node);
            }
            if leaderless {
                self.cluster.refresh();
            }
            if needs_producer_id {
                self.clone().init_producer_id().await;
                continue;
            }
            self.metadata_wakeup.notified().await;
        }
    }

    /// Obtains a producer id for the partitions that have none.
    async fn init_producer_id(self: Arc<Self>) {
        match self.cluster.producer_id(self.options.request_timeout).await {
            Ok((producer, epoch)) => {
                self.queues().set_producer_id(producer, epoch);
                self.wake_all();
            }
            Err(_) => self.host.clock().sleep(PRODUCER_ID_BACKOFF).await,
        }
    }
}
