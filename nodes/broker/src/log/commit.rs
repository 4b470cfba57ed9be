//! Group commit. Each log has a commit task that takes the queued batches, appends them in one
//! write and fsyncs once. In `notify` mode, an append starts a commit if none is running, and
//! batches that arrive meanwhile form the next one. The first batch of a burst is therefore
//! committed alone and the rest together. In `window` mode, the first queued batch starts a wait
//! that ends after the profile's linger time or when a commit is full.
//!
//! As in Kafka, settings can let records count as durable before they are fsynced. The fsync then
//! happens after a number of records, after an interval, or when a segment is rolled or the log is
//! closed.
//!
//! Appenders hold the queue lock while pushing, and the commit task holds it while draining. The
//! hold times are the costs of `queue_hold` (per byte of the batch) and `queue_drain` (one byte per
//! batch).
//!
//! The queue is bounded in batches and in bytes. Appends beyond the batch limit are rejected.
//! Beyond the byte limit, writers are blocked, because producers with `acks=0` could otherwise fill
//! the memory unnoticed.
//!
//! When a log goes idle or is closed, it writes a marker that confirms that the last commit was
//! durable. Without it, recovery would mistake corruption in that commit for a torn write. The
//! marker is not fsynced, so a power loss soon afterwards may lose it. It is skipped if the disk is
//! full.
//!
//! On a full disk, or one with only the reserve left (see `disk_reserve`), the commit task writes
//! the batches that fit and retries the rest until there is space. Followers may already have
//! replicated a queued batch, and no other batch may get its offsets in the same leader epoch.
//! Meanwhile, appends and waits for durability fail. Any other error fails the log.
//!
//! Source: Chronik's group commit and its profiles (queue length, batches and bytes per commit,
//! maximum wait). Its two committers are merged into one here.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use host::{Mono, Work, is_disk_full};

use super::state::LogState;
use super::writer::LogWriter;
use super::{LogNotification, LogShared};
use crate::batch::RecordBatch;
use crate::config::{BrokerSettings, GroupCommitTrigger, WalProfile};
use crate::event::BrokerEvent;

/// The delay between attempts to write to a full disk.
const DISK_FULL_RETRY_DELAY: Duration = Duration::from_millis(50);

/// The disk space that a new segment file takes: one file system block.
const NEW_SEGMENT_BYTES: u64 = 4096;

/// How long a log must be idle before it writes a durability marker.
const IDLE_MARKER_DELAY: Duration = Duration::from_millis(100);

/// The queue, commit and fsync limits of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct GroupCommitLimits {
    /// The maximum number of queued batches.
    pub(crate) max_queued_batches: u64,
    /// The maximum number of batches per commit.
    pub(crate) max_commit_batches: u64,
    /// The maximum number of bytes per commit.
    pub(crate) max_commit_bytes: u64,
    /// How long the first queued batch waits for others. `None` except in `window` mode.
    pub(crate) linger: Option<Duration>,
    /// The number of written records that triggers an fsync, or 0 for no limit.
    pub(crate) fsync_after_records: u64,
    /// The maximum time that a written record waits for an fsync.
    pub(crate) max_fsync_delay: Option<Duration>,
}

/// Tracks records that are written but not yet fsynced.
#[derive(Debug, Default)]
pub(crate) struct UnsyncedRecords {
    count: u64,
    first_written_at: Option<Mono>,
}

impl GroupCommitLimits {
    /// Builds the commit profile from the broker's settings.
    pub(crate) fn from_settings(settings: &BrokerSettings) -> GroupCommitLimits {
        let (queue, batch, megabytes, wait) = match settings.wal_profile {
            WalProfile::Low => (2_500, 500, 5, 20),
            WalProfile::Medium => (10_000, 2_000, 15, 10),
            WalProfile::High => (50_000, 10_000, 50, 100),
            WalProfile::Ultra => (100_000, 20_000, 100, 100),
        };
        let queue = if settings.wal_queue == 0 { queue } else { settings.wal_queue };
        let wait = match settings.wal_wait {
            Duration::ZERO => Duration::from_millis(wait),
            wait => wait,
        };
        let window = settings.wal_commit == GroupCommitTrigger::Window;
        let flush_wait =
            (!settings.log_flush_interval.is_zero()).then_some(settings.log_flush_interval);
        GroupCommitLimits {
            max_queued_batches: queue,
            max_commit_batches: batch,
            max_commit_bytes: megabytes * 1_000_000,
            linger: window.then_some(wait),
            fsync_after_records: settings.log_flush_messages,
            max_fsync_delay: flush_wait,
        }
    }

    /// Whether appends must wait because the queue holds the bytes of two full commits.
    fn needs_backpressure(&self, state: &LogState) -> bool {
        state.queued_bytes >= 2 * self.max_commit_bytes
    }

    /// Whether the queue holds enough for a full commit.
    pub(crate) fn has_full_commit(&self, state: &LogState) -> bool {
        state.queued_batch_count as u64 >= self.max_commit_batches
            || state.queued_bytes >= self.max_commit_bytes
    }
}

/// The commit task's next action.
enum CommitTaskAction {
    CommitQueued,
    Truncate,
    RollSegment,
    /// Waits for a wake-up, or until the given timeout.
    Wait(Option<Duration>),
    Exit,
}

/// Commits until the log is closed or fails.
pub(crate) async fn run_commit_task(inner: Arc<LogShared>, mut writer: LogWriter) {
    while let Some(outcome) = inner.step_commit_task(&mut writer).await {
        if let Err(error) = outcome {
            inner.mark_failed(&error);
            break;
        }
        inner.queue_drain_notify.notify_waiters();
    }
    inner.queue_drain_notify.notify_waiters();
}

impl LogShared {
    fn next_commit_action(&self) -> CommitTaskAction {
        let state = self.lock_state();
        if state.pending_truncation.is_some() {
            return CommitTaskAction::Truncate;
        }
        if !state.roll_requests.is_empty() {
            return CommitTaskAction::RollSegment;
        }
        // A closed log does not wait for an operator to free disk space.
        if state.queued_batch_count == 0 || (state.closed && state.disk_full) {
            return if state.closed {
                CommitTaskAction::Exit
            } else {
                CommitTaskAction::Wait(None)
            };
        }
        let Some(wait) = self.commit_limits.linger else { return CommitTaskAction::CommitQueued };
        let waited = self.host.now().since(state.queued_since);
        match wait.checked_sub(waited) {
            Some(left)
                if !left.is_zero()
                    && !state.closed
                    && !self.commit_limits.has_full_commit(&state) =>
            {
                CommitTaskAction::Wait(Some(left))
            }
            _ => CommitTaskAction::CommitQueued,
        }
    }

    /// Performs the commit task's next action, or waits for work. Returns `None` when the task
    /// should exit.
    pub(crate) async fn step_commit_task(&self, writer: &mut LogWriter) -> Option<io::Result<()>> {
        let needs_marker = writer.needs_durability_marker() && !self.injected_bugs.rests_unmarked;
        match self.next_commit_action() {
            CommitTaskAction::Exit if self.unsynced.lock().count > 0 => {
                Some(self.run_deferred_fsync(writer).await)
            }
            CommitTaskAction::Exit if needs_marker => {
                Some(self.write_durability_marker(writer).await)
            }
            CommitTaskAction::Exit => None,
            CommitTaskAction::CommitQueued => Some(self.persist_queued_batches(writer).await),
            CommitTaskAction::Truncate => Some(self.run_truncation(writer).await),
            CommitTaskAction::RollSegment => Some(self.run_requested_roll(writer).await),
            CommitTaskAction::Wait(None) if self.time_until_fsync().is_some() => {
                let left = self.time_until_fsync().unwrap_or_default();
                match self.host.clock().timeout(left, self.commit_wakeup.notified()).await {
                    Some(()) => Some(Ok(())),
                    None => Some(self.run_deferred_fsync(writer).await),
                }
            }
            CommitTaskAction::Wait(None) if needs_marker => {
                match self
                    .host
                    .clock()
                    .timeout(IDLE_MARKER_DELAY, self.commit_wakeup.notified())
                    .await
                {
                    Some(()) => Some(Ok(())),
                    None => Some(self.write_durability_marker(writer).await),
                }
            }
            CommitTaskAction::Wait(None) => {
                assert!(
                    self.commit_limits.max_fsync_delay.is_none() || self.unsynced.lock().count == 0,
                    "a log with a deferred fsync sleeps only until it is due"
                );
                self.commit_wakeup.notified().await;
                Some(Ok(()))
            }
            CommitTaskAction::Wait(Some(left)) => {
                let _ = self.host.clock().timeout(left, self.commit_wakeup.notified()).await;
                Some(Ok(()))
            }
        }
    }

    /// Waits while the queue holds too many bytes. Returns early if the disk is full or the log has
    /// stopped, and the append then reports the error.
    pub(super) async fn wait_for_queue_room(&self) {
        loop {
            let drained = self.queue_drain_notify.notified();
            {
                let state = self.lock_state();
                let can_progress = !state.disk_full && state.append_error_kind().is_none();
                if !can_progress || !self.commit_limits.needs_backpressure(&state) {
                    return;
                }
            }
            drained.await;
        }
    }

    /// Marks the log as failed. Nothing more is written, and tasks that wait for durability get an
    /// error.
    pub(crate) fn mark_failed(&self, error: &io::Error) {
        let mut state = self.lock_state();
        state.failure = Some((error.kind(), error.to_string()));
        let waiters = std::mem::take(&mut state.durability_waiters);
        let cut = state.pending_truncation.take();
        state.roll_requests.clear();
        drop(state);
        (self.on_notification)(LogNotification::Failed(error.kind()));
        drop((waiters, cut));
    }

    /// Appends a marker that records how much of the segment is durable.
    pub(super) async fn write_durability_marker(&self, writer: &mut LogWriter) -> io::Result<()> {
        let end = self.lock_state().written_offset;
        match writer.append_durability_marker(end).await {
            Err(error) if is_disk_full(&error) => Ok(()),
            Err(error) => Err(error),
            Ok(()) => {
                self.audit_marker(writer);
                let mut state = self.lock_state();
                let segment = state.segments.last_mut().expect("a segment is open");
                segment.record_durability_marker(self.index_interval_bytes);
                Ok(())
            }
        }
    }

    /// Takes one commit's batches from the queue and persists them.
    async fn persist_queued_batches(&self, writer: &mut LogWriter) -> io::Result<()> {
        let guard = self.queue_lock.lock().await;
        let waiting = (self.lock_state().queued_batch_count as u64)
            .min(self.commit_limits.max_commit_batches);
        self.thread.run_job(Work { kind: "queue_drain", bytes: waiting }, || ()).await;
        let batches = self.lock_state().dequeue_write_group(
            self.commit_limits.max_commit_batches,
            self.commit_limits.max_commit_bytes,
        );
        drop(guard);
        if !self.persist_batches(writer, &batches).await? {
            self.wait_before_disk_full_retry().await;
        }
        Ok(())
    }

    /// Writes `batches` and fsyncs if due. If the disk is full, persists those that fit, requeues
    /// the others and returns false.
    pub(crate) async fn persist_batches(
        &self,
        writer: &mut LogWriter,
        batches: &[RecordBatch],
    ) -> io::Result<bool> {
        let (written, rest) = batches.split_at(self.write_batches(writer, batches).await?);
        self.lock_state().requeue(rest);
        if rest.is_empty() && std::mem::take(&mut self.lock_state().disk_full) {
            self.host.emit(BrokerEvent::LogRoom { place: self.partition_id.clone() });
        }
        self.finish_write(writer, written).await?;
        if !rest.is_empty() {
            self.mark_disk_full();
        }
        Ok(rest.is_empty())
    }

    /// Fsyncs the newly written `batches` if due, and reports them as durable.
    async fn finish_write(
        &self,
        writer: &mut LogWriter,
        batches: &[RecordBatch],
    ) -> io::Result<()> {
        let (Some(last), count) = (batches.last(), batches.len() as u64) else { return Ok(()) };
        let end = last.last_offset() + 1;
        if self.injected_bugs.acked_at_write {
            self.advance_durable(end);
        }
        let records = end - batches.first().map_or(end, RecordBatch::first_offset);
        let records = u64::try_from(records).unwrap_or(0);
        if self.record_write_and_check_fsync(records) {
            self.fsync(writer, count).await?;
        } else {
            if self.injected_bugs.marker_claims_unsynced
                && let Some(active) = &mut writer.active_segment
            {
                active.durable_bytes = active.file_len;
            }
            self.audit_deferred_fsync(records);
            self.host.emit(BrokerEvent::Unsynced { place: self.partition_id.clone(), end });
        }
        self.advance_durable(end);
        Ok(())
    }

    async fn fsync(&self, writer: &mut LogWriter, batches: u64) -> io::Result<()> {
        *self.unsynced.lock() = UnsyncedRecords::default();
        if batches != 1 || !self.injected_bugs.single_batch_not_synced {
            match writer.sync().await {
                Err(_) if self.injected_bugs.log_retries_fsync => writer.sync().await?,
                outcome => outcome?,
            }
        }
        self.audit_last_segment_synced();
        let partition_id = self.partition_id.clone();
        let end = self.lock_state().written_offset;
        self.host.emit(BrokerEvent::Synced { place: partition_id, end, batches });
        Ok(())
    }

    /// Performs a deferred fsync.
    async fn run_deferred_fsync(&self, writer: &mut LogWriter) -> io::Result<()> {
        self.fsync(writer, 0).await
    }

    /// Counts `records` newly written records and returns whether an fsync is due.
    fn record_write_and_check_fsync(&self, records: u64) -> bool {
        let GroupCommitLimits { fsync_after_records: flush, max_fsync_delay: flush_wait, .. } =
            self.commit_limits;
        if flush == 1 {
            return true;
        }
        let now = self.host.now();
        let mut unsynced = self.unsynced.lock();
        unsynced.count += if self.injected_bugs.flush_counts_writes { 1 } else { records };
        unsynced.first_written_at.take_if(|_| self.injected_bugs.flush_timer_restarts);
        let since = *unsynced.first_written_at.get_or_insert(now);
        (flush > 0 && unsynced.count >= flush) || flush_wait.is_some_and(|w| now.since(since) >= w)
    }

    /// Returns the time until the next interval-based fsync, or `None` if none is pending.
    fn time_until_fsync(&self) -> Option<Duration> {
        if self.injected_bugs.idle_log_never_flushed {
            return None;
        }
        let interval = self.commit_limits.max_fsync_delay?;
        let since = self.unsynced.lock().first_written_at?;
        Some(interval.saturating_sub(self.host.now().since(since)))
    }

    fn advance_durable(&self, end: i64) {
        let mut state = self.lock_state();
        let before = state.durable_offset;
        state.advance_durable(end);
        let durable = state.durable_offset;
        drop(state);
        if durable > before {
            (self.on_notification)(LogNotification::DurableBefore(durable));
        }
    }

    /// Writes `batches`, rolling segments as needed. Returns how many fit on the disk.
    async fn write_batches(
        &self,
        writer: &mut LogWriter,
        batches: &[RecordBatch],
    ) -> io::Result<usize> {
        let mut written = 0;
        // The number of batches per write. After a failure it restarts at one and doubles.
        let mut limit = if self.lock_state().disk_full { 1 } else { batches.len() };
        while written < batches.len() {
            let next = &batches[written..batches.len().min(written + limit)];
            match self.roll_or_append(writer, next).await {
                Ok(0) => {}
                Ok(count) => {
                    written += count;
                    limit = batches.len().min(limit * 2);
                }
                Err(error) if is_disk_full(&error) && next.len() > 1 => limit = 1,
                Err(error) if is_disk_full(&error) => break,
                Err(error) => return Err(error),
            }
        }
        Ok(written)
    }

    /// Rolls the segment if the first of `batches` starts a new one. Otherwise appends those that
    /// belong to the active segment. Returns the number of batches written.
    async fn roll_or_append(
        &self,
        writer: &mut LogWriter,
        batches: &[RecordBatch],
    ) -> io::Result<usize> {
        let roll = self.lock_state().pending_rolls.front().map(|(base, _)| *base);
        let count =
            roll.map_or(batches.len(), |base| batches.partition_point(|b| b.first_offset() < base));
        let bytes = match count {
            0 => NEW_SEGMENT_BYTES,
            _ => batches[..count].iter().map(RecordBatch::len).sum(),
        };
        let _permit = match self.disk_reserve.get() {
            Some(reserve) => {
                Some(reserve.admit_log_write(bytes).await.ok_or(io::ErrorKind::StorageFull)?)
            }
            None => None,
        };
        if count == 0 {
            return self.roll_segment(writer, batches[0].first_offset()).await.map(|()| 0);
        }
        let markers = writer.append(&batches[..count]).await?;
        self.audit_marker(writer);
        Ok(self.index_written_batches(&batches[..count], &markers))
    }

    /// Records that the queued batches do not fit, and fails the tasks that wait for them.
    fn mark_disk_full(&self) {
        if let Some(reserve) = self.disk_reserve.get() {
            reserve.record_full_log();
        }
        let mut state = self.lock_state();
        if std::mem::replace(&mut state.disk_full, true) {
            return;
        }
        let waiters = std::mem::take(&mut state.durability_waiters);
        drop(state);
        self.host.emit(BrokerEvent::LogFull { place: self.partition_id.clone() });
        (self.on_notification)(LogNotification::DiskFull);
        self.queue_drain_notify.notify_waiters();
        drop(waiters);
    }

    /// Sleeps before the next write to a full disk. Returns false immediately if the log is closed
    /// or has a truncation pending.
    pub(super) async fn wait_before_disk_full_retry(&self) -> bool {
        {
            let state = self.lock_state();
            if state.closed || state.pending_truncation.is_some() {
                return false;
            }
        }
        self.host.clock().sleep(DISK_FULL_RETRY_DELAY).await;
        true
    }

    /// Closes the active segment and starts a new one at `base`.
    async fn roll_segment(&self, writer: &mut LogWriter, base: i64) -> io::Result<()> {
        if writer.active_segment.is_some() {
            let (from, index) = {
                let state = self.lock_state();
                let active =
                    state.segments.last().expect("the active segment is in the segment list");
                let (_, producers) =
                    state.pending_rolls.front().expect("a segment roll is pending");
                let epochs = state.epochs.starting_in_range(active.base_offset, active.end_offset);
                (active.base_offset, active.encode_index(epochs, producers))
            };
            writer.close_segment(from, index).await?;
            self.audit_last_segment_synced();
        }
        let segment = writer.create_segment(base).await?;
        let mut state = self.lock_state();
        state.segments.push(segment);
        state.pending_rolls.pop_front();
        Ok(())
    }

    /// Updates the index after a write and returns the number of batches. `markers` holds the
    /// indices of the batches that a marker precedes.
    fn index_written_batches(&self, batches: &[RecordBatch], markers: &[usize]) -> usize {
        let mut state = self.lock_state();
        let mut markers = markers.iter().peekable();
        let segment = state.segments.last_mut().expect("a segment is open");
        for (i, batch) in batches.iter().enumerate() {
            if markers.next_if_eq(&&i).is_some() {
                segment.record_durability_marker(self.index_interval_bytes);
            }
            segment.add_batch(batch);
        }
        let end = segment.end_offset;
        state.written_offset = end;
        state.trim_cache();
        self.unlock_and_evict(state);
        batches.len()
    }
}
