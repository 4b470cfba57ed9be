//! Linearizable reads. A read is served at the leader's commit index, once leadership is confirmed
//! and the state machine has reached that index. Leadership is confirmed either by a quorum after
//! the read arrived (read index) or by a lease (see `lease`). This module also handles the lease's
//! effect on messages: stamps on heartbeats, and vote requests that a voter must ignore.
//!
//! A partitioned leader without `check_quorum` cannot confirm its leadership. It fails reads with
//! `Dropped` after the maximum election timeout, so that callers can retry. It also limits its read
//! index requests, because raft-rs retains them until the term ends.

use host::{Host, Mono};
use raft::eraftpb::{Message, MessageType};
use raft::{CAMPAIGN_TRANSFER, StateRole};

use super::{RaftGroup, ReadResponder, is_vote_request};
use crate::ProposeError;
use crate::audit::RaftAudit;
use crate::event::RaftEvent;
use crate::lease::LeaseStamp;
use crate::plants::InjectedBugs;

/// The maximum number of unconfirmed read index requests in raft-rs.
const MAX_UNCONFIRMED_READ_REQUESTS: u64 = 256;

impl RaftGroup {
    /// Fails all unconfirmed reads with `NotLeader`. Pending proposals are kept, because they may
    /// still succeed.
    pub(super) fn redirect_reads(&mut self, leader: u64) {
        let not_leader = || Err(ProposeError::NotLeader { leader });
        self.resolved_read_request_id = self.last_read_request_id;
        let unconfirmed = self.unconfirmed_reads.drain(..).flat_map(|(_, _, replies)| replies);
        for reply in unconfirmed.chain(self.new_reads.drain(..)) {
            reply.respond(not_leader());
        }
    }

    /// Queues a read, or fails it with `Dropped` if the leader is at capacity.
    pub(crate) fn enqueue_read(&mut self, now: Mono, reply: ReadResponder) {
        if self.is_leader() && self.remaining_request_slots() == 0 {
            return reply.respond(Err(ProposeError::Dropped));
        }
        if self.new_reads.is_empty() {
            self.new_reads_since = now;
        }
        self.new_reads.push(reply);
    }

    /// Processes the queued reads once this leader may serve them. Under a lease they are confirmed
    /// immediately. Otherwise a read index is requested.
    ///
    /// `now` was read after the reads were dequeued and before any decision, and is their
    /// linearization point. If the lease was valid then, there was no other leader, so every
    /// acknowledged write was committed on this node. This remains true even if the thread is then
    /// paused until after the lease expires.
    pub(crate) fn process_reads(&mut self, host: &Host, now: Mono) {
        if self.new_reads.is_empty() && self.unconfirmed_reads.is_empty() {
            return;
        }
        if !self.is_leader() {
            self.redirect_reads(self.leader());
            return;
        }
        self.expire_reads(now);
        if self.new_reads.is_empty() {
            return;
        }
        // A newly elected leader may seem to need no confirmation, but it may not know yet what its
        // predecessor committed. See TiKV issue 6340.
        let early =
            self.injected_bugs.read_before_own_term && !self.raw_node.raft.commit_to_current_term();
        if !early && !self.raw_node.raft.commit_to_current_term() {
            return;
        }
        let has_lease = self.holds_lease(host, now);
        if has_lease || early || self.injected_bugs.read_without_quorum {
            let index = self.raw_node.raft.raft_log.committed;
            if has_lease && !early {
                let group = self.id;
                let term = self.raw_node.raft.term;
                let reads = self.new_reads.len() as u64;
                host.emit(RaftEvent::LeaseRead { group, term, index, reads });
            } else {
                self.report_confirmed_reads(host, index, now);
            }
            self.confirmed_reads.extend(self.new_reads.drain(..).map(|r| (index, r)));
            self.complete_applied_reads(host);
            return;
        }
        if self.last_read_request_id - self.resolved_read_request_id
            >= MAX_UNCONFIRMED_READ_REQUESTS
            && !self.injected_bugs.waiters_leaked
        {
            return;
        }
        self.last_read_request_id += 1;
        let number = self.last_read_request_id;
        self.unconfirmed_reads.push_back((number, now, std::mem::take(&mut self.new_reads)));
        self.raw_node.read_index(number.to_le_bytes().to_vec());
    }

    /// Fails reads that have waited too long for leadership to be confirmed. They get `Dropped` and
    /// can safely be retried.
    fn expire_reads(&mut self, now: Mono) {
        if self.injected_bugs.waiters_leaked {
            return;
        }
        let timeout = self.config.election_timeout.max;
        let is_expired = |since: Mono| now.since(since) > timeout;
        while let Some((_, _, replies)) =
            self.unconfirmed_reads.pop_front_if(|(_, since, _)| is_expired(*since))
        {
            replies.into_iter().for_each(|reply| reply.respond(Err(ProposeError::Dropped)));
        }
        if is_expired(self.new_reads_since) {
            self.new_reads.drain(..).for_each(|reply| reply.respond(Err(ProposeError::Dropped)));
        }
    }

    /// Handles a confirmed read index. Reads with a request number up to the one in `context` can
    /// be served at `index`.
    pub(crate) fn on_read_index(&mut self, host: &Host, context: &[u8], index: u64) {
        let Ok(number) = context.try_into().map(u64::from_le_bytes) else { return };
        self.resolved_read_request_id = self.resolved_read_request_id.max(number);
        let number = if self.injected_bugs.read_confirmed_by_old_reply { u64::MAX } else { number };
        while let Some((_, since, replies)) =
            self.unconfirmed_reads.pop_front_if(|(n, ..)| *n <= number)
        {
            self.report_confirmed_reads(host, index, since);
            self.confirmed_reads.extend(replies.into_iter().map(|r: ReadResponder| (index, r)));
        }
        self.complete_applied_reads(host);
    }

    fn report_confirmed_reads(&self, host: &Host, index: u64, since: Mono) {
        let term = self.raw_node.raft.term;
        host.emit(RaftAudit::ReadsConfirmed { group: self.id, term, index, since_ns: since.0 });
    }

    /// Returns whether any read is waiting for the state machine.
    pub(crate) fn has_confirmed_reads(&self) -> bool {
        !self.confirmed_reads.is_empty()
    }

    /// Fails uncommitted proposals and confirmed reads with `Stopped` (outcome unknown).
    pub(crate) fn fail_pending_requests(&mut self) {
        self.fail_commit_waiters();
        self.confirmed_reads.clear();
    }

    /// Completes the reads whose index has been applied. The apply task responds to proposers
    /// itself.
    pub(crate) fn complete_applied_reads(&mut self, host: &Host) {
        self.uncount_applied_proposals();
        let applied =
            if self.injected_bugs.read_before_applied { u64::MAX } else { self.applied_index };
        let due = self.confirmed_reads.extract_if(.., |(index, _)| *index <= applied);
        let due = due.inspect(|(index, _)| {
            host.emit(RaftAudit::ReadReleased { group: self.id, index: *index })
        });
        if self.injected_bugs.neutral_reads_in_reverse {
            due.collect::<Vec<_>>().into_iter().rev().for_each(|(_, reply)| reply.respond(Ok(())));
            return;
        }
        for (_, reply) in due {
            reply.respond(Ok(()));
        }
    }

    /// Returns the time on the lease's clock, which keeps running while the host is suspended
    /// unless a bug is injected.
    fn lease_clock_now(&self, host: &Host, now: Mono) -> Mono {
        match self.injected_bugs {
            InjectedBugs { lease_on_wall_clock: true, .. } => Mono(host.clock().wall().0),
            // `CLOCK_MONOTONIC`, which most libraries use as their monotonic clock on Linux.
            InjectedBugs { lease_on_monotonic_clock: true, .. } => host.clock().awake(),
            _ => now,
        }
    }

    fn holds_lease(&mut self, host: &Host, now: Mono) -> bool {
        let clock = self.lease_clock_now(host, now);
        let Some(lease) = &mut self.lease else { return false };
        lease.renew_if_sole_voter(clock);
        let was_acquired = lease.expires_at() > Mono(0);
        let held = lease.is_valid(clock) || (was_acquired && self.injected_bugs.lease_never_ends);
        self.report_lease(host, now);
        held
    }

    /// Emits `LeaseHeld` if the lease was acquired or extended since the last such event.
    fn report_lease(&mut self, host: &Host, now: Mono) {
        let clock = self.lease_clock_now(host, now);
        let Some(lease) = &self.lease else { return };
        let until = lease.expires_at();
        if until > self.reported_lease_expiry && self.raw_node.raft.commit_to_current_term() {
            self.reported_lease_expiry = until;
            let group = self.id;
            let term = self.raw_node.raft.term;
            let until_ns = (now + until.since(clock)).0;
            host.emit(RaftEvent::LeaseHeld { group, term, until_ns });
        }
    }

    /// Resets the lease when this node becomes the leader, and releases it when leadership ends.
    pub(super) fn update_lease_for_role(&mut self, host: &Host, old_role: StateRole, term: u64) {
        let is_leader = self.is_leader();
        if old_role == StateRole::Leader && !is_leader {
            self.release_lease(host, term);
        } else if is_leader
            && old_role != StateRole::Leader
            && let Some(lease) = &mut self.lease
        {
            lease.reset_for_new_term();
            self.reported_lease_expiry = Mono(0);
        }
    }

    pub(super) fn release_lease(&mut self, host: &Host, term: u64) {
        let clock = self.lease_clock_now(host, host.now());
        let was_reported = self.reported_lease_expiry > Mono(0);
        if self.lease.as_mut().is_some_and(|lease| lease.release(clock)) && was_reported {
            host.emit(RaftEvent::LeaseEnded { group: self.id, term });
        }
    }

    /// Adds the leader's lease stamp to an outgoing heartbeat.
    pub(crate) fn add_lease_stamp(&self, host: &Host, now: Mono, message: &mut Message) {
        if let Some(lease) = &self.lease
            && message.get_msg_type() == MessageType::MsgHeartbeat
        {
            message.context =
                lease.heartbeat_stamp(self.lease_clock_now(host, now)).append_to(&message.context);
        }
    }

    /// Processes the lease stamp on an incoming message, and removes it where raft-rs must not see
    /// it.
    pub(super) fn handle_lease_stamp(&mut self, host: &Host, now: Mono, message: &mut Message) {
        match message.get_msg_type() {
            // raft-rs echoes the stamp in its response, which makes the promise. Remove it if this
            // node cannot make that promise.
            MessageType::MsgHeartbeat => {
                let mut context = message.context.clone();
                let Some(stamp) = LeaseStamp::strip_from(&mut context) else { return };
                if !self.lease_promise.is_some_and(|p| p.is_long_enough_for(stamp))
                    && !self.injected_bugs.short_promise_echoed
                {
                    message.context = context;
                }
            }
            MessageType::MsgHeartbeatResponse => {
                let Some(stamp) = LeaseStamp::strip_from(&mut message.context) else { return };
                // A node never leads the same term across restarts, so a stamp of this term came
                // from this boot's clock.
                if !self.is_leader() || message.term != self.raw_node.raft.term {
                    return;
                }
                let clock = self.lease_clock_now(host, now);
                let sent = if self.injected_bugs.lease_from_ack { clock } else { stamp.sent_at };
                if let Some(lease) = &mut self.lease {
                    lease.record_echoed_stamp(message.from, sent, clock);
                    self.report_lease(host, now);
                }
            }
            _ => {}
        }
    }

    /// Returns whether the message is a vote request that this node must ignore because of its
    /// lease promise. Campaigns for a leadership transfer are exempt, as are requests from earlier
    /// terms, which cannot win.
    pub(super) fn promise_forbids_vote(&self, now: Mono, message: &Message) -> bool {
        let Some(promise) = self.lease_promise else { return false };
        is_vote_request(message)
            && !self.is_leader()
            && message.term >= self.raw_node.raft.term
            && message.context != CAMPAIGN_TRANSFER
            && (self.has_seen_leader || !self.injected_bugs.vote_right_after_boot)
            && promise.is_active(self.last_leader_contact, now)
    }
}
