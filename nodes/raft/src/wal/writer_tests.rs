//! Tests that reported batches survive a crash at any point, how the writer handles a full disk,
//! and which files it fsyncs.

use super::*;
use crate::log::LogPosition;
use crate::wal::codec::Owner;
use crate::wal::layout::{Layout, SyncMode};
use crate::wal::recover::{Recovered, recover};
use host::backend::Backend as _;
use raft::eraftpb::{ConfState, Entry, HardState};
use test_machine::{TestMachine, poll_once};

const OWNER: Owner = Owner { cluster: 77, member: 1 };

fn recovered(machine: &TestMachine) -> Recovered {
    let disk = machine.host().disk();
    let fresh = ConfState::default();
    poll_once(recover(&disk, 1000, &[1], &fresh, (9, OWNER), Plants::default()))
        .expect("completes without blocking")
        .expect("readable")
}

fn entry(index: u64) -> Entry {
    Entry { index, term: 1, data: vec![7; 300].into(), ..Entry::default() }
}

/// Appends `count` entries to the recovered log, one per batch, and returns the layout and the
/// jobs.
fn batches(recovered: Recovered, count: u64) -> (Layout, Vec<Job>) {
    let Recovered { mut layout, mut logs, .. } = recovered;
    let log = logs.get_mut(&1).expect("the group");
    for index in log.last() + 1..=log.last() + count {
        let entry = entry(index);
        let entry =
            Entry { context: crate::chain::prefix_crc(&[], crc32fast::hash(&entry.data)), ..entry };
        let chain = log.append(entry);
        let place = layout.entry(1, &log.slot(index).expect("appended").entry, chain);
        layout.hard(1, &HardState { term: 1, commit: index - 1, ..HardState::default() });
        layout.close_batch(SyncMode::Cycle);
        log.set_wal_location(index, place);
    }
    let jobs = std::mem::take(&mut layout.jobs);
    (layout, jobs)
}

struct Fixture {
    jobs: Mailbox<Job>,
    inbox: Mailbox<Input>,
    writer: Writer,
}

fn fixture(machine: &TestMachine, retained: Option<Vec<u64>>) -> Fixture {
    fixture_with_policy(
        machine,
        SyncPolicy { interval: Duration::ZERO, acks: AckMode::Synced, group_commit: true },
        retained,
    )
}

fn fixture_with_policy(
    machine: &TestMachine,
    policy: SyncPolicy,
    retained: Option<Vec<u64>>,
) -> Fixture {
    let jobs = Mailbox::new();
    let inbox = Mailbox::new();
    let host = machine.host();
    let thread = host.thread("wal");
    let writer = Writer::new(&host, &thread, (policy, Duration::MAX), retained, &jobs, &inbox);
    Fixture { jobs, inbox, writer }
}

/// Runs the writer on `jobs` and returns the last batch reported as durable.
fn write(machine: &TestMachine, jobs: Vec<Job>) -> u64 {
    let Fixture { jobs: queue, inbox, writer } = fixture(machine, None);
    queue.push_all(&mut { jobs });
    queue.close();
    let _ = poll_once(writer.run());
    let last_seq = |input| match input {
        Input::Persisted(seq) => seq,
        Input::Failed(error) => panic!("{error}"),
        _ => 0,
    };
    inbox.take_now().into_iter().map(last_seq).max().unwrap_or(0)
}

#[test]
fn reported_batches_survive_power_loss_at_any_point() {
    let machine = TestMachine::new();
    write(&machine, batches(recovered(&machine), 3).1);
    let mut reported = 0;
    for budget in 0.. {
        // Submit one batch at a time, so that each is reported separately.
        let stopped = machine.after(false).with_budget(budget);
        let (_, jobs) = batches(recovered(&machine), 5);
        let Fixture { jobs: queue, inbox, mut writer } = fixture(&stopped, None);
        let mut last_seq = 0;
        let mut finished = true;
        for job in jobs {
            let append = matches!(job, Job::Append { .. });
            let _ = queue.push(job);
            if !append {
                continue;
            }
            let _ = poll_once(writer.serve());
            let seqs = inbox.take_now().into_iter().filter_map(|input| match input {
                Input::Persisted(seq) => Some(seq),
                _ => None,
            });
            let Some(seq) = seqs.max() else {
                finished = false;
                break;
            };
            last_seq = seq;
        }
        let last = |power_loss| recovered(&stopped.after(power_loss)).logs[&1].last();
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
    write(&roomy, batches(recovered(&roomy), 6).1);
    let tight = TestMachine::new().with_room(500, 200);
    assert_eq!(write_open(&tight, batches(recovered(&tight), 6).1, 40), 6);
    assert_eq!(tight.files(), roomy.files());
    let events = tight.event_names();
    assert!(events.len() >= 2 && events.len().is_multiple_of(2), "{events:?}");
    assert!(events.chunks(2).all(|pair| pair == ["disk_full_waits", "disk_has_room"]));
}

/// Like `write`, but the mailbox stays open.
fn write_open(machine: &TestMachine, jobs: Vec<Job>, rounds: usize) -> u64 {
    let Fixture { jobs: queue, inbox, mut writer } = fixture(machine, None);
    let mut last_seq = 0;
    let mut jobs = jobs.into_iter();
    for _ in 0..rounds {
        if let Some(job) = jobs.next() {
            let _ = queue.push(job);
        }
        let _ = poll_once(writer.serve());
        for input in inbox.take_now() {
            if let Input::Persisted(seq) = input {
                last_seq = seq;
            }
        }
    }
    last_seq
}

#[test]
fn shutdown_does_not_wait_for_space() {
    let machine = TestMachine::new().with_room(500, 0);
    let Fixture { jobs, inbox, writer } = fixture(&machine, None);
    jobs.push_all(&mut batches(recovered(&machine), 6).1);
    jobs.close();
    assert!(poll_once(writer.run()).is_some());
    let events = inbox.take_now();
    assert!(!events.iter().any(|i| matches!(i, Input::Persisted(6) | Input::Failed(_))));
}

#[test]
fn removals_run_first_to_free_space() {
    let machine = TestMachine::new();
    write(&machine, batches(recovered(&machine), 6).1);
    let (mut layout, jobs) = batches(recovered(&machine), 2);
    let before = machine.files().len();
    let machine = machine.after(false).with_room(0, 0);
    let mark = LogPosition { index: 5, term: 1, chain: 0 };
    assert!(layout.compact(|_| mark.index).is_some());
    // The writer needs an open segment, because only earlier segments can be removed early.
    let Fixture { jobs: queue, inbox, mut writer } = fixture(&machine, None);
    writer.open = Some(OpenSegment {
        segment: 99,
        file: poll_once(machine.host().disk().open("wal/other", OpenMode::Fresh)).unwrap().unwrap(),
        len: 0,
    });
    queue.push_all(&mut { jobs });
    queue.push_all(&mut layout.jobs);
    let _ = poll_once(writer.serve());
    let seqs = inbox.take_now().into_iter().filter(|i| matches!(i, Input::Persisted(2)));
    assert_eq!(seqs.count(), 1);
    assert!(machine.files().len() <= before + 1);
}

#[test]
fn flush_syncs_current_or_all_retained_segments() {
    let machine = TestMachine::new();
    write(&machine, batches(recovered(&machine), 6).1);
    let syncs = |retained: bool| {
        let machine = machine.after(false);
        let (layout, jobs) = batches(recovered(&machine), 1);
        let own = *layout.segments().last().expect("a segment was started");
        let old: Vec<u64> = layout.segments().into_iter().filter(|s| *s < own).collect();
        let machine = machine.after(false);
        let Fixture { jobs: queue, mut writer, .. } =
            fixture(&machine, retained.then(|| old.clone()));
        queue.push_all(&mut { jobs });
        let _ = poll_once(writer.serve());
        (machine.synced(), old, own)
    };
    let (synced, _, own) = syncs(false);
    assert_eq!(
        synced,
        [NEW_SEGMENT_PATH.to_string(), wal_file(own)],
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
        let machine = TestMachine::new().with_good_syncs(good_syncs);
        let Fixture { jobs, inbox, mut writer } = fixture(&machine, None);
        let mut last_seq = 0;
        for job in batches(recovered(&machine), 6).1 {
            let _ = jobs.push(job);
            let ended = matches!(poll_once(writer.serve()), Some(Err(_)));
            for input in inbox.take_now() {
                if let Input::Persisted(seq) = input {
                    last_seq = seq;
                }
            }
            if ended {
                failures += 1;
                break;
            }
        }
        let found = recovered(&machine.after(true));
        assert!(
            found.logs[&1].last() >= last_seq,
            "{last_seq} batches were reported after {good_syncs} successful fsyncs"
        );
    }
    assert!(failures > 5, "{failures}");
}

const SYNC_INTERVAL: Duration = Duration::from_millis(100);

/// Returns the writer's reports as (batch, whether it is durable).
fn reports(inbox: &Mailbox<Input>) -> Vec<(u64, bool)> {
    let report = |input| match input {
        Input::Persisted(seq) => Some((seq, true)),
        Input::Written(seq) => Some((seq, false)),
        Input::Failed(error) => panic!("{error}"),
        _ => None,
    };
    inbox.take_now().into_iter().filter_map(report).collect()
}

/// Returns the jobs for a new segment and `count` batches. The last batch has the fsync mode
/// `last`.
fn segment_jobs(machine: &TestMachine, count: u64, last: SyncMode) -> Vec<Job> {
    let mut jobs = batches(recovered(machine), count).1;
    if let Some(Job::Append { sync, .. }) = jobs.last_mut() {
        *sync = last;
    }
    jobs
}

#[test]
fn entries_are_fsynced_at_multiples_of_the_interval() {
    let machine = TestMachine::new();
    let jobs = segment_jobs(&machine, 4, SyncMode::Cycle);
    machine.set_now(1_000_000);
    let policy = SyncPolicy { interval: SYNC_INTERVAL, acks: AckMode::Synced, group_commit: true };
    let Fixture { jobs: queue, inbox, mut writer } = fixture_with_policy(&machine, policy, None);
    let mut at = Vec::new();
    for job in jobs {
        // Time advances only here and during sleeps, so each batch waits for its own interval.
        machine.set_now(machine.now().0 + if at.len() == 2 { 125_000_000 } else { 1 });
        let append = matches!(job, Job::Append { .. });
        let _ = queue.push(job);
        let _ = poll_once(writer.serve());
        if append {
            at.push((reports(&inbox), machine.now().0 - 1_000_000));
        }
    }
    let end = |seq, cycles: u64| (vec![(seq, true)], cycles * 100_000_000);
    // A new segment was started before the third batch, and time advanced for both jobs.
    assert_eq!(at, [end(1, 1), end(2, 2), end(3, 5), end(4, 6)]);
}

#[test]
fn vote_is_fsynced_immediately() {
    for acks in [AckMode::Synced, AckMode::Written] {
        let machine = TestMachine::new();
        let jobs = segment_jobs(&machine, 2, SyncMode::Now);
        let bench = fixture_with_policy(
            &machine,
            SyncPolicy { interval: SYNC_INTERVAL, acks, group_commit: true },
            None,
        );
        let Fixture { jobs: queue, inbox, mut writer } = bench;
        machine.set_now(7);
        queue.push_all(&mut { jobs });
        let _ = poll_once(writer.serve());
        assert_eq!((reports(&inbox), machine.now()), (vec![(2, true)], Mono(7)));
        assert_eq!(recovered(&machine.after(true)).logs[&1].last(), 2);
    }
}

#[test]
fn background_fsync_follows_written_report() {
    let machine = TestMachine::new();
    let jobs = segment_jobs(&machine, 2, SyncMode::Cycle);
    let policy = SyncPolicy { interval: SYNC_INTERVAL, acks: AckMode::Written, group_commit: true };
    let Fixture { jobs: queue, inbox, mut writer } = fixture_with_policy(&machine, policy, None);
    machine.set_now(7);
    machine.freeze_clock();
    queue.push_all(&mut { jobs });
    let _ = poll_once(writer.serve());
    assert_eq!(reports(&inbox), [(2, false)], "the write is reported once");
    let last = |power_loss| recovered(&machine.after(power_loss)).logs[&1].last();
    assert_eq!((last(false), last(true)), (2, 0));
    let _ = poll_once(writer.serve());
    assert_eq!(reports(&inbox), []);
    machine.set_now(100_000_000);
    let _ = poll_once(writer.serve());
    assert_eq!(reports(&inbox), [(2, true)]);
    assert_eq!((last(false), last(true)), (2, 2));
}

#[test]
fn failed_background_fsync_stops_node() {
    // The one successful fsync is for the segment header.
    let machine = TestMachine::new().with_good_syncs(1);
    let jobs = segment_jobs(&machine, 2, SyncMode::Cycle);
    let policy = SyncPolicy { interval: SYNC_INTERVAL, acks: AckMode::Written, group_commit: true };
    let Fixture { jobs: queue, inbox, mut writer } = fixture_with_policy(&machine, policy, None);
    queue.push_all(&mut { jobs });
    assert!(matches!(poll_once(writer.serve()), Some(Err(_))));
    assert_eq!(reports(&inbox), [(2, false)]);
}
