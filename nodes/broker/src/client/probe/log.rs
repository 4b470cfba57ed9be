//! What a partition's log must hold, and what a fetch must return from it.

use bytes::Bytes;

use super::conversation::Conversation;
use crate::batch::{BatchBuilder, Codec};

/// An idempotent producer's position in one partition.
#[derive(Clone, Copy)]
pub(super) struct Sequence {
    pub(super) producer_id: i64,
    pub(super) epoch: i16,
    pub(super) next: i32,
}

/// An encoded record batch.
#[derive(Clone)]
pub(super) struct ScriptedBatch {
    pub(super) bytes: Bytes,
    pub(super) record_count: i32,
}

impl ScriptedBatch {
    pub(super) fn new(
        codec: Codec,
        record_count: i32,
        value: &[u8],
        sequence: Option<Sequence>,
    ) -> Self {
        let mut builder = BatchBuilder::new(codec, value.len());
        (0..record_count).for_each(|_| builder.push(0, None, Some(&[value])));
        let bytes = builder.finish(sequence.map(|it| (it.producer_id, it.epoch, it.next)));
        ScriptedBatch { bytes, record_count }
    }

    /// Samples an uncompressed batch of one to three short records.
    pub(super) fn sample(talk: &Conversation, sequence: Option<Sequence>) -> Self {
        let value = vec![talk.below(256) as u8; 1 + talk.below(40)];
        ScriptedBatch::new(Codec::None, talk.pick(&[1, 2, 3]), &value, sequence)
    }
}

#[derive(Clone, Default)]
pub(super) struct LogModel {
    pub(super) start: i64,
    pub(super) end: i64,
    /// Each batch as a consumer receives it, after its end offset.
    batches: Vec<(i64, Vec<u8>)>,
}

impl LogModel {
    /// Appends `batch`, and returns its base offset.
    pub(super) fn append(&mut self, batch: &ScriptedBatch, leader_epoch: i32) -> i64 {
        let base_offset = self.end;
        // The leader changes only these two fields of the header.
        let mut stored = batch.bytes.to_vec();
        stored[..8].copy_from_slice(&base_offset.to_be_bytes());
        stored[12..16].copy_from_slice(&leader_epoch.to_be_bytes());
        self.end += i64::from(batch.record_count);
        self.batches.push((self.end, stored));
        base_offset
    }

    /// Returns the batch that contains `offset`, and all later ones.
    pub(super) fn batches_from(&self, offset: i64) -> impl Iterator<Item = &[u8]> {
        self.batches.iter().filter(move |(end, _)| *end > offset).map(|(_, batch)| &batch[..])
    }

    /// Returns the batches from `offset` on that fit in `limit` bytes. A response's first batch
    /// may exceed the limit (KIP-74).
    pub(super) fn read(&self, offset: i64, limit: usize, is_response_empty: bool) -> Vec<u8> {
        let mut records = Vec::new();
        for batch in self.batches_from(offset) {
            let is_exempt = is_response_empty && records.is_empty();
            if records.len() + batch.len() > limit && !is_exempt {
                break;
            }
            records.extend_from_slice(batch);
        }
        records
    }
}
