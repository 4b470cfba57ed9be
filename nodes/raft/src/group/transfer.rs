//! Leadership transfer. The leader stops accepting proposals, brings the target up to date and
//! sends it `MsgTimeoutNow`. raft-rs aborts the transfer after the minimum election timeout. That
//! message may still be in flight, so a transfer that failed with `Dropped` can still happen.
//!
//! During a transfer, proposals fail with `Dropped` before they enter a log. Reads continue,
//! without the lease.

use host::Host;

use super::RaftGroup;
use crate::ProposeError;
use crate::event::RaftEvent;
use crate::responder::Responder;

/// The callback of a leadership transfer.
pub(crate) type TransferResponder = Responder<()>;

/// A leadership transfer in progress.
pub(super) struct LeadershipTransfer {
    to: u64,
    /// The term in which the transfer started.
    term: u64,
    reply_callbacks: Vec<TransferResponder>,
}

impl RaftGroup {
    /// Starts transferring leadership to voter `to`.
    pub(crate) fn transfer_leadership(&mut self, host: &Host, to: u64, reply: TransferResponder) {
        // Append earlier proposals first, so that they are replicated to the target.
        self.append_new_proposals(host);
        let raft = &self.raw_node.raft;
        if !self.is_leader() {
            reply.respond(Err(ProposeError::NotLeader { leader: self.leader() }));
            return;
        }
        if to == raft.id || !self.membership.is_voter(to) {
            reply.respond(Err(ProposeError::Dropped));
            return;
        }
        let term = raft.term;
        if let Some(transfer) =
            self.leader_transfer.as_mut().filter(|t| t.to == to && t.term == term)
        {
            transfer.reply_callbacks.push(reply);
            return;
        }
        self.end_transfer(Err(ProposeError::Dropped));
        // Release the lease before `MsgTimeoutNow` can be sent.
        if !self.injected_bugs.lease_survives_transfer {
            self.release_lease(host, term);
        }
        self.leader_transfer = Some(LeadershipTransfer { to, term, reply_callbacks: vec![reply] });
        self.raw_node.transfer_leader(to);
        host.emit(RaftEvent::TransferStarted { group: self.id, term, to });
        self.handle_role_change(host, false);
    }

    /// Returns whether a leadership transfer is in progress.
    pub(crate) fn is_transferring(&self) -> bool {
        self.leader_transfer.is_some()
    }

    /// Completes the transfer once another leader is known, or fails it if raft-rs has aborted it.
    pub(super) fn check_transfer_outcome(&mut self) {
        let Some(transfer) = &self.leader_transfer else { return };
        let raft = &self.raw_node.raft;
        if raft.term > transfer.term && raft.leader_id != 0 && raft.leader_id != raft.id {
            self.end_transfer(Ok(()));
        } else if self.is_leader() && (raft.term > transfer.term || raft.lead_transferee.is_none())
        {
            self.end_transfer(Err(ProposeError::Dropped));
        }
    }

    fn end_transfer(&mut self, outcome: Result<(), ProposeError>) {
        if let Some(transfer) = self.leader_transfer.take() {
            transfer.reply_callbacks.into_iter().for_each(|reply| reply.respond(outcome));
        }
    }
}
