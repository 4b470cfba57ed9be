//! Tests that reported batches survive a crash at any point, how the writer handles a full disk,
//! and which files it fsyncs.

use super::*;
use crate::log::LogPosition;
use crate::wal::codec::WalOwner;
use crate::wal::layout::{FsyncUrgency, WalLayout};
use crate::wal::recover::{RecoveredWal, recover_wal};
use host::backend::Backend as _;
use raft::eraftpb::{ConfState, Entry, HardState};
use test_machine::{TestMachine, poll_once};

const TEST_WAL_OWNER: WalOwner = WalOwner { cluster_hash: 77, member_id: 1 };

fn recover_test_wal(machine: &TestMachine) -> RecoveredWal {
    let disk = machine.boot().disk();
    let fresh = ConfState::default();
    poll_once(recover_wal(&disk, 1000, &[1], &fresh, (9, TEST_WAL_OWNER), InjectedBugs::default()))
        .expect("completes without blocking")
        .expect("readable")
}

fn test_entry(index: u64) -> Entry {
    Entry { index, term: 1, data: vec![7; 300].into(), ..Entry::default() }
}

/// Appends `count` entries to the recovered log, one per batch, and returns the layout and the
/// jobs.
fn append_batches(recovered: RecoveredWal, count: u64) -> (WalLayout, Vec<WalJob>) {
    let RecoveredWal { mut layout, mut logs, .. } = recovered;
    let log = logs.get_mut(&1).expect("the group");
    for index in log.last_entry_index() + 1..=log.last_entry_index() + count {
        let entry = test_entry(index);
        let entry = Entry {
            context: crate::chain::prefix_with_crc(&[], crc32fast::hash(&entry.data)),
            ..entry
        };
        let chain = log.append(entry);
        let location =
            layout.add_entry(1, &log.stored_entry(index).expect("appended").entry, chain);
        layout.add_hard_state(1, &HardState { term: 1, commit: index - 1, ..HardState::default() });
        layout.close_batch(FsyncUrgency::OnSchedule);
        log.set_wal_location(index, location);
    }
    let jobs = std::mem::take(&mut layout.unsubmitted_jobs);
    (layout, jobs)
}

struct WriterFixture {
    jobs: Mailbox<WalJob>,
    driver_inbox: Mailbox<DriverInput>,
    writer: WalWriter,
}

fn writer_fixture(machine: &TestMachine, retained: Option<Vec<u64>>) -> WriterFixture {
    fixture_with_policy(
        machine,
        FsyncPolicy {
            interval: Duration::ZERO,
            ack_mode: WalAckMode::AfterFsync,
            group_commit: true,
        },
        retained,
    )
}

fn fixture_with_policy(
    machine: &TestMachine,
    policy: FsyncPolicy,
    retained: Option<Vec<u64>>,
) -> WriterFixture {
    let jobs = Mailbox::new();
    let driver_inbox = Mailbox::new();
    let host = machine.boot();
    let thread = host.thread("wal");
    let writer =
        WalWriter::new(&host, &thread, (policy, Duration::MAX), retained, &jobs, &driver_inbox);
    WriterFixture { jobs, driver_inbox, writer }
}

/// Runs the writer on `jobs` and returns the last batch reported as durable.
fn run_writer(machine: &TestMachine, jobs: Vec<WalJob>) -> u64 {
    let WriterFixture { jobs: queue, driver_inbox, writer } = writer_fixture(machine, None);
    queue.push_all(&mut { jobs });
    queue.close();
    let _ = poll_once(writer.run());
    let last_seq = |input| match input {
        DriverInput::WalPersisted(seq) => seq,
        DriverInput::FatalError(error) => panic!("{error}"),
        _ => 0,
    };
    driver_inbox.try_recv_all().into_iter().map(last_seq).max().unwrap_or(0)
}

#[test]
fn reported_batches_survive_power_loss_at_any_point() {
    let machine = TestMachine::new();
    run_writer(&machine, append_batches(recover_test_wal(&machine), 3).1);
    let mut reported = 0;
    for budget in 0.. {
        // Submit one batch at a time, so that each is reported separately.
        let stopped = machine.after_crash(false).with_disk_hang_after(budget);
        let (_, jobs) = append_batches(recover_test_wal(&machine), 5);
        let WriterFixture { jobs: queue, driver_inbox, mut writer } =
            writer_fixture(&stopped, None);
        let mut last_seq = 0;
        let mut finished = true;
        for job in jobs {
            let append = matches!(job, WalJob::Append { .. });
            let _ = queue.push(job);
            if !append {
                continue;
            }
            let _ = poll_once(writer.process_jobs());
            let seqs = driver_inbox.try_recv_all().into_iter().filter_map(|input| match input {
                DriverInput::WalPersisted(seq) => Some(seq),
                _ => None,
            });
            let Some(seq) = seqs.max() else {
                finished = false;
                break;
            };
            last_seq = seq;
        }
        let last = |power_loss| {
            recover_test_wal(&stopped.after_crash(power_loss)).logs[&1].last_entry_index()
        };
        assert!(last(true) >= 3 + last_seq, "after {budget} operations");
        assert!(last(false) >= last(true));
        reported = reported.max(last_seq);
        if finished {
            break;
        }
    }
    assert_eq!(reported, 5);
}

#[test]
fn writer_waits_for_space_and_resumes() {
    let roomy = TestMachine::new();
    run_writer(&roomy, append_batches(recover_test_wal(&roomy), 6).1);
    let tight = TestMachine::new().with_free_space(500, 200);
    assert_eq!(
        run_writer_without_close(&tight, append_batches(recover_test_wal(&tight), 6).1, 40),
        6
    );
    assert_eq!(tight.files(), roomy.files());
    let events = tight.event_names();
    assert!(events.len() >= 2 && events.len().is_multiple_of(2), "{events:?}");
    assert!(events.chunks(2).all(|pair| pair == ["disk_full_waits", "disk_has_room"]));
}

/// Like `run_writer`, but the mailbox stays open.
fn run_writer_without_close(machine: &TestMachine, jobs: Vec<WalJob>, rounds: usize) -> u64 {
    let WriterFixture { jobs: queue, driver_inbox, mut writer } = writer_fixture(machine, None);
    let mut last_seq = 0;
    let mut jobs = jobs.into_iter();
    for _ in 0..rounds {
        if let Some(job) = jobs.next() {
            let _ = queue.push(job);
        }
        let _ = poll_once(writer.process_jobs());
        for input in driver_inbox.try_recv_all() {
            if let DriverInput::WalPersisted(seq) = input {
                last_seq = seq;
            }
        }
    }
    last_seq
}

#[test]
fn shutdown_does_not_wait_for_space() {
    let machine = TestMachine::new().with_free_space(500, 0);
    let WriterFixture { jobs, driver_inbox, writer } = writer_fixture(&machine, None);
    jobs.push_all(&mut append_batches(recover_test_wal(&machine), 6).1);
    jobs.close();
    assert!(poll_once(writer.run()).is_some());
    let events = driver_inbox.try_recv_all();
    assert!(
        !events
            .iter()
            .any(|i| matches!(i, DriverInput::WalPersisted(6) | DriverInput::FatalError(_)))
    );
}

#[test]
fn removals_run_first_to_free_space() {
    let machine = TestMachine::new();
    run_writer(&machine, append_batches(recover_test_wal(&machine), 6).1);
    let (mut layout, jobs) = append_batches(recover_test_wal(&machine), 2);
    let before = machine.files().len();
    let machine = machine.after_crash(false).with_free_space(0, 0);
    let position = LogPosition { index: 5, term: 1, chain_hash: 0 };
    assert!(layout.remove_covered_segments(|_| position.index).is_some());
    // The writer needs an open segment, because only earlier segments can be removed early.
    let WriterFixture { jobs: queue, driver_inbox, mut writer } = writer_fixture(&machine, None);
    writer.open_segment = Some(OpenSegment {
        number: 99,
        file: poll_once(machine.boot().disk().open("wal/other", OpenMode::Fresh)).unwrap().unwrap(),
        len: 0,
    });
    queue.push_all(&mut { jobs });
    queue.push_all(&mut layout.unsubmitted_jobs);
    let _ = poll_once(writer.process_jobs());
    let seqs = driver_inbox
        .try_recv_all()
        .into_iter()
        .filter(|i| matches!(i, DriverInput::WalPersisted(2)));
    assert_eq!(seqs.count(), 1);
    assert!(machine.files().len() <= before + 1);
}

#[test]
fn flush_syncs_current_or_all_retained_segments() {
    let machine = TestMachine::new();
    run_writer(&machine, append_batches(recover_test_wal(&machine), 6).1);
    let syncs = |retained: bool| {
        let machine = machine.after_crash(false);
        let (layout, jobs) = append_batches(recover_test_wal(&machine), 1);
        let own = *layout.segment_numbers().last().expect("a segment was started");
        let old: Vec<u64> = layout.segment_numbers().into_iter().filter(|s| *s < own).collect();
        let machine = machine.after_crash(false);
        let WriterFixture { jobs: queue, mut writer, .. } =
            writer_fixture(&machine, retained.then(|| old.clone()));
        queue.push_all(&mut { jobs });
        let _ = poll_once(writer.process_jobs());
        (machine.synced_files(), old, own)
    };
    let (synced, _, own) = syncs(false);
    assert_eq!(
        synced,
        [TEMP_SEGMENT_PATH.to_string(), wal_file(own)],
        "one fsync for the segment header and one for the batch"
    );
    let (synced, old, own) = syncs(true);
    assert!(old.len() >= 3);
    let all = old.iter().copied().chain([own]).map(wal_file);
    assert_eq!(synced[1..], all.collect::<Vec<_>>());
}

#[test]
fn fsync_failure_on_full_disk_stops_node_and_reports_nothing_more() {
    let mut failures = 0;
    for good_syncs in 0..20 {
        let machine = TestMachine::new().with_fsync_failure_after(good_syncs);
        let WriterFixture { jobs, driver_inbox, mut writer } = writer_fixture(&machine, None);
        let mut last_seq = 0;
        for job in append_batches(recover_test_wal(&machine), 6).1 {
            let _ = jobs.push(job);
            let ended = matches!(poll_once(writer.process_jobs()), Some(Err(_)));
            for input in driver_inbox.try_recv_all() {
                if let DriverInput::WalPersisted(seq) = input {
                    last_seq = seq;
                }
            }
            if ended {
                failures += 1;
                break;
            }
        }
        let found = recover_test_wal(&machine.after_crash(true));
        assert!(
            found.logs[&1].last_entry_index() >= last_seq,
            "{last_seq} batches were reported after {good_syncs} successful fsyncs"
        );
    }
    assert!(failures > 5, "{failures}");
}

const FSYNC_INTERVAL: Duration = Duration::from_millis(100);

/// Returns the writer's reports as (batch, whether it is durable).
fn take_writer_reports(inbox: &Mailbox<DriverInput>) -> Vec<(u64, bool)> {
    let report = |input| match input {
        DriverInput::WalPersisted(seq) => Some((seq, true)),
        DriverInput::WalWritten(seq) => Some((seq, false)),
        DriverInput::FatalError(error) => panic!("{error}"),
        _ => None,
    };
    inbox.try_recv_all().into_iter().filter_map(report).collect()
}

/// Returns the jobs for a new segment and `count` batches. The last batch has the fsync mode
/// `last`.
fn new_segment_jobs(machine: &TestMachine, count: u64, last: FsyncUrgency) -> Vec<WalJob> {
    let mut jobs = append_batches(recover_test_wal(machine), count).1;
    if let Some(WalJob::Append { fsync_urgency, .. }) = jobs.last_mut() {
        *fsync_urgency = last;
    }
    jobs
}

#[test]
fn entries_are_fsynced_at_multiples_of_the_interval() {
    let machine = TestMachine::new();
    let jobs = new_segment_jobs(&machine, 4, FsyncUrgency::OnSchedule);
    machine.set_now(1_000_000);
    let policy = FsyncPolicy {
        interval: FSYNC_INTERVAL,
        ack_mode: WalAckMode::AfterFsync,
        group_commit: true,
    };
    let WriterFixture { jobs: queue, driver_inbox, mut writer } =
        fixture_with_policy(&machine, policy, None);
    let mut at = Vec::new();
    for job in jobs {
        // Time advances only here and during sleeps, so each batch waits for its own interval.
        machine.set_now(machine.now().0 + if at.len() == 2 { 125_000_000 } else { 1 });
        let append = matches!(job, WalJob::Append { .. });
        let _ = queue.push(job);
        let _ = poll_once(writer.process_jobs());
        if append {
            at.push((take_writer_reports(&driver_inbox), machine.now().0 - 1_000_000));
        }
    }
    let end = |seq, cycles: u64| (vec![(seq, true)], cycles * 100_000_000);
    // A new segment was started before the third batch, and time advanced for both jobs.
    assert_eq!(at, [end(1, 1), end(2, 2), end(3, 5), end(4, 6)]);
}

#[test]
fn vote_is_fsynced_immediately() {
    for ack_mode in [WalAckMode::AfterFsync, WalAckMode::AfterWrite] {
        let machine = TestMachine::new();
        let jobs = new_segment_jobs(&machine, 2, FsyncUrgency::Now);
        let fixture = fixture_with_policy(
            &machine,
            FsyncPolicy { interval: FSYNC_INTERVAL, ack_mode, group_commit: true },
            None,
        );
        let WriterFixture { jobs: queue, driver_inbox, mut writer } = fixture;
        machine.set_now(7);
        queue.push_all(&mut { jobs });
        let _ = poll_once(writer.process_jobs());
        assert_eq!((take_writer_reports(&driver_inbox), machine.now()), (vec![(2, true)], Mono(7)));
        assert_eq!(recover_test_wal(&machine.after_crash(true)).logs[&1].last_entry_index(), 2);
    }
}

#[test]
fn background_fsync_follows_written_report() {
    let machine = TestMachine::new();
    let jobs = new_segment_jobs(&machine, 2, FsyncUrgency::OnSchedule);
    let policy = FsyncPolicy {
        interval: FSYNC_INTERVAL,
        ack_mode: WalAckMode::AfterWrite,
        group_commit: true,
    };
    let WriterFixture { jobs: queue, driver_inbox, mut writer } =
        fixture_with_policy(&machine, policy, None);
    machine.set_now(7);
    machine.freeze_clock();
    queue.push_all(&mut { jobs });
    let _ = poll_once(writer.process_jobs());
    assert_eq!(take_writer_reports(&driver_inbox), [(2, false)], "the write is reported once");
    let last =
        |power_loss| recover_test_wal(&machine.after_crash(power_loss)).logs[&1].last_entry_index();
    assert_eq!((last(false), last(true)), (2, 0));
    let _ = poll_once(writer.process_jobs());
    assert_eq!(take_writer_reports(&driver_inbox), []);
    machine.set_now(100_000_000);
    let _ = poll_once(writer.process_jobs());
    assert_eq!(take_writer_reports(&driver_inbox), [(2, true)]);
    assert_eq!((last(false), last(true)), (2, 2));
}

#[test]
fn failed_background_fsync_stops_node() {
    // The one successful fsync is for the segment header.
    let machine = TestMachine::new().with_fsync_failure_after(1);
    let jobs = new_segment_jobs(&machine, 2, FsyncUrgency::OnSchedule);
    let policy = FsyncPolicy {
        interval: FSYNC_INTERVAL,
        ack_mode: WalAckMode::AfterWrite,
        group_commit: true,
    };
    let WriterFixture { jobs: queue, driver_inbox, mut writer } =
        fixture_with_policy(&machine, policy, None);
    queue.push_all(&mut { jobs });
    assert!(matches!(poll_once(writer.process_jobs()), Some(Err(_))));
    assert_eq!(take_writer_reports(&driver_inbox), [(2, false)]);
}
