//! A partition's state for idempotent producers: the sequence numbers of each producer's last five
//! batches. A batch that matches one of them is a duplicate and is acknowledged again with its
//! original offsets. A batch with the next sequence number is new. Any other batch is out of order,
//! even an older one. Clients treat "duplicate" as "stored", which cannot be confirmed for a batch
//! with different boundaries. The state is derived from the log alone, so replicas with the same
//! log have the same state. Source: Kafka's `ProducerStateManager`.
//!
//! Kafka accepts any sequence number from an unknown producer, but this broker requires 0.
//! Otherwise a new leader could accept a producer's second batch before its first, and then reject
//! the first forever. Such a batch gets "out of order", so the client resends the missing batches.
//! If the producer may have been evicted, it gets "unknown producer" instead, so the client
//! restarts its sequence. The producer that wrote least recently is evicted first.
//!
//! Not supported: transactions, time-based expiry.

use std::collections::{BTreeMap, VecDeque};

use bytes::Buf;

use super::AppendError;
use crate::audit::ProducedBatch;
use crate::batch::{BatchHeader, RecordBatch};
use crate::rules::InjectedBugs;

/// The number of recent batches tracked per producer.
const MAX_TRACKED_BATCHES: usize = 5;

/// The sequence numbers and offsets of a batch in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct BatchMetadata {
    base_sequence: i32,
    record_count: i32,
    first_offset: i64,
    last_offset: i64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct ProducerState {
    epoch: i16,
    /// The producer's most recent batches, oldest first. Never empty.
    recent_batches: VecDeque<BatchMetadata>,
}

/// The result of the sequence check for an accepted batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SequenceCheck {
    /// The batch is new and must be appended.
    New,
    /// The batch is already in the log, with these first and last offsets.
    Duplicate(i64, i64),
}

/// The state of a partition's idempotent producers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ProducerTable {
    /// Whether untracked producers may have written before the start of the log.
    pub(crate) may_be_incomplete: bool,
    pub(super) capacity: usize,
    injected_bugs: InjectedBugs,
    by_id: BTreeMap<i64, ProducerState>,
    /// Maps each producer's last written offset to its id, for eviction.
    by_last_offset: BTreeMap<i64, i64>,
}

/// Adds `count` to a sequence number. Sequence numbers wrap to 0 after 2^31 - 1.
fn advance_sequence(sequence: i32, count: i32) -> i32 {
    ((i64::from(sequence) + i64::from(count)) & i64::from(i32::MAX)) as i32
}

impl ProducerTable {
    /// Creates an empty table that tracks up to `limit` producers.
    pub(crate) fn new(limit: u64, injected_bugs: InjectedBugs) -> ProducerTable {
        let capacity = usize::try_from(limit.max(1)).unwrap_or(usize::MAX);
        ProducerTable { capacity, injected_bugs, ..ProducerTable::default() }
    }

    /// Whether no producer is tracked.
    pub(crate) fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    /// Returns an empty table with the same configuration.
    pub(crate) fn empty_copy(&self) -> ProducerTable {
        ProducerTable { by_id: BTreeMap::new(), by_last_offset: BTreeMap::new(), ..*self }
    }

    /// Checks a batch's producer epoch and sequence number, and classifies it as new or duplicate.
    pub(crate) fn check_sequence(
        &self,
        header: &BatchHeader,
    ) -> Result<SequenceCheck, AppendError> {
        if header.producer_id < 0 {
            return Ok(SequenceCheck::New);
        }
        let sequence = header.base_sequence;
        let Some(known) = self.by_id.get(&header.producer_id) else {
            // A complete table that is not full has never evicted a producer.
            return match sequence {
                0 => Ok(SequenceCheck::New),
                _ if self.injected_bugs.producers_not_rebuilt => Ok(SequenceCheck::New),
                _ if self.by_id.len() < self.capacity && !self.may_be_incomplete => {
                    Err(AppendError::OutOfOrderSequence)
                }
                _ => Err(AppendError::UnknownProducer),
            };
        };
        if header.producer_epoch < known.epoch {
            if self.injected_bugs.producer_epoch_unchecked {
                return Ok(SequenceCheck::New);
            }
            return Err(AppendError::InvalidProducerEpoch);
        }
        if header.producer_epoch > known.epoch {
            return match sequence {
                0 => Ok(SequenceCheck::New),
                _ => Err(AppendError::OutOfOrderSequence),
            };
        }
        let count = header.last_offset_delta + 1;
        let same = |w: &&BatchMetadata| w.base_sequence == sequence && w.record_count == count;
        if let Some(written) = known.recent_batches.iter().find(same) {
            return Ok(SequenceCheck::Duplicate(written.first_offset, written.last_offset));
        }
        let last = known.recent_batches.back().expect("a tracked producer has at least one batch");
        let next = advance_sequence(last.base_sequence, last.record_count);
        // Sequence numbers wrap, so one that is less than half the range behind is older.
        let ahead = sequence.wrapping_sub(next) & i32::MAX;
        match ahead {
            0 => Ok(SequenceCheck::New),
            _ if ahead >= 1 << 30 && self.injected_bugs.window_of_one => Ok(SequenceCheck::New),
            _ => Err(AppendError::OutOfOrderSequence),
        }
    }

    /// Records a batch that was appended to the log.
    pub(crate) fn track_appended_batch(&mut self, batch: &RecordBatch) {
        let header = batch.header();
        if header.producer_id < 0 {
            return;
        }
        let written = BatchMetadata {
            base_sequence: header.base_sequence,
            record_count: header.last_offset_delta + 1,
            first_offset: batch.first_offset(),
            last_offset: batch.last_offset(),
        };
        self.push_batch_metadata(header.producer_id, header.producer_epoch, written);
        if self.by_id.len() > self.capacity
            && let Some((_, oldest)) = self.by_last_offset.pop_first()
        {
            self.by_id.remove(&oldest);
        }
    }

    fn push_batch_metadata(&mut self, id: i64, epoch: i16, written: BatchMetadata) {
        let fresh =
            ProducerState { epoch, recent_batches: VecDeque::with_capacity(MAX_TRACKED_BATCHES) };
        let producer = self.by_id.entry(id).or_insert(fresh);
        if let Some(last) = producer.recent_batches.back() {
            self.by_last_offset.remove(&last.last_offset);
        }
        if producer.epoch != epoch {
            (producer.epoch, producer.recent_batches) =
                (epoch, VecDeque::with_capacity(MAX_TRACKED_BATCHES));
        }
        let limit = if self.injected_bugs.window_of_one { 1 } else { MAX_TRACKED_BATCHES };
        while producer.recent_batches.len() >= limit {
            producer.recent_batches.pop_front();
        }
        producer.recent_batches.push_back(written);
        self.by_last_offset.insert(written.last_offset, id);
    }

    pub(super) fn audit_batches(&self) -> BTreeMap<i64, Vec<ProducedBatch>> {
        let batches = |producer: &ProducerState| {
            let describe = |batch: &BatchMetadata| ProducedBatch {
                producer_epoch: producer.epoch,
                sequence: batch.base_sequence,
                first_offset: batch.first_offset,
                last_offset: batch.last_offset,
            };
            producer.recent_batches.iter().map(describe).collect()
        };
        self.by_id.iter().map(|(id, producer)| (*id, batches(producer))).collect()
    }

    /// Encodes each producer's id, epoch, batch count and batches.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        out.extend_from_slice(&(self.by_id.len() as u32).to_be_bytes());
        for (id, producer) in &self.by_id {
            out.extend_from_slice(&id.to_be_bytes());
            out.extend_from_slice(&producer.epoch.to_be_bytes());
            out.push(producer.recent_batches.len() as u8);
            for written in &producer.recent_batches {
                out.extend_from_slice(&written.base_sequence.to_be_bytes());
                out.extend_from_slice(&written.record_count.to_be_bytes());
                out.extend_from_slice(&written.first_offset.to_be_bytes());
                out.extend_from_slice(&written.last_offset.to_be_bytes());
            }
        }
        out
    }

    /// Replaces the table with one decoded from the front of `from`, as written by `encode`.
    pub(crate) fn decode_in_place(&mut self, from: &mut &[u8]) -> Option<()> {
        (self.by_id, self.by_last_offset) = (BTreeMap::new(), BTreeMap::new());
        let count = from.try_get_u32().ok()?;
        for _ in 0..count {
            let id = from.try_get_i64().ok()?;
            let epoch = from.try_get_i16().ok()?;
            let batches = from.try_get_u8().ok()?;
            if batches == 0 {
                return None;
            }
            for _ in 0..batches {
                let base_sequence = from.try_get_i32().ok()?;
                let record_count = from.try_get_i32().ok()?;
                let first_offset = from.try_get_i64().ok()?;
                let last_offset = from.try_get_i64().ok()?;
                self.push_batch_metadata(
                    id,
                    epoch,
                    BatchMetadata { base_sequence, record_count, first_offset, last_offset },
                );
            }
        }
        // The capacity may have been larger when the table was encoded.
        while self.by_id.len() > self.capacity {
            let (_, oldest) = self.by_last_offset.pop_first()?;
            self.by_id.remove(&oldest);
        }
        Some(())
    }
}

#[cfg(test)]
#[path = "producers_tests.rs"]
mod tests;
