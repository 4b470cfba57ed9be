//! Describes the group store and its entries to the simulator's checks.

use std::sync::Arc;

use super::entry::GroupLogEntry;
use super::store::{GroupStore, StoredGroup};
use crate::audit::{GroupChange, GroupView, MetadataAudit};
use crate::coding::PrefixedString;
use crate::place::PartitionId;

/// Describes `entry`, which has been applied to `store`.
pub(crate) fn describe_applied_entry(
    store: &GroupStore,
    index: u64,
    entry: &GroupLogEntry,
    is_accepted: bool,
) -> MetadataAudit {
    let (group, change) = describe_entry(entry);
    let groups = match group {
        Some(name) => Vec::from_iter(store.get(name).map(|stored| describe_group(name, stored))),
        None => store.iter().map(|(name, stored)| describe_group(name, stored)).collect(),
    };
    let group = group.map(PrefixedString::to_arc);
    MetadataAudit::GroupEntryApplied { index, group, change, is_accepted, groups }
}

fn partition_id(topic: &PrefixedString, partition: u32) -> PartitionId {
    PartitionId { topic: topic.to_arc(), partition }
}

fn describe_group(name: &PrefixedString, stored: &StoredGroup) -> (Arc<str>, GroupView) {
    let members = stored.metadata.members.0.iter();
    let offsets = stored.offsets.iter();
    let view = GroupView {
        generation: stored.metadata.generation,
        leader: stored.metadata.leader.to_arc(),
        members: members.map(|it| (it.id.to_arc(), crc32c::crc32c(&it.assignment))).collect(),
        has_assignments: stored.has_assignments,
        offsets: offsets
            .map(|((topic, index), it)| (partition_id(topic, *index), it.offset))
            .collect(),
        idle_ms: stored.idle_ms,
    };
    (name.to_arc(), view)
}

fn describe_entry(entry: &GroupLogEntry) -> (Option<&PrefixedString>, GroupChange) {
    match entry {
        GroupLogEntry::StartGeneration { group, metadata } => {
            let members = metadata.members.0.iter().map(|it| it.id.to_arc()).collect();
            let leader = metadata.leader.to_arc();
            (
                Some(group),
                GroupChange::StartGeneration { generation: metadata.generation, leader, members },
            )
        }
        GroupLogEntry::StoreAssignments { group, generation, assignments } => {
            let assignments =
                assignments.0.iter().map(|(id, it)| (id.to_arc(), crc32c::crc32c(it))).collect();
            (Some(group), GroupChange::StoreAssignments { generation: *generation, assignments })
        }
        GroupLogEntry::CommitOffsets { group, committer, offsets }
        | GroupLogEntry::CommitSignedOffsets { group, committer, offsets } => {
            let committer = committer.as_ref().map(|(id, generation)| (id.to_arc(), *generation));
            let offsets =
                offsets.0.iter().map(|it| (partition_id(&it.topic, it.partition), it.offset));
            (Some(group), GroupChange::CommitOffsets { committer, offsets: offsets.collect() })
        }
        GroupLogEntry::ReplaceMember { group, generation, old_member_id, new_member } => {
            let old_id = old_member_id.to_arc();
            let new_id = new_member.id.to_arc();
            (Some(group), GroupChange::ReplaceMember { generation: *generation, old_id, new_id })
        }
        GroupLogEntry::DeleteGroup { group } => (Some(group), GroupChange::DeleteGroup),
        GroupLogEntry::DeleteOffsets { group, partitions } => {
            let partitions = partitions.0.iter().map(|(topic, index)| partition_id(topic, *index));
            (Some(group), GroupChange::DeleteOffsets { partitions: partitions.collect() })
        }
        &GroupLogEntry::AgeEmptyGroups { elapsed_ms, max_idle_ms } => {
            (None, GroupChange::AgeEmptyGroups { elapsed_ms, max_idle_ms })
        }
        &GroupLogEntry::DeleteUnusedGroups { min_idle_ms } => {
            (None, GroupChange::DeleteUnusedGroups { min_idle_ms })
        }
    }
}
