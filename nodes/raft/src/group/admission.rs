//! How much may wait at a leader, for a majority or for the state machine. A request stays even after
//! its client has given up, so no limit on a connection bounds these. `max_waiters` bounds both their
//! number and their bytes; what does not fit is refused before it enters the log.

use host::Host;
use raft::eraftpb::Entry;

use super::Group;
use crate::event::RaftEvent;

/// The bytes that may wait for each of `max_waiters`.
const BYTES_PER_WAITER: u64 = 32 << 10;
/// By how many the waiters have to grow before that is reported again.
const WAITERS_STEP: usize = 32;

/// Proposals that the state machine has been given and has not applied yet.
pub(super) struct Applying {
    /// The index of the last one.
    pub index: u64,
    pub count: usize,
    pub bytes: u64,
}

/// What a proposal counts against the limit on bytes.
pub(super) fn size_of(entry: &Entry) -> u64 {
    (entry.context.len() + entry.data.len()) as u64
}

impl Group {
    /// The number of proposals and reads that wait here.
    fn waiting(&self) -> usize {
        let asked: usize = self.asked.iter().map(|(_, _, replies)| replies.len()).sum();
        self.waiters.len() + self.applying_count + self.reading.len() + asked + self.behind.len()
    }

    /// How many more requests may wait.
    pub(super) fn room(&self) -> usize {
        (self.config.max_waiters as usize).saturating_sub(self.waiting())
    }

    /// How many of this turn's proposals are admitted, counted from the first. The last one may exceed
    /// the limit on bytes, so that no size is refused forever.
    pub(super) fn admissible(&self) -> usize {
        let limit = self.config.max_waiters * BYTES_PER_WAITER;
        let mut bytes = self.waiting_bytes;
        let fits = |(entry, _): &&(Entry, _)| {
            let before = bytes;
            bytes += size_of(entry);
            before < limit
        };
        self.proposals.iter().take(self.room()).take_while(fits).count()
    }

    /// Tells every proposer that waits for a majority that the outcome is unknown.
    pub(crate) fn drop_waiters(&mut self) {
        self.waiting_bytes -= self.waiters.drain(..).map(|waiter| waiter.bytes).sum::<u64>();
    }

    /// Stops counting the proposals that the state machine has applied and answered.
    pub(super) fn release_applied(&mut self) {
        while let Some(batch) = self.applying.pop_front_if(|batch| batch.index <= self.applied) {
            self.applying_count -= batch.count;
            self.waiting_bytes -= batch.bytes;
        }
    }

    /// Reports the number of waiters when it is clearly higher than ever before.
    pub(crate) fn state_waiters(&mut self, host: &Host) {
        let count = self.waiting();
        assert!(count > 0 || self.waiting_bytes == 0, "bytes are counted though nothing waits");
        if count >= self.stated_waiters + WAITERS_STEP {
            self.stated_waiters = count;
            host.emit(RaftEvent::WaitersGrew { group: self.id, count: count as u64 });
        }
    }
}
