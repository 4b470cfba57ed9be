//! The consumer group entries of the metadata log: generations with their members, assignments,
//! offset commits and deletions. Each entry states its preconditions, such as the preceding
//! generation or the committing member, and `store` rejects it if they do not hold. A deposed
//! coordinator can therefore at worst propose an entry that is rejected.
//!
//! Released encodings never change: an entry that needs more fields gets a new variant. Pending
//! requests and deadlines are not logged; they are in the coordinator's memory (see `group`).

use bytes::Bytes;

use crate::coding::{Coded, Label, List, coded, coded_fields};

/// The maximum number of members, assignments or offsets in one entry.
pub(crate) const MAX_ITEMS: usize = 32_768;

/// A group member, as described by its JoinGroup request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct MemberMetadata {
    /// The member id, assigned by a coordinator.
    pub(crate) id: Label,
    /// The group instance id of a static member, which survives restarts (KIP-345).
    pub(crate) instance_id: Option<Label>,
    /// The client id.
    pub(crate) client_id: Label,
    /// The client's host.
    pub(crate) host: Label,
    /// The session timeout.
    pub(crate) session_timeout_ms: u32,
    /// The rebalance timeout: how long the member may take to rejoin.
    pub(crate) rebalance_timeout_ms: u32,
    /// The supported assignment protocols in order of preference, each with the member's metadata
    /// for it.
    pub(crate) protocols: List<(Label, Bytes)>,
    /// The assignment from the group leader.
    pub(crate) assignment: Bytes,
}

impl MemberMetadata {
    /// The total size of the member's protocol names and metadata, in bytes.
    pub(crate) fn protocols_size(&self) -> usize {
        self.protocols.0.iter().map(|(name, metadata)| name.len() + metadata.len()).sum()
    }
}

coded_fields! {
    MemberMetadata { id, instance_id, client_id, host, session_timeout_ms, rebalance_timeout_ms, protocols, assignment }
}

/// One generation of a group: its protocol, leader and members.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct GenerationMetadata {
    /// The generation id. Each id is used only once.
    pub(crate) generation: i32,
    /// The protocol type: `consumer` for consumer groups.
    pub(crate) protocol_type: Label,
    /// The selected assignment protocol, which all members support.
    pub(crate) protocol: Label,
    /// The id of the member that computes the assignments.
    pub(crate) leader: Label,
    /// All members, sorted by id.
    pub(crate) members: List<MemberMetadata>,
}

coded_fields! { GenerationMetadata { generation, protocol_type, protocol, leader, members } }

/// A group's committed offset for one partition, as encoded in the log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct OffsetRecord {
    pub(crate) topic: Label,
    pub(crate) partition: u32,
    /// The offset of the next record to consume.
    pub(crate) offset: i64,
    /// The leader epoch of the last consumed record plus one, or 0 if unknown.
    pub(crate) epoch: u32,
    /// The metadata string that the client committed with the offset.
    pub(crate) metadata: Label,
}

coded_fields! { OffsetRecord { topic, partition, offset, epoch, metadata } }

coded! {
    /// A consumer group entry in the metadata log.
    Entry {
        /// Starts the group's next generation.
        1 Generation { group: Label, roster: GenerationMetadata }
        /// Stores the assignment that the generation's leader computed for each member.
        2 Assignments { group: Label, generation: i32, parts: List<(Label, Bytes)> }
        /// Commits offsets. `by` is the committing member's id and generation. A non-member
        /// (`None`) can commit only while the group is empty.
        3 Commit { group: Label, by: Option<(Label, i32)>, offsets: List<OffsetRecord> }
        /// Replaces the member `from` with a static member that rejoined under a new id. The
        /// generation and the member's assignment do not change.
        4 ReplaceMember { group: Label, generation: i32, from: Label, seat: MemberMetadata }
        /// Deletes the group, if it has no members.
        5 Delete { group: Label }
        /// Deletes the group's committed offsets for these partitions.
        6 Forget { group: Label, places: List<(Label, u32)> }
        /// Adds `by_ms` to the idle time of every empty group, and deletes those that are idle for
        /// longer than `most_ms`.
        7 Age { by_ms: u64, most_ms: u64 }
    }
}

impl Entry {
    /// Whether the entry is within the size limit.
    pub(crate) fn is_valid(&self) -> bool {
        let count = match self {
            Entry::Generation { roster, .. } => roster.members.0.len(),
            Entry::Assignments { parts, .. } => parts.0.len(),
            Entry::Commit { offsets, .. } => offsets.0.len(),
            Entry::Forget { places, .. } => places.0.len(),
            Entry::ReplaceMember { .. } | Entry::Delete { .. } | Entry::Age { .. } => 0,
        };
        count <= MAX_ITEMS
    }

    /// Whether this version recognises entries whose first byte is `kind`.
    pub(crate) fn is_known_kind(kind: u8) -> bool {
        (1..=7).contains(&kind)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn label(text: &str) -> Label {
        text.into()
    }

    /// One entry of each kind, with the encoding that released versions wrote.
    fn entries() -> Vec<(Entry, &'static [u8])> {
        let group = label("g");
        let metadata = label("");
        let seat = MemberMetadata {
            id: label("m"),
            instance_id: Some(label("i")),
            session_timeout_ms: 258,
            rebalance_timeout_ms: 1,
            protocols: List(vec![(label("p"), Bytes::from_static(b"xy"))]),
            ..MemberMetadata::default()
        };
        let roster = GenerationMetadata {
            generation: 3,
            protocol_type: label("c"),
            protocol: label("p"),
            leader: label("m"),
            members: List(vec![seat.clone()]),
        };
        let offset =
            OffsetRecord { topic: label("t"), partition: 2, offset: 258, epoch: 0, metadata };
        let offsets = List(vec![offset]);
        let by = Some((label("m"), 3));
        vec![
            (
                Entry::Generation { group: group.clone(), roster },
                b"\x01\x01\0g\x03\0\0\0\x01\0c\x01\0p\x01\0m\x01\0\0\0\
                 \x01\0m\x01\x01\0i\0\0\0\0\x02\x01\0\0\x01\0\0\0\x01\0\0\0\x01\0p\x02\0\0\0xy\0\0\0\0",
            ),
            (
                Entry::Assignments {
                    group: group.clone(),
                    generation: 3,
                    parts: List(vec![(label("m"), Bytes::from_static(b"z"))]),
                },
                b"\x02\x01\0g\x03\0\0\0\x01\0\0\0\x01\0m\x01\0\0\0z",
            ),
            (
                Entry::Commit { group: group.clone(), by, offsets },
                b"\x03\x01\0g\x01\x01\0m\x03\0\0\0\x01\0\0\0\x01\0t\x02\0\0\0\
                 \x02\x01\0\0\0\0\0\0\0\0\0\0\0\0",
            ),
            (
                Entry::ReplaceMember {
                    group: group.clone(),
                    generation: 3,
                    from: label("o"),
                    seat: MemberMetadata { instance_id: None, protocols: List::default(), ..seat },
                },
                b"\x04\x01\0g\x03\0\0\0\x01\0o\x01\0m\0\0\0\0\0\x02\x01\0\0\x01\0\0\0\0\0\0\0\0\0\0\0",
            ),
            (Entry::Delete { group: group.clone() }, b"\x05\x01\0g"),
            (
                Entry::Forget { group, places: List(vec![(label("t"), 1)]) },
                b"\x06\x01\0g\x01\0\0\0\x01\0t\x01\0\0\0",
            ),
            (Entry::Age { by_ms: 1, most_ms: 2 }, b"\x07\x01\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0"),
        ]
    }

    #[test]
    fn entry_encoding_is_stable() {
        for (number, (entry, bytes)) in (1..).zip(entries()) {
            assert_eq!(entry.encode(), bytes, "{entry:?}");
            assert_eq!(Entry::decode(bytes), Some(entry.clone()));
            assert!(entry.is_valid() && Entry::is_known_kind(number) && bytes[0] == number);
            for len in 0..bytes.len() {
                assert_eq!(Entry::decode(&bytes[..len]), None, "{entry:?} {len}");
            }
        }
        assert!(!Entry::is_known_kind(0) && !Entry::is_known_kind(8));
    }
}
