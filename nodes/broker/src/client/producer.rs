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

use super::queue::{Answer, Fresh, HEAD, Parcel, Queues, Wake};
use super::{Batch, Cluster, Options, Outcome, Witness, link};
use crate::Place;

/// The backoff after a failed request for a producer id.
const UNNAMED: Duration = Duration::from_millis(100);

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
    room: Semaphore,
    /// Wakes the link task of each broker.
    links: Mutex<BTreeMap<i32, Arc<Notify>>>,
    /// Wakes the metadata task.
    moved: Arc<Notify>,
    /// Notified when a batch completes, to wake `flush`.
    over: Notify,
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
        let moved = Arc::new(Notify::new());
        cluster.tell(&moved);
        let buffer = usize::try_from(options.buffer_memory).unwrap_or(Semaphore::MAX_PERMITS);
        let inner = Arc::new(Inner {
            host: host.clone(),
            thread: thread.clone(),
            cluster: cluster.clone(),
            queues: Mutex::new(Queues::new(&options)),
            room: Semaphore::new(buffer.min(Semaphore::MAX_PERMITS)),
            options,
            witness,
            links: Mutex::default(),
            moved,
            over: Notify::new(),
            tasks: Mutex::default(),
        });
        inner.begun(thread.spawn("producer", inner.clone().follow()));
        Producer(inner)
    }

    /// Returns the index that identifies a partition in calls to this producer.
    pub fn lane(&self, place: &Place) -> usize {
        self.0.cluster.want(&place.topic);
        let lane = self.0.queues().lane(place);
        self.0.moved.notify_one();
        lane
    }

    /// Waits for `bytes` bytes of buffer space and reserves them.
    pub async fn room(&self, bytes: u64) -> Room {
        let whole = usize::try_from(self.0.options.buffer_memory).unwrap_or(usize::MAX);
        let bytes = usize::try_from(bytes).unwrap_or(usize::MAX).min(whole).min(u32::MAX as usize);
        if let Ok(permit) = self.0.room.acquire_many(bytes as u32).await {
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
        value: impl Fn(u64) -> ([u8; HEAD], &'a [u8]) + 'a,
    ) {
        self.0.put(lane, Fresh { time_ms, room: room.0, value: &value }, None);
    }

    /// Submits a record and returns a receiver for its outcome.
    pub fn put_and_wait<'a>(
        &self,
        lane: usize,
        room: Room,
        time_ms: i64,
        value: impl Fn(u64) -> ([u8; HEAD], &'a [u8]) + 'a,
    ) -> oneshot::Receiver<Outcome> {
        let (tx, rx) = oneshot::channel();
        self.0.put(lane, Fresh { time_ms, room: room.0, value: &value }, Some(tx));
        rx
    }

    /// Sends all batches without lingering and waits until every submitted record has completed.
    pub async fn flush(&self) {
        self.0.queues().hurried = true;
        self.0.wake_all();
        loop {
            let over = self.0.over.notified();
            if self.0.queues().open == 0 {
                break;
            }
            over.await;
        }
        self.0.queues().hurried = false;
    }
}

impl Drop for Producer {
    fn drop(&mut self) {
        self.0.cluster.forget(&self.0.moved);
        let tasks = std::mem::take(&mut *self.0.tasks.lock());
        tasks.into_iter().for_each(Task::cancel);
    }
}

impl Inner {
    pub(crate) fn queues(&self) -> MutexGuard<'_, Queues> {
        self.queues.lock()
    }

    fn begun(&self, task: Task) {
        self.tasks.lock().push(task);
    }

    fn put(
        self: &Arc<Self>,
        lane: usize,
        fresh: Fresh<'_, '_>,
        waiter: Option<oneshot::Sender<Outcome>>,
    ) {
        let now = self.host.now();
        let mut queues = self.queues();
        let (parcel, wake) = queues.push(lane, now, fresh);
        parcel.waiters.extend(waiter);
        drop(queues);
        match wake {
            Wake::Nobody => {}
            Wake::Leader(node) => self.wake(node),
            Wake::Metadata => self.look(),
        }
    }

    /// Wakes the link task for `node`, spawning it if necessary.
    fn wake(self: &Arc<Self>, node: i32) {
        let mut links = self.links.lock();
        let wake = links.entry(node).or_insert_with(|| {
            let wake = Arc::new(Notify::new());
            let link = link::run(self.clone(), node, wake.clone());
            self.begun(self.thread.spawn("producer_link", link));
            wake
        });
        wake.notify_one();
    }

    /// Wakes the task that tracks leaders and obtains producer ids.
    pub(crate) fn look(&self) {
        self.moved.notify_one();
    }

    fn wake_all(&self) {
        self.links.lock().values().for_each(|link| link.notify_one());
    }

    /// Handles the result of one attempt to send a batch.
    pub(crate) fn settle(self: &Arc<Self>, parcel: Parcel, answer: Answer) {
        let lane = parcel.lane;
        let mut queues = self.queues();
        let settled = queues.settle(parcel, answer, self.host.now());
        let leader = queues.leader(lane);
        drop(queues);
        match settled {
            None => {}
            Some((parcel, outcome)) => self.ended(parcel, outcome),
        }
        match leader {
            // Another batch of the partition may be waiting for this one, possibly on another link.
            Some(node) => self.wake(node),
            None => self.look(),
        }
    }

    /// Reports a batch's final outcome and releases its buffer space.
    pub(crate) fn ended(&self, parcel: Parcel, outcome: Outcome) {
        self.batch(&parcel, |batch| match outcome {
            Outcome::LeftOut => self.witness.skipped(batch),
            _ => self.witness.ended(batch, outcome),
        });
        for waiter in parcel.waiters {
            let _ = waiter.send(outcome);
        }
        self.room.add_permits(parcel.room);
        self.over.notify_waiters();
    }

    /// Calls `f` with the description of a batch that a `Witness` receives.
    pub(crate) fn batch(&self, parcel: &Parcel, show: impl FnOnce(&Batch<'_>)) {
        let place = self.queues().place(parcel.lane).clone();
        let Parcel { number, first, count, since, attempts, .. } = *parcel;
        show(&Batch { place: &place, number, first, count, since, attempts });
    }

    /// Tracks leaders, obtains the producer id and expires batches that waited too long for a
    /// leader.
    async fn follow(self: Arc<Self>) {
        let clock = self.host.clock();
        loop {
            let (found, expired, leaderless, nameless) = {
                let mut queues = self.queues();
                let found = queues.lead(|place| self.cluster.leader(place));
                let expired = queues.expire(None, clock.now());
                (found, expired, queues.leaderless(), queues.nameless())
            };
            for (parcel, outcome) in expired {
                self.ended(parcel, outcome);
            }
            for node in found {
                self.wake(node);
            }
            if leaderless {
                self.cluster.refresh();
            }
            if nameless {
                self.clone().name().await;
                continue;
            }
            self.moved.notified().await;
        }
    }

    /// Obtains a producer id for the partitions that have none.
    async fn name(self: Arc<Self>) {
        match self.cluster.producer_id(self.options.request_timeout).await {
            Ok((producer, epoch)) => {
                self.queues().named(producer, epoch);
                self.wake_all();
            }
            Err(_) => self.host.clock().sleep(UNNAMED).await,
        }
    }
}
