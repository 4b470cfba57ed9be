//! A partition's log, which is also its write-ahead log. It stores producers' batches in segment
//! files. An append assigns offsets, queues the batch and returns. A commit task then writes the
//! queued batches and fsyncs them together. Appends use only in-memory state: end offsets, leader
//! epochs, producer state, the index and recent batches.
//!
//! The log never reports data as durable that a power loss could destroy. It discards durable data
//! only through `truncate`, and corruption makes `open` fail with `InvalidData`. There is one
//! exception. If no on-disk marker confirms that the last commit was durable, corruption in it
//! looks like a torn write and is truncated.
//!
//! Not supported: compaction, transactions.
//!
//! `frame` defines segment headers and markers, `segment` the index, `recover` startup recovery,
//! `commit` group commit, `truncate` truncation, and `start` deletion at the start of the log.
//! `epochs`, `policy` and `producers` do no I/O.

mod commit;
mod epochs;
mod frame;
mod policy;
mod producers;
mod read;
mod recent;
mod recover;
mod scan;
mod segment;
mod start;
mod state;
mod truncate;
mod writer;

use std::io::{self, ErrorKind};
use std::sync::{Arc, MutexGuard};

use host::{Host, Mutex, Task, Thread, Work};
use kafka_protocol::ResponseError;
use tokio::sync::{Notify, oneshot};

use crate::batch::{Batch, Limits};
use crate::config::{Backpressure, Own};
use crate::event::BrokerEvent;
use crate::hot_log::HotLog;
use crate::place::PartitionId;
use crate::rules::Plants;
use commit::{CommitProfile, Unsynced};
pub(crate) use policy::{ClosedSegment, Policy};
use producers::{Admission, Producers};
pub(crate) use recent::CacheBudget;
use recent::Evictable;
use state::State;
use truncate::Truncation;
use writer::Writer;

/// A notification from a log, sent after each commit, on failure and on a policy change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Progress {
    /// All records before this offset are durable.
    Durable(i64),
    /// A write or fsync failed. No further records will become durable.
    Failed(ErrorKind),
    /// The log has a new retention policy that may delete segments.
    RetentionEnabled,
}

/// The callback that receives a log's [`Progress`]. It must not hold a strong reference to the log.
pub(crate) type ProgressCallback = Arc<dyn Fn(Progress) + Send + Sync>;

/// The offsets of an appended batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Appended {
    /// The offset of the batch's first record.
    pub(crate) first: i64,
    /// The offset of the batch's last record.
    pub(crate) last: i64,
    /// Whether the batch duplicates one that was already in the log.
    pub(crate) duplicate: bool,
}

/// The reason that a batch was not appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AppendError {
    /// Another task holds the queue lock.
    QueueBusy,
    /// The queue has reached its maximum number of batches.
    QueueFull,
    /// The disk is full.
    DiskFull,
    /// The sequence number is not the next one expected from the producer.
    OutOfOrderSequence,
    /// The producer is unknown, and the batch does not start at sequence number 0.
    UnknownProducer,
    /// The producer is fenced by a later producer epoch.
    InvalidProducerEpoch,
    /// The log has records from a later leader epoch.
    StaleEpoch,
    /// The log has failed or is closed.
    Failed(ErrorKind),
}

impl AppendError {
    /// Returns the Kafka error and a keyword for the reason. Transient failures map to errors that
    /// clients retry.
    pub(crate) fn code_and_reason(self) -> (ResponseError, &'static str) {
        match self {
            AppendError::QueueBusy => (ResponseError::KafkaStorageError, "queue_busy"),
            AppendError::QueueFull => (ResponseError::KafkaStorageError, "queue_full"),
            AppendError::DiskFull => (ResponseError::KafkaStorageError, "no_room"),
            AppendError::Failed(_) => (ResponseError::KafkaStorageError, "log_failed"),
            AppendError::OutOfOrderSequence => {
                (ResponseError::OutOfOrderSequenceNumber, "out_of_order_sequence")
            }
            AppendError::UnknownProducer => (ResponseError::UnknownProducerId, "unknown_producer"),
            AppendError::InvalidProducerEpoch => {
                (ResponseError::InvalidProducerEpoch, "invalid_producer_epoch")
            }
            AppendError::StaleEpoch => (ResponseError::NotLeaderOrFollower, "stale_epoch"),
        }
    }
}

/// The log of a partition. Clones share it.
#[derive(Clone)]
pub(crate) struct Log {
    inner: Arc<Inner>,
}

/// The state shared by a log's handles and its commit task.
struct Inner {
    host: Host,
    thread: Thread,
    place: PartitionId,
    hot: HotLog,
    on_progress: ProgressCallback,
    profile: CommitProfile,
    /// Records that are written but not yet fsynced, if the settings allow deferred fsyncs.
    unsynced: Mutex<Unsynced>,
    /// The number of bytes between entries of a segment's index.
    index_interval: u64,
    limits: Limits,
    rejects_if_locked: bool,
    plants: Plants,
    /// The queue lock. It guards no data and only models the time for which it is held.
    queue: tokio::sync::Mutex<()>,
    /// Wakes the commit task when it has work.
    wake: Notify,
    /// Notified when the queue shrinks or can no longer make progress.
    drained: Notify,
    /// Held while deleting or truncating segments.
    segments_lock: tokio::sync::Mutex<()>,
    state: Mutex<State>,
    commit_task: Mutex<Option<Task>>,
}

impl Inner {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Recovers the log from disk. Returns its state and a writer positioned at its end.
    async fn open(
        host: &Host,
        place: &PartitionId,
        settings: &Own,
        hot: &HotLog,
        on_progress: ProgressCallback,
    ) -> io::Result<(Inner, Writer)> {
        let plants = Plants::of(host);
        let thread = host.thread("log");
        let salts = host.rng("log_salt", u64::from(segment::partition_crc(place)));
        let writer_config = (settings.index_interval.0, salts);
        let producers = Producers::new(settings.max_producers, plants);
        let found =
            recover::recover(&host.disk(), &thread, place, writer_config, producers).await?;
        let recover::Recovered { writer, mut start, segments, replay, torn } = found;
        let claim = host.memory().claim("log_recent", 0).ok();
        if plants.deleted_comes_back {
            start.first = start.base;
        }
        let state = State::new(start, segments, replay.epochs, replay.producers);
        let mut state = state.with_reservation(claim);
        state.policy = Policy::of(settings);
        let place = place.clone();
        let start = state.start;
        let end = state.end;
        host.emit(BrokerEvent::LogOpened { place, start, end, torn, read: replay.batches_read });
        let inner = Inner {
            host: host.clone(),
            thread,
            place: writer.place.clone(),
            hot: hot.clone(),
            on_progress,
            profile: CommitProfile::of(settings),
            unsynced: Mutex::default(),
            index_interval: settings.index_interval.0,
            limits: Limits::of(settings),
            rejects_if_locked: settings.backpressure == Backpressure::TryLock,
            plants,
            queue: tokio::sync::Mutex::new(()),
            wake: Notify::new(),
            drained: Notify::new(),
            segments_lock: tokio::sync::Mutex::new(()),
            state: Mutex::new(state),
            commit_task: Mutex::new(None),
        };
        Ok((inner, writer))
    }

    /// Releases the state lock after an append. If the batch cache is over budget, evicts from the
    /// logs that cache the most.
    fn unlock_and_evict(&self, mut state: MutexGuard<'_, State>) {
        let full_cache = state.take_exceeded_budget();
        drop(state);
        if let Some(recent) = full_cache {
            recent.evict_excess();
        }
    }

    /// Charges the CPU time spent holding the queue lock.
    async fn charge_queue_hold(&self, thread: &Thread, bytes: u64) {
        thread.run(Work { kind: "queue_hold", bytes }, || ()).await;
        let end = self.state().end;
        if let Some(line) = self.hot.log_under_lock(&self.place, end, bytes) {
            thread.run(line, || ()).await;
        }
    }

    /// Queues a batch whose offsets and leader epoch are already assigned.
    fn push(&self, state: &mut State, batch: &Batch, leads: bool) {
        let clock = self.host.clock();
        state.push(batch, || clock.now());
        if leads || !self.plants.producers_not_rebuilt {
            state.producers.record(batch);
        }
        let header = batch.header();
        self.host.emit(BrokerEvent::Appended {
            place: self.place.clone(),
            epoch: header.leader_epoch,
            first: batch.first(),
            last: batch.last(),
            crc: header.crc,
            producer: header.producer,
            producer_epoch: header.producer_epoch,
            sequence: header.sequence,
            leads,
        });
    }

    /// Validates a producer's batch on the leader, assigns its offsets and queues it.
    fn enqueue(&self, epoch: i32, batch: &Batch) -> Result<Appended, AppendError> {
        let mut state = self.state();
        if let Some(failure) = state.stop_reason() {
            return Err(AppendError::Failed(failure));
        }
        if epoch < state.epochs.last() {
            return Err(AppendError::StaleEpoch);
        }
        if let Admission::Duplicate(first, last) = state.producers.admit(batch.header())? {
            return Ok(Appended { first, last, duplicate: true });
        }
        if state.disk_full {
            return Err(AppendError::DiskFull);
        }
        if state.queued as u64 >= self.profile.max_queued {
            return Err(AppendError::QueueFull);
        }
        let batch = batch.stamped(state.end, epoch);
        self.push(&mut state, &batch, true);
        self.wake_committer(&state);
        self.unlock_and_evict(state);
        Ok(Appended { first: batch.first(), last: batch.last(), duplicate: false })
    }

    /// Wakes the commit task if the queue just became non-empty or holds a full commit. The task
    /// also checks the queue after each commit.
    fn wake_committer(&self, state: &State) {
        if state.queued == 1 || self.profile.is_full(state) {
            self.wake.notify_one();
        }
    }

    fn error(&self, state: &State) -> io::Error {
        match &state.failed {
            Some((kind, why)) => io::Error::new(*kind, format!("the log of {}: {why}", self.place)),
            None => io::Error::new(
                ErrorKind::BrokenPipe,
                format!("the log of {} is closed", self.place),
            ),
        }
    }
}

impl Evictable for Inner {
    fn evict(&self, bytes: u64) {
        self.state().evict(bytes);
    }
}

impl Log {
    /// Opens a partition's log on the `log` thread and starts its commit task. The log caches
    /// recent batches within the broker-wide budget `recent`. `on_progress` must not hold a strong
    /// reference to the log.
    ///
    /// # Errors
    /// `InvalidData` if durable data is corrupt, or any disk error.
    pub(crate) async fn open(
        host: &Host,
        place: &PartitionId,
        settings: &Own,
        (hot, recent): (&HotLog, &CacheBudget),
        on_progress: ProgressCallback,
    ) -> io::Result<Log> {
        let (tx, rx) = oneshot::channel();
        let thread = host.thread("log");
        let host = host.clone();
        let place = place.clone();
        let settings = settings.clone();
        let hot = hot.clone();
        thread.spawn("log_open", async move {
            let _ = tx.send(Inner::open(&host, &place, &settings, &hot, on_progress).await);
        });
        let gone = |_| Err(io::Error::other("the log was not opened"));
        let (inner, writer) = rx.await.unwrap_or_else(gone)?;
        let inner = Arc::new(inner);
        let holder = Arc::downgrade(&inner);
        inner.state().set_cache_usage(recent.register(holder));
        let task = thread.spawn("log_commit", commit::run(inner.clone(), writer));
        *inner.commit_task.lock() = Some(task);
        Ok(Log { inner })
    }

    /// Sets the log's retention and segment policy.
    pub(crate) fn set_policy(&self, policy: Policy) {
        self.inner.state().policy = policy;
        if policy.deletes() {
            (self.inner.on_progress)(Progress::RetentionEnabled);
        }
    }

    /// The log's retention and segment policy.
    pub(crate) fn policy(&self) -> Policy {
        self.inner.state().policy
    }

    /// The log end offset: one past the last record, durable or not.
    pub(crate) fn end(&self) -> i64 {
        self.inner.state().end
    }

    /// The offset after the last durable record.
    pub(crate) fn durable(&self) -> i64 {
        self.inner.state().durable
    }

    /// Returns the leader epoch of the record at `offset`, or -1 if there is no such record.
    pub(crate) fn epoch_at(&self, offset: i64) -> i32 {
        let state = self.inner.state();
        if offset < state.end { state.epochs.at(offset) } else { -1 }
    }

    /// Returns the largest leader epoch up to `epoch` that has records, and the offset after its
    /// last record. If there is none, returns `epoch` and the log's first offset.
    pub(crate) fn end_of_epoch(&self, epoch: i32) -> (i32, i64) {
        let state = self.inner.state();
        state.epochs.end_of(epoch, state.base, state.end)
    }

    /// Returns the error that made the log fail, if any.
    pub(crate) fn failure(&self) -> Option<io::Error> {
        let state = self.inner.state();
        state.failed.is_some().then(|| self.inner.error(&state))
    }

    /// Returns the number of queued batches and the queue's capacity.
    pub(crate) fn queue_fill(&self) -> (u64, u64) {
        (self.inner.state().queued as u64, self.inner.profile.max_queued)
    }

    /// Waits until the queue can accept more bytes.
    pub(crate) async fn wait_for_capacity(&self) {
        self.inner.wait_for_capacity().await;
    }

    /// Appends a producer's batch as the leader for `epoch`. Returns once the batch has offsets and
    /// is queued for writing. Calls are served in the order in which they are first polled.
    ///
    /// # Errors
    /// The reason that the batch was rejected. The log is then unchanged.
    pub(crate) async fn append(
        &self,
        thread: &Thread,
        epoch: i32,
        batch: Batch,
    ) -> Result<Appended, AppendError> {
        let inner = &self.inner;
        let guard = match inner.rejects_if_locked {
            true => inner.queue.try_lock().map_err(|_| AppendError::QueueBusy)?,
            false => inner.queue.lock().await,
        };
        inner.charge_queue_hold(thread, batch.len()).await;
        let outcome = inner.enqueue(epoch, &batch);
        drop(guard);
        outcome
    }

    /// Appends batches from the leader unchanged. The first must start at the log end offset.
    /// Returns once they are queued for writing.
    ///
    /// # Errors
    /// `InvalidInput` if a batch is not contiguous or has an earlier leader epoch. Also fails if
    /// the log has failed or is closed.
    pub(crate) async fn append_replica(
        &self,
        thread: &Thread,
        batches: Vec<Batch>,
    ) -> io::Result<()> {
        let inner = &self.inner;
        let _held = inner.queue.lock().await;
        inner.charge_queue_hold(thread, batches.iter().map(Batch::len).sum()).await;
        let mut state = inner.state();
        if state.stop_reason().is_some() {
            return Err(inner.error(&state));
        }
        for batch in &batches {
            let end = state.end;
            let epoch = state.epochs.last();
            if batch.first() != end || batch.header().leader_epoch < epoch {
                let text = format!("{batch:?} does not follow {end} of epoch {epoch}");
                return Err(io::Error::new(ErrorKind::InvalidInput, text));
            }
            inner.push(&mut state, batch, false);
            inner.wake_committer(&state);
        }
        inner.unlock_and_evict(state);
        Ok(())
    }

    /// Waits until all records before `end` are durable.
    ///
    /// # Errors
    /// `NotFound` if the log is truncated below `end`. Also fails if the log has failed or is
    /// closed.
    pub(crate) async fn wait_durable(&self, end: i64) -> io::Result<()> {
        let waiter = {
            let mut state = self.inner.state();
            if state.durable >= end {
                return Ok(());
            }
            if state.stop_reason().is_some() {
                return Err(self.inner.error(&state));
            }
            let (tx, rx) = oneshot::channel();
            state.waiters.push((end, tx));
            rx
        };
        if waiter.await.is_ok() {
            return Ok(());
        }
        let state = self.inner.state();
        match state.stop_reason() {
            Some(_) => Err(self.inner.error(&state)),
            None => Err(io::Error::new(ErrorKind::NotFound, format!("the log ends before {end}"))),
        }
    }

    /// Truncates the log to `end`, or to the start of the batch that contains `end`. Returns the
    /// new log end offset, and all records before it are then durable. Must not run concurrently
    /// with `append`.
    ///
    /// # Errors
    /// If the log has failed or is closed.
    pub(crate) async fn truncate(&self, end: i64) -> io::Result<i64> {
        self.request_truncation(|done| Truncation { to: end, reset: false, done }).await
    }

    async fn request_truncation(
        &self,
        cut: impl FnOnce(oneshot::Sender<io::Result<i64>>) -> Truncation,
    ) -> io::Result<i64> {
        let done = {
            let mut state = self.inner.state();
            if state.stop_reason().is_some() {
                return Err(self.inner.error(&state));
            }
            let (tx, rx) = oneshot::channel();
            state.pending_truncation = Some(cut(tx));
            rx
        };
        self.inner.wake.notify_one();
        match done.await {
            Ok(outcome) => outcome,
            Err(_) => Err(self.inner.error(&self.inner.state())),
        }
    }

    /// Stops accepting appends. Returns when the queued batches are durable or cannot be written.
    pub(crate) async fn close(&self) {
        self.inner.state().closed = true;
        self.inner.wake.notify_one();
        let task = self.inner.commit_task.lock().take();
        if let Some(task) = task {
            task.join().await;
        }
        drop(self.inner.segments_lock.lock().await);
    }
}

#[cfg(test)]
mod commit_tests;
#[cfg(test)]
mod real_tests;
#[cfg(test)]
mod recover_tests;
#[cfg(test)]
mod start_tests;
#[cfg(test)]
mod tests;
