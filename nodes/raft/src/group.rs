//! One Raft group in the consensus loop. Wraps the raft-rs state machine, makes its election
//! timeout deterministic, emits events for term and role changes, and tracks pending proposals and
//! reads.
//!
//! raft-rs samples election timeouts from OS entropy. After every step that may have sampled one,
//! it is overwritten with a value from a named random stream, keyed by (group, number of role
//! changes and campaigns). The seed therefore determines the timeouts, and an extra message does
//! not shift them.

mod abstention;
mod admission;
mod defer;
mod disk_stall;
mod early_send;
mod fencing;
mod injected_bugs;
mod members;
mod reads;
mod resend;
mod sole_voter;
mod timer;
mod transfer;
mod wiped_disk;

use std::collections::VecDeque;

use abstention::VoteAbstention;
use admission::ApplyingBatch;
use bytes::Bytes;
use early_send::PreFsyncVoteRequest;
use host::unit::Ratio;
use host::{Host, Mono};
pub(crate) use members::ChangeResponder;
use members::{PendingMembershipChange, RemovalHandover};
use raft::eraftpb::{Entry, Message, MessageType};
use raft::{RawNode, StateRole};
use transfer::LeadershipTransfer;

use crate::ProposeError;
use crate::apply::{PendingProposal, ProposalResponder};
use crate::audit::RaftAudit;
use crate::config::{Config, ReadMode};
use crate::event::RaftEvent;
use crate::lease::{LeaderLease, LeasePromise};
use crate::log::LogStore;
use crate::members::Membership;
use crate::plants::InjectedBugs;
use crate::responder::Responder;
pub(crate) use transfer::TransferResponder;

/// The callback of a read.
pub(crate) type ReadResponder = Responder<()>;

#[derive(Clone, Copy, PartialEq, Eq)]
struct RoleState {
    term: u64,
    role: StateRole,
    leader_id: u64,
}

/// One Raft group's state on this node.
pub(crate) struct RaftGroup {
    pub(crate) id: u32,
    config: Config,
    pub(crate) raw_node: RawNode<LogStore>,
    last_observed_role: RoleState,
    /// The number of election timeouts sampled so far. `election_timeout_ticks` is the latest, in
    /// ticks.
    election_timeout_samples: u64,
    election_timeout_ticks: usize,
    pre_fsync_vote_request: PreFsyncVoteRequest,
    abstention: VoteAbstention,
    /// The term in which this node voted for itself as the sole voter.
    sole_voter_candidate_term: Option<u64>,
    /// The latest term known to be durable.
    durable_term: u64,
    /// The time of the last valid message from a leader, or of boot.
    last_leader_contact: Mono,
    /// The last time that this node was the leader.
    last_led_at: Mono,
    /// The latest term for which this node's vote for itself was emitted.
    reported_self_vote_term: u64,
    /// The latest term for which `TermConfirmed` was emitted.
    reported_confirmed_term: u64,
    pub(crate) commit_index: u64,
    /// The last index applied to the state machine.
    pub(crate) applied_index: u64,
    /// The last index passed to the state machine, committed or not. Used by the injected bug
    /// `uncommitted_applied`.
    last_dispatched_index: u64,
    /// The commit index has advanced but is not in the WAL yet. The next batch will include it.
    pub(crate) commit_unwritten: bool,
    /// A peer's snapshot is being made durable. The group does not tick meanwhile.
    pub(crate) is_installing_snapshot: bool,
    /// The number of this group's WAL batches that have not completed.
    pub(crate) pending_wal_batches: u64,
    /// The proposals received in this iteration of the loop.
    pub(crate) unappended_proposals: Vec<(Entry, ProposalResponder)>,
    commit_waiters: VecDeque<PendingProposal>,
    /// Batches of proposals passed to the state machine but not applied yet.
    /// `applying_proposal_count` is the number of proposals in them.
    applying_batches: VecDeque<ApplyingBatch>,
    applying_proposal_count: usize,
    /// The size of the proposals in `commit_waiters` and `applying_batches`.
    pending_proposal_bytes: u64,
    /// Reads for which no read index has been requested yet.
    new_reads: Vec<ReadResponder>,
    /// The arrival time of the oldest read in `new_reads`.
    new_reads_since: Mono,
    /// Reads waiting for a read index, as (request number, request time, callbacks).
    unconfirmed_reads: VecDeque<(u64, Mono, Vec<ReadResponder>)>,
    last_read_request_id: u64,
    /// The number of the last read index request that was confirmed, or abandoned when the term
    /// ended.
    resolved_read_request_id: u64,
    /// Confirmed reads waiting for the state machine to reach their read index.
    confirmed_reads: Vec<(u64, ReadResponder)>,
    /// The highest count reported in a `WaitersGrew` event.
    reported_waiter_peak: usize,
    /// The (term, index, recipient) of the last `AppendAcked` event.
    pub(crate) last_append_acked_event: (u64, u64, u64),
    injected_bugs: InjectedBugs,
    /// With `reads = "lease"`: this node's promise to the leader not to vote for another node.
    lease_promise: Option<LeasePromise>,
    /// Whether this node has received a message from a leader since boot.
    has_seen_leader: bool,
    /// With `reads = "lease"`: the lease that this node holds while it is the leader.
    lease: Option<LeaderLease>,
    /// The lease expiry last reported in a `LeaseHeld` event.
    reported_lease_expiry: Mono,
    /// The leadership transfer in progress.
    leader_transfer: Option<LeadershipTransfer>,
    /// The membership currently in effect.
    pub(crate) membership: Membership,
    /// The membership change in progress, if it was requested from this leader.
    pending_membership_change: Option<PendingMembershipChange>,
    /// The progress of this leader's handover, if a membership change removes it from the voters.
    removal_handover: Option<RemovalHandover>,
    election_deferral: Option<defer::ElectionDeferral>,
    resend_tracker: resend::ResendTracker,
    disk_stall_detector: disk_stall::DiskStallDetector,
}

impl RaftGroup {
    pub(crate) fn new(
        id: u32,
        raw_node: RawNode<LogStore>,
        config: &Config,
        injected_bugs: InjectedBugs,
        now: Mono,
    ) -> RaftGroup {
        let extra_tick = u64::from(injected_bugs.promise_counts_first_tick);
        let promise = LeasePromise::new(config.tick, config.election_tick_range().0 + extra_tick);
        let drift = if injected_bugs.lease_ignores_drift { Ratio(0) } else { config.lease_drift };
        let lease_promise = (config.reads == ReadMode::Lease).then_some(promise);
        let lease = lease_promise.map(|p| LeaderLease::new(raw_node.raft.id, p, drift));
        let last_observed_role = RoleState {
            term: raw_node.raft.term,
            role: raw_node.raft.state,
            leader_id: raw_node.raft.leader_id,
        };
        let commit_index = raw_node.raft.raft_log.committed;
        let applied_index = raw_node.raft.raft_log.applied;
        RaftGroup {
            id,
            config: config.clone(),
            abstention: VoteAbstention::new(config, &raw_node),
            raw_node,
            last_observed_role,
            election_timeout_samples: 0,
            election_timeout_ticks: 0,
            durable_term: 0,
            pre_fsync_vote_request: PreFsyncVoteRequest::default(),
            sole_voter_candidate_term: None,
            last_leader_contact: now,
            last_led_at: now,
            reported_self_vote_term: 0,
            reported_confirmed_term: 0,
            commit_index,
            applied_index,
            last_dispatched_index: applied_index,
            commit_unwritten: false,
            is_installing_snapshot: false,
            pending_wal_batches: 0,
            unappended_proposals: Vec::new(),
            commit_waiters: VecDeque::new(),
            applying_batches: VecDeque::new(),
            applying_proposal_count: 0,
            pending_proposal_bytes: 0,
            new_reads: Vec::new(),
            new_reads_since: now,
            unconfirmed_reads: VecDeque::new(),
            last_read_request_id: 0,
            resolved_read_request_id: 0,
            confirmed_reads: Vec::new(),
            reported_waiter_peak: 0,
            last_append_acked_event: (0, 0, 0),
            injected_bugs,
            lease_promise,
            has_seen_leader: false,
            lease,
            reported_lease_expiry: Mono(0),
            leader_transfer: None,
            membership: Membership::default(),
            pending_membership_change: None,
            removal_handover: None,
            election_deferral: None,
            resend_tracker: resend::ResendTracker::new(config.append_timeout),
            disk_stall_detector: disk_stall::DiskStallDetector::new(config.disk_stall_timeout()),
        }
    }

    pub(crate) fn is_leader(&self) -> bool {
        self.raw_node.raft.state == StateRole::Leader
    }

    /// Returns whether the next Ready will install a peer's snapshot.
    pub(crate) fn has_snapshot_to_install(&self) -> bool {
        self.raw_node.raft.raft_log.unstable.snapshot.is_some()
    }

    /// Returns the leader's id, or 0 if unknown. A non-member returns 0, because it no longer
    /// receives updates and must not redirect clients to a stale leader.
    pub(crate) fn leader(&self) -> u64 {
        let raft = &self.raw_node.raft;
        if self.membership.is_member(raft.id) { raft.leader_id } else { 0 }
    }

    /// Samples the next election timeout.
    pub(crate) fn resample_election_timeout(&mut self, host: &Host) {
        let (min, max) = self.config.election_tick_range();
        let key = u64::from(self.id) << 32 | self.election_timeout_samples;
        self.election_timeout_samples += 1;
        self.election_timeout_ticks = (min + host.rng("election", key).below(max - min)) as usize;
        self.raw_node.raft.set_randomized_election_timeout(self.election_timeout_ticks);
    }

    /// Returns the number of ticks until the next timer expires.
    pub(crate) fn ticks_until_timeout(&self) -> u64 {
        let raft = &self.raw_node.raft;
        let ticks = if self.is_leader() {
            let heartbeat = raft.heartbeat_timeout().saturating_sub(raft.heartbeat_elapsed());
            let quorum = raft.election_timeout().saturating_sub(raft.election_elapsed);
            heartbeat.min(quorum)
        } else if !raft.promotable() {
            // This node is not a voter, so it never campaigns.
            raft.election_timeout()
        } else {
            raft.randomized_election_timeout().saturating_sub(raft.election_elapsed)
        };
        ticks.max(1) as u64
    }

    /// Advances the group by one tick. Returns true if there may be work to process.
    pub(crate) fn tick(&mut self, host: &Host, now: Mono) -> bool {
        if self.is_ticking_paused()
            || self.is_candidate_stuck_by_bug()
            || self.is_catching_up(host)
            || self.is_deferring_election(now)
        {
            return false;
        }
        if self.handle_sole_voter_timeout(host, now) {
            return true;
        }
        let old_role = self.raw_node.raft.state;
        if old_role == StateRole::Leader {
            self.last_led_at = now;
        }
        let ready = self.raw_node.tick();
        self.check_transfer_outcome();
        if !ready {
            return false;
        }
        if old_role == StateRole::Follower && self.raw_node.raft.state != StateRole::Follower {
            let silent_ns =
                host::unit::nanos(now.since(self.last_leader_contact.max(self.last_led_at)));
            host.emit(RaftEvent::ElectionTimeout { group: self.id, silent_ns });
        }
        let repeated_campaign =
            old_role == self.raw_node.raft.state && old_role != StateRole::Leader;
        self.handle_role_change(host, repeated_campaign);
        true
    }

    /// Handles a message from a peer.
    pub(crate) fn step(&mut self, host: &Host, now: Mono, mut message: Message) {
        if self.buffer_vote_response(&message)
            || self.abstains_from(host, &message)
            || self.requests_reserved_vote(now, &message)
        {
            return;
        }
        let vote_request = self.describe_vote_request(&message);
        let is_timeout_now = message.get_msg_type() == MessageType::MsgTimeoutNow;
        let ignore = self.promise_forbids_vote(now, &message)
            || self.is_non_member_vote_request(now, &message);
        self.renew_promise_on_vote_request(now, &message);
        if ignore
            || (self.is_installing_snapshot && is_timeout_now)
            || self.inject_incoming_bugs(&mut message)
        {
            return;
        }
        if self.handle_sole_voter_timeout_now(host, &message) {
            return;
        }
        if self.injected_bugs.vote_withheld && self.has_seen_leader && is_vote_request(&message) {
            return;
        }
        let state_before = self.state_if_sender_is_stale(&message);
        self.step_admitted_message(host, now, message);
        self.assert_unchanged(state_before);
        if let Some((ballot, decision)) = vote_request
            && ballot == (self.raw_node.raft.term, self.raw_node.raft.vote)
        {
            host.emit(decision);
        }
    }

    /// If `message` asks for a vote that this node has not cast yet, returns its term and candidate,
    /// and the event for granting it.
    fn describe_vote_request(&self, message: &Message) -> Option<((u64, u64), RaftAudit)> {
        let raft = &self.raw_node.raft;
        let ballot = (message.term, message.from);
        if message.get_msg_type() != MessageType::MsgRequestVote || ballot == (raft.term, raft.vote)
        {
            return None;
        }
        let decision = RaftAudit::VoteDecided {
            group: self.id,
            candidate: message.from,
            candidate_log: (message.log_term, message.index),
            own_log: (raft.raft_log.last_term(), raft.raft_log.last_index()),
        };
        Some((ballot, decision))
    }

    // Inlined, because a message is too large to move again.
    #[inline(always)]
    fn step_admitted_message(&mut self, host: &Host, now: Mono, mut message: Message) {
        use MessageType::{MsgAppend, MsgHeartbeat, MsgSnapshot};
        self.report_committed_resend(host, &message);
        self.maybe_defer_election(now, &message);
        let term_notice = self.stale_term_response(&message);
        self.count_learner_as_voter(&mut message);
        self.handle_lease_stamp(host, now, &mut message);
        let from = message.from;
        let term = message.term;
        let from_leader = matches!(message.get_msg_type(), MsgAppend | MsgHeartbeat | MsgSnapshot);
        let elapsed = self.elapsed_ticks_to_undo_reset(&message);
        let timer = self.save_election_timer(&message);
        let rejection = self.rejection_if_entries_lost(host, &mut message);
        self.reset_progress_if_log_lost(&message);
        let summary = (message.get_msg_type(), message.commit, message.reject);
        let is_empty_append = message.get_msg_type() == MsgAppend && message.entries.is_empty();
        let committed_before = self.raw_node.raft.raft_log.committed;
        // The possible errors are a message from an unknown peer and a dropped proposal. Neither
        // needs a response here.
        let _ = self.raw_node.step(message);
        if is_empty_append && self.raw_node.raft.raft_log.committed > committed_before {
            self.drop_commit_notice_response();
        }
        self.inject_commit_bugs(from, term, summary);
        if let Some(rejection) = rejection {
            self.raw_node.raft.msgs.push(rejection);
        }
        if let Some(term_notice) = term_notice {
            self.raw_node.raft.msgs.push(term_notice);
        }
        if from_leader && self.raw_node.raft.term == term && self.raw_node.raft.leader_id == from {
            (self.last_leader_contact, self.has_seen_leader) = (now, true);
            if summary.0 == MsgHeartbeat {
                host.emit(RaftAudit::HeartbeatAccepted { group: self.id, term, leader: from });
            }
        } else if from_leader && self.injected_bugs.stale_leader_renews_promise {
            self.last_leader_contact = now;
        }
        if let Some(elapsed) = elapsed {
            self.raw_node.raft.election_elapsed = elapsed;
        }
        self.handle_role_change(host, false);
        self.restore_election_timer(timer);
    }

    /// Drops the response to an append that only advanced the commit index. It repeats an earlier
    /// acknowledgement, and would be a quarter of a write's messages. If the leader missed that
    /// acknowledgement, it sends another append after the next heartbeat, which gets a response.
    fn drop_commit_notice_response(&mut self) {
        let is_ack = |response: &mut Message| {
            response.get_msg_type() == MessageType::MsgAppendResponse && !response.reject
        };
        self.raw_node.raft.msgs.pop_if(is_ack);
    }

    /// Emits `AppendRepeated` if `append_timeout` is set and a leader resends entries that this
    /// node knows to be committed.
    fn report_committed_resend(&self, host: &Host, message: &Message) {
        let term = self.raw_node.raft.term;
        let committed = self.raw_node.raft.raft_log.committed;
        let last = message.entries.last().filter(|last| last.index <= committed);
        if let Some(last) =
            last.filter(|_| message.term >= term && self.resend_tracker.is_enabled())
        {
            host.emit(RaftEvent::AppendRepeated { group: self.id, last: last.index, committed });
        }
    }

    /// Injected bug `heartbeat_resets_nothing`: for a heartbeat from the known leader, returns the
    /// elapsed election ticks so that the caller can undo the timer reset.
    fn elapsed_ticks_to_undo_reset(&self, message: &Message) -> Option<usize> {
        let raft = &self.raw_node.raft;
        let is_leader_heartbeat = message.get_msg_type() == MessageType::MsgHeartbeat
            && (message.term, message.from) == (raft.term, raft.leader_id);
        (self.injected_bugs.heartbeat_resets_nothing && is_leader_heartbeat)
            .then_some(raft.election_elapsed)
    }

    /// Makes the election timeout deterministic again, and handles and reports any change of term,
    /// role or leader. `repeated_campaign` marks a campaign that changed neither term nor role.
    pub(crate) fn handle_role_change(&mut self, host: &Host, repeated_campaign: bool) {
        let raft = &self.raw_node.raft;
        let current = RoleState { term: raft.term, role: raft.state, leader_id: raft.leader_id };
        if current == self.last_observed_role && !repeated_campaign {
            if raft.randomized_election_timeout() != self.election_timeout_ticks {
                self.raw_node.raft.set_randomized_election_timeout(self.election_timeout_ticks);
            }
            return;
        }
        let before = std::mem::replace(&mut self.last_observed_role, current);
        self.resample_election_timeout(host);
        self.update_lease_for_role(host, before.role, before.term);
        self.check_transfer_outcome();
        let group = self.id;
        let term = current.term;
        let campaigned = current.role == StateRole::Candidate
            || (current.role == StateRole::Leader && before.term != term);
        if campaigned && (before.term != term || repeated_campaign) {
            host.emit(RaftEvent::Candidate { group, term });
        }
        match current.role {
            StateRole::PreCandidate => host.emit(RaftEvent::PreCandidate { group, term }),
            StateRole::Candidate => {}
            StateRole::Follower => {
                host.emit(RaftEvent::Follower { group, term, leader: current.leader_id });
            }
            StateRole::Leader => {
                let log = self.raw_node.store();
                let last =
                    log.position_at(log.last_entry_index()).expect("the last entry is in the log");
                let last_index = last.index;
                let last_term = last.term;
                let chain = last.chain_hash;
                host.emit(RaftEvent::Leader { group, term, last_index, last_term, chain });
                self.rewrite_old_entry_terms();
            }
        }
        if before.role == StateRole::Leader && current.role != StateRole::Leader {
            self.pending_membership_change = None;
            self.redirect_reads(current.leader_id);
            self.fail_pending_if_disk_stalled();
        }
    }

    /// Emits the events for a message that is being passed to the transport.
    pub(crate) fn report_outgoing_vote(&mut self, host: &Host, me: u64, message: &Message) {
        let group = self.id;
        let term = message.term;
        match message.get_msg_type() {
            MessageType::MsgHeartbeatResponse if self.reported_confirmed_term < term => {
                self.reported_confirmed_term = term;
                host.emit(RaftAudit::TermConfirmed { group, term });
            }
            MessageType::MsgRequestVoteResponse if !message.reject => {
                host.emit(RaftEvent::VoteGranted { group, term, to: message.to });
            }
            MessageType::MsgRequestVote
                if self.reported_self_vote_term < term
                    && !self.pre_fsync_vote_request.is_pending() =>
            {
                self.reported_self_vote_term = term;
                host.emit(RaftEvent::VoteGranted { group, term, to: me });
            }
            _ => {}
        }
    }

    /// Appends this iteration's proposals to the log, using one Raft message.
    pub(crate) fn append_new_proposals(&mut self, host: &Host) {
        if self.unappended_proposals.is_empty() {
            return;
        }
        let capacity = if self.is_leader() { self.admissible_proposal_count() } else { usize::MAX };
        for (_, reply) in
            self.unappended_proposals.drain(capacity.min(self.unappended_proposals.len())..)
        {
            reply.respond(Err(ProposeError::Dropped));
        }
        if capacity == 0 {
            return;
        }
        let (entries, replies): (Vec<Entry>, Vec<ProposalResponder>) =
            self.unappended_proposals.drain(..).unzip();
        if !self.is_leader() {
            let leader = self.leader();
            for reply in replies {
                reply.respond(Err(ProposeError::NotLeader { leader }));
            }
            return;
        }
        let proposed: Vec<_> =
            entries.iter().map(|it| (admission::proposal_size(it), it.context.clone())).collect();
        let mut message = Message::default();
        message.set_msg_type(MessageType::MsgPropose);
        message.from = self.raw_node.raft.id;
        message.set_entries(entries.into());
        let term = self.raw_node.raft.term;
        let accepted = self.raw_node.step(message).is_ok();
        if accepted {
            let last = self.raw_node.raft.raft_log.last_index();
            let first = last + 1 - replies.len() as u64;
            self.pending_proposal_bytes += proposed.iter().map(|(size, _)| size).sum::<u64>();
            let waiter = |((index, reply), (size_bytes, context))| PendingProposal {
                index,
                term,
                context,
                size_bytes,
                reply,
            };
            self.commit_waiters.extend((first..).zip(replies).zip(proposed).map(waiter));
        } else {
            // Raft accepts all entries of a message or none, so none of these is in any log.
            replies.into_iter().for_each(|reply| reply.respond(Err(ProposeError::Dropped)));
        }
        self.handle_role_change(host, false);
    }

    /// Returns whether any proposal is waiting to be committed.
    pub(crate) fn has_commit_waiters(&self) -> bool {
        !self.commit_waiters.is_empty()
    }

    /// Removes and returns the waiters for entries up to `index`, in order.
    pub(crate) fn take_waiters_up_to(&mut self, index: u64) -> Vec<PendingProposal> {
        let n = self.commit_waiters.partition_point(|w| w.index <= index);
        if n == 0 {
            return Vec::new();
        }
        let bytes = self.commit_waiters.range(..n).map(|waiter| waiter.size_bytes).sum();
        self.applying_batches.push_back(ApplyingBatch {
            last_index: index,
            proposal_count: n,
            bytes,
        });
        self.applying_proposal_count += n;
        self.commit_waiters.drain(..n).collect()
    }

    /// Fails the local proposals that entries of `term` overwrote from index `first` on. Their
    /// outcome is unknown: another node may still have the old entries, win an election and commit
    /// them (figure 8 of the Raft paper). Only the entry *applied* at an index settles the outcome,
    /// and this node does not keep the waiters that long.
    pub(crate) fn fail_overwritten_waiters(&mut self, first: u64, term: u64) {
        if self.injected_bugs.answer_by_index_alone {
            return;
        }
        while self.commit_waiters.back().is_some_and(|w| w.index >= first && w.term < term) {
            let waiter = self.commit_waiters.pop_back().expect("checked by the loop condition");
            self.pending_proposal_bytes -= waiter.size_bytes;
            waiter.reply.respond(Err(ProposeError::Stopped));
        }
    }

    /// Emits `Replaced` if appending at index `first` overwrites existing entries.
    pub(crate) fn emit_if_entries_replaced(&self, host: &Host, first: u64) {
        let log = self.raw_node.store();
        if let Some(end) = (first <= log.last_entry_index())
            .then(|| log.position_at(log.last_entry_index()))
            .flatten()
        {
            let group = self.id;
            let term = self.raw_node.raft.term;
            let last = end.index;
            let last_term = end.term;
            host.emit(RaftEvent::Replaced { group, term, first, last, last_term });
        }
    }

    /// Advances Raft's applied index to `index`, capped at the committed and persisted indices.
    pub(crate) fn advance_applied(&mut self, index: u64) {
        let log = &self.raw_node.raft.raft_log;
        let capped = index.min(log.committed).min(log.persisted);
        if capped > log.applied {
            self.raw_node.advance_apply_to(capped);
        }
    }
}

fn is_vote_request(message: &Message) -> bool {
    use MessageType::{MsgRequestPreVote, MsgRequestVote};
    matches!(message.get_msg_type(), MsgRequestVote | MsgRequestPreVote)
}

/// Builds the log entry for a proposal.
pub(crate) fn proposal_entry(context: Bytes, data: Bytes) -> Entry {
    let mut entry = Entry::default();
    (entry.context, entry.data) = (context, data);
    entry
}
