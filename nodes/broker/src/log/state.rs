//! What is known of a log in memory: its ends, its recent batches, the queue at their back, its index.
//! Appends change it and return; the committer follows. All of it lies behind one lock that nobody
//! holds while he waits.
//!
//! A segment's end is settled when its last batch enters the queue, because the producers at that
//! offset, which go into its index, are known only then.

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

/// Recent batches are kept up to so many bytes, if the broker has room for them; what is not written yet is
/// kept in any case.
const RECENT: u64 = 8 << 20;
/// Memory is claimed in steps of so many bytes.
const CLAIMED: u64 = 256 << 10;
/// What a batch takes beside its bytes, about: its header and two slices.
const BESIDE: u64 = 192;
/// A shorter batch is copied out of the request that brought it, which it would keep in memory.
const DETACHED: u64 = 2 << 10;

/// The memory of a log.
#[derive(Default)]
pub(crate) struct State {
    /// What holds for the log.
    pub(crate) policy: Policy,
    /// The first offset that counts.
    pub(crate) start: i64,
    /// The first offset that the files have.
    pub(crate) base: i64,
    /// The offset behind the last record.
    pub(crate) end: i64,
    /// The offset behind the last record that is in the file.
    pub(crate) written: i64,
    /// The offset behind the last record that is durable.
    pub(crate) durable: i64,
    /// The last batches, without a gap up to `end`.
    pub(crate) recent: VecDeque<Batch>,
    recent_bytes: u64,
    /// So many of them, at the back, wait for the committer.
    pub(crate) waiting: usize,
    /// And their bytes.
    pub(crate) waiting_bytes: u64,
    /// Since when the first of them waits.
    pub(crate) waiting_since: Mono,
    pub(crate) epochs: Epochs,
    pub(crate) producers: Producers,
    pub(crate) segments: Vec<Segment>,
    /// Segments that are to begin, and the producers before each.
    pub(crate) rolls: VecDeque<(i64, Vec<u8>)>,
    /// The length of the last segment, once all that waits is written.
    pub(crate) planned: u64,
    /// Goes up when a cut begins and when it is done.
    pub(crate) cuts: u64,
    pub(crate) cut: Option<Cut>,
    /// The disk is full.
    pub(crate) no_room: bool,
    /// A write or a sync failed.
    pub(crate) failed: Option<(ErrorKind, String)>,
    pub(crate) closed: bool,
    /// Who waits for an offset to be durable.
    pub(crate) waiters: Vec<(i64, oneshot::Sender<()>)>,
    claim: Option<Reservation>,
    /// What it holds of the broker's memory for recent batches, and whether that is full.
    share: Option<Share>,
    crowded: bool,
}

impl State {
    /// A log that is all in its files.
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

    /// Its memory is that of a host.
    pub(crate) fn claimed(self, claim: Option<Reservation>) -> State {
        State { claim, ..self }
    }

    /// It has a share of the broker's memory for recent batches.
    pub(crate) fn sharing(&mut self, share: Share) {
        self.share = Some(share);
    }

    /// The broker's memory for recent batches, if this log has filled it. To be asked once for each change.
    pub(crate) fn crowds(&mut self) -> Option<Recent> {
        let crowded = std::mem::take(&mut self.crowded);
        self.share.as_ref().filter(|_| crowded).map(|share| share.budget().clone())
    }

    /// The offset of the first batch that is in memory.
    pub(crate) fn recent_from(&self) -> i64 {
        self.recent.front().map_or(self.end, Batch::first)
    }

    /// Why nothing more is taken, if so.
    pub(crate) fn refuses(&self) -> Option<ErrorKind> {
        let closed = self.closed.then_some(ErrorKind::BrokenPipe);
        self.failed.as_ref().map(|(kind, _)| *kind).or(closed)
    }

    /// Puts a stamped batch, which begins at the end, into the queue. The epoch was checked.
    pub(crate) fn push(&mut self, batch: &Batch, now: impl FnOnce() -> Mono) {
        assert_eq!(batch.first(), self.end, "batches follow one another");
        let known = self.epochs.note(batch.header().leader_epoch, batch.first());
        assert!(
            known,
            "a batch of epoch {} after {}",
            batch.header().leader_epoch,
            self.epochs.last()
        );
        // A mark may come before each.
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

    /// Takes the batches that go into the next commit: so many, of so many bytes, but at least one.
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

    /// Those were taken and not written; they wait again.
    pub(crate) fn give_back(&mut self, batches: &[Batch]) {
        self.waiting += batches.len();
        self.waiting_bytes += batches.iter().map(Batch::len).sum::<u64>();
    }

    /// Drops old batches that are in the file.
    pub(crate) fn forget(&mut self) {
        self.forget_down_to(RECENT);
        self.account();
    }

    /// Drops so many bytes of them, if there are.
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
            // No memory for it: what is in the file can be read from there.
            self.forget_down_to(0);
        }
        let held = self.recent_bytes + BESIDE * self.recent.len() as u64;
        self.crowded |= self.share.as_mut().is_some_and(|share| share.set(held));
    }

    /// Drops the batches that hold `end` or later offsets from memory. The new end is earlier than
    /// asked for where that lies inside a batch.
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

    /// Whether a cut is under way: files may end before their batches do.
    pub(crate) fn is_cut(&self) -> bool {
        self.cuts % 2 == 1
    }

    /// Brings in line what follows from the end, once files and index are cut and all is written.
    pub(crate) fn settle(&mut self, end: i64) {
        assert!(self.recent.back().is_none_or(|last| last.last() + 1 == end), "the end is {end}");
        (self.end, self.written, self.durable) = (end, end, self.durable.min(end));
        self.epochs.cut(end);
        self.rolls.clear();
        self.planned = self.segments.last().map_or(u64::MAX, |s| s.bytes);
        self.waiters.retain(|(wanted, _)| *wanted <= end);
        self.cuts += 1;
        self.account();
    }

    /// Whether anything would go before that offset: records, or the file of a segment that was still
    /// written to when the last of its records was deleted.
    pub(crate) fn may_begin_at(&self, first: i64) -> bool {
        first > self.start || self.segments.get(1).is_some_and(|next| next.base <= self.start)
    }

    /// Records count from `start` on, and the files begin at `base`; both are written.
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

    /// Whether no record would be lost but what lies before that offset.
    pub(crate) fn may_begin_anew(&self, base: i64) -> bool {
        base >= self.end || self.end == self.base
    }

    /// Everything has gone, and the log begins at `base`.
    pub(crate) fn empty(&mut self, base: i64) {
        (self.start, self.base) = (base, base);
        (self.segments, self.epochs) = (Vec::new(), Epochs::default());
        self.settle(base);
        self.became_durable(base);
    }

    /// The segments that are not written to any more, and the bytes of all.
    pub(crate) fn closed(&self) -> (Vec<Closed>, u64) {
        let closed = self.segments.split_last().map_or(&[][..], |(_, closed)| closed);
        let one = |s: &Segment| Closed { base: s.base, end: s.end, bytes: s.bytes, salt: s.salt };
        (closed.iter().map(one).collect(), self.segments.iter().map(|s| s.bytes).sum())
    }

    /// What is durable now; whoever waited for it is told.
    pub(crate) fn became_durable(&mut self, end: i64) {
        self.durable = self.durable.max(end.min(self.end));
        let durable = self.durable;
        for (_, waiter) in self.waiters.extract_if(.., |(wanted, _)| *wanted <= durable) {
            let _ = waiter.send(());
        }
    }
}
