//! The in-memory state of a log: its offsets, its index, and its recent batches, of which the
//! newest form the write queue. Appends update this state and return, and the commit task writes to
//! disk later. One lock guards all of it and is never held across an await.
//!
//! A segment's end is fixed when its last batch is queued, because its index needs the producer
//! state at that offset, which is available only then.

use std::collections::VecDeque;
use std::io::ErrorKind;

use host::{Mono, Reservation};
use tokio::sync::oneshot;

use super::epochs::LeaderEpochCache;
use super::frame::HEADER_OR_MARKER_LEN;
use super::policy::{ClosedSegment, LogRetentionPolicy};
use super::producers::ProducerTable;
use super::recent::{CacheBudget, LogCacheUsage};
use super::segment::Segment;
use super::start::LogStartCheckpoint;
use super::truncate::TruncationRequest;
use crate::batch::RecordBatch;

/// The maximum bytes of recent batches cached per log, within the broker's budget. Unwritten
/// batches are always kept.
const MAX_CACHED_BYTES_PER_LOG: u64 = 8 << 20;
/// The granularity of the log's memory reservation, in bytes.
const RESERVATION_STEP_BYTES: u64 = 256 << 10;
/// The approximate memory overhead of a cached batch, for its header and two slices.
const CACHED_BATCH_OVERHEAD: u64 = 192;
/// Batches shorter than this are copied, so that they do not keep their request's buffer in memory.
const BATCH_COPY_THRESHOLD: u64 = 2 << 10;

/// The in-memory state of a log.
#[derive(Default)]
pub(crate) struct LogState {
    /// The retention and segment policy.
    pub(crate) policy: LogRetentionPolicy,
    /// The log start offset.
    pub(crate) start_offset: i64,
    /// The base offset of the first segment.
    pub(crate) first_segment_base: i64,
    /// The log end offset: one past the last record.
    pub(crate) end_offset: i64,
    /// The offset after the last record written to the file.
    pub(crate) written_offset: i64,
    /// The offset after the last durable record.
    pub(crate) durable_offset: i64,
    /// The most recent batches, contiguous up to `end_offset`.
    pub(crate) cached_batches: VecDeque<RecordBatch>,
    cached_bytes: u64,
    /// The number of batches at the back of `cached_batches` that are queued for the commit task.
    pub(crate) queued_batch_count: usize,
    /// The total size of the queued batches.
    pub(crate) queued_bytes: u64,
    /// The time at which the first queued batch was appended.
    pub(crate) queued_since: Mono,
    pub(crate) epochs: LeaderEpochCache,
    pub(crate) producers: ProducerTable,
    pub(crate) segments: Vec<Segment>,
    /// Pending segment rolls, each with the new base offset and the encoded producer state before
    /// it.
    pub(crate) pending_rolls: VecDeque<(i64, Vec<u8>)>,
    /// The length that the last segment will have once all queued batches are written.
    pub(crate) projected_segment_len: u64,
    /// The time of this boot's first append to the last segment under a policy with `roll_after`.
    segment_started_at: Option<Mono>,
    /// Incremented when a truncation starts and again when it ends, so it is odd during one.
    pub(crate) truncation_seq: u64,
    pub(crate) pending_truncation: Option<TruncationRequest>,
    /// Requests to close the active segment if all its records are before the given offset.
    /// Dropping the sender completes a request.
    pub(crate) roll_requests: Vec<(i64, oneshot::Sender<()>)>,
    /// Whether the disk is full.
    pub(crate) disk_full: bool,
    /// The error of the write or fsync that failed the log.
    pub(crate) failure: Option<(ErrorKind, String)>,
    pub(crate) closed: bool,
    /// Tasks that wait for an offset to become durable.
    pub(crate) durability_waiters: Vec<(i64, oneshot::Sender<()>)>,
    memory_reservation: Option<Reservation>,
    /// This log's usage of the broker's batch cache budget.
    cache_usage: Option<LogCacheUsage>,
    /// Whether this log has pushed the broker's batch cache budget over its limit.
    cache_over_budget: bool,
}

impl LogState {
    /// Creates the state of a recovered log, whose records are all on disk.
    pub(crate) fn new(
        start: LogStartCheckpoint,
        segments: Vec<Segment>,
        epochs: LeaderEpochCache,
        producers: ProducerTable,
    ) -> LogState {
        let end_offset = segments.last().map_or(start.first_segment_base, |s| s.end_offset);
        LogState {
            start_offset: start.start_offset,
            first_segment_base: start.first_segment_base,
            end_offset,
            written_offset: end_offset,
            durable_offset: end_offset,
            queued_since: Mono::NEVER,
            epochs,
            producers,
            projected_segment_len: segments.last().map_or(u64::MAX, |s| s.file_len),
            segments,
            ..LogState::default()
        }
    }

    /// Attaches the reservation through which cached batches count towards the host's memory.
    pub(crate) fn with_memory_reservation(
        self,
        memory_reservation: Option<Reservation>,
    ) -> LogState {
        LogState { memory_reservation, ..self }
    }

    /// Attaches the log to the broker's batch cache budget.
    pub(crate) fn set_cache_usage(&mut self, usage: LogCacheUsage) {
        self.cache_usage = Some(usage);
    }

    /// Returns the batch cache budget if this log pushed it over its limit, and clears the flag.
    /// Call once after each change.
    pub(crate) fn take_overfull_cache_budget(&mut self) -> Option<CacheBudget> {
        let over_budget = std::mem::take(&mut self.cache_over_budget);
        self.cache_usage.as_ref().filter(|_| over_budget).map(|share| share.budget().clone())
    }

    /// The offset of the first cached batch.
    pub(crate) fn first_cached_offset(&self) -> i64 {
        self.cached_batches.front().map_or(self.end_offset, RecordBatch::first_offset)
    }

    /// Returns the error kind for new appends if the log has failed or is closed.
    pub(crate) fn append_error_kind(&self) -> Option<ErrorKind> {
        let closed = self.closed.then_some(ErrorKind::BrokenPipe);
        self.failure.as_ref().map(|(kind, _)| *kind).or(closed)
    }

    /// Queues a batch that starts at the log end offset. The caller has checked its leader epoch.
    pub(crate) fn enqueue_batch(&mut self, batch: &RecordBatch, now: impl Fn() -> Mono) {
        assert_eq!(
            batch.first_offset(),
            self.end_offset,
            "a batch must start at the log end offset"
        );
        let known = self.epochs.assign(batch.header().leader_epoch, batch.first_offset());
        assert!(
            known,
            "a batch with leader epoch {} follows epoch {}",
            batch.header().leader_epoch,
            self.epochs.latest_epoch()
        );
        // A marker may precede each batch.
        let bytes = batch.len() + HEADER_OR_MARKER_LEN as u64;
        let is_full = self.projected_segment_len.saturating_add(bytes) > self.policy.segment_bytes;
        let is_due = self.policy.roll_after.is_some_and(|limit| {
            let now = now();
            now.since(*self.segment_started_at.get_or_insert(now)) >= limit
        });
        if (is_full || is_due)
            && self.projected_segment_len > HEADER_OR_MARKER_LEN as u64
            // An empty segment may hold markers.
            && self.segments.last().is_none_or(|last| last.base_offset != batch.first_offset())
        {
            self.pending_rolls.push_back((batch.first_offset(), self.producers.encode()));
            self.projected_segment_len = HEADER_OR_MARKER_LEN as u64;
            self.segment_started_at = self.policy.roll_after.map(|_| now());
        }
        self.projected_segment_len += bytes;
        if self.queued_batch_count == 0 {
            self.queued_since = now();
        }
        self.queued_batch_count += 1;
        self.queued_bytes += batch.len();
        self.end_offset = batch.last_offset() + 1;
        self.cached_bytes += batch.len();
        let short = batch.len() < BATCH_COPY_THRESHOLD;
        self.cached_batches.push_back(if short { batch.deep_copy() } else { batch.clone() });
        self.trim_cache();
    }

    /// Dequeues the next commit's batches: up to `max_batches` and `max_bytes`, but at least one.
    pub(crate) fn dequeue_write_group(
        &mut self,
        max_batches: u64,
        max_bytes: u64,
    ) -> Vec<RecordBatch> {
        let first = self.cached_batches.len() - self.queued_batch_count;
        let mut taken = Vec::new();
        let mut bytes = 0;
        for batch in self.cached_batches.range(first..) {
            if !taken.is_empty()
                && (taken.len() as u64 >= max_batches || bytes + batch.len() > max_bytes)
            {
                break;
            }
            bytes += batch.len();
            taken.push(batch.clone());
        }
        self.queued_batch_count -= taken.len();
        self.queued_bytes -= bytes;
        taken
    }

    /// Requeues batches that were dequeued but not written.
    pub(crate) fn requeue(&mut self, batches: &[RecordBatch]) {
        self.queued_batch_count += batches.len();
        self.queued_bytes += batches.iter().map(RecordBatch::len).sum::<u64>();
    }

    /// Evicts old written batches down to the per-log cache limit.
    pub(crate) fn trim_cache(&mut self) {
        self.evict_down_to(MAX_CACHED_BYTES_PER_LOG);
        self.update_memory_usage();
    }

    /// Evicts `bytes` bytes of written batches, or as many as there are.
    pub(crate) fn evict_cached_bytes(&mut self, bytes: u64) {
        self.evict_down_to(self.cached_bytes.saturating_sub(bytes));
        self.update_memory_usage();
    }

    fn evict_down_to(&mut self, bytes: u64) {
        while self.cached_bytes > bytes
            && let Some(oldest) = self.cached_batches.front()
            && oldest.last_offset() < self.written_offset
        {
            self.cached_bytes -= oldest.len();
            self.cached_batches.pop_front();
        }
    }

    fn update_memory_usage(&mut self) {
        let wanted = self.cached_bytes.next_multiple_of(RESERVATION_STEP_BYTES);
        if self.memory_reservation.as_mut().is_some_and(|claim| claim.resize(wanted).is_err()) {
            // Out of memory. Evict all written batches, which can be read from disk.
            self.evict_down_to(0);
        }
        let held = self.cached_bytes + CACHED_BATCH_OVERHEAD * self.cached_batches.len() as u64;
        self.cache_over_budget |=
            self.cache_usage.as_mut().is_some_and(|share| share.set_cached_bytes(held));
    }

    /// Drops the cached batches that contain `end` or later offsets. If `end` is inside a batch,
    /// the log then ends before `end`.
    pub(crate) fn truncate_cache(&mut self, end: i64) {
        self.truncation_seq += 1;
        while let Some(last) = self.cached_batches.back()
            && last.last_offset() >= end
        {
            self.cached_bytes -= last.len();
            if self.queued_batch_count > 0 {
                self.queued_batch_count -= 1;
                self.queued_bytes -= last.len();
            }
            self.cached_batches.pop_back();
        }
        self.end_offset = self
            .cached_batches
            .back()
            .map_or(self.end_offset.min(end), |last| last.last_offset() + 1);
    }

    /// Whether a truncation is in progress. Files may then be shorter than the index indicates.
    pub(crate) fn is_truncating(&self) -> bool {
        self.truncation_seq % 2 == 1
    }

    /// Updates all state that depends on the log end offset. Call after files and index are
    /// truncated and all batches are written.
    pub(crate) fn finish_truncation(&mut self, end: i64) {
        assert!(
            self.cached_batches.back().is_none_or(|last| last.last_offset() + 1 == end),
            "cached batches must end at offset {end}"
        );
        (self.end_offset, self.written_offset, self.durable_offset) =
            (end, end, self.durable_offset.min(end));
        self.epochs.truncate_from_end(end);
        self.pending_rolls.clear();
        self.projected_segment_len = self.segments.last().map_or(u64::MAX, |s| s.file_len);
        self.durability_waiters.retain(|(wanted, _)| *wanted <= end);
        self.truncation_seq += 1;
        self.update_memory_usage();
    }

    /// Whether advancing the log start offset to `first` would delete anything. That can be
    /// records, or a segment that was still active when its last record was deleted.
    pub(crate) fn has_data_to_delete(&self, first: i64) -> bool {
        first > self.start_offset
            || self.segments.get(1).is_some_and(|next| next.base_offset <= self.start_offset)
    }

    /// Sets the log start offset and the first segment's base offset. Both are already on disk.
    pub(crate) fn set_start_offsets(&mut self, start: i64, base: i64) {
        (self.start_offset, self.first_segment_base) = (start, base);
        self.segments.retain(|segment| segment.base_offset >= base);
        self.epochs.truncate_from_start(base);
        while let Some(oldest) =
            self.cached_batches.front().filter(|oldest| oldest.last_offset() < base)
        {
            self.cached_bytes -= oldest.len();
            self.cached_batches.pop_front();
        }
        self.update_memory_usage();
    }

    /// Whether a reset to `base` would discard only records before `base`.
    pub(crate) fn can_reset_to(&self, base: i64) -> bool {
        base >= self.end_offset || self.end_offset == self.first_segment_base
    }

    /// Resets the state to an empty log that starts at `base`.
    pub(crate) fn reset(&mut self, base: i64) {
        (self.start_offset, self.first_segment_base) = (base, base);
        (self.segments, self.epochs) = (Vec::new(), LeaderEpochCache::default());
        self.finish_truncation(base);
        self.advance_durable(base);
    }

    /// Returns the closed segments and the total size of all segments in bytes.
    pub(crate) fn closed_segments(&self) -> (Vec<ClosedSegment>, u64) {
        let closed = self.segments.split_last().map_or(&[][..], |(_, closed)| closed);
        let one = |s: &Segment| ClosedSegment {
            base_offset: s.base_offset,
            end_offset: s.end_offset,
            file_len: s.file_len,
            salt: s.salt,
        };
        (closed.iter().map(one).collect(), self.segments.iter().map(|s| s.file_len).sum())
    }

    /// Returns the active segment as it would be if closed now, or `None` if it has no records.
    pub(crate) fn active_segment_as_closed(&self) -> Option<ClosedSegment> {
        let active = self.segments.last().filter(|s| s.end_offset > s.base_offset)?;
        Some(ClosedSegment {
            base_offset: active.base_offset,
            end_offset: active.end_offset,
            file_len: active.file_len,
            // Each append makes it a different segment, whose age starts at zero.
            salt: active.salt ^ active.end_offset as u32,
        })
    }

    /// Whether the active segment has records, and all of them are durable and before `offset`.
    pub(crate) fn active_segment_ends_before(&self, offset: i64) -> bool {
        let limit = offset.min(self.durable_offset);
        self.active_segment_as_closed().is_some_and(|active| active.end_offset <= limit)
    }

    /// Adds an empty segment at the written offset, ahead of any queued batches.
    pub(crate) fn push_empty_segment(&mut self, segment: Segment) {
        self.pending_rolls.retain(|(base, _)| *base != segment.base_offset);
        if self.pending_rolls.is_empty() {
            let markers = (self.queued_batch_count * HEADER_OR_MARKER_LEN) as u64;
            self.projected_segment_len = segment.file_len + markers + self.queued_bytes;
            self.segment_started_at = None;
        }
        self.segments.push(segment);
    }

    /// Advances the durable offset to `end` and wakes the waiters that it satisfies.
    pub(crate) fn advance_durable(&mut self, end: i64) {
        self.durable_offset = self.durable_offset.max(end.min(self.end_offset));
        let durable = self.durable_offset;
        for (_, waiter) in self.durability_waiters.extract_if(.., |(wanted, _)| *wanted <= durable)
        {
            let _ = waiter.send(());
        }
    }
}
