//! Messages that are sent before earlier writes are durable.
//!
//! With `vote_request = "at_once"`, a candidate requests votes while its own vote is still being
//! written. This is safe as long as no node becomes the leader while it could still forget its
//! candidacy, so responses are buffered until its own vote is durable. If the candidate loses power
//! in between, the requests were merely wasted. It may then vote for another node in that term,
//! because its vote for itself was never counted.
//!
//! A candidate whose disk has been stalled for `disk_patience` does not send requests early,
//! because the votes that it collected could not elect anyone during the stall.
//!
//! Source: section 9.3 of Ongaro's dissertation, which omits the candidate's write from the
//! election time for this reason. A leader's entries are not handled here, because they are always
//! sent immediately.
//!
//! With `heartbeat_answer = "at_once"`, a follower responds to heartbeats regardless of pending log
//! writes. The response guarantees nothing about the log, only that the sender knows the term, so
//! only the term must be durable.

use host::{Host, Mono};
use raft::eraftpb::{Message, MessageType};

use super::RaftGroup;
use crate::config::{HeartbeatResponseTiming, VoteRequestTiming};
use crate::event::RaftEvent;

/// The state of a vote request that was sent before the candidate's own vote was durable.
#[derive(Default)]
pub(super) struct PreFsyncVoteRequest {
    /// The number of the Ready that carries the candidate's own vote, and the vote's term.
    self_vote_ready_and_term: Option<(u64, u64)>,
    /// Responses that arrived before the candidate's own vote was durable.
    buffered_responses: Vec<Message>,
}

impl PreFsyncVoteRequest {
    pub(super) fn is_pending(&self) -> bool {
        self.self_vote_ready_and_term.is_some()
    }
}

impl RaftGroup {
    /// Returns whether the vote requests among the `messages` of Ready `number` are sent before it
    /// is durable. If so, starts buffering their responses.
    pub(crate) fn try_begin_early_vote(&mut self, number: u64, messages: &[Message]) -> bool {
        if self.config.vote_request == VoteRequestTiming::Durable {
            return false;
        }
        let is_request = |m: &&Message| m.get_msg_type() == MessageType::MsgRequestVote;
        // After a pause, one Ready can hold several campaigns. Only the last can still win.
        let Some(request) = messages.iter().rfind(is_request) else { return false };
        // Responses to an earlier request belong to an earlier term, so discard them.
        self.pre_fsync_vote_request = PreFsyncVoteRequest {
            self_vote_ready_and_term: Some((number, request.term)),
            buffered_responses: Vec::new(),
        };
        true
    }

    /// Returns whether heartbeat responses can be sent without waiting for the disk.
    pub(crate) fn sends_heartbeat_responses_early(&self) -> bool {
        self.config.heartbeat_answer == HeartbeatResponseTiming::AtOnce
            && (self.durable_term == self.raw_node.store().hard_state().term
                || self.injected_bugs.term_confirmed_before_fsync)
    }

    /// Called after a write completes. Records the term as durable if no other write is pending.
    pub(crate) fn update_durable_term(&mut self) {
        if self.pending_wal_batches == 0 {
            self.durable_term = self.raw_node.store().hard_state().term;
        }
    }

    /// Buffers the message if it responds to an early vote request. Returns true if it was
    /// buffered.
    pub(super) fn buffer_vote_response(&mut self, message: &Message) -> bool {
        let is_response = message.get_msg_type() == MessageType::MsgRequestVoteResponse
            && self
                .pre_fsync_vote_request
                .self_vote_ready_and_term
                .is_some_and(|(_, term)| term == message.term);
        if is_response {
            self.pre_fsync_vote_request.buffered_responses.push(message.clone());
        }
        is_response
    }

    /// Called when Ready `number` is durable. If it carried this node's own vote, processes the
    /// buffered responses.
    pub(crate) fn step_held_vote_responses(&mut self, host: &Host, now: Mono, number: u64) {
        let Some((_, term)) = self
            .pre_fsync_vote_request
            .self_vote_ready_and_term
            .filter(|(ready, _)| *ready == number)
        else {
            return;
        };
        let buffered = std::mem::take(&mut self.pre_fsync_vote_request).buffered_responses;
        if self.reported_self_vote_term < term {
            self.reported_self_vote_term = term;
            let group = self.id;
            let to = self.raw_node.raft.id;
            host.emit(RaftEvent::VoteGranted { group, term, to });
        }
        for message in buffered {
            self.step(host, now, message);
        }
    }
}
