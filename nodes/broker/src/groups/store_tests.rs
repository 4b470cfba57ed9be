//! Tests of the group store: commit validation, generation order and expiry of empty groups. A
//! property test checks that any store survives an encoding round trip with the same hash.

use proptest::prelude::*;

use super::*;

fn prefixed_string(text: &str) -> PrefixedString {
    text.into()
}

fn generation_entry(group: &str, generation: i32, members: &[&str]) -> GroupLogEntry {
    let member_list = members
        .iter()
        .map(|id| MemberMetadata { id: prefixed_string(id), ..MemberMetadata::default() });
    let metadata = GenerationMetadata {
        generation,
        members: CountedList(member_list.collect()),
        ..GenerationMetadata::default()
    };
    GroupLogEntry::StartGeneration { group: prefixed_string(group), metadata }
}

fn offset_commit_entry(
    group: &str,
    by: Option<(&str, i32)>,
    partition: u32,
    offset: i64,
) -> GroupLogEntry {
    let offset = OffsetCommitRecord {
        topic: prefixed_string("t"),
        partition,
        offset,
        ..OffsetCommitRecord::default()
    };
    let committer = by.map(|(member, generation)| (prefixed_string(member), generation));
    GroupLogEntry::CommitOffsets {
        group: prefixed_string(group),
        committer,
        offsets: CountedList(vec![offset]),
    }
}

fn apply_entry(store: &mut GroupStore, entry: &GroupLogEntry) -> Result<(), ResponseError> {
    store.apply(entry, InjectedBugs::default())
}

fn committed_offset(store: &GroupStore, group: &str, partition: u32) -> Option<i64> {
    Some(store.get(group)?.offsets.get(&(prefixed_string("t"), partition))?.offset)
}

#[test]
fn only_members_of_the_current_generation_can_commit() {
    let mut store = GroupStore::default();
    assert_eq!(
        apply_entry(&mut store, &offset_commit_entry("g", Some(("a", 1)), 0, 1)),
        Err(ResponseError::UnknownMemberId)
    );
    apply_entry(&mut store, &generation_entry("g", 1, &["a"])).unwrap();
    apply_entry(&mut store, &offset_commit_entry("g", Some(("a", 1)), 0, 5)).unwrap();
    assert_eq!(
        apply_entry(&mut store, &offset_commit_entry("g", Some(("b", 1)), 0, 6)),
        Err(ResponseError::UnknownMemberId)
    );
    assert_eq!(
        apply_entry(&mut store, &offset_commit_entry("g", None, 0, 6)),
        Err(ResponseError::UnknownMemberId)
    );
    assert_eq!(
        apply_entry(&mut store, &generation_entry("g", 1, &["b"])),
        Err(ResponseError::IllegalGeneration)
    );
    apply_entry(&mut store, &generation_entry("g", 2, &["a", "b"])).unwrap();
    assert_eq!(
        apply_entry(&mut store, &offset_commit_entry("g", Some(("a", 1)), 0, 6)),
        Err(ResponseError::IllegalGeneration)
    );
    assert_eq!(committed_offset(&store, "g", 0), Some(5));
    assert_eq!(
        apply_entry(&mut store, &GroupLogEntry::DeleteGroup { group: prefixed_string("g") }),
        Err(ResponseError::NonEmptyGroup)
    );
    apply_entry(&mut store, &generation_entry("g", 3, &[])).unwrap();
    apply_entry(&mut store, &offset_commit_entry("g", None, 0, 3)).unwrap();
    assert_eq!(
        committed_offset(&store, "g", 0),
        Some(3),
        "a non-member can rewind the offset of an empty group"
    );
    apply_entry(&mut store, &GroupLogEntry::DeleteGroup { group: prefixed_string("g") }).unwrap();
    assert_eq!(store, GroupStore::default());
}

#[test]
fn empty_groups_expire_after_the_retention_time() {
    let mut store = GroupStore::default();
    apply_entry(&mut store, &offset_commit_entry("alone", None, 0, 5)).unwrap();
    apply_entry(&mut store, &generation_entry("busy", 1, &["a"])).unwrap();
    let age = GroupLogEntry::AgeEmptyGroups { elapsed_ms: 60, max_idle_ms: 100 };
    apply_entry(&mut store, &age).unwrap();
    apply_entry(&mut store, &offset_commit_entry("alone", None, 0, 6)).unwrap();
    apply_entry(&mut store, &age).unwrap();
    assert_eq!(committed_offset(&store, "alone", 0), Some(6), "a commit resets the idle time");
    apply_entry(&mut store, &age).unwrap();
    assert!(
        store.get("alone").is_none() && store.get("busy").is_some() && !store.has_empty_groups()
    );
}

fn arb_group_entries() -> impl Strategy<Value = Vec<GroupLogEntry>> {
    let group = || prop::sample::select(vec!["g", "h"]);
    let member = || prop::sample::select(vec!["a", "b", "c"]);
    let entry = prop_oneof![
        (group(), 1..6i32, prop::collection::btree_set(member(), 0..3)).prop_map(
            |(group, number, members)| {
                generation_entry(group, number, &members.into_iter().collect::<Vec<_>>())
            }
        ),
        (group(), prop::option::of((member(), 1..6i32)), 0..3u32, 0..99i64).prop_map(
            |(group, by, partition, offset)| offset_commit_entry(group, by, partition, offset)
        ),
        (group(), 1..6i32, member()).prop_map(|(group, generation, id)| {
            let assignments = CountedList(vec![(prefixed_string(id), Bytes::from_static(b"part"))]);
            GroupLogEntry::StoreAssignments {
                group: prefixed_string(group),
                generation,
                assignments,
            }
        }),
        (group(), 1..6i32, member(), member()).prop_map(|(group, generation, from, to)| {
            let new_member = MemberMetadata {
                id: prefixed_string(&format!("{to}2")),
                ..MemberMetadata::default()
            };
            GroupLogEntry::ReplaceMember {
                group: prefixed_string(group),
                generation,
                old_member_id: prefixed_string(from),
                new_member,
            }
        }),
        group().prop_map(|group| GroupLogEntry::DeleteGroup { group: prefixed_string(group) }),
        (group(), 0..3u32).prop_map(|(group, partition)| GroupLogEntry::DeleteOffsets {
            group: prefixed_string(group),
            partitions: CountedList(vec![(prefixed_string("t"), partition)]),
        }),
        (0..50u64)
            .prop_map(|elapsed_ms| GroupLogEntry::AgeEmptyGroups { elapsed_ms, max_idle_ms: 100 }),
    ];
    prop::collection::vec(entry, 0..40)
}

proptest! {
    #[test]
    fn store_round_trips_with_the_same_hash(
        entries in arb_group_entries(), delete_topic in any::<bool>(),
    ) {
        let mut store = GroupStore::default();
        for entry in &entries {
            let _ = apply_entry(&mut store, entry);
        }
        if delete_topic {
            store.remove_topic_offsets("t");
            prop_assert!(store.iter().all(|(_, stored)| stored.offsets.is_empty()));
        }
        let bytes = store.encode();
        let from = &mut &bytes[..];
        let decoded = GroupStore::decode_from(from);
        prop_assert_eq!(decoded.as_ref(), Some(&store), "the hash and size must match too");
        prop_assert!(from.is_empty());
        for len in 0..bytes.len() {
            prop_assert!(GroupStore::decode_from(&mut &bytes[..len]).is_none());
        }
    }
}

#[test]
fn only_idle_groups_without_members_and_offsets_are_unused() {
    let mut store = GroupStore::default();
    let entries = [
        generation_entry("member", 1, &["a"]),
        generation_entry("old", 1, &[]),
        offset_commit_entry("offset", None, 0, -1),
        GroupLogEntry::AgeEmptyGroups { elapsed_ms: 10, max_idle_ms: 100 },
        generation_entry("recent", 1, &[]),
        GroupLogEntry::DeleteUnusedGroups { min_idle_ms: 10 },
    ];
    entries.iter().for_each(|entry| apply_entry(&mut store, entry).unwrap());
    let names: Vec<&str> = store.iter().map(|(name, _)| &**name).collect();
    assert_eq!(names, ["member", "offset", "recent"]);
    assert_eq!(GroupStore::decode_from(&mut &store.encode()[..]), Some(store));
}
