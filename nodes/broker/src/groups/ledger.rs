//! What survives of groups: the generation of each with its members and their parts, and how far it has come
//! in each partition. The log of the metadata makes it, on every broker alike; [`Ledger::apply`] is the only
//! way to change it. It decides what holds: a generation follows the last one, a commit is one of a member
//! of the present generation.
//!
//! A group that has no members ages. Its age is time that coordinators have lived through, not the distance
//! of two dates: a clock that is set deletes nothing, nor does a cluster that was off for a month. Left out:
//! forgetting single partitions that a group with members no longer reads (KIP-496).

use std::collections::BTreeMap;

use bytes::Bytes;
use kafka_protocol::ResponseError as Kafka;

use super::entry::{Entry, Offset, Roster, Seat};
use crate::coding::{Coded, Label, List};
use crate::rules::Plants;

/// The most groups. Who would begin another one is refused.
pub(crate) const MAX_GROUPS: usize = 10_000;

/// How far a group has come in a partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Reached {
    /// The next record.
    pub(crate) offset: i64,
    /// The epoch of the record before that; -1 if it is not known.
    pub(crate) epoch: i32,
    /// What the client wrote beside it.
    pub(crate) note: Label,
}

/// A group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Kept {
    /// Its present generation. Generation 0 has no members.
    pub(crate) roster: Roster,
    /// Whether the members have their parts.
    pub(crate) assigned: bool,
    /// By topic and partition.
    pub(crate) offsets: BTreeMap<(Label, u32), Reached>,
    /// How long it has had no members, and nobody has committed anything.
    idle_ms: u64,
}

impl Kept {
    /// Whether nobody is in it.
    pub(crate) fn is_empty(&self) -> bool {
        self.roster.seats.0.is_empty()
    }

    /// What tells groups apart, but for their offsets.
    fn weight(&self, group: &Label) -> Weight {
        let mut out = Vec::new();
        (group.clone(), self.assigned, self.idle_ms).put(&mut out);
        self.roster.put(&mut out);
        Weight::of(&out)
    }
}

/// A hash of something that is kept, and its bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Weight(u64, u64);

impl Weight {
    fn of(bytes: &[u8]) -> Weight {
        let half = |seed| u64::from(crc32c::crc32c_append(seed, bytes));
        Weight(half(1) << 32 | half(2 << 20), bytes.len() as u64)
    }

    fn of_offset(group: &Label, (topic, partition): &(Label, u32), reached: &Reached) -> Weight {
        let mut out = Vec::new();
        group.put(&mut out);
        told((topic, *partition), reached).put(&mut out);
        Weight::of(&out)
    }
}

fn told((topic, partition): (&Label, u32), reached: &Reached) -> Offset {
    let Reached { offset, epoch, note } = reached.clone();
    Offset { topic: topic.clone(), partition, offset, epoch: (epoch + 1) as u32, note }
}

/// All groups.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Ledger {
    groups: BTreeMap<Label, Kept>,
    weight: Weight,
}

impl Ledger {
    /// The group of that name.
    pub(crate) fn get(&self, group: &str) -> Option<&Kept> {
        self.groups.get(&Label::from(group))
    }

    /// All groups by name.
    pub(crate) fn all(&self) -> impl Iterator<Item = (&Label, &Kept)> {
        self.groups.iter()
    }

    /// A number that equal ledgers share; 0 without groups.
    pub(crate) fn hash(&self) -> u64 {
        self.weight.0
    }

    /// About as many bytes as `encode` makes.
    pub(crate) fn size(&self) -> u64 {
        self.weight.1
    }

    /// Whether any group is without members.
    pub(crate) fn ages(&self) -> bool {
        self.groups.values().any(Kept::is_empty)
    }

    fn weighs(&mut self, weight: Weight, comes: bool) {
        let Weight(hash, bytes) = &mut self.weight;
        if comes {
            (*hash, *bytes) = (hash.wrapping_add(weight.0), *bytes + weight.1);
        } else {
            (*hash, *bytes) = (hash.wrapping_sub(weight.0), *bytes - weight.1);
        }
    }

    /// Changes a group, which begins with that where there is none.
    fn alter(&mut self, group: &Label, change: impl FnOnce(&mut Kept)) {
        let known = self.groups.get(group).map(|kept| kept.weight(group));
        if let Some(weight) = known {
            self.weighs(weight, false);
        }
        let kept = self.groups.entry(group.clone()).or_default();
        change(kept);
        let weight = kept.weight(group);
        self.weighs(weight, true);
    }

    fn reach(&mut self, group: &Label, place: (Label, u32), reached: Option<Reached>) {
        let new = reached.as_ref().map(|reached| Weight::of_offset(group, &place, reached));
        let Some(kept) = self.groups.get_mut(group) else { return };
        let old = match reached {
            Some(reached) => kept.offsets.insert(place.clone(), reached),
            None => kept.offsets.remove(&place),
        };
        if let Some(old) = old {
            self.weighs(Weight::of_offset(group, &place, &old), false);
        }
        if let Some(new) = new {
            self.weighs(new, true);
        }
    }

    fn remove(&mut self, group: &Label) {
        let places = self.groups.get(group).map(|kept| kept.offsets.keys().cloned().collect());
        let places: Vec<(Label, u32)> = places.unwrap_or_default();
        places.into_iter().for_each(|place| self.reach(group, place, None));
        if let Some(kept) = self.groups.remove(group) {
            self.weighs(kept.weight(group), false);
        }
    }

    /// Forgets how far groups had come in a topic that is gone.
    pub(crate) fn forget_topic(&mut self, topic: &str) {
        let mut gone = Vec::new();
        for (group, kept) in &self.groups {
            let from = (Label::from(topic), 0);
            let places = kept.offsets.range(from..).take_while(|((name, _), _)| **name == *topic);
            gone.extend(places.map(|(place, _)| (group.clone(), place.clone())));
        }
        gone.into_iter().for_each(|(group, place)| self.reach(&group, place, None));
    }

    /// Carries out an entry; the same ledger and entry lead to the same ledger and answer.
    pub(crate) fn apply(&mut self, entry: &Entry, plants: Plants) -> Result<(), Kafka> {
        if !entry.is_sound() {
            return Err(Kafka::InvalidRequest);
        }
        match entry {
            Entry::Generation { group, roster } => self.begin(group, roster),
            Entry::Parts { group, generation, parts } => self.assign(group, *generation, &parts.0),
            Entry::Commit { group, by, offsets } => {
                let by = by.as_ref().filter(|_| !plants.old_generation_commits);
                if !plants.old_generation_commits || self.get(group).is_none() {
                    self.may_commit(group, by)?;
                }
                if self.get(group).is_none_or(|kept| kept.idle_ms > 0) {
                    self.alter(group, |kept| kept.idle_ms = 0);
                }
                for Offset { topic, partition, offset, epoch, note } in &offsets.0 {
                    let epoch = i32::try_from(*epoch).map_or(-1, |epoch| epoch - 1);
                    let reached = Reached { offset: *offset, epoch, note: note.clone() };
                    self.reach(group, (topic.clone(), *partition), Some(reached));
                }
                Ok(())
            }
            Entry::Reseat { group, generation, from, seat } => {
                self.reseat(group, *generation, from, seat)
            }
            Entry::Delete { group } => match self.get(group) {
                None => Err(Kafka::GroupIdNotFound),
                Some(kept) if !kept.is_empty() => Err(Kafka::NonEmptyGroup),
                Some(_) => {
                    self.remove(group);
                    Ok(())
                }
            },
            Entry::Forget { group, places } => {
                self.get(group).ok_or(Kafka::GroupIdNotFound)?;
                places.0.iter().for_each(|place| self.reach(group, place.clone(), None));
                Ok(())
            }
            Entry::Age { by_ms, most_ms } => {
                let idle = self.groups.iter().filter(|(_, kept)| kept.is_empty());
                let idle: Vec<Label> = idle.map(|(group, _)| group.clone()).collect();
                for group in idle {
                    self.alter(&group, |kept| kept.idle_ms = kept.idle_ms.saturating_add(*by_ms));
                    if self.groups[&group].idle_ms > *most_ms {
                        self.remove(&group);
                    }
                }
                Ok(())
            }
        }
    }

    fn begin(&mut self, group: &Label, roster: &Roster) -> Result<(), Kafka> {
        let before = self.get(group).map_or(0, |kept| kept.roster.generation);
        if roster.generation != before + 1 {
            return Err(Kafka::IllegalGeneration);
        }
        if self.groups.len() >= MAX_GROUPS && !self.groups.contains_key(group) {
            return Err(Kafka::GroupMaxSizeReached);
        }
        self.alter(group, |kept| {
            (kept.roster, kept.assigned, kept.idle_ms) = (roster.clone(), false, 0);
        });
        Ok(())
    }

    fn assign(
        &mut self,
        group: &Label,
        generation: i32,
        parts: &[(Label, Bytes)],
    ) -> Result<(), Kafka> {
        self.of(group, generation)?;
        let parts: BTreeMap<&Label, &Bytes> = parts.iter().map(|(id, part)| (id, part)).collect();
        self.alter(group, |kept| {
            kept.assigned = true;
            for seat in &mut kept.roster.seats.0 {
                seat.assignment = parts.get(&seat.id).copied().cloned().unwrap_or_default();
            }
        });
        Ok(())
    }

    fn of(&self, group: &Label, generation: i32) -> Result<&Kept, Kafka> {
        let kept = self.get(group).ok_or(Kafka::UnknownMemberId)?;
        match kept.roster.generation == generation {
            true => Ok(kept),
            false => Err(Kafka::IllegalGeneration),
        }
    }

    fn may_commit(&self, group: &Label, by: Option<&(Label, i32)>) -> Result<(), Kafka> {
        let Some((member, generation)) = by else {
            let kept = self.get(group);
            if kept.is_none() && self.groups.len() >= MAX_GROUPS {
                return Err(Kafka::GroupMaxSizeReached);
            }
            let free = kept.is_none_or(Kept::is_empty);
            return free.then_some(()).ok_or(Kafka::UnknownMemberId);
        };
        let kept = self.of(group, *generation)?;
        let is_in = kept.roster.seats.0.iter().any(|seat| seat.id == *member);
        is_in.then_some(()).ok_or(Kafka::UnknownMemberId)
    }

    fn reseat(
        &mut self,
        group: &Label,
        generation: i32,
        from: &Label,
        seat: &Seat,
    ) -> Result<(), Kafka> {
        let kept = self.of(group, generation)?;
        if !kept.roster.seats.0.iter().any(|seat| seat.id == *from) {
            return Err(Kafka::UnknownMemberId);
        }
        self.alter(group, |kept| {
            let roster = &mut kept.roster;
            if roster.leader == *from {
                roster.leader = seat.id.clone();
            }
            if let Some(old) = roster.seats.0.iter_mut().find(|seat| seat.id == *from) {
                let assignment = old.assignment.clone();
                *old = Seat { assignment, ..seat.clone() };
            }
            roster.seats.0.sort_by(|a, b| a.id.cmp(&b.id));
        });
        Ok(())
    }

    /// All groups in bytes: name, roster, whether its parts are given, age, offsets.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(self.size() as usize + 16);
        (self.groups.len() as u32).put(&mut out);
        for (group, kept) in &self.groups {
            group.put(&mut out);
            kept.roster.put(&mut out);
            (kept.assigned, kept.idle_ms).put(&mut out);
            let offsets = kept.offsets.iter();
            let offsets = offsets.map(|((topic, at), reached)| told((topic, *at), reached));
            List(offsets.collect()).put(&mut out);
        }
        out
    }

    /// What `encode` wrote; `None` if these bytes do not begin with that.
    pub(crate) fn take(from: &mut &[u8]) -> Option<Ledger> {
        let mut ledger = Ledger::default();
        for _ in 0..u32::take(from)? {
            let group = Label::take(from)?;
            let roster = Roster::take(from)?;
            let (assigned, idle_ms) = Coded::take(from)?;
            let in_order = ledger.groups.last_key_value().is_none_or(|(last, _)| *last < group);
            if !in_order {
                return None;
            }
            let offsets = BTreeMap::new();
            ledger.alter(&group, |kept| *kept = Kept { roster, assigned, offsets, idle_ms });
            for Offset { topic, partition, offset, epoch, note } in List::take(from)?.0 {
                let epoch = i32::try_from(epoch).ok()? - 1;
                ledger.reach(&group, (topic, partition), Some(Reached { offset, epoch, note }));
            }
        }
        Some(ledger)
    }
}

#[cfg(test)]
#[path = "ledger_tests.rs"]
mod tests;
