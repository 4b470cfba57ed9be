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
    queues.lane(&Place::new("t", 0));
    queues.named(7, 0);
    queues.lead(|_| Some(1));
    queues
}

fn push(queues: &mut Queues, ms: u64) -> Wake {
    let fresh = Fresh { time_ms: 0, room: 1, value: &|_| ([0; HEAD], &[0; 8]) };
    queues.push(0, at(ms), fresh).1
}

fn take(queues: &mut Queues, ms: u64) -> Option<Parcel> {
    queues.take(1, at(ms), |_| false).parcels.pop()
}

fn outcome(settled: Settled) -> Option<Outcome> {
    settled.map(|(_, outcome)| outcome)
}

#[test]
fn batch_is_sent_when_full_or_after_linger() {
    let linger = Duration::from_millis(5);
    let mut queues = queues(&Options { linger, batch_records: 2, ..options(false) });
    assert_eq!(push(&mut queues, 0), Wake::Leader(1));
    assert!(take(&mut queues, 4).is_none());
    assert_eq!(queues.next(1, at(4)), at(5));
    assert_eq!(take(&mut queues, 5).map(|p| (p.first, p.count)), Some((0, 1)));
    // Two records fit; the second closes their batch.
    let wakes: Vec<Wake> = (0..3).map(|_| push(&mut queues, 6)).collect();
    assert_eq!(wakes, [Wake::Leader(1); 3]);
    assert_eq!(take(&mut queues, 6).map(|p| (p.first, p.count)), Some((1, 2)));
    assert!(take(&mut queues, 6).is_none());
    queues.hurried = true;
    assert_eq!(take(&mut queues, 6).map(|p| (p.first, p.count)), Some((3, 1)));
}

#[test]
fn batch_does_not_exceed_batch_size() {
    let mut queues = queues(&Options { linger: Duration::from_secs(1), ..options(false) });
    for _ in 0..20 {
        push(&mut queues, 0);
    }
    queues.hurried = true;
    let mut records = 0;
    while let Some(mut parcel) = take(&mut queues, 0) {
        records += parcel.count;
        assert!(parcel.seal().len() <= 200 && parcel.count >= 2, "{}", parcel.count);
    }
    assert_eq!(records, 20);
}

#[test]
fn skipped_batch_uses_no_sequence_number() {
    let mut queues = queues(&Options { batch_records: 1, ..options(true) });
    for _ in 0..3 {
        push(&mut queues, 0);
    }
    let taken = queues.take(1, at(0), |number| number == 0);
    assert_eq!(taken.left_out.len(), 1);
    assert_eq!(taken.parcels[0].name.map(|n| n.sequence), Some(0));
    assert_eq!(taken.parcels[0].first, 1);
    assert_eq!(queues.open, 2);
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
    let name = first.name;
    assert!(queues.settle(first, Answer::Refused { code: 19 }, at(1)).is_none());
    assert!(queues.settle(second, Answer::Refused { code: 45 }, at(1)).is_none());
    assert!(take(&mut queues, 2).is_none(), "the first batch is backing off and blocks the rest");
    let again = take(&mut queues, 11).unwrap();
    assert_eq!((again.number, again.name, again.attempts), (sent, name, 2));
    assert!(take(&mut queues, 11).is_none(), "a retry waits until no earlier batch is in flight");
    let stored = outcome(queues.settle(again, Answer::Stored { offset: 4 }, at(12)));
    assert_eq!(stored, Some(Outcome::Acked { offset: 4 }));
    assert_eq!(take(&mut queues, 12).unwrap().name.map(|n| n.sequence), Some(1));
}

#[test]
fn epoch_is_bumped_after_loss_once_nothing_is_in_flight() {
    let mut queues = queues(&Options { batch_records: 1, retries: 0, ..options(true) });
    for _ in 0..3 {
        push(&mut queues, 0);
    }
    let first = take(&mut queues, 0).unwrap();
    let second = take(&mut queues, 0).unwrap();
    let lost = outcome(queues.settle(first, Answer::Lost, at(1)));
    assert_eq!(lost, Some(Outcome::Failed { code: 0, unknown: true }));
    assert!(take(&mut queues, 1).is_none());
    let early = outcome(queues.settle(second, Answer::Refused { code: 45 }, at(2)));
    assert_eq!(early, Some(Outcome::Failed { code: 45, unknown: true }));
    let third = take(&mut queues, 2).unwrap();
    assert_eq!(third.name, Some(Name { producer: 7, epoch: 1, sequence: 0 }));
}

#[test]
fn error_code_determines_whether_outcome_is_unknown() {
    let told = |code| {
        let mut queues = queues(&Options { retries: 0, ..options(false) });
        push(&mut queues, 0);
        let parcel = take(&mut queues, 0).unwrap();
        outcome(queues.settle(parcel, Answer::Refused { code }, at(1)))
    };
    assert_eq!(told(19), Some(Outcome::Failed { code: 19, unknown: false }));
    assert_eq!(told(20), Some(Outcome::Failed { code: 20, unknown: true }));
    assert_eq!(told(6), Some(Outcome::Failed { code: 6, unknown: true }));
    assert_eq!(told(-1), Some(Outcome::Failed { code: -1, unknown: true }));
}

#[test]
fn queued_batch_expires_after_delivery_timeout() {
    let mut queues = queues(&options(false));
    push(&mut queues, 0);
    assert_eq!(queues.next(1, at(0)), at(10_000));
    assert!(queues.expire(Some(1), at(9_999)).is_empty());
    let over = queues.expire(Some(1), at(10_000));
    assert_eq!(over[0].1, Outcome::Failed { code: 0, unknown: false });
    assert_eq!((queues.open, queues.next(1, at(10_000))), (0, Mono::NEVER));
}

#[test]
fn sequence_numbers_wrap() {
    assert_eq!(following(i32::MAX, 1), 0);
    assert_eq!(following(i32::MAX - 1, 3), 1);
}

/// A model of a broker's partition, with a deduplication window of five batches.
#[derive(Default)]
struct Model {
    /// The record at each offset.
    log: Vec<u64>,
    /// The producer's epoch, once known.
    epoch: Option<i16>,
    next: i32,
    /// The sequence number and offset of the most recent batches.
    window: VecDeque<(i32, i64)>,
}

/// A produce request with one batch.
#[derive(Clone)]
struct Sent {
    name: Option<Name>,
    first: u64,
    count: u64,
}

impl Model {
    fn append(&mut self, sent: &Sent) -> Result<i64, i16> {
        let offset = self.log.len() as i64;
        if let Some(name) = sent.name {
            if self.epoch.is_some_and(|epoch| name.epoch < epoch) {
                return Err(codes::INVALID_EPOCH);
            }
            if self.epoch != Some(name.epoch) {
                if name.sequence != 0 {
                    let known = self.epoch.is_some();
                    return Err(if known { codes::OUT_OF_ORDER } else { codes::UNKNOWN_PRODUCER });
                }
                (self.epoch, self.next) = (Some(name.epoch), 0);
                self.window.clear();
            }
            if let Some((_, offset)) = self.window.iter().find(|(s, _)| *s == name.sequence) {
                return Ok(*offset);
            }
            if name.sequence < self.next {
                return Err(codes::DUPLICATE);
            }
            if name.sequence > self.next {
                return Err(codes::OUT_OF_ORDER);
            }
            self.next = following(name.sequence, sent.count);
            self.window.push_back((name.sequence, offset));
            if self.window.len() > 5 {
                self.window.pop_front();
            }
        }
        self.log.extend(sent.first..sent.first + sent.count);
        Ok(offset)
    }
}

/// One producer, one partition, one connection at a time.
struct Rig {
    queues: Queues,
    model: Model,
    now: u64,
    /// The batches in flight on the current connection, each with its result once the broker has
    /// responded.
    flights: VecDeque<(Parcel, Option<Answer>)>,
    /// Requests on closed connections, which may still reach the broker.
    ghosts: Vec<Sent>,
    told: Vec<(u64, u64, Outcome)>,
    /// The number of records submitted.
    handed: u64,
}

impl Rig {
    fn sent(parcel: &Parcel) -> Sent {
        Sent { name: parcel.name, first: parcel.first, count: parcel.count }
    }

    fn note(&mut self, settled: Settled) {
        if let Some((parcel, outcome)) = settled {
            self.told.push((parcel.first, parcel.count, outcome));
        }
    }

    fn step(&mut self, choice: u8) {
        match choice % 16 {
            0..=3 => {
                push(&mut self.queues, self.now);
                self.handed += 1;
            }
            4..=7 if self.flights.len() < 5 => {
                if let Some(parcel) = take(&mut self.queues, self.now) {
                    self.flights.push_back((parcel, None));
                }
            }
            8..=10 => self.serve(choice / 16),
            11 | 12 => {
                if self.flights.front().is_some_and(|(_, answer)| answer.is_some()) {
                    let (parcel, answer) = self.flights.pop_front().unwrap();
                    let settled = self.queues.settle(parcel, answer.unwrap(), at(self.now));
                    self.note(settled);
                }
            }
            13 => {
                for (parcel, answer) in std::mem::take(&mut self.flights) {
                    if answer.is_none() {
                        self.ghosts.push(Rig::sent(&parcel));
                    }
                    let settled = self.queues.settle(parcel, Answer::Lost, at(self.now));
                    self.note(settled);
                }
            }
            14 if !self.ghosts.is_empty() => {
                let ghost = self.ghosts.remove(usize::from(choice / 16) % self.ghosts.len());
                let _ = self.model.append(&ghost);
            }
            _ => self.pass(u64::from(choice / 16) * 40),
        }
    }

    /// Lets the broker handle the next request.
    fn serve(&mut self, how: u8) {
        let Some((parcel, answer)) = self.flights.iter_mut().find(|(_, a)| a.is_none()) else {
            return;
        };
        *answer = Some(match how {
            // Code 19 rejects the batch before the append. Code 7 leaves the outcome unknown after
            // it.
            0 | 1 => Answer::Refused { code: 19 },
            2 => match self.model.append(&Rig::sent(parcel)) {
                Ok(_) => Answer::Refused { code: 7 },
                Err(code) => Answer::Refused { code },
            },
            _ => match self.model.append(&Rig::sent(parcel)) {
                Ok(offset) => Answer::Stored { offset },
                Err(code) => Answer::Refused { code },
            },
        });
    }

    fn pass(&mut self, ms: u64) {
        self.now += ms;
        for (parcel, outcome) in self.queues.expire(Some(1), at(self.now)) {
            self.told.push((parcel.first, parcel.count, outcome));
        }
        let now = at(self.now);
        let late = |p: &Parcel| now >= p.since + Duration::from_secs(10);
        while let Some(place) = self.flights.iter().position(|(p, _)| late(p)) {
            let (parcel, answer) = self.flights.remove(place).unwrap();
            if answer.is_none() {
                self.ghosts.push(Rig::sent(&parcel));
            }
            let settled = self.queues.settle(parcel, Answer::Expired, at(self.now));
            self.note(settled);
        }
    }

    fn finish(&mut self) {
        for _ in 0..2_000 {
            self.pass(20);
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
        let mut rig = Rig {
            queues: queues(&options),
            model: Model::default(),
            now: 0,
            flights: VecDeque::new(),
            ghosts: Vec::new(),
            told: Vec::new(),
            handed: 0,
        };
        choices.iter().for_each(|choice| rig.step(*choice));
        rig.finish();
        prop_assert_eq!(rig.queues.open, 0, "every batch must complete");
        let told: u64 = rig.told.iter().map(|(_, count, _)| count).sum();
        prop_assert_eq!(told, rig.handed);
        // Requests on closed connections finally arrive.
        for ghost in std::mem::take(&mut rig.ghosts) {
            let _ = rig.model.append(&ghost);
        }
        let log = &rig.model.log;
        for (first, count, outcome) in &rig.told {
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
