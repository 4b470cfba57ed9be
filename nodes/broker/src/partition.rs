//! The replication state of one partition on one broker: its role, the leader epoch, the ISR, each
//! replica's end offset and the high watermark. This is a pure state machine: its methods take
//! inputs and return `PartitionEffects`. All end offsets here are durable, except the leader's own
//! log end offset.
//!
//! The high watermark is the minimum end offset of the ISR, including this broker, and never
//! decreases within an epoch. A replica that is leaving the ISR counts until the controller
//! confirms the change. A replica that is joining counts as soon as the change is proposed
//! (KIP-497).
//!
//! A new leader's high watermark may be lower than the one consumers saw from the previous leader.
//! The leader therefore hides it until it reaches the log end offset at the start of the epoch
//! (KIP-207). With `watermark_from = metadata`, the leader immediately exposes the value from the
//! metadata, and advances it with the first record of the new epoch. If `watermark_update` is also
//! `logged`, it exposes each later value only after the metadata log has committed it.
//!
//! The log is in `log`, waiting requests are in `waits`, and requests to the controller are in
//! `replica`.

mod effects;
mod log_start;
mod topic;

use std::collections::BTreeMap;

use host::Mono;
use kafka_protocol::ResponseError;

use crate::control::PartitionState;
use crate::event::BrokerEvent as Event;
use crate::place::PartitionId;
use crate::rules::ReplicationRules;
pub(crate) use effects::{EndOffsets, IsrProposal, PartitionEffects};

/// The leader's view of one follower.
#[derive(Clone, Copy, Debug)]
struct FollowerProgress {
    /// The follower's durable end offset, or -1 before its first fetch in this epoch.
    end_offset: i64,
    /// The broker epoch (registration) in which the follower reported `end_offset`. Within one
    /// broker epoch, `end_offset` never decreases.
    broker_epoch: i64,
    /// When the follower was last known to be fully caught up.
    last_caught_up: Mono,
    /// The time of the follower's last fetch, and the leader's log end offset at that time.
    last_fetch_time_and_log_end: (Mono, i64),
    /// The follower's log start offset, or -1 before its first fetch in this epoch.
    start_offset: i64,
}

#[derive(Debug)]
struct LeaderState {
    /// The log end offset when this broker became leader.
    epoch_start_offset: i64,
    /// The ISR as confirmed by the controller.
    isr: Vec<i32>,
    /// The ISR proposed to the controller and not yet confirmed.
    pending_isr: Option<Vec<i32>>,
    followers: BTreeMap<i32, FollowerProgress>,
    fenced_replicas: Vec<i32>,
    /// The end offsets of the leader's own log.
    local_end_offsets: EndOffsets,
    /// The leader's own log start offset at the last fetch of a follower.
    local_start_offset: i64,
    /// The highest high watermark that the metadata log is known to have committed.
    logged_watermark: i64,
}

#[derive(Debug)]
enum ReplicaRole {
    Leaderless,
    /// The topic was deleted.
    TopicDeleted,
    Follower {
        leader: i32,
    },
    Leader(LeaderState),
}

/// The state of one partition.
#[derive(Debug)]
pub(crate) struct Partition {
    id: PartitionId,
    rules: ReplicationRules,
    replica_count: usize,
    /// The minimum ISR size for acks=all, before it is capped at the replica count.
    min_isr: usize,
    leader_epoch: i32,
    partition_epoch: i32,
    role: ReplicaRole,
    high_watermark: i64,
    /// The high watermark last emitted as an event in the current role.
    emitted_high_watermark: Option<i64>,
}

impl Partition {
    /// Creates a partition with no role yet, whose log start offset is `start`.
    pub(crate) fn new(id: PartitionId, rules: ReplicationRules, start: i64) -> Partition {
        Partition {
            id,
            rules,
            replica_count: 1,
            min_isr: rules.min_isr,
            leader_epoch: -1,
            partition_epoch: -1,
            role: ReplicaRole::Leaderless,
            high_watermark: start,
            emitted_high_watermark: None,
        }
    }

    /// The current leader epoch.
    pub(crate) fn leader_epoch(&self) -> i32 {
        self.leader_epoch
    }

    /// Whether this broker is the leader.
    pub(crate) fn is_leader(&self) -> bool {
        matches!(self.role, ReplicaRole::Leader(_))
    }

    /// The leader's id, if this broker is a follower.
    pub(crate) fn followed_leader(&self) -> Option<i32> {
        match self.role {
            ReplicaRole::Follower { leader } => Some(leader),
            _ => None,
        }
    }

    /// Whether this broker is the leader and `broker` is one of its followers.
    pub(crate) fn is_followed_by(&self, broker: i32) -> bool {
        matches!(&self.role, ReplicaRole::Leader(leader_state) if leader_state.followers.contains_key(&broker))
    }

    /// The high watermark, even if it is still hidden from consumers.
    pub(crate) fn high_watermark(&self) -> i64 {
        self.high_watermark
    }

    /// The high watermark in fetch responses and events.
    pub(crate) fn reported_watermark(&self) -> i64 {
        match &self.role {
            ReplicaRole::Leader(leader_state) if self.rules.exposes_logged_watermark => {
                self.high_watermark.min(leader_state.logged_watermark)
            }
            _ => self.high_watermark,
        }
    }

    /// Returns the offset up to which consumers may read (exclusive).
    pub(crate) fn consumer_fetch_limit(&self) -> Result<i64, ResponseError> {
        match &self.role {
            ReplicaRole::Leader(leader_state)
                if self.rules.injected_bugs.fetch_beyond_watermark =>
            {
                Ok(leader_state.local_end_offsets.log_end)
            }
            ReplicaRole::Leader(leader_state) if self.exposes_watermark(leader_state) => {
                Ok(self.reported_watermark())
            }
            ReplicaRole::Leader(_) => Err(ResponseError::OffsetNotAvailable),
            _ => Err(ResponseError::NotLeaderOrFollower),
        }
    }

    fn exposes_watermark(&self, leader_state: &LeaderState) -> bool {
        self.rules.watermark_from_metadata || self.high_watermark >= leader_state.epoch_start_offset
    }

    /// Returns how many follower acknowledgements acks=all needs when they are counted
    /// individually, or `None` if there is no follower to wait for.
    pub(crate) fn required_follower_acks(&self) -> Option<u32> {
        let ReplicaRole::Leader(leader_state) = &self.role else { return None };
        let isr = leader_state.isr.len().saturating_sub(1) as u32;
        let needed = if self.rules.needs_two_followers { 2 } else { isr };
        (self.replica_count > 1 && needed > 0).then_some(needed)
    }

    /// Whether an ISR change proposed at this leader epoch and partition epoch is still pending.
    pub(crate) fn has_pending_isr(&self, epoch: i32, partition_epoch: i32) -> bool {
        let pending = matches!(&self.role, ReplicaRole::Leader(leader_state) if leader_state.pending_isr.is_some());
        pending && (epoch, partition_epoch) == (self.leader_epoch, self.partition_epoch)
    }

    /// Whether `leader` and `epoch` from the metadata would change this broker's role or epoch.
    pub(crate) fn changes_role(&self, leader: i32, epoch: i32) -> bool {
        let current = match self.role {
            ReplicaRole::Leaderless | ReplicaRole::TopicDeleted => -1,
            ReplicaRole::Follower { leader } => leader,
            ReplicaRole::Leader(_) => self.rules.broker_id,
        };
        epoch > self.leader_epoch || (epoch == self.leader_epoch && leader != current)
    }

    /// Returns the size of the confirmed ISR and the minimum size that acks=all needs.
    pub(crate) fn isr_size_and_min(&self) -> (u32, u32) {
        let isr = match &self.role {
            ReplicaRole::Leader(leader_state) => leader_state.isr.len(),
            _ => 0,
        };
        (isr as u32, self.min_isr() as u32)
    }

    /// Checks that this broker is the leader and that a request's leader epoch matches. An `epoch`
    /// of -1 skips the epoch check.
    pub(crate) fn check_leader_epoch(&self, epoch: i32) -> Result<(), ResponseError> {
        match self.role {
            ReplicaRole::Leader(_) => {}
            ReplicaRole::TopicDeleted => return Err(ResponseError::UnknownTopicOrPartition),
            _ => return Err(ResponseError::NotLeaderOrFollower),
        }
        match epoch {
            _ if epoch < 0 || self.rules.injected_bugs.epoch_unchecked => Ok(()),
            _ if self.rules.injected_bugs.fetch_epoch_unchecked => Ok(()),
            _ if epoch < self.leader_epoch => Err(ResponseError::FencedLeaderEpoch),
            _ if epoch > self.leader_epoch => Err(ResponseError::UnknownLeaderEpoch),
            _ => Ok(()),
        }
    }

    /// Whether a response to a fetch sent to `leader` in `epoch` is still valid.
    pub(crate) fn accepts_fetch_response(&self, leader: i32, epoch: i32) -> bool {
        match self.role {
            ReplicaRole::Follower { .. } if self.rules.injected_bugs.epoch_unchecked => true,
            ReplicaRole::Follower { leader: now } => now == leader && self.leader_epoch == epoch,
            _ => false,
        }
    }

    /// Whether the ISR is large enough for acks=all.
    pub(crate) fn has_min_isr(&self) -> bool {
        let (isr, needed) = self.isr_size_and_min();
        isr >= needed || self.rules.injected_bugs.min_isr_ignored
    }

    /// The offset below which acks=1 requests can be acknowledged.
    pub(crate) fn durable_offset(&self) -> i64 {
        match &self.role {
            ReplicaRole::Leader(leader_state) => leader_state.local_end_offsets.durable_end,
            // An epoch that has ended guarantees nothing. A waiter that outlives it uses the later
            // high watermark.
            _ => self.high_watermark,
        }
    }

    /// The offset below which acks=all requests can be acknowledged.
    pub(crate) fn acks_all_offset(&self) -> i64 {
        let ReplicaRole::Leader(leader_state) = &self.role else { return self.high_watermark };
        let nth_highest_end = |n: usize, isr_only: bool| {
            let followers = leader_state.followers.iter();
            let mut ends: Vec<i64> = match isr_only {
                true => {
                    let in_sync = followers.filter(|(id, _)| leader_state.isr.contains(id));
                    in_sync
                        .map(|(_, f)| f.end_offset)
                        .chain([leader_state.local_end_offsets.durable_end])
                        .collect()
                }
                false => followers.map(|(_, f)| f.end_offset).collect(),
            };
            ends.sort_unstable_by(|a, b| b.cmp(a));
            ends.get(n - 1).copied().unwrap_or(-1)
        };
        if self.rules.needs_two_followers && self.replica_count > 1 {
            return leader_state.local_end_offsets.durable_end.min(nth_highest_end(2, false));
        }
        if self.rules.injected_bugs.all_means_min_isr {
            return self.high_watermark.max(nth_highest_end(self.min_isr(), true));
        }
        self.high_watermark
    }

    /// Applies the partition's state from the metadata. `fenced` lists the replicas that the
    /// controller has fenced.
    pub(crate) fn apply_metadata(
        &mut self,
        (state, fenced): (&PartitionState, &[i32]),
        ends: EndOffsets,
        now: Mono,
    ) -> PartitionEffects {
        let mut effects = PartitionEffects::default();
        if state.leader_epoch < self.leader_epoch {
            return effects;
        }
        self.replica_count = state.replicas.len();
        let same = state.leader_epoch == self.leader_epoch;
        match &mut self.role {
            ReplicaRole::Leader(leader_state) if same => {
                leader_state.fenced_replicas = fenced.to_vec();
                if state.partition_epoch > self.partition_epoch {
                    self.apply_isr(state.isr.clone(), state.partition_epoch, &mut effects);
                }
                return effects;
            }
            ReplicaRole::Follower { leader } if same && *leader == state.leader => return effects,
            ReplicaRole::Leaderless if same && state.leader < 0 => return effects,
            ReplicaRole::Leader(_) => self.end_leader_epoch(&mut effects),
            _ => {}
        }
        (self.leader_epoch, self.partition_epoch) = (state.leader_epoch, state.partition_epoch);
        self.emitted_high_watermark = None;
        self.role = match state.leader {
            leader if leader == self.rules.broker_id => {
                self.become_leader((state, fenced), ends, now, &mut effects)
            }
            leader if leader >= 0 => self.become_follower(leader, &mut effects),
            _ => ReplicaRole::Leaderless,
        };
        self.advance_watermark(&mut effects);
        effects
    }

    /// Gives up this broker's role before shutdown.
    pub(crate) fn resign_for_shutdown(&mut self) -> PartitionEffects {
        let mut effects = PartitionEffects::default();
        if self.is_leader() {
            self.end_leader_epoch(&mut effects);
        }
        self.role = ReplicaRole::Leaderless;
        effects
    }

    fn end_leader_epoch(&self, effects: &mut PartitionEffects) {
        effects.leader_epoch_ended = true;
        effects.events.push(Event::LeaderEnds { place: self.id.clone(), epoch: self.leader_epoch });
    }

    fn become_follower(&self, leader: i32, effects: &mut PartitionEffects) -> ReplicaRole {
        let partition_id = self.id.clone();
        let epoch = self.leader_epoch;
        effects.events.push(Event::FollowerBegins { place: partition_id, epoch, leader });
        ReplicaRole::Follower { leader }
    }

    fn become_leader(
        &mut self,
        (state, fenced): (&PartitionState, &[i32]),
        local_end_offsets: EndOffsets,
        now: Mono,
        effects: &mut PartitionEffects,
    ) -> ReplicaRole {
        let new = FollowerProgress {
            end_offset: -1,
            broker_epoch: -1,
            last_caught_up: now,
            last_fetch_time_and_log_end: (now, i64::MAX),
            start_offset: -1,
        };
        let others = state.replicas.iter().filter(|id| **id != self.rules.broker_id);
        if self.rules.watermark_from_metadata {
            self.high_watermark = state.high_watermark.clamp(0, local_end_offsets.log_end);
        }
        effects.events.push(Event::LeaderBegins {
            place: self.id.clone(),
            epoch: self.leader_epoch,
            end: local_end_offsets.log_end,
            isr: state.isr.clone(),
            unclean: state.elected_unclean,
        });
        ReplicaRole::Leader(LeaderState {
            epoch_start_offset: local_end_offsets.log_end,
            isr: state.isr.clone(),
            pending_isr: None,
            followers: others.map(|id| (*id, new)).collect(),
            fenced_replicas: fenced.to_vec(),
            local_end_offsets,
            local_start_offset: 0,
            logged_watermark: self.high_watermark,
        })
    }

    /// Records a new log end offset after an append.
    pub(crate) fn on_append(&mut self, end: i64) {
        if let ReplicaRole::Leader(leader_state) = &mut self.role {
            leader_state.local_end_offsets.log_end =
                leader_state.local_end_offsets.log_end.max(end);
        }
    }

    /// Records that the local log is durable up to offset `durable`.
    pub(crate) fn on_fsync(&mut self, durable: i64) -> PartitionEffects {
        let mut effects = PartitionEffects::default();
        if let ReplicaRole::Leader(leader_state) = &mut self.role {
            leader_state.local_end_offsets.durable_end =
                leader_state.local_end_offsets.durable_end.max(durable);
            leader_state.local_end_offsets.log_end =
                leader_state.local_end_offsets.log_end.max(durable);
            self.advance_watermark(&mut effects);
        }
        effects
    }

    /// Handles a fetch at `offset` from a follower whose log matches the leader's up to that
    /// offset. `broker_epoch` identifies the follower's registration.
    pub(crate) fn on_follower_fetch(
        &mut self,
        (follower, broker_epoch): (i32, i64),
        offset: i64,
        now: Mono,
    ) -> Result<PartitionEffects, ResponseError> {
        let mut effects = PartitionEffects::default();
        let ReplicaRole::Leader(leader_state) = &mut self.role else {
            return Err(ResponseError::NotLeaderOrFollower);
        };
        let end = leader_state.local_end_offsets.log_end;
        let Some(known) = leader_state.followers.get_mut(&follower) else {
            return Err(ResponseError::NotLeaderOrFollower);
        };
        if (broker_epoch, offset) < (known.broker_epoch, known.end_offset) {
            // This fetch was delayed and is older than one already handled.
            return Ok(effects);
        }
        known.broker_epoch = broker_epoch;
        if offset >= end {
            known.last_caught_up = now;
        } else if offset >= known.last_fetch_time_and_log_end.1 {
            known.last_caught_up = known.last_caught_up.max(known.last_fetch_time_and_log_end.0);
        }
        known.last_fetch_time_and_log_end = (now, end);
        if known.end_offset != offset {
            let in_sync = leader_state.isr.contains(&follower);
            effects.received_follower_ack = Some((known.end_offset, offset, in_sync));
            known.end_offset = offset;
            self.advance_watermark(&mut effects);
        }
        self.maybe_expand_isr(follower, now, &mut effects);
        Ok(effects)
    }

    /// Proposes adding `follower` to the ISR if it has reached both the high watermark and the
    /// epoch start offset. While the high watermark is held back, a follower that is stuck has
    /// reached it too, so the follower must also have caught up recently.
    fn maybe_expand_isr(&mut self, follower: i32, now: Mono, effects: &mut PartitionEffects) {
        let watermark = self.high_watermark;
        let is_watermark_held = self.rules.strict_min_isr && !self.has_min_isr();
        let early = self.rules.injected_bugs.joins_isr_early;
        let ReplicaRole::Leader(leader_state) = &mut self.role else { return };
        let can_join = !leader_state.isr.contains(&follower)
            && !leader_state.fenced_replicas.contains(&follower)
            && !self.rules.injected_bugs.isr_never_expands;
        if !can_join || leader_state.pending_isr.is_some() {
            return;
        }
        let known = &leader_state.followers[&follower];
        if is_watermark_held && now.since(known.last_caught_up) > self.rules.follower_lag_max {
            return;
        }
        // As the next leader, it would bring deleted records back.
        if known.start_offset.max(0) < leader_state.local_start_offset
            && !self.rules.injected_bugs.joins_before_deleting
        {
            return;
        }
        let end = known.end_offset;
        if early || (end >= watermark && end >= leader_state.epoch_start_offset) {
            let mut isr = leader_state.isr.clone();
            isr.push(follower);
            isr.sort_unstable();
            self.propose_isr(isr, effects);
        }
    }

    /// Proposes removing followers from the ISR that have lagged for longer than
    /// `follower_lag_max`.
    pub(crate) fn maybe_shrink_isr(&mut self, now: Mono) -> PartitionEffects {
        let mut effects = PartitionEffects::default();
        let me = self.rules.broker_id;
        let lag_max = self.rules.follower_lag_max;
        let ReplicaRole::Leader(leader_state) = &mut self.role else { return effects };
        if leader_state.pending_isr.is_some() {
            return effects;
        }
        let end = leader_state.local_end_offsets.log_end;
        let lags = |id: &i32| {
            leader_state
                .followers
                .get(id)
                .is_some_and(|f| f.end_offset < end && now.since(f.last_caught_up) > lag_max)
        };
        let isr: Vec<i32> =
            leader_state.isr.iter().copied().filter(|id| *id == me || !lags(id)).collect();
        if isr.len() < leader_state.isr.len() {
            self.propose_isr(isr, &mut effects);
        }
        effects
    }

    fn propose_isr(&mut self, isr: Vec<i32>, effects: &mut PartitionEffects) {
        let locally = self.rules.injected_bugs.isr_shrunk_locally;
        let partition_id = self.id.clone();
        let epoch = self.leader_epoch;
        let ReplicaRole::Leader(leader_state) = &mut self.role else { return };
        let shrinks = isr.len() < leader_state.isr.len();
        effects.events.push(Event::IsrAsked { place: partition_id, epoch, isr: isr.clone() });
        leader_state.pending_isr = Some(isr.clone());
        let partition_epoch = self.partition_epoch;
        effects.isr_proposal =
            Some(IsrProposal { leader_epoch: epoch, partition_epoch, isr: isr.clone() });
        if shrinks && locally {
            leader_state.isr = isr;
            self.advance_watermark(effects);
        }
    }

    /// Applies an ISR change that the controller has confirmed.
    pub(crate) fn on_isr_confirmed(
        &mut self,
        epoch: i32,
        isr: Vec<i32>,
        partition_epoch: i32,
    ) -> PartitionEffects {
        let mut effects = PartitionEffects::default();
        // A removed replica may be eligible under a `min.insync.replicas` that this broker has not
        // seen yet. The metadata brings both changes in order.
        if self.rules.strict_min_isr {
            return effects;
        }
        if epoch == self.leader_epoch && partition_epoch > self.partition_epoch {
            self.apply_isr(isr, partition_epoch, &mut effects);
        }
        effects
    }

    fn apply_isr(&mut self, isr: Vec<i32>, partition_epoch: i32, effects: &mut PartitionEffects) {
        let ReplicaRole::Leader(leader_state) = &mut self.role else { return };
        (leader_state.isr, leader_state.pending_isr) = (isr.clone(), None);
        self.partition_epoch = partition_epoch;
        let ends = leader_state.followers.iter().map(|(id, f)| (*id, f.end_offset)).collect();
        // Emit the event before advancing, so that it has the high watermark at which the ISR
        // changed.
        effects.events.push(Event::IsrChanged {
            place: self.id.clone(),
            epoch: self.leader_epoch,
            isr,
            ends,
            watermark: self.high_watermark,
        });
        self.advance_watermark(effects);
    }

    /// Applies a high watermark received from a leader, given as (id, leader epoch). `end` is the
    /// local log end offset.
    pub(crate) fn on_leader_watermark(
        &mut self,
        leader: (i32, i32),
        watermark: i64,
        end: i64,
    ) -> PartitionEffects {
        let mut effects = PartitionEffects::default();
        if self.accepts_fetch_response(leader.0, leader.1)
            && watermark.min(end) > self.high_watermark
        {
            self.high_watermark = watermark.min(end);
            self.emit_watermark(&mut effects);
        }
        effects
    }

    /// Advances the high watermark as far as the ISR allows.
    fn advance_watermark(&mut self, effects: &mut PartitionEffects) {
        let ReplicaRole::Leader(leader_state) = &self.role else { return };
        let end_of = |id: &i32| match *id == self.rules.broker_id {
            true => leader_state.local_end_offsets.durable_end,
            false => leader_state.followers.get(id).map_or(-1, |f| f.end_offset),
        };
        let counts_pending = !self.rules.injected_bugs.joining_replica_not_counted;
        let pending = leader_state.pending_isr.iter().filter(|_| counts_pending).flatten();
        let counted =
            leader_state.isr.iter().chain(pending).chain([&self.rules.broker_id]).map(end_of);
        let reached = match self.rules.injected_bugs.watermark_is_furthest {
            true => counted.max(),
            false => counted.min(),
        };
        let reached = reached.unwrap_or(-1);
        // In the brokers of the report `chronik_releases`, only a produced batch advances the high
        // watermark (`update_partition_offset`).
        let held_back =
            self.rules.watermark_from_metadata && reached <= leader_state.epoch_start_offset;
        let held_back =
            held_back || (self.rules.strict_min_isr && leader_state.isr.len() < self.min_isr());
        if reached > self.high_watermark && !held_back {
            self.high_watermark = reached;
            if self.rules.exposes_logged_watermark {
                effects.watermark_to_log = Some(reached);
            }
        }
        if self.exposes_watermark(leader_state) {
            self.emit_watermark(effects);
        }
    }

    /// Records that the metadata log has committed high watermark `end` during leader epoch `epoch`.
    /// If that is not this leader's epoch, a successor may have started without the value.
    pub(crate) fn on_watermark_logged(&mut self, epoch: i32, end: i64) -> PartitionEffects {
        let mut effects = PartitionEffects::default();
        if let ReplicaRole::Leader(leader_state) = &mut self.role
            && self.rules.exposes_logged_watermark
            && epoch == self.leader_epoch
        {
            leader_state.logged_watermark = leader_state.logged_watermark.max(end);
            self.emit_watermark(&mut effects);
        }
        effects
    }

    fn emit_watermark(&mut self, effects: &mut PartitionEffects) {
        let end = self.reported_watermark();
        if self.emitted_high_watermark != Some(end) {
            self.emitted_high_watermark = Some(end);
            effects.events.push(Event::Watermark {
                place: self.id.clone(),
                epoch: self.leader_epoch,
                end,
                leads: self.is_leader(),
            });
        }
    }
}

#[cfg(test)]
#[path = "partition_tests.rs"]
mod tests;
