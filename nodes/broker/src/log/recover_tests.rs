//! Tests recovery from modified files. A torn tail is truncated, and corruption of durable data is
//! detected at startup or on read. A bad index is rebuilt, and another log's file is rejected.

use super::segment::{index_path, segment_path};
use proptest::prelude::*;

use super::tests::{
    LogFixture, batch_from_records, make_batch, open_empty_log, settings, small_segment_settings,
    test_partition_id,
};
use super::*;
use test_machine::{TestMachine, poll_once};

/// Writes several commits to one segment. Returns the host, the segment's file name and the
/// batches.
fn write_sample_segment(config: &BrokerSettings) -> (TestMachine, String, Vec<RecordBatch>) {
    let (machine, mut fixture) = open_empty_log(config);
    for i in 0..4 {
        for j in 0..2 {
            fixture.append(i, &make_batch(1 + j, 20, Some((7, 0, 3 * i + j as i32)))).unwrap();
        }
        fixture.commit_until_idle();
    }
    let all = fixture.read_all(1).unwrap();
    (machine, segment_path(&test_partition_id(), 0), all)
}

fn large_segment_settings() -> BrokerSettings {
    settings(&[("index_interval", "200B")])
}

proptest! {
    /// Whatever follows a valid prefix, recovery either fails or keeps that prefix.
    #[test]
    fn garbage_after_a_valid_prefix_is_rejected_or_truncated(
        cut in 0usize..1100, tail in prop::collection::vec(any::<u8>(), 0..400), copied in 0usize..1100,
    ) {
        let (machine, name, all) = write_sample_segment(&large_segment_settings());
        let file = machine.files()[&name].clone();
        let mut bytes = file[..cut.min(file.len())].to_vec();
        bytes.extend_from_slice(&tail);
        bytes.extend_from_slice(&file[copied.min(file.len())..]);
        machine.create_durable_file(&name, &bytes);
        match LogFixture::open(&machine, &large_segment_settings()) {
            Err(error) => prop_assert_eq!(error.kind(), io::ErrorKind::InvalidData),
            Ok(fixture) => {
                let found = fixture.read_all(1).unwrap();
                let good = found.iter().zip(&all).take_while(|(a, b)| a == b).count();
                let whole = all.iter().scan(0, |at, batch| {
                    *at += batch.len();
                    Some(*at + 48 * 5)
                });
                prop_assert!(good >= whole.take_while(|end| *end <= cut as u64).count().min(8));
            }
        }
    }
}

/// Returns a copy of the host with `bits` flipped in one byte of the file `name`, and the new file
/// contents.
fn flip_bits(machine: &TestMachine, name: &str, at: usize, bits: u8) -> (TestMachine, Vec<u8>) {
    let corrupted = machine.after_crash(false);
    let mut bytes = machine.files()[name].clone();
    bytes[at] ^= bits;
    corrupted.create_durable_file(name, &bytes);
    (corrupted, bytes)
}

#[test]
fn torn_tail_is_truncated_at_any_position() {
    let (machine, name, all) = write_sample_segment(&large_segment_settings());
    let file = machine.files()[&name].clone();
    // The start of the last commit, which no marker confirms as durable.
    let last = file.len() - 48 - all[6..].iter().map(|b| b.len() as usize).sum::<usize>();
    for len in last..=file.len() {
        for garbage in [false, true] {
            let torn = machine.after_crash(false);
            let mut bytes = file[..len].to_vec();
            if garbage {
                let from = len.saturating_sub(9).max(last);
                bytes[from..].iter_mut().for_each(|b| *b ^= 0x33);
            }
            torn.create_durable_file(&name, &bytes);
            let fixture = LogFixture::open(&torn, &large_segment_settings()).unwrap();
            let found = fixture.read_all(1).unwrap();
            assert!(found.len() >= 6);
            assert_eq!(found, all[..found.len()]);
            let left = torn.files()[&name].len();
            let event = torn.event_texts().remove(0);
            let end = fixture.log.end_offset();
            let expected = format!(
                "opens t-0 with offsets 0..{end}, {} batches read, {} bytes dropped",
                found.len(),
                len - left
            );
            assert_eq!(event, expected);
        }
    }
}

#[test]
fn unknown_frame_kind_is_reported_and_left_unchanged() {
    let (machine, name, all) = write_sample_segment(&large_segment_settings());
    let file = machine.files()[&name].clone();
    let salt = frame::SegmentHeader::decode(&file).unwrap().salt;
    // A marker precedes each commit. No later marker confirms the last one.
    let last = file.len() - 48 - all[6..].iter().map(|b| b.len() as usize).sum::<usize>();
    for (at, salt) in [(0, 0), (last, salt)] {
        let later = machine.after_crash(false);
        let mut bytes = file.clone();
        let frame = &mut bytes[at..at + 48];
        frame[17] = 9;
        let crc = crc32c::crc32c_append(crc32c::crc32c_append(salt, &frame[..12]), &frame[16..]);
        frame[12..16].copy_from_slice(&crc.to_be_bytes());
        later.create_durable_file(&name, &bytes);
        let why = LogFixture::open(&later, &large_segment_settings())
            .err()
            .expect("recovery fails")
            .to_string();
        let named = format!("what is at byte {at} of {name}: another version of the program");
        assert!(why.starts_with(&named), "{why}");
        assert_eq!(later.files()[&name], bytes);
    }
}

#[test]
fn flipped_bits_in_confirmed_data_are_detected() {
    let (machine, name, all) = write_sample_segment(&large_segment_settings());
    let file = machine.files()[&name].clone();
    let sealed = file.len() - 48 - all[6].len() as usize - all[7].len() as usize;
    let mut rejected = 0;
    for at in 0..file.len() {
        let (corrupted, bytes) = flip_bits(&machine, &name, at, 1 << (at % 8));
        match LogFixture::open(&corrupted, &large_segment_settings()) {
            Err(error) => {
                assert_eq!(error.kind(), io::ErrorKind::InvalidData, "{error}");
                assert_eq!(corrupted.files()[&name], bytes, "a rejected file is left unchanged");
                rejected += 1;
            }
            Ok(fixture) => {
                assert!(at >= sealed, "byte {at} of {}", file.len());
                let found = fixture.read_all(1).unwrap();
                let same = found.iter().zip(&all).take_while(|(a, b)| a == b).count();
                assert!(found.len() >= 6);
                // No marker covers the leader epochs of the last commit yet.
                let batches = [sealed + 48, sealed + 48 + all[6].len() as usize];
                let is_epoch = batches.iter().any(|b| (b + 12..b + 16).contains(&at));
                assert!(same == found.len() || is_epoch, "byte {at}");
            }
        }
    }
    assert!(rejected >= sealed);
}

#[test]
fn idle_marker_distinguishes_corruption_from_a_torn_tail() {
    let (machine, mut fixture) = open_empty_log(&large_segment_settings());
    assert!(!fixture.writer.needs_durability_marker());
    for i in 0..3 {
        fixture.append(0, &make_batch(1, 20, None)).unwrap();
        fixture.commit_until_idle();
        assert!(fixture.writer.needs_durability_marker());
        if i != 1 {
            poll_once(fixture.log.inner.write_durability_marker(&mut fixture.writer))
                .unwrap()
                .unwrap();
            assert!(!fixture.writer.needs_durability_marker());
        }
    }
    let all = fixture.read_all(1).unwrap();
    let name = segment_path(&test_partition_id(), 0);
    let file = machine.files()[&name].clone();
    for at in 0..file.len() {
        let (corrupted, _) = flip_bits(&machine, &name, at, 0x04);
        let in_last_mark = at >= file.len() - 48;
        match LogFixture::open(&corrupted, &large_segment_settings()) {
            Err(error) => assert_eq!((error.kind(), in_last_mark), (ErrorKind::InvalidData, false)),
            Ok(fixture) => {
                assert!(in_last_mark, "byte {at} of {}", file.len());
                assert_eq!(fixture.read_all(1).unwrap(), all);
            }
        }
    }
    let again = LogFixture::open(&machine.after_crash(false), &large_segment_settings()).unwrap();
    assert!(!again.writer.needs_durability_marker(), "a restart must not add another marker");
    assert_eq!(again.read_all(1).unwrap(), all);
}

#[test]
fn missing_or_mismatched_index_is_rebuilt() {
    let (machine, mut fixture) = open_empty_log(&small_segment_settings());
    for i in 0..40 {
        fixture.append(i / 9, &make_batch(1, 300, Some((i64::from(i) % 3, 0, i / 3)))).unwrap();
        fixture.commit_until_idle();
    }
    let all = fixture.read_all(1).unwrap();
    let state = |fixture: &LogFixture| {
        let state = fixture.log.inner.lock_state();
        (state.segments.clone(), state.epochs.clone(), state.producers.clone())
    };
    let intact = LogFixture::open(&machine.after_crash(false), &small_segment_settings()).unwrap();
    let expected = state(&intact);
    assert_eq!(expected, state(&fixture));
    let indexes = machine.files().keys().filter(|name| name.ends_with(".index")).count();
    assert_eq!(indexes, expected.0.len() - 1);
    let name = index_path(&test_partition_id(), expected.0[1].base_offset);
    let file = machine.files()[&name].clone();
    let other =
        machine.files()[&index_path(&test_partition_id(), expected.0[2].base_offset)].clone();
    let mut broken: Vec<Vec<u8>> = (0..file.len())
        .map(|at| {
            let mut bytes = file.clone();
            bytes[at] ^= 1 << (at % 8);
            bytes
        })
        .collect();
    broken.extend([Vec::new(), other, file[..file.len() - 1].to_vec()]);
    for bytes in broken {
        let corrupted = machine.after_crash(false);
        corrupted.create_durable_file(&name, &bytes);
        let fixture = LogFixture::open(&corrupted, &small_segment_settings()).unwrap();
        assert_eq!(state(&fixture), expected);
        assert_eq!(fixture.read_all(1).unwrap(), all);
        assert_eq!(corrupted.files()[&name], file);
    }
}

#[test]
fn corrupt_closed_segment_is_detected_on_read_and_at_later_starts() {
    let (machine, mut fixture) = open_empty_log(&small_segment_settings());
    for i in 0..24 {
        fixture.append(0, &make_batch(1, 400, Some((1, 0, i)))).unwrap();
        fixture.commit_until_idle();
    }
    let all = fixture.read_all(1).unwrap();
    let second = fixture.log.inner.lock_state().segments[1].base_offset;
    let name = segment_path(&test_partition_id(), second);
    let file = machine.files()[&name].clone();
    for at in (0..file.len()).step_by(7) {
        let (corrupted, _) = flip_bits(&machine, &name, at, 0x10);
        let mut fixture = match LogFixture::open(&corrupted, &small_segment_settings()) {
            Ok(fixture) => fixture,
            Err(error) => {
                assert!(at < 48 && error.kind() == io::ErrorKind::InvalidData, "{at}: {error}");
                continue;
            }
        };
        let mut detected = false;
        for from in 0..24 {
            match fixture.read(from, 1) {
                Ok(found) => assert_eq!(found[0], all[from as usize]),
                Err(error) => {
                    assert_eq!(error.kind(), io::ErrorKind::InvalidData);
                    detected = true;
                }
            }
        }
        let failed = LogNotification::Failed(ErrorKind::InvalidData);
        assert_eq!(fixture.notifications.lock().contains(&failed), detected, "{at}");
        assert_eq!(
            LogFixture::open(&corrupted.after_crash(false), &small_segment_settings()).is_err(),
            detected,
            "{at}"
        );
        // Truncation has to read the segment.
        assert!(fixture.truncate(second + 1).unwrap().is_err() || at > 300);
    }
}

#[test]
fn missing_or_foreign_segment_is_rejected() {
    let (machine, mut fixture) = open_empty_log(&small_segment_settings());
    for _ in 0..30 {
        fixture.append(0, &make_batch(1, 400, None)).unwrap();
    }
    fixture.commit_until_idle();
    let bases: Vec<i64> =
        fixture.log.inner.lock_state().segments.iter().map(|s| s.base_offset).collect();
    assert!(bases.len() >= 4);
    let kind = |machine: &TestMachine| {
        LogFixture::open(machine, &small_segment_settings()).err().map(|error| error.kind())
    };
    for base in &bases[..bases.len() - 1] {
        let gap = machine.after_crash(false);
        remove_file(&gap, &segment_path(&test_partition_id(), *base));
        assert_eq!(kind(&gap), Some(io::ErrorKind::InvalidData), "{base}");
    }
    let moved = machine.after_crash(false);
    let head = machine.files()[&segment_path(&test_partition_id(), bases[0])].clone();
    moved.create_durable_file(&segment_path(&test_partition_id(), bases[1]), &head);
    assert_eq!(kind(&moved), Some(io::ErrorKind::InvalidData));
    let foreign = TestMachine::new();
    foreign.create_durable_file(&segment_path(&PartitionId::new("t", 0), 0), &{
        let other = super::frame::SegmentHeader {
            base_offset: 0,
            salt: 9,
            partition_crc: super::segment::partition_name_crc(&PartitionId::new("u", 0)),
        };
        other.encode().to_vec()
    });
    assert_eq!(kind(&foreign), Some(io::ErrorKind::InvalidData));
    let named = TestMachine::new();
    named.create_durable_file("log/t-0/7.log", b"");
    assert_eq!(kind(&named), Some(io::ErrorKind::InvalidData));
    // Recovery ignores an unfinished segment's temporary file and another partition's files.
    let begun = machine.after_crash(false);
    begun.create_durable_file("log/t-0/begun", b"half");
    begun.create_durable_file("log/t-01/00000000000000000000.log", b"x");
    assert_eq!(kind(&begun), None);
}

fn remove_file(machine: &TestMachine, name: &str) {
    poll_once(machine.boot().disk().remove(name)).unwrap().unwrap();
}

#[test]
fn client_payload_cannot_forge_a_marker() {
    let (machine, mut fixture) = open_empty_log(&BrokerSettings::default());
    fixture.append(0, &make_batch(1, 10, None)).unwrap();
    fixture.commit_until_idle();
    let (at, salt) = {
        let state = fixture.log.inner.lock_state();
        (state.segments[0].file_len, state.segments[0].salt)
    };
    // A record value that imitates markers, at their expected file positions, which declare earlier
    // data durable.
    let forged = |salt: u32| {
        let mut value = Vec::new();
        for i in 0..20 {
            let mark = super::frame::DurabilityMarker {
                next_offset: 5,
                file_position: at + 48 + 61 + 8 + 48 * i,
                durable_bytes: at + 100,
                batch_prefixes_crc: 0,
            };
            value.extend_from_slice(&mark.encode(salt));
        }
        value
    };
    for (salt, rejected) in [(salt ^ 1, false), (salt, true)] {
        let machine = machine.after_crash(false);
        let mut fixture = LogFixture::open(&machine, &BrokerSettings::default()).unwrap();
        let value = Some(forged(salt).into());
        let record = crate::batch::Record { value, ..crate::batch::Record::default() };
        fixture.append(0, &batch_from_records(&[record], None)).unwrap();
        fixture.commit_until_idle();
        let name = segment_path(&test_partition_id(), 0);
        let whole = machine.files()[&name].clone();
        machine.create_durable_file(&name, &whole[..whole.len() - 1]);
        // Forgery works with the real salt, which shows that the test uses the right positions.
        assert_eq!(LogFixture::open(&machine, &BrokerSettings::default()).is_err(), rejected);
    }
}

#[test]
fn only_the_last_segment_is_scanned_and_charged() {
    let (machine, mut fixture) = open_empty_log(&small_segment_settings());
    for _ in 0..60 {
        fixture.append(0, &make_batch(1, 300, None)).unwrap();
    }
    fixture.commit_until_idle();
    let last = fixture.log.inner.lock_state().segments.last().unwrap().clone();
    let again = machine.after_crash(false);
    LogFixture::open(&again, &small_segment_settings()).unwrap();
    let event = again.event_texts().remove(0);
    assert_eq!(
        event,
        format!(
            "opens t-0 with offsets 0..60, {} batches read, 0 bytes dropped",
            60 - last.base_offset
        )
    );
    assert_eq!(again.cpu_work_count_and_bytes("log_recover"), (1, last.file_len - 48));
}

#[test]
fn recovery_overwrites_no_durable_byte() {
    let (machine, name, all) = write_sample_segment(&large_segment_settings());
    let machine = machine.after_crash(true);
    let before = machine.files()[&name].clone();
    assert_eq!(
        LogFixture::open(&machine, &large_segment_settings()).unwrap().read_all(1).unwrap(),
        all
    );
    assert_eq!(machine.overwritten_bytes(), 0);
    assert!(machine.files()[&name].starts_with(&before));
}
