//! One Raft group in the consensus loop. Wraps the raft-rs state machine, makes its election
//! timeout deterministic, emits events for term and role changes, and tracks pending proposals and
//! reads.
//!
//! raft-rs samples election timeouts from OS entropy. After every step that may have sampled one,
//! it is overwritten with a value from a named random stream, keyed by (group, number of role
//! changes and campaigns). The seed therefore determines the timeouts, and an extra message does
//! not shift them.

mod abstains;
mod admission;
mod alone;
mod asking;
mod defer;
mod emptied;
mod hangs;
mod late;
mod members;
mod planted;
mod reads;
mod timer;
mod transfer;

use std::collections::VecDeque;

use bytes::Bytes;
use host::{Host, Mono};
use raft::eraftpb::{Entry, Message, MessageType};
use raft::{RawNode, StateRole};

use crate::ProposeError;
use crate::answer::Answer;
use crate::apply::{Reply, Waiter};
use crate::config::{Config, Reads};
use crate::event::RaftEvent;
use crate::lease::{Lease, Promise};
use crate::log::LogStore;
use crate::members::Membership;
use crate::plants::Plants;
use abstains::Abstains;
use admission::Applying;
use asking::Asking;
pub(crate) use members::ChangeReply;
use members::{Change, Farewell};
use transfer::Transfer;
pub(crate) use transfer::TransferReply;

/// The callback of a read.
pub(crate) type ReadReply = Answer<()>;

#[derive(Clone, Copy, PartialEq, Eq)]
struct Seen {
    term: u64,
    role: StateRole,
    leader: u64,
}

/// One Raft group's state on this node.
pub(crate) struct Group {
    pub(crate) id: u32,
    config: Config,
    pub(crate) raw: RawNode<LogStore>,
    seen: Seen,
    /// The number of election timeouts sampled so far. `election_timeout` is the latest, in ticks.
    draws: u64,
    pinned: usize,
    asking: Asking,
    abstains: Abstains,
    /// The term in which this node voted for itself as the sole voter.
    stands: Option<u64>,
    /// The latest term known to be durable.
    durable_term: u64,
    /// The time of the last valid message from a leader, or of boot.
    heard: Mono,
    /// The last time that this node was the leader.
    led: Mono,
    /// The latest term for which this node's vote for itself was emitted.
    own_vote: u64,
    pub(crate) committed: u64,
    /// The last index applied to the state machine.
    pub(crate) applied: u64,
    /// The last index passed to the state machine, committed or not. Used by the injected bug
    /// `uncommitted_applied`.
    handed: u64,
    /// The commit index has advanced but is not in the WAL yet. The next batch will include it.
    pub(crate) commit_unwritten: bool,
    /// A peer's snapshot is being made durable. The group does not tick meanwhile.
    pub(crate) installing: bool,
    /// The number of this group's WAL batches that have not completed.
    pub(crate) outstanding: u64,
    /// The proposals received in this iteration of the loop.
    pub(crate) proposals: Vec<(Entry, Reply)>,
    waiters: VecDeque<Waiter>,
    /// Batches of proposals passed to the state machine but not applied yet. `applying_count` is
    /// the number of proposals in them.
    applying: VecDeque<Applying>,
    applying_count: usize,
    /// The size of the proposals in `waiters` and `applying`.
    waiting_bytes: u64,
    /// Reads for which no read index has been requested yet.
    reading: Vec<ReadReply>,
    /// The arrival time of the oldest read in `new_reads`.
    reading_since: Mono,
    /// Reads waiting for a read index, as (request number, request time, callbacks).
    asked: VecDeque<(u64, Mono, Vec<ReadReply>)>,
    read_count: u64,
    /// The number of the last read index request that was confirmed, or abandoned when the term
    /// ended.
    read_settled: u64,
    /// Confirmed reads waiting for the state machine to reach their read index.
    behind: Vec<(u64, ReadReply)>,
    /// The highest count reported in a `WaitersGrew` event.
    stated_waiters: usize,
    /// The (term, index, recipient) of the last `AppendAcked` event.
    pub(crate) promised: (u64, u64, u64),
    plants: Plants,
    /// With `reads = "lease"`: this node's promise to the leader not to vote for another node.
    promise: Option<Promise>,
    /// Whether this node has received a message from a leader since boot.
    heard_any: bool,
    /// With `reads = "lease"`: the lease that this node holds while it is the leader.
    lease: Option<Lease>,
    /// The lease expiry last reported in a `LeaseHeld` event.
    lease_stated: Mono,
    /// The leadership transfer in progress.
    transfer: Option<Transfer>,
    /// The membership currently in effect.
    pub(crate) membership: Membership,
    /// The membership change in progress, if it was requested from this leader.
    change: Option<Change>,
    /// The progress of this leader's handover, if a membership change removes it from the voters.
    farewell: Option<Farewell>,
    deferral: Option<defer::Deferral>,
    late: late::Late,
    hangs: hangs::Hangs,
}

impl Group {
    pub(crate) fn new(
        id: u32,
        raw: RawNode<LogStore>,
        config: &Config,
        plants: Plants,
        now: Mono,
    ) -> Group {
        let promise = Promise::new(config.tick, config.election_ticks().0);
        let promise = (config.reads == Reads::Lease).then_some(promise);
        let lease = promise.map(|p| Lease::new(raw.raft.id, p, config.lease_drift));
        let seen = Seen { term: raw.raft.term, role: raw.raft.state, leader: raw.raft.leader_id };
        let committed = raw.raft.raft_log.committed;
        let applied = raw.raft.raft_log.applied;
        Group {
            id,
            config: config.clone(),
            abstains: Abstains::new(config, &raw),
            raw,
            seen,
            draws: 0,
            pinned: 0,
            durable_term: 0,
            asking: Asking::default(),
            stands: None,
            heard: now,
            led: now,
            own_vote: 0,
            committed,
            applied,
            handed: applied,
            commit_unwritten: false,
            installing: false,
            outstanding: 0,
            proposals: Vec::new(),
            waiters: VecDeque::new(),
            applying: VecDeque::new(),
            applying_count: 0,
            waiting_bytes: 0,
            reading: Vec::new(),
            reading_since: now,
            asked: VecDeque::new(),
            read_count: 0,
            read_settled: 0,
            behind: Vec::new(),
            stated_waiters: 0,
            promised: (0, 0, 0),
            plants,
            promise,
            heard_any: false,
            lease,
            lease_stated: Mono(0),
            transfer: None,
            membership: Membership::default(),
            change: None,
            farewell: None,
            deferral: None,
            late: late::Late::new(config.append_timeout),
            hangs: hangs::Hangs::new(config.disk_patience()),
        }
    }

    pub(crate) fn is_leader(&self) -> bool {
        self.raw.raft.state == StateRole::Leader
    }

    /// Returns whether the next Ready will install a peer's snapshot.
    pub(crate) fn has_snapshot(&self) -> bool {
        self.raw.raft.raft_log.unstable.snapshot.is_some()
    }

    /// Returns the leader's id, or 0 if unknown. A non-member returns 0, because it no longer
    /// receives updates and must not redirect clients to a stale leader.
    pub(crate) fn leader(&self) -> u64 {
        let raft = &self.raw.raft;
        if self.membership.belongs(raft.id) { raft.leader_id } else { 0 }
    }

    /// Samples the next election timeout.
    pub(crate) fn redraw(&mut self, host: &Host) {
        let (min, max) = self.config.election_ticks();
        let key = u64::from(self.id) << 32 | self.draws;
        self.draws += 1;
        self.pinned = (min + host.rng("election", key).below(max - min)) as usize;
        self.raw.raft.set_randomized_election_timeout(self.pinned);
    }

    /// Returns the number of ticks until the next timer expires.
    pub(crate) fn ticks_to_event(&self) -> u64 {
        let raft = &self.raw.raft;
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
        if self.stands_still()
            || self.waits_for_ever()
            || self.catches_up()
            || self.is_deferring(now)
        {
            return false;
        }
        if self.votes_alone(host, now) {
            return true;
        }
        let was = self.raw.raft.state;
        if was == StateRole::Leader {
            self.led = now;
        }
        let ready = self.raw.tick();
        self.watch_transfer();
        if !ready {
            return false;
        }
        if was == StateRole::Follower && self.raw.raft.state != StateRole::Follower {
            let silent_ns = host::unit::nanos(now.since(self.heard.max(self.led)));
            host.emit(RaftEvent::ElectionTimeout { group: self.id, silent_ns });
        }
        let again = was == self.raw.raft.state && was != StateRole::Leader;
        self.observe(host, again);
        true
    }

    /// Handles a message from a peer.
    pub(crate) fn step(&mut self, host: &Host, now: Mono, mut message: Message) {
        use MessageType::{MsgAppend, MsgHeartbeat, MsgSnapshot};
        if self.holds(&message)
            || self.abstains_from(&message)
            || self.competes_with_deferral(now, &message)
        {
            return;
        }
        let orders = message.get_msg_type() == MessageType::MsgTimeoutNow;
        let silent = self.owes_silence(now, &message) || self.is_stranger(now, &message);
        self.renews(now, &message);
        if silent || (self.installing && orders) || self.mistakes(&mut message) {
            return;
        }
        if self.obeys_alone(host, &message) {
            return;
        }
        if self.plants.vote_withheld && self.heard_any && asks_for_vote(&message) {
            return;
        }
        self.notes_repetition(host, &message);
        self.consider_deferring(now, &message);
        let protest = self.protests(&message);
        self.counts_learner(&mut message);
        self.stamps(host, now, &mut message);
        let from = message.from;
        let term = message.term;
        let leads = matches!(message.get_msg_type(), MsgAppend | MsgHeartbeat | MsgSnapshot);
        let elapsed = self.keeps_timer(&message);
        let timer = self.timer_before(&message);
        let disowned = self.disowns(&mut message);
        self.forgets(&message);
        let stated = (message.get_msg_type(), message.commit, message.reject);
        // The possible errors are a message from an unknown peer and a dropped proposal. Neither
        // needs a response here.
        let _ = self.raw.step(message);
        self.concludes(from, term, stated);
        self.raw.raft.msgs.extend(disowned.into_iter().chain(protest));
        if leads && self.raw.raft.term == term && self.raw.raft.leader_id == from {
            (self.heard, self.heard_any) = (now, true);
        }
        if let Some(elapsed) = elapsed {
            self.raw.raft.election_elapsed = elapsed;
        }
        self.observe(host, false);
        self.timer_goes_on(timer);
    }

    /// Emits `AppendRepeated` if `append_timeout` is set and a leader resends entries that this
    /// node knows to be committed.
    fn notes_repetition(&self, host: &Host, message: &Message) {
        let term = self.raw.raft.term;
        let committed = self.raw.raft.raft_log.committed;
        let last = message.entries.last().filter(|last| last.index <= committed);
        if let Some(last) = last.filter(|_| message.term >= term && self.late.is_given_up()) {
            host.emit(RaftEvent::AppendRepeated { group: self.id, last: last.index, committed });
        }
    }

    /// Injected bug `heartbeat_resets_nothing`: for a heartbeat from the known leader, returns the
    /// elapsed election ticks so that the caller can undo the timer reset.
    fn keeps_timer(&self, message: &Message) -> Option<usize> {
        let raft = &self.raw.raft;
        let known = message.get_msg_type() == MessageType::MsgHeartbeat
            && (message.term, message.from) == (raft.term, raft.leader_id);
        (self.plants.heartbeat_resets_nothing && known).then_some(raft.election_elapsed)
    }

    /// Makes the election timeout deterministic again, and handles and reports any change of term,
    /// role or leader. `repeated_campaign` marks a campaign that changed neither term nor role.
    pub(crate) fn observe(&mut self, host: &Host, again: bool) {
        let raft = &self.raw.raft;
        let now = Seen { term: raft.term, role: raft.state, leader: raft.leader_id };
        if now == self.seen && !again {
            if raft.randomized_election_timeout() != self.pinned {
                self.raw.raft.set_randomized_election_timeout(self.pinned);
            }
            return;
        }
        let before = std::mem::replace(&mut self.seen, now);
        self.redraw(host);
        self.lease_follows(host, before.role, before.term);
        self.watch_transfer();
        let group = self.id;
        let term = now.term;
        let stood = now.role == StateRole::Candidate
            || (now.role == StateRole::Leader && before.term != term);
        if stood && (before.term != term || again) {
            host.emit(RaftEvent::Candidate { group, term });
        }
        match now.role {
            StateRole::PreCandidate => host.emit(RaftEvent::PreCandidate { group, term }),
            StateRole::Candidate => {}
            StateRole::Follower => {
                host.emit(RaftEvent::Follower { group, term, leader: now.leader });
            }
            StateRole::Leader => {
                let log = self.raw.store();
                let last = log.mark(log.last()).expect("the last entry is in the log");
                let last_index = last.index;
                let last_term = last.term;
                let chain = last.chain;
                host.emit(RaftEvent::Leader { group, term, last_index, last_term, chain });
                self.restamps();
            }
        }
        if before.role == StateRole::Leader && now.role != StateRole::Leader {
            self.change = None;
            self.lead_no_more(now.leader);
            self.leaves_disk();
        }
    }

    /// Emits the events for a message that is being passed to the transport.
    pub(crate) fn note_leaving(&mut self, host: &Host, me: u64, message: &Message) {
        let group = self.id;
        let term = message.term;
        match message.get_msg_type() {
            MessageType::MsgRequestVoteResponse if !message.reject => {
                host.emit(RaftEvent::VoteGranted { group, term, to: message.to });
            }
            MessageType::MsgRequestVote if self.own_vote < term && !self.asking.is_under_way() => {
                self.own_vote = term;
                host.emit(RaftEvent::VoteGranted { group, term, to: me });
            }
            _ => {}
        }
    }

    /// Appends this iteration's proposals to the log, using one Raft message.
    pub(crate) fn propose(&mut self, host: &Host) {
        if self.proposals.is_empty() {
            return;
        }
        let room = if self.is_leader() { self.admissible() } else { usize::MAX };
        for (_, reply) in self.proposals.drain(room.min(self.proposals.len())..) {
            reply.give(Err(ProposeError::Dropped));
        }
        if room == 0 {
            return;
        }
        let (entries, replies): (Vec<Entry>, Vec<Reply>) = self.proposals.drain(..).unzip();
        if !self.is_leader() {
            let leader = self.leader();
            for reply in replies {
                reply.give(Err(ProposeError::NotLeader { leader }));
            }
            return;
        }
        let sizes: Vec<u64> = entries.iter().map(admission::size_of).collect();
        let mut message = Message::default();
        message.set_msg_type(MessageType::MsgPropose);
        message.from = self.raw.raft.id;
        message.set_entries(entries.into());
        let term = self.raw.raft.term;
        let accepted = self.raw.step(message).is_ok();
        if accepted {
            let last = self.raw.raft.raft_log.last_index();
            let first = last + 1 - replies.len() as u64;
            self.waiting_bytes += sizes.iter().sum::<u64>();
            let waiter = |((index, reply), bytes)| Waiter { index, term, bytes, reply };
            self.waiters.extend((first..).zip(replies).zip(sizes).map(waiter));
        } else {
            // Raft accepts all entries of a message or none, so none of these is in any log.
            replies.into_iter().for_each(|reply| reply.give(Err(ProposeError::Dropped)));
        }
        self.observe(host, false);
    }

    /// Returns whether any proposal is waiting to be committed.
    pub(crate) fn has_waiters(&self) -> bool {
        !self.waiters.is_empty()
    }

    /// Removes and returns the waiters for entries up to `index`, in order.
    pub(crate) fn waiters_to(&mut self, index: u64) -> Vec<Waiter> {
        let n = self.waiters.partition_point(|w| w.index <= index);
        if n == 0 {
            return Vec::new();
        }
        let bytes = self.waiters.range(..n).map(|waiter| waiter.bytes).sum();
        self.applying.push_back(Applying { index, count: n, bytes });
        self.applying_count += n;
        self.waiters.drain(..n).collect()
    }

    /// Fails the local proposals that entries of `term` overwrote from index `first` on. Their
    /// outcome is unknown: another node may still have the old entries, win an election and commit
    /// them (figure 8 of the Raft paper). Only the entry *applied* at an index settles the outcome,
    /// and this node does not keep the waiters that long.
    pub(crate) fn overwritten(&mut self, first: u64, term: u64) {
        if self.plants.answer_by_index_alone {
            return;
        }
        while self.waiters.back().is_some_and(|w| w.index >= first && w.term < term) {
            let waiter = self.waiters.pop_back().expect("checked by the loop condition");
            self.waiting_bytes -= waiter.bytes;
            waiter.reply.give(Err(ProposeError::Stopped));
        }
    }

    /// Emits `Replaced` if appending at index `first` overwrites existing entries.
    pub(crate) fn states_replaced(&self, host: &Host, first: u64) {
        let log = self.raw.store();
        if let Some(end) = (first <= log.last()).then(|| log.mark(log.last())).flatten() {
            let group = self.id;
            let term = self.raw.raft.term;
            let last = end.index;
            let last_term = end.term;
            host.emit(RaftEvent::Replaced { group, term, first, last, last_term });
        }
    }

    /// Advances Raft's applied index to `index`, capped at the committed and persisted indices.
    pub(crate) fn advance_applied(&mut self, index: u64) {
        let log = &self.raw.raft.raft_log;
        let known = index.min(log.committed).min(log.persisted);
        if known > log.applied {
            self.raw.advance_apply_to(known);
        }
    }
}

fn asks_for_vote(message: &Message) -> bool {
    use MessageType::{MsgRequestPreVote, MsgRequestVote};
    matches!(message.get_msg_type(), MsgRequestVote | MsgRequestPreVote)
}

/// Builds the log entry for a proposal.
pub(crate) fn proposal(context: Bytes, data: Bytes) -> Entry {
    let mut entry = Entry::default();
    (entry.context, entry.data) = (context, data);
    entry
}
