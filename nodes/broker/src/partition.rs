//! The replication state of one partition on one broker: its role, the leader epoch, the ISR, each
//! replica's end offset and the high watermark. This is a pure state machine: its methods take
//! inputs and return `Effects`. All end offsets here are durable, except the leader's own log end
//! offset.
//!
//! The high watermark is the minimum end offset of the ISR, including this broker, and never
//! decreases within an epoch. A replica that is leaving the ISR counts until the controller
//! confirms the change. A replica that is joining counts as soon as the change is proposed
//! (KIP-497).
//!
//! A new leader's high watermark may be lower than the one consumers saw from the previous leader.
//! The leader therefore hides it until it reaches the log end offset at the start of the epoch
//! (KIP-207). With `watermark_from = metadata`, the leader immediately exposes the value from the
//! metadata, and advances it with the first record of its own epoch.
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
pub(crate) use effects::{Effects, EndOffsets, IsrProposal};

/// The leader's view of one follower.
#[derive(Clone, Copy, Debug)]
struct Follower {
    /// The follower's durable end offset, or -1 before its first fetch in this epoch.
    end: i64,
    /// The broker epoch (registration) in which the follower reported `end`. Within one broker
    /// epoch, `end` never decreases.
    broker_epoch: i64,
    /// When the follower was last known to be fully caught up.
    last_caught_up: Mono,
    /// The time of the follower's last fetch, and the leader's log end offset at that time.
    last_fetch: (Mono, i64),
    /// The follower's log start offset, or -1 before its first fetch in this epoch.
    start: i64,
}

#[derive(Debug)]
struct LeaderState {
    /// The log end offset when this broker became leader.
    epoch_start_offset: i64,
    /// The ISR as confirmed by the controller.
    isr: Vec<i32>,
    /// The ISR proposed to the controller and not yet confirmed.
    pending_isr: Option<Vec<i32>>,
    followers: BTreeMap<i32, Follower>,
    fenced: Vec<i32>,
    /// The end offsets of the leader's own log.
    ends: EndOffsets,
}

#[derive(Debug)]
enum Role {
    Leaderless,
    /// The topic was deleted.
    Deleted,
    Follower {
        leader: i32,
    },
    Leader(LeaderState),
}

/// The state of one partition.
#[derive(Debug)]
pub(crate) struct Partition {
    place: PartitionId,
    rules: ReplicationRules,
    replicas: usize,
    /// The minimum ISR size for acks=all, before it is capped at the replica count.
    min_isr: usize,
    epoch: i32,
    partition_epoch: i32,
    role: Role,
    watermark: i64,
    /// The high watermark last emitted as an event in the current role.
    emitted_watermark: Option<i64>,
}

impl Partition {
    /// Creates a partition with no role yet, whose log start offset is `start`.
    pub(crate) fn new(place: PartitionId, rules: ReplicationRules, start: i64) -> Partition {
        Partition {
            place,
            rules,
            replicas: 1,
            min_isr: rules.min_isr,
            epoch: -1,
            partition_epoch: -1,
            role: Role::Leaderless,
            watermark: start,
            emitted_watermark: None,
        }
    }

    /// The current leader epoch.
    pub(crate) fn epoch(&self) -> i32 {
        self.epoch
    }

    /// Whether this broker is the leader.
    pub(crate) fn is_leader(&self) -> bool {
        matches!(self.role, Role::Leader(_))
    }

    /// The leader's id, if this broker is a follower.
    pub(crate) fn followed_leader(&self) -> Option<i32> {
        match self.role {
            Role::Follower { leader } => Some(leader),
            _ => None,
        }
    }

    /// Whether this broker is the leader and `broker` is one of its followers.
    pub(crate) fn is_followed_by(&self, broker: i32) -> bool {
        matches!(&self.role, Role::Leader(leading) if leading.followers.contains_key(&broker))
    }

    /// The high watermark, even if it is still hidden from consumers.
    pub(crate) fn watermark(&self) -> i64 {
        self.watermark
    }

    /// Returns the offset up to which consumers may read (exclusive).
    pub(crate) fn visible_end(&self) -> Result<i64, ResponseError> {
        match &self.role {
            Role::Leader(leading) if self.rules.plants.fetch_beyond_watermark => {
                Ok(leading.ends.end)
            }
            Role::Leader(leading) if self.exposes_watermark(leading) => Ok(self.watermark),
            Role::Leader(_) => Err(ResponseError::OffsetNotAvailable),
            _ => Err(ResponseError::NotLeaderOrFollower),
        }
    }

    fn exposes_watermark(&self, leading: &LeaderState) -> bool {
        self.rules.watermark_from_metadata || self.watermark >= leading.epoch_start_offset
    }

    /// Returns how many follower acknowledgements acks=all needs when they are counted
    /// individually, or `None` if there is no follower to wait for.
    pub(crate) fn required_follower_acks(&self) -> Option<u32> {
        let Role::Leader(leading) = &self.role else { return None };
        let isr = leading.isr.len().saturating_sub(1) as u32;
        let needed = if self.rules.two_without_self { 2 } else { isr };
        (self.replicas > 1 && needed > 0).then_some(needed)
    }

    /// Whether an ISR change proposed at this leader epoch and partition epoch is still pending.
    pub(crate) fn has_pending_isr(&self, epoch: i32, partition_epoch: i32) -> bool {
        let pending = matches!(&self.role, Role::Leader(leading) if leading.pending_isr.is_some());
        pending && (epoch, partition_epoch) == (self.epoch, self.partition_epoch)
    }

    /// Whether `leader` and `epoch` from the metadata would change this broker's role or epoch.
    pub(crate) fn changes_role(&self, leader: i32, epoch: i32) -> bool {
        let current = match self.role {
            Role::Leaderless | Role::Deleted => -1,
            Role::Follower { leader } => leader,
            Role::Leader(_) => self.rules.me,
        };
        epoch > self.epoch || (epoch == self.epoch && leader != current)
    }

    /// Returns the size of the confirmed ISR and the minimum size that acks=all needs.
    pub(crate) fn isr_size_and_min(&self) -> (u32, u32) {
        let isr = match &self.role {
            Role::Leader(leading) => leading.isr.len(),
            _ => 0,
        };
        (isr as u32, self.min_isr() as u32)
    }

    /// Checks that this broker is the leader and that a request's leader epoch matches. An `epoch`
    /// of -1 skips the epoch check.
    pub(crate) fn check_leader_epoch(&self, epoch: i32) -> Result<(), ResponseError> {
        match self.role {
            Role::Leader(_) => {}
            Role::Deleted => return Err(ResponseError::UnknownTopicOrPartition),
            _ => return Err(ResponseError::NotLeaderOrFollower),
        }
        match epoch {
            _ if epoch < 0 || self.rules.plants.epoch_unchecked => Ok(()),
            _ if epoch < self.epoch => Err(ResponseError::FencedLeaderEpoch),
            _ if epoch > self.epoch => Err(ResponseError::UnknownLeaderEpoch),
            _ => Ok(()),
        }
    }

    /// Whether a response to a fetch sent to `leader` in `epoch` is still valid.
    pub(crate) fn accepts_fetch_response(&self, leader: i32, epoch: i32) -> bool {
        match self.role {
            Role::Follower { .. } if self.rules.plants.epoch_unchecked => true,
            Role::Follower { leader: now } => now == leader && self.epoch == epoch,
            _ => false,
        }
    }

    /// Whether the ISR is large enough for acks=all.
    pub(crate) fn has_min_isr(&self) -> bool {
        let (isr, needed) = self.isr_size_and_min();
        isr >= needed || self.rules.plants.min_isr_ignored
    }

    /// The offset below which acks=1 requests can be acknowledged.
    pub(crate) fn durable(&self) -> i64 {
        match &self.role {
            Role::Leader(leading) => leading.ends.durable,
            // An epoch that has ended guarantees nothing. A waiter that outlives it uses the later
            // high watermark.
            _ => self.watermark,
        }
    }

    /// The offset below which acks=all requests can be acknowledged.
    pub(crate) fn replicated(&self) -> i64 {
        let Role::Leader(leading) = &self.role else { return self.watermark };
        let nth_highest_end = |n: usize, isr_only: bool| {
            let followers = leading.followers.iter();
            let mut ends: Vec<i64> = match isr_only {
                true => {
                    let in_sync = followers.filter(|(id, _)| leading.isr.contains(id));
                    in_sync.map(|(_, f)| f.end).chain([leading.ends.durable]).collect()
                }
                false => followers.map(|(_, f)| f.end).collect(),
            };
            ends.sort_unstable_by(|a, b| b.cmp(a));
            ends.get(n - 1).copied().unwrap_or(-1)
        };
        if self.rules.two_without_self && self.replicas > 1 {
            return leading.ends.durable.min(nth_highest_end(2, false));
        }
        if self.rules.plants.all_means_min_isr {
            return self.watermark.max(nth_highest_end(self.min_isr(), true));
        }
        self.watermark
    }

    /// Applies the partition's state from the metadata. `fenced` lists the replicas that the
    /// controller has fenced.
    pub(crate) fn update(
        &mut self,
        (state, fenced): (&PartitionState, &[i32]),
        ends: EndOffsets,
        now: Mono,
    ) -> Effects {
        let mut effects = Effects::default();
        if state.leader_epoch < self.epoch {
            return effects;
        }
        self.replicas = state.replicas.len();
        let same = state.leader_epoch == self.epoch;
        match &mut self.role {
            Role::Leader(leading) if same => {
                leading.fenced = fenced.to_vec();
                if state.partition_epoch > self.partition_epoch {
                    self.apply_isr(state.isr.clone(), state.partition_epoch, &mut effects);
                }
                return effects;
            }
            Role::Follower { leader } if same && *leader == state.leader => return effects,
            Role::Leaderless if same && state.leader < 0 => return effects,
            Role::Leader(_) => {
                effects.leadership_lost = true;
                let place = self.place.clone();
                let epoch = self.epoch;
                effects.events.push(Event::LeaderEnds { place, epoch });
            }
            _ => {}
        }
        (self.epoch, self.partition_epoch) = (state.leader_epoch, state.partition_epoch);
        self.emitted_watermark = None;
        self.role = match state.leader {
            leader if leader == self.rules.me => {
                self.become_leader((state, fenced), ends, now, &mut effects)
            }
            leader if leader >= 0 => self.become_follower(leader, &mut effects),
            _ => Role::Leaderless,
        };
        self.advance_watermark(&mut effects);
        effects
    }

    /// Gives up this broker's role before shutdown.
    pub(crate) fn retire(&mut self) -> Effects {
        let mut effects = Effects::default();
        if self.is_leader() {
            effects.leadership_lost = true;
            let place = self.place.clone();
            let epoch = self.epoch;
            effects.events.push(Event::LeaderEnds { place, epoch });
        }
        self.role = Role::Leaderless;
        effects
    }

    fn become_follower(&self, leader: i32, effects: &mut Effects) -> Role {
        let place = self.place.clone();
        let epoch = self.epoch;
        effects.events.push(Event::FollowerBegins { place, epoch, leader });
        Role::Follower { leader }
    }

    fn become_leader(
        &mut self,
        (state, fenced): (&PartitionState, &[i32]),
        ends: EndOffsets,
        now: Mono,
        effects: &mut Effects,
    ) -> Role {
        let new = Follower {
            end: -1,
            broker_epoch: -1,
            last_caught_up: now,
            last_fetch: (now, i64::MAX),
            start: -1,
        };
        let others = state.replicas.iter().filter(|id| **id != self.rules.me);
        if self.rules.watermark_from_metadata {
            self.watermark = state.watermark.clamp(0, ends.end);
        }
        effects.events.push(Event::LeaderBegins {
            place: self.place.clone(),
            epoch: self.epoch,
            end: ends.end,
            isr: state.isr.clone(),
            unclean: state.unclean,
        });
        Role::Leader(LeaderState {
            epoch_start_offset: ends.end,
            isr: state.isr.clone(),
            pending_isr: None,
            followers: others.map(|id| (*id, new)).collect(),
            fenced: fenced.to_vec(),
            ends,
        })
    }

    /// Records a new log end offset after an append.
    pub(crate) fn on_append(&mut self, end: i64) {
        if let Role::Leader(leading) = &mut self.role {
            leading.ends.end = leading.ends.end.max(end);
        }
    }

    /// Records that the local log is durable up to offset `durable`.
    pub(crate) fn on_fsync(&mut self, durable: i64) -> Effects {
        let mut effects = Effects::default();
        if let Role::Leader(leading) = &mut self.role {
            leading.ends.durable = leading.ends.durable.max(durable);
            leading.ends.end = leading.ends.end.max(durable);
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
    ) -> Result<Effects, ResponseError> {
        let mut effects = Effects::default();
        let Role::Leader(leading) = &mut self.role else {
            return Err(ResponseError::NotLeaderOrFollower);
        };
        let end = leading.ends.end;
        let Some(known) = leading.followers.get_mut(&follower) else {
            return Err(ResponseError::NotLeaderOrFollower);
        };
        if (broker_epoch, offset) < (known.broker_epoch, known.end) {
            // This fetch was delayed and is older than one already handled.
            return Ok(effects);
        }
        known.broker_epoch = broker_epoch;
        if offset >= end {
            known.last_caught_up = now;
        } else if offset >= known.last_fetch.1 {
            known.last_caught_up = known.last_caught_up.max(known.last_fetch.0);
        }
        known.last_fetch = (now, end);
        if known.end != offset {
            let in_sync = leading.isr.contains(&follower);
            effects.acknowledged = Some((known.end, offset, in_sync));
            known.end = offset;
            self.advance_watermark(&mut effects);
        }
        self.maybe_expand_isr(follower, &mut effects);
        Ok(effects)
    }

    /// Proposes adding `follower` to the ISR if it has reached both the high watermark and the
    /// epoch start offset.
    fn maybe_expand_isr(&mut self, follower: i32, effects: &mut Effects) {
        let watermark = self.watermark;
        let early = self.rules.plants.joins_isr_early;
        let Role::Leader(leading) = &mut self.role else { return };
        let can_join = !leading.isr.contains(&follower) && !leading.fenced.contains(&follower);
        if !can_join || leading.pending_isr.is_some() {
            return;
        }
        let end = leading.followers[&follower].end;
        if early || (end >= watermark && end >= leading.epoch_start_offset) {
            let mut isr = leading.isr.clone();
            isr.push(follower);
            isr.sort_unstable();
            self.propose_isr(isr, effects);
        }
    }

    /// Proposes removing followers from the ISR that have lagged for longer than `lag_max`.
    pub(crate) fn maybe_shrink_isr(&mut self, now: Mono) -> Effects {
        let mut effects = Effects::default();
        let me = self.rules.me;
        let lag_max = self.rules.lag_max;
        let Role::Leader(leading) = &mut self.role else { return effects };
        if leading.pending_isr.is_some() {
            return effects;
        }
        let end = leading.ends.end;
        let lags = |id: &i32| {
            leading
                .followers
                .get(id)
                .is_some_and(|f| f.end < end && now.since(f.last_caught_up) > lag_max)
        };
        let isr: Vec<i32> =
            leading.isr.iter().copied().filter(|id| *id == me || !lags(id)).collect();
        if isr.len() < leading.isr.len() {
            self.propose_isr(isr, &mut effects);
        }
        effects
    }

    fn propose_isr(&mut self, isr: Vec<i32>, effects: &mut Effects) {
        let locally = self.rules.plants.isr_shrunk_locally;
        let place = self.place.clone();
        let epoch = self.epoch;
        let Role::Leader(leading) = &mut self.role else { return };
        let shrinks = isr.len() < leading.isr.len();
        effects.events.push(Event::IsrAsked { place, epoch, isr: isr.clone() });
        leading.pending_isr = Some(isr.clone());
        let partition_epoch = self.partition_epoch;
        effects.isr_proposal =
            Some(IsrProposal { leader_epoch: epoch, partition_epoch, isr: isr.clone() });
        if shrinks && locally {
            leading.isr = isr;
            self.advance_watermark(effects);
        }
    }

    /// Applies an ISR change that the controller has confirmed.
    pub(crate) fn on_isr_confirmed(
        &mut self,
        epoch: i32,
        isr: Vec<i32>,
        partition_epoch: i32,
    ) -> Effects {
        let mut effects = Effects::default();
        if epoch == self.epoch && partition_epoch > self.partition_epoch {
            self.apply_isr(isr, partition_epoch, &mut effects);
        }
        effects
    }

    fn apply_isr(&mut self, isr: Vec<i32>, partition_epoch: i32, effects: &mut Effects) {
        let Role::Leader(leading) = &mut self.role else { return };
        (leading.isr, leading.pending_isr) = (isr.clone(), None);
        self.partition_epoch = partition_epoch;
        let ends = leading.followers.iter().map(|(id, f)| (*id, f.end)).collect();
        // Emit the event before advancing, so that it has the high watermark at which the ISR
        // changed.
        effects.events.push(Event::IsrChanged {
            place: self.place.clone(),
            epoch: self.epoch,
            isr,
            ends,
            watermark: self.watermark,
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
    ) -> Effects {
        let mut effects = Effects::default();
        if self.accepts_fetch_response(leader.0, leader.1) && watermark.min(end) > self.watermark {
            self.watermark = watermark.min(end);
            self.emit_watermark(&mut effects);
        }
        effects
    }

    /// Advances the high watermark as far as the ISR allows.
    fn advance_watermark(&mut self, effects: &mut Effects) {
        let Role::Leader(leading) = &self.role else { return };
        let end_of = |id: &i32| match *id == self.rules.me {
            true => leading.ends.durable,
            false => leading.followers.get(id).map_or(-1, |f| f.end),
        };
        let pending = leading.pending_isr.iter().flatten();
        let counted = leading.isr.iter().chain(pending).chain([&self.rules.me]).map(end_of);
        let reached = match self.rules.plants.watermark_is_furthest {
            true => counted.max(),
            false => counted.min(),
        };
        let reached = reached.unwrap_or(-1);
        // In the brokers of the report `chronik_releases`, only a produced batch advances the high
        // watermark (`update_partition_offset`).
        let held_back = self.rules.watermark_from_metadata && reached <= leading.epoch_start_offset;
        let held_back =
            held_back || (self.rules.strict_min_isr && leading.isr.len() < self.min_isr());
        if reached > self.watermark && !held_back {
            self.watermark = reached;
        }
        if self.exposes_watermark(leading) {
            self.emit_watermark(effects);
        }
    }

    fn emit_watermark(&mut self, effects: &mut Effects) {
        if self.emitted_watermark != Some(self.watermark) {
            self.emitted_watermark = Some(self.watermark);
            effects.events.push(Event::Watermark {
                place: self.place.clone(),
                epoch: self.epoch,
                end: self.watermark,
                leads: self.is_leader(),
            });
        }
    }
}

#[cfg(test)]
#[path = "partition_tests.rs"]
mod tests;
