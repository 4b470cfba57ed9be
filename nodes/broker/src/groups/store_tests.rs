//! Tests of the group store: commit validation, generation order and expiry of empty groups. A
//! property test checks that any store survives an encoding round trip with the same hash.

use proptest::prelude::*;

use super::*;

fn label(text: &str) -> Label {
    text.into()
}

fn generation(group: &str, generation: i32, members: &[&str]) -> Entry {
    let member_list =
        members.iter().map(|id| MemberMetadata { id: label(id), ..MemberMetadata::default() });
    let roster = GenerationMetadata {
        generation,
        members: List(member_list.collect()),
        ..GenerationMetadata::default()
    };
    Entry::Generation { group: label(group), roster }
}

fn commit(group: &str, by: Option<(&str, i32)>, partition: u32, offset: i64) -> Entry {
    let offset = OffsetRecord { topic: label("t"), partition, offset, ..OffsetRecord::default() };
    let by = by.map(|(member, generation)| (label(member), generation));
    Entry::Commit { group: label(group), by, offsets: List(vec![offset]) }
}

fn apply(store: &mut GroupStore, entry: &Entry) -> Result<(), ResponseError> {
    store.apply(entry, Plants::default())
}

fn committed_offset(store: &GroupStore, group: &str, partition: u32) -> Option<i64> {
    Some(store.get(group)?.offsets.get(&(label("t"), partition))?.offset)
}

#[test]
fn only_members_of_the_current_generation_can_commit() {
    let mut store = GroupStore::default();
    assert_eq!(
        apply(&mut store, &commit("g", Some(("a", 1)), 0, 1)),
        Err(ResponseError::UnknownMemberId)
    );
    apply(&mut store, &generation("g", 1, &["a"])).unwrap();
    apply(&mut store, &commit("g", Some(("a", 1)), 0, 5)).unwrap();
    assert_eq!(
        apply(&mut store, &commit("g", Some(("b", 1)), 0, 6)),
        Err(ResponseError::UnknownMemberId)
    );
    assert_eq!(apply(&mut store, &commit("g", None, 0, 6)), Err(ResponseError::UnknownMemberId));
    assert_eq!(
        apply(&mut store, &generation("g", 1, &["b"])),
        Err(ResponseError::IllegalGeneration)
    );
    apply(&mut store, &generation("g", 2, &["a", "b"])).unwrap();
    assert_eq!(
        apply(&mut store, &commit("g", Some(("a", 1)), 0, 6)),
        Err(ResponseError::IllegalGeneration)
    );
    assert_eq!(committed_offset(&store, "g", 0), Some(5));
    assert_eq!(
        apply(&mut store, &Entry::Delete { group: label("g") }),
        Err(ResponseError::NonEmptyGroup)
    );
    apply(&mut store, &generation("g", 3, &[])).unwrap();
    apply(&mut store, &commit("g", None, 0, 3)).unwrap();
    assert_eq!(
        committed_offset(&store, "g", 0),
        Some(3),
        "a non-member can rewind the offset of an empty group"
    );
    apply(&mut store, &Entry::Delete { group: label("g") }).unwrap();
    assert_eq!(store, GroupStore::default());
}

#[test]
fn empty_groups_expire_after_the_retention_time() {
    let mut store = GroupStore::default();
    apply(&mut store, &commit("alone", None, 0, 5)).unwrap();
    apply(&mut store, &generation("busy", 1, &["a"])).unwrap();
    let age = Entry::Age { by_ms: 60, most_ms: 100 };
    apply(&mut store, &age).unwrap();
    apply(&mut store, &commit("alone", None, 0, 6)).unwrap();
    apply(&mut store, &age).unwrap();
    assert_eq!(committed_offset(&store, "alone", 0), Some(6), "a commit resets the idle time");
    apply(&mut store, &age).unwrap();
    assert!(
        store.get("alone").is_none() && store.get("busy").is_some() && !store.has_empty_groups()
    );
}

fn entries() -> impl Strategy<Value = Vec<Entry>> {
    let group = || prop::sample::select(vec!["g", "h"]);
    let member = || prop::sample::select(vec!["a", "b", "c"]);
    let entry = prop_oneof![
        (group(), 1..6i32, prop::collection::btree_set(member(), 0..3)).prop_map(
            |(group, number, members)| {
                generation(group, number, &members.into_iter().collect::<Vec<_>>())
            }
        ),
        (group(), prop::option::of((member(), 1..6i32)), 0..3u32, 0..99i64)
            .prop_map(|(group, by, partition, offset)| commit(group, by, partition, offset)),
        (group(), 1..6i32, member()).prop_map(|(group, generation, id)| {
            let parts = List(vec![(label(id), Bytes::from_static(b"part"))]);
            Entry::Assignments { group: label(group), generation, parts }
        }),
        (group(), 1..6i32, member(), member()).prop_map(|(group, generation, from, to)| {
            let seat = MemberMetadata { id: label(&format!("{to}2")), ..MemberMetadata::default() };
            Entry::ReplaceMember { group: label(group), generation, from: label(from), seat }
        }),
        group().prop_map(|group| Entry::Delete { group: label(group) }),
        (group(), 0..3u32).prop_map(|(group, partition)| Entry::Forget {
            group: label(group),
            places: List(vec![(label("t"), partition)]),
        }),
        (0..50u64).prop_map(|by_ms| Entry::Age { by_ms, most_ms: 100 }),
    ];
    prop::collection::vec(entry, 0..40)
}

proptest! {
    #[test]
    fn store_round_trips_with_the_same_hash(
        entries in entries(), delete_topic in any::<bool>(),
    ) {
        let mut store = GroupStore::default();
        for entry in &entries {
            let _ = apply(&mut store, entry);
        }
        if delete_topic {
            store.remove_topic_offsets("t");
            prop_assert!(store.all().all(|(_, stored)| stored.offsets.is_empty()));
        }
        let bytes = store.encode();
        let from = &mut &bytes[..];
        let decoded = GroupStore::take(from);
        prop_assert_eq!(decoded.as_ref(), Some(&store), "the hash and size must match too");
        prop_assert!(from.is_empty());
        for len in 0..bytes.len() {
            prop_assert!(GroupStore::take(&mut &bytes[..len]).is_none());
        }
    }
}
