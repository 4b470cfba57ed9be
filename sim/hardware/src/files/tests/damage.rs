//! Tests of file corruption. It stays hidden until the configured moment, affects only its own
//! range, and is repaired by overwriting that range. Data acknowledged by a lying or failed fsync
//! is tracked separately from durable data.

use host::OpenMode;
use host::unit::Size;
use proptest::prelude::*;

use super::Files;
use crate::files::{DamageReport, SectorOutcome};
use crate::latent::{DamageCause, DamageKind, DamageOnset};

fn test_damage_cause(onset: DamageOnset, kind: DamageKind) -> DamageCause {
    DamageCause { line: 3, shows: onset, counts: kind }
}

/// Returns a disk with one durable file, `f`, that contains `bytes`.
fn disk_with_file(bytes: &[u8]) -> (Files, u64) {
    let mut files = Files::new(Size(1 << 20));
    let file = files.open("f", OpenMode::Fresh).unwrap();
    files.append(file, bytes.to_vec().into()).unwrap();
    files.sync_end(files.sync_begin(file));
    files.sync_dir();
    (files, file)
}

fn read_whole_file(files: &Files, file: u64) -> Vec<u8> {
    files.read_at(file, 0, u64::MAX).to_bytes().to_vec()
}

proptest! {
    #[test]
    fn bit_rot_appears_at_the_configured_moment_and_only_in_its_range(
        at in 0u64..4_000, len in 1u64..600, seed in any::<u64>(), when in 0usize..3,
    ) {
        let (mut files, file) = disk_with_file(&[7; 5_000]);
        let onset = [DamageOnset::Now, DamageOnset::Restart, DamageOnset::PowerLoss][when];
        files.flip_bits(file, (at, len), seed, test_damage_cause(onset, DamageKind::Damaged));
        for (step, moment) in [DamageOnset::Now, DamageOnset::Restart, DamageOnset::PowerLoss].into_iter().enumerate() {
            match moment {
                DamageOnset::Now => {}
                DamageOnset::Restart => files.process_crash(),
                DamageOnset::PowerLoss => drop(files.power_loss(&mut |_, _| 0, None)),
            }
            let bytes = read_whole_file(&files, file);
            let wrong: Vec<u64> = (0..5_000).filter(|i| bytes[*i as usize] != 7).collect();
            prop_assert_eq!(wrong.is_empty(), step < when, "{:?} at {:?}", onset, moment);
            prop_assert!(wrong.iter().all(|i| *i >= at && *i < at + len));
            prop_assert_eq!(files.durable_len("f"), 5_000, "bit rot must not change the durable length");
            let report = files.take_damage_report();
            prop_assert_eq!(report.damaged, step == when);
            prop_assert_eq!(report.lines.len(), usize::from(step == when));
        }
    }

    #[test]
    fn overwriting_repairs_corruption(
        at in 0u64..3_000, len in 1u64..900, from in 0u64..3_000, count in 1u64..900,
        unreadable in any::<bool>(),
    ) {
        let (mut files, file) = disk_with_file(&[7; 5_000]);
        let damage = test_damage_cause(DamageOnset::Restart, DamageKind::Damaged);
        if unreadable {
            files.make_unreadable(file, (at, len), damage);
        } else {
            files.flip_bits(file, (at, len), 5, damage);
        }
        files.write_at(file, &[(from, vec![7; count as usize].into())]).unwrap();
        files.process_crash();
        let bytes = read_whole_file(&files, file);
        for i in 0..5_000u64 {
            let still_damaged = i >= at && i < at + len && !(i >= from && i < from + count);
            let bad = files.unreadable_cause(file, i, 1).is_some();
            prop_assert!(still_damaged || (bytes[i as usize] == 7 && !bad), "{}", i);
            prop_assert!(!still_damaged || !unreadable || bad, "{}", i);
        }
        let fully_repaired = from <= at && from + count >= at + len;
        prop_assert_eq!(files.take_damage_report().damaged, !fully_repaired);
        files.write_at(file, &[(0, vec![7; 5_000].into())]).unwrap();
        prop_assert!(files.unreadable_cause(file, 0, u64::MAX).is_none());
    }

    #[test]
    fn lost_write_leaves_the_old_contents(
        writes in prop::collection::vec((0u64..2_000, 1u64..700), 1..6), lost in 0usize..6,
    ) {
        let (mut files, file) = disk_with_file(&[1; 1_000]);
        let mut naive = vec![1u8; 1_000];
        for (n, (at, len)) in writes.iter().enumerate() {
            let byte = n as u8 + 2;
            files.write_at(file, &[(*at, vec![byte; *len as usize].into())]).unwrap();
            let end = (at + len) as usize;
            naive.resize(naive.len().max(end), 0);
            if n == lost {
                files.lose_last_writes(file, 1, test_damage_cause(DamageOnset::PowerLoss, DamageKind::Forgot));
            } else {
                naive[*at as usize..end].fill(byte);
            }
        }
        files.sync_end(files.sync_begin(file));
        let cached = read_whole_file(&files, file);
        prop_assert_eq!(files.durable_len("f"), cached.len() as u64);
        files.power_loss(&mut |_, _| 0, None);
        prop_assert_eq!(read_whole_file(&files, file), naive);
    }

    #[test]
    fn torn_write_leaves_each_sector_intact_missing_or_garbage(
        synced in 0u64..2_000, lens in prop::collection::vec(1u64..1_500, 1..5),
        fates in prop::collection::vec(0u8..3, 20), kept in any::<u64>(),
    ) {
        let (mut files, file) = disk_with_file(&vec![1; synced as usize]);
        for len in &lens {
            files.append(file, vec![2; *len as usize].into()).unwrap();
        }
        let outcome_of = |number: u64| match fates[number as usize % 20] {
            0 => SectorOutcome::There,
            1 => SectorOutcome::Missing,
            _ => SectorOutcome::Garbage(number),
        };
        files.power_loss(&mut |_, n| kept % (n + 1), Some((512, &mut |_, number| outcome_of(number))));
        let bytes = read_whole_file(&files, file);
        prop_assert!(bytes.len() as u64 >= synced);
        prop_assert!(bytes[..synced as usize].iter().all(|b| *b == 1), "durable bytes are not torn");
        for (i, byte) in bytes.iter().enumerate().skip(synced as usize) {
            match outcome_of(i as u64 / 512) {
                SectorOutcome::There => prop_assert_eq!(*byte, 2),
                SectorOutcome::Missing => prop_assert_eq!(*byte, 0),
                SectorOutcome::Garbage(_) => {}
            }
        }
        prop_assert_eq!(files.durable_len("f"), bytes.len() as u64);
        prop_assert_eq!(files.used(), bytes.len() as u64 - count_missing_sector_bytes(&bytes, synced, &outcome_of));
    }
}

/// Counts the bytes in missing sectors. They are holes and use no disk space.
fn count_missing_sector_bytes(
    bytes: &[u8],
    from: u64,
    outcome_of: &impl Fn(u64) -> SectorOutcome,
) -> u64 {
    let is_missing = |i: &u64| outcome_of(i / 512) == SectorOutcome::Missing;
    (from..bytes.len() as u64).filter(is_missing).count() as u64
}

#[test]
fn lying_fsync_loses_data_on_power_loss_unless_flushed_first() {
    for (flushed_at, real_fsync, final_len) in
        [(10, false, 1_500), (30, false, 1_000), (30, true, 1_600)]
    {
        let (mut files, file) = disk_with_file(&[1; 1_000]);
        files.append(file, vec![2; 500].into()).unwrap();
        files.ack_lying_fsync(files.sync_begin(file), flushed_at);
        assert_eq!(files.durable_len("f"), 1_500);
        files.append(file, vec![3; 100].into()).unwrap();
        assert_eq!(files.durable_len("f"), 1_500, "later writes are not covered by the fsync");
        if real_fsync {
            files.sync_end(files.sync_begin(file));
        }
        files.persist_due_lying_fsyncs(20);
        assert_eq!(files.power_loss(&mut |_, _| 0, None).is_empty(), real_fsync);
        assert_eq!(files.len(file), final_len);
        assert_eq!(files.take_damage_report().forgot, final_len == 1_000);
    }
}

#[test]
fn lying_directory_fsync_loses_rename() {
    for flushed in [false, true] {
        let (mut files, _) = disk_with_file(&[1; 10]);
        files.rename("f", "g").unwrap();
        let mark = files.sync_dir_begin();
        files.ack_lying_fsync(mark, u64::MAX);
        assert_eq!((files.durable_len("g"), files.falsely_acked_dir_ops()), (10, 1));
        if flushed {
            files.complete_lying_dir_fsyncs();
        }
        files.power_loss(&mut |_, _| 0, None);
        assert_eq!(files.find("g").is_some(), flushed);
        assert_eq!(files.take_damage_report().forgot, !flushed);
    }
}

#[test]
fn fsync_after_failed_fsync_does_not_make_earlier_writes_durable() {
    let (mut files, file) = disk_with_file(&[1; 1_000]);
    files.append(file, vec![2; 500].into()).unwrap();
    files.fail_sync(
        files.sync_begin(file),
        test_damage_cause(DamageOnset::PowerLoss, DamageKind::Told),
    );
    files.append(file, vec![3; 100].into()).unwrap();
    files.sync_end(files.sync_begin(file));
    assert_eq!(
        files.durable_len("f"),
        1_000,
        "a later successful fsync does not cover the failed bytes"
    );
    assert!(
        read_whole_file(&files, file)[1_000..1_500].iter().all(|b| *b == 2),
        "the page cache still has the data"
    );
    // Writing the bytes again and calling fsync makes them durable.
    let mut rewritten = files.clone();
    rewritten.write_at(file, &[(1_000, vec![2; 500].into())]).unwrap();
    rewritten.sync_end(rewritten.sync_begin(file));
    assert_eq!(rewritten.durable_len("f"), 1_600);
    files.power_loss(&mut |_, _| 0, None);
    let bytes = read_whole_file(&files, file);
    assert!(bytes[1_000..1_500].iter().all(|b| *b == 0) && bytes[1_500..].iter().all(|b| *b == 3));
    let report = files.take_damage_report();
    assert_eq!(
        report,
        DamageReport::default(),
        "a reported fsync error does not count as silent data loss"
    );
}

#[test]
fn failed_fsync_may_revert_file_contents() {
    let (mut files, file) = disk_with_file(&[1; 1_000]);
    files.write_at(file, &[(500, vec![2; 1_000].into())]).unwrap();
    let mark = files.sync_begin(file);
    files.write_at(file, &[(900, vec![3; 10].into())]).unwrap();
    files.fail_sync(mark, test_damage_cause(DamageOnset::Now, DamageKind::Told));
    let bytes = read_whole_file(&files, file);
    assert_eq!(
        (bytes.len(), bytes[899], bytes[900], bytes[910], bytes[1_400]),
        (1_500, 1, 3, 1, 0)
    );
}

#[test]
fn log_tail_is_exempt_from_corruption_until_later_fsyncs() {
    let (mut files, file) = disk_with_file(&[1; 1_000]);
    for n in 1..=4u64 {
        let sealed = if n < 4 { 0 } else { 1_000 };
        assert_eq!(files.corruptible_len("f", true), sealed, "after {n} fsyncs");
        assert_eq!(files.corruptible_len("f", false), n * 1_000);
        if n < 4 {
            files.append(file, vec![1; 1_000].into()).unwrap();
            files.sync_end(files.sync_begin(file));
        }
    }
    files.append(file, vec![1; 1_000].into()).unwrap();
    files.sync_end(files.sync_begin(file));
    assert_eq!(files.corruptible_len("f", true), 2_000);
}

#[test]
fn disk_copy_has_only_durable_data_and_file_numbers_are_not_reused() {
    let (mut files, file) = disk_with_file(&[1; 1_000]);
    files.append(file, vec![2; 500].into()).unwrap();
    let copy = files.durable_copy();
    assert_eq!(files.len(file), 1_500, "copying must not change the original");
    let later = files.open("later", OpenMode::Fresh).unwrap();
    files.replace_all_files(copy);
    assert_eq!((files.list(""), files.len(file)), (vec!["f".to_string()], 1_000));
    assert_eq!(
        files.open("new", OpenMode::Fresh).unwrap(),
        later + 1,
        "file numbers are not reused"
    );
    files.wipe();
    assert_eq!((files.list(""), files.used(), files.memory_bytes()), (vec![], 0, 0));
}

proptest! {
    #[test]
    fn corruption_is_visible_until_its_repair_is_durable(
        at in 0u64..3_000, len in 1u64..900, from in 0u64..3_000, count in 1u64..900,
        truncate in any::<bool>(), synced in any::<bool>(),
    ) {
        let (mut files, file) = disk_with_file(&[7; 5_000]);
        prop_assert!(!files.overlaps_corruption(file, 0, u64::MAX), "the file is not corrupted yet");
        files.flip_bits(file, (at, len), 5, test_damage_cause(DamageOnset::Now, DamageKind::Damaged));
        let to = if truncate {
            files.truncate(file, from).unwrap();
            u64::MAX
        } else {
            files.write_at(file, &[(from, vec![7; count as usize].into())]).unwrap();
            from + count
        };
        let check = |files: &Files, repaired: bool| {
            for i in (0..5_000).step_by(7).chain([at, at + len - 1, from, from.saturating_sub(1)]) {
                let corrupted = i >= at && i < at + len && !(repaired && i >= from && i < to);
                prop_assert_eq!(files.overlaps_corruption(file, i, 1), corrupted, "{}", i);
            }
            Ok(())
        };
        check(&files, true)?;
        if synced {
            files.sync_end(files.sync_begin(file));
        }
        files.power_loss(&mut |_, _| 0, None);
        check(&files, synced)?;
    }
}

#[test]
fn bytes_lost_by_a_reported_error_do_not_count_as_corruption() {
    for (kind, is_corrupt) in [(DamageKind::Told, false), (DamageKind::Forgot, true)] {
        let (mut files, file) = disk_with_file(&[7; 5_000]);
        files.flip_bits(file, (100, 10), 5, test_damage_cause(DamageOnset::Now, kind));
        assert_eq!(files.overlaps_corruption(file, 0, 5_000), is_corrupt);
        assert!(
            !files.overlaps_corruption(file, 110, 90) && !files.overlaps_corruption(file, 0, 100)
        );
    }
}
