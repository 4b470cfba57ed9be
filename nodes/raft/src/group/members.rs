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

use super::Group;
use crate::ProposeError;
use crate::event::RaftEvent;
use crate::members::{
    Changed, Membership, Refusal, Target, bits, decode_change, enter_joint, is_change, leave_joint,
};
use crate::responder::Responder;

/// The callback of a membership change.
pub(crate) type ChangeReply = Responder<Changed>;

/// The time that a new voter has to catch up, in maximum election timeouts.
const CATCH_UP_TIMEOUTS: u32 = 20;

/// A membership change in progress at the leader that received the request.
pub(super) struct Change {
    target: Target,
    stage: Stage,
    replies: Vec<ChangeReply>,
}

impl Change {
    fn finish(self, end: Changed) {
        self.replies.into_iter().for_each(|reply| reply.respond(Ok(end)));
    }
}

#[derive(Clone, Copy)]
enum Stage {
    /// The new voters are, or are becoming, learners. They must replicate the log up to `goal`.
    CatchingUp { goal: u64, until: Mono },
    /// The group is entering or leaving the joint configuration for the target.
    Switching,
}

/// The progress of the leadership transfer that a leader attempts before it leaves the voters.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Handover {
    /// The transfer starts at this time, so that the other nodes can switch configuration first.
    ScheduledAt(Mono),
    /// The transfer has been attempted.
    Attempted,
}

impl Group {
    /// Starts a membership change.
    pub(crate) fn change_membership(
        &mut self,
        host: &Host,
        now: Mono,
        (target, host_ids): (Target, &[u64]),
        reply: ChangeReply,
    ) {
        // Append earlier proposals first, so that they precede the change in the log.
        self.propose(host);
        if !self.is_leader() {
            return reply.respond(Err(ProposeError::NotLeader { leader: self.leader() }));
        }
        let refuse = |why| Ok(Changed::Refused(why));
        let target = match target.validated(|id| host_ids.contains(&id)) {
            Ok(target) => target,
            Err(why) => return reply.respond(refuse(why)),
        };
        if !self.plants.second_change_while_pending {
            let Some(reply) = self.join_pending_change(&target, reply) else { return };
            if self.change.is_some() || self.membership.is_joint() {
                return reply.respond(refuse(Refusal::Pending));
            }
            // The log may contain an earlier leader's change whose outcome is not known yet.
            if !self.raw.raft.commit_to_current_term() || self.raw.raft.has_pending_conf() {
                return reply.respond(Err(ProposeError::Dropped));
            }
            return self.begin_change(host, now, target, reply);
        }
        self.begin_change(host, now, target, reply);
    }

    /// Attaches `reply` to the change in progress if that has the same target. Otherwise returns
    /// `reply`.
    fn join_pending_change(&mut self, target: &Target, reply: ChangeReply) -> Option<ChangeReply> {
        let Membership { voters, learners, .. } = &self.membership;
        if self.change.is_none()
            && self.membership.is_joint()
            && (voters, learners) == (&target.voters, &target.learners)
        {
            // An earlier leader began it.
            let target = target.clone();
            self.change = Some(Change { target, stage: Stage::Switching, replies: Vec::new() });
        }
        match &mut self.change {
            Some(change) if change.target == *target => change.replies.push(reply),
            _ => return Some(reply),
        }
        None
    }

    fn begin_change(&mut self, host: &Host, now: Mono, target: Target, reply: ChangeReply) {
        if self.membership.matches_target(&target) {
            return reply.respond(Ok(Changed::Done { index: self.membership.index }));
        }
        if target.since.is_some_and(|index| index != self.membership.index) {
            return reply.respond(Ok(Changed::Refused(Refusal::Moved)));
        }
        let learner_step = self.membership.catch_up_target(&target);
        let until = now + self.config.election_timeout.max * CATCH_UP_TIMEOUTS;
        let stage = match learner_step {
            Some(_) => Stage::CatchingUp { goal: self.raw.raft.raft_log.last_index(), until },
            None => Stage::Switching,
        };
        let started = match &learner_step {
            Some(learner_step) if self.membership.matches_target(learner_step) => true,
            learner_step => {
                self.propose_enter_joint(host, learner_step.as_ref().unwrap_or(&target))
            }
        };
        match started {
            true => self.change = Some(Change { target, stage, replies: vec![reply] }),
            false => reply.respond(Err(ProposeError::Dropped)),
        }
    }

    /// Proposes entering the joint configuration for `target`. Returns false if Raft rejects the
    /// proposal.
    fn propose_enter_joint(&mut self, host: &Host, target: &Target) -> bool {
        let entry = enter_joint(&self.membership, target);
        self.append_change(host, entry)
    }

    fn append_change(&mut self, host: &Host, entry: Entry) -> bool {
        if self.plants.second_change_while_pending {
            self.raw.raft.pending_conf_index = 0;
        }
        let mut message = Message::default();
        message.set_msg_type(MessageType::MsgPropose);
        message.from = self.raw.raft.id;
        message.set_entries(vec![entry].into());
        let accepted = self.raw.step(message).is_ok();
        self.observe_role(host, false);
        accepted
    }

    /// Advances the change in progress, or leaves a joint configuration, if that is possible now.
    pub(crate) fn advance_change(&mut self, host: &Host, now: Mono) {
        if self.change.is_none() && !self.membership.is_joint() {
            return;
        }
        let raft = &self.raw.raft;
        let settled = raft.commit_to_current_term() && !raft.has_pending_conf();
        if !self.is_leader() || !settled || self.is_transferring() {
            return;
        }
        if self.membership.is_joint() {
            self.propose_leave_joint(host, now);
            return;
        }
        let Some(Change { target, stage: Stage::CatchingUp { goal, until }, .. }) = &self.change
        else {
            return;
        };
        let goal = *goal;
        let until = *until;
        let matched = |id: &u64| raft.prs().get(*id).map_or(0, |p| p.matched);
        if target.voters.iter().all(|id| matched(id) >= goal) {
            let target = target.clone();
            if self.propose_enter_joint(host, &target)
                && let Some(change) = &mut self.change
            {
                change.stage = Stage::Switching;
            }
        } else if now >= until
            && let Some(change) = self.change.take()
        {
            change.finish(Changed::Refused(Refusal::Behind));
        }
    }

    /// Proposes leaving the joint configuration. A leader that is being removed from the voters
    /// first attempts a transfer.
    fn propose_leave_joint(&mut self, host: &Host, now: Mono) {
        if !self.membership.voters.contains(&self.raw.raft.id) {
            match self.handover {
                None => {
                    self.handover = Some(Handover::ScheduledAt(now + self.config.heartbeat()));
                    return;
                }
                Some(Handover::ScheduledAt(from)) if now < from => return,
                Some(Handover::ScheduledAt(_)) => {
                    self.handover = Some(Handover::Attempted);
                    if let Some(to) = self.best_voter() {
                        return self.transfer_leadership(host, to, Responder::new(|_| {}));
                    }
                }
                Some(Handover::Attempted) => {}
            }
        }
        self.append_change(host, leave_joint());
    }

    /// Returns the recently active voter with the highest match index, excluding this node. Ties go
    /// to the first.
    pub(super) fn best_voter(&self) -> Option<u64> {
        let me = self.raw.raft.id;
        let prs = self.raw.raft.prs();
        let others = self.membership.voters.iter().copied().filter(|id| *id != me);
        let active = others.filter(|id| prs.get(*id).is_some_and(|p| p.recent_active));
        active.rev().max_by_key(|id| prs.get(*id).map_or(0, |p| p.matched))
    }

    /// Applies the configuration changes among committed entries. Returns the new configuration, if
    /// it changed.
    pub(crate) fn apply_committed_changes(
        &mut self,
        host: &Host,
        entries: &[Entry],
    ) -> Option<ConfState> {
        if self.plants.config_applied_when_appended {
            return None;
        }
        let mut last = None;
        for entry in entries.iter().filter(|e| is_change(e)) {
            last = self.apply_change(host, entry).or(last);
        }
        last
    }

    /// Emits `ConfigAppended` for newly appended changes. With the injected bug
    /// `config_applied_when_appended`, also applies them immediately.
    pub(crate) fn on_changes_appended(&mut self, host: &Host, changes: &[Entry]) {
        for entry in changes {
            let group = self.id;
            let index = entry.index;
            let term = entry.term;
            host.emit(RaftEvent::ConfigAppended { group, index, term });
            if self.plants.config_applied_when_appended {
                self.apply_change(host, entry);
            }
        }
    }

    /// Applies a configuration change entry. Every node ignores an entry that is invalid for the
    /// current configuration.
    fn apply_change(&mut self, host: &Host, entry: &Entry) -> Option<ConfState> {
        let change = decode_change(entry)?;
        if self.ignores_own_removal(&change) {
            return None;
        }
        let conf = match self.plants.joint_skipped && change.leave_joint() {
            true => self.raw.raft.prs().conf().to_conf_state(),
            false => self.raw.apply_conf_change(&change).ok()?,
        };
        let conf = match self.plants.joint_skipped && !change.leave_joint() {
            true => self.raw.apply_conf_change(&decode_change(&leave_joint())?).ok()?,
            false => conf,
        };
        let membership = Membership::new(entry.index, &conf);
        self.handover = None;
        // Respond before the leader steps down because of this change, since the request has
        // succeeded.
        if let Some(change) = self.change.take_if(|c| membership.matches_target(&c.target)) {
            change.finish(Changed::Done { index: membership.index });
        }
        let me = self.raw.raft.id;
        let belonged = self.membership.belongs(me);
        self.set_membership(host, membership);
        if belonged && !self.membership.belongs(me) {
            // A removed node receives no more log updates, so it cannot learn the outcome of
            // pending requests.
            self.fail_pending();
        }
        Some(conf)
    }

    /// Injected bug `removed_still_votes`: returns whether this node, a voter other than the
    /// leader, ignores a change that removes it.
    fn ignores_own_removal(&self, change: &ConfChangeV2) -> bool {
        let me = self.raw.raft.id;
        let removes = |step: &ConfChangeSingle| {
            step.node_id == me && step.get_change_type() == ConfChangeType::RemoveNode
        };
        let voter = self.membership.votes(me) && !self.is_leader();
        self.plants.removed_still_votes && voter && change.changes.iter().any(removes)
    }

    /// Switches to `membership`, and updates the lease and leadership accordingly.
    pub(crate) fn set_membership(&mut self, host: &Host, membership: Membership) {
        let group = self.id;
        let index = membership.index;
        let [voters, outgoing, learners] =
            [&membership.voters, &membership.outgoing, &membership.learners].map(|ids| bits(ids));
        host.emit(RaftEvent::ConfigChanged { group, index, voters, outgoing, learners });
        let ends_early = self
            .lease
            .as_mut()
            .is_some_and(|lease| lease.set_voters(&membership.voters, &membership.outgoing));
        self.membership = membership;
        if ends_early && self.reported_lease_expiry > Mono(0) {
            let term = self.raw.raft.term;
            host.emit(RaftEvent::LeaseEnded { group, term });
            self.reported_lease_expiry = Mono(0);
        }
        let me = self.raw.raft.id;
        if self.is_leader() && !self.membership.votes(me) {
            self.resign(host);
        }
    }

    /// Steps down because this node is no longer a voter, and sends `MsgTimeoutNow` to a successor.
    fn resign(&mut self, host: &Host) {
        let id = self.raw.raft.id;
        let term = self.raw.raft.term;
        if let Some(to) = self.best_voter() {
            host.emit(RaftEvent::TransferStarted { group: self.id, term, to });
            let mut timeout_now = Message { from: id, to, term, ..Message::default() };
            timeout_now.set_msg_type(MessageType::MsgTimeoutNow);
            self.raw.raft.msgs.push(timeout_now);
        }
        self.step_down(host);
    }

    /// Becomes a follower with no known leader.
    pub(super) fn step_down(&mut self, host: &Host) {
        let term = self.raw.raft.term;
        self.release_lease(host, term);
        self.raw.raft.become_follower(term, 0);
        self.observe_role(host, false);
    }

    /// Returns whether the message is a vote request from a non-member while there is a leader.
    /// Such a sender was removed and is unaware of it. Without a leader the request is processed,
    /// because the sender may have a newer configuration. A learner that requests votes is also out
    /// of date, but is not ignored, because it and the leader must converge on one term.
    pub(super) fn is_non_member_vote_request(&self, now: Mono, message: &Message) -> bool {
        use MessageType::{MsgRequestPreVote, MsgRequestVote};
        let is_request = matches!(message.get_msg_type(), MsgRequestVote | MsgRequestPreVote);
        if !is_request || self.membership.belongs(message.from) {
            return false;
        }
        let has_live_leader = self.raw.raft.leader_id != 0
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
        let raft = &self.raw.raft;
        let (kind, reject) = match message.get_msg_type() {
            MsgAppend | MsgHeartbeat if !raft.check_quorum && !raft.pre_vote => {
                (MsgAppendResponse, false)
            }
            MsgRequestVote => (MsgRequestVoteResponse, true),
            _ => return None,
        };
        let stuck = !raft.promotable() || !self.membership.votes(message.from);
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

impl Group {
    /// Injected bug `learner_counts`: returns a copy of a vote request for each learner, if the
    /// request is addressed to the first of the other voters.
    pub(crate) fn vote_requests_for_learners(&self, message: &Message) -> Vec<Message> {
        use MessageType::{MsgRequestPreVote, MsgRequestVote};
        if !self.plants.learner_counts {
            return Vec::new();
        }
        let is_request = matches!(message.get_msg_type(), MsgRequestVote | MsgRequestPreVote);
        let me = self.raw.raft.id;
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
        if !self.plants.learner_counts
            || !is_vote
            || message.reject
            || !self.membership.learners.contains(&message.from)
        {
            return;
        }
        let me = self.raw.raft.id;
        let responded = self.raw.raft.prs().votes();
        let silent = |id: &&u64| **id != me && !responded.contains_key(id);
        if let Some(voter) = self.membership.voters.iter().find(silent) {
            message.from = *voter;
        }
    }
}
