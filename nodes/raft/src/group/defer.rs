//! Elections between nodes that disagree about who the voters are.
//!
//! A node that missed a membership change campaigns among the old voters, and without pre-vote each
//! campaign raises its term. The candidate that can win may not be one of those voters, and so does
//! not notice. If it needs the stale node's vote, each of its requests finds that the stale node
//! has already voted for itself in that term, and only luck ends the race.
//!
//! So a node without a leader defers to a candidate that is not among its voters and has a more
//! up-to-date log. It stops its election timer for one maximum election timeout, which is enough
//! for the candidate to learn the term from the rejection and retry. Meanwhile it ignores
//! candidates with less up-to-date logs, which would raise the term too.
//!
//! This only delays timers and drops messages, so it cannot affect safety. A node defers at most
//! once per term, so a candidate that never receives the response cannot keep it from campaigning.
//! Section 4.2.3 of Ongaro's dissertation describes the opposite case, in which a removed server
//! disrupts a leader.

use host::Mono;
use raft::eraftpb::{Message, MessageType};

use super::RaftGroup;

/// The most recent time that this node deferred to a candidate.
#[derive(Clone, Copy)]
pub(super) struct ElectionDeferral {
    /// This node's term when the deferral started. A new term ends the deferral.
    term: u64,
    expires_at: Mono,
    /// The term and index of the candidate's last entry.
    candidate_last_entry: (u64, u64),
}

impl RaftGroup {
    fn active_election_deferral(&self, now: Mono) -> Option<ElectionDeferral> {
        let raft = &self.raw_node.raft;
        self.election_deferral
            .filter(|d| d.term == raft.term && now < d.expires_at && raft.leader_id == 0)
    }

    /// Whether the election timer is stopped for another candidate.
    pub(super) fn is_deferring_election(&self, now: Mono) -> bool {
        self.active_election_deferral(now).is_some()
    }

    /// Returns whether the message requests the vote that this node is reserving for a candidate
    /// with a more up-to-date log.
    pub(super) fn requests_reserved_vote(&self, now: Mono, message: &Message) -> bool {
        message.get_msg_type() == MessageType::MsgRequestVote
            && self
                .active_election_deferral(now)
                .is_some_and(|d| (message.log_term, message.index) < d.candidate_last_entry)
    }

    /// Starts a deferral if the message calls for one. Called before Raft steps the message.
    pub(super) fn maybe_defer_election(&mut self, now: Mono, message: &Message) {
        let raft = &mut self.raw_node.raft;
        if message.get_msg_type() != MessageType::MsgRequestVote
            || self.membership.is_voter(message.from)
            || raft.leader_id != 0
            // A request of a later term is granted immediately.
            || message.term > raft.term
            || self.election_deferral.is_some_and(|d| d.term == raft.term)
        {
            return;
        }
        let candidate_last_entry = (message.log_term, message.index);
        if candidate_last_entry > (raft.raft_log.last_term(), raft.raft_log.last_index()) {
            let expires_at = now + self.config.election_timeout.max;
            self.election_deferral =
                Some(ElectionDeferral { term: raft.term, expires_at, candidate_last_entry });
            raft.election_elapsed = 0;
        }
    }
}
