//! Tests of the table's commands, sessions and snapshots.

use super::*;
use crate::config::ValueEncoding;
use crate::encoding::{EncodedValue, encode_value};
use proptest::prelude::*;

fn encode_write_command(
    session_id: u64,
    sequence: u64,
    action: WriteAction,
    key: &str,
    value: &[u8],
) -> (Vec<u8>, Bytes) {
    let origin = CommandOrigin { session_id, sequence, client_id: 1, op_id: sequence };
    let value = Bytes::copy_from_slice(value);
    let stored_crc = crc32fast::hash(&value);
    let key = Bytes::copy_from_slice(key.as_bytes());
    (
        LogEntryCommand::Write { origin, action, body_format: BodyFormat::Plain, stored_crc, key }
            .encode(),
        value,
    )
}

/// Returns a table in which session 1 is open.
fn table_with_session(bugs: InjectedBugs) -> KvTable {
    let mut table = KvTable::new(bugs);
    let outcome =
        table.apply(1, &LogEntryCommand::OpenSession { max_sessions: 3 }.encode(), &Bytes::new());
    assert_eq!(outcome, ApplyOutcome::without_event(ApplyResult::SessionOpened));
    table
}

/// Applies a command in session 1, with the given sequence number.
fn apply_write(
    table: &mut KvTable,
    sequence: u64,
    action: WriteAction,
    key: &str,
    value: &[u8],
) -> ApplyOutcome {
    let (context, value) = encode_write_command(1, sequence, action, key, value);
    table.apply(table.applied_index + 1, &context, &value)
}

fn key_version(table: &KvTable, key: &str) -> u64 {
    table.get(key.as_bytes()).map_or(0, |item| item.version)
}

fn done_outcome(op: u64, index: u64) -> ApplyOutcome {
    let event = Some(StoreEvent::Done { session: 1, op, index });
    ApplyOutcome { result: ApplyResult::Done { version: index }, event }
}

#[test]
fn keys_are_put_replaced_and_deleted() {
    let mut table = table_with_session(InjectedBugs::default());
    let empty = table.snapshot_size();
    assert_eq!(apply_write(&mut table, 1, WriteAction::Put, "a", b"x"), done_outcome(1, 2));
    assert_eq!(apply_write(&mut table, 2, WriteAction::Put, "a", b"yy"), done_outcome(2, 3));
    assert_eq!((key_version(&table, "a"), table.key_count()), (3, 1));
    assert_eq!(table.get(b"a").unwrap().value().unwrap(), "yy");
    assert_eq!(apply_write(&mut table, 3, WriteAction::Delete, "a", b""), done_outcome(3, 4));
    assert_eq!(
        apply_write(&mut table, 4, WriteAction::Delete, "a", b""),
        done_outcome(4, 5),
        "deleting a missing key succeeds"
    );
    assert_eq!((table.key_count(), table.snapshot_size(), table.items_hash), (0, empty, 0));
}

#[test]
fn compare_and_set_requires_the_expected_version() {
    let mut table = table_with_session(InjectedBugs::default());
    let cas = |expected_version| WriteAction::CompareAndSet { expected_version };
    let mismatch = |current_version| {
        ApplyOutcome::without_event(ApplyResult::VersionMismatch { current_version })
    };
    assert_eq!(apply_write(&mut table, 1, cas(9), "a", b"x"), mismatch(0));
    assert_eq!(apply_write(&mut table, 2, cas(0), "a", b"x"), done_outcome(2, 3));
    assert_eq!(apply_write(&mut table, 3, cas(0), "a", b"y"), mismatch(3));
    let again = apply_write(&mut table, 3, cas(0), "a", b"y");
    assert_eq!(
        again.result,
        ApplyResult::VersionMismatch { current_version: 3 },
        "a mismatch is stored in the session too"
    );
    assert_eq!(apply_write(&mut table, 4, cas(3), "a", b"y"), done_outcome(4, 6));
    assert_eq!(table.get(b"a").unwrap().value().unwrap(), "y");
}

#[test]
fn duplicate_command_is_applied_once_and_stale_command_never() {
    let mut table = table_with_session(InjectedBugs::default());
    apply_write(&mut table, 1, WriteAction::Put, "a", b"x");
    let again = apply_write(&mut table, 1, WriteAction::Put, "a", b"x");
    assert_eq!(again.result, ApplyResult::Done { version: 2 });
    assert_eq!(again.event, Some(StoreEvent::Repeated { session: 1, op: 1, index: 3 }));
    apply_write(&mut table, 2, WriteAction::Put, "a", b"y");
    assert_eq!(
        apply_write(&mut table, 1, WriteAction::Put, "a", b"x"),
        ApplyOutcome::without_event(ApplyResult::StaleSequence)
    );
    assert_eq!(table.get(b"a").unwrap().value().unwrap(), "y");
    let (context, value) = encode_write_command(9, 1, WriteAction::Put, "a", b"z");
    let unknown = table.apply(9, &context, &value);
    assert_eq!(unknown, ApplyOutcome::without_event(ApplyResult::NoSession));
    assert_eq!(key_version(&table, "a"), 4);
}

#[test]
fn base64_is_stored_decoded_and_lz4_compressed() {
    let mut table = table_with_session(InjectedBugs::default());
    let value = Bytes::from(b"ABCDEFG".repeat(100));
    for (sequence, encoding) in
        [(1, ValueEncoding::Raw), (2, ValueEncoding::Json), (3, ValueEncoding::Lz4)]
    {
        let EncodedValue { format, body, stored_crc, .. } = encode_value(encoding, value.clone());
        let origin = CommandOrigin { session_id: 1, sequence, client_id: 1, op_id: sequence };
        let key = Bytes::from(vec![sequence as u8]);
        let context = LogEntryCommand::Write {
            origin,
            action: WriteAction::Put,
            body_format: format,
            stored_crc,
            key: key.clone(),
        }
        .encode();
        assert_eq!(
            table.apply(sequence + 1, &context, &body),
            done_outcome(sequence, sequence + 1)
        );
        let item = table.get(&key).unwrap();
        assert_eq!((item.value().unwrap(), item.len()), (value.clone(), 700));
        assert_eq!(item.stored_value.len() < 100, encoding == ValueEncoding::Lz4);
        assert_eq!(item.crc, crc32fast::hash(&item.stored_value));
    }
    let image = table.to_snapshot();
    assert_eq!(image.data().len(), table.snapshot_size());
    let other = KvTable::from_snapshot(image.data(), InjectedBugs::default()).unwrap();
    assert_eq!((&other.items, other.state_hash()), (&table.items, table.state_hash()));
}

#[test]
fn body_that_does_not_match_its_format_is_rejected() {
    let mut table = table_with_session(InjectedBugs::default());
    let before = table.items.clone();
    for body_format in [
        BodyFormat::Base64,
        BodyFormat::Lz4 { decompressed_len: 1 << 30 },
        BodyFormat::Lz4 { decompressed_len: 0 },
    ] {
        let origin = CommandOrigin { session_id: 1, sequence: 1, client_id: 1, op_id: 1 };
        let context = LogEntryCommand::Write {
            origin,
            action: WriteAction::Put,
            body_format,
            stored_crc: 0,
            key: Bytes::new(),
        }
        .encode();
        let outcome =
            table.apply(table.applied_index + 1, &context, &Bytes::from_static(b"no text"));
        assert_eq!(
            (outcome, &table.items),
            (ApplyOutcome::without_event(ApplyResult::Malformed), &before)
        );
    }
}

#[test]
fn evicted_session_is_unknown() {
    let mut table = table_with_session(InjectedBugs::default());
    for index in 2..=4 {
        table.apply(
            index,
            &LogEntryCommand::OpenSession { max_sessions: 3 }.encode(),
            &Bytes::new(),
        );
    }
    assert_eq!(
        apply_write(&mut table, 1, WriteAction::Put, "a", b"x"),
        ApplyOutcome::without_event(ApplyResult::NoSession)
    );
}

#[test]
fn preloaded_table_is_restored_before_any_command() {
    let mut table = KvTable::new(InjectedBugs::default());
    table.preload(3, &Bytes::from_static(b"x"));
    let restored = KvTable::from_snapshot(table.to_snapshot().data(), InjectedBugs::default());
    assert_eq!(restored.unwrap().key_count(), 3);
}

#[test]
fn restored_table_detects_duplicates() {
    let mut table = table_with_session(InjectedBugs::default());
    apply_write(&mut table, 1, WriteAction::Put, "a", b"x");
    let mut other =
        KvTable::from_snapshot(table.to_snapshot().data(), InjectedBugs::default()).unwrap();
    assert_eq!(
        apply_write(&mut other, 1, WriteAction::Put, "a", b"x").result,
        ApplyResult::Done { version: 2 }
    );
    assert_eq!(key_version(&other, "a"), 2);
}

#[test]
fn injected_session_bugs_apply_a_command_twice() {
    let forgotten = InjectedBugs { session_forgotten: true, ..InjectedBugs::default() };
    let mut table = table_with_session(forgotten);
    assert_eq!(apply_write(&mut table, 1, WriteAction::Put, "a", b"x"), done_outcome(1, 2));
    assert_eq!(apply_write(&mut table, 1, WriteAction::Put, "a", b"x"), done_outcome(1, 3));

    let lost = InjectedBugs { session_not_in_snapshot: true, ..InjectedBugs::default() };
    let mut table = table_with_session(lost);
    assert_eq!(apply_write(&mut table, 1, WriteAction::Put, "a", b"x"), done_outcome(1, 2));
    let image = table.to_snapshot();
    assert_eq!(image.data().len(), table.snapshot_size());
    let mut other = KvTable::from_snapshot(image.data(), lost).unwrap();
    assert_eq!(other.state_hash(), table.state_hash(), "the hash does not reveal the bug");
    assert_eq!(apply_write(&mut other, 1, WriteAction::Put, "a", b"x"), done_outcome(1, 3));
}

#[test]
fn image_in_another_format_is_rejected() {
    let mut table = table_with_session(InjectedBugs::default());
    apply_write(&mut table, 1, WriteAction::Put, "a", b"x");
    let mut image = table.to_snapshot().data().to_bytes().to_vec();
    assert!(KvTable::from_snapshot(&image.clone().into(), InjectedBugs::default()).is_some());
    image[7] = 1;
    assert!(KvTable::from_snapshot(&image.into(), InjectedBugs::default()).is_none());
}

#[test]
fn range_includes_its_start_and_excludes_its_end() {
    let mut table = table_with_session(InjectedBugs::default());
    for (i, key) in ["a", "b", "c", "d"].into_iter().enumerate() {
        apply_write(&mut table, i as u64 + 1, WriteAction::Put, key, b"x");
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
        let mut table = table_with_session(InjectedBugs::default());
        for (i, (kind, key, len)) in steps.iter().enumerate() {
            let (key, value) = (format!("key{key}"), vec![*key; *len]);
            let action = match kind {
                0 => WriteAction::Delete,
                1 => WriteAction::CompareAndSet { expected_version: key_version(&table, &key) },
                _ => WriteAction::Put,
            };
            apply_write(&mut table, i as u64 + 1, action, &key, &value);
        }
        let image = table.to_snapshot();
        prop_assert_eq!(image.data().len(), table.snapshot_size());
        let other = KvTable::from_snapshot(image.data(), InjectedBugs::default()).unwrap();
        prop_assert_eq!(other.state_hash(), table.state_hash());
        prop_assert_eq!(&other.items, &table.items);
        prop_assert_eq!(&other.sessions, &table.sessions);
        prop_assert_eq!((other.snapshot_size(), other.applied_index), (table.snapshot_size(), table.applied_index));
    }

    #[test]
    fn garbage_is_rejected_as_a_snapshot(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
        prop_assert!(KvTable::from_snapshot(&Chunks::from(bytes), InjectedBugs::default()).is_none());
    }

    #[test]
    fn corrupt_snapshot_never_panics(at in 0usize..200, with in any::<u8>()) {
        let mut table = table_with_session(InjectedBugs::default());
        apply_write(&mut table, 1, WriteAction::Put, "a", b"x");
        apply_write(&mut table, 2, WriteAction::Put, "b", b"y");
        let mut bytes = table.to_snapshot().data().to_bytes().to_vec();
        let at = at % bytes.len();
        bytes[at] = with;
        let _ = KvTable::from_snapshot(&Chunks::from(bytes), InjectedBugs::default());
    }

    #[test]
    fn full_image_plus_deltas_restores_the_state(
        steps in prop::collection::vec((0u8..4, 0u8..6, 0usize..900), 1..30),
        every in 1usize..8,
    ) {
        let mut table = table_with_session(InjectedBugs::default());
        table.reset_delta_base();
        let mut other = KvTable::from_snapshot(table.to_snapshot().data(), InjectedBugs::default()).unwrap();
        let mut since = table.applied_index;
        let mut sum = 0;
        for (i, (kind, key, len)) in steps.iter().enumerate() {
            let action = if *kind == 0 { WriteAction::Delete } else { WriteAction::Put };
            apply_write(&mut table, i as u64 + 1, action, &format!("key{key}"), &vec![*key; *len]);
            sum += *len as u64;
            if i % every == 0 {
                let delta = table.delta_since(since).unwrap();
                prop_assert!(delta.data().len() <= sum + 1000);
                prop_assert!(other.apply_delta(delta.data()).is_some());
                prop_assert_eq!((&other.items, other.state_hash()), (&table.items, table.state_hash()));
                prop_assert_eq!((other.snapshot_size(), other.applied_index), (table.snapshot_size(), table.applied_index));
                prop_assert!(other.delta_since(since).is_none(), "a patched table has no delta from before the patch");
                (since, sum) = (table.applied_index, 0);
            }
        }
        table.reset_delta_base();
        prop_assert_eq!(table.delta_since(since).is_some(), since == table.applied_index);
    }

    #[test]
    fn garbage_is_rejected_as_a_delta(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
        let mut table = table_with_session(InjectedBugs::default());
        prop_assert!(table.apply_delta(&Chunks::from(bytes)).is_none());
    }
}
