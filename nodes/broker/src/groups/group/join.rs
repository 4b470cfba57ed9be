//! JoinGroup: a first join, a rejoin for the next generation, or a static member returning after a
//! restart. A new dynamic member is first issued an id and must join again with it, so that a lost
//! response leaves no orphaned member. `Group::try_complete_join` decides when the generation
//! starts.

use std::time::Duration;

use host::Mono;
use kafka_protocol::ResponseError as Kafka;

use super::super::entry::{Entry, Seat};
use super::{Effects, Group, Member, Phase, Ticket, Told, Who};
use crate::coding::Label;

/// The limits on a group's member count and on the total size of its members' protocol metadata. A
/// generation must fit in one log entry.
const MAX_MEMBERS: usize = 5_000;
const MAX_SAID: usize = 16 << 20;

impl Group {
    /// Handles JoinGroup. A member without an id gets `new_id`. If `member_id_required` is set, the
    /// response only carries that id, and the member must join again with it (KIP-394).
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

    /// Adds a new member or updates an existing one.
    fn takes(&mut self, now: Mono, ticket: Ticket, seat: Seat, is_new: bool) -> Effects {
        let mut effects = Effects::default();
        let id = seat.id.clone();
        let same = self.members.get(&id).is_some_and(|m| m.seat.protocols == seat.protocols);
        // The member may have missed the previous response. A leader that rejoins a stable group is
        // requesting a new assignment.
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

    /// Replaces a static member that rejoined under a new id. If nothing else changed, it keeps its
    /// assignment and there is no rebalance.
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
            // The member receives its new id once the entry is in the log.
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
