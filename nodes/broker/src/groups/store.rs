//! The durable state of consumer groups: each group's generation, members, assignments and
//! committed offsets. Every broker builds the same store from the metadata log, and
//! [`GroupStore::apply`] is the only way to change it. The store validates each entry: a generation
//! must follow the previous one, and a commit must come from a member of the current generation.
//!
//! Empty groups expire. Their idle time is measured by running coordinators, not by comparing
//! timestamps, so neither a clock change nor a month of cluster downtime deletes a group. An
//! empty group without offsets is unused, and is deleted much sooner (see `control::groups`).
//!
//! Not supported: expiring the offsets of individual partitions that a non-empty group no longer
//! consumes (KIP-496).

use std::collections::BTreeMap;

use bytes::Bytes;
use kafka_protocol::ResponseError;

use super::entry::{GenerationMetadata, GroupLogEntry, MemberMetadata, OffsetCommitRecord};
use crate::coding::{BinaryCodec, CountedList, PrefixedString};
use crate::rules::InjectedBugs;

/// The maximum number of groups. Attempts to create more are rejected.
pub(crate) const MAX_GROUPS: usize = 10_000;

/// A group's committed offset for one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct CommittedOffset {
    /// The offset of the next record to consume.
    pub(crate) offset: i64,
    /// The leader epoch of the last consumed record, or -1 if unknown.
    pub(crate) leader_epoch: i32,
    /// The metadata string that the client committed with the offset.
    pub(crate) metadata: PrefixedString,
}

/// The durable state of one group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct StoredGroup {
    /// The current generation. Generation 0 has no members.
    pub(crate) metadata: GenerationMetadata,
    /// Whether the assignments of the current generation are stored.
    pub(crate) has_assignments: bool,
    /// The committed offsets, by topic and partition.
    pub(crate) offsets: BTreeMap<(PrefixedString, u32), CommittedOffset>,
    /// How long the group has had neither members nor commits.
    pub(super) idle_ms: u64,
}

impl StoredGroup {
    /// Whether the group has no members.
    pub(crate) fn is_empty(&self) -> bool {
        self.metadata.members.0.is_empty()
    }

    /// Whether the group has neither members nor offsets, and is idle for at least `min_idle_ms`.
    pub(crate) fn is_unused_for(&self, min_idle_ms: u64) -> bool {
        self.is_empty() && self.offsets.is_empty() && self.idle_ms >= min_idle_ms
    }

    /// Returns the fingerprint of the group's state, excluding its offsets.
    fn metadata_hash_and_size(&self, group: &PrefixedString) -> HashAndSize {
        let mut out = Vec::with_capacity(128);
        (group.clone(), self.has_assignments, self.idle_ms).encode_into(&mut out);
        self.metadata.encode_into(&mut out);
        HashAndSize::of_bytes(&out)
    }
}

/// The hash and encoded size, in bytes, of stored data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct HashAndSize(u64, u64);

impl HashAndSize {
    fn of_bytes(bytes: &[u8]) -> HashAndSize {
        let half = |seed| u64::from(crc32c::crc32c_append(seed, bytes));
        HashAndSize(half(1) << 32 | half(2 << 20), bytes.len() as u64)
    }

    fn of_committed_offset(
        group: &PrefixedString,
        (topic, partition): &(PrefixedString, u32),
        committed: &CommittedOffset,
    ) -> HashAndSize {
        let mut out = Vec::with_capacity(128);
        group.encode_into(&mut out);
        to_offset_record((topic, *partition), committed).encode_into(&mut out);
        HashAndSize::of_bytes(&out)
    }
}

fn to_offset_record(
    (topic, partition): (&PrefixedString, u32),
    committed: &CommittedOffset,
) -> OffsetCommitRecord {
    let CommittedOffset { offset, leader_epoch, metadata } = committed.clone();
    OffsetCommitRecord {
        topic: topic.clone(),
        partition,
        offset,
        leader_epoch_plus_one: (leader_epoch + 1) as u32,
        metadata,
    }
}

/// The durable state of all consumer groups.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct GroupStore {
    groups: BTreeMap<PrefixedString, StoredGroup>,
    hash_and_size: HashAndSize,
}

impl GroupStore {
    /// Looks up a group by name.
    pub(crate) fn get(&self, group: &str) -> Option<&StoredGroup> {
        self.groups.get(&PrefixedString::from(group))
    }

    /// Returns all groups, sorted by name.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&PrefixedString, &StoredGroup)> {
        self.groups.iter()
    }

    /// A hash that is equal for equal stores, and 0 for an empty store.
    pub(crate) fn hash(&self) -> u64 {
        self.hash_and_size.0
    }

    /// The approximate size of the output of `encode`.
    pub(crate) fn approx_encoded_size(&self) -> u64 {
        self.hash_and_size.1
    }

    /// Whether any group has no members.
    pub(crate) fn has_empty_groups(&self) -> bool {
        self.groups.values().any(StoredGroup::is_empty)
    }

    fn update_hash_and_size(&mut self, fingerprint: HashAndSize, added: bool) {
        let HashAndSize(hash, bytes) = &mut self.hash_and_size;
        if added {
            (*hash, *bytes) = (hash.wrapping_add(fingerprint.0), *bytes + fingerprint.1);
        } else {
            (*hash, *bytes) = (hash.wrapping_sub(fingerprint.0), *bytes - fingerprint.1);
        }
    }

    /// Applies `change` to a group, creating the group if it does not exist.
    fn update_group(&mut self, group: &PrefixedString, change: impl FnOnce(&mut StoredGroup)) {
        let previous = self.groups.get(group).map(|stored| stored.metadata_hash_and_size(group));
        if let Some(fingerprint) = previous {
            self.update_hash_and_size(fingerprint, false);
        }
        let stored = self.groups.entry(group.clone()).or_default();
        change(stored);
        let fingerprint = stored.metadata_hash_and_size(group);
        self.update_hash_and_size(fingerprint, true);
    }

    fn set_offset(
        &mut self,
        group: &PrefixedString,
        topic_partition: (PrefixedString, u32),
        committed: Option<CommittedOffset>,
    ) {
        let new = committed
            .as_ref()
            .map(|committed| HashAndSize::of_committed_offset(group, &topic_partition, committed));
        let Some(stored) = self.groups.get_mut(group) else { return };
        let old = match committed {
            Some(committed) => stored.offsets.insert(topic_partition.clone(), committed),
            None => stored.offsets.remove(&topic_partition),
        };
        if let Some(old) = old {
            self.update_hash_and_size(
                HashAndSize::of_committed_offset(group, &topic_partition, &old),
                false,
            );
        }
        if let Some(new) = new {
            self.update_hash_and_size(new, true);
        }
    }

    fn remove(&mut self, group: &PrefixedString) {
        let partitions =
            self.groups.get(group).map(|stored| stored.offsets.keys().cloned().collect());
        let partitions: Vec<(PrefixedString, u32)> = partitions.unwrap_or_default();
        partitions
            .into_iter()
            .for_each(|topic_partition| self.set_offset(group, topic_partition, None));
        if let Some(stored) = self.groups.remove(group) {
            self.update_hash_and_size(stored.metadata_hash_and_size(group), false);
        }
    }

    /// Removes all committed offsets for a deleted topic.
    pub(crate) fn remove_topic_offsets(&mut self, topic: &str) {
        let mut to_remove = Vec::new();
        for (group, stored) in &self.groups {
            let from = (PrefixedString::from(topic), 0);
            let partitions =
                stored.offsets.range(from..).take_while(|((name, _), _)| **name == *topic);
            to_remove.extend(
                partitions.map(|(topic_partition, _)| (group.clone(), topic_partition.clone())),
            );
        }
        to_remove
            .into_iter()
            .for_each(|(group, topic_partition)| self.set_offset(&group, topic_partition, None));
    }

    /// Applies a log entry. The same store and entry always produce the same store and result.
    pub(crate) fn apply(
        &mut self,
        entry: &GroupLogEntry,
        bugs: InjectedBugs,
    ) -> Result<(), ResponseError> {
        if !entry.is_within_item_limit() {
            return Err(ResponseError::InvalidRequest);
        }
        match entry {
            GroupLogEntry::StartGeneration { group, metadata: generation_metadata } => {
                self.start_generation(group, generation_metadata)
            }
            GroupLogEntry::StoreAssignments { group, generation, assignments } => {
                self.store_assignments(group, *generation, &assignments.0)
            }
            GroupLogEntry::CommitOffsets { group, committer, offsets }
            | GroupLogEntry::CommitSignedOffsets { group, committer, offsets } => {
                let committer = committer.as_ref().filter(|_| !bugs.old_generation_commits);
                if !bugs.old_generation_commits || self.get(group).is_none() {
                    self.check_offset_commit(group, committer)?;
                }
                if self.get(group).is_none_or(|stored| stored.idle_ms > 0) {
                    self.update_group(group, |stored| stored.idle_ms = 0);
                }
                for OffsetCommitRecord {
                    topic,
                    partition,
                    offset,
                    leader_epoch_plus_one,
                    metadata,
                } in &offsets.0
                {
                    let leader_epoch =
                        i32::try_from(*leader_epoch_plus_one).map_or(-1, |epoch| epoch - 1);
                    let committed = CommittedOffset {
                        offset: *offset,
                        leader_epoch,
                        metadata: metadata.clone(),
                    };
                    self.set_offset(group, (topic.clone(), *partition), Some(committed));
                }
                Ok(())
            }
            GroupLogEntry::ReplaceMember { group, generation, old_member_id, new_member } => {
                self.replace_member(group, *generation, old_member_id, new_member)
            }
            GroupLogEntry::DeleteGroup { group } => match self.get(group) {
                None => Err(ResponseError::GroupIdNotFound),
                Some(stored) if !stored.is_empty() => Err(ResponseError::NonEmptyGroup),
                Some(_) => {
                    self.remove(group);
                    Ok(())
                }
            },
            GroupLogEntry::DeleteOffsets { group, partitions } => {
                self.get(group).ok_or(ResponseError::GroupIdNotFound)?;
                partitions.0.iter().for_each(|topic_partition| {
                    self.set_offset(group, topic_partition.clone(), None)
                });
                Ok(())
            }
            GroupLogEntry::DeleteUnusedGroups { min_idle_ms } => {
                let unused = self.iter().filter(|(_, stored)| stored.is_unused_for(*min_idle_ms));
                let unused: Vec<PrefixedString> = unused.map(|(group, _)| group.clone()).collect();
                unused.iter().for_each(|group| self.remove(group));
                Ok(())
            }
            GroupLogEntry::AgeEmptyGroups { elapsed_ms, max_idle_ms } => {
                let idle = self.groups.iter().filter(|(_, stored)| stored.is_empty());
                let idle: Vec<PrefixedString> = idle.map(|(group, _)| group.clone()).collect();
                for group in idle {
                    self.update_group(&group, |stored| {
                        stored.idle_ms = stored.idle_ms.saturating_add(*elapsed_ms)
                    });
                    if self.groups[&group].idle_ms > *max_idle_ms {
                        self.remove(&group);
                    }
                }
                Ok(())
            }
        }
    }

    fn start_generation(
        &mut self,
        group: &PrefixedString,
        metadata: &GenerationMetadata,
    ) -> Result<(), ResponseError> {
        let previous = self.get(group).map_or(0, |stored| stored.metadata.generation);
        if metadata.generation != previous + 1 {
            return Err(ResponseError::IllegalGeneration);
        }
        if self.groups.len() >= MAX_GROUPS && !self.groups.contains_key(group) {
            return Err(ResponseError::GroupMaxSizeReached);
        }
        self.update_group(group, |stored| {
            (stored.metadata, stored.has_assignments, stored.idle_ms) =
                (metadata.clone(), false, 0);
        });
        Ok(())
    }

    fn store_assignments(
        &mut self,
        group: &PrefixedString,
        generation: i32,
        assignments: &[(PrefixedString, Bytes)],
    ) -> Result<(), ResponseError> {
        self.group_at_generation(group, generation)?;
        let assignments: BTreeMap<&PrefixedString, &Bytes> =
            assignments.iter().map(|(id, assignment)| (id, assignment)).collect();
        self.update_group(group, |stored| {
            stored.has_assignments = true;
            for member in &mut stored.metadata.members.0 {
                member.assignment =
                    assignments.get(&member.id).copied().cloned().unwrap_or_default();
            }
        });
        Ok(())
    }

    fn group_at_generation(
        &self,
        group: &PrefixedString,
        generation: i32,
    ) -> Result<&StoredGroup, ResponseError> {
        let stored = self.get(group).ok_or(ResponseError::UnknownMemberId)?;
        match stored.metadata.generation == generation {
            true => Ok(stored),
            false => Err(ResponseError::IllegalGeneration),
        }
    }

    fn check_offset_commit(
        &self,
        group: &PrefixedString,
        committer: Option<&(PrefixedString, i32)>,
    ) -> Result<(), ResponseError> {
        let Some((member, generation)) = committer else {
            let stored = self.get(group);
            if stored.is_none() && self.groups.len() >= MAX_GROUPS {
                return Err(ResponseError::GroupMaxSizeReached);
            }
            let is_empty = stored.is_none_or(StoredGroup::is_empty);
            return is_empty.then_some(()).ok_or(ResponseError::UnknownMemberId);
        };
        let stored = self.group_at_generation(group, *generation)?;
        let is_member = stored.metadata.members.0.iter().any(|metadata| metadata.id == *member);
        is_member.then_some(()).ok_or(ResponseError::UnknownMemberId)
    }

    fn replace_member(
        &mut self,
        group: &PrefixedString,
        generation: i32,
        old_id: &PrefixedString,
        member: &MemberMetadata,
    ) -> Result<(), ResponseError> {
        let stored = self.group_at_generation(group, generation)?;
        if !stored.metadata.members.0.iter().any(|member| member.id == *old_id) {
            return Err(ResponseError::UnknownMemberId);
        }
        self.update_group(group, |stored| {
            let metadata = &mut stored.metadata;
            if metadata.leader == *old_id {
                metadata.leader = member.id.clone();
            }
            if let Some(old) = metadata.members.0.iter_mut().find(|member| member.id == *old_id) {
                let assignment = old.assignment.clone();
                *old = MemberMetadata { assignment, ..member.clone() };
            }
            metadata.members.0.sort_by(|a, b| a.id.cmp(&b.id));
        });
        Ok(())
    }

    /// Encodes all groups, each as its name, generation metadata, assigned flag, idle time and
    /// offsets.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(self.approx_encoded_size() as usize + 16);
        (self.groups.len() as u32).encode_into(&mut out);
        for (group, stored) in &self.groups {
            group.encode_into(&mut out);
            stored.metadata.encode_into(&mut out);
            (stored.has_assignments, stored.idle_ms).encode_into(&mut out);
            let offsets = stored.offsets.iter();
            let offsets = offsets.map(|((topic, partition), committed)| {
                to_offset_record((topic, *partition), committed)
            });
            CountedList(offsets.collect()).encode_into(&mut out);
        }
        out
    }

    /// Decodes the output of `encode` from the front of `from`. Returns `None` if the bytes are
    /// invalid.
    pub(crate) fn decode_from(from: &mut &[u8]) -> Option<GroupStore> {
        let mut store = GroupStore::default();
        for _ in 0..u32::decode_from(from)? {
            let group = PrefixedString::decode_from(from)?;
            let generation_metadata = GenerationMetadata::decode_from(from)?;
            let (has_assignments, idle_ms) = BinaryCodec::decode_from(from)?;
            let in_order = store.groups.last_key_value().is_none_or(|(last, _)| *last < group);
            if !in_order {
                return None;
            }
            let offsets = BTreeMap::new();
            store.update_group(&group, |stored| {
                *stored =
                    StoredGroup { metadata: generation_metadata, has_assignments, offsets, idle_ms }
            });
            for OffsetCommitRecord { topic, partition, offset, leader_epoch_plus_one, metadata } in
                CountedList::decode_from(from)?.0
            {
                let leader_epoch = i32::try_from(leader_epoch_plus_one).ok()? - 1;
                store.set_offset(
                    &group,
                    (topic, partition),
                    Some(CommittedOffset { offset, leader_epoch, metadata }),
                );
            }
        }
        Some(store)
    }
}

#[cfg(test)]
#[path = "store_tests.rs"]
mod tests;
