//! The consumer group entries of the metadata log: generations with their members, assignments,
//! offset commits and deletions. Each entry states its preconditions, such as the preceding
//! generation or the committing member, and `store` rejects it if they do not hold. A deposed
//! coordinator can therefore at worst propose an entry that is rejected.
//!
//! Released encodings never change: an entry that needs more fields gets a new variant. Pending
//! requests and deadlines are not logged; they are in the coordinator's memory (see `group`).

use bytes::Bytes;

use crate::coding::{BinaryCodec, CountedList, PrefixedString, coded, coded_fields};

/// The maximum number of members, assignments or offsets in one entry.
pub(crate) const MAX_GROUP_ENTRY_ITEMS: usize = 32_768;

/// A group member, as described by its JoinGroup request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct MemberMetadata {
    /// The member id, assigned by a coordinator.
    pub(crate) id: PrefixedString,
    /// The group instance id of a static member, which survives restarts (KIP-345).
    pub(crate) instance_id: Option<PrefixedString>,
    /// The client id.
    pub(crate) client_id: PrefixedString,
    /// The client's host.
    pub(crate) client_host: PrefixedString,
    /// The session timeout.
    pub(crate) session_timeout_ms: u32,
    /// The rebalance timeout: how long the member may take to rejoin.
    pub(crate) rebalance_timeout_ms: u32,
    /// The supported assignment protocols in order of preference, each with the member's metadata
    /// for it.
    pub(crate) protocols: CountedList<(PrefixedString, Bytes)>,
    /// The assignment from the group leader.
    pub(crate) assignment: Bytes,
}

impl MemberMetadata {
    pub(super) fn supports(&self, protocol: &PrefixedString) -> bool {
        self.protocols.0.iter().any(|(name, _)| name == protocol)
    }

    /// Returns the member's metadata for `protocol`, which is empty if it lacks that protocol.
    pub(super) fn protocol_metadata(&self, protocol: &PrefixedString) -> Bytes {
        let metadata = self.protocols.0.iter().find(|(name, _)| name == protocol);
        metadata.map(|(_, metadata)| metadata.clone()).unwrap_or_default()
    }

    /// The total size of the member's protocol names and metadata, in bytes.
    pub(crate) fn protocols_size_bytes(&self) -> usize {
        self.protocols.0.iter().map(|(name, metadata)| name.len() + metadata.len()).sum()
    }
}

coded_fields! {
    MemberMetadata { id, instance_id, client_id, client_host, session_timeout_ms, rebalance_timeout_ms, protocols, assignment }
}

/// One generation of a group: its protocol, leader and members.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct GenerationMetadata {
    /// The generation id. Each id is used only once.
    pub(crate) generation: i32,
    /// The protocol type: `consumer` for consumer groups.
    pub(crate) protocol_type: PrefixedString,
    /// The selected assignment protocol, which all members support.
    pub(crate) protocol: PrefixedString,
    /// The id of the member that computes the assignments.
    pub(crate) leader: PrefixedString,
    /// All members, sorted by id.
    pub(crate) members: CountedList<MemberMetadata>,
}

coded_fields! { GenerationMetadata { generation, protocol_type, protocol, leader, members } }

/// A group's committed offset for one partition, as encoded in the log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct OffsetCommitRecord {
    pub(crate) topic: PrefixedString,
    pub(crate) partition: u32,
    /// The offset of the next record to consume. Clients commit a negative one for "none".
    pub(crate) offset: i64,
    /// The leader epoch of the last consumed record plus one, or 0 if unknown.
    pub(crate) leader_epoch_plus_one: u32,
    /// The metadata string that the client committed with the offset.
    pub(crate) metadata: PrefixedString,
}

// Not `coded_fields!`, because the codec of `i64` rejects negative numbers.
impl BinaryCodec for OffsetCommitRecord {
    fn encode_into(&self, out: &mut Vec<u8>) {
        self.topic.encode_into(out);
        (self.partition, self.offset.cast_unsigned(), self.leader_epoch_plus_one).encode_into(out);
        self.metadata.encode_into(out);
    }

    fn decode_from(from: &mut &[u8]) -> Option<OffsetCommitRecord> {
        let (topic, partition, offset, leader_epoch_plus_one, metadata) =
            BinaryCodec::decode_from(from)?;
        let offset = u64::cast_signed(offset);
        Some(OffsetCommitRecord { topic, partition, offset, leader_epoch_plus_one, metadata })
    }
}

coded! {
    /// A consumer group entry in the metadata log.
    GroupLogEntry {
        /// Starts the group's next generation.
        1 StartGeneration { group: PrefixedString, metadata: GenerationMetadata }
        /// Stores the assignment that the generation's leader computed for each member.
        2 StoreAssignments { group: PrefixedString, generation: i32, assignments: CountedList<(PrefixedString, Bytes)> }
        /// Commits offsets. `committer` is the committing member's id and generation. A non-member
        /// (`None`) can commit only while the group is empty.
        3 CommitOffsets { group: PrefixedString, committer: Option<(PrefixedString, i32)>, offsets: CountedList<OffsetCommitRecord> }
        /// Replaces the member `old_member_id` with a static member that rejoined under a new id.
        /// The generation and the member's assignment do not change.
        4 ReplaceMember { group: PrefixedString, generation: i32, old_member_id: PrefixedString, new_member: MemberMetadata }
        /// Deletes the group, if it has no members.
        5 DeleteGroup { group: PrefixedString }
        /// Deletes the group's committed offsets for these partitions.
        6 DeleteOffsets { group: PrefixedString, partitions: CountedList<(PrefixedString, u32)> }
        /// Adds `elapsed_ms` to the idle time of every empty group, and deletes those that are idle
        /// for longer than `max_idle_ms`.
        7 AgeEmptyGroups { elapsed_ms: u64, max_idle_ms: u64 }
        /// `CommitOffsets` with a negative offset. It has its own kind so that a broker of format
        /// 2, which cannot decode it, exits instead of rejecting an entry that the others apply.
        8 CommitSignedOffsets { group: PrefixedString, committer: Option<(PrefixedString, i32)>, offsets: CountedList<OffsetCommitRecord> }
        /// Deletes every group that has neither members nor offsets, and is idle for at least
        /// `min_idle_ms`.
        9 DeleteUnusedGroups { min_idle_ms: u64 }
    }
}

impl GroupLogEntry {
    /// Whether the entry is within the size limit.
    pub(crate) fn is_within_item_limit(&self) -> bool {
        let count = match self {
            GroupLogEntry::StartGeneration { metadata, .. } => metadata.members.0.len(),
            GroupLogEntry::StoreAssignments { assignments: parts, .. } => parts.0.len(),
            GroupLogEntry::CommitOffsets { offsets, .. }
            | GroupLogEntry::CommitSignedOffsets { offsets, .. } => offsets.0.len(),
            GroupLogEntry::DeleteOffsets { partitions: places, .. } => places.0.len(),
            GroupLogEntry::ReplaceMember { .. }
            | GroupLogEntry::DeleteGroup { .. }
            | GroupLogEntry::DeleteUnusedGroups { .. }
            | GroupLogEntry::AgeEmptyGroups { .. } => 0,
        };
        count <= MAX_GROUP_ENTRY_ITEMS
    }

    /// Whether this version recognises entries whose first byte is `kind`.
    pub(crate) fn is_known_kind(kind: u8) -> bool {
        (1..=9).contains(&kind)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn to_prefixed_string(text: &str) -> PrefixedString {
        text.into()
    }

    /// One entry of each kind, with the encoding that released versions wrote.
    fn golden_entries() -> Vec<(GroupLogEntry, &'static [u8])> {
        let group = to_prefixed_string("g");
        let metadata = to_prefixed_string("");
        let member = MemberMetadata {
            id: to_prefixed_string("m"),
            instance_id: Some(to_prefixed_string("i")),
            session_timeout_ms: 258,
            rebalance_timeout_ms: 1,
            protocols: CountedList(vec![(to_prefixed_string("p"), Bytes::from_static(b"xy"))]),
            ..MemberMetadata::default()
        };
        let generation_metadata = GenerationMetadata {
            generation: 3,
            protocol_type: to_prefixed_string("c"),
            protocol: to_prefixed_string("p"),
            leader: to_prefixed_string("m"),
            members: CountedList(vec![member.clone()]),
        };
        let offset = OffsetCommitRecord {
            topic: to_prefixed_string("t"),
            partition: 2,
            offset: 258,
            leader_epoch_plus_one: 0,
            metadata,
        };
        let negative = CountedList(vec![OffsetCommitRecord { offset: -2, ..offset.clone() }]);
        let offsets = CountedList(vec![offset]);
        let committer = Some((to_prefixed_string("m"), 3));
        vec![
            (
                GroupLogEntry::StartGeneration { group: group.clone(), metadata: generation_metadata },
                b"\x01\x01\0g\x03\0\0\0\x01\0c\x01\0p\x01\0m\x01\0\0\0\
                 \x01\0m\x01\x01\0i\0\0\0\0\x02\x01\0\0\x01\0\0\0\x01\0\0\0\x01\0p\x02\0\0\0xy\0\0\0\0",
            ),
            (
                GroupLogEntry::StoreAssignments {
                    group: group.clone(),
                    generation: 3,
                    assignments: CountedList(vec![(to_prefixed_string("m"), Bytes::from_static(b"z"))]),
                },
                b"\x02\x01\0g\x03\0\0\0\x01\0\0\0\x01\0m\x01\0\0\0z",
            ),
            (
                GroupLogEntry::CommitOffsets { group: group.clone(), committer, offsets },
                b"\x03\x01\0g\x01\x01\0m\x03\0\0\0\x01\0\0\0\x01\0t\x02\0\0\0\
                 \x02\x01\0\0\0\0\0\0\0\0\0\0\0\0",
            ),
            (
                GroupLogEntry::ReplaceMember {
                    group: group.clone(),
                    generation: 3,
                    old_member_id: to_prefixed_string("o"),
                    new_member: MemberMetadata { instance_id: None, protocols: CountedList::default(), ..member },
                },
                b"\x04\x01\0g\x03\0\0\0\x01\0o\x01\0m\0\0\0\0\0\x02\x01\0\0\x01\0\0\0\0\0\0\0\0\0\0\0",
            ),
            (GroupLogEntry::DeleteGroup { group: group.clone() }, b"\x05\x01\0g"),
            (
                GroupLogEntry::DeleteOffsets { group: group.clone(), partitions: CountedList(vec![(to_prefixed_string("t"), 1)]) },
                b"\x06\x01\0g\x01\0\0\0\x01\0t\x01\0\0\0",
            ),
            (GroupLogEntry::AgeEmptyGroups { elapsed_ms: 1, max_idle_ms: 2 }, b"\x07\x01\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0"),
            (
                GroupLogEntry::CommitSignedOffsets { group, committer: None, offsets: negative },
                b"\x08\x01\0g\0\x01\0\0\0\x01\0t\x02\0\0\0\xfe\xff\xff\xff\xff\xff\xff\xff\0\0\0\0\0\0",
            ),
            (GroupLogEntry::DeleteUnusedGroups { min_idle_ms: 258 }, b"\x09\x02\x01\0\0\0\0\0\0"),
        ]
    }

    #[test]
    fn entry_encoding_is_stable() {
        for (number, (entry, bytes)) in (1..).zip(golden_entries()) {
            assert_eq!(entry.encode(), bytes, "{entry:?}");
            assert_eq!(GroupLogEntry::decode(bytes), Some(entry.clone()));
            assert!(
                entry.is_within_item_limit()
                    && GroupLogEntry::is_known_kind(number)
                    && bytes[0] == number
            );
            for len in 0..bytes.len() {
                assert_eq!(GroupLogEntry::decode(&bytes[..len]), None, "{entry:?} {len}");
            }
        }
        assert!(!GroupLogEntry::is_known_kind(0) && !GroupLogEntry::is_known_kind(10));
    }
}
