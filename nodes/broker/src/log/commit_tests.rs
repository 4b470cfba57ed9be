//! Tests for group commit: when a commit starts, which batches it includes, which appends are
//! rejected, and what happens to accepted ones.

use std::time::Duration;

use super::tests::{Bench, batch, fresh, planted, settings, small};
use super::*;
use test_machine::{TestMachine, at_once};

fn one() -> Batch {
    batch(1, 100, None)
}

fn append(bench: &Bench, count: usize) {
    for _ in 0..count {
        bench.append(0, &one()).unwrap();
    }
}

/// Returns the fsync events so far, each with its end offset and batch count.
fn synced(bench: &Bench) -> Vec<String> {
    bench.machine.said().into_iter().filter(|said| said.contains("durable")).collect()
}

fn sync(end: i64, batches: u64) -> String {
    format!("t-0 durable before {end}, {batches} batches")
}

#[test]
fn appends_during_an_fsync_form_the_next_commit() {
    let machine = TestMachine::new();
    let Bench { log, thread, mut writer, told, .. } =
        Bench::open(&machine, &Own::default()).unwrap();
    let push = |count: usize| {
        for _ in 0..count {
            at_once(log.append(&thread, 0, one())).unwrap().unwrap();
        }
    };
    push(1);
    machine.hold_syncs(true);
    let mut turn = Box::pin(log.inner.turn(&mut writer));
    // The commit task has not run yet, so its first commit includes all three batches.
    push(2);
    assert!(at_once(turn.as_mut()).is_none());
    push(4);
    assert!(at_once(turn.as_mut()).is_none());
    assert_eq!((log.durable(), log.end()), (0, 7));
    machine.hold_syncs(false);
    at_once(turn).unwrap().unwrap().unwrap();
    assert_eq!(log.durable(), 3);
    while log.durable() < 7 {
        at_once(log.inner.turn(&mut writer)).unwrap().unwrap().unwrap();
    }
    let told = told.lock().clone();
    assert_eq!(told, [Progress::Durable(3), Progress::Durable(7)]);
}

#[test]
fn window_mode_waits_unless_the_commit_is_full() {
    let own = settings(&[("wal_commit", "window"), ("wal_profile", "low")]);
    let (machine, mut bench) = fresh(&own);
    append(&bench, 3);
    bench.commit();
    let now = |machine: &TestMachine| machine.host().clock().now().0;
    assert_eq!((synced(&bench), now(&machine)), (vec![sync(3, 3)], 20_000_000));
    append(&bench, 501);
    bench.commit();
    // The first 500 batches commit immediately, and the last one after its window.
    assert_eq!(synced(&bench)[1..], [sync(503, 500), sync(504, 1)]);
    assert_eq!(now(&machine), 40_000_000);
}

#[test]
fn profiles_bound_the_queue_and_the_commit() {
    let of = |pairs: &[(&str, &str)]| Profile::of(&settings(pairs));
    let high = of(&[]);
    assert_eq!((high.queue, high.batch, high.bytes, high.wait), (50_000, 10_000, 50_000_000, None));
    let low = of(&[("wal_profile", "low"), ("wal_commit", "window"), ("wal_queue", "7")]);
    assert_eq!((low.queue, low.batch, low.bytes), (7, 500, 5_000_000));
    assert_eq!(low.wait, Some(Duration::from_millis(20)));
    let waits = of(&[("wal_wait", "3ms"), ("wal_commit", "window")]).wait;
    assert_eq!(waits, Some(Duration::from_millis(3)));
    let machine = TestMachine::new();
    let own = settings(&[("wal_profile", "low"), ("wal_queue", "600")]);
    let mut bench = Bench::open(&machine, &own).unwrap();
    append(&bench, 600);
    assert_eq!(bench.append(0, &one()), Err(Refusal::QueueFull));
    assert_eq!(bench.log.queue_fill(), (600, 600));
    bench.commit();
    assert_eq!(synced(&bench), [sync(500, 500), sync(600, 100)]);
    append(&bench, 1);
    assert_eq!(machine.work("queue_drain"), (2, 600));
    assert_eq!(machine.work("queue_hold").0, 602);
}

#[test]
fn locked_queue_blocks_or_rejects_an_append() {
    for (how, line) in [("await", 0), ("try_lock", 1)] {
        let lines = if line == 0 { "0" } else { "3" };
        let own = settings(&[("backpressure", how), ("hot_log_lines", lines)]);
        let (machine, bench) = fresh(&own);
        let log = bench.log.clone();
        let mut first = Box::pin(log.append(&bench.thread, 0, one()));
        let held = at_once(log.inner.queue.lock()).unwrap();
        let met = at_once(first.as_mut());
        match how {
            "await" => assert_eq!(met, None),
            _ => assert_eq!(met, Some(Err(Refusal::QueueBusy))),
        }
        assert_eq!(log.end(), 0);
        drop(held);
        if how == "await" {
            assert_eq!(at_once(first).unwrap().unwrap().first, 0);
        }
        append(&bench, 1);
        assert_eq!(machine.work("log_line").0, line, "one line is logged under the queue lock");
    }
}

#[test]
fn full_disk_keeps_queued_batches_and_rejects_new_ones() {
    let (machine, mut bench) = fresh(&small());
    append(&bench, 2);
    bench.commit();
    append(&bench, 5);
    machine.with_room(10, 100);
    bench.commit();
    assert_eq!((bench.log.end(), bench.log.durable()), (7, 7));
    append(&bench, 1);
    let full = machine.after(false);
    let mut waits = Bench::open(&full, &small()).unwrap();
    full.with_room(0, 0);
    append(&waits, 1);
    // The commit task retries forever, so stop the disk after five operations.
    full.with_budget(5);
    waits.commit();
    assert_eq!(waits.append(0, &one()), Err(Refusal::NoRoom));
    assert_eq!((waits.log.end(), waits.log.durable()), (8, 7));
    // A closed log does not wait for space. The queued batch was never reported durable.
    machine.with_room(0, 0);
    bench.log.inner.state().closed = true;
    bench.commit();
    assert_eq!((bench.log.end(), bench.log.durable()), (8, 7));
    assert_eq!(Bench::open(&machine.after(true), &small()).unwrap().log.end(), 7);
}

#[test]
fn segment_roll_is_retried_if_the_disk_is_full() {
    let own = small();
    let plain = TestMachine::new();
    let mut bench = Bench::open(&plain, &own).unwrap();
    append(&bench, 90);
    bench.commit();
    let wanted = plain.files().len();
    assert!(wanted > 6, "{wanted} files");
    for room in 0..60 {
        let (machine, mut bench) = fresh(&own);
        machine.with_room(room, 97);
        append(&bench, 90);
        bench.commit();
        assert_eq!(bench.log.durable(), 90);
        let again = Bench::open(&machine.after(true), &own).unwrap();
        assert_eq!(again.all(1).unwrap().len(), 90);
    }
}

#[test]
fn failed_fsync_fails_the_log_and_stops_progress() {
    let own = small();
    let mut failed = 0;
    for good in 0..30 {
        let (machine, mut bench) = fresh(&own);
        machine.with_good_syncs(good);
        let log = bench.log.clone();
        let mut waits = Box::pin(log.durable_to(40));
        assert!(at_once(waits.as_mut()).is_none());
        for _ in 0..40 {
            if bench.append(0, &one()).is_err() {
                break;
            }
            bench.commit();
        }
        let told = bench.told.lock().clone();
        if let Some(Progress::Failed(_)) = told.last() {
            failed += 1;
            assert!(matches!(bench.append(0, &one()), Err(Refusal::Failed(_))));
            assert!(at_once(waits).unwrap().is_err());
            assert!(bench.truncate(0).unwrap().is_err());
            assert!(bench.copy(Vec::new()).is_err());
        }
        let end = Bench::open(&machine.after(true), &own).unwrap().log.end();
        assert!(
            end >= bench.told(),
            "{} records were reported durable, but {end} were recovered",
            bench.told()
        );
    }
    assert!(failed > 20, "{failed}");
}

#[test]
fn durability_waiters_complete_on_commit_or_truncation() {
    let (_, mut bench) = fresh(&small());
    append(&bench, 4);
    let log = bench.log.clone();
    let mut waits: Vec<_> = [2, 4, 9].map(|end| Box::pin(log.durable_to(end))).into();
    assert!(waits.iter_mut().all(|wait| at_once(wait.as_mut()).is_none()));
    bench.commit();
    assert!(at_once(waits.remove(0)).unwrap().is_ok());
    assert!(at_once(waits.remove(0)).unwrap().is_ok());
    assert!(at_once(waits[0].as_mut()).is_none());
    assert_eq!(bench.truncate(3).unwrap().unwrap(), 3);
    let gone = at_once(waits.remove(0)).unwrap().unwrap_err();
    assert_eq!(gone.kind(), io::ErrorKind::NotFound);
    assert!(at_once(log.durable_to(3)).unwrap().is_ok());
    at_once(log.close());
    bench.commit();
    assert_eq!(at_once(log.durable_to(9)).unwrap().unwrap_err().kind(), io::ErrorKind::BrokenPipe);
}

#[test]
fn cache_keeps_unwritten_batches_and_evicts_written_ones() {
    let (_, mut bench) = fresh(&Own::default());
    let large = batch(1, 900_000, None);
    for _ in 0..12 {
        bench.append(0, &large).unwrap();
    }
    assert_eq!(bench.log.inner.state().recent_from(), 0, "no batch is written yet");
    bench.commit();
    let from = bench.log.inner.state().recent_from();
    assert_eq!(from, 3, "nine batches fit in the 8 MiB cache");
    for offset in 0..12 {
        let got = bench.read(offset, 1_900_000).unwrap();
        assert_eq!((got[0].first(), got.len() as i64), (offset, (12 - offset).min(2)));
    }
    let before = at_once(bench.log.read(0, 2, u64::MAX)).unwrap().unwrap();
    assert_eq!(before.last().unwrap().last(), 1);
    assert_eq!(at_once(bench.log.read(5, 5, 1)).unwrap().unwrap(), []);
    assert_eq!(at_once(bench.log.read(50, 90, 1)).unwrap().unwrap(), []);
}

#[test]
fn acked_at_write_bug_reports_unsynced_data_as_durable() {
    let (machine, mut bench) = planted("acked_at_write");
    append(&bench, 1);
    machine.hold_syncs(true);
    let mut waits = Box::pin(bench.log.inner.turn(&mut bench.writer));
    // The first fsync is for the segment header.
    assert!(at_once(waits.as_mut()).is_none());
    machine.hold_syncs(false);
    at_once(waits).unwrap().unwrap().unwrap();
    append(&bench, 1);
    machine.hold_syncs(true);
    let mut waits = Box::pin(bench.log.inner.turn(&mut bench.writer));
    assert!(at_once(waits.as_mut()).is_none());
    assert_eq!(*bench.told.lock(), [Progress::Durable(1), Progress::Durable(2)]);
    assert_eq!(Bench::open(&machine.after(true), &Own::default()).unwrap().log.end(), 1);
}
