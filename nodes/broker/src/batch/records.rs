//! Encodes the records of a batch for producers and decodes them for consumers. Decoding uses the
//! same parser (`walk`) as the broker's validation. The codec limits the decompressed size.
//!
//! Not supported: writing record headers. They are skipped when reading.

use std::ops::Range;

use bytes::{BufMut, Bytes};

use super::walk::walk_uncompressed;
use super::{BatchError, CRC_DATA_START, Codec, HEADER_LEN, RecordBatch, SizeLimits};

/// A decoded Kafka record.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Record {
    /// The record's offset in the partition.
    pub(crate) offset: i64,
    /// Milliseconds since the Unix epoch.
    pub(crate) timestamp: i64,
    /// The key, if any.
    pub(crate) key: Option<Bytes>,
    /// The value. `None` is a tombstone, which deletes the key in a compacted topic.
    pub(crate) value: Option<Bytes>,
}

/// Appends a zigzag varint: seven bits per byte, with the sign in the lowest bit.
fn put_varint(out: &mut Vec<u8>, value: i64) {
    let mut raw = zigzag(value);
    while raw >= 0x80 {
        out.push(raw as u8 | 0x80);
        raw >>= 7;
    }
    out.push(raw as u8);
}

/// Returns the encoded length of `value` as a zigzag varint.
fn varint_len(value: i64) -> usize {
    let bits = 64 - (zigzag(value) | 1).leading_zeros() as usize;
    bits.div_ceil(7)
}

fn zigzag(value: i64) -> u64 {
    (value << 1) as u64 ^ (value >> 63) as u64
}

/// Builds one batch. Records are encoded as they are added, so the producer always has the current
/// length.
pub(crate) struct BatchBuilder {
    codec: Codec,
    /// The header and the records. `finish` fills in the header.
    buffer: Vec<u8>,
    record_count: i32,
    base_timestamp: i64,
    max_timestamp: i64,
}

impl BatchBuilder {
    /// Creates an empty batch with space for `capacity` bytes of records.
    pub(crate) fn new(codec: Codec, capacity: usize) -> BatchBuilder {
        let mut buffer = Vec::with_capacity(HEADER_LEN + capacity);
        buffer.resize(HEADER_LEN, 0);
        BatchBuilder { codec, buffer, record_count: 0, base_timestamp: 0, max_timestamp: i64::MIN }
    }

    /// The uncompressed length in bytes, including the header.
    pub(crate) fn len(&self) -> usize {
        self.buffer.len()
    }

    /// Returns an upper bound on the encoded size of a record with the given key and value lengths.
    pub(crate) fn max_record_len(key: usize, value: usize) -> usize {
        // Length, attributes, timestamp and offset deltas, key and value with their lengths, header
        // count.
        5 + 1 + 10 + 5 + 5 + key + 5 + value + 1
    }

    /// Adds a record whose value is the concatenation of the slices in `value`.
    ///
    /// # Panics
    /// If the key or value is 2 GiB or larger.
    pub(crate) fn push(&mut self, timestamp: i64, key: Option<&[u8]>, value: Option<&[&[u8]]>) {
        if self.record_count == 0 {
            self.base_timestamp = timestamp;
        }
        self.max_timestamp = self.max_timestamp.max(timestamp);
        let delta = timestamp.wrapping_sub(self.base_timestamp);
        let length_of = |bytes: Option<usize>| -> i64 {
            bytes.map_or(-1, |n| {
                i64::from(i32::try_from(n).expect("a key or value must be smaller than 2 GiB"))
            })
        };
        let key_length = length_of(key.map(<[u8]>::len));
        let value_length = length_of(value.map(|parts| parts.iter().map(|p| p.len()).sum()));
        let body = 1
            + varint_len(delta)
            + varint_len(i64::from(self.record_count))
            + varint_len(key_length)
            + varint_len(value_length)
            + 1
            + key_length.max(0) as usize
            + value_length.max(0) as usize;
        let out = &mut self.buffer;
        put_varint(out, body as i64);
        out.push(0);
        put_varint(out, delta);
        put_varint(out, i64::from(self.record_count));
        put_varint(out, key_length);
        out.extend_from_slice(key.unwrap_or_default());
        put_varint(out, value_length);
        for part in value.unwrap_or_default() {
            out.extend_from_slice(part);
        }
        put_varint(out, 0);
        self.record_count += 1;
    }

    /// Returns the batch in wire format. `producer` holds an idempotent producer's id, its epoch
    /// and the first record's sequence number.
    pub(crate) fn finish(self, producer: Option<(i64, i16, i32)>) -> Bytes {
        let mut out = match self.codec {
            Codec::None => self.buffer,
            codec => {
                let mut out = vec![0; HEADER_LEN];
                out.append(&mut codec.compress(&self.buffer[HEADER_LEN..]));
                out
            }
        };
        let (id, epoch, sequence) = producer.unwrap_or((-1, -1, -1));
        let length = (out.len() - super::LENGTH_FIELD_END) as i32;
        let last = (self.record_count - 1).max(0);
        let max_timestamp = if self.record_count == 0 { -1 } else { self.max_timestamp };
        let mut head = &mut out[..HEADER_LEN];
        head.put_i64(0);
        head.put_i32(length);
        head.put_i32(-1);
        head.put_i8(2);
        head.put_u32(0);
        head.put_i16(self.codec.attribute_bits());
        head.put_i32(last);
        head.put_i64(self.base_timestamp);
        head.put_i64(max_timestamp);
        head.put_i64(id);
        head.put_i16(epoch);
        head.put_i32(sequence);
        head.put_i32(self.record_count);
        with_checksum(out)
    }
}

/// Computes the checksum of an encoded batch and writes it into the header.
pub(crate) fn with_checksum(mut batch: Vec<u8>) -> Bytes {
    let sum = crc32c::crc32c(&batch[CRC_DATA_START..]);
    batch[CRC_DATA_START - 4..CRC_DATA_START].copy_from_slice(&sum.to_be_bytes());
    batch.into()
}

/// Encodes `records` as one batch.
#[cfg(test)]
pub(crate) fn encode_batch(
    records: &[Record],
    codec: Codec,
    producer: Option<(i64, i16, i32)>,
) -> Bytes {
    let length = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
    let capacity = records
        .iter()
        .map(|r| BatchBuilder::max_record_len(length(&r.key), length(&r.value)))
        .sum();
    let mut batch = BatchBuilder::new(codec, capacity);
    for record in records {
        let value = record.value.as_ref().map(|v| [&v[..]]);
        batch.push(record.timestamp, record.key.as_deref(), value.as_ref().map(|v| &v[..]));
    }
    batch.finish(producer)
}

/// Decompresses and parses the records of a batch. Keys and values are slices of a shared buffer.
pub(crate) fn decode_records(
    batch: &RecordBatch,
    limits: &SizeLimits,
) -> Result<Vec<Record>, BatchError> {
    let header = batch.header();
    let payload = batch.records_bytes();
    let bytes = match header.codec()? {
        Codec::None => payload,
        codec => codec.decompress(&payload, limits.decompressed_max)?.into_owned().into(),
    };
    let mut records = Vec::new();
    walk_uncompressed(&bytes, header.record_count, |record| {
        let part = |range: &Option<Range<usize>>| range.clone().map(|range| bytes.slice(range));
        records.push(Record {
            offset: header.base_offset.wrapping_add(record.offset_delta),
            timestamp: header.base_timestamp.wrapping_add(record.timestamp_delta),
            key: part(&record.key_range),
            value: part(&record.value_range),
        });
    })?;
    Ok(records)
}
