//! Tests for group commit: when a commit starts, which batches it includes, which appends are
//! rejected, and what happens to accepted ones.

use std::time::Duration;

use super::tests::{
    LogFixture, make_batch, open_empty_log, open_empty_log_with_bug, settings,
    small_segment_settings,
};
use super::*;
use test_machine::{TestMachine, poll_once};

fn small_batch() -> RecordBatch {
    make_batch(1, 100, None)
}

fn append_small_batches(fixture: &LogFixture, count: usize) {
    for _ in 0..count {
        fixture.append(0, &small_batch()).unwrap();
    }
}

/// Returns the fsync events so far, each with its end offset and batch count.
fn fsync_event_texts(fixture: &LogFixture) -> Vec<String> {
    fixture
        .machine
        .event_texts()
        .into_iter()
        .filter(|event| event.contains("durable before"))
        .collect()
}

fn format_fsync_event(end: i64, batches: u64) -> String {
    format!("t-0 durable before {end}, {}", host::human::count_with_noun(batches, "batches"))
}

#[test]
fn appends_during_an_fsync_form_the_next_commit() {
    let machine = TestMachine::new();
    let LogFixture { log, thread, mut writer, notifications, .. } =
        LogFixture::open(&machine, &BrokerSettings::default()).unwrap();
    let push = |count: usize| {
        for _ in 0..count {
            poll_once(log.append_as_leader(&thread, 0, small_batch())).unwrap().unwrap();
        }
    };
    push(1);
    machine.hold_syncs(true);
    let mut step = Box::pin(log.inner.step_commit_task(&mut writer));
    // The commit task has not run yet, so its first commit includes all three batches.
    push(2);
    assert!(poll_once(step.as_mut()).is_none());
    push(4);
    assert!(poll_once(step.as_mut()).is_none());
    assert_eq!((log.durable_end_offset(), log.end_offset()), (0, 7));
    machine.hold_syncs(false);
    poll_once(step).unwrap().unwrap().unwrap();
    assert_eq!(log.durable_end_offset(), 3);
    while log.durable_end_offset() < 7 {
        poll_once(log.inner.step_commit_task(&mut writer)).unwrap().unwrap().unwrap();
    }
    let progress = notifications.lock().clone();
    assert_eq!(progress, [LogNotification::DurableBefore(3), LogNotification::DurableBefore(7)]);
}

#[test]
fn window_mode_waits_unless_the_commit_is_full() {
    let config = settings(&[("wal_commit", "window"), ("wal_profile", "low")]);
    let (machine, mut fixture) = open_empty_log(&config);
    append_small_batches(&fixture, 3);
    fixture.commit_until_idle();
    let now = |machine: &TestMachine| machine.boot().clock().now().0;
    assert_eq!(
        (fsync_event_texts(&fixture), now(&machine)),
        (vec![format_fsync_event(3, 3)], 20_000_000)
    );
    append_small_batches(&fixture, 501);
    fixture.commit_until_idle();
    // The first 500 batches commit immediately, and the last one after its window.
    assert_eq!(
        fsync_event_texts(&fixture)[1..],
        [format_fsync_event(503, 500), format_fsync_event(504, 1)]
    );
    assert_eq!(now(&machine), 40_000_000);
}

#[test]
fn profiles_bound_the_queue_and_the_commit() {
    let of = |pairs: &[(&str, &str)]| GroupCommitLimits::from_settings(&settings(pairs));
    let high = of(&[]);
    assert_eq!(
        (high.max_queued_batches, high.max_commit_batches, high.max_commit_bytes, high.linger),
        (50_000, 10_000, 50_000_000, None)
    );
    let low = of(&[("wal_profile", "low"), ("wal_commit", "window"), ("wal_queue", "7")]);
    assert_eq!(
        (low.max_queued_batches, low.max_commit_batches, low.max_commit_bytes),
        (7, 500, 5_000_000)
    );
    assert_eq!(low.linger, Some(Duration::from_millis(20)));
    let waits = of(&[("wal_wait", "3ms"), ("wal_commit", "window")]).linger;
    assert_eq!(waits, Some(Duration::from_millis(3)));
    let machine = TestMachine::new();
    let config = settings(&[("wal_profile", "low"), ("wal_queue", "600")]);
    let mut fixture = LogFixture::open(&machine, &config).unwrap();
    append_small_batches(&fixture, 600);
    assert_eq!(fixture.append(0, &small_batch()), Err(AppendError::QueueFull));
    assert_eq!(fixture.log.queue_len_and_capacity(), (600, 600));
    fixture.commit_until_idle();
    assert_eq!(
        fsync_event_texts(&fixture),
        [format_fsync_event(500, 500), format_fsync_event(600, 100)]
    );
    append_small_batches(&fixture, 1);
    assert_eq!(machine.cpu_work_count_and_bytes("queue_drain"), (2, 600));
    assert_eq!(machine.cpu_work_count_and_bytes("queue_hold").0, 602);
}

#[test]
fn locked_queue_blocks_or_rejects_an_append() {
    for (mode, line) in [("await", 0), ("try_lock", 1)] {
        let lines = if line == 0 { "0" } else { "3" };
        let config = settings(&[("backpressure", mode), ("hot_log_lines", lines)]);
        let (machine, fixture) = open_empty_log(&config);
        let log = fixture.log.clone();
        let mut first = Box::pin(log.append_as_leader(&fixture.thread, 0, small_batch()));
        let held = poll_once(log.inner.queue_lock.lock()).unwrap();
        let result = poll_once(first.as_mut());
        match mode {
            "await" => assert_eq!(result, None),
            _ => assert_eq!(result, Some(Err(AppendError::QueueLockBusy))),
        }
        assert_eq!(log.end_offset(), 0);
        drop(held);
        if mode == "await" {
            assert_eq!(poll_once(first).unwrap().unwrap().first, 0);
        }
        append_small_batches(&fixture, 1);
        assert_eq!(
            machine.cpu_work_count_and_bytes("log_line").0,
            line,
            "one line is logged under the queue lock"
        );
    }
}

#[test]
fn full_disk_keeps_queued_batches_and_rejects_new_ones() {
    let (machine, mut fixture) = open_empty_log(&small_segment_settings());
    append_small_batches(&fixture, 2);
    fixture.commit_until_idle();
    append_small_batches(&fixture, 5);
    machine.with_free_space(10, 100);
    fixture.commit_until_idle();
    assert_eq!((fixture.log.end_offset(), fixture.log.durable_end_offset()), (7, 7));
    append_small_batches(&fixture, 1);
    let full = machine.after_crash(false);
    let mut blocked = LogFixture::open(&full, &small_segment_settings()).unwrap();
    full.with_free_space(0, 0);
    append_small_batches(&blocked, 1);
    // The commit task retries forever, so stop the disk after five operations.
    full.with_disk_hang_after(5);
    blocked.commit_until_idle();
    assert_eq!(blocked.append(0, &small_batch()), Err(AppendError::DiskFull));
    assert_eq!((blocked.log.end_offset(), blocked.log.durable_end_offset()), (8, 7));
    // A closed log does not wait for space. The queued batch was never reported durable.
    machine.with_free_space(0, 0);
    fixture.log.inner.lock_state().closed = true;
    fixture.commit_until_idle();
    assert_eq!((fixture.log.end_offset(), fixture.log.durable_end_offset()), (8, 7));
    assert_eq!(
        LogFixture::open(&machine.after_crash(true), &small_segment_settings())
            .unwrap()
            .log
            .end_offset(),
        7
    );
}

#[test]
fn segment_roll_is_retried_if_the_disk_is_full() {
    let config = small_segment_settings();
    let plain = TestMachine::new();
    let mut fixture = LogFixture::open(&plain, &config).unwrap();
    append_small_batches(&fixture, 90);
    fixture.commit_until_idle();
    let expected = plain.files().len();
    assert!(expected > 6, "{expected} files");
    for free_space in 0..60 {
        let (machine, mut fixture) = open_empty_log(&config);
        machine.with_free_space(free_space, 97);
        append_small_batches(&fixture, 90);
        fixture.commit_until_idle();
        assert_eq!(fixture.log.durable_end_offset(), 90);
        let again = LogFixture::open(&machine.after_crash(true), &config).unwrap();
        assert_eq!(again.read_all(1).unwrap().len(), 90);
    }
}

#[test]
fn failed_fsync_fails_the_log_and_stops_progress() {
    let config = small_segment_settings();
    let mut failed = 0;
    for good in 0..30 {
        let (machine, mut fixture) = open_empty_log(&config);
        machine.with_fsync_failure_after(good);
        let log = fixture.log.clone();
        let mut waits = Box::pin(log.wait_durable(40));
        assert!(poll_once(waits.as_mut()).is_none());
        for _ in 0..40 {
            if fixture.append(0, &small_batch()).is_err() {
                break;
            }
            fixture.commit_until_idle();
        }
        let progress = fixture.notifications.lock().clone();
        if let Some(LogNotification::Failed(_)) = progress.last() {
            failed += 1;
            assert!(matches!(fixture.append(0, &small_batch()), Err(AppendError::LogStopped(_))));
            assert!(poll_once(waits).unwrap().is_err());
            assert!(fixture.truncate(0).unwrap().is_err());
            assert!(fixture.replicate(Vec::new()).is_err());
        }
        let end = LogFixture::open(&machine.after_crash(true), &config).unwrap().log.end_offset();
        assert!(
            end >= fixture.reported_durable_offset(),
            "{} records were reported durable, but {end} were recovered",
            fixture.reported_durable_offset()
        );
    }
    assert!(failed > 20, "{failed}");
}

#[test]
fn durability_waiters_complete_on_commit_or_truncation() {
    let (_, mut fixture) = open_empty_log(&small_segment_settings());
    append_small_batches(&fixture, 4);
    let log = fixture.log.clone();
    let mut waits: Vec<_> = [2, 4, 9].map(|end| Box::pin(log.wait_durable(end))).into();
    assert!(waits.iter_mut().all(|wait| poll_once(wait.as_mut()).is_none()));
    fixture.commit_until_idle();
    assert!(poll_once(waits.remove(0)).unwrap().is_ok());
    assert!(poll_once(waits.remove(0)).unwrap().is_ok());
    assert!(poll_once(waits[0].as_mut()).is_none());
    assert_eq!(fixture.truncate(3).unwrap().unwrap(), 3);
    let gone = poll_once(waits.remove(0)).unwrap().unwrap_err();
    assert_eq!(gone.kind(), io::ErrorKind::NotFound);
    assert!(poll_once(log.wait_durable(3)).unwrap().is_ok());
    poll_once(log.close());
    fixture.commit_until_idle();
    assert_eq!(
        poll_once(log.wait_durable(9)).unwrap().unwrap_err().kind(),
        io::ErrorKind::BrokenPipe
    );
}

#[test]
fn cache_keeps_unwritten_batches_and_evicts_written_ones() {
    let (_, mut fixture) = open_empty_log(&BrokerSettings::default());
    let large = make_batch(1, 900_000, None);
    for _ in 0..12 {
        fixture.append(0, &large).unwrap();
    }
    assert_eq!(fixture.log.inner.lock_state().first_cached_offset(), 0, "no batch is written yet");
    fixture.commit_until_idle();
    let from = fixture.log.inner.lock_state().first_cached_offset();
    assert_eq!(from, 3, "nine batches fit in the 8 MiB cache");
    for offset in 0..12 {
        let got = fixture.read(offset, 1_900_000).unwrap();
        assert_eq!((got[0].first_offset(), got.len() as i64), (offset, (12 - offset).min(2)));
    }
    let before = poll_once(fixture.log.read(0, 2, u64::MAX)).unwrap().unwrap();
    assert_eq!(before.last().unwrap().last_offset(), 1);
    assert_eq!(poll_once(fixture.log.read(5, 5, 1)).unwrap().unwrap(), []);
    assert_eq!(poll_once(fixture.log.read(50, 90, 1)).unwrap().unwrap(), []);
}

#[test]
fn acked_at_write_bug_reports_unsynced_data_as_durable() {
    let (machine, mut fixture) = open_empty_log_with_bug("acked_at_write");
    append_small_batches(&fixture, 1);
    machine.hold_syncs(true);
    let mut waits = Box::pin(fixture.log.inner.step_commit_task(&mut fixture.writer));
    // The first fsync is for the segment header.
    assert!(poll_once(waits.as_mut()).is_none());
    machine.hold_syncs(false);
    poll_once(waits).unwrap().unwrap().unwrap();
    append_small_batches(&fixture, 1);
    machine.hold_syncs(true);
    let mut waits = Box::pin(fixture.log.inner.step_commit_task(&mut fixture.writer));
    assert!(poll_once(waits.as_mut()).is_none());
    assert_eq!(
        *fixture.notifications.lock(),
        [LogNotification::DurableBefore(1), LogNotification::DurableBefore(2)]
    );
    assert_eq!(
        LogFixture::open(&machine.after_crash(true), &BrokerSettings::default())
            .unwrap()
            .log
            .end_offset(),
        1
    );
}
