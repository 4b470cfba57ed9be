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

use super::queue::{
    NewRecord, PendingBatch, ProducerQueues, SendAttemptResult, TaskToWake, VALUE_PREFIX_LEN,
};
use super::{BatchInfo, BatchOutcome, Cluster, ProducerHooks, ProducerOptions, link};
use crate::PartitionId;

/// The backoff after a failed request for a producer id.
const PRODUCER_ID_BACKOFF: Duration = Duration::from_millis(100);

/// A producer. Dropping it cancels its tasks, and unfinished batches never complete.
pub struct Producer(Arc<ProducerShared>);

/// Buffer space reserved for one record. It is held until the record's batch completes.
#[must_use]
pub struct BufferReservation(usize);

/// The state shared by a producer's tasks.
pub(crate) struct ProducerShared {
    pub(crate) host: Host,
    pub(crate) thread: Thread,
    pub(crate) cluster: Cluster,
    pub(crate) options: ProducerOptions,
    pub(crate) observer: Arc<dyn ProducerHooks>,
    queues: Mutex<ProducerQueues>,
    /// The free buffer space, in bytes.
    free_buffer_bytes: Semaphore,
    /// Wakes the link task of each broker.
    link_wakeups: Mutex<BTreeMap<i32, Arc<Notify>>>,
    /// Wakes the metadata task.
    metadata_task_wakeup: Arc<Notify>,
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
        options: ProducerOptions,
        observer: Arc<dyn ProducerHooks>,
    ) -> Producer {
        let metadata_task_wakeup = Arc::new(Notify::new());
        cluster.add_refresh_listener(&metadata_task_wakeup);
        let buffer = usize::try_from(options.buffer_memory).unwrap_or(Semaphore::MAX_PERMITS);
        let inner = Arc::new(ProducerShared {
            host: host.clone(),
            thread: thread.clone(),
            cluster: cluster.clone(),
            queues: Mutex::new(ProducerQueues::new(&options)),
            free_buffer_bytes: Semaphore::new(buffer.min(Semaphore::MAX_PERMITS)),
            options,
            observer,
            link_wakeups: Mutex::default(),
            metadata_task_wakeup,
            batch_completed: Notify::new(),
            tasks: Mutex::default(),
        });
        inner.track_task(thread.spawn("producer", inner.clone().metadata_loop()));
        Producer(inner)
    }

    /// Returns the index that identifies a partition in calls to this producer.
    pub fn partition_index(&self, partition_id: &PartitionId) -> usize {
        self.0.cluster.track_topic(&partition_id.topic);
        let lane = self.0.lock_queues().ensure_queue_index(partition_id);
        self.0.metadata_task_wakeup.notify_one();
        lane
    }

    /// Waits for `bytes` bytes of buffer space and reserves them.
    pub async fn reserve_buffer(&self, bytes: u64) -> BufferReservation {
        let capacity = usize::try_from(self.0.options.buffer_memory).unwrap_or(usize::MAX);
        let bytes =
            usize::try_from(bytes).unwrap_or(usize::MAX).min(capacity).min(u32::MAX as usize);
        if let Ok(permit) = self.0.free_buffer_bytes.acquire_many(bytes as u32).await {
            permit.forget();
        }
        BufferReservation(bytes)
    }

    /// Submits a record with the timestamp `time_ms`, in ms since the Unix epoch. `value` builds
    /// the value, as a prefix and a body, from the record's index in its partition.
    pub fn put<'a>(
        &self,
        lane: usize,
        reservation: BufferReservation,
        time_ms: i64,
        value: impl Fn(u64) -> ([u8; VALUE_PREFIX_LEN], &'a [u8]) + 'a,
    ) {
        self.0.enqueue_record(
            lane,
            NewRecord { timestamp_ms: time_ms, reserved_bytes: reservation.0, build_value: &value },
            None,
        );
    }

    /// Submits a record and returns a receiver for its outcome.
    pub fn put_with_receiver<'a>(
        &self,
        lane: usize,
        reservation: BufferReservation,
        timestamp_ms: i64,
        value: impl Fn(u64) -> ([u8; VALUE_PREFIX_LEN], &'a [u8]) + 'a,
    ) -> oneshot::Receiver<BatchOutcome> {
        let (tx, rx) = oneshot::channel();
        self.0.enqueue_record(
            lane,
            NewRecord { timestamp_ms, reserved_bytes: reservation.0, build_value: &value },
            Some(tx),
        );
        rx
    }

    /// Sends all batches without lingering and waits until every submitted record has completed.
    pub async fn flush(&self) {
        self.0.lock_queues().flushing = true;
        self.0.wake_all_links();
        loop {
            let completed = self.0.batch_completed.notified();
            if self.0.lock_queues().incomplete_batches == 0 {
                break;
            }
            completed.await;
        }
        self.0.lock_queues().flushing = false;
    }
}

impl Drop for Producer {
    fn drop(&mut self) {
        self.0.cluster.remove_refresh_listener(&self.0.metadata_task_wakeup);
        let tasks = std::mem::take(&mut *self.0.tasks.lock());
        tasks.into_iter().for_each(Task::cancel);
    }
}

impl ProducerShared {
    pub(crate) fn lock_queues(&self) -> MutexGuard<'_, ProducerQueues> {
        self.queues.lock()
    }

    fn track_task(&self, task: Task) {
        self.tasks.lock().push(task);
    }

    fn enqueue_record(
        self: &Arc<Self>,
        lane: usize,
        record: NewRecord<'_, '_>,
        waiter: Option<oneshot::Sender<BatchOutcome>>,
    ) {
        let now = self.host.now();
        let mut queues = self.lock_queues();
        let (pending_batch, wake) = queues.push_record(lane, now, record);
        pending_batch.outcome_senders.extend(waiter);
        drop(queues);
        match wake {
            TaskToWake::NoTask => {}
            TaskToWake::LeaderLink(node) => self.wake_link(node),
            TaskToWake::Metadata => self.wake_metadata_task(),
        }
    }

    /// Wakes the link task for `node`, spawning it if necessary.
    fn wake_link(self: &Arc<Self>, node: i32) {
        let mut links = self.link_wakeups.lock();
        let wake = links.entry(node).or_insert_with(|| {
            let wake = Arc::new(Notify::new());
            let link = link::run_producer_link(self.clone(), node, wake.clone());
            self.track_task(self.thread.spawn("producer_link", link));
            wake
        });
        wake.notify_one();
    }

    /// Wakes the task that tracks leaders and obtains producer ids.
    pub(crate) fn wake_metadata_task(&self) {
        self.metadata_task_wakeup.notify_one();
    }

    fn wake_all_links(&self) {
        self.link_wakeups.lock().values().for_each(|link| link.notify_one());
    }

    /// Handles the result of one attempt to send a batch.
    pub(crate) fn finish_attempt(
        self: &Arc<Self>,
        pending_batch: PendingBatch,
        result: SendAttemptResult,
    ) {
        let lane = pending_batch.queue_index;
        let mut queues = self.lock_queues();
        let completion = queues.finish_attempt(pending_batch, result, self.host.now());
        let leader = queues.leader(lane);
        drop(queues);
        match completion {
            None => {}
            Some((pending_batch, outcome)) => self.complete_batch(pending_batch, outcome),
        }
        match leader {
            // Another batch of the partition may be waiting for this one, possibly on another link.
            Some(node) => self.wake_link(node),
            None => self.wake_metadata_task(),
        }
    }

    /// Reports a batch's final outcome and releases its buffer space.
    pub(crate) fn complete_batch(&self, pending_batch: PendingBatch, outcome: BatchOutcome) {
        self.with_batch_info(&pending_batch, |batch| match outcome {
            BatchOutcome::LeftOut => self.observer.skipped(batch),
            _ => self.observer.ended(batch, outcome),
        });
        for waiter in pending_batch.outcome_senders {
            let _ = waiter.send(outcome);
        }
        self.free_buffer_bytes.add_permits(pending_batch.reserved_bytes);
        self.batch_completed.notify_waiters();
    }

    /// Calls `f` with the description of a batch that a `ProducerHooks` receives.
    pub(crate) fn with_batch_info(
        &self,
        pending_batch: &PendingBatch,
        f: impl FnOnce(&BatchInfo<'_>),
    ) {
        let partition_id = self.lock_queues().partition_id(pending_batch.queue_index).clone();
        let PendingBatch {
            creation_index: number,
            first_record_index: first,
            record_count: count,
            created_at: since,
            attempts,
            ..
        } = *pending_batch;
        f(&BatchInfo { place: &partition_id, number, first, count, since, attempts });
    }

    /// Tracks leaders, obtains the producer id and expires batches that waited too long for a
    /// leader.
    async fn metadata_loop(self: Arc<Self>) {
        let clock = self.host.clock();
        loop {
            let (new_leaders, expired, leaderless, needs_producer_id) = {
                let mut queues = self.lock_queues();
                let new_leaders =
                    queues.update_leaders(|partition_id| self.cluster.leader(partition_id));
                let expired = queues.take_expired(None, clock.now());
                (new_leaders, expired, queues.has_leaderless_batches(), queues.needs_producer_id())
            };
            for (pending_batch, outcome) in expired {
                self.complete_batch(pending_batch, outcome);
            }
            for node in new_leaders {
                self.wake_link(node);
            }
            if leaderless {
                self.cluster.request_refresh();
            }
            if needs_producer_id {
                self.clone().init_producer_id().await;
                continue;
            }
            self.metadata_task_wakeup.notified().await;
        }
    }

    /// Obtains a producer id for the partitions that have none.
    async fn init_producer_id(self: Arc<Self>) {
        match self.cluster.producer_id(self.options.request_timeout).await {
            Ok((producer, epoch)) => {
                self.lock_queues().set_producer_id(producer, epoch);
                self.wake_all_links();
            }
            Err(_) => self.host.clock().sleep(PRODUCER_ID_BACKOFF).await,
        }
    }
}
