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

use super::{Group, ReadReply};
use crate::ProposeError;
use crate::event::RaftEvent;
use crate::lease::Stamp;
use crate::plants::Plants;

/// The maximum number of unconfirmed read index requests in raft-rs.
const UNSETTLED_MAX: u64 = 256;

impl Group {
    /// Fails all unconfirmed reads with `NotLeader`. Pending proposals are kept, because they may
    /// still succeed.
    pub(super) fn lead_no_more(&mut self, leader: u64) {
        let refused = || Err(ProposeError::NotLeader { leader });
        self.read_settled = self.read_count;
        let asked = self.asked.drain(..).flat_map(|(_, _, replies)| replies);
        for reply in asked.chain(self.reading.drain(..)) {
            reply.give(refused());
        }
    }

    /// Queues a read, or fails it with `Dropped` if the leader is at capacity.
    pub(crate) fn add_reader(&mut self, now: Mono, reply: ReadReply) {
        if self.is_leader() && self.room() == 0 {
            return reply.give(Err(ProposeError::Dropped));
        }
        if self.reading.is_empty() {
            self.reading_since = now;
        }
        self.reading.push(reply);
    }

    /// Processes the queued reads once this leader may serve them. Under a lease they are confirmed
    /// immediately. Otherwise a read index is requested.
    ///
    /// `now` was read after the reads were dequeued and before any decision, and is their
    /// linearization point. If the lease was valid then, there was no other leader, so every
    /// acknowledged write was committed on this node. This remains true even if the thread is then
    /// paused until after the lease expires.
    pub(crate) fn read(&mut self, host: &Host, now: Mono) {
        if self.reading.is_empty() && self.asked.is_empty() {
            return;
        }
        if !self.is_leader() {
            self.lead_no_more(self.leader());
            return;
        }
        self.refuse_late(now);
        if self.reading.is_empty() {
            return;
        }
        // A newly elected leader may seem to need no confirmation, but it may not know yet what its
        // predecessor committed. See TiKV issue 6340.
        let early = self.plants.read_before_own_term && !self.raw.raft.commit_to_current_term();
        if !early && !self.raw.raft.commit_to_current_term() {
            return;
        }
        let held = self.holds_lease(host, now);
        if held || early || self.plants.read_without_quorum {
            let index = self.raw.raft.raft_log.committed;
            if held && !early {
                let group = self.id;
                let term = self.raw.raft.term;
                let reads = self.reading.len() as u64;
                host.emit(RaftEvent::LeaseRead { group, term, index, reads });
            }
            self.behind.extend(self.reading.drain(..).map(|r| (index, r)));
            self.release_reads();
            return;
        }
        if self.read_count - self.read_settled >= UNSETTLED_MAX && !self.plants.waiters_leaked {
            return;
        }
        self.read_count += 1;
        let number = self.read_count;
        self.asked.push_back((number, now, std::mem::take(&mut self.reading)));
        self.raw.read_index(number.to_le_bytes().to_vec());
    }

    /// Fails reads that have waited too long for leadership to be confirmed. They get `Dropped` and
    /// can safely be retried.
    fn refuse_late(&mut self, now: Mono) {
        if self.plants.waiters_leaked {
            return;
        }
        let patience = self.config.election_timeout.max;
        let late = |since: Mono| now.since(since) > patience;
        while self.asked.front().is_some_and(|(_, since, _)| late(*since)) {
            let (_, _, replies) = self.asked.pop_front().expect("checked by the loop condition");
            replies.into_iter().for_each(|reply| reply.give(Err(ProposeError::Dropped)));
        }
        if late(self.reading_since) {
            self.reading.drain(..).for_each(|reply| reply.give(Err(ProposeError::Dropped)));
        }
    }

    /// Handles a confirmed read index. Reads with a request number up to the one in `context` can
    /// be served at `index`.
    pub(crate) fn confirmed(&mut self, context: &[u8], index: u64) {
        let Ok(number) = context.try_into().map(u64::from_le_bytes) else { return };
        self.read_settled = self.read_settled.max(number);
        while self.asked.front().is_some_and(|(n, ..)| *n <= number) {
            let (_, _, replies) = self.asked.pop_front().expect("checked by the loop condition");
            self.behind.extend(replies.into_iter().map(|r: ReadReply| (index, r)));
        }
        self.release_reads();
    }

    /// Returns whether any read is waiting for the state machine.
    pub(crate) fn has_readers(&self) -> bool {
        !self.behind.is_empty()
    }

    /// Fails uncommitted proposals and confirmed reads with `Stopped` (outcome unknown).
    pub(crate) fn lets_go(&mut self) {
        self.drop_waiters();
        self.behind.clear();
    }

    /// Completes the reads whose index has been applied. The apply task responds to proposers
    /// itself.
    pub(crate) fn release_reads(&mut self) {
        self.release_applied();
        let applied = if self.plants.read_before_applied { u64::MAX } else { self.applied };
        let due = self.behind.extract_if(.., |(index, _)| *index <= applied);
        if self.plants.neutral_reads_in_reverse {
            due.collect::<Vec<_>>().into_iter().rev().for_each(|(_, reply)| reply.give(Ok(())));
            return;
        }
        for (_, reply) in due {
            reply.give(Ok(()));
        }
    }

    /// Returns the time on the lease's clock, which keeps running while the host is suspended
    /// unless a bug is injected.
    fn lease_clock(&self, host: &Host, now: Mono) -> Mono {
        match self.plants {
            Plants { lease_on_wall_clock: true, .. } => Mono(host.clock().wall().0),
            // `CLOCK_MONOTONIC`, which most libraries use as their monotonic clock on Linux.
            Plants { lease_on_monotonic_clock: true, .. } => host.clock().awake(),
            _ => now,
        }
    }

    fn holds_lease(&mut self, host: &Host, now: Mono) -> bool {
        let clock = self.lease_clock(host, now);
        let Some(lease) = &mut self.lease else { return false };
        lease.extend_alone(clock);
        let was_taken = lease.until() > Mono(0);
        let held = lease.holds(clock) || (was_taken && self.plants.lease_never_ends);
        self.state_lease(host, now);
        held
    }

    /// Emits `LeaseHeld` if the lease was acquired or extended since the last such event.
    fn state_lease(&mut self, host: &Host, now: Mono) {
        let clock = self.lease_clock(host, now);
        let Some(lease) = &self.lease else { return };
        let until = lease.until();
        if until > self.lease_stated && self.raw.raft.commit_to_current_term() {
            self.lease_stated = until;
            let group = self.id;
            let term = self.raw.raft.term;
            let until_ns = (now + until.since(clock)).0;
            host.emit(RaftEvent::LeaseHeld { group, term, until_ns });
        }
    }

    /// Resets the lease when this node becomes the leader, and releases it when leadership ends.
    pub(super) fn lease_follows(&mut self, host: &Host, was: StateRole, term: u64) {
        let leads = self.is_leader();
        if was == StateRole::Leader && !leads {
            self.give_up_lease(host, term);
        } else if leads
            && was != StateRole::Leader
            && let Some(lease) = &mut self.lease
        {
            lease.begin();
            self.lease_stated = Mono(0);
        }
    }

    pub(super) fn give_up_lease(&mut self, host: &Host, term: u64) {
        let clock = self.lease_clock(host, host.now());
        let stated = self.lease_stated > Mono(0);
        if self.lease.as_mut().is_some_and(|lease| lease.give_up(clock)) && stated {
            host.emit(RaftEvent::LeaseEnded { group: self.id, term });
        }
    }

    /// Adds the leader's lease stamp to an outgoing heartbeat.
    pub(crate) fn stamp(&self, host: &Host, now: Mono, message: &mut Message) {
        if let Some(lease) = &self.lease
            && message.get_msg_type() == MessageType::MsgHeartbeat
        {
            message.context = lease.stamp(self.lease_clock(host, now)).seal(&message.context);
        }
    }

    /// Processes the lease stamp on an incoming message, and removes it where raft-rs must not see
    /// it.
    pub(super) fn stamps(&mut self, host: &Host, now: Mono, message: &mut Message) {
        match message.get_msg_type() {
            // raft-rs echoes the stamp in its response, which makes the promise. Remove it if this
            // node cannot make that promise.
            MessageType::MsgHeartbeat => {
                let mut context = message.context.clone();
                let Some(stamp) = Stamp::take(&mut context) else { return };
                if !self.promise.is_some_and(|p| p.covers(stamp)) {
                    message.context = context;
                }
            }
            MessageType::MsgHeartbeatResponse => {
                let Some(stamp) = Stamp::take(&mut message.context) else { return };
                // A node never leads the same term across restarts, so a stamp of this term came
                // from this boot's clock.
                if !self.is_leader() || message.term != self.raw.raft.term {
                    return;
                }
                let clock = self.lease_clock(host, now);
                let sent = if self.plants.lease_from_ack { clock } else { stamp.sent };
                if let Some(lease) = &mut self.lease {
                    lease.returned(message.from, sent, clock);
                    self.state_lease(host, now);
                }
            }
            _ => {}
        }
    }

    /// Returns whether the message is a vote request that this node must ignore because of its
    /// lease promise. Campaigns for a leadership transfer are exempt, as are requests from earlier
    /// terms, which cannot win.
    pub(super) fn owes_silence(&self, now: Mono, message: &Message) -> bool {
        use MessageType::{MsgRequestPreVote, MsgRequestVote};
        let Some(promise) = self.promise else { return false };
        matches!(message.get_msg_type(), MsgRequestVote | MsgRequestPreVote)
            && !self.is_leader()
            && message.term >= self.raw.raft.term
            && message.context != CAMPAIGN_TRANSFER
            && (self.heard_any || !self.plants.vote_right_after_boot)
            && promise.binds(self.heard, now)
    }
}
