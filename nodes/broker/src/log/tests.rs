//! Model-based tests of the log against a list of batches. After any sequence of appends,
//! replication, truncations, crashes and restarts, the log is a prefix of the list and includes
//! everything reported as durable. Its index, leader epochs and producer state match its batches.

use std::sync::Arc;

use bytes::Bytes;
use host::{Mutex, Thread};
use proptest::prelude::*;

use super::epochs::Epochs;
use super::producers::Producers;
use super::*;
use crate::batch::{Codec, Limits, Origin, Record, batches, encode};
pub(super) use crate::config::own as settings;
use test_machine::{LOSE_ALL, Loss, TestMachine, poll_once};

/// A log with a manually driven commit task, and the progress that it reported.
pub(super) struct Fixture {
    pub(super) machine: TestMachine,
    pub(super) log: Log,
    pub(super) thread: Thread,
    pub(super) writer: Writer,
    pub(super) progress: Arc<Mutex<Vec<Progress>>>,
}

/// Returns settings with small segments and frequent markers.
pub(super) fn small_segments() -> Own {
    settings(&[("segment", "4KiB"), ("index_interval", "200B"), ("max_producers", "3")])
}

pub(super) fn place() -> PartitionId {
    PartitionId::new("t", 0)
}

/// Builds a batch of `count` records of `bytes` bytes each. `producer` holds an idempotent
/// producer's id, epoch and sequence number.
pub(super) fn batch(count: usize, bytes: usize, producer: Option<(i64, i16, i32)>) -> Batch {
    let value = |i: usize| Some(vec![i as u8; bytes].into());
    let records: Vec<Record> =
        (0..count).map(|i| Record { value: value(i), ..Record::default() }).collect();
    batch_of(&records, producer)
}

pub(super) fn batch_of(records: &[Record], producer: Option<(i64, i16, i32)>) -> Batch {
    let bytes = encode(records, Codec::None, producer);
    batches(bytes, Origin::Producer, &Limits::new(1 << 20, 1 << 20)).unwrap().remove(0)
}

/// Opens a log on an empty disk and returns it with its host.
pub(super) fn fresh(config: &Own) -> (TestMachine, Fixture) {
    let machine = TestMachine::new();
    let fixture = Fixture::open(&machine, config).unwrap();
    (machine, fixture)
}

/// Like `fresh`, with small segments and an injected bug.
pub(super) fn fresh_with_bug(plant: &'static str) -> (TestMachine, Fixture) {
    let machine = TestMachine::new();
    machine.with_plant(plant);
    let fixture = Fixture::open(&machine, &small_segments()).unwrap();
    (machine, fixture)
}

impl Fixture {
    pub(super) fn open(machine: &TestMachine, config: &Own) -> io::Result<Fixture> {
        let host = machine.host();
        let reports = Arc::new(Mutex::new(Vec::new()));
        let on_progress = {
            let reports = reports.clone();
            Arc::new(move |progress| reports.lock().push(progress))
        };
        let hot = HotLog::new(&host, config.hot_log_lines);
        let place = place();
        let opened = Inner::open(&host, &place, config, &hot, on_progress);
        let (inner, writer) = poll_once(opened).expect("opening does not block")?;
        let log = Log { inner: Arc::new(inner) };
        Ok(Fixture {
            machine: machine.clone(),
            log,
            thread: host.thread("worker-0"),
            writer,
            progress: reports,
        })
    }

    pub(super) fn append(&self, epoch: i32, batch: &Batch) -> Result<Appended, AppendError> {
        let appended = self.log.append(&self.thread, epoch, batch.clone());
        poll_once(appended).expect("the queue lock is free")
    }

    pub(super) fn replicate(&self, batches: Vec<Batch>) -> io::Result<()> {
        let copied = self.log.append_replica(&self.thread, batches);
        poll_once(copied).expect("the queue lock is free")
    }

    /// Runs the commit task until it is idle or the host stops. It never waits for the idle
    /// timeout.
    pub(super) fn commit(&mut self) {
        let is_idle = |state: &State| {
            state.queued == 0 && state.pending_truncation.is_none() && !state.closed
        };
        while !is_idle(&self.log.inner.state()) {
            let turn = poll_once(self.log.inner.step(&mut self.writer));
            match turn {
                Some(Some(Ok(()))) => {}
                Some(Some(Err(error))) => return self.log.inner.fail(&error),
                Some(None) | None => return,
            }
        }
    }

    /// Truncates the log, driving the commit task. Returns `None` if the host stops first.
    pub(super) fn truncate(&mut self, end: i64) -> Option<io::Result<i64>> {
        let log = self.log.clone();
        let mut work = Box::pin(log.truncate(end));
        if let Some(outcome) = poll_once(work.as_mut()) {
            return Some(outcome);
        }
        self.commit();
        let outcome = poll_once(work);
        if outcome.is_some() {
            self.progress.lock().clear();
        }
        outcome
    }

    pub(super) fn read(&self, from: i64, max: u64) -> io::Result<Vec<Batch>> {
        poll_once(self.log.read(from, i64::MAX, max)).expect("reading does not block")
    }

    /// Reads all batches, with up to `max` bytes but at least one batch per read.
    pub(super) fn all(&self, max: u64) -> io::Result<Vec<Batch>> {
        let mut out = Vec::new();
        let mut from = 0;
        while from < self.log.end() {
            let got = self.read(from, max)?;
            from = got.last().expect("a read below the log end returns a batch").last() + 1;
            out.extend(got);
        }
        Ok(out)
    }

    /// The last offset reported as durable.
    pub(super) fn reported_durable(&self) -> i64 {
        let reports = self.progress.lock();
        let durable = reports.iter().rev().find_map(|progress| match progress {
            Progress::Durable(end) => Some(*end),
            Progress::Failed(_) | Progress::RetentionEnabled => None,
        });
        durable.unwrap_or(0)
    }
}

#[derive(Clone, Debug)]
enum Step {
    /// A leader append: leader epoch increment, record count, bytes per record and producer id.
    Append(i32, usize, usize, Option<i64>),
    /// A follower replicates two batches: leader epoch increment, bytes per record and producer id.
    Replicate(i32, usize, Option<i64>),
    Commit,
    /// Truncates the log to this many thousandths of its length.
    Truncate(i64),
    /// Crashes the process or cuts the power after this many disk operations, optionally during a
    /// truncation.
    Crash(u64, bool, Option<Loss>),
}

fn step() -> impl Strategy<Value = Step> {
    let producer = || prop::option::of(1i64..6);
    let epoch_step = || prop_oneof![6 => Just(0), 1 => 1..3];
    let loss = (any::<u64>(), any::<u64>(), any::<bool>());
    let loss = loss.prop_map(|(names, bytes, garbage)| Loss { names, bytes, garbage });
    prop_oneof![
        6 => (epoch_step(), 1usize..4, 0usize..900, producer()).prop_map(|(e, n, b, p)| Step::Append(e, n, b, p)),
        2 => (epoch_step(), 0usize..900, producer()).prop_map(|(e, b, p)| Step::Replicate(e, b, p)),
        4 => Just(Step::Commit),
        1 => (0i64..1001).prop_map(Step::Truncate),
        2 => (0u64..40, any::<bool>(), prop::option::of(loss))
            .prop_map(|(n, cut, loss)| Step::Crash(n, cut, loss)),
    ]
}

/// The expected batches, and the offset up to which they must be durable.
#[derive(Default)]
struct Model {
    batches: Vec<Batch>,
    durable: i64,
    /// The next sequence number of each producer that still has batches after truncation.
    next: std::collections::BTreeMap<i64, i32>,
}

impl Model {
    fn end(&self) -> i64 {
        self.batches.last().map_or(0, |b| b.last() + 1)
    }

    fn epoch(&self) -> i32 {
        self.batches.last().map_or(0, |b| b.header().leader_epoch)
    }

    fn keep(&mut self, end: i64) {
        self.batches.retain(|batch| batch.last() < end);
        self.durable = self.durable.min(self.end());
        let mut producers = self.producers();
        self.next.clear();
        for batch in &self.batches {
            let header = batch.header();
            if header.producer >= 0 {
                self.next.insert(header.producer, header.sequence + header.count);
            }
            producers.record(batch);
        }
    }

    /// Truncates the model to `end` and marks it as durable.
    fn truncate(&mut self, end: i64) {
        self.keep(end);
        self.durable = self.end();
    }

    /// Returns the base offset of the batch that contains `offset`.
    fn first_of(&self, offset: i64) -> i64 {
        self.batches.iter().find(|b| b.last() >= offset).map_or(offset, Batch::first)
    }

    fn producers(&self) -> Producers {
        let mut producers = Producers::new(3, Plants::default());
        self.batches.iter().for_each(|batch| producers.record(batch));
        producers
    }

    fn epochs(&self) -> Epochs {
        let mut epochs = Epochs::default();
        self.batches
            .iter()
            .for_each(|b| assert!(epochs.assign(b.header().leader_epoch, b.first())));
        epochs
    }

    /// Returns the id, epoch and next sequence number for a producer. An evicted producer restarts
    /// at 0.
    fn producer(&mut self, id: Option<i64>, count: usize) -> Option<(i64, i16, i32)> {
        let id = id?;
        let known = !matches!(
            self.producers().admit(batch(1, 0, Some((id, 0, 7))).header()),
            Err(AppendError::UnknownProducer)
        );
        let next = self.next.entry(id).or_insert(0);
        if !known {
            *next = 0;
        }
        let sequence = *next;
        *next += count as i32;
        Some((id, 0, sequence))
    }
}

/// Asserts that the log's batches, leader epochs and producer state match the model.
fn check(fixture: &Fixture, model: &Model, reopened: bool) {
    let log = &fixture.log;
    assert_eq!(log.end(), model.end());
    assert!(log.durable() >= model.durable);
    for max in [1, 1000, u64::MAX] {
        assert_eq!(fixture.all(max).expect("the log is readable"), model.batches);
    }
    let state = log.inner.state();
    assert_eq!(state.epochs, model.epochs());
    assert_eq!(state.producers, model.producers());
    assert_eq!(
        state.written
            + state
                .recent
                .range(state.recent.len() - state.queued..)
                .map(|b| i64::from(b.header().count))
                .sum::<i64>(),
        state.end
    );
    if reopened {
        assert_eq!((state.durable, state.queued), (state.end, 0));
    }
}

fn run_steps(steps: &[Step]) {
    let config = small_segments();
    let mut model = Model::default();
    let (mut machine, mut fixture) = fresh(&config);
    for step in steps {
        match step {
            Step::Append(epoch_step, count, bytes, producer) => {
                let epoch = model.epoch() + epoch_step;
                let producer = model.producer(*producer, *count);
                let batch = batch(*count, *bytes, producer);
                let appended = fixture.append(epoch, &batch).unwrap();
                assert_eq!((appended.first, appended.duplicate), (model.end(), false));
                model.batches.push(batch.stamped(appended.first, epoch));
            }
            Step::Replicate(epoch_step, bytes, producer) => {
                let epoch = model.epoch() + epoch_step;
                let end = model.end();
                let both = [0, 1].map(|i| {
                    let producer = model.producer(*producer, 2);
                    batch(2, *bytes, producer).stamped(end + 2 * i, epoch)
                });
                fixture.replicate(both.to_vec()).unwrap();
                model.batches.extend(both);
            }
            Step::Commit => fixture.commit(),
            Step::Truncate(thousandths) => {
                let end = model.end() * thousandths / 1000;
                let new = fixture.truncate(end).expect("the host is running").unwrap();
                model.truncate(end);
                assert_eq!(new, model.end());
                check(&fixture, &model, false);
            }
            Step::Crash(budget, truncates, loss) => {
                machine.with_budget(*budget);
                let mut truncation_floor = i64::MAX;
                if *truncates {
                    let end = model.end() * 2 / 3;
                    match fixture.truncate(end) {
                        Some(Ok(_)) => model.truncate(end),
                        // The crash interrupted the truncation.
                        _ => truncation_floor = model.first_of(end),
                    }
                }
                if !*truncates || truncation_floor == i64::MAX {
                    fixture.commit();
                }
                model.durable = model.durable.max(fixture.reported_durable());
                machine = machine.after_loss(*loss);
                fixture = Fixture::open(&machine, &config).unwrap();
                let end = fixture.log.end();
                assert!(end >= model.durable.min(truncation_floor), "{end} of {}", model.durable);
                assert!(end == 0 || model.batches.iter().any(|b| b.last() + 1 == end));
                model.keep(end);
                model.durable = end;
                check(&fixture, &model, true);
            }
        }
        model.durable = model.durable.max(fixture.reported_durable());
    }
    fixture.commit();
    check(&fixture, &model, false);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(400))]

    #[test]
    fn a_log_is_a_prefix_of_what_was_appended(steps in prop::collection::vec(step(), 1..40)) {
        run_steps(&steps);
    }
}

#[test]
fn durable_records_survive_a_crash_after_any_operation() {
    let config = small_segments();
    let mut finished = false;
    for budget in 0..200 {
        let (machine, mut fixture) = fresh(&config);
        machine.with_budget(budget);
        let mut appended = Vec::new();
        for i in 0..12 {
            let one = batch(2, 600, Some((1, 0, 2 * i)));
            let at = fixture.append(0, &one).unwrap();
            appended.push(one.stamped(at.first, 0));
            fixture.commit();
            if fixture.log.durable() < fixture.log.end() {
                break;
            }
        }
        let reported = fixture.reported_durable();
        let durable = fixture.log.durable();
        assert_eq!(reported, durable);
        for loss in [None, Some(LOSE_ALL), Some(Loss { names: 1, bytes: 77, garbage: true })] {
            let again = Fixture::open(&machine.after_loss(loss), &config).unwrap();
            let end = again.log.end();
            assert!(end >= reported, "{end} of {reported} after {budget} operations and {loss:?}");
            assert_eq!(again.all(1).unwrap(), appended[..end as usize / 2]);
        }
        finished = reported == 24;
        if finished {
            break;
        }
    }
    assert!(finished);
}

#[test]
fn timestamp_lookup_works_from_index_and_cache() {
    let config = small_segments();
    let (machine, mut fixture) = fresh(&config);
    let value = Some(Bytes::from(vec![1; 700]));
    let record = |timestamp| Record { timestamp, value: value.clone(), ..Record::default() };
    // Client timestamps are not monotonic.
    let times = [10, 30, 20, 50, 40, 45, 70, 60, 90, 80];
    for time in times {
        fixture.append(0, &batch_of(&[record(time), record(time + 1)], None)).unwrap();
    }
    let expected = |ms: i64| {
        let found = times.iter().position(|time| time + 1 >= ms);
        found.map(|i| (times[i].max(ms), 2 * i as i64 + i64::from(ms > times[i])))
    };
    let check_lookups = |fixture: &Fixture| {
        for ms in 0..100 {
            let found = poll_once(fixture.log.offset_for_time(ms)).unwrap().unwrap();
            assert_eq!(found, expected(ms), "{ms}");
        }
    };
    check_lookups(&fixture);
    fixture.commit();
    check_lookups(&fixture);
    check_lookups(&Fixture::open(&machine.after(false), &config).unwrap());
}

#[test]
fn follower_rebuilds_producer_state_unless_a_bug_is_injected() {
    for (plant, repeated) in [("", true), ("producers_not_rebuilt", false)] {
        let (_, mut fixture) = fresh_with_bug(plant);
        let nth = |i: i32| batch(1, 10, Some((4, 0, i)));
        fixture.replicate((0..3).map(|i| nth(i).stamped(i.into(), 0)).collect()).unwrap();
        fixture.commit();
        let again = fixture.append(1, &nth(1)).unwrap();
        assert_eq!((again.duplicate, again.first), (repeated, if repeated { 1 } else { 3 }));
    }
    let (_, fixture) = fresh_with_bug("window_of_one");
    for i in 0..3 {
        fixture.append(0, &batch(1, 10, Some((4, 0, i)))).unwrap();
    }
    let again = fixture.append(0, &batch(1, 10, Some((4, 0, 1)))).unwrap();
    assert_eq!((again.duplicate, again.first), (false, 3));
}

#[test]
fn replica_append_rejects_wrong_offset_or_epoch() {
    let (_, fixture) = fresh(&small_segments());
    fixture.replicate(vec![batch(2, 10, None).stamped(0, 3)]).unwrap();
    let wrong = [(1, 3), (3, 3), (2, 2)];
    for (offset, epoch) in wrong {
        let copied = fixture.replicate(vec![batch(1, 10, None).stamped(offset, epoch)]);
        assert_eq!(copied.unwrap_err().kind(), io::ErrorKind::InvalidInput);
    }
    assert_eq!(fixture.append(2, &batch(1, 10, None)), Err(AppendError::StaleEpoch));
    assert_eq!((fixture.log.end(), fixture.log.epoch_at(1), fixture.log.epoch_at(2)), (2, 3, -1));
    assert_eq!((fixture.log.end_of_epoch(9), fixture.log.end_of_epoch(1)), ((3, 2), (1, 0)));
}

#[test]
fn truncating_only_unwritten_batches_leaves_an_empty_log() {
    let (_, mut fixture) = fresh(&small_segments());
    fixture.append(0, &batch(2, 10, Some((1, 0, 0)))).unwrap();
    assert_eq!(fixture.truncate(1).unwrap().unwrap(), 0);
    check(&fixture, &Model::default(), false);
    fixture.append(0, &batch(1, 10, Some((1, 0, 0)))).unwrap();
    fixture.commit();
    assert_eq!((fixture.log.end(), fixture.log.durable()), (1, 1));
}
