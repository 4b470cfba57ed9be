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

use super::cut::Cut;
use super::epochs::Epochs;
use super::frame::FRAME;
use super::policy::{Closed, Policy};
use super::producers::Producers;
use super::recent::{Recent, Share};
use super::segment::Segment;
use super::start::Start;
use crate::batch::Batch;

/// The maximum bytes of recent batches cached per log, within the broker's budget. Unwritten
/// batches are always kept.
const RECENT: u64 = 8 << 20;
/// The granularity of the log's memory reservation, in bytes.
const CLAIMED: u64 = 256 << 10;
/// The approximate memory overhead of a cached batch, for its header and two slices.
const BESIDE: u64 = 192;
/// Batches shorter than this are copied, so that they do not keep their request's buffer in memory.
const DETACHED: u64 = 2 << 10;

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
    pub(crate) waiting: usize,
    /// The total size of the queued batches.
    pub(crate) waiting_bytes: u64,
    /// The time at which the first queued batch was appended.
    pub(crate) waiting_since: Mono,
    pub(crate) epochs: Epochs,
    pub(crate) producers: Producers,
    pub(crate) segments: Vec<Segment>,
    /// Pending segment rolls, each with the new base offset and the encoded producer state before
    /// it.
    pub(crate) rolls: VecDeque<(i64, Vec<u8>)>,
    /// The length that the last segment will have once all queued batches are written.
    pub(crate) planned: u64,
    /// Incremented when a truncation starts and again when it ends, so it is odd during one.
    pub(crate) cuts: u64,
    pub(crate) cut: Option<Cut>,
    /// Whether the disk is full.
    pub(crate) no_room: bool,
    /// The error of the write or fsync that failed the log.
    pub(crate) failed: Option<(ErrorKind, String)>,
    pub(crate) closed: bool,
    /// Tasks that wait for an offset to become durable.
    pub(crate) waiters: Vec<(i64, oneshot::Sender<()>)>,
    claim: Option<Reservation>,
    /// This log's usage of the broker's batch cache budget, and whether that budget is exceeded.
    share: Option<Share>,
    crowded: bool,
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
            waiting_since: Mono::NEVER,
            epochs,
            producers,
            planned: segments.last().map_or(u64::MAX, |s| s.bytes),
            segments,
            ..State::default()
        }
    }

    /// Attaches the reservation through which cached batches count towards the host's memory.
    pub(crate) fn claimed(self, claim: Option<Reservation>) -> State {
        State { claim, ..self }
    }

    /// Attaches the log to the broker's batch cache budget.
    pub(crate) fn sharing(&mut self, share: Share) {
        self.share = Some(share);
    }

    /// Returns the batch cache budget if this log pushed it over its limit, and clears the flag.
    /// Call once after each change.
    pub(crate) fn crowds(&mut self) -> Option<Recent> {
        let crowded = std::mem::take(&mut self.crowded);
        self.share.as_ref().filter(|_| crowded).map(|share| share.budget().clone())
    }

    /// The offset of the first cached batch.
    pub(crate) fn recent_from(&self) -> i64 {
        self.recent.front().map_or(self.end, Batch::first)
    }

    /// Returns the error kind for new appends if the log has failed or is closed.
    pub(crate) fn refuses(&self) -> Option<ErrorKind> {
        let closed = self.closed.then_some(ErrorKind::BrokenPipe);
        self.failed.as_ref().map(|(kind, _)| *kind).or(closed)
    }

    /// Queues a batch that starts at the log end offset. The caller has checked its leader epoch.
    pub(crate) fn push(&mut self, batch: &Batch, now: impl FnOnce() -> Mono) {
        assert_eq!(batch.first(), self.end, "a batch must start at the log end offset");
        let known = self.epochs.note(batch.header().leader_epoch, batch.first());
        assert!(
            known,
            "a batch with leader epoch {} follows epoch {}",
            batch.header().leader_epoch,
            self.epochs.last()
        );
        // A marker may precede each batch.
        let bytes = batch.len() + FRAME as u64;
        if self.planned.saturating_add(bytes) > self.policy.segment && self.planned > FRAME as u64 {
            self.rolls.push_back((batch.first(), self.producers.encode()));
            self.planned = FRAME as u64;
        }
        self.planned += bytes;
        if self.waiting == 0 {
            self.waiting_since = now();
        }
        self.waiting += 1;
        self.waiting_bytes += batch.len();
        self.end = batch.last() + 1;
        self.recent_bytes += batch.len();
        let short = batch.len() < DETACHED;
        self.recent.push_back(if short { batch.detached() } else { batch.clone() });
        self.forget();
    }

    /// Dequeues the next commit's batches: up to `max_batches` and `max_bytes`, but at least one.
    pub(crate) fn take(&mut self, most: u64, most_bytes: u64) -> Vec<Batch> {
        let first = self.recent.len() - self.waiting;
        let mut taken = Vec::new();
        let mut bytes = 0;
        for batch in self.recent.range(first..) {
            if !taken.is_empty() && (taken.len() as u64 >= most || bytes + batch.len() > most_bytes)
            {
                break;
            }
            bytes += batch.len();
            taken.push(batch.clone());
        }
        self.waiting -= taken.len();
        self.waiting_bytes -= bytes;
        taken
    }

    /// Requeues batches that were dequeued but not written.
    pub(crate) fn give_back(&mut self, batches: &[Batch]) {
        self.waiting += batches.len();
        self.waiting_bytes += batches.iter().map(Batch::len).sum::<u64>();
    }

    /// Evicts old written batches down to the per-log cache limit.
    pub(crate) fn forget(&mut self) {
        self.forget_down_to(RECENT);
        self.account();
    }

    /// Evicts `bytes` bytes of written batches, or as many as there are.
    pub(crate) fn give_up(&mut self, bytes: u64) {
        self.forget_down_to(self.recent_bytes.saturating_sub(bytes));
        self.account();
    }

    fn forget_down_to(&mut self, bytes: u64) {
        while self.recent_bytes > bytes
            && let Some(oldest) = self.recent.front()
            && oldest.last() < self.written
        {
            self.recent_bytes -= oldest.len();
            self.recent.pop_front();
        }
    }

    fn account(&mut self) {
        let wanted = self.recent_bytes.next_multiple_of(CLAIMED);
        if self.claim.as_mut().is_some_and(|claim| claim.set(wanted).is_err()) {
            // Out of memory. Evict all written batches, which can be read from disk.
            self.forget_down_to(0);
        }
        let held = self.recent_bytes + BESIDE * self.recent.len() as u64;
        self.crowded |= self.share.as_mut().is_some_and(|share| share.set(held));
    }

    /// Drops the cached batches that contain `end` or later offsets. If `end` is inside a batch,
    /// the log then ends before `end`.
    pub(crate) fn cut_recent(&mut self, end: i64) {
        self.cuts += 1;
        while let Some(last) = self.recent.back()
            && last.last() >= end
        {
            self.recent_bytes -= last.len();
            if self.waiting > 0 {
                self.waiting -= 1;
                self.waiting_bytes -= last.len();
            }
            self.recent.pop_back();
        }
        self.end = self.recent.back().map_or(self.end.min(end), |last| last.last() + 1);
    }

    /// Whether a truncation is in progress. Files may then be shorter than the index indicates.
    pub(crate) fn is_cut(&self) -> bool {
        self.cuts % 2 == 1
    }

    /// Updates all state that depends on the log end offset. Call after files and index are
    /// truncated and all batches are written.
    pub(crate) fn settle(&mut self, end: i64) {
        assert!(
            self.recent.back().is_none_or(|last| last.last() + 1 == end),
            "cached batches must end at offset {end}"
        );
        (self.end, self.written, self.durable) = (end, end, self.durable.min(end));
        self.epochs.cut(end);
        self.rolls.clear();
        self.planned = self.segments.last().map_or(u64::MAX, |s| s.bytes);
        self.waiters.retain(|(wanted, _)| *wanted <= end);
        self.cuts += 1;
        self.account();
    }

    /// Whether advancing the log start offset to `first` would delete anything. That can be
    /// records, or a segment that was still active when its last record was deleted.
    pub(crate) fn may_begin_at(&self, first: i64) -> bool {
        first > self.start || self.segments.get(1).is_some_and(|next| next.base <= self.start)
    }

    /// Sets the log start offset and the first segment's base offset. Both are already on disk.
    pub(crate) fn begin(&mut self, start: i64, base: i64) {
        (self.start, self.base) = (start, base);
        self.segments.retain(|segment| segment.base >= base);
        self.epochs.begin(base);
        while let Some(oldest) = self.recent.front().filter(|oldest| oldest.last() < base) {
            self.recent_bytes -= oldest.len();
            self.recent.pop_front();
        }
        self.account();
    }

    /// Whether a reset to `base` would discard only records before `base`.
    pub(crate) fn may_begin_anew(&self, base: i64) -> bool {
        base >= self.end || self.end == self.base
    }

    /// Resets the state to an empty log that starts at `base`.
    pub(crate) fn empty(&mut self, base: i64) {
        (self.start, self.base) = (base, base);
        (self.segments, self.epochs) = (Vec::new(), Epochs::default());
        self.settle(base);
        self.became_durable(base);
    }

    /// Returns the closed segments and the total size of all segments in bytes.
    pub(crate) fn closed(&self) -> (Vec<Closed>, u64) {
        let closed = self.segments.split_last().map_or(&[][..], |(_, closed)| closed);
        let one = |s: &Segment| Closed { base: s.base, end: s.end, bytes: s.bytes, salt: s.salt };
        (closed.iter().map(one).collect(), self.segments.iter().map(|s| s.bytes).sum())
    }

    /// Advances the durable offset to `end` and wakes the waiters that it satisfies.
    pub(crate) fn became_durable(&mut self, end: i64) {
        self.durable = self.durable.max(end.min(self.end));
        let durable = self.durable;
        for (_, waiter) in self.waiters.extract_if(.., |(wanted, _)| *wanted <= durable) {
            let _ = waiter.send(());
        }
    }
}
