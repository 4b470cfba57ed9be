//! The record format of the broker workloads, and the events emitted for records.
//!
//! A value starts with a header that holds the writer id and the record number, so any reader can
//! identify it. The rest is a slice of a pool, at an offset derived from the header. A reader can
//! therefore verify the content without a stored copy. A producer numbers its records per
//! partition, so the records of a batch are consecutive. The record number also encodes the
//! partition and the kind of content. Each producer of a client is a separate writer.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use broker::audit::WriterId;
use broker::client::{BatchInfo, BatchOutcome, Fetched, ProducerHooks, RetryOverrides};
use broker::event::{ProducerBacklogEvent, RecordEvent};
use bytes::Bytes;
use generic_workloads::common::progress::AnySuccessTracker;
use generic_workloads::common::values::ValueContent;
use record::event::OpOutcome;
use seed::workload::Client;

use crate::workloads::kafka_content::{offset_in_pool, value_source_bytes};

/// The length of a value's header, which holds the writer id and the record number.
pub(crate) const VALUE_HEADER_LEN: u64 = 16;
/// The bit position of the partition within a record number.
const PARTITION_SHIFT: u32 = 40;
/// The bit position of the content kind within a record number.
const CONTENT_KIND_SHIFT: u32 = 60;

/// A shared handle to a workload's [`TopicWriteTracker`].
pub(crate) type SharedTopicWrites = Arc<TopicWriteTracker>;

/// Tracks the writes of a workload's producers to its topic.
#[derive(Default)]
pub(crate) struct TopicWriteTracker {
    /// A bitmask of the partitions to which a batch was sent.
    pub(crate) sent_partition_mask: AtomicU64,
    /// Whether any batch was acknowledged.
    pub(crate) success_tracker: AnySuccessTracker,
    /// Whether `replicas` exceeds the number of brokers, so that the topic cannot be created.
    pub(crate) has_too_few_brokers: AtomicBool,
}

/// Returns the writer id of one producer of a client.
fn make_writer_id(client: u64, producer: u64) -> u64 {
    WriterId::new(client, producer).0
}

/// Builds a record number from the content kind, the partition, and the sequence number within that
/// partition.
pub(crate) fn make_record_number(kind: ValueContent, partition: u32, sequence: u64) -> u64 {
    (kind as u64) << CONTENT_KIND_SHIFT | u64::from(partition) << PARTITION_SHIFT | sequence
}

/// Encodes a value's header.
fn encode_value_header(writer: u64, number: u64) -> [u8; VALUE_HEADER_LEN as usize] {
    let mut head = [0; VALUE_HEADER_LEN as usize];
    head[..8].copy_from_slice(&writer.to_be_bytes());
    head[8..].copy_from_slice(&number.to_be_bytes());
    head
}

/// Emits the events and client operations for one producer's batches.
pub(crate) struct BatchRecorder {
    pub(crate) client: Client,
    /// The index of this producer within its client.
    pub(crate) producer_index: u64,
    /// The number of producers that the client has.
    pub(crate) producer_count: u64,
    /// The writes of all producers of the workload.
    pub(crate) topic_writes: SharedTopicWrites,
    pub(crate) content_kind: ValueContent,
    pub(crate) acks: i16,
    pub(crate) idempotent: bool,
}

impl BatchRecorder {
    /// Returns the client operation id for batch number `batch`.
    fn op_id(&self, batch: u64) -> u64 {
        batch * self.producer_count + self.producer_index
    }

    /// Records the batch as an operation of its client.
    fn record_invocation(&self, batch: &BatchInfo<'_>) {
        self.client.record_invocation(
            self.op_id(batch.number),
            "produce",
            &batch.place.to_string(),
            batch.count,
        );
    }

    pub(crate) fn writer_id(&self) -> u64 {
        make_writer_id(self.client.number, self.producer_index)
    }
}

impl ProducerHooks for BatchRecorder {
    fn skips(&self, batch: u64) -> bool {
        self.client.skips_op(self.op_id(batch))
    }

    fn leaves(&self, batch: &BatchInfo<'_>) {
        let BatchInfo { place, count, .. } = *batch;
        self.topic_writes
            .sent_partition_mask
            .fetch_or(1 << (place.partition % 64), Ordering::Relaxed);
        self.record_invocation(batch);
        self.client.host.emit(RecordEvent::Sent {
            place: place.clone(),
            client: self.writer_id(),
            first: make_record_number(self.content_kind, place.partition, batch.first),
            count,
            acks: self.acks,
            idempotent: self.idempotent,
            since_ns: batch.since.0,
        });
    }

    fn ended(&self, batch: &BatchInfo<'_>, outcome: BatchOutcome) {
        let BatchInfo { place, count, attempts, .. } = *batch;
        // A batch that expired in the queue counts as a failed operation.
        if attempts == 0 {
            if self.skips(batch.number) {
                return self.skipped(batch);
            }
            self.record_invocation(batch);
        }
        let client = self.writer_id();
        let first = make_record_number(self.content_kind, place.partition, batch.first);
        let partition_id = place.clone();
        let acks = self.acks;
        let (event, op_outcome, version) = match outcome {
            BatchOutcome::Acked { offset } => {
                self.topic_writes.success_tracker.record_outcome(true);
                let acked = RecordEvent::Told {
                    place: partition_id,
                    client,
                    first,
                    count,
                    offset,
                    acks,
                    attempts,
                };
                (acked, OpOutcome::Ok, offset.max(0) as u64)
            }
            BatchOutcome::Failed { code, unknown } => {
                let op_outcome = if unknown { OpOutcome::Unknown } else { OpOutcome::Fail };
                let failed = RecordEvent::Failed {
                    place: partition_id,
                    client,
                    first,
                    count,
                    unknown,
                    code,
                    attempts,
                };
                (failed, op_outcome, 0)
            }
            BatchOutcome::LeftOut => return,
        };
        self.client.host.emit(event);
        self.client.record_return(self.op_id(batch.number), op_outcome, version, count);
    }

    fn skipped(&self, batch: &BatchInfo<'_>) {
        self.client.host.emit(ProducerBacklogEvent::OmittedByShrunkPlan { count: batch.count });
    }

    fn urged(&self) -> RetryOverrides {
        let overrides = self.client.read_retry_overrides();
        RetryOverrides { hurry: overrides.hurry, repeat: overrides.repeat.map(|(after, _)| after) }
    }
}

/// Consecutive records of one writer at consecutive offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct ConsecutiveRecords {
    writer_id: u64,
    first_record_number: u64,
    count: u64,
    first_offset: i64,
}

/// Returns the writer id and record number of a value, or `None` if the value is corrupt.
fn identify_record(value: &[u8]) -> Option<(u64, u64)> {
    let (head, content) = value.split_at_checked(VALUE_HEADER_LEN as usize)?;
    let number = |at: usize| head[at..at + 8].try_into().ok().map(u64::from_be_bytes);
    let writer = number(0)?;
    let number = number(8)?;
    let pool = value_source_bytes(
        ValueContent::ALL.get((number >> CONTENT_KIND_SHIFT) as usize).copied()?,
    );
    let start = offset_in_pool(&pool, writer, number);
    (pool.get(start..start + content.len())? == content).then_some((writer, number))
}

fn group_consecutive_records(records: &[(i64, Bytes)]) -> Vec<ConsecutiveRecords> {
    let mut runs: Vec<ConsecutiveRecords> = Vec::new();
    for (offset, value) in records {
        let (writer_id, first_record_number) =
            identify_record(value).unwrap_or((WriterId::CORRUPT.0, *offset as u64));
        let continues = |run: &&mut ConsecutiveRecords| {
            let next = (run.first_record_number + run.count, run.first_offset + run.count as i64);
            run.writer_id == writer_id && next == (first_record_number, *offset)
        };
        match runs.last_mut().filter(continues) {
            Some(run) => run.count += 1,
            None => runs.push(ConsecutiveRecords {
                writer_id,
                first_record_number,
                count: 1,
                first_offset: *offset,
            }),
        }
    }
    runs
}

/// Emits an event that the application is about to submit `count` records to its producer.
pub(crate) fn emit_submitted(client: &Client, count: u64) {
    client.host.emit(ProducerBacklogEvent::Submitted { count });
}

/// Emits an event for each run of fetched records. `is_read_back` is true after the final power
/// loss.
pub(crate) fn emit_reads(client: &Client, fetched: &Fetched<'_>, is_read_back: bool) {
    for run in group_consecutive_records(&fetched.records) {
        client.host.emit(RecordEvent::Read {
            place: fetched.place.clone(),
            client: run.writer_id,
            first: run.first_record_number,
            count: run.count,
            offset: run.first_offset,
            watermark: fetched.watermark,
            back: is_read_back,
        });
    }
}

/// Returns a record's value as its header and `content` bytes from `pool`.
pub(crate) fn build_value_parts(
    pool: &[u8],
    writer: u64,
    number: u64,
    content: u64,
) -> ([u8; VALUE_HEADER_LEN as usize], &[u8]) {
    let start = offset_in_pool(pool, writer, number);
    (encode_value_header(writer, number), &pool[start..start + content as usize])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn build_record_value(kind: ValueContent, writer: u64, number: u64, content: u64) -> Bytes {
        let pool = value_source_bytes(kind);
        let (head, content) = build_value_parts(&pool, writer, number, content);
        [&head[..], content].concat().into()
    }

    #[test]
    fn record_is_identified_unless_corrupt() {
        for kind in ValueContent::ALL.iter().copied() {
            let number = make_record_number(kind, 63, 1 << 39);
            let writer = make_writer_id(7, 127);
            let good = build_record_value(kind, writer, number, 100);
            assert_eq!(identify_record(&good), Some((writer, number)));
            assert_eq!(identify_record(&good[..VALUE_HEADER_LEN as usize]), Some((writer, number)));
            let mut bad = good.to_vec();
            bad[60] ^= 1;
            assert_eq!(identify_record(&bad), None);
            assert_eq!(identify_record(&good[..15]), None);
        }
        assert_eq!(identify_record(&[0xff; 40]), None);
    }

    #[test]
    fn record_numbers_are_consecutive_and_unique_per_partition() {
        let last = make_record_number(ValueContent::Random, 1, (1 << PARTITION_SHIFT) - 1);
        assert_eq!(last + 1, make_record_number(ValueContent::Random, 2, 0));
        assert_eq!(
            make_record_number(ValueContent::Json, 0, 5) + 1,
            make_record_number(ValueContent::Json, 0, 6)
        );
        assert_ne!(make_writer_id(1, 2), make_writer_id(2, 1));
    }

    #[test]
    fn consecutive_records_form_one_run() {
        let record = |writer, sequence, offset| {
            (
                offset,
                build_record_value(
                    ValueContent::Random,
                    writer,
                    make_record_number(ValueContent::Random, 0, sequence),
                    4,
                ),
            )
        };
        let read = [
            record(1, 5, 10),
            record(1, 6, 11),
            record(1, 7, 13),
            record(2, 8, 14),
            record(2, 8, 15),
            (16, Bytes::from_static(b"somebody else's")),
        ];
        let runs: Vec<(u64, u64, u64, i64)> = group_consecutive_records(&read)
            .iter()
            .map(|r| (r.writer_id, r.first_record_number, r.count, r.first_offset))
            .collect();
        let want = [
            (1, 5, 2, 10),
            (1, 7, 1, 13),
            (2, 8, 1, 14),
            (2, 8, 1, 15),
            (WriterId::CORRUPT.0, 16, 1, 16),
        ];
        assert_eq!(runs, want);
    }
}
