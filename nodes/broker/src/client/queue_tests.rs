//! Tests a producer's queues against a model broker, with broken connections and delayed requests.

use std::time::Duration;

use super::*;
use host::Mono;
use proptest::prelude::*;

fn test_options(idempotent: bool) -> ProducerOptions {
    ProducerOptions {
        idempotent,
        retries: 100,
        delivery_timeout: Duration::from_secs(10),
        retry_backoff: Duration::from_millis(10),
        batch_size: 200,
        ..ProducerOptions::default()
    }
}

fn instant_at_ms(ms: u64) -> Mono {
    Mono(ms * 1_000_000)
}

fn one_partition_queues(options: &ProducerOptions) -> ProducerQueues {
    let mut queues = ProducerQueues::new(options);
    queues.ensure_queue_index(&PartitionId::new("t", 0));
    queues.set_producer_id(7, 0);
    queues.update_leaders(|_| Some(1));
    queues
}

fn push_record(queues: &mut ProducerQueues, ms: u64) -> TaskToWake {
    let record = NewRecord {
        timestamp_ms: 0,
        reserved_bytes: 1,
        build_value: &|_| ([0; VALUE_PREFIX_LEN], &[0; 8]),
    };
    queues.push_record(0, instant_at_ms(ms), record).1
}

fn take_ready_batch(queues: &mut ProducerQueues, ms: u64) -> Option<PendingBatch> {
    queues.take_ready(1, instant_at_ms(ms), |_| false).batches.pop()
}

fn completion_outcome(completion: BatchCompletion) -> Option<BatchOutcome> {
    completion.map(|(_, outcome)| outcome)
}

#[test]
fn batch_is_sent_when_full_or_after_linger() {
    let linger = Duration::from_millis(5);
    let mut queues =
        one_partition_queues(&ProducerOptions { linger, batch_records: 2, ..test_options(false) });
    assert_eq!(push_record(&mut queues, 0), TaskToWake::LeaderLink(1));
    assert!(take_ready_batch(&mut queues, 4).is_none());
    assert_eq!(queues.next_deadline(1, instant_at_ms(4)), instant_at_ms(5));
    assert_eq!(
        take_ready_batch(&mut queues, 5).map(|p| (p.first_record_index, p.record_count)),
        Some((0, 1))
    );
    // Two records fit; the second closes their batch.
    let wakes: Vec<TaskToWake> = (0..3).map(|_| push_record(&mut queues, 6)).collect();
    assert_eq!(wakes, [TaskToWake::LeaderLink(1); 3]);
    assert_eq!(
        take_ready_batch(&mut queues, 6).map(|p| (p.first_record_index, p.record_count)),
        Some((1, 2))
    );
    assert!(take_ready_batch(&mut queues, 6).is_none());
    queues.flushing = true;
    assert_eq!(
        take_ready_batch(&mut queues, 6).map(|p| (p.first_record_index, p.record_count)),
        Some((3, 1))
    );
}

#[test]
fn batch_does_not_exceed_batch_size() {
    let mut queues = one_partition_queues(&ProducerOptions {
        linger: Duration::from_secs(1),
        ..test_options(false)
    });
    for _ in 0..20 {
        push_record(&mut queues, 0);
    }
    queues.flushing = true;
    let mut records = 0;
    while let Some(mut batch) = take_ready_batch(&mut queues, 0) {
        records += batch.record_count;
        assert!(batch.seal().len() <= 200 && batch.record_count >= 2, "{}", batch.record_count);
    }
    assert_eq!(records, 20);
}

#[test]
fn skipped_batch_uses_no_sequence_number() {
    let mut queues =
        one_partition_queues(&ProducerOptions { batch_records: 1, ..test_options(true) });
    for _ in 0..3 {
        push_record(&mut queues, 0);
    }
    let taken = queues.take_ready(1, instant_at_ms(0), |number| number == 0);
    assert_eq!(taken.skipped_by_plan.len(), 1);
    assert_eq!(taken.batches[0].producer_sequence.map(|n| n.base_sequence), Some(0));
    assert_eq!(taken.batches[0].first_record_index, 1);
    assert_eq!(queues.incomplete_batches, 2);
}

#[test]
fn out_of_order_batch_waits_for_its_predecessor() {
    let mut queues =
        one_partition_queues(&ProducerOptions { batch_records: 1, ..test_options(true) });
    for _ in 0..3 {
        push_record(&mut queues, 0);
    }
    let first = take_ready_batch(&mut queues, 0).unwrap();
    let second = take_ready_batch(&mut queues, 0).unwrap();
    let sent = first.creation_index;
    let identity = first.producer_sequence;
    assert!(
        queues
            .finish_attempt(first, SendAttemptResult::Rejected { code: 19 }, instant_at_ms(1))
            .is_none()
    );
    assert!(
        queues
            .finish_attempt(second, SendAttemptResult::Rejected { code: 45 }, instant_at_ms(1))
            .is_none()
    );
    assert!(
        take_ready_batch(&mut queues, 2).is_none(),
        "the first batch is backing off and blocks the rest"
    );
    let retry = take_ready_batch(&mut queues, 11).unwrap();
    assert_eq!(
        (retry.creation_index, retry.producer_sequence, retry.attempts),
        (sent, identity, 2)
    );
    assert!(
        take_ready_batch(&mut queues, 11).is_none(),
        "a retry waits until no earlier batch is in flight"
    );
    let stored = completion_outcome(queues.finish_attempt(
        retry,
        SendAttemptResult::Stored { offset: 4 },
        instant_at_ms(12),
    ));
    assert_eq!(stored, Some(BatchOutcome::Acked { offset: 4 }));
    assert_eq!(
        take_ready_batch(&mut queues, 12).unwrap().producer_sequence.map(|n| n.base_sequence),
        Some(1)
    );
}

#[test]
fn epoch_is_bumped_after_loss_once_nothing_is_in_flight() {
    let mut queues = one_partition_queues(&ProducerOptions {
        batch_records: 1,
        retries: 0,
        ..test_options(true)
    });
    for _ in 0..3 {
        push_record(&mut queues, 0);
    }
    let first = take_ready_batch(&mut queues, 0).unwrap();
    let second = take_ready_batch(&mut queues, 0).unwrap();
    let lost = completion_outcome(queues.finish_attempt(
        first,
        SendAttemptResult::NoResponse,
        instant_at_ms(1),
    ));
    assert_eq!(lost, Some(BatchOutcome::Failed { code: 0, unknown: true }));
    assert!(take_ready_batch(&mut queues, 1).is_none());
    let early = completion_outcome(queues.finish_attempt(
        second,
        SendAttemptResult::Rejected { code: 45 },
        instant_at_ms(2),
    ));
    assert_eq!(early, Some(BatchOutcome::Failed { code: 45, unknown: true }));
    let third = take_ready_batch(&mut queues, 2).unwrap();
    assert_eq!(
        third.producer_sequence,
        Some(ProducerSequence { producer_id: 7, epoch: 1, base_sequence: 0 })
    );
}

#[test]
fn error_code_determines_whether_outcome_is_unknown() {
    let outcome_of = |code| {
        let mut queues =
            one_partition_queues(&ProducerOptions { retries: 0, ..test_options(false) });
        push_record(&mut queues, 0);
        let batch = take_ready_batch(&mut queues, 0).unwrap();
        completion_outcome(queues.finish_attempt(
            batch,
            SendAttemptResult::Rejected { code },
            instant_at_ms(1),
        ))
    };
    assert_eq!(outcome_of(19), Some(BatchOutcome::Failed { code: 19, unknown: false }));
    assert_eq!(outcome_of(20), Some(BatchOutcome::Failed { code: 20, unknown: true }));
    assert_eq!(outcome_of(6), Some(BatchOutcome::Failed { code: 6, unknown: true }));
    assert_eq!(outcome_of(-1), Some(BatchOutcome::Failed { code: -1, unknown: true }));
}

#[test]
fn queued_batch_expires_after_delivery_timeout() {
    let mut queues = one_partition_queues(&test_options(false));
    push_record(&mut queues, 0);
    assert_eq!(queues.next_deadline(1, instant_at_ms(0)), instant_at_ms(10_000));
    assert!(queues.take_expired(Some(1), instant_at_ms(9_999)).is_empty());
    let expired = queues.take_expired(Some(1), instant_at_ms(10_000));
    assert_eq!(expired[0].1, BatchOutcome::Failed { code: 0, unknown: false });
    assert_eq!(
        (queues.incomplete_batches, queues.next_deadline(1, instant_at_ms(10_000))),
        (0, Mono::NEVER)
    );
}

#[test]
fn sequence_numbers_wrap() {
    assert_eq!(advance_sequence(i32::MAX, 1), 0);
    assert_eq!(advance_sequence(i32::MAX - 1, 3), 1);
}

/// A model of a broker's partition, with a deduplication window of five batches.
#[derive(Default)]
struct PartitionModel {
    /// The record at each offset.
    log: Vec<u64>,
    /// The producer's epoch, once known.
    producer_epoch: Option<i16>,
    expected_sequence: i32,
    /// The sequence number and offset of the most recent batches.
    dedup_window: VecDeque<(i32, i64)>,
}

/// A produce request with one batch.
#[derive(Clone)]
struct SentProduceRequest {
    producer_sequence: Option<ProducerSequence>,
    first_record_index: u64,
    record_count: u64,
}

impl PartitionModel {
    fn append(&mut self, sent: &SentProduceRequest) -> Result<i64, i16> {
        let offset = self.log.len() as i64;
        if let Some(identity) = sent.producer_sequence {
            if self.producer_epoch.is_some_and(|epoch| identity.epoch < epoch) {
                return Err(codes::INVALID_PRODUCER_EPOCH);
            }
            if self.producer_epoch != Some(identity.epoch) {
                if identity.base_sequence != 0 {
                    let known = self.producer_epoch.is_some();
                    return Err(if known {
                        codes::OUT_OF_ORDER_SEQUENCE
                    } else {
                        codes::UNKNOWN_PRODUCER_ID
                    });
                }
                (self.producer_epoch, self.expected_sequence) = (Some(identity.epoch), 0);
                self.dedup_window.clear();
            }
            if let Some((_, offset)) =
                self.dedup_window.iter().find(|(s, _)| *s == identity.base_sequence)
            {
                return Ok(*offset);
            }
            if identity.base_sequence < self.expected_sequence {
                return Err(codes::DUPLICATE_SEQUENCE);
            }
            if identity.base_sequence > self.expected_sequence {
                return Err(codes::OUT_OF_ORDER_SEQUENCE);
            }
            self.expected_sequence = advance_sequence(identity.base_sequence, sent.record_count);
            self.dedup_window.push_back((identity.base_sequence, offset));
            if self.dedup_window.len() > 5 {
                self.dedup_window.pop_front();
            }
        }
        self.log.extend(sent.first_record_index..sent.first_record_index + sent.record_count);
        Ok(offset)
    }
}

/// One producer, one partition, one connection at a time.
struct ProducerHarness {
    queues: ProducerQueues,
    broker_model: PartitionModel,
    now_ms: u64,
    /// The batches in flight on the current connection, each with its result once the broker has
    /// responded.
    in_flight: VecDeque<(PendingBatch, Option<SendAttemptResult>)>,
    /// Requests on closed connections, which may still reach the broker.
    closed_conn_requests: Vec<SentProduceRequest>,
    outcomes: Vec<(u64, u64, BatchOutcome)>,
    /// The number of records submitted.
    submitted_records: u64,
}

impl ProducerHarness {
    fn to_sent_batch(batch: &PendingBatch) -> SentProduceRequest {
        SentProduceRequest {
            producer_sequence: batch.producer_sequence,
            first_record_index: batch.first_record_index,
            record_count: batch.record_count,
        }
    }

    fn record_outcome(&mut self, completion: BatchCompletion) {
        if let Some((batch, outcome)) = completion {
            self.outcomes.push((batch.first_record_index, batch.record_count, outcome));
        }
    }

    fn step(&mut self, choice: u8) {
        match choice % 16 {
            0..=3 => {
                push_record(&mut self.queues, self.now_ms);
                self.submitted_records += 1;
            }
            4..=7 if self.in_flight.len() < 5 => {
                if let Some(batch) = take_ready_batch(&mut self.queues, self.now_ms) {
                    self.in_flight.push_back((batch, None));
                }
            }
            8..=10 => self.serve_next_request(choice / 16),
            11 | 12 => {
                if self.in_flight.front().is_some_and(|(_, result)| result.is_some()) {
                    let (batch, result) = self.in_flight.pop_front().unwrap();
                    let completion = self.queues.finish_attempt(
                        batch,
                        result.unwrap(),
                        instant_at_ms(self.now_ms),
                    );
                    self.record_outcome(completion);
                }
            }
            13 => {
                for (batch, result) in std::mem::take(&mut self.in_flight) {
                    if result.is_none() {
                        self.closed_conn_requests.push(ProducerHarness::to_sent_batch(&batch));
                    }
                    let completion = self.queues.finish_attempt(
                        batch,
                        SendAttemptResult::NoResponse,
                        instant_at_ms(self.now_ms),
                    );
                    self.record_outcome(completion);
                }
            }
            14 if !self.closed_conn_requests.is_empty() => {
                let orphan = self
                    .closed_conn_requests
                    .remove(usize::from(choice / 16) % self.closed_conn_requests.len());
                let _ = self.broker_model.append(&orphan);
            }
            _ => self.advance_time(u64::from(choice / 16) * 40),
        }
    }

    /// Lets the broker handle the next request.
    fn serve_next_request(&mut self, choice: u8) {
        let Some((batch, result)) = self.in_flight.iter_mut().find(|(_, a)| a.is_none()) else {
            return;
        };
        *result = Some(match choice {
            // Code 19 rejects the batch before the append. Code 7 leaves the outcome unknown after
            // it.
            0 | 1 => SendAttemptResult::Rejected { code: 19 },
            2 => match self.broker_model.append(&ProducerHarness::to_sent_batch(batch)) {
                Ok(_) => SendAttemptResult::Rejected { code: 7 },
                Err(code) => SendAttemptResult::Rejected { code },
            },
            _ => match self.broker_model.append(&ProducerHarness::to_sent_batch(batch)) {
                Ok(offset) => SendAttemptResult::Stored { offset },
                Err(code) => SendAttemptResult::Rejected { code },
            },
        });
    }

    fn advance_time(&mut self, ms: u64) {
        self.now_ms += ms;
        for (batch, outcome) in self.queues.take_expired(Some(1), instant_at_ms(self.now_ms)) {
            self.outcomes.push((batch.first_record_index, batch.record_count, outcome));
        }
        let now = instant_at_ms(self.now_ms);
        let late = |p: &PendingBatch| now >= p.created_at + Duration::from_secs(10);
        while let Some(index) = self.in_flight.iter().position(|(p, _)| late(p)) {
            let (batch, result) = self.in_flight.remove(index).unwrap();
            if result.is_none() {
                self.closed_conn_requests.push(ProducerHarness::to_sent_batch(&batch));
            }
            let completion = self.queues.finish_attempt(
                batch,
                SendAttemptResult::Expired,
                instant_at_ms(self.now_ms),
            );
            self.record_outcome(completion);
        }
    }

    fn run_until_drained(&mut self) {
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
        let options = ProducerOptions { retries: [0, 1, 3, 100][retries as usize], ..test_options(idempotent) };
        let mut harness = ProducerHarness {
            queues: one_partition_queues(&options),
            broker_model: PartitionModel::default(),
            now_ms: 0,
            in_flight: VecDeque::new(),
            closed_conn_requests: Vec::new(),
            outcomes: Vec::new(),
            submitted_records: 0,
        };
        choices.iter().for_each(|choice| harness.step(*choice));
        harness.run_until_drained();
        prop_assert_eq!(harness.queues.incomplete_batches, 0, "every batch must complete");
        let reported: u64 = harness.outcomes.iter().map(|(_, count, _)| count).sum();
        prop_assert_eq!(reported, harness.submitted_records);
        // Requests on closed connections finally arrive.
        for request in std::mem::take(&mut harness.closed_conn_requests) {
            let _ = harness.broker_model.append(&request);
        }
        let log = &harness.broker_model.log;
        for (first, count, outcome) in &harness.outcomes {
            for record in *first..first + count {
                let there = log.iter().filter(|r| **r == record).count();
                match outcome {
                    BatchOutcome::Acked { offset } => {
                        prop_assert!(there >= 1, "{} was acknowledged", record);
                        let at = usize::try_from(*offset).ok().map(|o| o + (record - first) as usize);
                        prop_assert!(at.is_none_or(|at| log[at] == record));
                    }
                    BatchOutcome::Failed { unknown: false, .. } => prop_assert_eq!(there, 0),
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
