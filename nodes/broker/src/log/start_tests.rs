//! Model-based tests of deletion at the start of a log. After any sequence of deletions,
//! truncations, resets, crashes and restarts, deleted records stay deleted and all later records
//! are present. Leader epochs and producer state match those of a log that deleted nothing.

use host::OpenMode;
use proptest::prelude::*;

use super::epochs::Epochs;
use super::producers::Producers;
use super::segment::log_file;
use super::start::start_file;
use super::tests::{Fixture, batch, fresh, fresh_with_bug, place, small_segments};
use super::*;
use test_machine::{Loss, TestMachine, poll_once};

#[derive(Clone, Debug)]
enum Step {
    /// Appends a batch: record count, bytes per record, leader epoch increment and producer id.
    Append(usize, usize, i32, Option<i64>),
    Commit,
    /// Deletes this many thousandths of the durable records.
    Delete(i64),
    /// Truncates the log to this many thousandths of its length.
    Truncate(i64),
    /// Resets the log to start this many offsets after its end, as if the leader's log started
    /// there.
    Reset(i64),
    /// Crashes the process or cuts the power after this many disk operations of the inner step.
    Crash(u64, Box<Step>, Option<Loss>),
}

fn step() -> impl Strategy<Value = Step> {
    let loss = (any::<u64>(), any::<u64>(), any::<bool>());
    let loss = loss.prop_map(|(names, bytes, garbage)| Loss { names, bytes, garbage });
    let epoch_step = prop_oneof![5 => Just(0), 1 => 1..3];
    let one = prop_oneof![
        12 => (1usize..4, 0usize..900, epoch_step, prop::option::of(1i64..4))
            .prop_map(|(n, b, e, p)| Step::Append(n, b, e, p)),
        6 => Just(Step::Commit),
        4 => (0i64..1001).prop_map(Step::Delete),
        1 => (0i64..1001).prop_map(Step::Truncate),
        1 => (0i64..50).prop_map(Step::Reset),
    ]
    .boxed();
    let stop = (0u64..30, one.clone(), prop::option::of(loss));
    prop_oneof![
        9 => one,
        2 => stop.prop_map(|(n, of, loss)| Step::Crash(n, Box::new(of), loss)),
    ]
}

/// The expected state of the log.
#[derive(Clone)]
struct Model {
    start: i64,
    /// The offset of the last reset.
    base: i64,
    /// All batches since the last reset, including deleted ones.
    batches: Vec<Batch>,
}

impl Model {
    fn end(&self) -> i64 {
        self.batches.last().map_or(self.base, |batch| batch.last() + 1)
    }

    fn producers(&self) -> Producers {
        let mut producers = Producers::new(3, Plants::default());
        producers.incomplete = self.base > 0;
        self.batches.iter().for_each(|batch| producers.record(batch));
        producers
    }

    /// Returns a leader epoch and a batch that continues the producer's sequence in the log.
    fn next(&self, of: (usize, usize, i32, Option<i64>)) -> (i32, Batch) {
        let (count, bytes, epoch_step, producer) = of;
        let epoch = self.batches.last().map_or(0, |batch| batch.header().leader_epoch) + epoch_step;
        let producers = self.producers();
        let admits = |id, number| producers.admit(batch(count, 0, Some((id, 0, number))).header());
        let last = |id| {
            let mut headers = self.batches.iter().rev().map(Batch::header);
            headers.find(|header| header.producer == id).map_or(0, |h| h.sequence + h.count)
        };
        let number = |id| if admits(id, last(id)).is_ok() { last(id) } else { 0 };
        (epoch, batch(count, bytes, producer.map(|id| (id, 0, number(id)))))
    }

    /// Returns the expected state after `step`.
    fn after(&self, step: &Step, log: &Log) -> Model {
        let mut after = self.clone();
        let end = self.end();
        match step {
            Step::Append(count, bytes, epoch_step, producer) => {
                let (epoch, batch) = self.next((*count, *bytes, *epoch_step, *producer));
                after.batches.push(batch.stamped(end, epoch));
            }
            Step::Delete(thousandths) => {
                let before = self.base + (log.durable() - self.base) * thousandths / 1000;
                after.start = self.start.max(before);
            }
            Step::Truncate(thousandths) => {
                // A truncation never goes below the first segment's base offset.
                let end = log.base() + (end - log.base()) * thousandths / 1000;
                after.batches.retain(|batch| batch.last() < end);
                after.start = self.start.min(after.end());
            }
            Step::Reset(ahead) => {
                let base = end + ahead;
                after = Model { start: base, base, batches: Vec::new() };
            }
            Step::Commit | Step::Crash(..) => {}
        }
        after
    }
}

fn check(fixture: &Fixture, model: &Model) {
    let log = &fixture.log;
    assert_eq!((log.start(), log.end()), (model.start, model.end()));
    assert!((model.base..=model.start).contains(&log.base()));
    let left: Vec<_> = model.batches.iter().filter(|b| b.last() >= log.base()).cloned().collect();
    for max in [1, 1000, u64::MAX] {
        let mut found = Vec::new();
        let mut from = log.base();
        while from < log.end() {
            found.extend(fixture.read(from, max).expect("the log is readable"));
            from = found.last().map_or(from, |batch: &Batch| batch.last() + 1);
        }
        assert_eq!(found, left);
    }
    if log.base() > 0 {
        assert_eq!(fixture.read(log.base() - 1, 1).unwrap_err().kind(), ErrorKind::NotFound);
    }
    let mut epochs = Epochs::default();
    for batch in &model.batches {
        assert!(epochs.assign(batch.header().leader_epoch, batch.first()));
    }
    epochs.truncate_from_start(log.base());
    let state = log.inner.state();
    assert_eq!(state.epochs, epochs);
    assert_eq!(state.producers, model.producers());

    let files = fixture.machine.files();
    assert!(state.segments.iter().all(|s| files.contains_key(&log_file(&place(), s.base))));
    assert_eq!(files.keys().filter(|name| name.ends_with(".log")).count(), state.segments.len());
}

/// Applies `step` to the log. Returns `None` if the host stopped before it finished.
fn apply_step(fixture: &mut Fixture, before: &Model, after: &Model, step: &Step) -> Option<()> {
    match step {
        Step::Append(..) => {
            let batch = after.batches.last().expect("the model has the appended batch");
            let appended = fixture.append(batch.header().leader_epoch, batch).unwrap();
            assert_eq!((appended.first, appended.duplicate), (batch.first(), false));
        }
        Step::Commit => {
            fixture.commit();
            (fixture.log.durable() == fixture.log.end()).then_some(())?;
        }
        Step::Delete(_) => {
            poll_once(fixture.log.inner.advance_start(after.start))?.unwrap();
            // The segment that contains the log start offset is kept, as is the active segment.
            let bases: Vec<i64> =
                fixture.log.inner.state().segments.iter().map(|s| s.base).collect();
            let holds = bases.iter().filter(|base| **base <= after.start).count();
            assert!(holds <= 1, "segments {bases:?}, log start offset {}", after.start);
        }
        // A stopped commit task never responds.
        Step::Truncate(_) => assert_eq!(fixture.truncate(after.end())?.ok()?, after.end()),
        Step::Reset(_) => {
            let log = fixture.log.clone();
            let mut work = Box::pin(log.reset_to(after.base));
            assert!(poll_once(work.as_mut()).is_none(), "the reset waits for the commit task");
            fixture.commit();
            poll_once(work)?.ok()?;
        }
        Step::Crash(..) => unreachable!("run_steps unwraps crash steps"),
    }
    assert!(before.start <= after.start || matches!(step, Step::Truncate(_)));
    Some(())
}

/// Checks that recovery found the state before or after the interrupted step, and returns the
/// matching model.
fn check_recovered(
    fixture: &Fixture,
    (before, after): (&Model, &Model),
    durable: i64,
    done: bool,
) -> Model {
    let start = fixture.log.start();
    let end = fixture.log.end();
    if after.base != before.base {
        let state = fixture.log.inner.state();
        if (state.base, end, &state.producers) == (after.base, after.base, &after.producers()) {
            return after.clone();
        }
        assert!(!done);
    } else {
        assert!(end >= durable.min(after.end()), "{end} of {durable}");
    }
    let cut = after.base != before.base || after.batches.len() < before.batches.len();
    let longer = if cut { before } else { after };
    let mut model = Model { start, ..longer.clone() };
    model.batches.retain(|batch| batch.last() < end);
    assert_eq!(model.end().max(fixture.log.base()), end);
    let deleted = after.start.min(end);
    assert!(start == deleted || (!done && start == before.start.min(end)), "{start}");
    model
}

fn run_steps(steps: &[Step]) {
    let config = small_segments();
    let (mut machine, mut fixture) = fresh(&config);
    let mut model = Model { start: 0, base: 0, batches: Vec::new() };
    for step in steps {
        let (one, stop) = match step {
            Step::Crash(budget, one, loss) => (&**one, Some((*budget, *loss))),
            one => (one, None),
        };
        let after = model.after(one, &fixture.log);
        let Some((budget, loss)) = stop else {
            apply_step(&mut fixture, &model, &after, one).expect("the host is running");
            model = after;
            continue;
        };
        machine.with_budget(budget);
        let durable = fixture.log.durable();
        let done = apply_step(&mut fixture, &model, &after, one).is_some();
        machine = machine.after_loss(loss);
        fixture = Fixture::open(&machine, &config).unwrap();
        model = check_recovered(&fixture, (&model, &after), durable, done);
        check(&fixture, &model);
    }
    fixture.commit();
    check(&fixture, &model);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(400))]

    #[test]
    fn deletion_removes_only_the_log_prefix(steps in prop::collection::vec(step(), 1..50)) {
        run_steps(&steps);
    }
}

/// The process crashes during a reset, and its successor finds an empty log. Then the power fails.
#[test]
fn log_recovered_as_empty_stays_empty_after_power_loss() {
    for (ahead, budget, names) in [0, 5].into_iter().flat_map(|ahead| {
        (0..10).flat_map(move |budget| (0..10).map(move |names| (ahead, budget, names)))
    }) {
        let (machine, mut fixture) = log_of(1);
        machine.with_budget(budget);
        let log = fixture.log.clone();
        let mut work = Box::pin(log.reset_to(2 + ahead));
        assert!(poll_once(work.as_mut()).is_none());
        fixture.commit();
        let found = Fixture::open(&machine.after(false), &small_segments()).unwrap();
        let loss = Loss { names, bytes: 0, garbage: false };
        let again =
            Fixture::open(&found.machine.after_loss(Some(loss)), &small_segments()).unwrap();
        let span = |fixture: &Fixture| fixture.log.start()..fixture.log.end();
        assert_eq!(span(&again), span(&found), "after {budget} operations, {loss:?}");
    }
}

/// Builds a log of `batches` two-record batches, with a few per segment.
fn log_of(batches: i32) -> (TestMachine, Fixture) {
    let (machine, mut fixture) = fresh(&small_segments());
    for i in 0..batches {
        fixture.append(i / 8, &batch(2, 600, Some((7, 0, 2 * i)))).unwrap();
        fixture.commit();
    }
    (machine, fixture)
}

fn delete(fixture: &Fixture, before: i64) {
    poll_once(fixture.log.inner.advance_start(before)).unwrap().unwrap();
}

#[test]
fn deleting_closed_segments_keeps_their_producer_state() {
    let (machine, mut fixture) = log_of(20);
    let (closed, bytes) = fixture.log.closed_segments();
    assert!(closed.len() > 3 && closed.iter().map(|s| s.bytes).sum::<u64>() < bytes);
    delete(&fixture, closed[2].base);
    assert_eq!((fixture.log.start(), fixture.log.base()), (closed[2].base, closed[2].base));
    assert_eq!(fixture.log.closed_segments().0, closed[2..]);
    delete(&fixture, 40);
    assert_eq!((fixture.log.start(), fixture.log.end()), (40, 40));
    assert_eq!(fixture.log.closed_segments().0, [], "only the active segment remains");
    assert!(machine.event_texts().contains(&"t-0 now starts at offset 40".to_string()));
    // All of a producer's batches may be in deleted segments.
    fixture.append(3, &batch(2, 4000, None)).unwrap();
    fixture.commit();
    delete(&fixture, 42);
    let again = Fixture::open(&machine.after(true), &small_segments()).unwrap();
    assert_eq!(
        again.machine.event_texts()[0],
        "opens t-0 with offsets 42..42, 1 batches read, 0 bytes dropped"
    );
    let next = again.append(3, &batch(2, 10, Some((7, 0, 40)))).unwrap();
    assert_eq!((next.first, next.duplicate), (42, false));
    let repeated = again.append(3, &batch(2, 600, Some((7, 0, 38)))).unwrap();
    assert_eq!((repeated.first, repeated.duplicate), (38, true));
}

#[test]
fn reset_log_reports_earlier_producers_as_unknown() {
    let (machine, mut fixture) = log_of(3);
    let log = fixture.log.clone();
    assert!(poll_once(log.reset_to(5)).unwrap().is_err(), "a record would be lost");
    let mut work = Box::pin(log.reset_to(100));
    assert!(poll_once(work.as_mut()).is_none());
    fixture.commit();
    poll_once(work).unwrap().unwrap();
    assert!(!fixture.log.has_epoch_before_base());
    for fixture in [fixture, Fixture::open(&machine.after(true), &small_segments()).unwrap()] {
        assert_eq!(
            (fixture.log.start(), fixture.log.end(), fixture.log.durable()),
            (100, 100, 100)
        );
        let unknown = fixture.append(3, &batch(1, 10, Some((7, 0, 6))));
        assert_eq!(unknown, Err(AppendError::UnknownProducer));
    }
}

#[test]
fn deletion_succeeds_on_a_full_disk() {
    let (machine, fixture) = log_of(20);
    machine.with_room(0, 0);
    delete(&fixture, 25);
    machine.with_room(u64::MAX, 0);
    let again = Fixture::open(&machine.after(true), &small_segments()).unwrap();
    assert_eq!((again.log.start(), again.log.end()), (25, 40));
}

#[test]
fn corrupt_or_missing_start_file_is_detected() {
    let (machine, fixture) = log_of(20);
    delete(&fixture, 25);
    let name = start_file(&place());
    let whole = machine.files()[&name].clone();
    for at in 0..whole.len() {
        let mut bytes = whole.clone();
        bytes[at] ^= 1 << (at % 8);
        let corrupted = machine.after(false);
        corrupted.put(&name, &bytes);
        let why = Fixture::open(&corrupted, &small_segments()).err().expect("recovery fails");
        assert_eq!(why.kind(), ErrorKind::InvalidData, "byte {at}: {why}");
    }
    let without = machine.after(false);
    poll_once(without.host().disk().remove(&name)).unwrap().unwrap();
    let why = Fixture::open(&without, &small_segments()).err().expect("recovery fails").to_string();
    assert!(why.contains("it should begin at 0"), "{why}");
}

#[test]
fn deleted_comes_back_bug_restores_deleted_records() {
    for (plant, start) in [("", 1), ("deleted_comes_back", 0)] {
        let (machine, mut fixture) = fresh_with_bug(plant);
        fixture.append(0, &batch(2, 10, None)).unwrap();
        fixture.commit();
        delete(&fixture, 1);
        let again =
            Fixture::open(&machine.after(false).with_plant(plant), &small_segments()).unwrap();
        assert_eq!(again.log.start(), start, "{plant}");
    }
}

#[test]
fn open_segment_stays_readable_after_deletion() {
    let (machine, fixture) = log_of(20);
    let disk = machine.host().disk();
    let file = poll_once(disk.open(&log_file(&place(), 0), OpenMode::Existing)).unwrap().unwrap();
    let before = poll_once(file.read_at(0, 1000)).unwrap().unwrap().to_bytes();
    delete(&fixture, 25);
    assert!(!machine.files().contains_key(&log_file(&place(), 0)));
    assert_eq!(poll_once(file.read_at(0, 1000)).unwrap().unwrap().to_bytes(), before);
}
