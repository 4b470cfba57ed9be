//! One partition as one broker sees it: whom it follows or that it leads, in which epoch, which replicas are
//! in sync, how far each of them is, and how far consumers may read. Pure: it is told what happened and says
//! what follows from that. An end is durable wherever it is spoken of here, but for the leader's own log end.
//!
//! The high watermark is the least end of the in-sync replicas, this broker's among them, and never goes back
//! within an epoch. A replica that is to leave counts until the controller has agreed, one that is to join
//! counts from when it is asked for (KIP-497). A new leader's watermark may be older than what consumers saw
//! of the leader before it, so it shows none until it has reached the end that its log had when it began
//! (KIP-207); with `watermark_from = metadata` it shows at once what the metadata say, and goes on from there
//! with the first record of its own.
//!
//! Left out: the log itself, who waits (`waits`), and asking the controller.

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

/// A replica besides the leader, as the leader knows it.
#[derive(Clone, Copy, Debug)]
struct Follower {
    /// Its durable end; -1 before its first fetch of this epoch.
    end: i64,
    /// The registration in which it said so. Within one, its end never goes back.
    boot: i64,
    /// When it was last known to have had everything.
    caught_up: Mono,
    /// When it last fetched, and where the leader's log ended then.
    fetched: (Mono, i64),
    /// Where its log begins; -1 before its first fetch of this epoch.
    start: i64,
}

#[derive(Debug)]
struct Leading {
    /// Where its log ended when it began.
    began: i64,
    /// In sync, as the controller has agreed to.
    isr: Vec<i32>,
    /// What the controller was asked for.
    asked: Option<Vec<i32>>,
    followers: BTreeMap<i32, Follower>,
    fenced: Vec<i32>,
    /// Its own log.
    ends: Ends,
}

#[derive(Debug)]
enum Role {
    Nobody,
    /// Its topic is deleted.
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
    /// In-sync replicas that acks=all needs, if there are so many.
    min_isr: usize,
    epoch: i32,
    partition_epoch: i32,
    role: Role,
    watermark: i64,
    /// What consumers were last shown, in this role.
    shown: Option<i64>,
}

impl Partition {
    /// A partition of which this boot knows nothing yet; its log begins at `start`.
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

    /// The leader's epoch.
    pub(crate) fn epoch(&self) -> i32 {
        self.epoch
    }

    /// Whether this broker leads.
    pub(crate) fn leads(&self) -> bool {
        matches!(self.role, Role::Leader(_))
    }

    /// Whom this broker follows.
    pub(crate) fn follows(&self) -> Option<i32> {
        match self.role {
            Role::Follower { leader } => Some(leader),
            _ => None,
        }
    }

    /// Whether this broker leads and that one keeps a copy.
    pub(crate) fn is_followed_by(&self, broker: i32) -> bool {
        matches!(&self.role, Role::Leader(leading) if leading.followers.contains_key(&broker))
    }

    /// The high watermark, shown or not.
    pub(crate) fn watermark(&self) -> i64 {
        self.watermark
    }

    /// How far consumers may read.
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

    /// How many acknowledgements of others acks=all waits for, where each is counted by itself; `None` if
    /// there are no others.
    pub(crate) fn others(&self) -> Option<u32> {
        let Role::Leader(leading) = &self.role else { return None };
        let isr = leading.isr.len().saturating_sub(1) as u32;
        let needed = if self.rules.two_without_self { 2 } else { isr };
        (self.replicas > 1 && needed > 0).then_some(needed)
    }

    /// Whether the controller's answer to what was asked there is still awaited.
    pub(crate) fn awaits(&self, epoch: i32, partition_epoch: i32) -> bool {
        let asked = matches!(&self.role, Role::Leader(leading) if leading.asked.is_some());
        asked && (epoch, partition_epoch) == (self.epoch, self.partition_epoch)
    }

    /// Whether the metadata name another role than this one.
    pub(crate) fn differs(&self, leader: i32, epoch: i32) -> bool {
        let now = match self.role {
            Role::Nobody | Role::Gone => -1,
            Role::Follower { leader } => leader,
            Role::Leader(_) => self.rules.me,
        };
        epoch > self.epoch || (epoch == self.epoch && leader != now)
    }

    /// In-sync replicas, as the controller has agreed to, and how many acks=all needs.
    pub(crate) fn in_sync(&self) -> (u32, u32) {
        let isr = match &self.role {
            Role::Leader(leading) => leading.isr.len(),
            _ => 0,
        };
        (isr as u32, self.min_isr() as u32)
    }

    /// Whether a request of somebody who knows that epoch (-1: who does not say) may be served.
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

    /// Whether an answer to a fetch that was sent in that epoch to that leader is still of use.
    pub(crate) fn accepts(&self, leader: i32, epoch: i32) -> bool {
        match self.role {
            Role::Follower { .. } if self.rules.plants.epoch_unchecked => true,
            Role::Follower { leader: now } => now == leader && self.epoch == epoch,
            _ => false,
        }
    }

    /// Whether there are enough replicas in sync for acks=all.
    pub(crate) fn suffices(&self) -> bool {
        let (isr, needed) = self.in_sync();
        isr >= needed || self.rules.plants.min_isr_ignored
    }

    /// The end before which everything is acknowledged to who asked for acks=1.
    pub(crate) fn durable(&self) -> i64 {
        match &self.role {
            Role::Leader(leading) => leading.ends.durable,
            // An epoch that has ended promises nothing; a wait that outlives it goes by what follows.
            _ => self.watermark,
        }
    }

    /// The same for acks=all.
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

    /// The metadata say something about the partition, and which of its replicas the controller holds for
    /// gone.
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

    /// This broker is about to end.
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

    /// This broker's log has another end.
    pub(crate) fn appended(&mut self, end: i64) {
        if let Role::Leader(leading) = &mut self.role {
            leading.ends.end = leading.ends.end.max(end);
        }
    }

    /// This broker's log is durable up to there.
    pub(crate) fn synced(&mut self, durable: i64) -> Effects {
        let mut effects = Effects::default();
        if let Role::Leader(leading) = &mut self.role {
            leading.ends.durable = leading.ends.durable.max(durable);
            leading.ends.end = leading.ends.end.max(durable);
            self.advance(&mut effects);
        }
        effects
    }

    /// A follower, whose log agrees with this one up to `offset`, asks for what comes there. `boot` is its
    /// registration.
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
            // It was sent before what is known already, and was longer under way.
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

    /// Asks that a follower be in sync, if it has all that was visible and all that this leader began with.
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

    /// Asks that those be out of sync that have not had everything for too long.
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

    /// The controller has agreed.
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
        // The fact names the watermark at which the others came or went, and only then does it move.
        effects.events.push(Event::IsrChanged {
            place: self.place.clone(),
            epoch: self.epoch,
            isr,
            ends,
            watermark: self.watermark,
        });
        self.advance(effects);
    }

    /// The leader of that epoch has said how far it is visible; this broker's log ends at `end`.
    pub(crate) fn heard(&mut self, by: (i32, i32), watermark: i64, end: i64) -> Effects {
        let mut effects = Effects::default();
        if self.accepts(by.0, by.1) && watermark.min(end) > self.watermark {
            self.watermark = watermark.min(end);
            self.show(&mut effects);
        }
        effects
    }

    /// Moves the watermark as far as it may.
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
        // In report `chronik_releases`'s brokers nothing but a produced batch moves it
        // (`update_partition_offset`).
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
