//! The durable state of consumer groups: each group's generation, members, assignments and
//! committed offsets. Every broker builds the same store from the metadata log, and
//! [`GroupStore::apply`] is the only way to change it. The store validates each entry: a generation
//! must follow the previous one, and a commit must come from a member of the current generation.
//!
//! Empty groups expire. Their idle time is measured by running coordinators, not by comparing
//! timestamps, so neither a clock change nor a month of cluster downtime deletes a group.
//!
//! Not supported: expiring the offsets of individual partitions that a non-empty group no longer
//! consumes (KIP-496).

use std::collections::BTreeMap;

use bytes::Bytes;
use kafka_protocol::ResponseError as Kafka;

use super::entry::{Entry, Offset, Roster, Seat};
use crate::coding::{Coded, Label, List};
use crate::rules::Plants;

/// The maximum number of groups. Attempts to create more are rejected.
pub(crate) const MAX_GROUPS: usize = 10_000;

/// A group's committed offset for one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Reached {
    /// The offset of the next record to consume.
    pub(crate) offset: i64,
    /// The leader epoch of the last consumed record, or -1 if unknown.
    pub(crate) epoch: i32,
    /// The metadata string that the client committed with the offset.
    pub(crate) note: Label,
}

/// The durable state of one group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Kept {
    /// The current generation. Generation 0 has no members.
    pub(crate) roster: Roster,
    /// Whether the assignments of the current generation are stored.
    pub(crate) assigned: bool,
    /// The committed offsets, by topic and partition.
    pub(crate) offsets: BTreeMap<(Label, u32), Reached>,
    /// How long the group has had neither members nor commits.
    idle_ms: u64,
}

impl Kept {
    /// Whether the group has no members.
    pub(crate) fn is_empty(&self) -> bool {
        self.roster.seats.0.is_empty()
    }

    /// Returns the fingerprint of the group's state, excluding its offsets.
    fn weight(&self, group: &Label) -> Weight {
        let mut out = Vec::new();
        (group.clone(), self.assigned, self.idle_ms).put(&mut out);
        self.roster.put(&mut out);
        Weight::of(&out)
    }
}

/// The hash and encoded size, in bytes, of stored data.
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

/// The durable state of all consumer groups.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Ledger {
    groups: BTreeMap<Label, Kept>,
    weight: Weight,
}

impl Ledger {
    /// Looks up a group by name.
    pub(crate) fn get(&self, group: &str) -> Option<&Kept> {
        self.groups.get(&Label::from(group))
    }

    /// Returns all groups, sorted by name.
    pub(crate) fn all(&self) -> impl Iterator<Item = (&Label, &Kept)> {
        self.groups.iter()
    }

    /// A hash that is equal for equal stores, and 0 for an empty store.
    pub(crate) fn hash(&self) -> u64 {
        self.weight.0
    }

    /// The approximate size of the output of `encode`.
    pub(crate) fn size(&self) -> u64 {
        self.weight.1
    }

    /// Whether any group has no members.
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

    /// Applies `change` to a group, creating the group if it does not exist.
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

    /// Removes all committed offsets for a deleted topic.
    pub(crate) fn forget_topic(&mut self, topic: &str) {
        let mut gone = Vec::new();
        for (group, kept) in &self.groups {
            let from = (Label::from(topic), 0);
            let places = kept.offsets.range(from..).take_while(|((name, _), _)| **name == *topic);
            gone.extend(places.map(|(place, _)| (group.clone(), place.clone())));
        }
        gone.into_iter().for_each(|(group, place)| self.reach(&group, place, None));
    }

    /// Applies a log entry. The same store and entry always produce the same store and result.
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

    /// Encodes all groups, each as its name, generation metadata, assigned flag, idle time and
    /// offsets.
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

    /// Decodes the output of `encode` from the front of `from`. Returns `None` if the bytes are
    /// invalid.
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
