//! Admission control: limits the requests that wait at a leader to be committed or applied. A
//! request stays pending after its client has given up, so per-connection limits do not bound them.
//! `max_waiters` bounds both their number and their bytes. Excess requests are rejected before they
//! enter the log.

use host::Host;
use raft::eraftpb::Entry;

use super::RaftGroup;
use crate::event::RaftEvent;

/// The limit on pending bytes is this value times `max_waiters`.
const BYTE_BUDGET_PER_WAITER: u64 = 32 << 10;
/// `WaitersGrew` is emitted again after the number of waiters has grown by this much.
const WAITERS_REPORT_STEP: usize = 32;

/// A batch of proposals passed to the state machine but not applied yet.
pub(super) struct ApplyingBatch {
    /// The last index of the batch.
    pub last_index: u64,
    pub proposal_count: usize,
    pub bytes: u64,
}

/// Returns the size that a proposal counts against the byte limit.
pub(super) fn proposal_size(entry: &Entry) -> u64 {
    (entry.context.len() + entry.data.len()) as u64
}

impl RaftGroup {
    /// Returns the number of pending proposals and reads.
    fn pending_request_count(&self) -> usize {
        let unconfirmed: usize =
            self.unconfirmed_reads.iter().map(|(_, _, replies)| replies.len()).sum();
        self.commit_waiters.len()
            + self.applying_proposal_count
            + self.new_reads.len()
            + unconfirmed
            + self.confirmed_reads.len()
    }

    /// Returns how many more requests can be admitted.
    pub(super) fn remaining_request_slots(&self) -> usize {
        (self.config.max_waiters as usize).saturating_sub(self.pending_request_count())
    }

    /// Returns how many of this iteration's proposals can be admitted, in order. The last one may
    /// exceed the byte limit, so that a large proposal is not rejected forever.
    pub(super) fn admissible_proposal_count(&self) -> usize {
        let limit = self.config.max_waiters * BYTE_BUDGET_PER_WAITER;
        let mut bytes = self.pending_proposal_bytes;
        let fits = |(entry, _): &&(Entry, _)| {
            let before = bytes;
            bytes += proposal_size(entry);
            before < limit
        };
        self.unappended_proposals
            .iter()
            .take(self.remaining_request_slots())
            .take_while(fits)
            .count()
    }

    /// Fails every uncommitted proposal with `Stopped` (outcome unknown).
    pub(crate) fn fail_commit_waiters(&mut self) {
        self.pending_proposal_bytes -=
            self.commit_waiters.drain(..).map(|waiter| waiter.size_bytes).sum::<u64>();
    }

    /// Stops counting the proposals that the state machine has applied and responded to.
    pub(super) fn uncount_applied_proposals(&mut self) {
        while let Some(batch) =
            self.applying_batches.pop_front_if(|batch| batch.last_index <= self.applied_index)
        {
            self.applying_proposal_count -= batch.proposal_count;
            self.pending_proposal_bytes -= batch.bytes;
        }
    }

    /// Emits `WaitersGrew` if the number of waiters is well above the last reported maximum.
    pub(crate) fn report_waiter_growth(&mut self, host: &Host) {
        let count = self.pending_request_count();
        assert!(
            count > 0 || self.pending_proposal_bytes == 0,
            "`pending_proposal_bytes` is nonzero but no request is pending"
        );
        if count >= self.reported_waiter_peak + WAITERS_REPORT_STEP {
            self.reported_waiter_peak = count;
            host.emit(RaftEvent::WaitersGrew { group: self.id, count: count as u64 });
        }
    }
}
