//! Asserts that a message of an earlier term changes nothing that Raft or a lease depends on. raft-rs
//! ignores such a message, but the driver acts on every message before and after raft-rs sees it.

use host::Mono;
use raft::StateRole;
use raft::eraftpb::Message;

use super::RaftGroup;
use crate::lease::LeaderLease;

/// The state that a superseded sender must not change.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct FencedState {
    term: u64,
    vote: u64,
    role: StateRole,
    leader_id: u64,
    last_index: u64,
    commit_index: u64,
    total_match_index: u128,
    last_leader_contact: Mono,
    lease_expiry: Option<Mono>,
}

impl RaftGroup {
    pub(super) fn state_if_sender_is_stale(&self, message: &Message) -> Option<FencedState> {
        // raft-rs treats a message of term 0 as a local one.
        (1..self.raw_node.raft.term).contains(&message.term).then(|| self.fenced_state())
    }

    pub(super) fn assert_unchanged(&self, before: Option<FencedState>) {
        if let Some(before) = before {
            assert_eq!(before, self.fenced_state(), "a message of an earlier term had an effect");
        }
    }

    fn fenced_state(&self) -> FencedState {
        let raft = &self.raw_node.raft;
        FencedState {
            term: raft.term,
            vote: raft.vote,
            role: raft.state,
            leader_id: raft.leader_id,
            last_index: raft.raft_log.last_index(),
            commit_index: raft.raft_log.committed,
            total_match_index: raft.prs().iter().map(|(_, peer)| u128::from(peer.matched)).sum(),
            last_leader_contact: self.last_leader_contact,
            lease_expiry: self.lease.as_ref().map(LeaderLease::expires_at),
        }
    }
}
