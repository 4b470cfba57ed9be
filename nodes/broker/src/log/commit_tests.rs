//! Tests for group commit: when a commit starts, which batches it includes, which appends are
//! rejected, and what happens to accepted ones.

use std::time::Duration;

use super::tests::{Fixture, batch, fresh, fresh_with_bug, settings, small_segments};
use super::*;
use test_machine::{TestMachine, poll_once};

fn small_batch() -> Batch {
    batch(1, 100, None)
}

fn append(fixture: &Fixture, count: usize) {
    for _ in 0..count {
        fixture.append(0, &small_batch()).unwrap();
    }
}

/// Returns the fsync events so far, each with its end offset and batch count.
fn sync_events(fixture: &Fixture) -> Vec<String> {
    fixture.machine.event_texts().into_iter().filter(|event| event.contains("durable")).collect()
}

fn sync_event(end: i64, batches: u64) -> String {
    format!("t-0 durable before {end}, {batches} batches")
}

#[test]
fn appends_during_an_fsync_form_the_next_commit() {
    let machine = TestMachine::new();
    let Fixture { log, thread, mut writer, progress, .. } =
        Fixture::open(&machine, &Own::default()).unwrap();
    let push = |count: usize| {
        for _ in 0..count {
            poll_once(log.append(&thread, 0, small_batch())).unwrap().unwrap();
        }
    };
    push(1);
    machine.hold_syncs(true);
    let mut step = Box::pin(log.inner.step(&mut writer));
    // The commit task has not run yet, so its first commit includes all three batches.
    push(2);
    assert!(poll_once(step.as_mut()).is_none());
    push(4);
    assert!(poll_once(step.as_mut()).is_none());
    assert_eq!((log.durable(), log.end()), (0, 7));
    machine.hold_syncs(false);
    poll_once(step).unwrap().unwrap().unwrap();
    assert_eq!(log.durable(), 3);
    while log.durable() < 7 {
        poll_once(log.inner.step(&mut writer)).unwrap().unwrap().unwrap();
    }
    let progress = progress.lock().clone();
    assert_eq!(progress, [Progress::Durable(3), Progress::Durable(7)]);
}

#[test]
fn window_mode_waits_unless_the_commit_is_full() {
    let config = settings(&[("wal_commit", "window"), ("wal_profile", "low")]);
    let (machine, mut fixture) = fresh(&config);
    append(&fixture, 3);
    fixture.commit();
    let now = |machine: &TestMachine| machine.host().clock().now().0;
    assert_eq!((sync_events(&fixture), now(&machine)), (vec![sync_event(3, 3)], 20_000_000));
    append(&fixture, 501);
    fixture.commit();
    // The first 500 batches commit immediately, and the last one after its window.
    assert_eq!(sync_events(&fixture)[1..], [sync_event(503, 500), sync_event(504, 1)]);
    assert_eq!(now(&machine), 40_000_000);
}

#[test]
fn profiles_bound_the_queue_and_the_commit() {
    let of = |pairs: &[(&str, &str)]| CommitProfile::of(&settings(pairs));
    let high = of(&[]);
    assert_eq!(
        (high.max_queued, high.max_batches, high.max_bytes, high.linger),
        (50_000, 10_000, 50_000_000, None)
    );
    let low = of(&[("wal_profile", "low"), ("wal_commit", "window"), ("wal_queue", "7")]);
    assert_eq!((low.max_queued, low.max_batches, low.max_bytes), (7, 500, 5_000_000));
    assert_eq!(low.linger, Some(Duration::from_millis(20)));
    let waits = of(&[("wal_wait", "3ms"), ("wal_commit", "window")]).linger;
    assert_eq!(waits, Some(Duration::from_millis(3)));
    let machine = TestMachine::new();
    let config = settings(&[("wal_profile", "low"), ("wal_queue", "600")]);
    let mut fixture = Fixture::open(&machine, &config).unwrap();
    append(&fixture, 600);
    assert_eq!(fixture.append(0, &small_batch()), Err(AppendError::QueueFull));
    assert_eq!(fixture.log.queue_fill(), (600, 600));
    fixture.commit();
    assert_eq!(sync_events(&fixture), [sync_event(500, 500), sync_event(600, 100)]);
    append(&fixture, 1);
    assert_eq!(machine.work("queue_drain"), (2, 600));
    assert_eq!(machine.work("queue_hold").0, 602);
}

#[test]
fn locked_queue_blocks_or_rejects_an_append() {
    for (mode, line) in [("await", 0), ("try_lock", 1)] {
        let lines = if line == 0 { "0" } else { "3" };
        let config = settings(&[("backpressure", mode), ("hot_log_lines", lines)]);
        let (machine, fixture) = fresh(&config);
        let log = fixture.log.clone();
        let mut first = Box::pin(log.append(&fixture.thread, 0, small_batch()));
        let held = poll_once(log.inner.queue.lock()).unwrap();
        let result = poll_once(first.as_mut());
        match mode {
            "await" => assert_eq!(result, None),
            _ => assert_eq!(result, Some(Err(AppendError::QueueBusy))),
        }
        assert_eq!(log.end(), 0);
        drop(held);
        if mode == "await" {
            assert_eq!(poll_once(first).unwrap().unwrap().first, 0);
        }
        append(&fixture, 1);
        assert_eq!(machine.work("log_line").0, line, "one line is logged under the queue lock");
    }
}

#[test]
fn full_disk_keeps_queued_batches_and_rejects_new_ones() {
    let (machine, mut fixture) = fresh(&small_segments());
    append(&fixture, 2);
    fixture.commit();
    append(&fixture, 5);
    machine.with_room(10, 100);
    fixture.commit();
    assert_eq!((fixture.log.end(), fixture.log.durable()), (7, 7));
    append(&fixture, 1);
    let full = machine.after(false);
    let mut blocked = Fixture::open(&full, &small_segments()).unwrap();
    full.with_room(0, 0);
    append(&blocked, 1);
    // The commit task retries forever, so stop the disk after five operations.
    full.with_budget(5);
    blocked.commit();
    assert_eq!(blocked.append(0, &small_batch()), Err(AppendError::DiskFull));
    assert_eq!((blocked.log.end(), blocked.log.durable()), (8, 7));
    // A closed log does not wait for space. The queued batch was never reported durable.
    machine.with_room(0, 0);
    fixture.log.inner.state().closed = true;
    fixture.commit();
    assert_eq!((fixture.log.end(), fixture.log.durable()), (8, 7));
    assert_eq!(Fixture::open(&machine.after(true), &small_segments()).unwrap().log.end(), 7);
}

#[test]
fn segment_roll_is_retried_if_the_disk_is_full() {
    let config = small_segments();
    let plain = TestMachine::new();
    let mut fixture = Fixture::open(&plain, &config).unwrap();
    append(&fixture, 90);
    fixture.commit();
    let expected = plain.files().len();
    assert!(expected > 6, "{expected} files");
    for room in 0..60 {
        let (machine, mut fixture) = fresh(&config);
        machine.with_room(room, 97);
        append(&fixture, 90);
        fixture.commit();
        assert_eq!(fixture.log.durable(), 90);
        let again = Fixture::open(&machine.after(true), &config).unwrap();
        assert_eq!(again.all(1).unwrap().len(), 90);
    }
}

#[test]
fn failed_fsync_fails_the_log_and_stops_progress() {
    let config = small_segments();
    let mut failed = 0;
    for good in 0..30 {
        let (machine, mut fixture) = fresh(&config);
        machine.with_good_syncs(good);
        let log = fixture.log.clone();
        let mut waits = Box::pin(log.wait_durable(40));
        assert!(poll_once(waits.as_mut()).is_none());
        for _ in 0..40 {
            if fixture.append(0, &small_batch()).is_err() {
                break;
            }
            fixture.commit();
        }
        let progress = fixture.progress.lock().clone();
        if let Some(Progress::Failed(_)) = progress.last() {
            failed += 1;
            assert!(matches!(fixture.append(0, &small_batch()), Err(AppendError::Failed(_))));
            assert!(poll_once(waits).unwrap().is_err());
            assert!(fixture.truncate(0).unwrap().is_err());
            assert!(fixture.replicate(Vec::new()).is_err());
        }
        let end = Fixture::open(&machine.after(true), &config).unwrap().log.end();
        assert!(
            end >= fixture.reported_durable(),
            "{} records were reported durable, but {end} were recovered",
            fixture.reported_durable()
        );
    }
    assert!(failed > 20, "{failed}");
}

#[test]
fn durability_waiters_complete_on_commit_or_truncation() {
    let (_, mut fixture) = fresh(&small_segments());
    append(&fixture, 4);
    let log = fixture.log.clone();
    let mut waits: Vec<_> = [2, 4, 9].map(|end| Box::pin(log.wait_durable(end))).into();
    assert!(waits.iter_mut().all(|wait| poll_once(wait.as_mut()).is_none()));
    fixture.commit();
    assert!(poll_once(waits.remove(0)).unwrap().is_ok());
    assert!(poll_once(waits.remove(0)).unwrap().is_ok());
    assert!(poll_once(waits[0].as_mut()).is_none());
    assert_eq!(fixture.truncate(3).unwrap().unwrap(), 3);
    let gone = poll_once(waits.remove(0)).unwrap().unwrap_err();
    assert_eq!(gone.kind(), io::ErrorKind::NotFound);
    assert!(poll_once(log.wait_durable(3)).unwrap().is_ok());
    poll_once(log.close());
    fixture.commit();
    assert_eq!(
        poll_once(log.wait_durable(9)).unwrap().unwrap_err().kind(),
        io::ErrorKind::BrokenPipe
    );
}

#[test]
fn cache_keeps_unwritten_batches_and_evicts_written_ones() {
    let (_, mut fixture) = fresh(&Own::default());
    let large = batch(1, 900_000, None);
    for _ in 0..12 {
        fixture.append(0, &large).unwrap();
    }
    assert_eq!(fixture.log.inner.state().recent_from(), 0, "no batch is written yet");
    fixture.commit();
    let from = fixture.log.inner.state().recent_from();
    assert_eq!(from, 3, "nine batches fit in the 8 MiB cache");
    for offset in 0..12 {
        let got = fixture.read(offset, 1_900_000).unwrap();
        assert_eq!((got[0].first(), got.len() as i64), (offset, (12 - offset).min(2)));
    }
    let before = poll_once(fixture.log.read(0, 2, u64::MAX)).unwrap().unwrap();
    assert_eq!(before.last().unwrap().last(), 1);
    assert_eq!(poll_once(fixture.log.read(5, 5, 1)).unwrap().unwrap(), []);
    assert_eq!(poll_once(fixture.log.read(50, 90, 1)).unwrap().unwrap(), []);
}

#[test]
fn acked_at_write_bug_reports_unsynced_data_as_durable() {
    let (machine, mut fixture) = fresh_with_bug("acked_at_write");
    append(&fixture, 1);
    machine.hold_syncs(true);
    let mut waits = Box::pin(fixture.log.inner.step(&mut fixture.writer));
    // The first fsync is for the segment header.
    assert!(poll_once(waits.as_mut()).is_none());
    machine.hold_syncs(false);
    poll_once(waits).unwrap().unwrap().unwrap();
    append(&fixture, 1);
    machine.hold_syncs(true);
    let mut waits = Box::pin(fixture.log.inner.step(&mut fixture.writer));
    assert!(poll_once(waits.as_mut()).is_none());
    assert_eq!(*fixture.progress.lock(), [Progress::Durable(1), Progress::Durable(2)]);
    assert_eq!(Fixture::open(&machine.after(true), &Own::default()).unwrap().log.end(), 1);
}
