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

mod audit;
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
use std::sync::{Arc, MutexGuard, OnceLock};

use host::{Host, Mutex, Task, Thread, Work};
use kafka_protocol::ResponseError;
use tokio::sync::{Notify, oneshot};

use crate::batch::{RecordBatch, SizeLimits};
use crate::config::{BrokerSettings, QueueLockPolicy};
use crate::disk_reserve::DiskReserve;
use crate::event::BrokerEvent;
use crate::hot_log::HotPathLogger;
use crate::place::PartitionId;
use crate::rules::InjectedBugs;
use commit::{GroupCommitLimits, UnsyncedRecords};
pub(crate) use policy::{ClosedSegment, LogRetentionPolicy};
use producers::{ProducerTable, SequenceCheck};
pub(crate) use recent::CacheBudget;
use recent::Evictable;
use state::LogState;
use truncate::TruncationRequest;
use writer::LogWriter;

/// A notification from a log, sent after each commit, on failure and on a policy change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LogNotification {
    /// All records before this offset are durable.
    DurableBefore(i64),
    /// A write or fsync failed. No further records will become durable.
    Failed(ErrorKind),
    /// The records that are not durable yet do not fit on the disk. They stay queued.
    DiskFull,
    /// The log has a new retention policy that may delete segments.
    RetentionEnabled,
}

/// The callback that receives a log's [`LogNotification`]. It must not hold a strong reference to
/// the log.
pub(crate) type LogCallback = Arc<dyn Fn(LogNotification) + Send + Sync>;

/// The offsets of an appended batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct AppendedOffsets {
    /// The offset of the batch's first record.
    pub(crate) first: i64,
    /// The offset of the batch's last record.
    pub(crate) last: i64,
    /// Whether the batch duplicates one that was already in the log.
    pub(crate) is_duplicate: bool,
}

/// The reason that a batch was not appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AppendError {
    /// Another task holds the queue lock.
    QueueLockBusy,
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
    StaleLeaderEpoch,
    /// The log has failed or is closed.
    LogStopped(ErrorKind),
}

impl AppendError {
    /// Returns the Kafka error and a keyword for the reason. Transient failures map to errors that
    /// clients retry.
    pub(crate) fn code_and_reason(self) -> (ResponseError, &'static str) {
        match self {
            AppendError::QueueLockBusy => (ResponseError::KafkaStorageError, "queue_busy"),
            AppendError::QueueFull => (ResponseError::KafkaStorageError, "queue_full"),
            AppendError::DiskFull => (ResponseError::KafkaStorageError, "no_room"),
            AppendError::LogStopped(_) => (ResponseError::KafkaStorageError, "log_failed"),
            AppendError::OutOfOrderSequence => {
                (ResponseError::OutOfOrderSequenceNumber, "out_of_order_sequence")
            }
            AppendError::UnknownProducer => (ResponseError::UnknownProducerId, "unknown_producer"),
            AppendError::InvalidProducerEpoch => {
                (ResponseError::InvalidProducerEpoch, "invalid_producer_epoch")
            }
            AppendError::StaleLeaderEpoch => (ResponseError::NotLeaderOrFollower, "stale_epoch"),
        }
    }
}

/// The log of a partition. Clones share it.
#[derive(Clone)]
pub(crate) struct PartitionLog {
    inner: Arc<LogShared>,
}

/// The state shared by a log's handles and its commit task.
struct LogShared {
    host: Host,
    thread: Thread,
    partition_id: PartitionId,
    hot_path_logger: HotPathLogger,
    on_notification: LogCallback,
    commit_limits: GroupCommitLimits,
    /// Records that are written but not yet fsynced, if the settings allow deferred fsyncs.
    unsynced: Mutex<UnsyncedRecords>,
    /// The number of bytes between entries of a segment's index.
    index_interval_bytes: u64,
    batch_size_limits: SizeLimits,
    rejects_if_queue_locked: bool,
    injected_bugs: InjectedBugs,
    /// The queue lock. It guards no data and only models the time for which it is held.
    queue_lock: tokio::sync::Mutex<()>,
    /// Wakes the commit task when it has work.
    commit_wakeup: Notify,
    /// Notified when the queue shrinks or can no longer make progress.
    queue_drain_notify: Notify,
    /// Held while deleting or truncating segments.
    segment_removal_lock: tokio::sync::Mutex<()>,
    /// The space that appends must leave free. Without it, they may fill the disk.
    disk_reserve: OnceLock<DiskReserve>,
    state: Mutex<LogState>,
    group_commit_task: Mutex<Option<Task>>,
}

impl LogShared {
    fn lock_state(&self) -> MutexGuard<'_, LogState> {
        self.state.lock()
    }

    /// Recovers the log from disk. Returns its state and a writer positioned at its end.
    async fn open(
        host: &Host,
        partition_id: &PartitionId,
        settings: &BrokerSettings,
        hot: &HotPathLogger,
        on_notification: LogCallback,
    ) -> io::Result<(LogShared, LogWriter)> {
        let injected_bugs = InjectedBugs::of(host);
        let thread = host.thread("log");
        let salts = host.rng("log_salt", u64::from(segment::partition_name_crc(partition_id)));
        let writer_config = (settings.index_interval.0, salts);
        let producers = ProducerTable::new(settings.max_producers, injected_bugs);
        let found =
            recover::recover_log(&host.disk(), &thread, partition_id, writer_config, producers)
                .await?;
        let recover::RecoveredLog {
            writer,
            mut start_checkpoint,
            segments,
            replayed_state,
            torn_bytes: torn,
        } = found;
        let claim = host.memory().reserve("log_recent", 0).ok();
        if injected_bugs.deleted_comes_back {
            start_checkpoint.start_offset = start_checkpoint.first_segment_base;
        }
        let state = LogState::new(
            start_checkpoint,
            segments,
            replayed_state.epochs,
            replayed_state.producers,
        );
        let mut state = state.with_memory_reservation(claim);
        state.policy = LogRetentionPolicy::from_broker_settings(settings);
        host.emit(BrokerEvent::LogOpened {
            place: partition_id.clone(),
            start: state.start_offset,
            end: state.end_offset,
            torn,
            read: replayed_state.batches_read,
        });
        let inner = LogShared {
            host: host.clone(),
            thread,
            partition_id: writer.partition_id.clone(),
            hot_path_logger: hot.clone(),
            on_notification,
            commit_limits: GroupCommitLimits::from_settings(settings),
            unsynced: Mutex::default(),
            index_interval_bytes: settings.index_interval.0,
            batch_size_limits: SizeLimits::from_settings(settings),
            rejects_if_queue_locked: settings.backpressure == QueueLockPolicy::TryLock,
            injected_bugs,
            queue_lock: tokio::sync::Mutex::new(()),
            commit_wakeup: Notify::new(),
            queue_drain_notify: Notify::new(),
            segment_removal_lock: tokio::sync::Mutex::new(()),
            disk_reserve: OnceLock::new(),
            state: Mutex::new(state),
            group_commit_task: Mutex::new(None),
        };
        inner.audit_state();
        inner.audit_last_segment_synced();
        Ok((inner, writer))
    }

    /// Releases the state lock after an append. If the batch cache is over budget, evicts from the
    /// logs that cache the most.
    fn unlock_and_evict(&self, mut state: MutexGuard<'_, LogState>) {
        let full_cache = state.take_overfull_cache_budget();
        drop(state);
        if let Some(budget) = full_cache {
            budget.evict_excess();
        }
    }

    /// Charges the CPU time spent holding the queue lock.
    async fn charge_queue_lock_cpu(&self, thread: &Thread, bytes: u64) {
        thread.run_job(Work { kind: "queue_hold", bytes }, || ()).await;
        let end = self.lock_state().end_offset;
        if let Some(line) = self.hot_path_logger.log_line_uncharged(&self.partition_id, end, bytes)
        {
            thread.run_job(line, || ()).await;
        }
    }

    /// Queues a batch whose offsets and leader epoch are already assigned.
    fn push_batch(&self, state: &mut LogState, batch: &RecordBatch, is_leader: bool) {
        let clock = self.host.clock();
        state.enqueue_batch(batch, || clock.now());
        if is_leader || !self.injected_bugs.producers_not_rebuilt {
            state.producers.track_appended_batch(batch);
        }
        let header = batch.header();
        self.host.emit(BrokerEvent::Appended {
            place: self.partition_id.clone(),
            epoch: header.leader_epoch,
            first: batch.first_offset(),
            last: batch.last_offset(),
            crc: header.crc,
            producer: header.producer_id,
            producer_epoch: header.producer_epoch,
            sequence: header.base_sequence,
            leads: is_leader,
        });
    }

    /// Validates a producer's batch on the leader, assigns its offsets and queues it.
    fn validate_and_enqueue(
        &self,
        epoch: i32,
        batch: &RecordBatch,
    ) -> Result<AppendedOffsets, AppendError> {
        let mut state = self.lock_state();
        if let Some(failure) = state.append_error_kind() {
            return Err(AppendError::LogStopped(failure));
        }
        if epoch < state.epochs.latest_epoch() {
            return Err(AppendError::StaleLeaderEpoch);
        }
        if let SequenceCheck::Duplicate(first, last) =
            state.producers.check_sequence(batch.header())?
        {
            return Ok(AppendedOffsets { first, last, is_duplicate: true });
        }
        if state.disk_full {
            return Err(AppendError::DiskFull);
        }
        if state.queued_batch_count as u64 >= self.commit_limits.max_queued_batches {
            return Err(AppendError::QueueFull);
        }
        let batch = batch.with_offset_and_epoch(state.end_offset, epoch);
        self.push_batch(&mut state, &batch, true);
        self.wake_committer(&state);
        self.unlock_and_evict(state);
        Ok(AppendedOffsets {
            first: batch.first_offset(),
            last: batch.last_offset(),
            is_duplicate: false,
        })
    }

    /// Wakes the commit task if the queue just became non-empty or holds a full commit. The task
    /// also checks the queue after each commit.
    fn wake_committer(&self, state: &LogState) {
        if state.queued_batch_count == 1 || self.commit_limits.has_full_commit(state) {
            self.commit_wakeup.notify_one();
        }
    }

    fn stopped_error(&self, state: &LogState) -> io::Error {
        match &state.failure {
            Some((kind, why)) => {
                io::Error::new(*kind, format!("the log of {}: {why}", self.partition_id))
            }
            None => io::Error::new(
                ErrorKind::BrokenPipe,
                format!("the log of {} is closed", self.partition_id),
            ),
        }
    }
}

impl Evictable for LogShared {
    fn evict(&self, bytes: u64) {
        self.lock_state().evict_cached_bytes(bytes);
    }
}

impl PartitionLog {
    /// Opens a partition's log on the `log` thread and starts its commit task. The log caches
    /// recent batches within the broker-wide budget `budget`. `on_progress` must not hold a strong
    /// reference to the log.
    ///
    /// # Errors
    /// `InvalidData` if durable data is corrupt, or any disk error.
    pub(crate) async fn open(
        host: &Host,
        partition_id: &PartitionId,
        settings: &BrokerSettings,
        (hot, budget): (&HotPathLogger, &CacheBudget),
        on_progress: LogCallback,
    ) -> io::Result<PartitionLog> {
        let (tx, rx) = oneshot::channel();
        let thread = host.thread("log");
        let host = host.clone();
        let partition_id = partition_id.clone();
        let settings = settings.clone();
        let hot = hot.clone();
        thread.spawn("log_open", async move {
            let _ =
                tx.send(LogShared::open(&host, &partition_id, &settings, &hot, on_progress).await);
        });
        let gone = |_| Err(io::Error::other("the log was not opened"));
        let (inner, writer) = rx.await.unwrap_or_else(gone)?;
        let inner = Arc::new(inner);
        let holder = Arc::downgrade(&inner);
        inner.lock_state().set_cache_usage(budget.register_log(holder));
        let task = thread.spawn("log_commit", commit::run_commit_task(inner.clone(), writer));
        *inner.group_commit_task.lock() = Some(task);
        Ok(PartitionLog { inner })
    }

    /// Makes the log treat the disk as full when only `reserve` is left.
    pub(crate) fn set_disk_reserve(&self, reserve: DiskReserve) {
        let _ = self.inner.disk_reserve.set(reserve);
    }

    /// Whether queued batches are waiting for disk space.
    pub(crate) fn is_disk_full(&self) -> bool {
        self.inner.lock_state().disk_full
    }

    /// The total size of the segments in bytes.
    pub(crate) fn size_bytes(&self) -> u64 {
        self.inner.lock_state().segments.iter().map(|segment| segment.file_len).sum()
    }

    /// Sets the log's retention and segment policy.
    pub(crate) fn set_policy(&self, policy: LogRetentionPolicy) {
        self.inner.lock_state().policy = policy;
        if policy.has_retention_limit() {
            (self.inner.on_notification)(LogNotification::RetentionEnabled);
        }
    }

    /// The log's retention and segment policy.
    pub(crate) fn policy(&self) -> LogRetentionPolicy {
        self.inner.lock_state().policy
    }

    /// The log end offset: one past the last record, durable or not.
    pub(crate) fn end_offset(&self) -> i64 {
        self.inner.lock_state().end_offset
    }

    /// The offset after the last durable record.
    pub(crate) fn durable_end_offset(&self) -> i64 {
        self.inner.lock_state().durable_offset
    }

    /// Returns the leader epoch of the record at `offset`, or -1 if there is no such record.
    pub(crate) fn epoch_at(&self, offset: i64) -> i32 {
        let state = self.inner.lock_state();
        if offset < state.end_offset { state.epochs.epoch_at(offset) } else { -1 }
    }

    /// Returns the largest leader epoch up to `epoch` that has records, and the offset after its
    /// last record. If there is none, returns `epoch` and the log's first offset.
    pub(crate) fn end_of_epoch(&self, epoch: i32) -> (i32, i64) {
        let state = self.inner.lock_state();
        state.epochs.end_offset_for(epoch, state.first_segment_base, state.end_offset)
    }

    /// Returns the error that made the log fail, if any.
    pub(crate) fn failure(&self) -> Option<io::Error> {
        let state = self.inner.lock_state();
        state.failure.is_some().then(|| self.inner.stopped_error(&state))
    }

    /// Returns the number of queued batches and the queue's capacity.
    pub(crate) fn queue_len_and_capacity(&self) -> (u64, u64) {
        (
            self.inner.lock_state().queued_batch_count as u64,
            self.inner.commit_limits.max_queued_batches,
        )
    }

    /// Waits until the queue can accept more bytes.
    pub(crate) async fn wait_for_queue_space(&self) {
        self.inner.wait_for_queue_room().await;
    }

    /// Appends a producer's batch as the leader for `epoch`. Returns once the batch has offsets and
    /// is queued for writing. Calls are served in the order in which they are first polled.
    ///
    /// # Errors
    /// The reason that the batch was rejected. The log is then unchanged.
    pub(crate) async fn append_as_leader(
        &self,
        thread: &Thread,
        epoch: i32,
        batch: RecordBatch,
    ) -> Result<AppendedOffsets, AppendError> {
        let inner = &self.inner;
        let guard = match inner.rejects_if_queue_locked {
            true => inner.queue_lock.try_lock().map_err(|_| AppendError::QueueLockBusy)?,
            false => inner.queue_lock.lock().await,
        };
        inner.charge_queue_lock_cpu(thread, batch.len()).await;
        let outcome = inner.validate_and_enqueue(epoch, &batch);
        drop(guard);
        outcome
    }

    /// Appends batches from the leader unchanged. The first must start at the log end offset.
    /// Returns once they are queued for writing.
    ///
    /// # Errors
    /// `InvalidInput` if a batch is not contiguous or has an earlier leader epoch. Also fails if
    /// the log has failed or is closed.
    pub(crate) async fn append_as_follower(
        &self,
        thread: &Thread,
        batches: Vec<RecordBatch>,
    ) -> io::Result<()> {
        let inner = &self.inner;
        let _held = inner.queue_lock.lock().await;
        inner.charge_queue_lock_cpu(thread, batches.iter().map(RecordBatch::len).sum()).await;
        let mut state = inner.lock_state();
        if state.append_error_kind().is_some() {
            return Err(inner.stopped_error(&state));
        }
        for batch in &batches {
            let end = state.end_offset;
            let epoch = state.epochs.latest_epoch();
            if batch.first_offset() != end || batch.header().leader_epoch < epoch {
                let text = format!("{batch:?} does not follow {end} of epoch {epoch}");
                return Err(io::Error::new(ErrorKind::InvalidInput, text));
            }
            inner.push_batch(&mut state, batch, false);
            inner.wake_committer(&state);
        }
        inner.unlock_and_evict(state);
        Ok(())
    }

    /// Waits until all records before `end` are durable.
    ///
    /// # Errors
    /// `NotFound` if the log is truncated below `end`, and `StorageFull` if the disk is full. Also
    /// fails if the log has failed or is closed.
    pub(crate) async fn wait_durable(&self, end: i64) -> io::Result<()> {
        let waiter = {
            let mut state = self.inner.lock_state();
            if state.durable_offset >= end {
                return Ok(());
            }
            if state.append_error_kind().is_some() {
                return Err(self.inner.stopped_error(&state));
            }
            if state.disk_full {
                return Err(ErrorKind::StorageFull.into());
            }
            let (tx, rx) = oneshot::channel();
            state.durability_waiters.push((end, tx));
            rx
        };
        if waiter.await.is_ok() {
            return Ok(());
        }
        let state = self.inner.lock_state();
        match state.append_error_kind() {
            Some(_) => Err(self.inner.stopped_error(&state)),
            None if state.end_offset >= end => Err(ErrorKind::StorageFull.into()),
            None => Err(io::Error::new(ErrorKind::NotFound, format!("the log ends before {end}"))),
        }
    }

    /// Truncates the log to `end`, or to the start of the batch that contains `end`. Returns the
    /// new log end offset, and all records before it are then durable. Must not run concurrently
    /// with `append_as_leader`.
    ///
    /// # Errors
    /// If the log has failed or is closed.
    pub(crate) async fn truncate(&self, end: i64) -> io::Result<i64> {
        self.request_truncation(end, false).await
    }

    async fn request_truncation(
        &self,
        new_end_offset: i64,
        discards_whole_log: bool,
    ) -> io::Result<i64> {
        let done = {
            let mut state = self.inner.lock_state();
            if state.append_error_kind().is_some() {
                return Err(self.inner.stopped_error(&state));
            }
            let (result_sender, rx) = oneshot::channel();
            state.pending_truncation =
                Some(TruncationRequest { new_end_offset, discards_whole_log, result_sender });
            rx
        };
        self.inner.commit_wakeup.notify_one();
        match done.await {
            Ok(outcome) => outcome,
            Err(_) => Err(self.inner.stopped_error(&self.inner.lock_state())),
        }
    }

    /// Stops accepting appends. Returns when the queued batches are durable or cannot be written.
    pub(crate) async fn close(&self) {
        self.inner.lock_state().closed = true;
        self.inner.commit_wakeup.notify_one();
        let task = self.inner.group_commit_task.lock().take();
        if let Some(task) = task {
            task.join().await;
        }
        drop(self.inner.segment_removal_lock.lock().await);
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
