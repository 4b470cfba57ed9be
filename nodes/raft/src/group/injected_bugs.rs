//! Injected bugs typical of Raft implementations written from the paper. raft-rs does not have
//! them, so they are emulated by altering messages before it sees them and altering its state
//! afterwards. Each is off unless injected, and each is a mistake that has been made in practice.
//! Where no project is named, the source is the Raft paper's list of rules and the "Students' Guide
//! to Raft" (Gjengset 2016), which describes the rules that are often forgotten.
//!
//! Bugs in other parts of the driver (fsync, snapshots, reads, startup) are injected in the code
//! that they affect.

use host::Mono;
use raft::eraftpb::{Entry, Message, MessageType};
use raft::{GetEntriesContext, StateRole};

use super::RaftGroup;

impl RaftGroup {
    /// Applies injected bugs to an incoming message. Returns true if the message must be dropped.
    pub(super) fn inject_incoming_bugs(&mut self, message: &mut Message) -> bool {
        use MessageType::{
            MsgAppend, MsgAppendResponse, MsgHeartbeat, MsgRequestPreVote, MsgRequestVote,
            MsgRequestVoteResponse,
        };
        match message.get_msg_type() {
            MsgRequestVote | MsgRequestPreVote => self.inject_vote_request_bugs(message),
            MsgRequestVoteResponse => self.inject_vote_response_bugs(message),
            MsgAppend => self.inject_append_bugs(message),
            MsgHeartbeat if self.injected_bugs.heartbeat_commit_unchecked => {
                message.commit = message.commit.min(self.raw_node.raft.raft_log.last_index());
            }
            MsgAppendResponse => {
                let current = self.is_leader() && message.term == self.raw_node.raft.term;
                // A leader that does not back up and retry never finds a lagging follower's match
                // index.
                return self.injected_bugs.rejection_ignored && current && message.reject;
            }
            _ => {}
        }
        false
    }

    fn inject_vote_request_bugs(&mut self, message: &mut Message) {
        let is_real_vote = message.get_msg_type() == MessageType::MsgRequestVote;
        let raft = &mut self.raw_node.raft;
        if is_real_vote && self.injected_bugs.candidate_votes_again {
            // An implementation that sets `votedFor` only when handling requests does not record
            // its own vote.
            if message.term == raft.term && raft.state == StateRole::Candidate {
                raft.vote = 0;
            }
        }
        if self.injected_bugs.vote_for_stale_log {
            // Omits the election restriction of section 5.4.1.
            message.log_term = u64::MAX;
        }
        let leaderless = raft.leader_id == 0 || raft.election_elapsed >= raft.election_timeout();
        if is_real_vote
            && self.injected_bugs.vote_outlives_term
            && message.term > raft.term
            && leaderless
        {
            // Follows "if the term is greater, set it and become follower", but does not clear the
            // vote.
            let vote = raft.vote;
            raft.become_follower(message.term, 0);
            raft.vote = vote;
        }
    }

    fn inject_vote_response_bugs(&mut self, message: &mut Message) {
        let raft = &self.raw_node.raft;
        if self.injected_bugs.refusal_counts_as_vote && message.term == raft.term {
            message.reject = false;
        }
        // An implementation that ignores the response's term counts an old vote for the current
        // term.
        let stale = message.term < raft.term && raft.state == StateRole::Candidate;
        if self.injected_bugs.stale_grant_counts && stale && !message.reject {
            message.term = raft.term;
        }
    }

    fn inject_append_bugs(&mut self, message: &mut Message) {
        let log = &self.raw_node.raft.raft_log;
        // Checks that the preceding entry exists, but not that its term matches.
        if self.injected_bugs.append_without_match
            && message.index > log.committed
            && let Ok(term) = log.term(message.index)
            && term > 0
        {
            message.log_term = term;
        }
    }

    /// Applies injected commit index bugs after raft-rs has processed a message with the given
    /// type, commit index and reject flag.
    pub(super) fn inject_commit_bugs(
        &mut self,
        from: u64,
        term: u64,
        (kind, commit, reject): (MessageType, u64, bool),
    ) {
        let raft = &mut self.raw_node.raft;
        let from_leader = matches!(kind, MessageType::MsgAppend | MessageType::MsgHeartbeat);
        if self.injected_bugs.commit_goes_back
            && from_leader
            && (raft.term, raft.leader_id) == (term, from)
        {
            // A new leader may have a lower commit index. Kafka's high watermark regressed this way
            // before KIP-207.
            let log = &mut raft.raft_log;
            let floor = log.applied.max(log.first_index() - 1);
            log.committed = log.committed.min(commit.max(floor));
        }
        if kind != MessageType::MsgAppendResponse || reject || raft.state != StateRole::Leader {
            return;
        }
        if self.injected_bugs.quorum_too_small {
            // n / 2 copies are a majority only if the leader is counted in addition to them.
            let voters = self.raw_node.store().snapshot_conf_state().voters.clone();
            self.commit_if_replicated_on(&voters, voters.len() / 2);
        }
    }

    /// Commits the highest index that `copies` of the `voters` have, if it is from the current
    /// term.
    fn commit_if_replicated_on(&mut self, voters: &[u64], copies: usize) {
        let raft = &mut self.raw_node.raft;
        let matched = |id: &u64| raft.prs().get(*id).map_or(0, |p| p.matched);
        let mut match_indices: Vec<u64> = voters.iter().map(matched).collect();
        match_indices.sort_unstable_by(|a, b| b.cmp(a));
        let Some(index) = match_indices.get(copies.saturating_sub(1)).copied() else { return };
        let in_current_term = raft.raft_log.term(index).is_ok_and(|term| term == raft.term);
        if in_current_term && index > raft.raft_log.committed {
            raft.raft_log.commit_to(index);
        }
    }

    /// Injected bug `old_entries_restamped`: a new leader rewrites uncommitted entries with its own
    /// term. Other consensus algorithms require this (see the end of section 5.4.2 of the Raft
    /// paper). In Raft it overwrites entries in a leader's log, which must be append-only.
    pub(super) fn rewrite_old_entry_terms(&mut self) {
        let raft = &mut self.raw_node.raft;
        let me = raft.id;
        let term = raft.term;
        let committed = raft.raft_log.committed;
        if !self.injected_bugs.old_entries_restamped {
            return;
        }
        let found = raft.raft_log.entries(committed + 1, None, GetEntriesContext::empty(false));
        let mut entries = found.expect("uncommitted entries are in the log");
        if entries.iter().all(|entry| entry.term == term) {
            return;
        }
        entries.iter_mut().for_each(|entry| entry.term = term);
        raft.raft_log.append(&entries);
        // The rewritten entries are not durable, and queued appends must refer to their new term.
        raft.raft_log.persisted = raft.raft_log.persisted.min(committed);
        if let Some(own) = raft.mut_prs().get_mut(me) {
            (own.matched, own.next_idx) = (committed, committed + 1);
        }
        let is_append = |m: &&mut Message| m.get_msg_type() == MessageType::MsgAppend;
        for message in raft.msgs.iter_mut().filter(is_append).filter(|m| m.index > committed) {
            message.log_term = term;
        }
    }

    /// Injected bug `heartbeat_commit_unchecked`: sends the leader's full commit index in a
    /// heartbeat. It must be capped at the follower's match index, as etcd's comment on
    /// `sendHeartbeat` stresses.
    pub(crate) fn overstate_heartbeat_commit(&self, message: &mut Message) {
        let is_heartbeat = message.get_msg_type() == MessageType::MsgHeartbeat;
        if self.injected_bugs.heartbeat_commit_unchecked && is_heartbeat {
            message.commit = self.raw_node.raft.raft_log.committed;
        }
    }

    /// Injected bug `request_renews_promise`: resets the lease promise timer on any vote request. A
    /// node that resets its timer on every request, and not only when it grants a vote, can prevent
    /// all elections.
    pub(super) fn renew_promise_on_vote_request(&mut self, now: Mono, message: &Message) {
        let is_request = message.get_msg_type() == MessageType::MsgRequestVote;
        if self.injected_bugs.request_renews_promise && is_request && self.lease_promise.is_some() {
            self.last_leader_contact = now;
        }
    }

    /// Injected bug `candidate_waits_for_ever`: returns true for a candidate, whose election timer
    /// then never fires again.
    pub(super) fn is_candidate_stuck_by_bug(&self) -> bool {
        let is_campaigning =
            matches!(self.raw_node.raft.state, StateRole::Candidate | StateRole::PreCandidate);
        self.injected_bugs.candidate_waits_for_ever && is_campaigning
    }

    /// Injected bug `uncommitted_applied`: returns the entries to apply. A leader confuses a
    /// Ready's `entries()` with `committed_entries()` and applies its whole log. Other nodes apply
    /// the committed entries that they have not applied yet.
    pub(crate) fn entries_to_apply_by_bug(&mut self, committed: Vec<Entry>) -> Vec<Entry> {
        let store = self.raw_node.store();
        let next = self.last_dispatched_index.max(store.snapshot_position().index) + 1;
        let entries: Vec<Entry> = match self.is_leader() {
            true => {
                let slots =
                    (next..=store.last_entry_index()).filter_map(|index| store.stored_entry(index));
                slots.map(|slot| slot.entry.clone()).collect()
            }
            false => committed.into_iter().filter(|e| e.index >= next).collect(),
        };
        self.last_dispatched_index = entries.last().map_or(self.last_dispatched_index, |e| e.index);
        entries
    }
}
