//! Tests of the guarantees of fsync under power loss, beyond the comparison with the naive model in
//! `naive_model`. Fsynced data survives, a prefix of a log survives, an atomic replace leaves the
//! old or the new file, and a recorded power loss replays exactly.

use bytes::Bytes;
use host::unit::Size;
use host::{Chunks, OpenMode};
use proptest::prelude::*;

use super::Files;
use super::naive_model::{FilesModelHarness, file_op_strategy};
use crate::files::Survivor;

fn read_all_files(files: &Files) -> Vec<(String, Vec<u8>)> {
    let read = |name: String| {
        let file = files.find(&name).unwrap();
        let bytes = files.read_at(file, 0, u64::MAX).to_bytes().to_vec();
        (name, bytes)
    };
    files.list("").into_iter().map(read).collect()
}

proptest! {
    #[test]
    #[ignore = "slow tier"]
    fn recorded_power_loss_replays_exactly(
        ops in prop::collection::vec(file_op_strategy(), 0..50), seed in any::<u64>(),
    ) {
        let mut original = FilesModelHarness::from_ops(&ops);
        let mut replayed = FilesModelHarness::from_ops(&ops);
        let record = original.power_loss(seed);
        let again = replayed.files.power_loss_exact(&record, None);
        prop_assert_eq!(again, record);
        prop_assert_eq!(read_all_files(&original.files), read_all_files(&replayed.files));
        prop_assert_eq!(original.files.space_left(), replayed.files.space_left());
        prop_assert_eq!(original.files.memory_bytes(), replayed.files.memory_bytes());
    }

    #[test]
    fn fsynced_data_survives_power_loss(ops in prop::collection::vec(file_op_strategy(), 0..50), seed in any::<u64>()) {
        let mut world = FilesModelHarness::from_ops(&ops);
        world.sync_all();
        let before = read_all_files(&world.files);
        for (name, bytes) in &before {
            prop_assert_eq!(world.files.durable_len(name), bytes.len() as u64);
        }
        prop_assert_eq!(world.power_loss(seed), vec![]);
        prop_assert_eq!(read_all_files(&world.files), before);
    }

    #[test]
    fn power_loss_leaves_a_prefix_of_an_appended_log(
        records in prop::collection::vec(1u64..2_000, 1..30), synced in 0usize..30,
        kept in any::<u64>(),
    ) {
        let mut files = Files::new(Size(1 << 30));
        let file = files.open("log", OpenMode::Fresh).unwrap();
        files.sync_dir();
        let mut all = Vec::new();
        let mut ends = vec![0];
        let mut durable = 0;
        for (n, len) in records.iter().enumerate() {
            let bytes: Vec<u8> = (0..*len).map(|i| (n as u64 * 31 + i) as u8).collect();
            all.extend_from_slice(&bytes);
            files.append(file, bytes.into()).unwrap();
            ends.push(all.len() as u64);
            if n + 1 == synced {
                let mark = files.sync_begin(file);
                files.append(file, vec![9].into()).unwrap();
                files.sync_end(mark);
                durable = all.len() as u64;
                all.push(9);
            }
            prop_assert_eq!(files.durable_len("log"), durable);
        }
        let record = files.power_loss(&mut |_, n| kept % (n + 1), None);
        let left = files.read_at(file, 0, u64::MAX).to_bytes();
        prop_assert!(all.starts_with(&left));
        prop_assert!(left.len() as u64 >= durable);
        if let Some(Survivor { path, dirty_bytes, kept_bytes }) = record.first() {
            prop_assert_eq!(path, "log");
            prop_assert_eq!(*dirty_bytes, all.len() as u64 - durable);
            prop_assert_eq!(left.len() as u64, durable + kept_bytes);
            let len = left.len() as u64;
            let clean = ends.contains(&len) || ends.contains(&(len - len.min(1)));
            prop_assert!(clean || len.is_multiple_of(512), "torn inside a sector at {}", len);
        }
    }
}

/// Writes a temporary file, then performs the first `steps` steps of an atomic replace: fsync,
/// rename, directory fsync. Returns whether the new contents are guaranteed to survive.
fn run_atomic_replace_steps(files: &mut Files, steps: usize) -> bool {
    let tmp = files.open("tmp", OpenMode::Fresh).unwrap();
    files.append(tmp, vec![2; 4_000].into()).unwrap();
    if steps > 0 {
        files.sync_end(files.sync_begin(tmp));
    }
    if steps > 1 {
        files.rename("tmp", "file").unwrap();
    }
    if steps > 2 {
        files.sync_dir();
    }
    steps > 2
}

proptest! {
    #[test]
    fn atomic_replace_leaves_old_or_new_contents(
        steps in 0usize..4, random_values in prop::collection::vec(any::<u64>(), 9),
    ) {
        let mut files = Files::new(Size(1 << 20));
        let old = files.open("file", OpenMode::Fresh).unwrap();
        files.append(old, vec![1; 3_000].into()).unwrap();
        files.sync_end(files.sync_begin(old));
        files.sync_dir();
        let certain = run_atomic_replace_steps(&mut files, steps);
        let mut random_values = random_values.into_iter();
        files.power_loss(&mut |_, n| random_values.next().unwrap() % (n + 1), None);
        let file = files.find("file").expect("the old name was durable");
        let bytes = files.read_at(file, 0, u64::MAX).to_bytes();
        let new = bytes[..] == [2; 4_000];
        prop_assert!(new || bytes[..] == [1; 3_000]);
        prop_assert!(new || !certain);
    }
}

#[test]
fn file_can_vanish_if_its_directory_was_not_fsynced() {
    for synced in [true, false] {
        let mut files = Files::new(Size(1 << 20));
        let file = files.open("new", OpenMode::CreateIfMissing).unwrap();
        files.append(file, vec![7; 10].into()).unwrap();
        if synced {
            files.sync_end(files.sync_begin(file));
        }
        assert_eq!(files.durable_len("new"), 0);
        let lost = |path: &str, n| Survivor { path: path.into(), dirty_bytes: n, kept_bytes: 0 };
        let mut expected = vec![lost("", 1), lost("new", 10)];
        expected.truncate(if synced { 1 } else { 2 });
        assert_eq!(files.power_loss(&mut |_, _| 0, None), expected);
        assert_eq!((files.find("new"), files.memory_bytes(), files.len(file)), (None, 0, 0));
        assert!(files.append(file, vec![1].into()).is_err());
    }
}

#[test]
fn writes_are_zero_copy_and_holes_use_no_space() {
    let mut files = Files::new(Size(1 << 20));
    let file = files.open("f", OpenMode::Fresh).unwrap();
    let value = Bytes::from(vec![5; 1_000]);
    files.append(file, Chunks::from(value.clone())).unwrap();
    files.truncate(file, 1 << 40).unwrap();
    assert_eq!(files.space_left(), (1 << 20) - 1_000);
    let read = files.read_at(file, 200, 300);
    assert_eq!(read.parts().next().unwrap().as_ptr(), value[200..].as_ptr());
    assert_eq!(files.read_at(file, (1 << 40) - 100_000, u64::MAX).len(), 100_000);
}

#[test]
fn million_small_appends_have_no_storage_overhead() {
    let mut files = Files::new(Size(1 << 40));
    let file = files.open("wal", OpenMode::Fresh).unwrap();
    let record = Bytes::from_static(&[1; 100]);
    for n in 0..1_000_000u64 {
        assert_eq!(files.append(file, record.clone().into()).unwrap(), n * 100);
        if n % 1_000 == 999 {
            files.sync_end(files.sync_begin(file));
        }
    }
    files.sync_dir();
    assert_eq!(files.durable_len("wal"), 100_000_000);
    assert_eq!(files.memory_bytes(), 100_000_000);
}

#[test]
fn directory_rename_is_atomic() {
    for kept in [0, 1] {
        let mut files = Files::new(Size(1 << 20));
        for name in ["new/", "new/a", "new/b/c", "old/", "newer"] {
            files.open(name, OpenMode::Fresh).unwrap();
        }
        files.sync_dir();
        files.rename("new/", "old/").unwrap();
        assert_eq!(files.durable_len("old/a"), 0);
        files.power_loss(&mut |_, _| kept, None);
        let expected = match kept {
            0 => ["new/", "new/a", "new/b/c", "newer", "old/"].to_vec(),
            _ => ["newer", "old/", "old/a", "old/b/c"].to_vec(),
        };
        assert_eq!(files.list(""), expected);
    }
}
