//! Turns the result of a Raft proposal into the client's reply.

use raft_driver::rope::Numbers;
use raft_driver::{Applied, ProposeError};

use crate::command::ApplyResult;
use crate::wire::{RejectReason, Reply};

/// The store's only Raft group.
pub(crate) const GROUP: u32 = 1;

/// Returns the reply for the result of a proposal.
pub(crate) fn proposal_reply(outcome: Result<Applied, ProposeError>) -> Reply {
    outcome.map_or_else(error_reply, applied_reply)
}

fn applied_reply(applied: Applied) -> Reply {
    match ApplyResult::decode(&mut Numbers(&applied.reply)) {
        Some(ApplyResult::Opened) => Reply::Opened { session: applied.index },
        Some(ApplyResult::Done { version }) => Reply::Done { version },
        Some(ApplyResult::Mismatch { version }) => Reply::Mismatch { version },
        Some(ApplyResult::NoSession) => Reply::NoSession,
        Some(ApplyResult::Stale) => Reply::Stale,
        // The entry was malformed, so the state machine ignored it on every node.
        Some(ApplyResult::Malformed) | None => Reply::Rejected { reason: RejectReason::Malformed },
    }
}

/// Returns the reply for a failed proposal. `Busy` guarantees that the request had no effect, and
/// the client retries on that basis, so only an error with the same guarantee may map to it.
pub(crate) fn error_reply(error: ProposeError) -> Reply {
    match error {
        ProposeError::NotLeader { leader } => Reply::Redirect { leader },
        ProposeError::Dropped => Reply::Busy,
        ProposeError::Stopped => Reply::OutcomeUnknown,
    }
}
