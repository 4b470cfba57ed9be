//! Membership changes on one node. Every node switches to a configuration when its entry is
//! committed. The leader runs one change at a time: new voters first become learners if that was
//! requested, then the group enters a joint configuration, then it leaves it. Any leader of a group
//! in a joint configuration completes the change, even if it did not start it.
//!
//! A leader that is being removed from the voters transfers leadership before leaving the joint
//! configuration. If the transfer fails, it leaves anyway, sends `MsgTimeoutNow` to the most
//! up-to-date remaining voter, and steps down. A removed node that is unaware of its removal keeps
//! campaigning, but nodes in contact with a leader ignore it.
//!
//! Not supported: aborting a change once the joint configuration is in the log. The current or next
//! leader completes it.

use host::{Host, Mono};
use raft::eraftpb::{
    ConfChangeSingle, ConfChangeType, ConfChangeV2, ConfState, Entry, Message, MessageType,
};

use super::RaftGroup;
use crate::ProposeError;
use crate::event::RaftEvent;
use crate::members::{
    Membership, MembershipOutcome, MembershipRefusal, TargetMembership, decode_conf_change,
    enter_joint_entry, ids_to_bitmask, is_conf_change, leave_joint_entry,
};
use crate::responder::Responder;

/// The callback of a membership change.
pub(crate) type ChangeResponder = Responder<MembershipOutcome>;

/// The time that a new voter has to catch up, in maximum election timeouts.
const CATCH_UP_ELECTION_TIMEOUTS: u32 = 20;

/// A membership change in progress at the leader that received the request.
pub(super) struct PendingMembershipChange {
    target: TargetMembership,
    stage: MembershipChangeStage,
    reply_callbacks: Vec<ChangeResponder>,
}

impl PendingMembershipChange {
    fn finish(self, end: MembershipOutcome) {
        self.reply_callbacks.into_iter().for_each(|reply| reply.respond(Ok(end)));
    }
}

#[derive(Clone, Copy)]
enum MembershipChangeStage {
    /// The new voters are, or are becoming, learners. They must replicate the log up to
    /// `target_index`.
    CatchingUp { target_index: u64, deadline: Mono },
    /// The group is entering or leaving the joint configuration for the target.
    JointConsensus,
}

/// The progress of the leadership transfer that a leader attempts before it leaves the voters.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum RemovalHandover {
    /// The transfer starts at this time, so that the other nodes can switch configuration first.
    ScheduledAt(Mono),
    /// The transfer has been attempted.
    Attempted,
}

impl RaftGroup {
    /// Starts a membership change.
    pub(crate) fn change_membership(
        &mut self,
        host: &Host,
        now: Mono,
        (target, host_ids): (TargetMembership, &[u64]),
        reply: ChangeResponder,
    ) {
        // Append earlier proposals first, so that they precede the change in the log.
        self.append_new_proposals(host);
        if !self.is_leader() {
            return reply.respond(Err(ProposeError::NotLeader { leader: self.leader() }));
        }
        let refuse = |refusal| Ok(MembershipOutcome::Refused(refusal));
        let target = match target.validated(|id| host_ids.contains(&id)) {
            Ok(target) => target,
            Err(refusal) => return reply.respond(refuse(refusal)),
        };
        if !self.injected_bugs.second_change_while_pending {
            let Some(reply) = self.attach_to_pending_change(&target, reply) else { return };
            if self.pending_membership_change.is_some() || self.membership.is_joint() {
                return reply.respond(refuse(MembershipRefusal::Pending));
            }
            // The log may contain an earlier leader's change whose outcome is not known yet.
            if !self.raw_node.raft.commit_to_current_term() || self.raw_node.raft.has_pending_conf()
            {
                return reply.respond(Err(ProposeError::Dropped));
            }
            return self.begin_membership_change(host, now, target, reply);
        }
        self.begin_membership_change(host, now, target, reply);
    }

    /// Attaches `reply` to the change in progress if that has the same target. Otherwise returns
    /// `reply`.
    fn attach_to_pending_change(
        &mut self,
        target: &TargetMembership,
        reply: ChangeResponder,
    ) -> Option<ChangeResponder> {
        let Membership { voters, learners, .. } = &self.membership;
        if self.pending_membership_change.is_none()
            && self.membership.is_joint()
            && (voters, learners) == (&target.voters, &target.learners)
        {
            // An earlier leader began it.
            let target = target.clone();
            self.pending_membership_change = Some(PendingMembershipChange {
                target,
                stage: MembershipChangeStage::JointConsensus,
                reply_callbacks: Vec::new(),
            });
        }
        match &mut self.pending_membership_change {
            Some(change) if change.target == *target => change.reply_callbacks.push(reply),
            _ => return Some(reply),
        }
        None
    }

    fn begin_membership_change(
        &mut self,
        host: &Host,
        now: Mono,
        target: TargetMembership,
        reply: ChangeResponder,
    ) {
        if self.membership.matches_target(&target) {
            return reply.respond(Ok(MembershipOutcome::Done { index: self.membership.index }));
        }
        if target.since.is_some_and(|index| index != self.membership.index) {
            return reply.respond(Ok(MembershipOutcome::Refused(MembershipRefusal::Moved)));
        }
        let learner_step = self.membership.target_via_learners(&target);
        let deadline = now + self.config.election_timeout.max * CATCH_UP_ELECTION_TIMEOUTS;
        let stage = match learner_step {
            Some(_) => MembershipChangeStage::CatchingUp {
                target_index: self.raw_node.raft.raft_log.last_index(),
                deadline,
            },
            None => MembershipChangeStage::JointConsensus,
        };
        let started = match &learner_step {
            Some(learner_step) if self.membership.matches_target(learner_step) => true,
            learner_step => {
                self.propose_enter_joint(host, learner_step.as_ref().unwrap_or(&target))
            }
        };
        match started {
            true => {
                self.pending_membership_change =
                    Some(PendingMembershipChange { target, stage, reply_callbacks: vec![reply] })
            }
            false => reply.respond(Err(ProposeError::Dropped)),
        }
    }

    /// Proposes entering the joint configuration for `target`. Returns false if Raft rejects the
    /// proposal.
    fn propose_enter_joint(&mut self, host: &Host, target: &TargetMembership) -> bool {
        let entry = enter_joint_entry(&self.membership, target);
        self.propose_conf_change(host, entry)
    }

    fn propose_conf_change(&mut self, host: &Host, entry: Entry) -> bool {
        if self.injected_bugs.second_change_while_pending {
            self.raw_node.raft.pending_conf_index = 0;
        }
        let mut message = Message::default();
        message.set_msg_type(MessageType::MsgPropose);
        message.from = self.raw_node.raft.id;
        message.set_entries(vec![entry].into());
        let accepted = self.raw_node.step(message).is_ok();
        self.handle_role_change(host, false);
        accepted
    }

    /// Advances the change in progress, or leaves a joint configuration, if that is possible now.
    pub(crate) fn advance_membership_change(&mut self, host: &Host, now: Mono) {
        if self.pending_membership_change.is_none() && !self.membership.is_joint() {
            return;
        }
        let raft = &self.raw_node.raft;
        let settled = raft.commit_to_current_term() && !raft.has_pending_conf();
        if !self.is_leader() || !settled || self.is_transferring() {
            return;
        }
        if self.membership.is_joint() {
            self.propose_leave_joint(host, now);
            return;
        }
        let Some(PendingMembershipChange {
            target,
            stage: MembershipChangeStage::CatchingUp { target_index, deadline },
            ..
        }) = &self.pending_membership_change
        else {
            return;
        };
        let goal = *target_index;
        let until = *deadline;
        let matched = |id: &u64| raft.prs().get(*id).map_or(0, |p| p.matched);
        if target.voters.iter().all(|id| matched(id) >= goal) {
            let target = target.clone();
            if self.propose_enter_joint(host, &target)
                && let Some(change) = &mut self.pending_membership_change
            {
                change.stage = MembershipChangeStage::JointConsensus;
            }
        } else if now >= until
            && let Some(change) = self.pending_membership_change.take()
        {
            change.finish(MembershipOutcome::Refused(MembershipRefusal::Behind));
        }
    }

    /// Proposes leaving the joint configuration. A leader that is being removed from the voters
    /// first attempts a transfer.
    fn propose_leave_joint(&mut self, host: &Host, now: Mono) {
        if !self.membership.voters.contains(&self.raw_node.raft.id) {
            match self.removal_handover {
                None => {
                    self.removal_handover =
                        Some(RemovalHandover::ScheduledAt(now + self.config.heartbeat_interval()));
                    return;
                }
                Some(RemovalHandover::ScheduledAt(from)) if now < from => return,
                Some(RemovalHandover::ScheduledAt(_)) => {
                    self.removal_handover = Some(RemovalHandover::Attempted);
                    if let Some(to) = self.best_successor() {
                        return self.transfer_leadership(host, to, Responder::new(|_| {}));
                    }
                }
                Some(RemovalHandover::Attempted) => {}
            }
        }
        self.propose_conf_change(host, leave_joint_entry());
    }

    /// Returns the recently active voter with the highest match index, excluding this node. Ties go
    /// to the first.
    pub(super) fn best_successor(&self) -> Option<u64> {
        let me = self.raw_node.raft.id;
        let prs = self.raw_node.raft.prs();
        let others = self.membership.voters.iter().copied().filter(|id| *id != me);
        let active = others.filter(|id| prs.get(*id).is_some_and(|p| p.recent_active));
        active.rev().max_by_key(|id| prs.get(*id).map_or(0, |p| p.matched))
    }

    /// Applies the configuration changes among committed entries. Returns the new configuration, if
    /// it changed.
    pub(crate) fn apply_committed_conf_changes(
        &mut self,
        host: &Host,
        entries: &[Entry],
    ) -> Option<ConfState> {
        if self.injected_bugs.config_applied_when_appended {
            return None;
        }
        let mut last = None;
        for entry in entries.iter().filter(|e| is_conf_change(e)) {
            last = self.apply_conf_change(host, entry).or(last);
        }
        last
    }

    /// Emits `ConfigAppended` for newly appended changes. With the injected bug
    /// `config_applied_when_appended`, also applies them immediately.
    pub(crate) fn on_conf_changes_appended(&mut self, host: &Host, changes: &[Entry]) {
        for entry in changes {
            let group = self.id;
            let index = entry.index;
            let term = entry.term;
            host.emit(RaftEvent::ConfigAppended { group, index, term });
            if self.injected_bugs.config_applied_when_appended {
                self.apply_conf_change(host, entry);
            }
        }
    }

    /// Applies a configuration change entry. Every node ignores an entry that is invalid for the
    /// current configuration.
    fn apply_conf_change(&mut self, host: &Host, entry: &Entry) -> Option<ConfState> {
        let change = decode_conf_change(entry)?;
        if self.ignores_change_removing_me(&change) {
            return None;
        }
        let conf = match self.injected_bugs.joint_skipped && change.leave_joint() {
            true => self.raw_node.raft.prs().conf().to_conf_state(),
            false => self.raw_node.apply_conf_change(&change).ok()?,
        };
        let conf = match self.injected_bugs.joint_skipped && !change.leave_joint() {
            true => {
                self.raw_node.apply_conf_change(&decode_conf_change(&leave_joint_entry())?).ok()?
            }
            false => conf,
        };
        let membership = Membership::new(entry.index, &conf);
        self.removal_handover = None;
        // Respond before the leader steps down because of this change, since the request has
        // succeeded.
        let is_done = |change: &mut PendingMembershipChange| {
            membership.matches_target(&change.target)
                || (self.injected_bugs.change_acked_while_joint
                    && membership.voters == change.target.voters)
        };
        if let Some(change) = self.pending_membership_change.take_if(is_done) {
            change.finish(MembershipOutcome::Done { index: membership.index });
        }
        let me = self.raw_node.raft.id;
        let was_member = self.membership.is_member(me);
        self.set_membership(host, membership);
        if was_member && !self.membership.is_member(me) {
            // A removed node receives no more log updates, so it cannot learn the outcome of
            // pending requests.
            self.fail_pending_requests();
        }
        Some(conf)
    }

    /// Injected bug `removed_still_votes`: returns whether this node, a voter other than the
    /// leader, ignores a change that removes it.
    fn ignores_change_removing_me(&self, change: &ConfChangeV2) -> bool {
        let me = self.raw_node.raft.id;
        let removes = |step: &ConfChangeSingle| {
            step.node_id == me && step.get_change_type() == ConfChangeType::RemoveNode
        };
        let voter = self.membership.is_voter(me) && !self.is_leader();
        self.injected_bugs.removed_still_votes && voter && change.changes.iter().any(removes)
    }

    /// Switches to `membership`, and updates the lease and leadership accordingly.
    pub(crate) fn set_membership(&mut self, host: &Host, membership: Membership) {
        let group = self.id;
        let index = membership.index;
        let [voters, outgoing, learners] =
            [&membership.voters, &membership.outgoing, &membership.learners]
                .map(|ids| ids_to_bitmask(ids));
        host.emit(RaftEvent::ConfigChanged { group, index, voters, outgoing, learners });
        let keeps_lease = self.injected_bugs.lease_ignores_new_voters && self.is_leader();
        let ends_early = !keeps_lease
            && self
                .lease
                .as_mut()
                .is_some_and(|lease| lease.set_voters(&membership.voters, &membership.outgoing));
        self.membership = membership;
        if ends_early && self.reported_lease_expiry > Mono(0) {
            let term = self.raw_node.raft.term;
            host.emit(RaftEvent::LeaseEnded { group, term });
            self.reported_lease_expiry = Mono(0);
        }
        let me = self.raw_node.raft.id;
        if self.is_leader() && !self.membership.is_voter(me) {
            self.resign_to_successor(host);
        }
    }

    /// Steps down because this node is no longer a voter, and sends `MsgTimeoutNow` to a successor.
    fn resign_to_successor(&mut self, host: &Host) {
        let id = self.raw_node.raft.id;
        let term = self.raw_node.raft.term;
        if let Some(to) = self.best_successor() {
            host.emit(RaftEvent::TransferStarted { group: self.id, term, to });
            let mut timeout_now = Message { from: id, to, term, ..Message::default() };
            timeout_now.set_msg_type(MessageType::MsgTimeoutNow);
            self.raw_node.raft.msgs.push(timeout_now);
        }
        self.step_down(host);
    }

    /// Becomes a follower with no known leader.
    pub(super) fn step_down(&mut self, host: &Host) {
        let term = self.raw_node.raft.term;
        self.release_lease(host, term);
        self.raw_node.raft.become_follower(term, 0);
        self.handle_role_change(host, false);
    }

    /// Returns whether the message is a vote request from a non-member while there is a leader.
    /// Such a sender was removed and is unaware of it. Without a leader the request is processed,
    /// because the sender may have a newer configuration. A learner that requests votes is also out
    /// of date, but is not ignored, because it and the leader must converge on one term.
    pub(super) fn is_non_member_vote_request(&self, now: Mono, message: &Message) -> bool {
        use MessageType::{MsgRequestPreVote, MsgRequestVote};
        let is_request = matches!(message.get_msg_type(), MsgRequestVote | MsgRequestPreVote);
        if !is_request || self.membership.is_member(message.from) {
            return false;
        }
        let has_live_leader = self.raw_node.raft.leader_id != 0
            && now.since(self.last_leader_contact) < self.config.election_timeout.min;
        self.is_leader() || has_live_leader
    }

    /// Returns a response that carries this node's term to a leader or candidate of an earlier term
    /// that would otherwise never learn it. That happens when this node cannot campaign, or does
    /// not request the sender's vote because it missed a membership change. raft-rs responds to
    /// stale leaders only with `check_quorum` or `pre_vote`, and never to stale candidates, whose
    /// terms would trail this node's forever.
    pub(super) fn stale_term_response(&self, message: &Message) -> Option<Message> {
        use MessageType::{
            MsgAppend, MsgAppendResponse, MsgHeartbeat, MsgRequestVote, MsgRequestVoteResponse,
        };
        let raft = &self.raw_node.raft;
        let (kind, reject) = match message.get_msg_type() {
            MsgAppend | MsgHeartbeat if !raft.check_quorum && !raft.pre_vote => {
                (MsgAppendResponse, false)
            }
            MsgRequestVote => (MsgRequestVoteResponse, true),
            _ => return None,
        };
        let stuck = !raft.promotable() || !self.membership.is_voter(message.from);
        if message.term >= raft.term || !stuck {
            return None;
        }
        let mut response =
            Message { to: message.from, from: raft.id, reject, ..Message::default() };
        response.set_msg_type(kind);
        response.term = raft.term;
        Some(response)
    }
}

impl RaftGroup {
    /// Injected bug `learner_counts`: returns a copy of a vote request for each learner, if the
    /// request is addressed to the first of the other voters.
    pub(crate) fn inject_learner_vote_requests(&self, message: &Message) -> Vec<Message> {
        use MessageType::{MsgRequestPreVote, MsgRequestVote};
        if !self.injected_bugs.learner_counts {
            return Vec::new();
        }
        let is_request = matches!(message.get_msg_type(), MsgRequestVote | MsgRequestPreVote);
        let me = self.raw_node.raft.id;
        let first = self.membership.voters.iter().find(|id| **id != me);
        if !is_request || first != Some(&message.to) {
            return Vec::new();
        }
        let learners = self.membership.learners.iter();
        learners.map(|id| Message { to: *id, ..message.clone() }).collect()
    }

    /// Injected bug `learner_counts`: attributes a learner's vote to a voter that has not
    /// responded.
    pub(super) fn count_learner_as_voter(&self, message: &mut Message) {
        use MessageType::{MsgRequestPreVoteResponse, MsgRequestVoteResponse};
        let is_vote =
            matches!(message.get_msg_type(), MsgRequestVoteResponse | MsgRequestPreVoteResponse);
        if !self.injected_bugs.learner_counts
            || !is_vote
            || message.reject
            || !self.membership.learners.contains(&message.from)
        {
            return;
        }
        let me = self.raw_node.raft.id;
        let responded = self.raw_node.raft.prs().votes();
        let silent = |id: &&u64| **id != me && !responded.contains_key(id);
        if let Some(voter) = self.membership.voters.iter().find(silent) {
            message.from = *voter;
        }
    }
}
