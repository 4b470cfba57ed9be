//! Tests of the group store: commit validation, generation order and expiry of empty groups. A
//! property test checks that any store survives an encoding round trip with the same hash.

use proptest::prelude::*;

use super::*;

fn label(text: &str) -> Label {
    text.into()
}

fn generation(group: &str, generation: i32, members: &[&str]) -> Entry {
    let seats = members.iter().map(|id| Seat { id: label(id), ..Seat::default() });
    let roster = Roster { generation, seats: List(seats.collect()), ..Roster::default() };
    Entry::Generation { group: label(group), roster }
}

fn commit(group: &str, by: Option<(&str, i32)>, partition: u32, offset: i64) -> Entry {
    let offset = Offset { topic: label("t"), partition, offset, ..Offset::default() };
    let by = by.map(|(member, generation)| (label(member), generation));
    Entry::Commit { group: label(group), by, offsets: List(vec![offset]) }
}

fn apply(ledger: &mut Ledger, entry: &Entry) -> Result<(), Kafka> {
    ledger.apply(entry, Plants::default())
}

fn reached(ledger: &Ledger, group: &str, partition: u32) -> Option<i64> {
    Some(ledger.get(group)?.offsets.get(&(label("t"), partition))?.offset)
}

#[test]
fn only_members_of_the_current_generation_can_commit() {
    let mut ledger = Ledger::default();
    assert_eq!(apply(&mut ledger, &commit("g", Some(("a", 1)), 0, 1)), Err(Kafka::UnknownMemberId));
    apply(&mut ledger, &generation("g", 1, &["a"])).unwrap();
    apply(&mut ledger, &commit("g", Some(("a", 1)), 0, 5)).unwrap();
    assert_eq!(apply(&mut ledger, &commit("g", Some(("b", 1)), 0, 6)), Err(Kafka::UnknownMemberId));
    assert_eq!(apply(&mut ledger, &commit("g", None, 0, 6)), Err(Kafka::UnknownMemberId));
    assert_eq!(apply(&mut ledger, &generation("g", 1, &["b"])), Err(Kafka::IllegalGeneration));
    apply(&mut ledger, &generation("g", 2, &["a", "b"])).unwrap();
    assert_eq!(
        apply(&mut ledger, &commit("g", Some(("a", 1)), 0, 6)),
        Err(Kafka::IllegalGeneration)
    );
    assert_eq!(reached(&ledger, "g", 0), Some(5));
    assert_eq!(apply(&mut ledger, &Entry::Delete { group: label("g") }), Err(Kafka::NonEmptyGroup));
    apply(&mut ledger, &generation("g", 3, &[])).unwrap();
    apply(&mut ledger, &commit("g", None, 0, 3)).unwrap();
    assert_eq!(
        reached(&ledger, "g", 0),
        Some(3),
        "a non-member can rewind the offset of an empty group"
    );
    apply(&mut ledger, &Entry::Delete { group: label("g") }).unwrap();
    assert_eq!(ledger, Ledger::default());
}

#[test]
fn empty_groups_expire_after_the_retention_time() {
    let mut ledger = Ledger::default();
    apply(&mut ledger, &commit("alone", None, 0, 5)).unwrap();
    apply(&mut ledger, &generation("busy", 1, &["a"])).unwrap();
    let age = Entry::Age { by_ms: 60, most_ms: 100 };
    apply(&mut ledger, &age).unwrap();
    apply(&mut ledger, &commit("alone", None, 0, 6)).unwrap();
    apply(&mut ledger, &age).unwrap();
    assert_eq!(reached(&ledger, "alone", 0), Some(6), "a commit resets the idle time");
    apply(&mut ledger, &age).unwrap();
    assert!(ledger.get("alone").is_none() && ledger.get("busy").is_some() && !ledger.ages());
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
            Entry::Parts { group: label(group), generation, parts }
        }),
        (group(), 1..6i32, member(), member()).prop_map(|(group, generation, from, to)| {
            let seat = Seat { id: label(&format!("{to}2")), ..Seat::default() };
            Entry::Reseat { group: label(group), generation, from: label(from), seat }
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
        entries in entries(), forgets in any::<bool>(),
    ) {
        let mut ledger = Ledger::default();
        for entry in &entries {
            let _ = apply(&mut ledger, entry);
        }
        if forgets {
            ledger.forget_topic("t");
            prop_assert!(ledger.all().all(|(_, kept)| kept.offsets.is_empty()));
        }
        let bytes = ledger.encode();
        let from = &mut &bytes[..];
        let read = Ledger::take(from);
        prop_assert_eq!(read.as_ref(), Some(&ledger), "the hash and size must match too");
        prop_assert!(from.is_empty());
        for cut in 0..bytes.len() {
            prop_assert!(Ledger::take(&mut &bytes[..cut]).is_none());
        }
    }
}
