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

use super::epochs::Epochs;
use super::frame::FRAME_LEN;
use super::policy::{ClosedSegment, Policy};
use super::producers::Producers;
use super::recent::{CacheBudget, CacheUsage};
use super::segment::Segment;
use super::start::Start;
use super::truncate::Truncation;
use crate::batch::Batch;

/// The maximum bytes of recent batches cached per log, within the broker's budget. Unwritten
/// batches are always kept.
const MAX_CACHED_BYTES: u64 = 8 << 20;
/// The granularity of the log's memory reservation, in bytes.
const RESERVATION_STEP: u64 = 256 << 10;
/// The approximate memory overhead of a cached batch, for its header and two slices.
const BATCH_OVERHEAD: u64 = 192;
/// Batches shorter than this are copied, so that they do not keep their request's buffer in memory.
const COPY_THRESHOLD: u64 = 2 << 10;

/// The in-memory state of a log.
#[derive(Default)]
pub(crate) struct State {
    /// The retention and segment policy.
    pub(crate) policy: Policy,
    /// The log start offset.
    pub(crate) start: i64,
    /// The base offset of the first segment.
    pub(crate) base: i64,
    /// The log end offset: one past the last record.
    pub(crate) end: i64,
    /// The offset after the last record written to the file.
    pub(crate) written: i64,
    /// The offset after the last durable record.
    pub(crate) durable: i64,
    /// The most recent batches, contiguous up to `end`.
    pub(crate) recent: VecDeque<Batch>,
    recent_bytes: u64,
    /// The number of batches at the back of `recent` that are queued for the commit task.
    pub(crate) queued: usize,
    /// The total size of the queued batches.
    pub(crate) queued_bytes: u64,
    /// The time at which the first queued batch was appended.
    pub(crate) queued_since: Mono,
    pub(crate) epochs: Epochs,
    pub(crate) producers: Producers,
    pub(crate) segments: Vec<Segment>,
    /// Pending segment rolls, each with the new base offset and the encoded producer state before
    /// it.
    pub(crate) rolls: VecDeque<(i64, Vec<u8>)>,
    /// The length that the last segment will have once all queued batches are written.
    pub(crate) projected_len: u64,
    /// Incremented when a truncation starts and again when it ends, so it is odd during one.
    pub(crate) truncation_seq: u64,
    pub(crate) pending_truncation: Option<Truncation>,
    /// Whether the disk is full.
    pub(crate) disk_full: bool,
    /// The error of the write or fsync that failed the log.
    pub(crate) failed: Option<(ErrorKind, String)>,
    pub(crate) closed: bool,
    /// Tasks that wait for an offset to become durable.
    pub(crate) waiters: Vec<(i64, oneshot::Sender<()>)>,
    reservation: Option<Reservation>,
    /// This log's usage of the broker's batch cache budget, and whether that budget is exceeded.
    cache_usage: Option<CacheUsage>,
    over_budget: bool,
}

impl State {
    /// Creates the state of a recovered log, whose records are all on disk.
    pub(crate) fn new(
        start: Start,
        segments: Vec<Segment>,
        epochs: Epochs,
        producers: Producers,
    ) -> State {
        let end = segments.last().map_or(start.base, |s| s.end);
        State {
            start: start.first,
            base: start.base,
            end,
            written: end,
            durable: end,
            queued_since: Mono::NEVER,
            epochs,
            producers,
            projected_len: segments.last().map_or(u64::MAX, |s| s.bytes),
            segments,
            ..State::default()
        }
    }

    /// Attaches the reservation through which cached batches count towards the host's memory.
    pub(crate) fn with_reservation(self, reservation: Option<Reservation>) -> State {
        State { reservation, ..self }
    }

    /// Attaches the log to the broker's batch cache budget.
    pub(crate) fn set_cache_usage(&mut self, usage: CacheUsage) {
        self.cache_usage = Some(usage);
    }

    /// Returns the batch cache budget if this log pushed it over its limit, and clears the flag.
    /// Call once after each change.
    pub(crate) fn take_exceeded_budget(&mut self) -> Option<CacheBudget> {
        let over_budget = std::mem::take(&mut self.over_budget);
        self.cache_usage.as_ref().filter(|_| over_budget).map(|share| share.budget().clone())
    }

    /// The offset of the first cached batch.
    pub(crate) fn recent_from(&self) -> i64 {
        self.recent.front().map_or(self.end, Batch::first)
    }

    /// Returns the error kind for new appends if the log has failed or is closed.
    pub(crate) fn stop_reason(&self) -> Option<ErrorKind> {
        let closed = self.closed.then_some(ErrorKind::BrokenPipe);
        self.failed.as_ref().map(|(kind, _)| *kind).or(closed)
    }

    /// Queues a batch that starts at the log end offset. The caller has checked its leader epoch.
    pub(crate) fn push(&mut self, batch: &Batch, now: impl FnOnce() -> Mono) {
        assert_eq!(batch.first(), self.end, "a batch must start at the log end offset");
        let known = self.epochs.assign(batch.header().leader_epoch, batch.first());
        assert!(
            known,
            "a batch with leader epoch {} follows epoch {}",
            batch.header().leader_epoch,
            self.epochs.last()
        );
        // A marker may precede each batch.
        let bytes = batch.len() + FRAME_LEN as u64;
        if self.projected_len.saturating_add(bytes) > self.policy.segment_bytes
            && self.projected_len > FRAME_LEN as u64
        {
            self.rolls.push_back((batch.first(), self.producers.encode()));
            self.projected_len = FRAME_LEN as u64;
        }
        self.projected_len += bytes;
        if self.queued == 0 {
            self.queued_since = now();
        }
        self.queued += 1;
        self.queued_bytes += batch.len();
        self.end = batch.last() + 1;
        self.recent_bytes += batch.len();
        let short = batch.len() < COPY_THRESHOLD;
        self.recent.push_back(if short { batch.detached() } else { batch.clone() });
        self.trim_cache();
    }

    /// Dequeues the next commit's batches: up to `max_batches` and `max_bytes`, but at least one.
    pub(crate) fn take(&mut self, max_batches: u64, max_bytes: u64) -> Vec<Batch> {
        let first = self.recent.len() - self.queued;
        let mut taken = Vec::new();
        let mut bytes = 0;
        for batch in self.recent.range(first..) {
            if !taken.is_empty()
                && (taken.len() as u64 >= max_batches || bytes + batch.len() > max_bytes)
            {
                break;
            }
            bytes += batch.len();
            taken.push(batch.clone());
        }
        self.queued -= taken.len();
        self.queued_bytes -= bytes;
        taken
    }

    /// Requeues batches that were dequeued but not written.
    pub(crate) fn requeue(&mut self, batches: &[Batch]) {
        self.queued += batches.len();
        self.queued_bytes += batches.iter().map(Batch::len).sum::<u64>();
    }

    /// Evicts old written batches down to the per-log cache limit.
    pub(crate) fn trim_cache(&mut self) {
        self.evict_down_to(MAX_CACHED_BYTES);
        self.update_memory_usage();
    }

    /// Evicts `bytes` bytes of written batches, or as many as there are.
    pub(crate) fn evict(&mut self, bytes: u64) {
        self.evict_down_to(self.recent_bytes.saturating_sub(bytes));
        self.update_memory_usage();
    }

    fn evict_down_to(&mut self, bytes: u64) {
        while self.recent_bytes > bytes
            && let Some(oldest) = self.recent.front()
            && oldest.last() < self.written
        {
            self.recent_bytes -= oldest.len();
            self.recent.pop_front();
        }
    }

    fn update_memory_usage(&mut self) {
        let wanted = self.recent_bytes.next_multiple_of(RESERVATION_STEP);
        if self.reservation.as_mut().is_some_and(|claim| claim.set(wanted).is_err()) {
            // Out of memory. Evict all written batches, which can be read from disk.
            self.evict_down_to(0);
        }
        let held = self.recent_bytes + BATCH_OVERHEAD * self.recent.len() as u64;
        self.over_budget |= self.cache_usage.as_mut().is_some_and(|share| share.set(held));
    }

    /// Drops the cached batches that contain `end` or later offsets. If `end` is inside a batch,
    /// the log then ends before `end`.
    pub(crate) fn truncate_cache(&mut self, end: i64) {
        self.truncation_seq += 1;
        while let Some(last) = self.recent.back()
            && last.last() >= end
        {
            self.recent_bytes -= last.len();
            if self.queued > 0 {
                self.queued -= 1;
                self.queued_bytes -= last.len();
            }
            self.recent.pop_back();
        }
        self.end = self.recent.back().map_or(self.end.min(end), |last| last.last() + 1);
    }

    /// Whether a truncation is in progress. Files may then be shorter than the index indicates.
    pub(crate) fn is_truncating(&self) -> bool {
        self.truncation_seq % 2 == 1
    }

    /// Updates all state that depends on the log end offset. Call after files and index are
    /// truncated and all batches are written.
    pub(crate) fn finish_truncation(&mut self, end: i64) {
        assert!(
            self.recent.back().is_none_or(|last| last.last() + 1 == end),
            "cached batches must end at offset {end}"
        );
        (self.end, self.written, self.durable) = (end, end, self.durable.min(end));
        self.epochs.truncate_from_end(end);
        self.rolls.clear();
        self.projected_len = self.segments.last().map_or(u64::MAX, |s| s.bytes);
        self.waiters.retain(|(wanted, _)| *wanted <= end);
        self.truncation_seq += 1;
        self.update_memory_usage();
    }

    /// Whether advancing the log start offset to `first` would delete anything. That can be
    /// records, or a segment that was still active when its last record was deleted.
    pub(crate) fn has_data_to_delete(&self, first: i64) -> bool {
        first > self.start || self.segments.get(1).is_some_and(|next| next.base <= self.start)
    }

    /// Sets the log start offset and the first segment's base offset. Both are already on disk.
    pub(crate) fn set_start(&mut self, start: i64, base: i64) {
        (self.start, self.base) = (start, base);
        self.segments.retain(|segment| segment.base >= base);
        self.epochs.truncate_from_start(base);
        while let Some(oldest) = self.recent.front().filter(|oldest| oldest.last() < base) {
            self.recent_bytes -= oldest.len();
            self.recent.pop_front();
        }
        self.update_memory_usage();
    }

    /// Whether a reset to `base` would discard only records before `base`.
    pub(crate) fn can_reset_to(&self, base: i64) -> bool {
        base >= self.end || self.end == self.base
    }

    /// Resets the state to an empty log that starts at `base`.
    pub(crate) fn reset(&mut self, base: i64) {
        (self.start, self.base) = (base, base);
        (self.segments, self.epochs) = (Vec::new(), Epochs::default());
        self.finish_truncation(base);
        self.advance_durable(base);
    }

    /// Returns the closed segments and the total size of all segments in bytes.
    pub(crate) fn closed_segments(&self) -> (Vec<ClosedSegment>, u64) {
        let closed = self.segments.split_last().map_or(&[][..], |(_, closed)| closed);
        let one =
            |s: &Segment| ClosedSegment { base: s.base, end: s.end, bytes: s.bytes, salt: s.salt };
        (closed.iter().map(one).collect(), self.segments.iter().map(|s| s.bytes).sum())
    }

    /// Advances the durable offset to `end` and wakes the waiters that it satisfies.
    pub(crate) fn advance_durable(&mut self, end: i64) {
        self.durable = self.durable.max(end.min(self.end));
        let durable = self.durable;
        for (_, waiter) in self.waiters.extract_if(.., |(wanted, _)| *wanted <= durable) {
            let _ = waiter.send(());
        }
    }
}
