//! Turns the result of a Raft proposal into the client's reply.

use raft_driver::rope::LittleEndianReader;
use raft_driver::{Applied, ProposeError};

use crate::command::ApplyResult;
use crate::wire::{RejectReason, Reply};

/// The store's only Raft group.
pub(crate) const RAFT_GROUP: u32 = 1;

/// Returns the reply for the result of a proposal.
pub(crate) fn proposal_reply(outcome: Result<Applied, ProposeError>) -> Reply {
    outcome.map_or_else(error_reply, applied_reply)
}

fn applied_reply(applied: Applied) -> Reply {
    match ApplyResult::decode(&mut LittleEndianReader(&applied.reply)) {
        Some(ApplyResult::SessionOpened) => Reply::SessionOpened { session_id: applied.index },
        Some(ApplyResult::Done { version }) => Reply::Done { version },
        Some(ApplyResult::VersionMismatch { current_version }) => {
            Reply::VersionMismatch { current_version }
        }
        Some(ApplyResult::NoSession) => Reply::NoSession,
        Some(ApplyResult::StaleSequence) => Reply::StaleSequence,
        // The entry was malformed, so the state machine ignored it on every node.
        Some(ApplyResult::Malformed) | None => {
            Reply::Rejected { reason: RejectReason::MalformedCommand }
        }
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
