//! How members come into a group: for the first time, again for the next generation, or under their own name
//! after a restart. Who is new and has no name of their own is given an id first, and asks again with it, so
//! that an answer that gets lost leaves no member behind. Left out: when the generation begins
//! (`Group::gather`).

use std::time::Duration;

use host::Mono;
use kafka_protocol::ResponseError as Kafka;

use super::super::entry::{Entry, Seat};
use super::{Effects, Group, Member, Phase, Ticket, Told, Who};
use crate::coding::Label;

/// The most members of a group, and the most bytes that all of them say of themselves: a generation is one
/// entry of the log.
const MAX_MEMBERS: usize = 5_000;
const MAX_SAID: usize = 16 << 20;

impl Group {
    /// A member wants to be in the next generation. One without an id gets `new`; if it `asks_first`, it is
    /// told that, and joins again with it (KIP-394).
    pub(crate) fn join(
        &mut self,
        now: Mono,
        ticket: Ticket,
        (kind, seat): (&Label, Seat),
        (new, asks_first): (Label, bool),
    ) -> Effects {
        match self.joins(now, ticket, (kind, seat), (new, asks_first)) {
            Ok(effects) => effects,
            Err(why) => Effects::one(ticket, Told::Refused(why)),
        }
    }

    fn joins(
        &mut self,
        now: Mono,
        ticket: Ticket,
        (kind, mut seat): (&Label, Seat),
        (new, asks_first): (Label, bool),
    ) -> Result<Effects, Kafka> {
        if seat.id.is_empty()
            && let Some(instance) = &seat.instance
            && let Some(old) = self.named(instance).cloned()
        {
            seat.id = old.clone();
            if !self.suits(kind, &seat) {
                return Err(Kafka::InconsistentGroupProtocol);
            }
            return Ok(self.come_back(now, ticket, &old, Seat { id: new, ..seat }));
        }
        if !self.suits(kind, &seat) {
            return Err(Kafka::InconsistentGroupProtocol);
        }
        let is_new = if seat.id.is_empty() {
            if asks_first && seat.instance.is_none() {
                let ends = now + Duration::from_millis(u64::from(seat.session_ms));
                self.pending.insert(new.clone(), ends);
                return Ok(Effects::one(ticket, Told::Named(new)));
            }
            seat.id = new;
            true
        } else if self.pending.remove(&seat.id).is_some() {
            true
        } else {
            let who = Who { id: seat.id.clone(), instance: seat.instance.clone() };
            self.member(&who)?;
            false
        };
        let others = self.members.values().filter(|member| member.seat.id != seat.id);
        let said: usize = others.map(|member| member.seat.said()).sum();
        if (is_new && self.members.len() >= MAX_MEMBERS) || said + seat.said() > MAX_SAID {
            return Err(Kafka::GroupMaxSizeReached);
        }
        if self.members.is_empty() {
            self.kind = kind.clone();
        }
        Ok(self.takes(now, ticket, seat, is_new))
    }

    /// Takes a member in that may be in it already.
    fn takes(&mut self, now: Mono, ticket: Ticket, seat: Seat, is_new: bool) -> Effects {
        let mut effects = Effects::default();
        let id = seat.id.clone();
        let same = self.members.get(&id).is_some_and(|m| m.seat.protocols == seat.protocols);
        // It may have missed the answer; a leader that joins again wants to assign anew.
        let missed = match self.phase {
            Phase::Assigning { .. } | Phase::Storing { .. } => same,
            Phase::Stable { .. } => same && id != self.leader,
            _ => false,
        };
        let member =
            self.members.entry(id.clone()).or_insert_with(|| Member::new(seat.clone(), now));
        member.is_heard(now);
        if missed {
            effects.tell(Some(ticket), self.place(&id));
            return effects;
        }
        let assignment = std::mem::take(&mut member.seat.assignment);
        member.seat = Seat { assignment, ..seat };
        let before = member.joins.replace(ticket);
        effects.tell(before, Told::Refused(Kafka::RebalanceInProgress));
        if let Phase::Joining { until, rests: Some(rests) } = &mut self.phase
            && is_new
        {
            *rests = (now + self.rest).min(*until);
        }
        self.prepare(now, &mut effects);
        self.gather(now, &mut effects);
        effects
    }

    /// A member that has a name of its own comes back under another id. If nothing else changes, it goes on
    /// with what it had.
    fn come_back(&mut self, now: Mono, ticket: Ticket, old: &Label, seat: Seat) -> Effects {
        let mut effects = Effects::default();
        let Some(before) = self.members.remove(old) else { return effects };
        for waits in [before.joins, before.named, before.syncs] {
            effects.tell(waits, Told::Refused(Kafka::FencedInstanceId));
        }
        let id = seat.id.clone();
        let led = self.leader == *old;
        let assignment = before.seat.assignment;
        let mut member = Member::new(Seat { assignment, ..seat }, now);
        member.synced = before.synced;
        self.members.insert(id.clone(), member);
        if led {
            self.leader = id.clone();
        }
        if matches!(self.phase, Phase::Stable { .. }) && self.elected() == self.protocol {
            let seat = self.members[&id].seat.clone();
            let group = self.name.clone();
            let generation = self.generation;
            effects.log = Some(Entry::Reseat { group, generation, from: old.clone(), seat });
            // It hears of its id once the log has it.
            if let Some(member) = self.members.get_mut(&id) {
                member.named = Some(ticket);
            }
            return effects;
        }
        if let Some(member) = self.members.get_mut(&id) {
            member.joins = Some(ticket);
        }
        self.prepare(now, &mut effects);
        self.gather(now, &mut effects);
        effects
    }
}
