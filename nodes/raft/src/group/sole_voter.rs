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

use super::{RaftGroup, RoleState};
use crate::event::RaftEvent;

impl RaftGroup {
    /// Returns whether this node is the sole voter and is not the leader.
    fn is_sole_voter_not_leading(&self) -> bool {
        let raft = &self.raw_node.raft;
        let is_sole_voter = || raft.prs().conf().voters().ids().iter().all(|id| id == raft.id);
        raft.state != StateRole::Leader && raft.promotable() && is_sole_voter()
    }

    /// Returns whether this node has voted for itself as the sole voter and is waiting for the
    /// disk.
    fn is_sole_voter_candidate(&self) -> bool {
        self.sole_voter_candidate_term.is_some_and(|term| term == self.raw_node.raft.term)
            && self.is_sole_voter_not_leading()
    }

    /// Returns whether the group ignores ticks until a disk write completes.
    pub(crate) fn is_ticking_paused(&self) -> bool {
        self.is_installing_snapshot || self.is_sole_voter_candidate()
    }

    /// Votes for this node if it is the sole voter and the next tick would start a campaign.
    /// Returns true if it voted.
    pub(super) fn handle_sole_voter_timeout(&mut self, host: &Host, now: Mono) -> bool {
        let raft = &self.raw_node.raft;
        if raft.election_elapsed + 1 < raft.randomized_election_timeout()
            || !self.is_sole_voter_not_leading()
        {
            return false;
        }
        let silent_ns =
            host::unit::nanos(now.since(self.last_leader_contact.max(self.last_led_at)));
        let next = raft.term + 1;
        host.emit(RaftEvent::ElectionTimeout { group: self.id, silent_ns });
        self.vote_for_self(host, next);
        true
    }

    /// Handles `MsgTimeoutNow` on a sole voter by voting for itself. Returns true if the message
    /// was consumed.
    pub(super) fn handle_sole_voter_timeout_now(&mut self, host: &Host, message: &Message) -> bool {
        let is_timeout_now = message.get_msg_type() == MessageType::MsgTimeoutNow;
        if !is_timeout_now
            || message.term < self.raw_node.raft.term
            || !self.is_sole_voter_not_leading()
        {
            return false;
        }
        if !self.is_sole_voter_candidate() {
            self.vote_for_self(host, message.term + 1);
        }
        true
    }

    fn vote_for_self(&mut self, host: &Host, term: u64) {
        let raft = &mut self.raw_node.raft;
        raft.become_follower(term, 0);
        raft.vote = raft.id;
        self.sole_voter_candidate_term = Some(term);
        self.last_observed_role = RoleState { term, role: StateRole::Follower, leader_id: 0 };
        self.resample_election_timeout(host);
        host.emit(RaftEvent::Candidate { group: self.id, term });
    }

    /// Called after a write completes. Makes a sole voter the leader if its vote and log are
    /// durable.
    pub(crate) fn finish_sole_voter_election(&mut self, host: &Host) {
        let Some(term) = self.sole_voter_candidate_term else { return };
        let raft = &self.raw_node.raft;
        let id = raft.id;
        let log = &raft.raft_log;
        if self.durable_term < term || log.persisted != log.last_index() {
            return;
        }
        self.sole_voter_candidate_term = None;
        if (raft.term, raft.vote, raft.leader_id) != (term, id, 0)
            || !self.is_sole_voter_not_leading()
        {
            return;
        }
        self.reported_self_vote_term = term;
        host.emit(RaftEvent::VoteGranted { group: self.id, term, to: id });
        // raft-rs increments the term when it campaigns. Step back so that it reaches the durable
        // term.
        self.raw_node.raft.term = term - 1;
        let _ = self.raw_node.campaign();
        if !self.is_leader() {
            // A pending membership change blocked the campaign. The term is used up, so restore it.
            (self.raw_node.raft.term, self.raw_node.raft.vote) = (term, id);
        }
        self.handle_role_change(host, false);
    }
}
