//! Tests of the table's commands, sessions and snapshots.

use super::*;
use crate::config::Encoding;
use crate::encoding::{Encoded, encode};
use proptest::prelude::*;

fn command(
    session: u64,
    sequence: u64,
    action: Action,
    key: &str,
    value: &[u8],
) -> (Vec<u8>, Bytes) {
    let origin = Origin { session, sequence, client: 1, op: sequence };
    let value = Bytes::copy_from_slice(value);
    let crc = crc32fast::hash(&value);
    let key = Bytes::copy_from_slice(key.as_bytes());
    (Command::Write { origin, action, format: BodyFormat::Plain, crc, key }.encode(), value)
}

/// Returns a table in which session 1 is open.
fn table_with_session(plants: Plants) -> Table {
    let mut table = Table::new(plants);
    let outcome = table.apply(1, &Command::Open { limit: 3 }.encode(), &Bytes::new());
    assert_eq!(outcome, Outcome::without_event(ApplyResult::Opened));
    table
}

/// Applies a command in session 1, with the given sequence number.
fn apply(table: &mut Table, sequence: u64, action: Action, key: &str, value: &[u8]) -> Outcome {
    let (context, value) = command(1, sequence, action, key, value);
    table.apply(table.index + 1, &context, &value)
}

fn version(table: &Table, key: &str) -> u64 {
    table.get(key.as_bytes()).map_or(0, |item| item.version)
}

fn done(op: u64, index: u64) -> Outcome {
    let event = Some(StoreEvent::Done { session: 1, op, index });
    Outcome { result: ApplyResult::Done { version: index }, event }
}

#[test]
fn keys_are_put_replaced_and_deleted() {
    let mut table = table_with_session(Plants::default());
    let empty = table.size();
    assert_eq!(apply(&mut table, 1, Action::Put, "a", b"x"), done(1, 2));
    assert_eq!(apply(&mut table, 2, Action::Put, "a", b"yy"), done(2, 3));
    assert_eq!((version(&table, "a"), table.keys()), (3, 1));
    assert_eq!(table.get(b"a").unwrap().value().unwrap(), "yy");
    assert_eq!(apply(&mut table, 3, Action::Delete, "a", b""), done(3, 4));
    assert_eq!(
        apply(&mut table, 4, Action::Delete, "a", b""),
        done(4, 5),
        "deleting a missing key succeeds"
    );
    assert_eq!((table.keys(), table.size(), table.hash), (0, empty, 0));
}

#[test]
fn compare_and_set_requires_the_expected_version() {
    let mut table = table_with_session(Plants::default());
    let cas = |expected| Action::CompareAndSet { expected };
    let mismatch = |version| Outcome::without_event(ApplyResult::Mismatch { version });
    assert_eq!(apply(&mut table, 1, cas(9), "a", b"x"), mismatch(0));
    assert_eq!(apply(&mut table, 2, cas(0), "a", b"x"), done(2, 3));
    assert_eq!(apply(&mut table, 3, cas(0), "a", b"y"), mismatch(3));
    let again = apply(&mut table, 3, cas(0), "a", b"y");
    assert_eq!(
        again.result,
        ApplyResult::Mismatch { version: 3 },
        "a mismatch is stored in the session too"
    );
    assert_eq!(apply(&mut table, 4, cas(3), "a", b"y"), done(4, 6));
    assert_eq!(table.get(b"a").unwrap().value().unwrap(), "y");
}

#[test]
fn duplicate_command_is_applied_once_and_stale_command_never() {
    let mut table = table_with_session(Plants::default());
    apply(&mut table, 1, Action::Put, "a", b"x");
    let again = apply(&mut table, 1, Action::Put, "a", b"x");
    assert_eq!(again.result, ApplyResult::Done { version: 2 });
    assert_eq!(again.event, Some(StoreEvent::Repeated { session: 1, op: 1, index: 3 }));
    apply(&mut table, 2, Action::Put, "a", b"y");
    assert_eq!(
        apply(&mut table, 1, Action::Put, "a", b"x"),
        Outcome::without_event(ApplyResult::Stale)
    );
    assert_eq!(table.get(b"a").unwrap().value().unwrap(), "y");
    let (context, value) = command(9, 1, Action::Put, "a", b"z");
    let unknown = table.apply(9, &context, &value);
    assert_eq!(unknown, Outcome::without_event(ApplyResult::NoSession));
    assert_eq!(version(&table, "a"), 4);
}

#[test]
fn base64_is_stored_decoded_and_lz4_compressed() {
    let mut table = table_with_session(Plants::default());
    let value = Bytes::from(b"ABCDEFG".repeat(100));
    for (sequence, encoding) in [(1, Encoding::Raw), (2, Encoding::Json), (3, Encoding::Lz4)] {
        let Encoded { format, body, stored_crc: crc, .. } = encode(encoding, value.clone());
        let origin = Origin { session: 1, sequence, client: 1, op: sequence };
        let key = Bytes::from(vec![sequence as u8]);
        let context =
            Command::Write { origin, action: Action::Put, format, crc, key: key.clone() }.encode();
        assert_eq!(table.apply(sequence + 1, &context, &body), done(sequence, sequence + 1));
        let item = table.get(&key).unwrap();
        assert_eq!((item.value().unwrap(), item.len()), (value.clone(), 700));
        assert_eq!(item.stored.len() < 100, encoding == Encoding::Lz4);
        assert_eq!(item.crc, crc32fast::hash(&item.stored));
    }
    let image = table.image();
    assert_eq!(image.data().len(), table.size());
    let other = Table::read(image.data(), Plants::default()).unwrap();
    assert_eq!((&other.items, other.hash()), (&table.items, table.hash()));
}

#[test]
fn body_that_does_not_match_its_format_is_rejected() {
    let mut table = table_with_session(Plants::default());
    let before = table.items.clone();
    for format in [BodyFormat::Base64, BodyFormat::Lz4 { raw: 1 << 30 }, BodyFormat::Lz4 { raw: 0 }]
    {
        let origin = Origin { session: 1, sequence: 1, client: 1, op: 1 };
        let context =
            Command::Write { origin, action: Action::Put, format, crc: 0, key: Bytes::new() }
                .encode();
        let outcome = table.apply(table.index + 1, &context, &Bytes::from_static(b"no text"));
        assert_eq!(
            (outcome, &table.items),
            (Outcome::without_event(ApplyResult::Malformed), &before)
        );
    }
}

#[test]
fn evicted_session_is_unknown() {
    let mut table = table_with_session(Plants::default());
    for index in 2..=4 {
        table.apply(index, &Command::Open { limit: 3 }.encode(), &Bytes::new());
    }
    assert_eq!(
        apply(&mut table, 1, Action::Put, "a", b"x"),
        Outcome::without_event(ApplyResult::NoSession)
    );
}

#[test]
fn restored_table_detects_duplicates() {
    let mut table = table_with_session(Plants::default());
    apply(&mut table, 1, Action::Put, "a", b"x");
    let mut other = Table::read(table.image().data(), Plants::default()).unwrap();
    assert_eq!(
        apply(&mut other, 1, Action::Put, "a", b"x").result,
        ApplyResult::Done { version: 2 }
    );
    assert_eq!(version(&other, "a"), 2);
}

#[test]
fn injected_session_bugs_apply_a_command_twice() {
    let forgotten = Plants { session_forgotten: true, ..Plants::default() };
    let mut table = table_with_session(forgotten);
    assert_eq!(apply(&mut table, 1, Action::Put, "a", b"x"), done(1, 2));
    assert_eq!(apply(&mut table, 1, Action::Put, "a", b"x"), done(1, 3));

    let lost = Plants { session_not_in_snapshot: true, ..Plants::default() };
    let mut table = table_with_session(lost);
    assert_eq!(apply(&mut table, 1, Action::Put, "a", b"x"), done(1, 2));
    let image = table.image();
    assert_eq!(image.data().len(), table.size());
    let mut other = Table::read(image.data(), lost).unwrap();
    assert_eq!(other.hash(), table.hash(), "the hash does not reveal the bug");
    assert_eq!(apply(&mut other, 1, Action::Put, "a", b"x"), done(1, 3));
}

#[test]
fn image_in_another_format_is_rejected() {
    let mut table = table_with_session(Plants::default());
    apply(&mut table, 1, Action::Put, "a", b"x");
    let mut image = table.image().data().to_bytes().to_vec();
    assert!(Table::read(&image.clone().into(), Plants::default()).is_some());
    image[7] = 1;
    assert!(Table::read(&image.into(), Plants::default()).is_none());
}

#[test]
fn range_includes_its_start_and_excludes_its_end() {
    let mut table = table_with_session(Plants::default());
    for (i, key) in ["a", "b", "c", "d"].into_iter().enumerate() {
        apply(&mut table, i as u64 + 1, Action::Put, key, b"x");
    }
    let names = |from: &str, to: &str| -> String {
        let range = table.range(from.as_bytes(), to.as_bytes());
        range.map(|(key, _)| String::from_utf8(key.to_vec()).unwrap()).collect()
    };
    assert_eq!(names("b", "d"), "bc");
    assert_eq!(names("", ""), "abcd");
    assert_eq!(names("aa", "cc"), "bc");
    assert_eq!(names("d", "a"), "");
}

proptest! {
    #[test]
    fn a_snapshot_restores_the_state_and_its_hash(
        steps in prop::collection::vec((0u8..4, 0u8..5, 0usize..900), 0..20),
    ) {
        let mut table = table_with_session(Plants::default());
        for (i, (kind, key, len)) in steps.iter().enumerate() {
            let (key, value) = (format!("key{key}"), vec![*key; *len]);
            let action = match kind {
                0 => Action::Delete,
                1 => Action::CompareAndSet { expected: version(&table, &key) },
                _ => Action::Put,
            };
            apply(&mut table, i as u64 + 1, action, &key, &value);
        }
        let image = table.image();
        prop_assert_eq!(image.data().len(), table.size());
        let other = Table::read(image.data(), Plants::default()).unwrap();
        prop_assert_eq!(other.hash(), table.hash());
        prop_assert_eq!(&other.items, &table.items);
        prop_assert_eq!(&other.sessions, &table.sessions);
        prop_assert_eq!((other.size(), other.index), (table.size(), table.index));
    }

    #[test]
    fn garbage_is_rejected_as_a_snapshot(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
        prop_assert!(Table::read(&Chunks::from(bytes), Plants::default()).is_none());
    }

    #[test]
    fn corrupt_snapshot_never_panics(at in 0usize..200, with in any::<u8>()) {
        let mut table = table_with_session(Plants::default());
        apply(&mut table, 1, Action::Put, "a", b"x");
        apply(&mut table, 2, Action::Put, "b", b"y");
        let mut bytes = table.image().data().to_bytes().to_vec();
        let at = at % bytes.len();
        bytes[at] = with;
        let _ = Table::read(&Chunks::from(bytes), Plants::default());
    }

    #[test]
    fn full_image_plus_deltas_restores_the_state(
        steps in prop::collection::vec((0u8..4, 0u8..6, 0usize..900), 1..30),
        every in 1usize..8,
    ) {
        let mut table = table_with_session(Plants::default());
        table.begin_deltas();
        let mut other = Table::read(table.image().data(), Plants::default()).unwrap();
        let mut since = table.index;
        let mut sum = 0;
        for (i, (kind, key, len)) in steps.iter().enumerate() {
            let action = if *kind == 0 { Action::Delete } else { Action::Put };
            apply(&mut table, i as u64 + 1, action, &format!("key{key}"), &vec![*key; *len]);
            sum += *len as u64;
            if i % every == 0 {
                let delta = table.delta(since).unwrap();
                prop_assert!(delta.data().len() <= sum + 1000);
                prop_assert!(other.patch(delta.data()).is_some());
                prop_assert_eq!((&other.items, other.hash()), (&table.items, table.hash()));
                prop_assert_eq!((other.size(), other.index), (table.size(), table.index));
                prop_assert!(other.delta(since).is_none(), "a patched table has no delta from before the patch");
                (since, sum) = (table.index, 0);
            }
        }
        table.begin_deltas();
        prop_assert_eq!(table.delta(since).is_some(), since == table.index);
    }

    #[test]
    fn garbage_is_rejected_as_a_delta(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
        let mut table = table_with_session(Plants::default());
        prop_assert!(table.patch(&Chunks::from(bytes)).is_none());
    }
}
