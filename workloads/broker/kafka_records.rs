//! The record format of the broker workloads, and the events emitted for records.
//!
//! A value starts with a header that holds the writer id and the record number, so any reader can
//! identify it. The rest is a slice of a pool, at an offset derived from the header. A reader can
//! therefore verify the content without a stored copy. A producer numbers its records per
//! partition, so the records of a batch are consecutive. The record number also encodes the
//! partition and the kind of content. Each producer of a client is a separate writer.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use broker::client::{Batch, Fetched, Outcome, RetryOverrides, Witness};
use broker::event::{ProducerEvent, RecordEvent};
use bytes::Bytes;
use seed::event::OpEnd;
use seed::workload::Client;

use crate::broker::kafka_content::{content_offset, pool};
use crate::common::progress::Progress;
use crate::common::values::Content;

/// The length of a value's header, which holds the writer id and the record number.
pub(crate) const HEADER_LEN: u64 = 16;
/// The bit positions of the partition and of the content kind within a record number.
const PARTITION_SHIFT: u32 = 40;
const KIND_SHIFT: u32 = 60;
/// The bit position of the producer's index within a writer id.
const PRODUCER_SHIFT: u32 = 32;
/// The writer id reported for a record whose value is corrupt.
const CORRUPT: u64 = u64::MAX;

/// A shared handle to a workload's [`TopicWrites`].
pub(crate) type SharedTopicWrites = Arc<TopicWrites>;

/// Tracks the writes of a workload's producers to its topic.
#[derive(Default)]
pub(crate) struct TopicWrites {
    /// A bitmask of the partitions to which a batch was sent.
    pub(crate) partitions: AtomicU64,
    /// Whether any batch was acknowledged.
    pub(crate) progress: Progress,
    /// Whether `replicas` exceeds the number of brokers, so that the topic cannot be created.
    pub(crate) too_few_brokers: AtomicBool,
}

/// Returns the writer id of one producer of a client.
pub(crate) fn writer(client: u64, producer: u64) -> u64 {
    client | producer << PRODUCER_SHIFT
}

/// Builds a record number from the content kind, the partition, and the sequence number within that
/// partition.
pub(crate) fn number(kind: Content, partition: u32, sequence: u64) -> u64 {
    (kind as u64) << KIND_SHIFT | u64::from(partition) << PARTITION_SHIFT | sequence
}

/// Encodes a value's header.
fn header(writer: u64, number: u64) -> [u8; HEADER_LEN as usize] {
    let mut head = [0; HEADER_LEN as usize];
    head[..8].copy_from_slice(&writer.to_be_bytes());
    head[8..].copy_from_slice(&number.to_be_bytes());
    head
}

/// Emits the events and client operations for one producer's batches.
pub(crate) struct BatchRecorder {
    pub(crate) client: Client,
    /// The index of this producer within its client.
    pub(crate) producer: u64,
    /// The number of producers that the client has.
    pub(crate) producers: u64,
    /// The writes of all producers of the workload.
    pub(crate) written: SharedTopicWrites,
    pub(crate) kind: Content,
    pub(crate) acks: i16,
    pub(crate) idempotent: bool,
}

impl BatchRecorder {
    /// Returns the client operation id for batch number `batch`.
    fn op(&self, batch: u64) -> u64 {
        batch * self.producers + self.producer
    }

    /// Records the batch as an operation of its client.
    fn invoke(&self, batch: &Batch<'_>) {
        self.client.invoked(
            self.op(batch.number),
            "produce",
            &batch.place.to_string(),
            batch.count,
        );
    }

    fn writer(&self) -> u64 {
        writer(self.client.number, self.producer)
    }
}

impl Witness for BatchRecorder {
    fn skips(&self, batch: u64) -> bool {
        self.client.skips(self.op(batch))
    }

    fn leaves(&self, batch: &Batch<'_>) {
        let Batch { place, count, .. } = *batch;
        self.written.partitions.fetch_or(1 << (place.partition % 64), Ordering::Relaxed);
        self.invoke(batch);
        self.client.host.emit(RecordEvent::Sent {
            place: place.clone(),
            client: self.writer(),
            first: number(self.kind, place.partition, batch.first),
            count,
            acks: self.acks,
            idempotent: self.idempotent,
            since_ns: batch.since.0,
        });
    }

    fn ended(&self, batch: &Batch<'_>, outcome: Outcome) {
        let Batch { place, count, attempts, .. } = *batch;
        // A batch that expired in the queue counts as a failed operation.
        if attempts == 0 {
            if self.skips(batch.number) {
                return self.skipped(batch);
            }
            self.invoke(batch);
        }
        let client = self.writer();
        let first = number(self.kind, place.partition, batch.first);
        let place = place.clone();
        let acks = self.acks;
        let (event, end, version) = match outcome {
            Outcome::Acked { offset } => {
                self.written.progress.note(true);
                let acked =
                    RecordEvent::Told { place, client, first, count, offset, acks, attempts };
                (acked, OpEnd::Ok, offset.max(0) as u64)
            }
            Outcome::Failed { code, unknown } => {
                let end = if unknown { OpEnd::Unknown } else { OpEnd::Fail };
                let failed =
                    RecordEvent::Failed { place, client, first, count, unknown, code, attempts };
                (failed, end, 0)
            }
            Outcome::LeftOut => return,
        };
        self.client.host.emit(event);
        self.client.returned(self.op(batch.number), end, version, count);
    }

    fn skipped(&self, batch: &Batch<'_>) {
        self.client.host.emit(ProducerEvent::Omitted { count: batch.count });
    }

    fn urged(&self) -> RetryOverrides {
        let urges = self.client.urges();
        RetryOverrides { hurry: urges.hurry, repeat: urges.repeat.map(|(after, _)| after) }
    }
}

/// Consecutive records of one writer at consecutive offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct RecordRun {
    client: u64,
    first: u64,
    count: u64,
    offset: i64,
}

/// Returns the writer id and record number of a value, or `None` if the value is corrupt.
fn identify(value: &[u8]) -> Option<(u64, u64)> {
    let (head, content) = value.split_at_checked(HEADER_LEN as usize)?;
    let number = |at: usize| head[at..at + 8].try_into().ok().map(u64::from_be_bytes);
    let writer = number(0)?;
    let number = number(8)?;
    let pool = pool(Content::ALL.get((number >> KIND_SHIFT) as usize).copied()?);
    let start = content_offset(&pool, writer, number);
    (pool.get(start..start + content.len())? == content).then_some((writer, number))
}

fn runs(records: &[(i64, Bytes)]) -> Vec<RecordRun> {
    let mut runs: Vec<RecordRun> = Vec::new();
    for (offset, value) in records {
        let (client, first) = identify(value).unwrap_or((CORRUPT, *offset as u64));
        let continues = |run: &&mut RecordRun| {
            let next = (run.first + run.count, run.offset + run.count as i64);
            run.client == client && next == (first, *offset)
        };
        match runs.last_mut().filter(continues) {
            Some(run) => run.count += 1,
            None => runs.push(RecordRun { client, first, count: 1, offset: *offset }),
        }
    }
    runs
}

/// Emits an event that the application is about to submit `count` records to its producer.
pub(crate) fn submit(client: &Client, count: u64) {
    client.host.emit(ProducerEvent::Submitted { count });
}

/// Emits an event for each run of fetched records. `is_read_back` is true after the final power
/// loss.
pub(crate) fn emit_reads(client: &Client, fetched: &Fetched<'_>, is_read_back: bool) {
    for RecordRun { client: writer, first, count, offset } in runs(&fetched.records) {
        client.host.emit(RecordEvent::Read {
            place: fetched.place.clone(),
            client: writer,
            first,
            count,
            offset,
            watermark: fetched.watermark,
            back: is_read_back,
        });
    }
}

/// Returns a record's value as its header and `content` bytes from `pool`.
pub(crate) fn value(
    pool: &[u8],
    writer: u64,
    number: u64,
    content: u64,
) -> ([u8; HEADER_LEN as usize], &[u8]) {
    let start = content_offset(pool, writer, number);
    (header(writer, number), &pool[start..start + content as usize])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bytes(kind: Content, writer: u64, number: u64, content: u64) -> Bytes {
        let pool = pool(kind);
        let (head, content) = value(&pool, writer, number, content);
        [&head[..], content].concat().into()
    }

    #[test]
    fn record_is_identified_unless_corrupt() {
        for kind in Content::ALL.iter().copied() {
            let number = number(kind, 63, 1 << 39);
            let writer = writer(7, 127);
            let good = bytes(kind, writer, number, 100);
            assert_eq!(identify(&good), Some((writer, number)));
            assert_eq!(identify(&good[..HEADER_LEN as usize]), Some((writer, number)));
            let mut bad = good.to_vec();
            bad[60] ^= 1;
            assert_eq!(identify(&bad), None);
            assert_eq!(identify(&good[..15]), None);
        }
        assert_eq!(identify(&[0xff; 40]), None);
    }

    #[test]
    fn record_numbers_are_consecutive_and_unique_per_partition() {
        let last = number(Content::Random, 1, (1 << PARTITION_SHIFT) - 1);
        assert_eq!(last + 1, number(Content::Random, 2, 0));
        assert_eq!(number(Content::Json, 0, 5) + 1, number(Content::Json, 0, 6));
        assert_ne!(writer(1, 2), writer(2, 1));
    }

    #[test]
    fn consecutive_records_form_one_run() {
        let record = |writer, sequence, offset| {
            (offset, bytes(Content::Random, writer, number(Content::Random, 0, sequence), 4))
        };
        let read = [
            record(1, 5, 10),
            record(1, 6, 11),
            record(1, 7, 13),
            record(2, 8, 14),
            record(2, 8, 15),
            (16, Bytes::from_static(b"somebody else's")),
        ];
        let runs: Vec<(u64, u64, u64, i64)> =
            runs(&read).iter().map(|r| (r.client, r.first, r.count, r.offset)).collect();
        let want =
            [(1, 5, 2, 10), (1, 7, 1, 13), (2, 8, 1, 14), (2, 8, 1, 15), (CORRUPT, 16, 1, 16)];
        assert_eq!(runs, want);
    }
}
