//! Elections in a group with a single voter. That voter needs only its own vote, so raft-rs makes
//! it the leader in the same step in which it campaigns, before anything is written. This is too
//! early for two reasons. First, the previous leader's entries may not be durable yet, which makes
//! raft-rs panic (`become_leader` asserts that the log is durable). Second, the node would send
//! entries of a term that it could forget in a power loss. It would then lead that term again, with
//! different entries at the same indices.
//!
//! So the node votes first, and becomes the leader once its vote and log are durable. This matches
//! larger groups, where vote requests are sent only after earlier writes complete. No other node
//! can become the leader meanwhile, and the cost is one fsync.

use host::{Host, Mono};
use raft::StateRole;
use raft::eraftpb::{Message, MessageType};

use super::{Group, Seen};
use crate::event::RaftEvent;

impl Group {
    /// Returns whether this node is the sole voter and is not the leader.
    fn is_alone(&self) -> bool {
        let raft = &self.raw.raft;
        let alone = || raft.prs().conf().voters().ids().iter().all(|id| id == raft.id);
        raft.state != StateRole::Leader && raft.promotable() && alone()
    }

    /// Returns whether this node has voted for itself as the sole voter and is waiting for the
    /// disk.
    fn stands_alone(&self) -> bool {
        self.stands.is_some_and(|term| term == self.raw.raft.term) && self.is_alone()
    }

    /// Returns whether the group ignores ticks until a disk write completes.
    pub(crate) fn stands_still(&self) -> bool {
        self.installing || self.stands_alone()
    }

    /// Votes for this node if it is the sole voter and the next tick would start a campaign.
    /// Returns true if it voted.
    pub(super) fn votes_alone(&mut self, host: &Host, now: Mono) -> bool {
        let raft = &self.raw.raft;
        if raft.election_elapsed + 1 < raft.randomized_election_timeout() || !self.is_alone() {
            return false;
        }
        let silent_ns = host::unit::nanos(now.since(self.heard.max(self.led)));
        let next = raft.term + 1;
        host.emit(RaftEvent::ElectionTimeout { group: self.id, silent_ns });
        self.stand(host, next);
        true
    }

    /// Handles `MsgTimeoutNow` on a sole voter by voting for itself. Returns true if the message
    /// was consumed.
    pub(super) fn obeys_alone(&mut self, host: &Host, message: &Message) -> bool {
        let orders = message.get_msg_type() == MessageType::MsgTimeoutNow;
        if !orders || message.term < self.raw.raft.term || !self.is_alone() {
            return false;
        }
        if !self.stands_alone() {
            self.stand(host, message.term + 1);
        }
        true
    }

    fn stand(&mut self, host: &Host, term: u64) {
        let raft = &mut self.raw.raft;
        raft.become_follower(term, 0);
        raft.vote = raft.id;
        self.stands = Some(term);
        self.seen = Seen { term, role: StateRole::Follower, leader: 0 };
        self.redraw(host);
        host.emit(RaftEvent::Candidate { group: self.id, term });
    }

    /// Called after a write completes. Makes a sole voter the leader if its vote and log are
    /// durable.
    pub(crate) fn leads_alone(&mut self, host: &Host) {
        let Some(term) = self.stands else { return };
        let raft = &self.raw.raft;
        let id = raft.id;
        let log = &raft.raft_log;
        if self.durable_term < term || log.persisted != log.last_index() {
            return;
        }
        self.stands = None;
        if (raft.term, raft.vote, raft.leader_id) != (term, id, 0) || !self.is_alone() {
            return;
        }
        self.own_vote = term;
        host.emit(RaftEvent::VoteGranted { group: self.id, term, to: id });
        // raft-rs increments the term when it campaigns. Step back so that it reaches the durable
        // term.
        self.raw.raft.term = term - 1;
        let _ = self.raw.campaign();
        if !self.is_leader() {
            // A pending membership change blocked the campaign. The term is used up, so restore it.
            (self.raw.raft.term, self.raw.raft.vote) = (term, id);
        }
        self.observe(host, false);
    }
}
