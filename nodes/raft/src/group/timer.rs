//! Implements `timer_restarts = "vote_granted"`: the election timer restarts only where the Raft
//! paper restarts it. In figure 2, that is on a message from the leader, on granting a vote, and on
//! starting an election. raft-rs also restarts it on every message with a later term, even if no
//! vote is granted, and on rejection by a majority. With equal logs this makes little difference.
//! When logs differ, each request from a candidate that cannot win delays the candidates that can.
//! Messages from non-voters follow the paper under either setting.
//!
//! Source: figure 2 of the Raft paper, and section 9.5 of Ongaro's dissertation on voters that
//! reject a candidate.

use raft::StateRole;
use raft::eraftpb::{Message, MessageType};

use super::RaftGroup;
use crate::config::TimerRestarts;

/// The election timer's state before a message that might wrongly restart it.
pub(super) struct SavedElectionTimer {
    elapsed_ticks: usize,
    timeout_ticks: usize,
    role: StateRole,
    /// The candidate and its term, if the message is a vote request.
    vote_request_from_and_term: Option<(u64, u64)>,
}

impl RaftGroup {
    /// Saves the election timer if raft-rs might wrongly restart it for this message.
    pub(super) fn save_election_timer(&self, message: &Message) -> Option<SavedElectionTimer> {
        use MessageType::{MsgRequestVote, MsgRequestVoteResponse};
        let raft = &self.raw_node.raft;
        // A node that is unaware of its removal campaigns forever, and would otherwise delay every
        // voter.
        let restarts = self.config.timer_restarts == TimerRestarts::NewTerm
            && self.membership.is_voter(message.from);
        if restarts || raft.state == StateRole::Leader {
            return None;
        }
        let vote_request_from_and_term = match message.get_msg_type() {
            MsgRequestVote => Some((message.from, message.term)),
            MsgRequestVoteResponse => None,
            _ => return None,
        };
        Some(SavedElectionTimer {
            elapsed_ticks: raft.election_elapsed,
            timeout_ticks: self.election_timeout_ticks,
            role: raft.state,
            vote_request_from_and_term,
        })
    }

    /// Restores the saved timer, unless the node granted the vote, became a candidate or became the
    /// leader.
    pub(super) fn restore_election_timer(&mut self, timer: Option<SavedElectionTimer>) {
        let Some(timer) = timer else { return };
        let raft = &mut self.raw_node.raft;
        let granted = timer.vote_request_from_and_term == Some((raft.vote, raft.term));
        let became_candidate =
            raft.state == StateRole::Candidate && timer.role != StateRole::Candidate;
        if granted || became_candidate || raft.state == StateRole::Leader {
            return;
        }
        self.election_timeout_ticks = timer.timeout_ticks;
        raft.election_elapsed = timer.elapsed_ticks;
        raft.set_randomized_election_timeout(timer.timeout_ticks);
    }
}
