//! Tests a producer's queues against a model broker, with broken connections and delayed requests.

use std::time::Duration;

use super::*;
use host::Mono;
use proptest::prelude::*;

fn options(idempotent: bool) -> Options {
    Options {
        idempotent,
        retries: 100,
        delivery_timeout: Duration::from_secs(10),
        retry_backoff: Duration::from_millis(10),
        batch_size: 200,
        ..Options::default()
    }
}

fn at(ms: u64) -> Mono {
    Mono(ms * 1_000_000)
}

fn queues(options: &Options) -> Queues {
    let mut queues = Queues::new(options);
    queues.partition_index(&PartitionId::new("t", 0));
    queues.set_producer_id(7, 0);
    queues.update_leaders(|_| Some(1));
    queues
}

fn push(queues: &mut Queues, ms: u64) -> Wake {
    let record =
        NewRecord { time_ms: 0, reserved_bytes: 1, value: &|_| ([0; VALUE_PREFIX_LEN], &[0; 8]) };
    queues.push(0, at(ms), record).1
}

fn take(queues: &mut Queues, ms: u64) -> Option<PendingBatch> {
    queues.take_ready(1, at(ms), |_| false).batches.pop()
}

fn outcome(completion: Completion) -> Option<Outcome> {
    completion.map(|(_, outcome)| outcome)
}

#[test]
fn batch_is_sent_when_full_or_after_linger() {
    let linger = Duration::from_millis(5);
    let mut queues = queues(&Options { linger, batch_records: 2, ..options(false) });
    assert_eq!(push(&mut queues, 0), Wake::Leader(1));
    assert!(take(&mut queues, 4).is_none());
    assert_eq!(queues.next_deadline(1, at(4)), at(5));
    assert_eq!(take(&mut queues, 5).map(|p| (p.first, p.count)), Some((0, 1)));
    // Two records fit; the second closes their batch.
    let wakes: Vec<Wake> = (0..3).map(|_| push(&mut queues, 6)).collect();
    assert_eq!(wakes, [Wake::Leader(1); 3]);
    assert_eq!(take(&mut queues, 6).map(|p| (p.first, p.count)), Some((1, 2)));
    assert!(take(&mut queues, 6).is_none());
    queues.flushing = true;
    assert_eq!(take(&mut queues, 6).map(|p| (p.first, p.count)), Some((3, 1)));
}

#[test]
fn batch_does_not_exceed_batch_size() {
    let mut queues = queues(&Options { linger: Duration::from_secs(1), ..options(false) });
    for _ in 0..20 {
        push(&mut queues, 0);
    }
    queues.flushing = true;
    let mut records = 0;
    while let Some(mut batch) = take(&mut queues, 0) {
        records += batch.count;
        assert!(batch.seal().len() <= 200 && batch.count >= 2, "{}", batch.count);
    }
    assert_eq!(records, 20);
}

#[test]
fn skipped_batch_uses_no_sequence_number() {
    let mut queues = queues(&Options { batch_records: 1, ..options(true) });
    for _ in 0..3 {
        push(&mut queues, 0);
    }
    let taken = queues.take_ready(1, at(0), |number| number == 0);
    assert_eq!(taken.skipped.len(), 1);
    assert_eq!(taken.batches[0].identity.map(|n| n.sequence), Some(0));
    assert_eq!(taken.batches[0].first, 1);
    assert_eq!(queues.incomplete, 2);
}

#[test]
fn out_of_order_batch_waits_for_its_predecessor() {
    let mut queues = queues(&Options { batch_records: 1, ..options(true) });
    for _ in 0..3 {
        push(&mut queues, 0);
    }
    let first = take(&mut queues, 0).unwrap();
    let second = take(&mut queues, 0).unwrap();
    let sent = first.number;
    let identity = first.identity;
    assert!(queues.finish_attempt(first, AttemptResult::Rejected { code: 19 }, at(1)).is_none());
    assert!(queues.finish_attempt(second, AttemptResult::Rejected { code: 45 }, at(1)).is_none());
    assert!(take(&mut queues, 2).is_none(), "the first batch is backing off and blocks the rest");
    let retry = take(&mut queues, 11).unwrap();
    assert_eq!((retry.number, retry.identity, retry.attempts), (sent, identity, 2));
    assert!(take(&mut queues, 11).is_none(), "a retry waits until no earlier batch is in flight");
    let stored = outcome(queues.finish_attempt(retry, AttemptResult::Stored { offset: 4 }, at(12)));
    assert_eq!(stored, Some(Outcome::Acked { offset: 4 }));
    assert_eq!(take(&mut queues, 12).unwrap().identity.map(|n| n.sequence), Some(1));
}

#[test]
fn epoch_is_bumped_after_loss_once_nothing_is_in_flight() {
    let mut queues = queues(&Options { batch_records: 1, retries: 0, ..options(true) });
    for _ in 0..3 {
        push(&mut queues, 0);
    }
    let first = take(&mut queues, 0).unwrap();
    let second = take(&mut queues, 0).unwrap();
    let lost = outcome(queues.finish_attempt(first, AttemptResult::Lost, at(1)));
    assert_eq!(lost, Some(Outcome::Failed { code: 0, unknown: true }));
    assert!(take(&mut queues, 1).is_none());
    let early = outcome(queues.finish_attempt(second, AttemptResult::Rejected { code: 45 }, at(2)));
    assert_eq!(early, Some(Outcome::Failed { code: 45, unknown: true }));
    let third = take(&mut queues, 2).unwrap();
    assert_eq!(third.identity, Some(ProducerSequence { producer: 7, epoch: 1, sequence: 0 }));
}

#[test]
fn error_code_determines_whether_outcome_is_unknown() {
    let outcome_of = |code| {
        let mut queues = queues(&Options { retries: 0, ..options(false) });
        push(&mut queues, 0);
        let batch = take(&mut queues, 0).unwrap();
        outcome(queues.finish_attempt(batch, AttemptResult::Rejected { code }, at(1)))
    };
    assert_eq!(outcome_of(19), Some(Outcome::Failed { code: 19, unknown: false }));
    assert_eq!(outcome_of(20), Some(Outcome::Failed { code: 20, unknown: true }));
    assert_eq!(outcome_of(6), Some(Outcome::Failed { code: 6, unknown: true }));
    assert_eq!(outcome_of(-1), Some(Outcome::Failed { code: -1, unknown: true }));
}

#[test]
fn queued_batch_expires_after_delivery_timeout() {
    let mut queues = queues(&options(false));
    push(&mut queues, 0);
    assert_eq!(queues.next_deadline(1, at(0)), at(10_000));
    assert!(queues.expire(Some(1), at(9_999)).is_empty());
    let expired = queues.expire(Some(1), at(10_000));
    assert_eq!(expired[0].1, Outcome::Failed { code: 0, unknown: false });
    assert_eq!((queues.incomplete, queues.next_deadline(1, at(10_000))), (0, Mono::NEVER));
}

#[test]
fn sequence_numbers_wrap() {
    assert_eq!(next_sequence(i32::MAX, 1), 0);
    assert_eq!(next_sequence(i32::MAX - 1, 3), 1);
}

/// A model of a broker's partition, with a deduplication window of five batches.
#[derive(Default)]
struct Model {
    /// The record at each offset.
    log: Vec<u64>,
    /// The producer's epoch, once known.
    epoch: Option<i16>,
    expected_sequence: i32,
    /// The sequence number and offset of the most recent batches.
    window: VecDeque<(i32, i64)>,
}

/// A produce request with one batch.
#[derive(Clone)]
struct SentBatch {
    identity: Option<ProducerSequence>,
    first: u64,
    count: u64,
}

impl Model {
    fn append(&mut self, sent: &SentBatch) -> Result<i64, i16> {
        let offset = self.log.len() as i64;
        if let Some(identity) = sent.identity {
            if self.epoch.is_some_and(|epoch| identity.epoch < epoch) {
                return Err(codes::INVALID_EPOCH);
            }
            if self.epoch != Some(identity.epoch) {
                if identity.sequence != 0 {
                    let known = self.epoch.is_some();
                    return Err(if known { codes::OUT_OF_ORDER } else { codes::UNKNOWN_PRODUCER });
                }
                (self.epoch, self.expected_sequence) = (Some(identity.epoch), 0);
                self.window.clear();
            }
            if let Some((_, offset)) = self.window.iter().find(|(s, _)| *s == identity.sequence) {
                return Ok(*offset);
            }
            if identity.sequence < self.expected_sequence {
                return Err(codes::DUPLICATE);
            }
            if identity.sequence > self.expected_sequence {
                return Err(codes::OUT_OF_ORDER);
            }
            self.expected_sequence = next_sequence(identity.sequence, sent.count);
            self.window.push_back((identity.sequence, offset));
            if self.window.len() > 5 {
                self.window.pop_front();
            }
        }
        self.log.extend(sent.first..sent.first + sent.count);
        Ok(offset)
    }
}

/// One producer, one partition, one connection at a time.
struct Harness {
    queues: Queues,
    model: Model,
    now: u64,
    /// The batches in flight on the current connection, each with its result once the broker has
    /// responded.
    in_flight: VecDeque<(PendingBatch, Option<AttemptResult>)>,
    /// Requests on closed connections, which may still reach the broker.
    orphaned_requests: Vec<SentBatch>,
    outcomes: Vec<(u64, u64, Outcome)>,
    /// The number of records submitted.
    submitted: u64,
}

impl Harness {
    fn sent(batch: &PendingBatch) -> SentBatch {
        SentBatch { identity: batch.identity, first: batch.first, count: batch.count }
    }

    fn record_outcome(&mut self, completion: Completion) {
        if let Some((batch, outcome)) = completion {
            self.outcomes.push((batch.first, batch.count, outcome));
        }
    }

    fn step(&mut self, choice: u8) {
        match choice % 16 {
            0..=3 => {
                push(&mut self.queues, self.now);
                self.submitted += 1;
            }
            4..=7 if self.in_flight.len() < 5 => {
                if let Some(batch) = take(&mut self.queues, self.now) {
                    self.in_flight.push_back((batch, None));
                }
            }
            8..=10 => self.serve(choice / 16),
            11 | 12 => {
                if self.in_flight.front().is_some_and(|(_, result)| result.is_some()) {
                    let (batch, result) = self.in_flight.pop_front().unwrap();
                    let completion =
                        self.queues.finish_attempt(batch, result.unwrap(), at(self.now));
                    self.record_outcome(completion);
                }
            }
            13 => {
                for (batch, result) in std::mem::take(&mut self.in_flight) {
                    if result.is_none() {
                        self.orphaned_requests.push(Harness::sent(&batch));
                    }
                    let completion =
                        self.queues.finish_attempt(batch, AttemptResult::Lost, at(self.now));
                    self.record_outcome(completion);
                }
            }
            14 if !self.orphaned_requests.is_empty() => {
                let orphan = self
                    .orphaned_requests
                    .remove(usize::from(choice / 16) % self.orphaned_requests.len());
                let _ = self.model.append(&orphan);
            }
            _ => self.advance_time(u64::from(choice / 16) * 40),
        }
    }

    /// Lets the broker handle the next request.
    fn serve(&mut self, choice: u8) {
        let Some((batch, result)) = self.in_flight.iter_mut().find(|(_, a)| a.is_none()) else {
            return;
        };
        *result = Some(match choice {
            // Code 19 rejects the batch before the append. Code 7 leaves the outcome unknown after
            // it.
            0 | 1 => AttemptResult::Rejected { code: 19 },
            2 => match self.model.append(&Harness::sent(batch)) {
                Ok(_) => AttemptResult::Rejected { code: 7 },
                Err(code) => AttemptResult::Rejected { code },
            },
            _ => match self.model.append(&Harness::sent(batch)) {
                Ok(offset) => AttemptResult::Stored { offset },
                Err(code) => AttemptResult::Rejected { code },
            },
        });
    }

    fn advance_time(&mut self, ms: u64) {
        self.now += ms;
        for (batch, outcome) in self.queues.expire(Some(1), at(self.now)) {
            self.outcomes.push((batch.first, batch.count, outcome));
        }
        let now = at(self.now);
        let late = |p: &PendingBatch| now >= p.since + Duration::from_secs(10);
        while let Some(index) = self.in_flight.iter().position(|(p, _)| late(p)) {
            let (batch, result) = self.in_flight.remove(index).unwrap();
            if result.is_none() {
                self.orphaned_requests.push(Harness::sent(&batch));
            }
            let completion =
                self.queues.finish_attempt(batch, AttemptResult::Expired, at(self.now));
            self.record_outcome(completion);
        }
    }

    fn finish(&mut self) {
        for _ in 0..2_000 {
            self.advance_time(20);
            self.step(4);
            self.step(8 + 16 * 5);
            self.step(11);
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(400))]

    #[test]
    fn log_matches_reported_outcomes(
        choices in prop::collection::vec(any::<u8>(), 0..300),
        idempotent in any::<bool>(),
        retries in 0u64..4,
    ) {
        let options = Options { retries: [0, 1, 3, 100][retries as usize], ..options(idempotent) };
        let mut harness = Harness {
            queues: queues(&options),
            model: Model::default(),
            now: 0,
            in_flight: VecDeque::new(),
            orphaned_requests: Vec::new(),
            outcomes: Vec::new(),
            submitted: 0,
        };
        choices.iter().for_each(|choice| harness.step(*choice));
        harness.finish();
        prop_assert_eq!(harness.queues.incomplete, 0, "every batch must complete");
        let reported: u64 = harness.outcomes.iter().map(|(_, count, _)| count).sum();
        prop_assert_eq!(reported, harness.submitted);
        // Requests on closed connections finally arrive.
        for ghost in std::mem::take(&mut harness.orphaned_requests) {
            let _ = harness.model.append(&ghost);
        }
        let log = &harness.model.log;
        for (first, count, outcome) in &harness.outcomes {
            for record in *first..first + count {
                let there = log.iter().filter(|r| **r == record).count();
                match outcome {
                    Outcome::Acked { offset } => {
                        prop_assert!(there >= 1, "{} was acknowledged", record);
                        let at = usize::try_from(*offset).ok().map(|o| o + (record - first) as usize);
                        prop_assert!(at.is_none_or(|at| log[at] == record));
                    }
                    Outcome::Failed { unknown: false, .. } => prop_assert_eq!(there, 0),
                    _ => {}
                }
                prop_assert!(!idempotent || there <= 1, "{} is in the log {} times", record, there);
            }
        }
        if idempotent {
            prop_assert!(log.windows(2).all(|w| w[0] < w[1]), "out of order: {:?}", log);
        }
    }
}
