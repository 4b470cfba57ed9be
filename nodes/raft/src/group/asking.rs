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

use super::Group;
use crate::config::{HeartbeatAnswer, VoteRequest};
use crate::event::RaftEvent;

/// The state of a vote request that was sent before the candidate's own vote was durable.
#[derive(Default)]
pub(super) struct Asking {
    /// The number of the Ready that carries the candidate's own vote, and the vote's term.
    vote: Option<(u64, u64)>,
    /// Responses that arrived before the candidate's own vote was durable.
    held: Vec<Message>,
}

impl Asking {
    pub(super) fn is_under_way(&self) -> bool {
        self.vote.is_some()
    }
}

impl Group {
    /// Returns whether the vote requests among the `messages` of Ready `number` are sent before it
    /// is durable. If so, starts buffering their responses.
    pub(crate) fn asks_at_once(&mut self, number: u64, messages: &[Message]) -> bool {
        if self.config.vote_request == VoteRequest::Durable {
            return false;
        }
        let requests = |m: &&Message| m.get_msg_type() == MessageType::MsgRequestVote;
        let Some(request) = messages.iter().find(requests) else { return false };
        // Responses to an earlier request belong to an earlier term, so discard them.
        self.asking = Asking { vote: Some((number, request.term)), held: Vec::new() };
        true
    }

    /// Returns whether heartbeat responses can be sent without waiting for the disk.
    pub(crate) fn answers_at_once(&self) -> bool {
        self.config.heartbeat_answer == HeartbeatAnswer::AtOnce
            && self.durable_term == self.raw.store().hard().term
    }

    /// Called after a write completes. Records the term as durable if no other write is pending.
    pub(crate) fn term_durable(&mut self) {
        if self.outstanding == 0 {
            self.durable_term = self.raw.store().hard().term;
        }
    }

    /// Buffers the message if it responds to an early vote request. Returns true if it was
    /// buffered.
    pub(super) fn holds(&mut self, message: &Message) -> bool {
        let answers = message.get_msg_type() == MessageType::MsgRequestVoteResponse
            && self.asking.vote.is_some_and(|(_, term)| term == message.term);
        if answers {
            self.asking.held.push(message.clone());
        }
        answers
    }

    /// Called when Ready `number` is durable. If it carried this node's own vote, processes the
    /// buffered responses.
    pub(crate) fn vote_durable(&mut self, host: &Host, now: Mono, number: u64) {
        let Some((_, term)) = self.asking.vote.filter(|(ready, _)| *ready == number) else {
            return;
        };
        let held = std::mem::take(&mut self.asking).held;
        if self.own_vote < term {
            self.own_vote = term;
            let group = self.id;
            let to = self.raw.raft.id;
            host.emit(RaftEvent::VoteGranted { group, term, to });
        }
        for message in held {
            self.step(host, now, message);
        }
    }
}
