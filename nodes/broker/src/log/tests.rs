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
use crate::batch::{Codec, Limits, Record, Trust, batches, encode};
pub(super) use crate::config::own as settings;
use test_machine::{ALL, Loss, TestMachine, at_once};

/// A log with a manually driven commit task, and the progress that it reported.
pub(super) struct Bench {
    pub(super) machine: TestMachine,
    pub(super) log: Log,
    pub(super) thread: Thread,
    pub(super) writer: Writer,
    pub(super) told: Arc<Mutex<Vec<Progress>>>,
}

/// Returns settings with small segments and frequent markers.
pub(super) fn small() -> Own {
    settings(&[("segment", "4KiB"), ("index_interval", "200B"), ("max_producers", "3")])
}

pub(super) fn place() -> Place {
    Place::new("t", 0)
}

/// Builds a batch of `count` records of `bytes` bytes each. `producer` holds an idempotent
/// producer's id, epoch and sequence number.
pub(super) fn batch(count: usize, bytes: usize, producer: Option<(i64, i16, i32)>) -> Batch {
    let value = |i: usize| Some(vec![i as u8; bytes].into());
    let records: Vec<Record> =
        (0..count).map(|i| Record { value: value(i), ..Record::default() }).collect();
    timed(&records, producer)
}

pub(super) fn timed(records: &[Record], producer: Option<(i64, i16, i32)>) -> Batch {
    let bytes = encode(records, Codec::None, producer);
    batches(bytes, Trust::Producer, &Limits::new(1 << 20, 1 << 20)).unwrap().remove(0)
}

/// Opens a log on an empty disk and returns it with its host.
pub(super) fn fresh(own: &Own) -> (TestMachine, Bench) {
    let machine = TestMachine::new();
    let bench = Bench::open(&machine, own).unwrap();
    (machine, bench)
}

/// Like `fresh`, with small segments and an injected bug.
pub(super) fn planted(plant: &'static str) -> (TestMachine, Bench) {
    let machine = TestMachine::new();
    machine.with_plant(plant);
    let bench = Bench::open(&machine, &small()).unwrap();
    (machine, bench)
}

impl Bench {
    pub(super) fn open(machine: &TestMachine, own: &Own) -> io::Result<Bench> {
        let host = machine.host();
        let told = Arc::new(Mutex::new(Vec::new()));
        let tell = {
            let told = told.clone();
            Arc::new(move |progress| told.lock().push(progress))
        };
        let hot = HotLog::new(&host, own.hot_log_lines);
        let place = place();
        let opened = Inner::open(&host, &place, own, &hot, tell);
        let (inner, writer) = at_once(opened).expect("opening does not block")?;
        let log = Log { inner: Arc::new(inner) };
        Ok(Bench { machine: machine.clone(), log, thread: host.thread("worker-0"), writer, told })
    }

    pub(super) fn append(&self, epoch: i32, batch: &Batch) -> Result<Appended, Refusal> {
        let appended = self.log.append(&self.thread, epoch, batch.clone());
        at_once(appended).expect("the queue lock is free")
    }

    pub(super) fn copy(&self, batches: Vec<Batch>) -> io::Result<()> {
        let copied = self.log.append_replica(&self.thread, batches);
        at_once(copied).expect("the queue lock is free")
    }

    /// Runs the commit task until it is idle or the host stops. It never waits for the idle
    /// timeout.
    pub(super) fn commit(&mut self) {
        let rests = |state: &State| state.waiting == 0 && state.cut.is_none() && !state.closed;
        while !rests(&self.log.inner.state()) {
            let turn = at_once(self.log.inner.turn(&mut self.writer));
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
        if let Some(outcome) = at_once(work.as_mut()) {
            return Some(outcome);
        }
        self.commit();
        let outcome = at_once(work);
        if outcome.is_some() {
            self.told.lock().clear();
        }
        outcome
    }

    pub(super) fn read(&self, from: i64, max: u64) -> io::Result<Vec<Batch>> {
        at_once(self.log.read(from, i64::MAX, max)).expect("reading does not block")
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
    pub(super) fn told(&self) -> i64 {
        let told = self.told.lock();
        let durable = told.iter().rev().find_map(|progress| match progress {
            Progress::Durable(end) => Some(*end),
            Progress::Failed(_) | Progress::Governed => None,
        });
        durable.unwrap_or(0)
    }
}

#[derive(Clone, Debug)]
enum Step {
    /// A leader append: leader epoch increment, record count, bytes per record and producer id.
    Append(i32, usize, usize, Option<i64>),
    /// A follower replicates two batches: leader epoch increment, bytes per record and producer id.
    Copy(i32, usize, Option<i64>),
    Commit,
    /// Truncates the log to this many thousandths of its length.
    Cut(i64),
    /// Crashes the process or cuts the power after this many disk operations, optionally during a
    /// truncation.
    Stop(u64, bool, Option<Loss>),
}

fn step() -> impl Strategy<Value = Step> {
    let producer = || prop::option::of(1i64..6);
    let rise = || prop_oneof![6 => Just(0), 1 => 1..3];
    let loss = (any::<u64>(), any::<u64>(), any::<bool>());
    let loss = loss.prop_map(|(names, bytes, garbage)| Loss { names, bytes, garbage });
    prop_oneof![
        6 => (rise(), 1usize..4, 0usize..900, producer()).prop_map(|(e, n, b, p)| Step::Append(e, n, b, p)),
        2 => (rise(), 0usize..900, producer()).prop_map(|(e, b, p)| Step::Copy(e, b, p)),
        4 => Just(Step::Commit),
        1 => (0i64..1001).prop_map(Step::Cut),
        2 => (0u64..40, any::<bool>(), prop::option::of(loss))
            .prop_map(|(n, cut, loss)| Step::Stop(n, cut, loss)),
    ]
}

/// The expected batches, and the offset up to which they must be durable.
#[derive(Default)]
struct Plain {
    batches: Vec<Batch>,
    durable: i64,
    /// The next sequence number of each producer that still has batches after truncation.
    next: std::collections::BTreeMap<i64, i32>,
}

impl Plain {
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
            producers.note(batch);
        }
    }

    /// Truncates the model to `end` and marks it as durable.
    fn cut(&mut self, end: i64) {
        self.keep(end);
        self.durable = self.end();
    }

    /// Returns the base offset of the batch that contains `offset`.
    fn first_of(&self, offset: i64) -> i64 {
        self.batches.iter().find(|b| b.last() >= offset).map_or(offset, Batch::first)
    }

    fn producers(&self) -> Producers {
        let mut producers = Producers::new(3, Plants::default());
        self.batches.iter().for_each(|batch| producers.note(batch));
        producers
    }

    fn epochs(&self) -> Epochs {
        let mut epochs = Epochs::default();
        self.batches.iter().for_each(|b| assert!(epochs.note(b.header().leader_epoch, b.first())));
        epochs
    }

    /// Returns the id, epoch and next sequence number for a producer. An evicted producer restarts
    /// at 0.
    fn producer(&mut self, id: Option<i64>, count: usize) -> Option<(i64, i16, i32)> {
        let id = id?;
        let known = !matches!(
            self.producers().admit(batch(1, 0, Some((id, 0, 7))).header()),
            Err(Refusal::UnknownProducer)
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
fn check(bench: &Bench, plain: &Plain, reopened: bool) {
    let log = &bench.log;
    assert_eq!(log.end(), plain.end());
    assert!(log.durable() >= plain.durable);
    for max in [1, 1000, u64::MAX] {
        assert_eq!(bench.all(max).expect("the log is readable"), plain.batches);
    }
    let state = log.inner.state();
    assert_eq!(state.epochs, plain.epochs());
    assert_eq!(state.producers, plain.producers());
    assert_eq!(
        state.written
            + state
                .recent
                .range(state.recent.len() - state.waiting..)
                .map(|b| i64::from(b.header().count))
                .sum::<i64>(),
        state.end
    );
    if reopened {
        assert_eq!((state.durable, state.waiting), (state.end, 0));
    }
}

fn play(steps: &[Step]) {
    let own = small();
    let mut plain = Plain::default();
    let (mut machine, mut bench) = fresh(&own);
    for step in steps {
        match step {
            Step::Append(rise, count, bytes, producer) => {
                let epoch = plain.epoch() + rise;
                let producer = plain.producer(*producer, *count);
                let batch = batch(*count, *bytes, producer);
                let appended = bench.append(epoch, &batch).unwrap();
                assert_eq!((appended.first, appended.repeated), (plain.end(), false));
                plain.batches.push(batch.stamped(appended.first, epoch));
            }
            Step::Copy(rise, bytes, producer) => {
                let epoch = plain.epoch() + rise;
                let end = plain.end();
                let both = [0, 1].map(|i| {
                    let producer = plain.producer(*producer, 2);
                    batch(2, *bytes, producer).stamped(end + 2 * i, epoch)
                });
                bench.copy(both.to_vec()).unwrap();
                plain.batches.extend(both);
            }
            Step::Commit => bench.commit(),
            Step::Cut(thousandths) => {
                let end = plain.end() * thousandths / 1000;
                let new = bench.truncate(end).expect("the host is running").unwrap();
                plain.cut(end);
                assert_eq!(new, plain.end());
                check(&bench, &plain, false);
            }
            Step::Stop(budget, cut, loss) => {
                machine.with_budget(*budget);
                let mut least = i64::MAX;
                if *cut {
                    let end = plain.end() * 2 / 3;
                    match bench.truncate(end) {
                        Some(Ok(_)) => plain.cut(end),
                        // The crash interrupted the truncation.
                        _ => least = plain.first_of(end),
                    }
                }
                if !*cut || least == i64::MAX {
                    bench.commit();
                }
                plain.durable = plain.durable.max(bench.told());
                machine = machine.after_loss(*loss);
                bench = Bench::open(&machine, &own).unwrap();
                let end = bench.log.end();
                assert!(end >= plain.durable.min(least), "{end} of {}", plain.durable);
                assert!(end == 0 || plain.batches.iter().any(|b| b.last() + 1 == end));
                plain.keep(end);
                plain.durable = end;
                check(&bench, &plain, true);
            }
        }
        plain.durable = plain.durable.max(bench.told());
    }
    bench.commit();
    check(&bench, &plain, false);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(400))]

    #[test]
    fn a_log_is_a_prefix_of_what_was_appended(steps in prop::collection::vec(step(), 1..40)) {
        play(&steps);
    }
}

#[test]
fn durable_records_survive_a_crash_after_any_operation() {
    let own = small();
    let mut finished = false;
    for budget in 0..200 {
        let (machine, mut bench) = fresh(&own);
        machine.with_budget(budget);
        let mut appended = Vec::new();
        for i in 0..12 {
            let one = batch(2, 600, Some((1, 0, 2 * i)));
            let at = bench.append(0, &one).unwrap();
            appended.push(one.stamped(at.first, 0));
            bench.commit();
            if bench.log.durable() < bench.log.end() {
                break;
            }
        }
        let told = bench.told();
        let durable = bench.log.durable();
        assert_eq!(told, durable);
        for loss in [None, Some(ALL), Some(Loss { names: 1, bytes: 77, garbage: true })] {
            let again = Bench::open(&machine.after_loss(loss), &own).unwrap();
            let end = again.log.end();
            assert!(end >= told, "{end} of {told} after {budget} operations and {loss:?}");
            assert_eq!(again.all(1).unwrap(), appended[..end as usize / 2]);
        }
        finished = told == 24;
        if finished {
            break;
        }
    }
    assert!(finished);
}

#[test]
fn timestamp_lookup_works_from_index_and_cache() {
    let own = small();
    let (machine, mut bench) = fresh(&own);
    let value = Some(Bytes::from(vec![1; 700]));
    let record = |timestamp| Record { timestamp, value: value.clone(), ..Record::default() };
    // Client timestamps are not monotonic.
    let times = [10, 30, 20, 50, 40, 45, 70, 60, 90, 80];
    for time in times {
        bench.append(0, &timed(&[record(time), record(time + 1)], None)).unwrap();
    }
    let wanted = |ms: i64| {
        let found = times.iter().position(|time| time + 1 >= ms);
        found.map(|i| (times[i].max(ms), 2 * i as i64 + i64::from(ms > times[i])))
    };
    let ask = |bench: &Bench| {
        for ms in 0..100 {
            let found = at_once(bench.log.offset_for_time(ms)).unwrap().unwrap();
            assert_eq!(found, wanted(ms), "{ms}");
        }
    };
    ask(&bench);
    bench.commit();
    ask(&bench);
    ask(&Bench::open(&machine.after(false), &own).unwrap());
}

#[test]
fn follower_rebuilds_producer_state_unless_a_bug_is_injected() {
    for (plant, repeated) in [("", true), ("producers_not_rebuilt", false)] {
        let (_, mut bench) = planted(plant);
        let nth = |i: i32| batch(1, 10, Some((4, 0, i)));
        bench.copy((0..3).map(|i| nth(i).stamped(i.into(), 0)).collect()).unwrap();
        bench.commit();
        let again = bench.append(1, &nth(1)).unwrap();
        assert_eq!((again.repeated, again.first), (repeated, if repeated { 1 } else { 3 }));
    }
    let (_, bench) = planted("window_of_one");
    for i in 0..3 {
        bench.append(0, &batch(1, 10, Some((4, 0, i)))).unwrap();
    }
    let again = bench.append(0, &batch(1, 10, Some((4, 0, 1)))).unwrap();
    assert_eq!((again.repeated, again.first), (false, 3));
}

#[test]
fn replica_append_rejects_wrong_offset_or_epoch() {
    let (_, bench) = fresh(&small());
    bench.copy(vec![batch(2, 10, None).stamped(0, 3)]).unwrap();
    let wrong = [(1, 3), (3, 3), (2, 2)];
    for (offset, epoch) in wrong {
        let copied = bench.copy(vec![batch(1, 10, None).stamped(offset, epoch)]);
        assert_eq!(copied.unwrap_err().kind(), io::ErrorKind::InvalidInput);
    }
    assert_eq!(bench.append(2, &batch(1, 10, None)), Err(Refusal::StaleEpoch));
    assert_eq!((bench.log.end(), bench.log.epoch_at(1), bench.log.epoch_at(2)), (2, 3, -1));
    assert_eq!((bench.log.end_of_epoch(9), bench.log.end_of_epoch(1)), ((3, 2), (1, 0)));
}

#[test]
fn truncating_only_unwritten_batches_leaves_an_empty_log() {
    let (_, mut bench) = fresh(&small());
    bench.append(0, &batch(2, 10, Some((1, 0, 0)))).unwrap();
    assert_eq!(bench.truncate(1).unwrap().unwrap(), 0);
    check(&bench, &Plain::default(), false);
    bench.append(0, &batch(1, 10, Some((1, 0, 0)))).unwrap();
    bench.commit();
    assert_eq!((bench.log.end(), bench.log.durable()), (1, 1));
}
