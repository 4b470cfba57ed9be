//! The coordinator's in-memory state of one group: its members, pending requests and deadlines.
//! This is a pure state machine. Its inputs are member requests and the current time, and its
//! outputs are responses and log entries. It follows Kafka's rules for client-side assignment
//! (KIP-62, KIP-345, KIP-394).
//!
//! A rebalance is a cycle. Members **join**, the new **generation** is logged, the group leader
//! **assigns** partitions, and the assignments are logged. The group is then stable until a member
//! joins, leaves or times out. A request with an older generation is rejected, so that the member
//! rejoins. Each step has a deadline, and members that miss it are removed. A generation is
//! announced only after it is in the log, so no generation id is used twice.
//!
//! Assignments are opaque to the coordinator. Committed offsets are in `store`.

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

/// The maximum total size of a generation's assignments, which must fit in one log entry.
const MAX_PARTS: usize = 16 << 20;

/// A group's phase in the rebalance cycle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// The group has no members.
    Empty,
    /// Members can join until `deadline`. In a previously empty group, the first members wait for
    /// others until `initial_delay_end`.
    Joining { until: Mono, rests: Option<Mono> },
    /// The new generation is being appended to the log.
    Naming,
    /// The leader must send the assignments before `deadline`.
    Assigning { until: Mono },
    /// The assignments are being appended to the log.
    Storing { until: Mono },
    /// The rebalance is complete. Members that have not sent SyncGroup must do so before
    /// `deadline`.
    Stable { until: Option<Mono> },
}

/// The coordinator's in-memory state of one consumer group.
#[derive(Debug)]
pub(crate) struct Group {
    name: Label,
    kind: Label,
    generation: i32,
    protocol: Label,
    leader: Label,
    members: BTreeMap<Label, Member>,
    /// Member ids that were issued but not yet used to join, with their expiry times.
    pending: BTreeMap<Label, Mono>,
    phase: Phase,
    /// Whether the membership changed while a generation was being logged, so that another
    /// rebalance is needed.
    again: bool,
    /// How long the first members of an empty group wait for others to join.
    rest: Duration,
    plants: Plants,
}

impl Group {
    /// Creates a group from its stored state, giving each member a full session. `initial_delay` is
    /// how long the first members of an empty group wait for others to join.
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

    /// Whether the group has no members and no pending member ids.
    pub(crate) fn is_empty(&self) -> bool {
        self.phase == Phase::Empty && self.pending.is_empty()
    }

    /// Kafka's name for the group's current state.
    pub(crate) fn state(&self) -> &'static str {
        match self.phase {
            Phase::Empty => "Empty",
            Phase::Joining { .. } | Phase::Naming => "PreparingRebalance",
            Phase::Assigning { .. } | Phase::Storing { .. } => "CompletingRebalance",
            Phase::Stable { .. } => "Stable",
        }
    }

    /// Returns the protocol type, the selected protocol, and each member with its metadata for that
    /// protocol.
    pub(crate) fn described(&self) -> (&Label, &Label, Vec<(&Seat, Bytes)>) {
        let seats = self.members.values().map(|m| (&m.seat, m.says(&self.protocol)));
        (&self.kind, &self.protocol, seats.collect())
    }

    /// The longest rebalance timeout of any member.
    fn patience(&self) -> Duration {
        let longest = self.members.values().map(|member| member.seat.rebalance_ms).max();
        Duration::from_millis(u64::from(longest.unwrap_or(0)))
    }

    /// Looks up the member that sent a request, after checking its instance id.
    fn member(&mut self, who: &Who) -> Result<&mut Member, Kafka> {
        self.is_itself(who)?;
        self.members.get_mut(&who.id).ok_or(Kafka::UnknownMemberId)
    }

    /// Checks that a static member's id is the one most recently issued for its instance id.
    fn is_itself(&self, Who { id, instance }: &Who) -> Result<(), Kafka> {
        let Some(instance) = instance else { return Ok(()) };
        match self.named(instance) {
            Some(now) if now == id => Ok(()),
            Some(_) => Err(Kafka::FencedInstanceId),
            None => Err(Kafka::UnknownMemberId),
        }
    }

    /// Returns the member id of the static member with the given instance id.
    fn named(&self, instance: &Label) -> Option<&Label> {
        let found = self.members.values().find(|m| m.seat.instance.as_ref() == Some(instance));
        found.map(|member| &member.seat.id)
    }

    /// Whether a joining member has the group's protocol type and supports a protocol that all
    /// other members support.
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

    /// Builds the JoinGroup response for a member of the current generation.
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

    /// Returns the protocol that most members prefer, among those that all members support.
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

    /// Starts a rebalance, which requires all members to rejoin.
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

    /// Starts the next generation if all members have joined or the deadline has passed.
    fn gather(&mut self, now: Mono, effects: &mut Effects) {
        let Phase::Joining { until, rests } = self.phase else { return };
        let here = self.pending.is_empty() && self.members.values().all(|m| m.joins.is_some());
        let waits = now < until || self.plants.silence_ignored;
        if waits && !(here && rests.is_none_or(|rests| now >= rests)) {
            return;
        }
        // A static member that has not rejoined stays until its session expires.
        self.members.retain(|_, m| m.joins.is_some() || m.seat.instance.is_some());
        let joins = |m: &Member| m.joins.is_some();
        if !self.members.get(&self.leader).is_some_and(joins) {
            match self.members.values().find(|m| joins(m)) {
                Some(first) => self.leader = first.seat.id.clone(),
                None if self.members.is_empty() => self.leader = Label::default(),
                // No member has rejoined, so none can compute the assignments.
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

    /// Advances the group after `entry` has been committed to the log.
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
                    // The rejoined member must not act as leader, because a stable group accepts no
                    // new assignments.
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

    /// Responds to the pending JoinGroup requests once the generation is in the log.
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
        // A member that disconnected in the meantime stays until its session expires.
        self.phase = match self.members.is_empty() {
            true => Phase::Empty,
            false => Phase::Assigning { until },
        };
        if std::mem::take(&mut self.again) && !self.members.is_empty() {
            self.prepare(now, effects);
            self.gather(now, effects);
        }
    }

    /// Handles SyncGroup. A member requests its assignment, and the leader also supplies the
    /// assignments of all members.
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

    /// Handles Heartbeat.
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

    /// Checks against the in-memory state that a member may commit offsets. A non-member may commit
    /// only while the group is empty.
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
            // Let a member commit its progress before it rejoins.
            Err(Kafka::RebalanceInProgress) if !rebalances => Ok(()),
            Ok(()) if rebalances => Err(Kafka::RebalanceInProgress),
            said => said,
        }
    }

    /// Handles LeaveGroup.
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

    /// Cancels the pending request `ticket` after its connection broke. The member gets one session
    /// timeout to come back.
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

    /// Handles expired deadlines. Call it when the time returned by `next_deadline` is reached.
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
            // The assignments were not logged before the deadline, so waiting members must rejoin.
            Phase::Assigning { until } | Phase::Storing { until } if now >= *until => {
                self.prepare(now, &mut effects);
            }
            _ => {}
        }
        self.gather(now, &mut effects);
        effects
    }

    /// Returns the group's earliest deadline, or `Mono::NEVER` if it has none.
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

    /// Returns the tickets of all pending requests.
    pub(crate) fn tickets(&self) -> impl Iterator<Item = Ticket> {
        self.members.values().flat_map(|m| m.joins.into_iter().chain(m.named).chain(m.syncs))
    }

    /// Extends every session by `span`, a period in which the coordinator could not receive
    /// heartbeats.
    pub(crate) fn was_deaf(&mut self, span: Duration) {
        for member in self.members.values_mut() {
            member.ends = member.ends + span;
        }
    }
}

#[cfg(test)]
#[path = "group_tests.rs"]
mod tests;
