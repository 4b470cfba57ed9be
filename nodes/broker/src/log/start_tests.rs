//! Model-based tests of deletion at the start of a log. After any sequence of deletions,
//! truncations, resets, crashes and restarts, deleted records stay deleted and all later records
//! are present. Leader epochs and producer state match those of a log that deleted nothing.

use host::OpenMode;
use proptest::prelude::*;

use super::epochs::LeaderEpochCache;
use super::producers::ProducerTable;
use super::segment::segment_path;
use super::start::start_file_path;
use super::tests::{
    LogFixture, make_batch, open_empty_log, open_empty_log_with_bug, small_segment_settings,
    test_partition_id,
};
use super::*;
use test_machine::{PowerLoss, TestMachine, poll_once};

#[derive(Clone, Debug)]
enum LogStartTestStep {
    /// Appends a batch: record count, bytes per record, leader epoch increment and producer id.
    Append(usize, usize, i32, Option<i64>),
    RunCommitTask,
    /// Deletes this many thousandths of the durable records.
    DeletePrefix(i64),
    /// Truncates the log to this many thousandths of its length.
    Truncate(i64),
    /// Resets the log to start this many offsets after its end, as if the leader's log started
    /// there.
    Reset(i64),
    /// Crashes the process or cuts the power after this many disk operations of the inner step.
    Crash(u64, Box<LogStartTestStep>, Option<PowerLoss>),
}

fn arbitrary_step() -> impl Strategy<Value = LogStartTestStep> {
    let loss = (any::<u64>(), any::<u64>(), any::<bool>());
    let loss = loss.prop_map(|(names, bytes, garbage)| PowerLoss { names, bytes, garbage });
    let epoch_step = prop_oneof![5 => Just(0), 1 => 1..3];
    let one = prop_oneof![
        12 => (1usize..4, 0usize..900, epoch_step, prop::option::of(1i64..4))
            .prop_map(|(n, b, e, p)| LogStartTestStep::Append(n, b, e, p)),
        6 => Just(LogStartTestStep::RunCommitTask),
        4 => (0i64..1001).prop_map(LogStartTestStep::DeletePrefix),
        1 => (0i64..1001).prop_map(LogStartTestStep::Truncate),
        1 => (0i64..50).prop_map(LogStartTestStep::Reset),
    ]
    .boxed();
    let stop = (0u64..30, one.clone(), prop::option::of(loss));
    prop_oneof![
        9 => one,
        2 => stop.prop_map(|(n, of, loss)| LogStartTestStep::Crash(n, Box::new(of), loss)),
    ]
}

/// The expected state of the log.
#[derive(Clone)]
struct LogStartModel {
    start_offset: i64,
    /// The offset of the last reset.
    last_reset_offset: i64,
    /// All batches since the last reset, including deleted ones.
    batches: Vec<RecordBatch>,
}

impl LogStartModel {
    fn end_offset(&self) -> i64 {
        self.batches.last().map_or(self.last_reset_offset, |batch| batch.last_offset() + 1)
    }

    fn producers(&self) -> ProducerTable {
        let mut producers = ProducerTable::new(3, InjectedBugs::default());
        producers.may_be_incomplete = self.last_reset_offset > 0;
        self.batches.iter().for_each(|batch| producers.track_appended_batch(batch));
        producers
    }

    /// Returns a leader epoch and a batch that continues the producer's sequence in the log.
    fn next_batch(&self, of: (usize, usize, i32, Option<i64>)) -> (i32, RecordBatch) {
        let (count, bytes, epoch_step, producer) = of;
        let epoch = self.batches.last().map_or(0, |batch| batch.header().leader_epoch) + epoch_step;
        let producers = self.producers();
        let admits = |id, number| {
            producers.check_sequence(make_batch(count, 0, Some((id, 0, number))).header())
        };
        let last = |id| {
            let mut headers = self.batches.iter().rev().map(RecordBatch::header);
            headers
                .find(|header| header.producer_id == id)
                .map_or(0, |h| h.base_sequence + h.record_count)
        };
        let number = |id| if admits(id, last(id)).is_ok() { last(id) } else { 0 };
        (epoch, make_batch(count, bytes, producer.map(|id| (id, 0, number(id)))))
    }

    /// Returns the expected state after `step`.
    fn after_step(&self, step: &LogStartTestStep, log: &PartitionLog) -> LogStartModel {
        let mut after = self.clone();
        let end = self.end_offset();
        match step {
            LogStartTestStep::Append(count, bytes, epoch_step, producer) => {
                let (epoch, batch) = self.next_batch((*count, *bytes, *epoch_step, *producer));
                after.batches.push(batch.with_offset_and_epoch(end, epoch));
            }
            LogStartTestStep::DeletePrefix(thousandths) => {
                let before = self.last_reset_offset
                    + (log.durable_end_offset() - self.last_reset_offset) * thousandths / 1000;
                after.start_offset = self.start_offset.max(before);
            }
            LogStartTestStep::Truncate(thousandths) => {
                // A truncation never goes below the first segment's base offset.
                let end = log.first_segment_base()
                    + (end - log.first_segment_base()) * thousandths / 1000;
                after.batches.retain(|batch| batch.last_offset() < end);
                after.start_offset = self.start_offset.min(after.end_offset());
            }
            LogStartTestStep::Reset(ahead) => {
                let last_reset_offset = end + ahead;
                after = LogStartModel {
                    start_offset: last_reset_offset,
                    last_reset_offset,
                    batches: Vec::new(),
                };
            }
            LogStartTestStep::RunCommitTask | LogStartTestStep::Crash(..) => {}
        }
        after
    }
}

fn assert_matches_model(fixture: &LogFixture, model: &LogStartModel) {
    let log = &fixture.log;
    assert_eq!((log.start_offset(), log.end_offset()), (model.start_offset, model.end_offset()));
    assert!((model.last_reset_offset..=model.start_offset).contains(&log.first_segment_base()));
    let left: Vec<_> = model
        .batches
        .iter()
        .filter(|b| b.last_offset() >= log.first_segment_base())
        .cloned()
        .collect();
    for max in [1, 1000, u64::MAX] {
        let mut found = Vec::new();
        let mut from = log.first_segment_base();
        while from < log.end_offset() {
            found.extend(fixture.read(from, max).expect("the log is readable"));
            from = found.last().map_or(from, |batch: &RecordBatch| batch.last_offset() + 1);
        }
        assert_eq!(found, left);
    }
    if log.first_segment_base() > 0 {
        assert_eq!(
            fixture.read(log.first_segment_base() - 1, 1).unwrap_err().kind(),
            ErrorKind::NotFound
        );
    }
    let mut epochs = LeaderEpochCache::default();
    for batch in &model.batches {
        assert!(epochs.assign(batch.header().leader_epoch, batch.first_offset()));
    }
    epochs.truncate_from_start(log.first_segment_base());
    let state = log.inner.lock_state();
    assert_eq!(state.epochs, epochs);
    assert_eq!(state.producers, model.producers());

    let files = fixture.machine.files();
    assert!(
        state
            .segments
            .iter()
            .all(|s| files.contains_key(&segment_path(&test_partition_id(), s.base_offset)))
    );
    assert_eq!(files.keys().filter(|name| name.ends_with(".log")).count(), state.segments.len());
}

/// Applies `step` to the log. Returns `None` if the host stopped before it finished.
fn apply_step(
    fixture: &mut LogFixture,
    before: &LogStartModel,
    after: &LogStartModel,
    step: &LogStartTestStep,
) -> Option<()> {
    match step {
        LogStartTestStep::Append(..) => {
            let batch = after.batches.last().expect("the model has the appended batch");
            let appended = fixture.append(batch.header().leader_epoch, batch).unwrap();
            assert_eq!((appended.first, appended.is_duplicate), (batch.first_offset(), false));
        }
        LogStartTestStep::RunCommitTask => {
            fixture.commit_until_idle();
            (fixture.log.durable_end_offset() == fixture.log.end_offset()).then_some(())?;
        }
        LogStartTestStep::DeletePrefix(_) => {
            poll_once(fixture.log.inner.advance_start_offset(after.start_offset))?.unwrap();
            // The segment that contains the log start offset is kept, as is the active segment.
            let bases: Vec<i64> =
                fixture.log.inner.lock_state().segments.iter().map(|s| s.base_offset).collect();
            let holds = bases.iter().filter(|base| **base <= after.start_offset).count();
            assert!(holds <= 1, "segments {bases:?}, log start offset {}", after.start_offset);
        }
        // A stopped commit task never responds.
        LogStartTestStep::Truncate(_) => {
            assert_eq!(fixture.truncate(after.end_offset())?.ok()?, after.end_offset())
        }
        LogStartTestStep::Reset(_) => {
            let log = fixture.log.clone();
            let mut work = Box::pin(log.reset_to(after.last_reset_offset));
            assert!(poll_once(work.as_mut()).is_none(), "the reset waits for the commit task");
            fixture.commit_until_idle();
            poll_once(work)?.ok()?;
        }
        LogStartTestStep::Crash(..) => unreachable!("run_steps unwraps crash steps"),
    }
    assert!(
        before.start_offset <= after.start_offset || matches!(step, LogStartTestStep::Truncate(_))
    );
    Some(())
}

/// Checks that recovery found the state before or after the interrupted step, and returns the
/// matching model.
fn check_recovered(
    fixture: &LogFixture,
    (before, after): (&LogStartModel, &LogStartModel),
    durable: i64,
    done: bool,
) -> LogStartModel {
    let start = fixture.log.start_offset();
    let end = fixture.log.end_offset();
    if after.last_reset_offset != before.last_reset_offset {
        let state = fixture.log.inner.lock_state();
        if (state.first_segment_base, end, &state.producers)
            == (after.last_reset_offset, after.last_reset_offset, &after.producers())
        {
            return after.clone();
        }
        assert!(!done);
    } else {
        assert!(end >= durable.min(after.end_offset()), "{end} of {durable}");
    }
    let cut = after.last_reset_offset != before.last_reset_offset
        || after.batches.len() < before.batches.len();
    let longer = if cut { before } else { after };
    let mut model = LogStartModel { start_offset: start, ..longer.clone() };
    model.batches.retain(|batch| batch.last_offset() < end);
    assert_eq!(model.end_offset().max(fixture.log.first_segment_base()), end);
    let deleted = after.start_offset.min(end);
    assert!(start == deleted || (!done && start == before.start_offset.min(end)), "{start}");
    model
}

fn run_steps(steps: &[LogStartTestStep]) {
    let config = small_segment_settings();
    let (mut machine, mut fixture) = open_empty_log(&config);
    let mut model = LogStartModel { start_offset: 0, last_reset_offset: 0, batches: Vec::new() };
    for step in steps {
        let (one, stop) = match step {
            LogStartTestStep::Crash(budget, one, loss) => (&**one, Some((*budget, *loss))),
            one => (one, None),
        };
        let after = model.after_step(one, &fixture.log);
        let Some((budget, loss)) = stop else {
            apply_step(&mut fixture, &model, &after, one).expect("the host is running");
            model = after;
            continue;
        };
        machine.with_disk_hang_after(budget);
        let durable = fixture.log.durable_end_offset();
        let done = apply_step(&mut fixture, &model, &after, one).is_some();
        machine = machine.after_loss(loss);
        fixture = LogFixture::open(&machine, &config).unwrap();
        model = check_recovered(&fixture, (&model, &after), durable, done);
        assert_matches_model(&fixture, &model);
    }
    fixture.commit_until_idle();
    assert_matches_model(&fixture, &model);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(400))]

    #[test]
    fn deletion_removes_only_the_log_prefix(steps in prop::collection::vec(arbitrary_step(), 1..50)) {
        run_steps(&steps);
    }
}

/// The process crashes during a reset, and its successor finds an empty log. Then the power fails.
#[test]
fn log_recovered_as_empty_stays_empty_after_power_loss() {
    for (ahead, budget, names) in [0, 5].into_iter().flat_map(|ahead| {
        (0..10).flat_map(move |budget| (0..10).map(move |names| (ahead, budget, names)))
    }) {
        let (machine, mut fixture) = log_with_batches(1);
        machine.with_disk_hang_after(budget);
        let log = fixture.log.clone();
        let mut work = Box::pin(log.reset_to(2 + ahead));
        assert!(poll_once(work.as_mut()).is_none());
        fixture.commit_until_idle();
        let found =
            LogFixture::open(&machine.after_crash(false), &small_segment_settings()).unwrap();
        let loss = PowerLoss { names, bytes: 0, garbage: false };
        let again =
            LogFixture::open(&found.machine.after_loss(Some(loss)), &small_segment_settings())
                .unwrap();
        let span = |fixture: &LogFixture| fixture.log.start_offset()..fixture.log.end_offset();
        assert_eq!(span(&again), span(&found), "after {budget} operations, {loss:?}");
    }
}

/// Builds a log of `batches` two-record batches, with a few per segment.
fn log_with_batches(batches: i32) -> (TestMachine, LogFixture) {
    let (machine, mut fixture) = open_empty_log(&small_segment_settings());
    for i in 0..batches {
        fixture.append(i / 8, &make_batch(2, 600, Some((7, 0, 2 * i)))).unwrap();
        fixture.commit_until_idle();
    }
    (machine, fixture)
}

fn delete_records_before(fixture: &LogFixture, before: i64) {
    poll_once(fixture.log.inner.advance_start_offset(before)).unwrap().unwrap();
}

#[test]
fn deleting_closed_segments_keeps_their_producer_state() {
    let (machine, mut fixture) = log_with_batches(20);
    let (closed, bytes) = fixture.log.closed_segments();
    assert!(closed.len() > 3 && closed.iter().map(|s| s.file_len).sum::<u64>() < bytes);
    delete_records_before(&fixture, closed[2].base_offset);
    assert_eq!(
        (fixture.log.start_offset(), fixture.log.first_segment_base()),
        (closed[2].base_offset, closed[2].base_offset)
    );
    assert_eq!(fixture.log.closed_segments().0, closed[2..]);
    delete_records_before(&fixture, 40);
    assert_eq!((fixture.log.start_offset(), fixture.log.end_offset()), (40, 40));
    assert_eq!(fixture.log.closed_segments().0, [], "only the active segment remains");
    assert!(machine.event_texts().contains(&"t-0 now starts at offset 40".to_string()));
    // All of a producer's batches may be in deleted segments.
    fixture.append(3, &make_batch(2, 4000, None)).unwrap();
    fixture.commit_until_idle();
    delete_records_before(&fixture, 42);
    let again = LogFixture::open(&machine.after_crash(true), &small_segment_settings()).unwrap();
    assert_eq!(
        again.machine.event_texts()[0],
        "opens t-0 with offsets 42..42, 1 batch read, 0 bytes dropped"
    );
    let next = again.append(3, &make_batch(2, 10, Some((7, 0, 40)))).unwrap();
    assert_eq!((next.first, next.is_duplicate), (42, false));
    let repeated = again.append(3, &make_batch(2, 600, Some((7, 0, 38)))).unwrap();
    assert_eq!((repeated.first, repeated.is_duplicate), (38, true));
}

#[test]
fn reset_log_reports_earlier_producers_as_unknown() {
    let (machine, mut fixture) = log_with_batches(3);
    let log = fixture.log.clone();
    assert!(poll_once(log.reset_to(5)).unwrap().is_err(), "a record would be lost");
    let mut work = Box::pin(log.reset_to(100));
    assert!(poll_once(work.as_mut()).is_none());
    fixture.commit_until_idle();
    poll_once(work).unwrap().unwrap();
    assert!(!fixture.log.has_epoch_before_base());
    for fixture in
        [fixture, LogFixture::open(&machine.after_crash(true), &small_segment_settings()).unwrap()]
    {
        assert_eq!(
            (
                fixture.log.start_offset(),
                fixture.log.end_offset(),
                fixture.log.durable_end_offset()
            ),
            (100, 100, 100)
        );
        let unknown = fixture.append(3, &make_batch(1, 10, Some((7, 0, 6))));
        assert_eq!(unknown, Err(AppendError::UnknownProducer));
    }
}

#[test]
fn deletion_succeeds_on_a_full_disk() {
    let (machine, fixture) = log_with_batches(20);
    machine.with_free_space(0, 0);
    delete_records_before(&fixture, 25);
    machine.with_free_space(u64::MAX, 0);
    let again = LogFixture::open(&machine.after_crash(true), &small_segment_settings()).unwrap();
    assert_eq!((again.log.start_offset(), again.log.end_offset()), (25, 40));
}

#[test]
fn corrupt_or_missing_start_file_is_detected() {
    let (machine, fixture) = log_with_batches(20);
    delete_records_before(&fixture, 25);
    let name = start_file_path(&test_partition_id());
    let whole = machine.files()[&name].clone();
    for at in 0..whole.len() {
        let mut bytes = whole.clone();
        bytes[at] ^= 1 << (at % 8);
        let corrupted = machine.after_crash(false);
        corrupted.create_durable_file(&name, &bytes);
        let why =
            LogFixture::open(&corrupted, &small_segment_settings()).err().expect("recovery fails");
        assert_eq!(why.kind(), ErrorKind::InvalidData, "byte {at}: {why}");
    }
    let without = machine.after_crash(false);
    poll_once(without.boot().disk().remove(&name)).unwrap().unwrap();
    let why = LogFixture::open(&without, &small_segment_settings())
        .err()
        .expect("recovery fails")
        .to_string();
    assert!(why.contains("it should begin at 0"), "{why}");
}

#[test]
fn deleted_comes_back_bug_restores_deleted_records() {
    for (bug, start) in [("", 1), ("deleted_comes_back", 0)] {
        let (machine, mut fixture) = open_empty_log_with_bug(bug);
        fixture.append(0, &make_batch(2, 10, None)).unwrap();
        fixture.commit_until_idle();
        delete_records_before(&fixture, 1);
        let again = LogFixture::open(
            &machine.after_crash(false).with_injected_bug(bug),
            &small_segment_settings(),
        )
        .unwrap();
        assert_eq!(again.log.start_offset(), start, "{bug}");
    }
}

#[test]
fn open_segment_stays_readable_after_deletion() {
    let (machine, fixture) = log_with_batches(20);
    let disk = machine.boot().disk();
    let file = poll_once(disk.open(&segment_path(&test_partition_id(), 0), OpenMode::Existing))
        .unwrap()
        .unwrap();
    let before = poll_once(file.read_at(0, 1000)).unwrap().unwrap().to_bytes();
    delete_records_before(&fixture, 25);
    assert!(!machine.files().contains_key(&segment_path(&test_partition_id(), 0)));
    assert_eq!(poll_once(file.read_at(0, 1000)).unwrap().unwrap().to_bytes(), before);
}

#[test]
fn active_segment_is_deleted_while_a_batch_waits_for_space() {
    let (machine, mut fixture) = log_with_batches(1);
    fixture.append(0, &make_batch(2, 600, Some((7, 0, 2)))).unwrap();
    machine.with_free_space(300, 0);
    let inner = fixture.log.inner.clone();
    poll_once(inner.step_commit_task(&mut fixture.writer));
    assert!(fixture.log.is_disk_full());
    assert_eq!(fixture.notifications.lock().last(), Some(&crate::log::LogNotification::DiskFull));
    let waited = poll_once(fixture.log.wait_durable(4)).unwrap();
    assert_eq!(waited.unwrap_err().kind(), std::io::ErrorKind::StorageFull);

    let mut rolled = Box::pin(inner.request_roll_before(2));
    assert!(poll_once(rolled.as_mut()).is_none());
    poll_once(inner.step_commit_task(&mut fixture.writer));
    poll_once(rolled).unwrap();
    machine.with_free_space(u64::MAX, 0);
    delete_records_before(&fixture, 2);
    assert!(fixture.log.size_bytes() < 100, "only an empty segment is left");
    let empty = LogFixture::open(&machine.after_crash(true), &small_segment_settings()).unwrap();
    assert_eq!((empty.log.start_offset(), empty.log.end_offset()), (2, 2));
    // The producer state is that of the deleted records, without the queued batch.
    let retried = empty.append(0, &make_batch(2, 600, Some((7, 0, 2)))).unwrap();
    assert_eq!((retried.first, retried.is_duplicate), (2, false));

    fixture.commit_until_idle();
    assert!(!fixture.log.is_disk_full());
    let again = LogFixture::open(&machine.after_crash(true), &small_segment_settings()).unwrap();
    assert_eq!((again.log.start_offset(), again.log.end_offset()), (2, 4));
}
