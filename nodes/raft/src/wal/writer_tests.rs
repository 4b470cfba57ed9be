//! Tests that reported batches survive a crash at any point, how the writer handles a full disk,
//! and which files it fsyncs.

use super::*;
use crate::log::Mark;
use crate::wal::codec::Owner;
use crate::wal::layout::{Layout, Sync};
use crate::wal::recover::{Recovered, recover};
use host::backend::Backend as _;
use raft::eraftpb::{ConfState, Entry, HardState};
use test_machine::{TestMachine, at_once};

const OWNER: Owner = Owner { cluster: 77, member: 1 };

fn recovered(machine: &TestMachine) -> Recovered {
    let disk = machine.host().disk();
    let fresh = ConfState::default();
    at_once(recover(&disk, 1000, &[1], &fresh, (9, OWNER), Plants::default()))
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
            Entry { context: crate::chain::seal(&[], crc32fast::hash(&entry.data)), ..entry };
        let chain = log.append(entry);
        let place = layout.entry(1, &log.slot(index).expect("appended").entry, chain);
        layout.hard(1, &HardState { term: 1, commit: index - 1, ..HardState::default() });
        layout.close_batch(Sync::Cycle);
        log.set_place(index, place);
    }
    let jobs = std::mem::take(&mut layout.jobs);
    (layout, jobs)
}

struct Bench {
    jobs: Mailbox<Job>,
    inbox: Mailbox<Input>,
    writer: Writer,
}

fn bench(machine: &TestMachine, kept: Option<Vec<u64>>) -> Bench {
    cycled(machine, Cycle { interval: Duration::ZERO, acks: Acks::Synced, shared: true }, kept)
}

fn cycled(machine: &TestMachine, cycle: Cycle, kept: Option<Vec<u64>>) -> Bench {
    let jobs = Mailbox::new();
    let inbox = Mailbox::new();
    let host = machine.host();
    let thread = host.thread("wal");
    let writer = Writer::new(&host, &thread, (cycle, Duration::MAX), kept, &jobs, &inbox);
    Bench { jobs, inbox, writer }
}

/// Runs the writer on `jobs` and returns the last batch reported as durable.
fn write(machine: &TestMachine, jobs: Vec<Job>) -> u64 {
    let Bench { jobs: queue, inbox, writer } = bench(machine, None);
    queue.push_all(&mut { jobs });
    queue.close();
    let _ = at_once(writer.run());
    let through = |input| match input {
        Input::Persisted(seq) => seq,
        Input::Failed(error) => panic!("{error}"),
        _ => 0,
    };
    inbox.take_now().into_iter().map(through).max().unwrap_or(0)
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
        let Bench { jobs: queue, inbox, mut writer } = bench(&stopped, None);
        let mut through = 0;
        let mut finished = true;
        for job in jobs {
            let append = matches!(job, Job::Append { .. });
            let _ = queue.push(job);
            if !append {
                continue;
            }
            let _ = at_once(writer.serve());
            let seqs = inbox.take_now().into_iter().filter_map(|input| match input {
                Input::Persisted(seq) => Some(seq),
                _ => None,
            });
            let Some(seq) = seqs.max() else {
                finished = false;
                break;
            };
            through = seq;
        }
        let last = |power_loss| recovered(&stopped.after(power_loss)).logs[&1].last();
        assert!(last(true) >= 3 + through, "after {budget} operations");
        assert!(last(false) >= last(true));
        reported = reported.max(through);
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
    let said = tight.words();
    assert!(said.len() >= 2 && said.len().is_multiple_of(2), "{said:?}");
    assert!(said.chunks(2).all(|pair| pair == ["disk_full_waits", "disk_has_room"]));
}

/// Like `write`, but the mailbox stays open.
fn write_open(machine: &TestMachine, jobs: Vec<Job>, rounds: usize) -> u64 {
    let Bench { jobs: queue, inbox, mut writer } = bench(machine, None);
    let mut through = 0;
    let mut jobs = jobs.into_iter();
    for _ in 0..rounds {
        if let Some(job) = jobs.next() {
            let _ = queue.push(job);
        }
        let _ = at_once(writer.serve());
        for input in inbox.take_now() {
            if let Input::Persisted(seq) = input {
                through = seq;
            }
        }
    }
    through
}

#[test]
fn shutdown_does_not_wait_for_space() {
    let machine = TestMachine::new().with_room(500, 0);
    let Bench { jobs, inbox, writer } = bench(&machine, None);
    jobs.push_all(&mut batches(recovered(&machine), 6).1);
    jobs.close();
    assert!(at_once(writer.run()).is_some());
    let said = inbox.take_now();
    assert!(!said.iter().any(|i| matches!(i, Input::Persisted(6) | Input::Failed(_))));
}

#[test]
fn removals_run_first_to_free_space() {
    let machine = TestMachine::new();
    write(&machine, batches(recovered(&machine), 6).1);
    let (mut layout, jobs) = batches(recovered(&machine), 2);
    let before = machine.files().len();
    let machine = machine.after(false).with_room(0, 0);
    let mark = Mark { index: 5, term: 1, chain: 0 };
    assert!(layout.compact(|_| mark.index).is_some());
    // The writer needs an open segment, because only earlier segments can be removed early.
    let Bench { jobs: queue, inbox, mut writer } = bench(&machine, None);
    writer.open = Some(Open {
        segment: 99,
        file: at_once(machine.host().disk().open("wal/other", OpenMode::Fresh)).unwrap().unwrap(),
        len: 0,
    });
    queue.push_all(&mut { jobs });
    queue.push_all(&mut layout.jobs);
    let _ = at_once(writer.serve());
    let seqs = inbox.take_now().into_iter().filter(|i| matches!(i, Input::Persisted(2)));
    assert_eq!(seqs.count(), 1);
    assert!(machine.files().len() <= before + 1);
}

#[test]
fn flush_syncs_current_or_all_retained_segments() {
    let machine = TestMachine::new();
    write(&machine, batches(recovered(&machine), 6).1);
    let syncs = |kept: bool| {
        let machine = machine.after(false);
        let (layout, jobs) = batches(recovered(&machine), 1);
        let own = *layout.segments().last().expect("a segment was started");
        let old: Vec<u64> = layout.segments().into_iter().filter(|s| *s < own).collect();
        let machine = machine.after(false);
        let Bench { jobs: queue, mut writer, .. } = bench(&machine, kept.then(|| old.clone()));
        queue.push_all(&mut { jobs });
        let _ = at_once(writer.serve());
        (machine.synced(), old, own)
    };
    let (synced, _, own) = syncs(false);
    assert_eq!(
        synced,
        [BEGUN.to_string(), wal_file(own)],
        "one fsync for the segment header and one for the batch"
    );
    let (synced, old, own) = syncs(true);
    assert!(old.len() >= 3);
    let all = old.iter().copied().chain([own]).map(wal_file);
    assert_eq!(synced[1..], all.collect::<Vec<_>>());
}

#[test]
fn fsync_failure_on_full_disk_stops_node_and_reports_nothing_more() {
    let mut refused = 0;
    for good in 0..20 {
        let machine = TestMachine::new().with_good_syncs(good);
        let Bench { jobs, inbox, mut writer } = bench(&machine, None);
        let mut through = 0;
        for job in batches(recovered(&machine), 6).1 {
            let _ = jobs.push(job);
            let ended = matches!(at_once(writer.serve()), Some(Err(_)));
            for input in inbox.take_now() {
                if let Input::Persisted(seq) = input {
                    through = seq;
                }
            }
            if ended {
                refused += 1;
                break;
            }
        }
        let found = recovered(&machine.after(true));
        assert!(
            found.logs[&1].last() >= through,
            "{through} batches were reported after {good} successful fsyncs"
        );
    }
    assert!(refused > 5, "{refused}");
}

const CYCLE: Duration = Duration::from_millis(100);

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
fn begun(machine: &TestMachine, count: u64, last: Sync) -> Vec<Job> {
    let mut jobs = batches(recovered(machine), count).1;
    if let Some(Job::Append { sync, .. }) = jobs.last_mut() {
        *sync = last;
    }
    jobs
}

#[test]
fn entries_are_fsynced_at_multiples_of_the_interval() {
    let machine = TestMachine::new();
    let jobs = begun(&machine, 4, Sync::Cycle);
    machine.set_now(1_000_000);
    let cycle = Cycle { interval: CYCLE, acks: Acks::Synced, shared: true };
    let Bench { jobs: queue, inbox, mut writer } = cycled(&machine, cycle, None);
    let mut at = Vec::new();
    for job in jobs {
        // Time advances only here and during sleeps, so each batch waits for its own interval.
        machine.set_now(machine.now().0 + if at.len() == 2 { 125_000_000 } else { 1 });
        let append = matches!(job, Job::Append { .. });
        let _ = queue.push(job);
        let _ = at_once(writer.serve());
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
    for acks in [Acks::Synced, Acks::Written] {
        let machine = TestMachine::new();
        let jobs = begun(&machine, 2, Sync::Now);
        let bench = cycled(&machine, Cycle { interval: CYCLE, acks, shared: true }, None);
        let Bench { jobs: queue, inbox, mut writer } = bench;
        machine.set_now(7);
        queue.push_all(&mut { jobs });
        let _ = at_once(writer.serve());
        assert_eq!((reports(&inbox), machine.now()), (vec![(2, true)], Mono(7)));
        assert_eq!(recovered(&machine.after(true)).logs[&1].last(), 2);
    }
}

#[test]
fn background_fsync_follows_written_report() {
    let machine = TestMachine::new();
    let jobs = begun(&machine, 2, Sync::Cycle);
    let cycle = Cycle { interval: CYCLE, acks: Acks::Written, shared: true };
    let Bench { jobs: queue, inbox, mut writer } = cycled(&machine, cycle, None);
    machine.set_now(7);
    machine.stand_still();
    queue.push_all(&mut { jobs });
    let _ = at_once(writer.serve());
    assert_eq!(reports(&inbox), [(2, false)], "the write is reported once");
    let last = |power_loss| recovered(&machine.after(power_loss)).logs[&1].last();
    assert_eq!((last(false), last(true)), (2, 0));
    let _ = at_once(writer.serve());
    assert_eq!(reports(&inbox), []);
    machine.set_now(100_000_000);
    let _ = at_once(writer.serve());
    assert_eq!(reports(&inbox), [(2, true)]);
    assert_eq!((last(false), last(true)), (2, 2));
}

#[test]
fn failed_background_fsync_stops_node() {
    // The one successful fsync is for the segment header.
    let machine = TestMachine::new().with_good_syncs(1);
    let jobs = begun(&machine, 2, Sync::Cycle);
    let cycle = Cycle { interval: CYCLE, acks: Acks::Written, shared: true };
    let Bench { jobs: queue, inbox, mut writer } = cycled(&machine, cycle, None);
    queue.push_all(&mut { jobs });
    assert!(matches!(at_once(writer.serve()), Some(Err(_))));
    assert_eq!(reports(&inbox), [(2, false)]);
}
