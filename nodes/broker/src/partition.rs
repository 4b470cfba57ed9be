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

mod starts;
mod told;
mod topic;

use std::collections::BTreeMap;

use host::Mono;
use kafka_protocol::ResponseError as Kafka;

use crate::control::PartitionState;
use crate::event::BrokerEvent as Event;
use crate::place::Place;
use crate::rules::Rules;
pub(crate) use told::{Ask, Effects, Ends};

/// The leader's view of one follower.
#[derive(Clone, Copy, Debug)]
struct Follower {
    /// The follower's durable end offset, or -1 before its first fetch in this epoch.
    end: i64,
    /// The broker epoch (registration) in which the follower reported `end`. Within one broker
    /// epoch, `end` never decreases.
    boot: i64,
    /// When the follower was last known to be fully caught up.
    caught_up: Mono,
    /// The time of the follower's last fetch, and the leader's log end offset at that time.
    fetched: (Mono, i64),
    /// The follower's log start offset, or -1 before its first fetch in this epoch.
    start: i64,
}

#[derive(Debug)]
struct Leading {
    /// The log end offset when this broker became leader.
    began: i64,
    /// The ISR as confirmed by the controller.
    isr: Vec<i32>,
    /// The ISR proposed to the controller and not yet confirmed.
    asked: Option<Vec<i32>>,
    followers: BTreeMap<i32, Follower>,
    fenced: Vec<i32>,
    /// The end offsets of the leader's own log.
    ends: Ends,
}

#[derive(Debug)]
enum Role {
    Nobody,
    /// The topic was deleted.
    Gone,
    Follower {
        leader: i32,
    },
    Leader(Leading),
}

/// The state of one partition.
#[derive(Debug)]
pub(crate) struct Partition {
    place: Place,
    rules: Rules,
    replicas: usize,
    /// The minimum ISR size for acks=all, before it is capped at the replica count.
    min_isr: usize,
    epoch: i32,
    partition_epoch: i32,
    role: Role,
    watermark: i64,
    /// The high watermark last emitted as an event in the current role.
    shown: Option<i64>,
}

impl Partition {
    /// Creates a partition with no role yet, whose log start offset is `start`.
    pub(crate) fn new(place: Place, rules: Rules, start: i64) -> Partition {
        Partition {
            place,
            rules,
            replicas: 1,
            min_isr: rules.min_isr,
            epoch: -1,
            partition_epoch: -1,
            role: Role::Nobody,
            watermark: start,
            shown: None,
        }
    }

    /// The current leader epoch.
    pub(crate) fn epoch(&self) -> i32 {
        self.epoch
    }

    /// Whether this broker is the leader.
    pub(crate) fn leads(&self) -> bool {
        matches!(self.role, Role::Leader(_))
    }

    /// The leader's id, if this broker is a follower.
    pub(crate) fn follows(&self) -> Option<i32> {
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
    pub(crate) fn visible(&self) -> Result<i64, Kafka> {
        match &self.role {
            Role::Leader(leading) if self.rules.plants.fetch_beyond_watermark => {
                Ok(leading.ends.end)
            }
            Role::Leader(leading) if self.shows(leading) => Ok(self.watermark),
            Role::Leader(_) => Err(Kafka::OffsetNotAvailable),
            _ => Err(Kafka::NotLeaderOrFollower),
        }
    }

    fn shows(&self, leading: &Leading) -> bool {
        self.rules.from_metadata || self.watermark >= leading.began
    }

    /// Returns how many follower acknowledgements acks=all needs when they are counted
    /// individually, or `None` if there is no follower to wait for.
    pub(crate) fn others(&self) -> Option<u32> {
        let Role::Leader(leading) = &self.role else { return None };
        let isr = leading.isr.len().saturating_sub(1) as u32;
        let needed = if self.rules.two_without_self { 2 } else { isr };
        (self.replicas > 1 && needed > 0).then_some(needed)
    }

    /// Whether an ISR change proposed at this leader epoch and partition epoch is still pending.
    pub(crate) fn awaits(&self, epoch: i32, partition_epoch: i32) -> bool {
        let asked = matches!(&self.role, Role::Leader(leading) if leading.asked.is_some());
        asked && (epoch, partition_epoch) == (self.epoch, self.partition_epoch)
    }

    /// Whether `leader` and `epoch` from the metadata would change this broker's role or epoch.
    pub(crate) fn differs(&self, leader: i32, epoch: i32) -> bool {
        let now = match self.role {
            Role::Nobody | Role::Gone => -1,
            Role::Follower { leader } => leader,
            Role::Leader(_) => self.rules.me,
        };
        epoch > self.epoch || (epoch == self.epoch && leader != now)
    }

    /// Returns the size of the confirmed ISR and the minimum size that acks=all needs.
    pub(crate) fn in_sync(&self) -> (u32, u32) {
        let isr = match &self.role {
            Role::Leader(leading) => leading.isr.len(),
            _ => 0,
        };
        (isr as u32, self.min_isr() as u32)
    }

    /// Checks that this broker is the leader and that a request's leader epoch matches. An `epoch`
    /// of -1 skips the epoch check.
    pub(crate) fn admits(&self, epoch: i32) -> Result<(), Kafka> {
        match self.role {
            Role::Leader(_) => {}
            Role::Gone => return Err(Kafka::UnknownTopicOrPartition),
            _ => return Err(Kafka::NotLeaderOrFollower),
        }
        match epoch {
            _ if epoch < 0 || self.rules.plants.epoch_unchecked => Ok(()),
            _ if epoch < self.epoch => Err(Kafka::FencedLeaderEpoch),
            _ if epoch > self.epoch => Err(Kafka::UnknownLeaderEpoch),
            _ => Ok(()),
        }
    }

    /// Whether a response to a fetch sent to `leader` in `epoch` is still valid.
    pub(crate) fn accepts(&self, leader: i32, epoch: i32) -> bool {
        match self.role {
            Role::Follower { .. } if self.rules.plants.epoch_unchecked => true,
            Role::Follower { leader: now } => now == leader && self.epoch == epoch,
            _ => false,
        }
    }

    /// Whether the ISR is large enough for acks=all.
    pub(crate) fn suffices(&self) -> bool {
        let (isr, needed) = self.in_sync();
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
        let least = |of: usize, own: bool| {
            let followers = leading.followers.iter();
            let mut ends: Vec<i64> = match own {
                true => {
                    let in_sync = followers.filter(|(id, _)| leading.isr.contains(id));
                    in_sync.map(|(_, f)| f.end).chain([leading.ends.durable]).collect()
                }
                false => followers.map(|(_, f)| f.end).collect(),
            };
            ends.sort_unstable_by(|a, b| b.cmp(a));
            ends.get(of - 1).copied().unwrap_or(-1)
        };
        if self.rules.two_without_self && self.replicas > 1 {
            return leading.ends.durable.min(least(2, false));
        }
        if self.rules.plants.all_means_min_isr {
            return self.watermark.max(least(self.min_isr(), true));
        }
        self.watermark
    }

    /// Applies the partition's state from the metadata. `fenced` lists the replicas that the
    /// controller has fenced.
    pub(crate) fn update(
        &mut self,
        (said, fenced): (&PartitionState, &[i32]),
        ends: Ends,
        now: Mono,
    ) -> Effects {
        let mut effects = Effects::default();
        if said.leader_epoch < self.epoch {
            return effects;
        }
        self.replicas = said.replicas.len();
        let same = said.leader_epoch == self.epoch;
        match &mut self.role {
            Role::Leader(leading) if same => {
                leading.fenced = fenced.to_vec();
                if said.partition_epoch > self.partition_epoch {
                    self.adopt(said.isr.clone(), said.partition_epoch, &mut effects);
                }
                return effects;
            }
            Role::Follower { leader } if same && *leader == said.leader => return effects,
            Role::Nobody if same && said.leader < 0 => return effects,
            Role::Leader(_) => {
                effects.lost = true;
                let place = self.place.clone();
                let epoch = self.epoch;
                effects.events.push(Event::LeaderEnds { place, epoch });
            }
            _ => {}
        }
        (self.epoch, self.partition_epoch) = (said.leader_epoch, said.partition_epoch);
        self.shown = None;
        self.role = match said.leader {
            leader if leader == self.rules.me => self.lead((said, fenced), ends, now, &mut effects),
            leader if leader >= 0 => self.follow(leader, &mut effects),
            _ => Role::Nobody,
        };
        self.advance(&mut effects);
        effects
    }

    /// Gives up this broker's role before shutdown.
    pub(crate) fn retire(&mut self) -> Effects {
        let mut effects = Effects::default();
        if self.leads() {
            effects.lost = true;
            let place = self.place.clone();
            let epoch = self.epoch;
            effects.events.push(Event::LeaderEnds { place, epoch });
        }
        self.role = Role::Nobody;
        effects
    }

    fn follow(&self, leader: i32, effects: &mut Effects) -> Role {
        let place = self.place.clone();
        let epoch = self.epoch;
        effects.events.push(Event::FollowerBegins { place, epoch, leader });
        Role::Follower { leader }
    }

    fn lead(
        &mut self,
        (said, fenced): (&PartitionState, &[i32]),
        ends: Ends,
        now: Mono,
        effects: &mut Effects,
    ) -> Role {
        let new =
            Follower { end: -1, boot: -1, caught_up: now, fetched: (now, i64::MAX), start: -1 };
        let others = said.replicas.iter().filter(|id| **id != self.rules.me);
        if self.rules.from_metadata {
            self.watermark = said.watermark.clamp(0, ends.end);
        }
        effects.events.push(Event::LeaderBegins {
            place: self.place.clone(),
            epoch: self.epoch,
            end: ends.end,
            isr: said.isr.clone(),
            unclean: said.unclean,
        });
        Role::Leader(Leading {
            began: ends.end,
            isr: said.isr.clone(),
            asked: None,
            followers: others.map(|id| (*id, new)).collect(),
            fenced: fenced.to_vec(),
            ends,
        })
    }

    /// Records a new log end offset after an append.
    pub(crate) fn appended(&mut self, end: i64) {
        if let Role::Leader(leading) = &mut self.role {
            leading.ends.end = leading.ends.end.max(end);
        }
    }

    /// Records that the local log is durable up to offset `durable`.
    pub(crate) fn synced(&mut self, durable: i64) -> Effects {
        let mut effects = Effects::default();
        if let Role::Leader(leading) = &mut self.role {
            leading.ends.durable = leading.ends.durable.max(durable);
            leading.ends.end = leading.ends.end.max(durable);
            self.advance(&mut effects);
        }
        effects
    }

    /// Handles a fetch at `offset` from a follower whose log matches the leader's up to that
    /// offset. `broker_epoch` identifies the follower's registration.
    pub(crate) fn fetched(
        &mut self,
        (follower, boot): (i32, i64),
        offset: i64,
        now: Mono,
    ) -> Result<Effects, Kafka> {
        let mut effects = Effects::default();
        let Role::Leader(leading) = &mut self.role else { return Err(Kafka::NotLeaderOrFollower) };
        let end = leading.ends.end;
        let Some(known) = leading.followers.get_mut(&follower) else {
            return Err(Kafka::NotLeaderOrFollower);
        };
        if (boot, offset) < (known.boot, known.end) {
            // This fetch was delayed and is older than one already handled.
            return Ok(effects);
        }
        known.boot = boot;
        if offset >= end {
            known.caught_up = now;
        } else if offset >= known.fetched.1 {
            known.caught_up = known.caught_up.max(known.fetched.0);
        }
        known.fetched = (now, end);
        if known.end != offset {
            let in_sync = leading.isr.contains(&follower);
            effects.acknowledged = Some((known.end, offset, in_sync));
            known.end = offset;
            self.advance(&mut effects);
        }
        self.expand(follower, &mut effects);
        Ok(effects)
    }

    /// Proposes adding `follower` to the ISR if it has reached both the high watermark and the
    /// epoch start offset.
    fn expand(&mut self, follower: i32, effects: &mut Effects) {
        let watermark = self.watermark;
        let early = self.rules.plants.joins_isr_early;
        let Role::Leader(leading) = &mut self.role else { return };
        let out = !leading.isr.contains(&follower) && !leading.fenced.contains(&follower);
        if !out || leading.asked.is_some() {
            return;
        }
        let end = leading.followers[&follower].end;
        if early || (end >= watermark && end >= leading.began) {
            let mut isr = leading.isr.clone();
            isr.push(follower);
            isr.sort_unstable();
            self.ask(isr, effects);
        }
    }

    /// Proposes removing followers from the ISR that have lagged for longer than `lag_max`.
    pub(crate) fn look(&mut self, now: Mono) -> Effects {
        let mut effects = Effects::default();
        let me = self.rules.me;
        let lag_max = self.rules.lag_max;
        let Role::Leader(leading) = &mut self.role else { return effects };
        if leading.asked.is_some() {
            return effects;
        }
        let end = leading.ends.end;
        let lags = |id: &i32| {
            leading
                .followers
                .get(id)
                .is_some_and(|f| f.end < end && now.since(f.caught_up) > lag_max)
        };
        let isr: Vec<i32> =
            leading.isr.iter().copied().filter(|id| *id == me || !lags(id)).collect();
        if isr.len() < leading.isr.len() {
            self.ask(isr, &mut effects);
        }
        effects
    }

    fn ask(&mut self, isr: Vec<i32>, effects: &mut Effects) {
        let locally = self.rules.plants.isr_shrunk_locally;
        let place = self.place.clone();
        let epoch = self.epoch;
        let Role::Leader(leading) = &mut self.role else { return };
        let shrinks = isr.len() < leading.isr.len();
        effects.events.push(Event::IsrAsked { place, epoch, isr: isr.clone() });
        leading.asked = Some(isr.clone());
        let partition_epoch = self.partition_epoch;
        effects.ask = Some(Ask { leader_epoch: epoch, partition_epoch, isr: isr.clone() });
        if shrinks && locally {
            leading.isr = isr;
            self.advance(effects);
        }
    }

    /// Applies an ISR change that the controller has confirmed.
    pub(crate) fn agreed(&mut self, epoch: i32, isr: Vec<i32>, partition_epoch: i32) -> Effects {
        let mut effects = Effects::default();
        if epoch == self.epoch && partition_epoch > self.partition_epoch {
            self.adopt(isr, partition_epoch, &mut effects);
        }
        effects
    }

    fn adopt(&mut self, isr: Vec<i32>, partition_epoch: i32, effects: &mut Effects) {
        let Role::Leader(leading) = &mut self.role else { return };
        (leading.isr, leading.asked) = (isr.clone(), None);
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
        self.advance(effects);
    }

    /// Applies a high watermark received from a leader, given as (id, leader epoch). `end` is the
    /// local log end offset.
    pub(crate) fn heard(&mut self, by: (i32, i32), watermark: i64, end: i64) -> Effects {
        let mut effects = Effects::default();
        if self.accepts(by.0, by.1) && watermark.min(end) > self.watermark {
            self.watermark = watermark.min(end);
            self.show(&mut effects);
        }
        effects
    }

    /// Advances the high watermark as far as the ISR allows.
    fn advance(&mut self, effects: &mut Effects) {
        let Role::Leader(leading) = &self.role else { return };
        let end_of = |id: &i32| match *id == self.rules.me {
            true => leading.ends.durable,
            false => leading.followers.get(id).map_or(-1, |f| f.end),
        };
        let asked = leading.asked.iter().flatten();
        let counted = leading.isr.iter().chain(asked).chain([&self.rules.me]).map(end_of);
        let reached = match self.rules.plants.watermark_is_furthest {
            true => counted.max(),
            false => counted.min(),
        };
        let reached = reached.unwrap_or(-1);
        // In the brokers of the report `chronik_releases`, only a produced batch advances the high
        // watermark (`update_partition_offset`).
        let waits = self.rules.from_metadata && reached <= leading.began;
        let waits = waits || (self.rules.strict && leading.isr.len() < self.min_isr());
        if reached > self.watermark && !waits {
            self.watermark = reached;
        }
        if self.shows(leading) {
            self.show(effects);
        }
    }

    fn show(&mut self, effects: &mut Effects) {
        if self.shown != Some(self.watermark) {
            self.shown = Some(self.watermark);
            effects.events.push(Event::Watermark {
                place: self.place.clone(),
                epoch: self.epoch,
                end: self.watermark,
                leads: self.leads(),
            });
        }
    }
}

#[cfg(test)]
#[path = "partition_tests.rs"]
mod tests;
