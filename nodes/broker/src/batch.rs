//! Kafka's record batch format, version 2. Producers, brokers and consumers all use the same bytes.
//! A broker may change only the *stamp*: the first 16 bytes, which hold the base offset and the
//! leader epoch and are not covered by the checksum. External input is validated here before any
//! memory is allocated for it.
//!
//! Not supported: legacy message sets (rejected), transactions and control batches (rejected if a
//! producer sends them), and broker-assigned timestamps. Source: the `RecordBatch` section of
//! Kafka's documentation.

mod codec;
mod gzip;
mod lz4;
mod records;
mod snappy;
mod unpack;
mod walk;
mod zstd;

#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::fmt;

use bytes::{Bytes, BytesMut};
use host::Chunks;

pub use codec::Codec;
pub(crate) use records::{BatchBuilder, decode_records};
#[cfg(test)]
pub(crate) use records::{Record, encode_batch, with_checksum};
pub(crate) use walk::find_record_by_timestamp;

use crate::config::BrokerSettings;

/// The length of a batch header in bytes. The first record follows it.
pub(crate) const HEADER_LEN: usize = 61;
/// The position after the length field. The batch length counts the bytes from here on.
const LENGTH_FIELD_END: usize = 12;
/// The length of the stamp: base offset, batch length and leader epoch. A broker never changes
/// later bytes.
pub(crate) const BROKER_STAMP_LEN: usize = 16;
/// The position of the first byte that the checksum covers.
const CRC_DATA_START: usize = 21;

const ATTR_TRANSACTIONAL: i16 = 0x10;
const ATTR_CONTROL: i16 = 0x20;
const ATTR_LOG_APPEND_TIME: i16 = 0x08;

/// The parsed header of a record batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct BatchHeader {
    /// The offset of the first record.
    pub(crate) base_offset: i64,
    /// The epoch of the leader that assigned the offsets.
    pub(crate) leader_epoch: i32,
    /// CRC-32C over everything from the attributes on.
    pub(crate) crc: u32,
    /// Flags for the codec, the timestamp type, and transactional and control batches.
    pub(crate) attributes: i16,
    /// The last record's offset, relative to `base_offset`.
    pub(crate) last_offset_delta: i32,
    /// The base for the records' timestamp deltas, in ms since the Unix epoch.
    pub(crate) base_timestamp: i64,
    /// The largest record timestamp, in ms since the Unix epoch.
    pub(crate) max_timestamp: i64,
    /// The id of the idempotent producer, or -1 if the producer is not idempotent.
    pub(crate) producer_id: i64,
    /// The epoch of the idempotent producer.
    pub(crate) producer_epoch: i16,
    /// The sequence number of the first record.
    pub(crate) base_sequence: i32,
    /// The number of records.
    pub(crate) record_count: i32,
}

/// A record batch with a valid header and checksum. Clones share the bytes.
#[derive(Clone)]
pub(crate) struct RecordBatch {
    header: BatchHeader,
    memory_layout: BatchBytes,
}

/// The layout of a batch's bytes in memory.
#[derive(Clone)]
enum BatchBytes {
    /// One contiguous slice.
    Contiguous(Bytes),
    /// Two slices: the 16-byte stamp that a broker wrote, and the remaining bytes from the
    /// producer.
    SplitAfterPrefix(Bytes, Bytes),
}

/// The source of the bytes, which determines how strictly they are validated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BatchOrigin {
    /// A client. Exactly one batch is allowed, and its records are parsed and counted.
    Producer,
    /// Another broker, or this broker's disk. Any number of batches is allowed, and only headers
    /// and checksums are checked. A truncated last batch is ignored.
    BrokerOrDisk,
}

/// The limit on a batch's decompressed size, in bytes. It equals the largest zstd window allowed.
const MAX_DECOMPRESSED_BYTES: usize = 128 << 20;
/// The limit on the decompression buffer, in bytes. Only one batch at a time may exceed it.
const MAX_BUFFERED_BYTES: usize = 16 << 20;

/// Size limits for requests and record batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SizeLimits {
    /// The maximum size of a batch on the wire, compressed or not, in bytes.
    pub(crate) batch_max: usize,
    /// The maximum decompressed size of a batch's records, in bytes.
    pub(crate) decompressed_max: usize,
    /// The maximum number of bytes that a codec may buffer without taking the large-buffer lock.
    pub(crate) buffered_max: usize,
    /// The maximum size of a request, in bytes.
    pub(crate) request_max: usize,
}

impl SizeLimits {
    /// Derives the limits from the settings `message_max` and `request_max`.
    pub(crate) fn new(message_max: u64, request_max: u64) -> SizeLimits {
        let bytes = |size: u64| usize::try_from(size).unwrap_or(usize::MAX);
        let batch_max = bytes(message_max);
        SizeLimits {
            batch_max,
            decompressed_max: batch_max.max(MAX_DECOMPRESSED_BYTES),
            buffered_max: batch_max.max(MAX_BUFFERED_BYTES),
            // An oversized batch must still be read, so that it can be rejected as too large.
            request_max: bytes(request_max).max(batch_max.saturating_mul(2)),
        }
    }

    /// Derives the limits from the broker's settings.
    pub(crate) fn from_settings(own: &BrokerSettings) -> SizeLimits {
        SizeLimits::new(own.message_max.0, own.request_max.0)
    }

    /// Returns the error message for the producer of a rejected batch that is `bytes` long.
    pub(crate) fn rejection_message(&self, error: BatchError, bytes: u64) -> String {
        match error {
            BatchError::TooLarge if bytes > self.batch_max as u64 => {
                format!(
                    "a batch of {bytes} bytes; this broker takes {} (message_max)",
                    self.batch_max
                )
            }
            BatchError::TooLarge => {
                format!(
                    "a batch unpacks to more than this broker allows, {} bytes",
                    self.decompressed_max
                )
            }
            other => other.to_string(),
        }
    }

    /// Returns the limit on a connection's in-flight request bytes, above which no further request
    /// is read. It allows two maximum-size batches or many small ones.
    pub(crate) fn max_in_flight_request_bytes(&self) -> u64 {
        (self.batch_max as u64).saturating_mul(2).max(1 << 20)
    }
}

/// The reason that a batch is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BatchError {
    /// The length, checksum or header is invalid.
    Corrupt(&'static str),
    /// The batch exceeds a size limit, before or after decompression.
    TooLarge,
    /// The batch uses a legacy message format.
    UnsupportedMagic,
    /// The compression codec is unknown.
    UnsupportedCodec,
    /// The records do not match the header.
    InvalidRecord(&'static str),
    /// The batch requests broker-assigned timestamps (`LogAppendTime`).
    UsesLogAppendTime,
    /// The batch belongs to a transaction.
    Transactional,
}

impl BatchError {
    /// Returns the Kafka error code and the error message.
    fn code_and_message(self) -> (i16, &'static str) {
        match self {
            BatchError::Corrupt(why) => (2, why),
            BatchError::TooLarge => (10, "a batch is too large"),
            BatchError::UsesLogAppendTime => {
                (32, "a producer's batch must not use LogAppendTime timestamps")
            }
            BatchError::UnsupportedMagic => (43, "a batch is not of format 2"),
            BatchError::Transactional => (48, "transactions are not supported"),
            BatchError::UnsupportedCodec => (76, "a batch uses an unknown compression codec"),
            BatchError::InvalidRecord(why) => (87, why),
        }
    }

    /// Returns the Kafka error code.
    pub(crate) fn code(self) -> i16 {
        self.code_and_message().0
    }
}

impl fmt::Display for BatchError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.code_and_message().1)
    }
}

impl BatchHeader {
    /// Parses the first 61 bytes of a batch without validating them.
    fn parse(bytes: &[u8; HEADER_LEN]) -> BatchHeader {
        BatchHeader {
            base_offset: i64::from_be_bytes(array_at(bytes, 0)),
            leader_epoch: i32::from_be_bytes(array_at(bytes, 12)),
            crc: u32::from_be_bytes(array_at(bytes, 17)),
            attributes: i16::from_be_bytes(array_at(bytes, 21)),
            last_offset_delta: i32::from_be_bytes(array_at(bytes, 23)),
            base_timestamp: i64::from_be_bytes(array_at(bytes, 27)),
            max_timestamp: i64::from_be_bytes(array_at(bytes, 35)),
            producer_id: i64::from_be_bytes(array_at(bytes, 43)),
            producer_epoch: i16::from_be_bytes(array_at(bytes, 51)),
            base_sequence: i32::from_be_bytes(array_at(bytes, 53)),
            record_count: i32::from_be_bytes(array_at(bytes, 57)),
        }
    }

    /// Returns the compression codec of the records.
    pub(crate) fn codec(&self) -> Result<Codec, BatchError> {
        Codec::from_attributes(self.attributes)
    }
}

/// Returns the `N` bytes that start at index `at`.
pub(crate) fn array_at<const N: usize>(bytes: &[u8], at: usize) -> [u8; N] {
    let mut out = [0; N];
    out.copy_from_slice(&bytes[at..at + N]);
    out
}

impl fmt::Debug for RecordBatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} of {} bytes", self.header, self.len())
    }
}

impl PartialEq for RecordBatch {
    fn eq(&self, other: &RecordBatch) -> bool {
        self.header == other.header && self.to_chunks() == other.to_chunks()
    }
}

impl BatchBytes {
    /// Returns the bytes after the 16-byte stamp.
    fn bytes_after_prefix(&self) -> Bytes {
        match self {
            BatchBytes::Contiguous(whole) => whole.slice(BROKER_STAMP_LEN..),
            BatchBytes::SplitAfterPrefix(_, rest) => rest.clone(),
        }
    }

    fn header_bytes(&self) -> [u8; HEADER_LEN] {
        let mut head = [0; HEADER_LEN];
        match self {
            BatchBytes::Contiguous(whole) => head.copy_from_slice(&whole[..HEADER_LEN]),
            BatchBytes::SplitAfterPrefix(stamp, rest) => {
                head[..BROKER_STAMP_LEN].copy_from_slice(stamp);
                head[BROKER_STAMP_LEN..].copy_from_slice(&rest[..HEADER_LEN - BROKER_STAMP_LEN]);
            }
        }
        head
    }

    /// Returns the bytes that the checksum covers.
    fn crc_data(&self) -> &[u8] {
        match self {
            BatchBytes::Contiguous(whole) => &whole[CRC_DATA_START..],
            BatchBytes::SplitAfterPrefix(_, rest) => &rest[CRC_DATA_START - BROKER_STAMP_LEN..],
        }
    }

    fn len(&self) -> usize {
        match self {
            BatchBytes::Contiguous(whole) => whole.len(),
            BatchBytes::SplitAfterPrefix(_, rest) => BROKER_STAMP_LEN + rest.len(),
        }
    }
}

impl RecordBatch {
    /// The parsed header.
    pub(crate) fn header(&self) -> &BatchHeader {
        &self.header
    }

    /// The compression codec, or `None` if it is unknown.
    pub(crate) fn codec(&self) -> Option<Codec> {
        self.header.codec().ok()
    }

    /// The offset of the first record.
    pub(crate) fn first_offset(&self) -> i64 {
        self.header.base_offset
    }

    /// The offset of the last record.
    pub(crate) fn last_offset(&self) -> i64 {
        self.header.base_offset + i64::from(self.header.last_offset_delta)
    }

    /// The size in bytes, which is the same on the wire and on disk.
    pub(crate) fn len(&self) -> u64 {
        self.memory_layout.len() as u64
    }

    /// Returns this batch with the given base offset and leader epoch. The offset of the last
    /// record must not overflow.
    pub(crate) fn with_offset_and_epoch(&self, base_offset: i64, epoch: i32) -> RecordBatch {
        if self.header.base_offset == base_offset && self.header.leader_epoch == epoch {
            return self.clone();
        }
        let mut stamp = [0; BROKER_STAMP_LEN];
        stamp[..8].copy_from_slice(&base_offset.to_be_bytes());
        let length = (self.memory_layout.len() - LENGTH_FIELD_END) as i32;
        stamp[8..LENGTH_FIELD_END].copy_from_slice(&length.to_be_bytes());
        stamp[LENGTH_FIELD_END..].copy_from_slice(&epoch.to_be_bytes());
        let header = BatchHeader { base_offset, leader_epoch: epoch, ..self.header.clone() };
        let memory_layout = BatchBytes::SplitAfterPrefix(
            Bytes::copy_from_slice(&stamp),
            self.memory_layout.bytes_after_prefix(),
        );
        RecordBatch { header, memory_layout }
    }

    /// Returns the encoded batch. The producer's bytes are shared, not copied.
    pub(crate) fn to_chunks(&self) -> Chunks {
        match &self.memory_layout {
            BatchBytes::Contiguous(whole) => whole.clone().into(),
            BatchBytes::SplitAfterPrefix(stamp, rest) => {
                let mut out = Chunks::from(stamp.clone());
                out.push(rest.clone());
                out
            }
        }
    }

    /// Returns the records without decompressing them.
    fn records_bytes(&self) -> Bytes {
        self.memory_layout.bytes_after_prefix().slice(HEADER_LEN - BROKER_STAMP_LEN..)
    }

    /// Prepares the batch to outlive its message, in which its partition takes `partition_bytes` of
    /// `message_bytes`. A shared batch keeps the whole message in memory, so it is copied if most
    /// of the message belongs to other partitions.
    pub(crate) fn into_retained(self, partition_bytes: u64, message_bytes: u64) -> RecordBatch {
        if 2 * partition_bytes < message_bytes { self.deep_copy() } else { self }
    }

    /// Returns a copy of the batch in its own allocation.
    pub(crate) fn deep_copy(&self) -> RecordBatch {
        let mut whole = BytesMut::with_capacity(self.memory_layout.len());
        for chunk in self.to_chunks().parts() {
            whole.extend_from_slice(chunk);
        }
        RecordBatch {
            header: self.header.clone(),
            memory_layout: BatchBytes::Contiguous(whole.freeze()),
        }
    }
}

/// Returns the total length of the batch at the start of `bytes`, or `None` if the length field is
/// incomplete.
fn peek_batch_len(bytes: &[u8], max_len: usize) -> Result<Option<usize>, BatchError> {
    if bytes.len() < LENGTH_FIELD_END {
        return Ok(None);
    }
    let length = usize::try_from(i32::from_be_bytes(array_at(bytes, 8)))
        .map_err(|_| BatchError::Corrupt("a batch's length is negative"))?;
    // All format versions have the magic byte at the same position and define the length in the
    // same way.
    if let Some(&magic) = bytes.get(BROKER_STAMP_LEN) {
        check_magic(magic)?;
    }
    if length < HEADER_LEN - LENGTH_FIELD_END {
        return Err(BatchError::Corrupt("a batch is shorter than its header"));
    }
    if length > max_len.saturating_sub(LENGTH_FIELD_END) {
        return Err(BatchError::TooLarge);
    }
    Ok(Some(LENGTH_FIELD_END + length))
}

fn check_magic(magic: u8) -> Result<(), BatchError> {
    match magic {
        2 => Ok(()),
        0 | 1 => Err(BatchError::UnsupportedMagic),
        _ => Err(BatchError::Corrupt("a batch's format is unknown")),
    }
}

/// Validates the header and checksum, and returns the batch.
fn validate_batch(memory_layout: BatchBytes) -> Result<RecordBatch, BatchError> {
    let head = memory_layout.header_bytes();
    check_magic(head[BROKER_STAMP_LEN])?;
    let header = BatchHeader::parse(&head);
    if crc32c::crc32c(memory_layout.crc_data()) != header.crc {
        return Err(BatchError::Corrupt("a batch's checksum is wrong"));
    }
    check_count_and_offsets(&header)?;
    Ok(RecordBatch { header, memory_layout })
}

/// Parses the batch at the start of `bytes` and validates its length, header and checksum. Returns
/// `None` if it is truncated.
pub(crate) fn parse_first_batch(
    bytes: &Bytes,
    max_len: usize,
) -> Result<Option<RecordBatch>, BatchError> {
    match peek_batch_len(bytes, max_len)? {
        Some(length) if length <= bytes.len() => {
            validate_batch(BatchBytes::Contiguous(bytes.slice(..length))).map(Some)
        }
        _ => Ok(None),
    }
}

/// Validates the record count and offset range. A stored batch may have fewer records than offsets,
/// so equality is required only of producers.
fn check_count_and_offsets(header: &BatchHeader) -> Result<(), BatchError> {
    if header.last_offset_delta < 0 || header.record_count < 0 {
        return Err(BatchError::Corrupt(
            "a batch has a negative record count or last offset delta",
        ));
    }
    let last = header.base_offset.checked_add(i64::from(header.last_offset_delta));
    if header.base_offset < 0 || last.is_none_or(|last| last == i64::MAX) {
        return Err(BatchError::Corrupt("a batch's offsets are out of range"));
    }
    Ok(())
}

/// Parses `bytes` into batches without copying.
pub(crate) fn parse_batches(
    bytes: impl Into<Chunks>,
    origin: BatchOrigin,
    limits: &SizeLimits,
) -> Result<Vec<RecordBatch>, BatchError> {
    let bytes = bytes.into();
    if origin == BatchOrigin::Producer {
        return parse_producer_batch(bytes.to_bytes(), limits).map(|batch| vec![batch]);
    }
    let mut out = Vec::new();
    let mut parts = bytes.parts().cloned().collect::<VecDeque<_>>();
    // No size limit applies, because a stored batch may predate the current limit.
    while let Some(layout) = pop_batch(&mut parts)? {
        out.push(validate_batch(layout)?);
    }
    Ok(out)
}

/// Removes the next batch from the front of `parts`. Returns `None` if there is none or it is
/// truncated. Brokers send a batch as one slice or as two (the stamp and the rest). Any other
/// layout is concatenated first.
fn pop_batch(parts: &mut VecDeque<Bytes>) -> Result<Option<BatchBytes>, BatchError> {
    while let Some(front) = parts.front_mut() {
        let length = peek_batch_len(front, usize::MAX)?;
        if let Some(length) = length.filter(|length| *length <= front.len()) {
            let whole = front.split_to(length);
            if front.is_empty() {
                parts.pop_front();
            }
            return Ok(Some(BatchBytes::Contiguous(whole)));
        }
        if parts.len() == 1 {
            return Ok(None);
        }
        let stamp = parts[0].clone();
        let rest = length
            .filter(|_| stamp.len() == BROKER_STAMP_LEN)
            .map(|length| length - BROKER_STAMP_LEN);
        if let Some(rest) = rest.filter(|rest| *rest <= parts[1].len()) {
            parts.pop_front();
            let taken = parts[0].split_to(rest);
            if parts[0].is_empty() {
                parts.pop_front();
            }
            return Ok(Some(BatchBytes::SplitAfterPrefix(stamp, taken)));
        }
        let mut joined = BytesMut::with_capacity(parts.iter().map(Bytes::len).sum());
        parts.drain(..).for_each(|part| joined.extend_from_slice(&part));
        parts.push_back(joined.freeze());
    }
    Ok(None)
}

fn parse_producer_batch(bytes: Bytes, limits: &SizeLimits) -> Result<RecordBatch, BatchError> {
    let Some(batch) = parse_first_batch(&bytes, limits.batch_max)? else {
        return Err(BatchError::Corrupt("a batch is cut off"));
    };
    if batch.len() != bytes.len() as u64 {
        return Err(BatchError::InvalidRecord("a request has several batches for a partition"));
    }
    let header = &batch.header;
    if header.attributes & ATTR_CONTROL != 0 {
        return Err(BatchError::InvalidRecord("a producer must not send a control batch"));
    }
    if header.attributes & ATTR_TRANSACTIONAL != 0 {
        return Err(BatchError::Transactional);
    }
    if header.attributes & ATTR_LOG_APPEND_TIME != 0 {
        return Err(BatchError::UsesLogAppendTime);
    }
    if header.record_count < 1 || header.last_offset_delta != header.record_count - 1 {
        return Err(BatchError::InvalidRecord(
            "a batch's record count does not match its offset range",
        ));
    }
    if header.producer_id >= 0 && (header.producer_epoch < 0 || header.base_sequence < 0) {
        return Err(BatchError::InvalidRecord(
            "an idempotent batch has no producer epoch or sequence number",
        ));
    }
    walk::walk_records(&batch, limits, |_| {})?;
    Ok(batch)
}
