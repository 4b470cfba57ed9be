//! A group as its coordinator keeps it in memory: who is in it, who waits for what, and until when. Pure: it
//! is told what members ask and what time it is, and says who is answered what and what the log is to hold.
//! The rules are Kafka's for groups whose members assign (KIP-62, KIP-345, KIP-394).
//!
//! A group goes round: members **join**, the log gets a new **generation** of them, their leader
//! **assigns**, the log gets the parts, and they work until somebody comes, goes or falls silent. Whoever
//! asks meanwhile with an older generation is sent back to join. Each of these steps has an end: who has not
//! done his by then is left out. No generation is told to anybody before the log has it, so that none is
//! given twice.
//!
//! Left out: what an assignment means, which is the members' affair; offsets (`ledger`).

mod join;
mod member;
mod told;

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use host::Mono;
use kafka_protocol::ResponseError as Kafka;

use super::entry::{Entry, Roster, Seat};
use super::ledger::Kept;
use crate::coding::{Label, List};
use crate::rules::Plants;
use member::Member;
pub(crate) use told::{Effects, Joined, Ticket, Told, Who};

/// The most bytes of all parts: they are one entry of the log.
const MAX_PARTS: usize = 16 << 20;

/// Where a group is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// It has no members.
    Empty,
    /// Members join, until that time at most. The first ones of a group wait for others until `rests`.
    Joining { until: Mono, rests: Option<Mono> },
    /// The log is about to have a generation.
    Naming,
    /// The leader assigns, until that time.
    Assigning { until: Mono },
    /// The log is about to have the parts.
    Storing { until: Mono },
    /// Members work. Those who never asked for their part have until that time.
    Stable { until: Option<Mono> },
}

/// A group.
#[derive(Debug)]
pub(crate) struct Group {
    name: Label,
    kind: Label,
    generation: i32,
    protocol: Label,
    leader: Label,
    members: BTreeMap<Label, Member>,
    /// Ids that were given to who has not joined with them yet.
    pending: BTreeMap<Label, Mono>,
    phase: Phase,
    /// Somebody came or went while the log was told of a generation.
    again: bool,
    /// How long the first members wait for others.
    rest: Duration,
    plants: Plants,
}

impl Group {
    /// A group as the log has it; its members have a whole session to be heard. `rest` is how long the first
    /// members of an empty group wait for others.
    pub(crate) fn new(
        name: &Label,
        kept: Option<&Kept>,
        now: Mono,
        (rest, plants): (Duration, Plants),
    ) -> Group {
        let Roster { generation, kind, protocol, leader, seats } =
            kept.map(|kept| kept.roster.clone()).unwrap_or_default();
        let assigned = kept.is_some_and(|kept| kept.assigned);
        let seats = seats.0.into_iter();
        let members = seats.map(|seat| (seat.id.clone(), Member::new(seat, now))).collect();
        let mut group = Group {
            name: name.clone(),
            kind,
            generation,
            protocol,
            leader,
            members,
            pending: BTreeMap::new(),
            phase: Phase::Empty,
            again: false,
            rest,
            plants,
        };
        if !group.members.is_empty() {
            let until = now + group.patience();
            group.phase = match assigned {
                true => Phase::Stable { until: None },
                false => Phase::Assigning { until },
            };
        }
        group
    }

    /// Whether nobody is in it, nor about to be.
    pub(crate) fn is_empty(&self) -> bool {
        self.phase == Phase::Empty && self.pending.is_empty()
    }

    /// Kafka's word for where it is.
    pub(crate) fn state(&self) -> &'static str {
        match self.phase {
            Phase::Empty => "Empty",
            Phase::Joining { .. } | Phase::Naming => "PreparingRebalance",
            Phase::Assigning { .. } | Phase::Storing { .. } => "CompletingRebalance",
            Phase::Stable { .. } => "Stable",
        }
    }

    /// The kind of group, its way of assigning, and its members with what they say there.
    pub(crate) fn described(&self) -> (&Label, &Label, Vec<(&Seat, Bytes)>) {
        let seats = self.members.values().map(|m| (&m.seat, m.says(&self.protocol)));
        (&self.kind, &self.protocol, seats.collect())
    }

    /// The longest that a member may take to join again.
    fn patience(&self) -> Duration {
        let longest = self.members.values().map(|member| member.seat.rebalance_ms).max();
        Duration::from_millis(u64::from(longest.unwrap_or(0)))
    }

    /// The member that asks.
    fn member(&mut self, who: &Who) -> Result<&mut Member, Kafka> {
        self.is_itself(who)?;
        self.members.get_mut(&who.id).ok_or(Kafka::UnknownMemberId)
    }

    /// Whoever comes under a name of its own is the last that took it.
    fn is_itself(&self, Who { id, instance }: &Who) -> Result<(), Kafka> {
        let Some(instance) = instance else { return Ok(()) };
        match self.named(instance) {
            Some(now) if now == id => Ok(()),
            Some(_) => Err(Kafka::FencedInstanceId),
            None => Err(Kafka::UnknownMemberId),
        }
    }

    /// The id of the member of that name.
    fn named(&self, instance: &Label) -> Option<&Label> {
        let found = self.members.values().find(|m| m.seat.instance.as_ref() == Some(instance));
        found.map(|member| &member.seat.id)
    }

    /// Whether the others know a way of assigning that this one knows.
    fn suits(&self, kind: &Label, seat: &Seat) -> bool {
        let others = || self.members.values().filter(|member| member.seat.id != seat.id);
        let knows = |member: &Member, name: &Label| {
            member.seat.protocols.0.iter().any(|(known, _)| known == name)
        };
        let shared = |name: &Label| others().all(|member| knows(member, name));
        !kind.is_empty()
            && (others().next().is_none() || self.kind == *kind)
            && seat.protocols.0.iter().any(|(name, _)| shared(name))
    }

    /// What a member of the present generation is told of it.
    fn place(&self, id: &Label) -> Told {
        let all = || {
            let members = self.members.values();
            let said = members
                .map(|m| (m.seat.id.clone(), m.seat.instance.clone(), m.says(&self.protocol)));
            said.collect()
        };
        Told::Joined(Joined {
            generation: self.generation,
            protocol: self.protocol.clone(),
            leader: self.leader.clone(),
            member: id.clone(),
            members: if *id == self.leader { all() } else { Vec::new() },
        })
    }

    /// The way of assigning that most members like best among those that all know.
    fn elected(&self) -> Label {
        let mut votes: BTreeMap<&Label, usize> = BTreeMap::new();
        let known = |name: &Label| {
            let knows = |m: &Member| m.seat.protocols.0.iter().any(|(known, _)| known == name);
            self.members.values().all(knows)
        };
        for member in self.members.values() {
            let liked =
                member.seat.protocols.0.iter().map(|(name, _)| name).find(|name| known(name));
            liked.into_iter().for_each(|name| *votes.entry(name).or_default() += 1);
        }
        let best = votes.into_iter().max_by_key(|(_, votes)| *votes);
        best.map(|(name, _)| name.clone()).unwrap_or_default()
    }

    /// All members are to join again.
    fn prepare(&mut self, now: Mono, effects: &mut Effects) {
        let until = now + self.patience();
        self.phase = match self.phase {
            Phase::Joining { .. } => return,
            Phase::Naming => {
                self.again = true;
                return;
            }
            Phase::Empty => {
                let rests = (!self.rest.is_zero()).then(|| (now + self.rest).min(until));
                Phase::Joining { until, rests }
            }
            _ => Phase::Joining { until, rests: None },
        };
        for member in self.members.values_mut() {
            for waits in [member.syncs.take(), member.named.take()].into_iter().flatten() {
                member.is_heard(now);
                effects.tell(Some(waits), Told::Refused(Kafka::RebalanceInProgress));
            }
        }
    }

    /// Begins a generation, if everybody is there or the time is up.
    fn gather(&mut self, now: Mono, effects: &mut Effects) {
        let Phase::Joining { until, rests } = self.phase else { return };
        let here = self.pending.is_empty() && self.members.values().all(|m| m.joins.is_some());
        let waits = now < until || self.plants.silence_ignored;
        if waits && !(here && rests.is_none_or(|rests| now >= rests)) {
            return;
        }
        // Who has a name of its own may be gone for as long as its session lasts.
        self.members.retain(|_, m| m.joins.is_some() || m.seat.instance.is_some());
        let joins = |m: &Member| m.joins.is_some();
        if !self.members.get(&self.leader).is_some_and(joins) {
            match self.members.values().find(|m| joins(m)) {
                Some(first) => self.leader = first.seat.id.clone(),
                None if self.members.is_empty() => self.leader = Label::default(),
                // Nobody is there to assign.
                None => {
                    self.phase = Phase::Joining { until: now + self.patience(), rests: None };
                    return;
                }
            }
        }
        self.protocol = self.elected();
        self.generation += 1;
        for member in self.members.values_mut() {
            (member.named, member.synced) = (member.joins.take(), false);
            member.seat.assignment = Bytes::new();
        }
        self.phase = Phase::Naming;
        let roster = Roster {
            generation: self.generation,
            kind: self.kind.clone(),
            protocol: self.protocol.clone(),
            leader: self.leader.clone(),
            seats: List(self.members.values().map(|m| m.seat.clone()).collect()),
        };
        effects.log = Some(Entry::Generation { group: self.name.clone(), roster });
    }

    /// The log has what it was to hold.
    pub(crate) fn logged(&mut self, now: Mono, entry: &Entry) -> Effects {
        let mut effects = Effects::default();
        match entry {
            Entry::Generation { .. } if self.phase == Phase::Naming => {
                self.begins(now, &mut effects)
            }
            Entry::Parts { generation, parts, .. } if *generation == self.generation => {
                let Phase::Storing { until } = self.phase else { return effects };
                let parts: BTreeMap<_, _> = parts.0.iter().cloned().collect();
                for (id, member) in &mut self.members {
                    let whose = if self.plants.part_of_leader { &self.leader } else { id };
                    member.seat.assignment = parts.get(whose).cloned().unwrap_or_default();
                    let part = member.seat.assignment.clone();
                    if member.syncs.is_some() {
                        member.is_heard(now);
                    }
                    effects.tell(member.syncs.take(), Told::Given(part));
                }
                let all = self.members.values().all(|member| member.synced);
                self.phase = Phase::Stable { until: (!all).then_some(until) };
            }
            Entry::Reseat { from, seat, .. } => {
                let member = self.members.get_mut(&seat.id);
                let ticket = member.and_then(|member| member.named.take());
                if let Told::Joined(place) = self.place(&seat.id) {
                    // It must not take itself for the leader: a stable group hears of no new parts.
                    let leads = place.leader == seat.id;
                    let leader = if leads { from.clone() } else { place.leader };
                    let place = Joined { leader, members: Vec::new(), ..place };
                    effects.tell(ticket, Told::Joined(place));
                }
            }
            _ => {}
        }
        effects
    }

    /// The log has the generation.
    fn begins(&mut self, now: Mono, effects: &mut Effects) {
        let ids: Vec<Label> = self.members.keys().cloned().collect();
        for id in ids {
            let place = self.place(&id);
            let Some(member) = self.members.get_mut(&id) else { continue };
            if let Some(ticket) = member.named.take() {
                member.is_heard(now);
                effects.tell(Some(ticket), place);
            }
        }
        let until = now + self.patience();
        // Who hung up meanwhile is in it, until its session ends.
        self.phase = match self.members.is_empty() {
            true => Phase::Empty,
            false => Phase::Assigning { until },
        };
        if std::mem::take(&mut self.again) && !self.members.is_empty() {
            self.prepare(now, effects);
            self.gather(now, effects);
        }
    }

    /// A member asks for its part; the leader brings those of all.
    pub(crate) fn sync(
        &mut self,
        now: Mono,
        ticket: Ticket,
        (who, generation): (&Who, i32),
        parts: Vec<(Label, Bytes)>,
    ) -> Effects {
        let present = self.generation;
        let phase = self.phase;
        let leads = self.leader == who.id;
        let member = match self.member(who) {
            Ok(_) if generation != present => Err(Kafka::IllegalGeneration),
            found => found,
        };
        let member = match member {
            Ok(member) => member,
            Err(why) => return Effects::one(ticket, Told::Refused(why)),
        };
        member.is_heard(now);
        let mut effects = Effects::default();
        match phase {
            Phase::Empty => effects.tell(Some(ticket), Told::Refused(Kafka::UnknownMemberId)),
            Phase::Joining { .. } | Phase::Naming => {
                effects.tell(Some(ticket), Told::Refused(Kafka::RebalanceInProgress));
            }
            Phase::Stable { .. } => {
                member.synced = true;
                let part = member.seat.assignment.clone();
                effects.tell(Some(ticket), Told::Given(part));
            }
            Phase::Assigning { until } | Phase::Storing { until } => {
                member.synced = true;
                let before = member.syncs.replace(ticket);
                effects.tell(before, Told::Refused(Kafka::RebalanceInProgress));
                let size: usize = parts.iter().map(|(id, part)| id.len() + part.len()).sum();
                if leads && size > MAX_PARTS {
                    let ticket = member.syncs.take();
                    effects.tell(ticket, Told::Refused(Kafka::UnknownServerError));
                } else if leads && phase == (Phase::Assigning { until }) {
                    self.phase = Phase::Storing { until };
                    let group = self.name.clone();
                    let parts = List(parts);
                    effects.log = Some(Entry::Parts { group, generation, parts });
                }
            }
        }
        effects
    }

    /// A member says that it is there.
    pub(crate) fn heartbeat(&mut self, now: Mono, who: &Who, generation: i32) -> Result<(), Kafka> {
        let present = self.generation;
        let phase = self.phase;
        let member = self.member(who)?;
        if generation != present {
            return Err(Kafka::IllegalGeneration);
        }
        member.is_heard(now);
        match phase {
            Phase::Joining { .. } | Phase::Naming => Err(Kafka::RebalanceInProgress),
            _ => Ok(()),
        }
    }

    /// Whether a member may commit, as far as this coordinator knows. Who is in no group may while there are
    /// no members.
    pub(crate) fn may_commit(
        &mut self,
        now: Mono,
        who: &Who,
        generation: i32,
    ) -> Result<(), Kafka> {
        if generation < 0 && who.id.is_empty() {
            return if self.members.is_empty() { Ok(()) } else { Err(Kafka::UnknownMemberId) };
        }
        let rebalances = !matches!(self.phase, Phase::Stable { .. } | Phase::Joining { .. });
        match self.heartbeat(now, who, generation) {
            // What it has read before it joins again is worth keeping.
            Err(Kafka::RebalanceInProgress) if !rebalances => Ok(()),
            Ok(()) if rebalances => Err(Kafka::RebalanceInProgress),
            said => said,
        }
    }

    /// A member goes.
    pub(crate) fn leave(&mut self, now: Mono, who: &Who) -> Result<Effects, Kafka> {
        let mut effects = Effects::default();
        let id = match &who.instance {
            Some(instance) if who.id.is_empty() => {
                self.named(instance).cloned().ok_or(Kafka::UnknownMemberId)?
            }
            _ => who.id.clone(),
        };
        if self.pending.remove(&id).is_none() {
            self.member(&Who { id: id.clone(), instance: who.instance.clone() })?;
            self.drop_member(&id, &mut effects);
            self.prepare(now, &mut effects);
        }
        self.gather(now, &mut effects);
        Ok(effects)
    }

    fn drop_member(&mut self, id: &Label, effects: &mut Effects) {
        let Some(member) = self.members.remove(id) else { return };
        for waits in [member.joins, member.named, member.syncs] {
            effects.tell(waits, Told::Refused(Kafka::UnknownMemberId));
        }
    }

    /// Who had that ticket hears no answer any more, because its connection broke: it has one session to come
    /// back.
    pub(crate) fn hang_up(&mut self, now: Mono, ticket: Ticket) {
        for member in self.members.values_mut() {
            for waits in [&mut member.joins, &mut member.named, &mut member.syncs] {
                if *waits == Some(ticket) {
                    *waits = None;
                    member.ends = now + Duration::from_millis(u64::from(member.seat.session_ms));
                }
            }
        }
    }

    /// The time has come that `due` named.
    pub(crate) fn tick(&mut self, now: Mono) -> Effects {
        let mut effects = Effects::default();
        self.pending.retain(|_, ends| *ends > now);
        let late = |member: &Member| match self.phase {
            Phase::Assigning { until }
            | Phase::Storing { until }
            | Phase::Stable { until: Some(until) } => now >= until && !member.synced,
            _ => false,
        };
        let held = self.plants.silence_ignored;
        let gone = |m: &Member| (!m.waits() && m.ends <= now && !held) || late(m);
        let gone = self.members.values().filter(|m| gone(m)).map(|m| m.seat.id.clone());
        let gone: Vec<Label> = gone.collect();
        for id in &gone {
            self.drop_member(id, &mut effects);
        }
        if !gone.is_empty() {
            self.prepare(now, &mut effects);
        }
        match &mut self.phase {
            Phase::Stable { until } if until.is_some_and(|until| now >= until) => *until = None,
            // The log has not had the parts for so long: whoever waits is to try again.
            Phase::Assigning { until } | Phase::Storing { until } if now >= *until => {
                self.prepare(now, &mut effects);
            }
            _ => {}
        }
        self.gather(now, &mut effects);
        effects
    }

    /// When something is due next, if nothing else happens.
    pub(crate) fn due(&self) -> Mono {
        let held = self.plants.silence_ignored;
        let members = self.members.values().filter(|member| !member.waits() && !held);
        let members = members.map(|member| member.ends);
        let phase = match self.phase {
            Phase::Joining { until, rests } => {
                let here = self.members.values().all(|member| member.joins.is_some());
                let until = if self.plants.silence_ignored { Mono::NEVER } else { until };
                rests.filter(|_| here && self.pending.is_empty()).unwrap_or(until)
            }
            Phase::Assigning { until } | Phase::Storing { until } => until,
            Phase::Stable { until } => until.unwrap_or(Mono::NEVER),
            Phase::Empty | Phase::Naming => Mono::NEVER,
        };
        members.chain(self.pending.values().copied()).chain([phase]).min().unwrap_or(Mono::NEVER)
    }

    /// Who waits for an answer.
    pub(crate) fn tickets(&self) -> impl Iterator<Item = Ticket> {
        self.members.values().flat_map(|m| m.joins.into_iter().chain(m.named).chain(m.syncs))
    }

    /// Nobody could be heard for so long.
    pub(crate) fn was_deaf(&mut self, span: Duration) {
        for member in self.members.values_mut() {
            member.ends = member.ends + span;
        }
    }
}

#[cfg(test)]
#[path = "group_tests.rs"]
mod tests;
