//! Turns the result of a Raft proposal into the client's reply.

use raft_driver::rope::Numbers;
use raft_driver::{Applied, ProposeError};

use crate::command::Answer;
use crate::wire::{Reply, Rule};

/// The store's only Raft group.
pub(crate) const GROUP: u32 = 1;

/// Returns the reply for the result of a proposal.
pub(crate) fn outcome(outcome: Result<Applied, ProposeError>) -> Reply {
    outcome.map_or_else(refusal, answer)
}

fn answer(applied: Applied) -> Reply {
    match Answer::decode(&mut Numbers(&applied.reply)) {
        Some(Answer::Opened) => Reply::Opened { session: applied.index },
        Some(Answer::Done { version }) => Reply::Done { version },
        Some(Answer::Mismatch { version }) => Reply::Mismatch { version },
        Some(Answer::NoSession) => Reply::NoSession,
        Some(Answer::Stale) => Reply::Stale,
        // The entry was malformed, so the state machine ignored it on every node.
        Some(Answer::Refused) | None => Reply::Refused { rule: Rule::NoCommand },
    }
}

/// Returns the reply for a failed proposal. `Busy` guarantees that the request had no effect, and
/// the client retries on that basis, so only an error with the same guarantee may map to it.
pub(crate) fn refusal(error: ProposeError) -> Reply {
    match error {
        ProposeError::NotLeader { leader } => Reply::Redirect { leader },
        ProposeError::Dropped => Reply::Busy,
        ProposeError::Stopped => Reply::Lost,
    }
}
