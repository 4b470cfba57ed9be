//! The only voter of a group. It needs no vote but its own, so raft-rs lets it lead in the very step in
//! which it campaigns, before anything is written. That is too early twice. Its disk may lack entries of
//! the last leader, which raft-rs answers with a panic (`become_leader` asserts that the log is durable).
//! And it sends entries of a term that a power loss lets it forget: it would lead in that term once more,
//! with other entries under the same numbers.
//!
//! So it votes first and leads when its disk has the vote and the log, as with more voters, where requests
//! for votes leave after what was written before them. Nobody else can lead meanwhile, and it costs one
//! sync.

use host::{Host, Mono};
use raft::StateRole;
use raft::eraftpb::{Message, MessageType};

use super::{Group, Seen};
use crate::event::RaftEvent;

impl Group {
    /// Whether this node is the only one that votes, and does not lead.
    fn is_alone(&self) -> bool {
        let raft = &self.raw.raft;
        let alone = || raft.prs().conf().voters().ids().iter().all(|id| id == raft.id);
        raft.state != StateRole::Leader && raft.promotable() && alone()
    }

    /// Whether it has voted for itself and waits for its disk.
    fn stands_alone(&self) -> bool {
        self.stands.is_some_and(|term| term == self.raw.raft.term) && self.is_alone()
    }

    /// Whether time changes nothing for the group until its disk has done something.
    pub(crate) fn stands_still(&self) -> bool {
        self.installing || self.stands_alone()
    }

    /// With the next tick an only voter campaigns: it votes. True if that is so.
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

    /// An only voter is told to campaign: it votes. True if that is so.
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

    /// Something is durable: an only voter leads if that is its vote and its log.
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
        // raft-rs begins each election with a new term. This is the one that the disk has.
        self.raw.raft.term = term - 1;
        let _ = self.raw.campaign();
        if !self.is_leader() {
            // It must know a change of members first; the term is spent.
            (self.raw.raft.term, self.raw.raft.vote) = (term, id);
        }
        self.observe(host, false);
    }
}
