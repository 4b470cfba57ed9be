//! Model-based tests of the log against a list of batches. After any sequence of appends,
//! replication, truncations, crashes and restarts, the log is a prefix of the list and includes
//! everything reported as durable. Its index, leader epochs and producer state match its batches.

use std::sync::Arc;

use bytes::Bytes;
use host::{Mutex, Thread};
use proptest::prelude::*;

use super::epochs::LeaderEpochCache;
use super::producers::ProducerTable;
use super::*;
use crate::batch::{BatchOrigin, Codec, Record, SizeLimits, encode_batch, parse_batches};
pub(super) use crate::config::settings_with as settings;
use test_machine::{LOSE_ALL, PowerLoss, TestMachine, poll_once};

/// A log with a manually driven commit task, and the progress that it reported.
pub(super) struct LogFixture {
    pub(super) machine: TestMachine,
    pub(super) log: PartitionLog,
    pub(super) thread: Thread,
    pub(super) writer: LogWriter,
    pub(super) notifications: Arc<Mutex<Vec<LogNotification>>>,
}

/// Returns settings with small segments and frequent markers.
pub(super) fn small_segment_settings() -> BrokerSettings {
    settings(&[("segment", "4KiB"), ("index_interval", "200B"), ("max_producers", "3")])
}

pub(super) fn test_partition_id() -> PartitionId {
    PartitionId::new("t", 0)
}

/// Builds a batch of `count` records of `bytes` bytes each. `producer` holds an idempotent
/// producer's id, epoch and sequence number.
pub(super) fn make_batch(
    count: usize,
    bytes: usize,
    producer: Option<(i64, i16, i32)>,
) -> RecordBatch {
    let value = |i: usize| Some(vec![i as u8; bytes].into());
    let records: Vec<Record> =
        (0..count).map(|i| Record { value: value(i), ..Record::default() }).collect();
    batch_from_records(&records, producer)
}

pub(super) fn batch_from_records(
    records: &[Record],
    producer: Option<(i64, i16, i32)>,
) -> RecordBatch {
    let bytes = encode_batch(records, Codec::None, producer);
    parse_batches(bytes, BatchOrigin::Producer, &SizeLimits::new(1 << 20, 1 << 20))
        .unwrap()
        .remove(0)
}

/// Opens a log on an empty disk and returns it with its host.
pub(super) fn open_empty_log(config: &BrokerSettings) -> (TestMachine, LogFixture) {
    let machine = TestMachine::new();
    let fixture = LogFixture::open(&machine, config).unwrap();
    (machine, fixture)
}

/// Like `open_empty_log`, with small segments and an injected bug.
pub(super) fn open_empty_log_with_bug(bug: &'static str) -> (TestMachine, LogFixture) {
    let machine = TestMachine::new();
    machine.with_injected_bug(bug);
    let fixture = LogFixture::open(&machine, &small_segment_settings()).unwrap();
    (machine, fixture)
}

impl LogFixture {
    pub(super) fn open(machine: &TestMachine, config: &BrokerSettings) -> io::Result<LogFixture> {
        let host = machine.boot();
        let reports = Arc::new(Mutex::new(Vec::new()));
        let on_progress = {
            let reports = reports.clone();
            Arc::new(move |progress| reports.lock().push(progress))
        };
        let hot = HotPathLogger::new(&host, config.hot_log_lines);
        let partition_id = test_partition_id();
        let opened = LogShared::open(&host, &partition_id, config, &hot, on_progress);
        let (inner, writer) = poll_once(opened).expect("opening does not block")?;
        let log = PartitionLog { inner: Arc::new(inner) };
        Ok(LogFixture {
            machine: machine.clone(),
            log,
            thread: host.thread("worker-0"),
            writer,
            notifications: reports,
        })
    }

    pub(super) fn append(
        &self,
        epoch: i32,
        batch: &RecordBatch,
    ) -> Result<AppendedOffsets, AppendError> {
        let appended = self.log.append_as_leader(&self.thread, epoch, batch.clone());
        poll_once(appended).expect("the queue lock is free")
    }

    pub(super) fn replicate(&self, batches: Vec<RecordBatch>) -> io::Result<()> {
        let copied = self.log.append_as_follower(&self.thread, batches);
        poll_once(copied).expect("the queue lock is free")
    }

    /// Runs the commit task until it is idle or the host stops. It never waits for the idle
    /// timeout.
    pub(super) fn commit_until_idle(&mut self) {
        let is_idle = |state: &LogState| {
            state.queued_batch_count == 0 && state.pending_truncation.is_none() && !state.closed
        };
        while !is_idle(&self.log.inner.lock_state()) {
            let turn = poll_once(self.log.inner.step_commit_task(&mut self.writer));
            match turn {
                Some(Some(Ok(()))) => {}
                Some(Some(Err(error))) => return self.log.inner.mark_failed(&error),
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
        self.commit_until_idle();
        let outcome = poll_once(work);
        if outcome.is_some() {
            self.notifications.lock().clear();
        }
        outcome
    }

    pub(super) fn read(&self, from: i64, max: u64) -> io::Result<Vec<RecordBatch>> {
        poll_once(self.log.read(from, i64::MAX, max)).expect("reading does not block")
    }

    /// Reads all batches, with up to `max` bytes but at least one batch per read.
    pub(super) fn read_all(&self, max: u64) -> io::Result<Vec<RecordBatch>> {
        let mut out = Vec::new();
        let mut from = 0;
        while from < self.log.end_offset() {
            let got = self.read(from, max)?;
            from = got.last().expect("a read below the log end returns a batch").last_offset() + 1;
            out.extend(got);
        }
        Ok(out)
    }

    /// The last offset reported as durable.
    pub(super) fn reported_durable_offset(&self) -> i64 {
        let reports = self.notifications.lock();
        let durable = reports.iter().rev().find_map(|progress| match progress {
            LogNotification::DurableBefore(end) => Some(*end),
            LogNotification::Failed(_)
            | LogNotification::DiskFull
            | LogNotification::RetentionEnabled => None,
        });
        durable.unwrap_or(0)
    }
}

#[derive(Clone, Debug)]
enum LogTestStep {
    /// A leader append: leader epoch increment, record count, bytes per record and producer id.
    Append(i32, usize, usize, Option<i64>),
    /// A follower replicates two batches: leader epoch increment, bytes per record and producer id.
    Replicate(i32, usize, Option<i64>),
    RunCommitTask,
    /// Truncates the log to this many thousandths of its length.
    TruncateToPermille(i64),
    /// Crashes the process or cuts the power after this many disk operations, optionally during a
    /// truncation.
    Crash(u64, bool, Option<PowerLoss>),
}

fn arbitrary_step() -> impl Strategy<Value = LogTestStep> {
    let producer = || prop::option::of(1i64..6);
    let epoch_step = || prop_oneof![6 => Just(0), 1 => 1..3];
    let loss = (any::<u64>(), any::<u64>(), any::<bool>());
    let loss = loss.prop_map(|(names, bytes, garbage)| PowerLoss { names, bytes, garbage });
    prop_oneof![
        6 => (epoch_step(), 1usize..4, 0usize..900, producer()).prop_map(|(e, n, b, p)| LogTestStep::Append(e, n, b, p)),
        2 => (epoch_step(), 0usize..900, producer()).prop_map(|(e, b, p)| LogTestStep::Replicate(e, b, p)),
        4 => Just(LogTestStep::RunCommitTask),
        1 => (0i64..1001).prop_map(LogTestStep::TruncateToPermille),
        2 => (0u64..40, any::<bool>(), prop::option::of(loss))
            .prop_map(|(n, cut, loss)| LogTestStep::Crash(n, cut, loss)),
    ]
}

/// The expected batches, and the offset up to which they must be durable.
#[derive(Default)]
struct LogModel {
    batches: Vec<RecordBatch>,
    durable_offset: i64,
    /// The next sequence number of each producer that still has batches after truncation.
    next_sequences: std::collections::BTreeMap<i64, i32>,
}

impl LogModel {
    fn end_offset(&self) -> i64 {
        self.batches.last().map_or(0, |b| b.last_offset() + 1)
    }

    fn last_leader_epoch(&self) -> i32 {
        self.batches.last().map_or(0, |b| b.header().leader_epoch)
    }

    fn retain_before(&mut self, end: i64) {
        self.batches.retain(|batch| batch.last_offset() < end);
        self.durable_offset = self.durable_offset.min(self.end_offset());
        let mut producers = self.producers();
        self.next_sequences.clear();
        for batch in &self.batches {
            let header = batch.header();
            if header.producer_id >= 0 {
                self.next_sequences
                    .insert(header.producer_id, header.base_sequence + header.record_count);
            }
            producers.track_appended_batch(batch);
        }
    }

    /// Truncates the model to `end` and marks it as durable.
    fn truncate_durably(&mut self, end: i64) {
        self.retain_before(end);
        self.durable_offset = self.end_offset();
    }

    /// Returns the base offset of the batch that contains `offset`.
    fn batch_base_offset(&self, offset: i64) -> i64 {
        self.batches
            .iter()
            .find(|b| b.last_offset() >= offset)
            .map_or(offset, RecordBatch::first_offset)
    }

    fn producers(&self) -> ProducerTable {
        let mut producers = ProducerTable::new(3, InjectedBugs::default());
        self.batches.iter().for_each(|batch| producers.track_appended_batch(batch));
        producers
    }

    fn epochs(&self) -> LeaderEpochCache {
        let mut epochs = LeaderEpochCache::default();
        self.batches
            .iter()
            .for_each(|b| assert!(epochs.assign(b.header().leader_epoch, b.first_offset())));
        epochs
    }

    /// Returns the id, epoch and next sequence number for a producer. An evicted producer restarts
    /// at 0.
    fn allocate_sequence(&mut self, id: Option<i64>, count: usize) -> Option<(i64, i16, i32)> {
        let id = id?;
        let known = !matches!(
            self.producers().check_sequence(make_batch(1, 0, Some((id, 0, 7))).header()),
            Err(AppendError::UnknownProducer)
        );
        let next = self.next_sequences.entry(id).or_insert(0);
        if !known {
            *next = 0;
        }
        let sequence = *next;
        *next += count as i32;
        Some((id, 0, sequence))
    }
}

/// Asserts that the log's batches, leader epochs and producer state match the model.
fn assert_matches_model(fixture: &LogFixture, model: &LogModel, reopened: bool) {
    let log = &fixture.log;
    assert_eq!(log.end_offset(), model.end_offset());
    assert!(log.durable_end_offset() >= model.durable_offset);
    for max in [1, 1000, u64::MAX] {
        assert_eq!(fixture.read_all(max).expect("the log is readable"), model.batches);
    }
    let state = log.inner.lock_state();
    assert_eq!(state.epochs, model.epochs());
    assert_eq!(state.producers, model.producers());
    assert_eq!(
        state.written_offset
            + state
                .cached_batches
                .range(state.cached_batches.len() - state.queued_batch_count..)
                .map(|b| i64::from(b.header().record_count))
                .sum::<i64>(),
        state.end_offset
    );
    if reopened {
        assert_eq!((state.durable_offset, state.queued_batch_count), (state.end_offset, 0));
    }
}

fn run_steps(steps: &[LogTestStep]) {
    let config = small_segment_settings();
    let mut model = LogModel::default();
    let (mut machine, mut fixture) = open_empty_log(&config);
    for step in steps {
        match step {
            LogTestStep::Append(epoch_step, count, bytes, producer) => {
                let epoch = model.last_leader_epoch() + epoch_step;
                let producer = model.allocate_sequence(*producer, *count);
                let batch = make_batch(*count, *bytes, producer);
                let appended = fixture.append(epoch, &batch).unwrap();
                assert_eq!((appended.first, appended.is_duplicate), (model.end_offset(), false));
                model.batches.push(batch.with_offset_and_epoch(appended.first, epoch));
            }
            LogTestStep::Replicate(epoch_step, bytes, producer) => {
                let epoch = model.last_leader_epoch() + epoch_step;
                let end = model.end_offset();
                let both = [0, 1].map(|i| {
                    let producer = model.allocate_sequence(*producer, 2);
                    make_batch(2, *bytes, producer).with_offset_and_epoch(end + 2 * i, epoch)
                });
                fixture.replicate(both.to_vec()).unwrap();
                model.batches.extend(both);
            }
            LogTestStep::RunCommitTask => fixture.commit_until_idle(),
            LogTestStep::TruncateToPermille(thousandths) => {
                let end = model.end_offset() * thousandths / 1000;
                let new = fixture.truncate(end).expect("the host is running").unwrap();
                model.truncate_durably(end);
                assert_eq!(new, model.end_offset());
                assert_matches_model(&fixture, &model, false);
            }
            LogTestStep::Crash(budget, truncates, loss) => {
                machine.with_disk_hang_after(*budget);
                let mut truncation_floor = i64::MAX;
                if *truncates {
                    let end = model.end_offset() * 2 / 3;
                    match fixture.truncate(end) {
                        Some(Ok(_)) => model.truncate_durably(end),
                        // The crash interrupted the truncation.
                        _ => truncation_floor = model.batch_base_offset(end),
                    }
                }
                if !*truncates || truncation_floor == i64::MAX {
                    fixture.commit_until_idle();
                }
                model.durable_offset = model.durable_offset.max(fixture.reported_durable_offset());
                machine = machine.after_loss(*loss);
                fixture = LogFixture::open(&machine, &config).unwrap();
                let end = fixture.log.end_offset();
                assert!(
                    end >= model.durable_offset.min(truncation_floor),
                    "{end} of {}",
                    model.durable_offset
                );
                assert!(end == 0 || model.batches.iter().any(|b| b.last_offset() + 1 == end));
                model.retain_before(end);
                model.durable_offset = end;
                assert_matches_model(&fixture, &model, true);
            }
        }
        model.durable_offset = model.durable_offset.max(fixture.reported_durable_offset());
    }
    fixture.commit_until_idle();
    assert_matches_model(&fixture, &model, false);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(400))]

    #[test]
    fn a_log_is_a_prefix_of_what_was_appended(steps in prop::collection::vec(arbitrary_step(), 1..40)) {
        run_steps(&steps);
    }
}

#[test]
fn durable_records_survive_a_crash_after_any_operation() {
    let config = small_segment_settings();
    let mut finished = false;
    for budget in 0..200 {
        let (machine, mut fixture) = open_empty_log(&config);
        machine.with_disk_hang_after(budget);
        let mut appended = Vec::new();
        for i in 0..12 {
            let one = make_batch(2, 600, Some((1, 0, 2 * i)));
            let at = fixture.append(0, &one).unwrap();
            appended.push(one.with_offset_and_epoch(at.first, 0));
            fixture.commit_until_idle();
            if fixture.log.durable_end_offset() < fixture.log.end_offset() {
                break;
            }
        }
        let reported = fixture.reported_durable_offset();
        let durable = fixture.log.durable_end_offset();
        assert_eq!(reported, durable);
        for loss in [None, Some(LOSE_ALL), Some(PowerLoss { names: 1, bytes: 77, garbage: true })] {
            let again = LogFixture::open(&machine.after_loss(loss), &config).unwrap();
            let end = again.log.end_offset();
            assert!(end >= reported, "{end} of {reported} after {budget} operations and {loss:?}");
            assert_eq!(again.read_all(1).unwrap(), appended[..end as usize / 2]);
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
    let config = small_segment_settings();
    let (machine, mut fixture) = open_empty_log(&config);
    let value = Some(Bytes::from(vec![1; 700]));
    let record = |timestamp| Record { timestamp, value: value.clone(), ..Record::default() };
    // Client timestamps are not monotonic.
    let times = [10, 30, 20, 50, 40, 45, 70, 60, 90, 80];
    for time in times {
        fixture.append(0, &batch_from_records(&[record(time), record(time + 1)], None)).unwrap();
    }
    let expected = |ms: i64| {
        let found = times.iter().position(|time| time + 1 >= ms);
        found.map(|i| (times[i].max(ms), 2 * i as i64 + i64::from(ms > times[i])))
    };
    let check_lookups = |fixture: &LogFixture| {
        for ms in 0..100 {
            let found = poll_once(fixture.log.offset_for_time(ms)).unwrap().unwrap();
            assert_eq!(found, expected(ms), "{ms}");
        }
    };
    check_lookups(&fixture);
    fixture.commit_until_idle();
    check_lookups(&fixture);
    check_lookups(&LogFixture::open(&machine.after_crash(false), &config).unwrap());
}

#[test]
fn follower_rebuilds_producer_state_unless_a_bug_is_injected() {
    for (bug, repeated) in [("", true), ("producers_not_rebuilt", false)] {
        let (_, mut fixture) = open_empty_log_with_bug(bug);
        let nth = |i: i32| make_batch(1, 10, Some((4, 0, i)));
        fixture
            .replicate((0..3).map(|i| nth(i).with_offset_and_epoch(i.into(), 0)).collect())
            .unwrap();
        fixture.commit_until_idle();
        let again = fixture.append(1, &nth(1)).unwrap();
        assert_eq!((again.is_duplicate, again.first), (repeated, if repeated { 1 } else { 3 }));
    }
    let (_, fixture) = open_empty_log_with_bug("window_of_one");
    for i in 0..3 {
        fixture.append(0, &make_batch(1, 10, Some((4, 0, i)))).unwrap();
    }
    let again = fixture.append(0, &make_batch(1, 10, Some((4, 0, 1)))).unwrap();
    assert_eq!((again.is_duplicate, again.first), (false, 3));
}

#[test]
fn replica_append_rejects_wrong_offset_or_epoch() {
    let (_, fixture) = open_empty_log(&small_segment_settings());
    fixture.replicate(vec![make_batch(2, 10, None).with_offset_and_epoch(0, 3)]).unwrap();
    let wrong = [(1, 3), (3, 3), (2, 2)];
    for (offset, epoch) in wrong {
        let copied =
            fixture.replicate(vec![make_batch(1, 10, None).with_offset_and_epoch(offset, epoch)]);
        assert_eq!(copied.unwrap_err().kind(), io::ErrorKind::InvalidInput);
    }
    assert_eq!(fixture.append(2, &make_batch(1, 10, None)), Err(AppendError::StaleLeaderEpoch));
    assert_eq!(
        (fixture.log.end_offset(), fixture.log.epoch_at(1), fixture.log.epoch_at(2)),
        (2, 3, -1)
    );
    assert_eq!((fixture.log.end_of_epoch(9), fixture.log.end_of_epoch(1)), ((3, 2), (1, 0)));
}

#[test]
fn truncating_only_unwritten_batches_leaves_an_empty_log() {
    let (_, mut fixture) = open_empty_log(&small_segment_settings());
    fixture.append(0, &make_batch(2, 10, Some((1, 0, 0)))).unwrap();
    assert_eq!(fixture.truncate(1).unwrap().unwrap(), 0);
    assert_matches_model(&fixture, &LogModel::default(), false);
    fixture.append(0, &make_batch(1, 10, Some((1, 0, 0)))).unwrap();
    fixture.commit_until_idle();
    assert_eq!((fixture.log.end_offset(), fixture.log.durable_end_offset()), (1, 1));
}
