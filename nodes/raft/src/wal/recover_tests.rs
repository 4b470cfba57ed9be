//! Tests of replay and recovery: truncation by later entries, snapshots, and logs that start in the
//! middle.

use super::super::codec::WalBatchEncoder;
use super::*;
use crate::chain::{EMPTY_LOG_HASH, chain_hash_after};
use raft::eraftpb::Entry;
use test_machine::{TestMachine, poll_once};

fn test_entry(index: u64, term: u64) -> Entry {
    let mut e = Entry::default();
    (e.index, e.term) = (index, term);
    e
}

fn chained_entries(from: u64, to: u64, term: u64, mut chain_hash: u64) -> Vec<StoredEntry> {
    (from..=to)
        .map(|index| {
            let entry = test_entry(index, term);
            chain_hash = chain_hash_after(chain_hash, &entry);
            StoredEntry { entry, chain_hash, wal_location: WalLocation::default() }
        })
        .collect()
}

fn replay_entries(slots: Vec<StoredEntry>) -> GroupReplay {
    let mut replay = GroupReplay::default();
    slots.into_iter().for_each(|s| replay.replay_entry(s).unwrap());
    replay
}

#[test]
fn a_later_entry_truncates() {
    let first = chained_entries(1, 5, 1, EMPTY_LOG_HASH);
    let second = chained_entries(3, 4, 2, first[1].chain_hash);
    let mut replay = replay_entries(first);
    second.into_iter().for_each(|s| replay.replay_entry(s).unwrap());
    let log = replay.into_log_store(&ConfState::default()).unwrap();
    assert_eq!((log.last_entry_index(), log.position_at(4).unwrap().term), (4, 2));
}

#[test]
fn gap_or_broken_hash_chain_is_corruption() {
    let all = chained_entries(1, 5, 1, EMPTY_LOG_HASH);
    let mut replay = replay_entries(all[..2].to_vec());
    assert!(replay.replay_entry(all[4].clone()).is_err());
    let mut wrong = all[2].clone();
    wrong.chain_hash += 1;
    assert!(replay.replay_entry(wrong).is_err());
}

#[test]
fn a_log_that_begins_in_the_middle_needs_its_snapshot() {
    let all = chained_entries(1, 9, 1, EMPTY_LOG_HASH);
    let tail = all[4..].to_vec();
    let initial_conf = ConfState::default();
    assert!(replay_entries(tail.clone()).into_log_store(&initial_conf).is_err());
    let mut replay = replay_entries(tail);
    let position = LogPosition { index: 7, term: 1, chain_hash: all[6].chain_hash };
    replay.replay_snapshot_mark(position, initial_conf.clone());
    let log = replay.into_log_store(&initial_conf).unwrap();
    assert_eq!(
        (log.first_entry_index(), log.last_entry_index(), log.hard_state().commit),
        (6, 9, 7)
    );
    assert_eq!(log.position_at(5).unwrap().term, 1);
}

#[test]
fn an_installed_snapshot_replaces_the_log() {
    let initial_conf = ConfState::default();
    let mut replay = replay_entries(chained_entries(1, 5, 1, EMPTY_LOG_HASH));
    let position = LogPosition { index: 100, term: 3, chain_hash: 77 };
    replay.replay_snapshot_mark(position, initial_conf.clone());
    chained_entries(101, 103, 3, 77).into_iter().for_each(|s| replay.replay_entry(s).unwrap());
    let log = replay.into_log_store(&initial_conf).unwrap();
    assert_eq!(
        (log.first_entry_index(), log.last_entry_index(), log.snapshot_position()),
        (101, 103, position)
    );
}

#[test]
fn segment_is_read_up_to_first_bad_record() {
    let mut encoder = WalBatchEncoder::default();
    encoder.put_segment_header(1, WalOwner::default());
    let all = chained_entries(1, 3, 1, EMPTY_LOG_HASH);
    all.iter().for_each(|s| encoder.put_entry(9, &s.entry, s.chain_hash));
    let whole = encoder.finish();
    for cut in 0..=whole.len() {
        let mut segment =
            SegmentMeta { number: 1, file_len: cut, max_index_by_group: BTreeMap::new() };
        let mut replay = BTreeMap::new();
        let out = replay_segment(&whole.slice(0, cut), true, &mut segment, &mut replay);
        let ends = [0, 78, 126, 174, 222];
        assert_eq!(out.is_ok(), ends.contains(&cut), "truncated at {cut}");
        if let Err((offset, _)) = out {
            assert_eq!(Some(&offset), ends.iter().rev().find(|e| **e <= cut));
        }
    }
}

#[test]
fn empty_log_starts_at_index_one() {
    let log = GroupReplay::default().into_log_store(&ConfState::default()).unwrap();
    assert_eq!(
        (log.first_entry_index(), log.last_entry_index(), log.position_at(0)),
        (1, 0, Some(LogPosition::START))
    );
}

#[test]
fn a_commit_index_without_its_entries_is_a_lost_tail() {
    let mut replay = replay_entries(chained_entries(1, 5, 1, EMPTY_LOG_HASH));
    replay.hard_state.commit = 5;
    assert_eq!(replay.into_log_store(&ConfState::default()).unwrap().hard_state().commit, 5);
    let mut replay = replay_entries(chained_entries(1, 5, 1, EMPTY_LOG_HASH));
    replay.hard_state.commit = 6;
    let why = replay.into_log_store(&ConfState::default()).err().unwrap();
    assert_eq!(why, "the commit index is 6, but the log ends at 5");
}

#[test]
fn membership_change_implies_previous_one_is_committed() {
    let changes = |at: &[u64]| {
        let mut slots = chained_entries(1, 9, 1, EMPTY_LOG_HASH);
        for slot in slots.iter_mut().filter(|s| at.contains(&s.entry.index)) {
            slot.entry =
                Entry { index: slot.entry.index, term: 1, ..crate::members::leave_joint_entry() };
        }
        let mut replay = replay_entries(slots);
        replay.hard_state.commit = 2;
        replay.into_log_store(&ConfState::default()).unwrap().hard_state().commit
    };
    assert_eq!((changes(&[]), changes(&[7])), (2, 2));
    assert_eq!((changes(&[4, 7]), changes(&[3, 5, 8])), (4, 5));
}

const TEST_WAL_OWNER: WalOwner = WalOwner { cluster_hash: 77, member_id: 1 };

fn run_recovery(machine: &TestMachine, owner: WalOwner) -> Option<io::Result<RecoveredWal>> {
    let initial_conf = ConfState { voters: vec![1, 2, 3], ..ConfState::default() };
    let disk = machine.boot().disk();
    poll_once(async {
        recover_wal(&disk, 1000, &[1], &initial_conf, (9, owner), InjectedBugs::default()).await
    })
}

/// Encodes a segment with one hard state and the given entries.
fn encode_segment(number: u64, commit: u64, slots: &[StoredEntry]) -> Vec<u8> {
    let mut encoder = WalBatchEncoder::new(5);
    encoder.put_segment_header(number, TEST_WAL_OWNER);
    encoder.put_hard_state(1, &HardState { term: 2, vote: 3, commit, ..HardState::default() });
    slots.iter().for_each(|s| encoder.put_entry(1, &s.entry, s.chain_hash));
    encoder.finish().to_bytes().to_vec()
}

/// Returns WAL directories as a power loss can leave them, each with the last index that must be
/// recovered.
fn crashed_wal_directories() -> Vec<(&'static str, u64, TestMachine)> {
    let all = chained_entries(1, 9, 2, EMPTY_LOG_HASH);
    let one = encode_segment(1, 0, &all[..4]);
    let two = encode_segment(2, 4, &all[4..8]);
    let three = encode_segment(3, 8, &all[8..]);
    let directory = |files: &[(u64, &[u8])]| {
        let machine = TestMachine::new();
        files
            .iter()
            .for_each(|(number, bytes)| machine.create_durable_file(&wal_file(*number), bytes));
        machine
    };
    vec![
        ("intact", 8, directory(&[(1, &one), (2, &two)])),
        ("a torn tail", 7, directory(&[(1, &one), (2, &two[..two.len() - 5])])),
        ("a torn segment header", 8, directory(&[(1, &one), (2, &two), (3, &three[..60])])),
        ("an empty last segment", 8, directory(&[(1, &one), (2, &two), (3, &[])])),
        ("a stale segment and a torn tail", 9, {
            // The segment before the gap was removed, but a power loss undid the removal.
            let torn = [&encode_segment(8, 4, &all[4..])[..], &[9; 20]].concat();
            directory(&[(2, &two), (7, &encode_segment(7, 0, &all[..4])), (8, &torn)])
        }),
    ]
}

fn comparable_wal_state(found: &RecoveredWal) -> impl PartialEq + std::fmt::Debug + use<> {
    let log = &found.logs[&1];
    let entries: Vec<_> =
        (log.first_entry_index()..=log.last_entry_index()).map(|i| log.position_at(i)).collect();
    (entries, log.hard_state().clone(), log.snapshot_position(), found.layout.segment_numbers())
}

#[test]
fn recovery_interrupted_at_any_point_can_be_repeated() {
    for (case, last, directory) in crashed_wal_directories() {
        let expected =
            run_recovery(&directory.after_crash(false), TEST_WAL_OWNER).unwrap().unwrap();
        assert_eq!(expected.logs[&1].last_entry_index(), last, "{case}");
        for power_loss in [false, true] {
            let mut budget = 0;
            loop {
                let stopped = directory.after_crash(false).with_disk_hang_after(budget);
                let completed = run_recovery(&stopped, TEST_WAL_OWNER).is_some();
                let after = stopped.after_crash(power_loss);
                let again = run_recovery(&after, TEST_WAL_OWNER).unwrap().unwrap();
                assert_eq!(
                    comparable_wal_state(&again),
                    comparable_wal_state(&expected),
                    "{case}, after {budget} operations"
                );
                // The recovered state is durable, so it survives another power loss.
                let last = run_recovery(&after.after_crash(true), TEST_WAL_OWNER).unwrap().unwrap();
                assert_eq!(
                    comparable_wal_state(&last),
                    comparable_wal_state(&expected),
                    "{case}, once more"
                );
                budget += 1;
                if completed {
                    break;
                }
            }
            assert!(budget > 5, "{case}");
        }
    }
}

#[test]
fn log_of_another_node_is_rejected() {
    let refused = |owner| {
        let directory = crashed_wal_directories().pop().expect("some").2;
        let before = directory.files();
        let why = run_recovery(&directory, owner).unwrap().err().expect("refused");
        assert_eq!(directory.files(), before, "nothing was changed");
        why.to_string()
    };
    assert_eq!(
        refused(WalOwner { cluster_hash: 78, member_id: 2 }),
        "the log in this directory belongs to n1 of another cluster, but this node is n2"
    );
    assert_eq!(
        refused(WalOwner { cluster_hash: 77, member_id: 2 }),
        "the log in this directory belongs to n1 of this cluster, but this node is n2"
    );
    assert_eq!(
        refused(WalOwner { cluster_hash: 78, member_id: 1 }),
        "the log in this directory was created by n1 with a different list of members or voters \
         than is configured now"
    );
}

/// Applies `change` to the record at offset `at` and recomputes its header CRC with `salt`.
fn modify_record_and_fix_crc(
    bytes: &mut [u8],
    at: usize,
    salt: u32,
    change: impl FnOnce(&mut [u8]),
) {
    let context = u32::from_le_bytes(bytes[at + 8..at + 12].try_into().unwrap()) as usize;
    let record = &mut bytes[at..at + 48 + context];
    change(record);
    let mut crc = crc32fast::Hasher::new_with_initial(salt);
    crc.update(&record[4..]);
    record[..4].copy_from_slice(&crc.finalize().to_le_bytes());
}

#[test]
fn record_from_another_version_is_reported_and_left_unchanged() {
    let all = chained_entries(1, 9, 2, EMPTY_LOG_HASH);
    let one = encode_segment(1, 0, &all[..4]);
    let two = encode_segment(2, 4, &all[4..8]);
    let first = 78 + 48;
    let last = two.len() - 48;
    let kind: fn(&mut [u8]) = |record| record[4] = 9;
    let entry_type: fn(&mut [u8]) = |record| record[5] = 3;
    let magic: fn(&mut [u8]) = |record| record[48 + 13] = b'4';
    let nothing: fn(&mut [u8]) = |_| ();
    let cases = [
        (last, 5, kind),
        (last, 5, entry_type),
        (first, 5, kind),
        (0, 0, magic),
        (last, 5, nothing),
    ];
    for (number, (at, salt, change)) in cases.into_iter().enumerate() {
        let mut two = two.clone();
        let machine = TestMachine::new();
        modify_record_and_fix_crc(&mut two, at, salt, change);
        machine.create_durable_file(&wal_file(1), &one);
        machine.create_durable_file(&wal_file(2), &two);
        let before = machine.files();
        let outcome = run_recovery(&machine, TEST_WAL_OWNER).unwrap();
        if number == 4 {
            assert_eq!(outcome.unwrap().logs[&1].last_entry_index(), 8, "nothing was changed");
            continue;
        }
        let why = outcome.err().expect("refused").to_string();
        let named =
            format!("the record at byte {at} of wal/00000002: another version of the program");
        assert!(why.starts_with(&named), "{why}");
        assert_eq!(machine.files(), before);
    }
}

#[test]
fn corruption_before_record_from_another_version_is_not_a_torn_tail() {
    let (mut bytes, ends) = segment_with_fsync_lag(0);
    bytes[ends[2] - 300..ends[2] - 100].fill(0);
    for at in &ends[2..5] {
        modify_record_and_fix_crc(&mut bytes, *at, 5, |record| record[4] = 9);
    }
    let why = run_recovery(&machine_with_segment(&bytes), TEST_WAL_OWNER)
        .unwrap()
        .err()
        .expect("refused")
        .to_string();
    assert!(why.starts_with("wal/00000001 is damaged at byte"), "{why}");
}

#[test]
fn corruption_in_the_middle_is_rejected_and_left_unchanged() {
    let all = chained_entries(1, 9, 2, EMPTY_LOG_HASH);
    let mut one = encode_segment(1, 0, &all[..4]);
    let two = encode_segment(2, 4, &all[4..8]);
    let at = one.len() - 5;
    one[at] ^= 1;
    let machine = TestMachine::new();
    machine.create_durable_file(&wal_file(1), &one);
    machine.create_durable_file(&wal_file(2), &two);
    let before = machine.files();
    let why = run_recovery(&machine, TEST_WAL_OWNER).unwrap().err().expect("refused").to_string();
    assert!(why.starts_with("wal/00000001 is damaged at byte"), "{why}");
    assert_eq!(machine.files(), before);
}

#[test]
fn missing_or_empty_segment_is_rejected_and_nothing_is_removed() {
    let all = chained_entries(1, 9, 2, EMPTY_LOG_HASH);
    let one = encode_segment(1, 0, &all[..4]);
    let three = encode_segment(3, 8, &all[8..]);
    for two in [None, Some(&[][..])] {
        let machine = TestMachine::new();
        machine.create_durable_file(&wal_file(1), &one);
        two.iter().for_each(|bytes| machine.create_durable_file(&wal_file(2), bytes));
        machine.create_durable_file(&wal_file(3), &three);
        let before = machine.files();
        assert!(run_recovery(&machine, TEST_WAL_OWNER).unwrap().is_err());
        assert_eq!(machine.files(), before);
    }
}

/// Encodes a batch of one entry, as if the preceding `unsynced_bytes` bytes were not known to be
/// durable.
fn encode_one_entry_batch(slot: &StoredEntry, unsynced_bytes: u64) -> Vec<u8> {
    let mut encoder = WalBatchEncoder::new(5);
    encoder.set_unsynced_bytes(unsynced_bytes);
    encoder.put_entry(1, &slot.entry, slot.chain_hash);
    encoder.finish().to_bytes().to_vec()
}

/// Encodes a segment of 600-byte entries, one per batch. Each batch records all but the last
/// `unsynced_batches` batches before it as durable.
fn segment_with_fsync_lag(unsynced_batches: u64) -> (Vec<u8>, Vec<usize>) {
    let mut bytes = encode_segment(1, 0, &[]);
    let mut ends = Vec::new();
    let mut chain_hash = EMPTY_LOG_HASH;
    for index in 1..=6 {
        let data = bytes::Bytes::from(vec![7; 600]);
        let context = crate::chain::prefix_with_crc(&[], crc32fast::hash(&data));
        let entry = Entry { index, term: 2, data, context, ..Entry::default() };
        chain_hash = chain_hash_after(chain_hash, &entry);
        let slot = StoredEntry { entry, chain_hash, wal_location: WalLocation::default() };
        let len = encode_one_entry_batch(&slot, 0).len() as u64;
        bytes.extend(encode_one_entry_batch(&slot, unsynced_batches.min(index - 1) * len));
        ends.push(bytes.len());
    }
    (bytes, ends)
}

fn machine_with_segment(bytes: &[u8]) -> TestMachine {
    let machine = TestMachine::new();
    machine.create_durable_file(&wal_file(1), bytes);
    machine
}

#[test]
fn hole_is_corruption_only_if_later_record_shows_it_durable() {
    for unsynced_batches in [1, 2] {
        let (whole, ends) = segment_with_fsync_lag(unsynced_batches as u64);
        for bad in 0..6 {
            let mut bytes = whole.clone();
            bytes[ends[bad] - 300..ends[bad] - 100].fill(0);
            let found = run_recovery(&machine_with_segment(&bytes), TEST_WAL_OWNER).unwrap();
            // Distances are rounded up to sectors, so the recorded durable prefix is slightly too
            // short.
            if bad + unsynced_batches + 1 < 6 {
                assert!(found.is_err(), "hole in batch {bad}, with {unsynced_batches} unsynced");
            } else if bad + unsynced_batches >= 6 {
                assert_eq!(
                    found.unwrap().logs[&1].last_entry_index(),
                    bad as u64,
                    "hole in batch {bad}, with {unsynced_batches} unsynced"
                );
            }
        }
    }
}

#[test]
fn recovery_overwrites_no_durable_byte() {
    let (bytes, ends) = segment_with_fsync_lag(1);
    let known = known_durable_len(&Chunks::from(bytes.clone()), bytes.len() as u64);
    assert!(known > ends[3] as u64 - 512 && known <= ends[4] as u64, "{known} {ends:?}");
    let machine = machine_with_segment(&bytes);
    assert!(run_recovery(&machine, TEST_WAL_OWNER).unwrap().is_ok());
    assert_eq!(machine.overwritten_bytes(), 0);
    assert_eq!(machine.files()[&wal_file(1)], bytes);
}

#[test]
fn unfinished_segment_is_ignored() {
    let (bytes, _) = segment_with_fsync_lag(1);
    let machine = machine_with_segment(&bytes);
    machine.create_durable_file(crate::wal::TEMP_SEGMENT_PATH, &[3; 100]);
    assert_eq!(
        run_recovery(&machine, TEST_WAL_OWNER).unwrap().unwrap().logs[&1].last_entry_index(),
        6
    );
}
