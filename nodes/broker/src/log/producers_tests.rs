//! Checks producer state against a list of all written batches. Each sequence number is written
//! once and in order, and a duplicate of one of the last five batches returns its original offsets.

use super::AppendError::{InvalidProducerEpoch, OutOfOrderSequence, UnknownProducer};
use super::SequenceCheck::{Duplicate, New};
use super::*;
use crate::log::tests;
use proptest::prelude::*;

fn idempotent_batch(id: i64, epoch: i16, sequence: i32, count: usize) -> RecordBatch {
    tests::make_batch(count, 0, Some((id, epoch, sequence)))
}

/// Runs the sequence check on a batch and records the batch if it is new.
fn check_and_record_sequence(
    producers: &mut ProducerTable,
    end: &mut i64,
    batch: &RecordBatch,
) -> Result<SequenceCheck, AppendError> {
    let admitted = producers.check_sequence(batch.header());
    if admitted == Ok(New) {
        let batch = batch.with_offset_and_epoch(*end, 0);
        producers.track_appended_batch(&batch);
        *end = batch.last_offset() + 1;
    }
    admitted
}

#[test]
fn only_the_last_five_batches_are_detected_as_duplicates() {
    let mut producers = ProducerTable::new(10, InjectedBugs::default());
    let mut end = 0;
    let mut offer =
        |batch: &RecordBatch| check_and_record_sequence(&mut producers, &mut end, batch);
    let nth = |i: i32| idempotent_batch(1, 0, 2 * i, 2);
    assert_eq!(offer(&nth(3)), Err(OutOfOrderSequence), "no producer was evicted");
    for i in 0..7 {
        assert_eq!(offer(&nth(i)), Ok(New));
        assert_eq!(offer(&nth(i)), Ok(Duplicate(2 * i64::from(i), 2 * i64::from(i) + 1)));
    }
    assert_eq!(offer(&nth(1)), Err(OutOfOrderSequence));
    assert_eq!(offer(&nth(2)), Ok(Duplicate(4, 5)));
    assert_eq!(offer(&nth(8)), Err(OutOfOrderSequence));
    assert_eq!(
        offer(&idempotent_batch(1, 0, 12, 1)),
        Err(OutOfOrderSequence),
        "same sequence number, different length"
    );
    assert_eq!(
        offer(&idempotent_batch(1, 0, 13, 2)),
        Err(OutOfOrderSequence),
        "one of its records is new"
    );
    assert_eq!(offer(&idempotent_batch(1, 1, 2, 1)), Err(OutOfOrderSequence));
    assert_eq!(offer(&idempotent_batch(1, 1, 0, 1)), Ok(New));
    assert_eq!(offer(&nth(7)), Err(InvalidProducerEpoch));
    assert_eq!(offer(&idempotent_batch(2, 0, 0, 1)), Ok(New));
}

#[test]
fn a_batch_of_an_earlier_epoch_is_no_duplicate() {
    let mut producers = ProducerTable::new(10, InjectedBugs::default());
    let mut end = 0;
    for (epoch, sequence) in [(0, 0), (0, 1), (1, 0), (1, 1)] {
        let batch = idempotent_batch(1, epoch, sequence, 1);
        assert_eq!(check_and_record_sequence(&mut producers, &mut end, &batch), Ok(New));
    }
}

#[test]
fn evicted_producer_gets_unknown_producer() {
    let mut producers = ProducerTable::new(2, InjectedBugs::default());
    let mut end = 0;
    for id in [1, 2, 3] {
        assert_eq!(
            check_and_record_sequence(&mut producers, &mut end, &idempotent_batch(id, 0, 0, 1)),
            Ok(New)
        );
    }
    assert_eq!(
        check_and_record_sequence(&mut producers, &mut end, &idempotent_batch(1, 0, 1, 1)),
        Err(UnknownProducer)
    );
    assert_eq!(
        check_and_record_sequence(&mut producers, &mut end, &idempotent_batch(3, 0, 1, 1)),
        Ok(New)
    );
}

#[test]
fn sequence_numbers_wrap() {
    let mut producers = ProducerTable::new(10, InjectedBugs::default());
    let mut end = 0;
    let last = idempotent_batch(1, 0, i32::MAX - 1, 2).with_offset_and_epoch(0, 0);
    producers.track_appended_batch(&last);
    end += 2;
    assert_eq!(
        check_and_record_sequence(&mut producers, &mut end, &idempotent_batch(1, 0, 0, 1)),
        Ok(New)
    );
    assert_eq!(
        check_and_record_sequence(&mut producers, &mut end, &idempotent_batch(1, 0, i32::MAX, 1)),
        Err(OutOfOrderSequence)
    );
    assert_eq!(
        check_and_record_sequence(&mut producers, &mut end, &idempotent_batch(1, 0, 1, 1)),
        Ok(New)
    );
}

#[test]
fn injected_bugs_weaken_the_sequence_check() {
    let nth = |i: i32| idempotent_batch(1, 0, i, 1);
    let bugs = InjectedBugs { window_of_one: true, ..InjectedBugs::default() };
    let mut producers = ProducerTable::new(10, bugs);
    let mut end = 0;
    for i in 0..3 {
        assert_eq!(check_and_record_sequence(&mut producers, &mut end, &nth(i)), Ok(New));
    }
    assert_eq!(check_and_record_sequence(&mut producers, &mut end, &nth(2)), Ok(Duplicate(2, 2)));
    assert_eq!(
        check_and_record_sequence(&mut producers, &mut end, &nth(1)),
        Ok(New),
        "the duplicate is appended again"
    );
    let bugs = InjectedBugs { producers_not_rebuilt: true, ..InjectedBugs::default() };
    let mut producers = ProducerTable::new(10, bugs);
    let mut end = 0;
    assert_eq!(check_and_record_sequence(&mut producers, &mut end, &nth(5)), Ok(New));
}

proptest! {
    #[test]
    fn each_sequence_number_is_written_once_and_in_order(
        offers in prop::collection::vec((1i64..4, 0i32..12, 1usize..3), 0..80),
    ) {
        let mut producers = ProducerTable::new(2, InjectedBugs::default());
        let mut end = 0;
        let mut written: BTreeMap<i64, Vec<(i32, usize, i64)>> = BTreeMap::new();
        for (id, sequence, count) in offers {
            let before = end;
            let admitted = check_and_record_sequence(&mut producers, &mut end, &idempotent_batch(id, 0, sequence, count));
            let known = written.entry(id).or_default();
            let next = known.last().map_or(0, |(s, n, _)| s + *n as i32);
            match admitted {
                // An evicted producer restarts at sequence number 0.
                Ok(New) if sequence == 0 => *known = vec![(0, count, before)],
                Ok(New) => {
                    prop_assert_eq!(sequence, next);
                    known.push((sequence, count, before));
                }
                Ok(Duplicate(first, last)) => {
                    let place = known.iter().rev().take(5).find(|w| (w.0, w.1) == (sequence, count));
                    prop_assert_eq!(place.map(|w| (w.2, w.2 + count as i64 - 1)), Some((first, last)));
                }
                Err(UnknownProducer) => prop_assert!(sequence != 0),
                Err(OutOfOrderSequence) => prop_assert!(sequence != next),
                Err(_) => prop_assert!(false),
            }
            prop_assert!(producers.by_id.len() <= 2);
            prop_assert_eq!(producers.by_id.len(), producers.by_last_offset.len());
            let mut again = ProducerTable::new(2, InjectedBugs::default());
            let bytes = producers.encode();
            prop_assert!(again.decode_in_place(&mut &bytes[..]).is_some());
            prop_assert_eq!(&again, &producers);
            prop_assert!(again.decode_in_place(&mut &bytes[..bytes.len() - 1]).is_none());
        }
    }

    #[test]
    fn decoding_arbitrary_bytes_does_not_panic(bytes in prop::collection::vec(any::<u8>(), 0..90)) {
        let _ = ProducerTable::new(2, InjectedBugs::default()).decode_in_place(&mut &bytes[..]);
    }
}
