//! A streaming parser that validates the records of a batch. The record count must match the
//! header, offsets must be consecutive, each record must have its declared length, and no bytes may
//! follow the last record. Records are parsed chunk by chunk as they are decompressed and are not
//! stored, so memory use is constant. A varint has at most five bytes for 32 bits and ten for 64.
//! Overflow is an error and does not wrap.
//!
//! Keys, values and headers are not interpreted.

use std::ops::Range;

use super::{BatchError, RecordBatch, SizeLimits};

/// The record field that the parser expects next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum NextRecordField {
    Length,
    TimestampDelta,
    OffsetDelta,
    KeyLength,
    ValueLength,
    HeaderCount,
    HeaderKeyLength,
    HeaderValueLength,
}

/// The offset, timestamp and field positions of a parsed record.
#[derive(Default)]
pub(super) struct ParsedRecord {
    /// The record's zero-based index in the batch.
    index: i32,
    /// The record's offset, relative to the batch's base offset.
    pub(super) offset_delta: i64,
    /// The record's timestamp, relative to the batch's base timestamp.
    pub(super) timestamp_delta: i64,
    /// The byte range of the key in the decompressed payload, or `None` if null.
    pub(super) key_range: Option<Range<usize>>,
    /// The byte range of the value in the decompressed payload, or `None` if null.
    pub(super) value_range: Option<Range<usize>>,
}

/// The state of the streaming record parser.
struct RecordParser<F> {
    declared_count: i32,
    /// Whether offsets may have gaps, as in a compacted topic.
    allows_offset_gaps: bool,
    /// The record being parsed, or the next one.
    current_record: ParsedRecord,
    /// The number of bytes consumed so far.
    consumed_bytes: usize,
    next_field: NextRecordField,
    /// The bytes that remain in the current record, not counting `bytes_to_skip`.
    record_bytes_left: usize,
    /// The bytes to skip before the next field.
    bytes_to_skip: usize,
    /// The varint being parsed: its value so far and the number of bits read.
    partial_varint: (u64, u32),
    headers_left: i64,
    /// Called for each parsed record.
    on_record: F,
}

const MALFORMED_RECORD_ERROR: BatchError = BatchError::InvalidRecord("a record is malformed");
const MORE_RECORDS_THAN_DECLARED: BatchError =
    BatchError::InvalidRecord("a batch has more records than its header declares");
const FEWER_RECORDS_THAN_DECLARED: BatchError =
    BatchError::InvalidRecord("a batch has fewer records than its header declares");

/// Decompresses and validates the records of a batch, calling `on_record` for each.
pub(super) fn walk_records(
    batch: &RecordBatch,
    limits: &SizeLimits,
    on_record: impl FnMut(&ParsedRecord),
) -> Result<(), BatchError> {
    let mut walk = RecordParser::new(batch.header().record_count, on_record);
    let codec = batch.header().codec()?;
    let max_len = limits.decompressed_max;
    let max_buffered = limits.buffered_max;
    codec.decompress_chunks(&batch.records_bytes(), max_len, max_buffered, &mut |chunk| {
        walk.feed(chunk)
    })?;
    walk.finish()
}

/// Parses `count` uncompressed records. Gaps in their offsets are allowed.
pub(super) fn walk_uncompressed(
    bytes: &[u8],
    count: i32,
    on_record: impl FnMut(&ParsedRecord),
) -> Result<(), BatchError> {
    let mut walk = RecordParser { allows_offset_gaps: true, ..RecordParser::new(count, on_record) };
    walk.feed(bytes)?;
    walk.finish()
}

/// Returns the timestamp and offset of the first record at or after `ms` (since the Unix epoch).
/// Falls back to the header's maximum timestamp and base offset if the records are unreadable or
/// none matches.
pub(crate) fn find_record_by_timestamp(
    batch: &RecordBatch,
    limits: &SizeLimits,
    ms: i64,
) -> (i64, i64) {
    let header = batch.header();
    let mut found = None;
    let visit = |record: &ParsedRecord| {
        let time = header.base_timestamp.wrapping_add(record.timestamp_delta);
        if found.is_none() && time >= ms {
            found = Some((time, header.base_offset.wrapping_add(record.offset_delta)));
        }
    };
    let _ = walk_records(batch, limits, visit);
    found.unwrap_or((header.max_timestamp, header.base_offset))
}

/// Reads a varint of at most four bytes. Returns `None` if it is longer or incomplete.
fn read_varint_max_4_bytes(bytes: &[u8], at: &mut usize) -> Option<i64> {
    let mut raw = 0;
    let mut shift = 0;
    for byte in bytes.get(*at..)?.iter().take(4) {
        *at += 1;
        raw |= u32::from(byte & 0x7f) << shift;
        if *byte < 0x80 {
            return Some(i64::from((raw >> 1) as i32 ^ -((raw & 1) as i32)));
        }
        shift += 7;
    }
    None
}

impl<F: FnMut(&ParsedRecord)> RecordParser<F> {
    fn new(declared_count: i32, on_record: F) -> RecordParser<F> {
        RecordParser {
            declared_count,
            allows_offset_gaps: false,
            current_record: ParsedRecord::default(),
            consumed_bytes: 0,
            next_field: NextRecordField::Length,
            record_bytes_left: 0,
            bytes_to_skip: 0,
            partial_varint: (0, 0),
            headers_left: 0,
            on_record,
        }
    }

    /// Checks that the input ended after the declared number of records.
    fn finish(&self) -> Result<(), BatchError> {
        let between = self.next_field == NextRecordField::Length && self.partial_varint.1 == 0;
        if between && self.current_record.index == self.declared_count {
            Ok(())
        } else {
            Err(FEWER_RECORDS_THAN_DECLARED)
        }
    }

    /// Parses the next chunk of record data.
    fn feed(&mut self, chunk: &[u8]) -> Result<(), BatchError> {
        let mut rest = chunk;
        while !rest.is_empty() {
            if self.bytes_to_skip > 0 {
                let skipped = self.bytes_to_skip.min(rest.len());
                (self.bytes_to_skip, rest) = (self.bytes_to_skip - skipped, &rest[skipped..]);
                self.consumed_bytes += skipped;
                self.finish_record_if_complete()?;
                continue;
            }
            if self.next_field == NextRecordField::Length
                && self.partial_varint.1 == 0
                && let Some(length) = self.try_parse_record(rest)
            {
                rest = &rest[length..];
                continue;
            }
            let byte = rest[0];
            rest = &rest[1..];
            self.consumed_bytes += 1;
            if self.next_field != NextRecordField::Length {
                self.record_bytes_left =
                    self.record_bytes_left.checked_sub(1).ok_or(MALFORMED_RECORD_ERROR)?;
            }
            let (bits, shift) = self.partial_varint;
            let more = u64::from(byte & 0x7f);
            // A varint has at most five bytes for 32 bits and ten for 64. The last byte must not
            // overflow.
            let (last_shift, max_last_byte) =
                if self.next_field == NextRecordField::TimestampDelta { (63, 1) } else { (28, 15) };
            if shift > last_shift || (shift == last_shift && more > max_last_byte) {
                return Err(MALFORMED_RECORD_ERROR);
            }
            self.partial_varint = (bits | more << shift, shift + 7);
            if byte < 0x80 {
                let raw = std::mem::take(&mut self.partial_varint).0;
                self.on_varint((raw >> 1) as i64 ^ -((raw & 1) as i64))?;
                self.finish_record_if_complete()?;
            }
        }
        Ok(())
    }

    /// Fast path for a complete record with short varints and no headers, which is the usual case.
    /// Returns the record's length, or `None` if it must be parsed field by field.
    fn try_parse_record(&mut self, bytes: &[u8]) -> Option<usize> {
        let mut at = 0;
        let length = usize::try_from(read_varint_max_4_bytes(bytes, &mut at)?).ok()?;
        let begin = self.consumed_bytes;
        let end = at + length;
        let bytes = bytes.get(..end)?;
        // Skip the attributes byte, which Kafka does not use yet.
        at += 1;
        let time = read_varint_max_4_bytes(bytes, &mut at)?;
        let offset = read_varint_max_4_bytes(bytes, &mut at)?;
        let mut field = || {
            let length = read_varint_max_4_bytes(bytes, &mut at)?;
            let from = at;
            at += usize::try_from(length.max(0)).ok()?;
            (length >= -1).then(|| (length >= 0).then(|| begin + from..begin + at))
        };
        let key_range = field()?;
        let value_range = field()?;
        let is_usual = read_varint_max_4_bytes(bytes, &mut at)? == 0 && at == end;
        let is_next = self.current_record.index < self.declared_count
            && (self.allows_offset_gaps || offset == i64::from(self.current_record.index));
        if !is_usual || !is_next {
            return None;
        }
        self.current_record = ParsedRecord {
            index: self.current_record.index,
            offset_delta: offset,
            timestamp_delta: time,
            key_range,
            value_range,
        };
        (self.on_record)(&self.current_record);
        self.current_record.index += 1;
        self.consumed_bytes += end;
        Some(end)
    }

    /// Handles a complete varint as the value of the expected field.
    fn on_varint(&mut self, number: i64) -> Result<(), BatchError> {
        self.next_field = match self.next_field {
            NextRecordField::Length if self.current_record.index == self.declared_count => {
                return Err(MORE_RECORDS_THAN_DECLARED);
            }
            NextRecordField::Length => {
                self.record_bytes_left =
                    usize::try_from(number).map_err(|_| MALFORMED_RECORD_ERROR)?;
                // Skip the attributes byte, which Kafka does not use yet.
                self.skip_bytes(1)?;
                NextRecordField::TimestampDelta
            }
            NextRecordField::TimestampDelta => {
                self.current_record.timestamp_delta = number;
                NextRecordField::OffsetDelta
            }
            NextRecordField::OffsetDelta
                if number != i64::from(self.current_record.index) && !self.allows_offset_gaps =>
            {
                return Err(BatchError::InvalidRecord("a batch's offsets are not consecutive"));
            }
            NextRecordField::OffsetDelta => {
                self.current_record.offset_delta = number;
                NextRecordField::KeyLength
            }
            NextRecordField::KeyLength => {
                self.current_record.key_range = self.skip_field(number)?;
                NextRecordField::ValueLength
            }
            NextRecordField::ValueLength => {
                self.current_record.value_range = self.skip_field(number)?;
                NextRecordField::HeaderCount
            }
            NextRecordField::HeaderCount => {
                self.headers_left = number;
                // A record header takes at least two bytes.
                if number < 0 || number as usize > self.record_bytes_left / 2 {
                    return Err(MALFORMED_RECORD_ERROR);
                }
                NextRecordField::HeaderKeyLength
            }
            NextRecordField::HeaderKeyLength if number < 0 => return Err(MALFORMED_RECORD_ERROR),
            NextRecordField::HeaderKeyLength => {
                self.skip_field(number)?;
                NextRecordField::HeaderValueLength
            }
            NextRecordField::HeaderValueLength => {
                self.skip_field(number)?;
                self.headers_left -= 1;
                NextRecordField::HeaderKeyLength
            }
        };
        Ok(())
    }

    /// Skips a field of `length` bytes and returns its range. A length of -1 means null.
    fn skip_field(&mut self, length: i64) -> Result<Option<Range<usize>>, BatchError> {
        if length == -1 {
            return Ok(None);
        }
        let length = usize::try_from(length).map_err(|_| MALFORMED_RECORD_ERROR)?;
        self.skip_bytes(length)?;
        Ok(Some(self.consumed_bytes..self.consumed_bytes + length))
    }

    fn skip_bytes(&mut self, bytes: usize) -> Result<(), BatchError> {
        self.record_bytes_left =
            self.record_bytes_left.checked_sub(bytes).ok_or(MALFORMED_RECORD_ERROR)?;
        self.bytes_to_skip = bytes;
        Ok(())
    }

    /// Finishes the current record if its last header has been consumed.
    fn finish_record_if_complete(&mut self) -> Result<(), BatchError> {
        if self.next_field != NextRecordField::HeaderKeyLength
            || self.headers_left > 0
            || self.bytes_to_skip > 0
        {
            return Ok(());
        }
        if self.record_bytes_left > 0 {
            return Err(MALFORMED_RECORD_ERROR);
        }
        (self.on_record)(&self.current_record);
        (self.current_record.index, self.next_field) =
            (self.current_record.index + 1, NextRecordField::Length);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::{Codec, Record, encode_batch};
    use super::*;

    /// Parses records from `chunks` and returns the index and timestamp delta of each.
    fn parse_chunks(count: i32, chunks: &[&[u8]]) -> Result<Vec<(i32, i64)>, BatchError> {
        let mut parsed = Vec::new();
        let on_record = |record: &ParsedRecord| parsed.push((record.index, record.timestamp_delta));
        let mut walk = RecordParser::new(count, on_record);
        chunks.iter().try_for_each(|chunk| walk.feed(chunk))?;
        walk.finish()?;
        Ok(parsed)
    }

    proptest! {
        #[test]
        fn result_is_independent_of_chunk_boundaries(
            records in prop::collection::vec((0i64..1 << 40, 0usize..300), 1..8),
            cut in any::<prop::sample::Index>(),
            change in any::<(prop::sample::Index, u8)>(),
        ) {
            let made: Vec<Record> = records
                .iter()
                .map(|(time, length)| Record {
                    timestamp: *time,
                    key: (length % 3 == 0).then(|| vec![b'k'; length / 3].into()),
                    value: (length % 5 != 0).then(|| vec![b'v'; *length].into()),
                    ..Record::default()
                })
                .collect();
            let mut bytes = encode_batch(&made, Codec::None, None)[super::super::HEADER_LEN..].to_vec();
            let count = made.len() as i32;
            let times: Vec<_> = (0..).zip(records.iter().map(|r| r.0 - records[0].0)).collect();
            prop_assert_eq!(parse_chunks(count, &[&bytes]), Ok(times));
            prop_assert_eq!(parse_chunks(count + 1, &[&bytes]), Err(FEWER_RECORDS_THAN_DECLARED));
            prop_assert_eq!(parse_chunks(count - 1, &[&bytes]), Err(MORE_RECORDS_THAN_DECLARED));

            let at = change.0.index(bytes.len());
            bytes[at] = change.1;
            let (one, two) = bytes.split_at(cut.index(bytes.len()));
            let whole = parse_chunks(count, &[&bytes]);
            prop_assert_eq!(parse_chunks(count, &[one, two]), whole.clone());
            prop_assert_eq!(parse_chunks(count, &bytes.chunks(1).collect::<Vec<_>>()), whole);
        }
    }
    #[test]
    fn overlong_and_overflowing_varints_are_rejected() {
        // A record with no key, value or headers.
        let with = |time: &[u8], offset: &[u8]| {
            let record = [&[0][..], time, offset, &[1, 1, 0]].concat();
            parse_chunks(1, &[&[2 * record.len() as u8], &record])
        };
        let all_ones = [0xff; 9];
        assert_eq!(with(&[&all_ones[..], &[1]].concat(), &[0]), Ok(vec![(0, i64::MIN)]));
        assert_eq!(with(&[&all_ones[..], &[2]].concat(), &[0]), Err(MALFORMED_RECORD_ERROR));
        assert_eq!(with(&[&[0x80; 10][..], &[0]].concat(), &[0]), Err(MALFORMED_RECORD_ERROR));
        assert_eq!(with(&[0], &[0x80, 0x80, 0x80, 0x80, 0]), Ok(vec![(0, 0)]));
        assert_eq!(with(&[0], &[0x80, 0x80, 0x80, 0x80, 0x80, 0]), Err(MALFORMED_RECORD_ERROR));
        assert_eq!(with(&[0], &[0xff, 0xff, 0xff, 0xff, 0x1f]), Err(MALFORMED_RECORD_ERROR));
    }
}
