//! A streaming parser that validates the records of a batch. The record count must match the
//! header, offsets must be consecutive, each record must have its declared length, and no bytes may
//! follow the last record. Records are parsed chunk by chunk as they are decompressed and are not
//! stored, so memory use is constant. A varint has at most five bytes for 32 bits and ten for 64.
//! Overflow is an error and does not wrap.
//!
//! Keys, values and headers are not interpreted.

use std::ops::Range;

use super::{Batch, BatchError, Limits};

/// The record field that the parser expects next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Field {
    Length,
    Time,
    Offset,
    Key,
    Value,
    Headers,
    HeaderKey,
    HeaderValue,
}

/// The offset, timestamp and field positions of a parsed record.
#[derive(Default)]
pub(super) struct ParsedRecord {
    /// The record's zero-based index in the batch.
    index: i32,
    /// The record's offset and timestamp, relative to the batch's base values.
    pub(super) offset_delta: i64,
    pub(super) timestamp_delta: i64,
    /// The byte ranges of the key and value in the decompressed payload, or `None` if null.
    pub(super) key: Option<Range<usize>>,
    pub(super) value: Option<Range<usize>>,
}

/// The state of the streaming record parser.
struct RecordParser<F> {
    count: i32,
    /// Whether offsets may have gaps, as in a compacted topic.
    allows_gaps: bool,
    /// The record being parsed, or the next one.
    record: ParsedRecord,
    /// The number of bytes consumed so far.
    consumed: usize,
    next: Field,
    /// The bytes that remain in the current record, not counting `skip`.
    remaining: usize,
    /// The bytes to skip before the next field.
    skip: usize,
    /// The varint being parsed: its value so far and the number of bits read.
    varint: (u64, u32),
    headers: i64,
    /// Called for each parsed record.
    on_record: F,
}

const MALFORMED: BatchError = BatchError::InvalidRecord("a record is malformed");
const TOO_MANY_RECORDS: BatchError =
    BatchError::InvalidRecord("a batch has more records than its header declares");
const TOO_FEW_RECORDS: BatchError =
    BatchError::InvalidRecord("a batch has fewer records than its header declares");

/// Decompresses and validates the records of a batch, calling `on_record` for each.
pub(super) fn walk(
    batch: &Batch,
    limits: &Limits,
    on_record: impl FnMut(&ParsedRecord),
) -> Result<(), BatchError> {
    let mut walk = RecordParser::new(batch.header().count, on_record);
    let codec = batch.header().codec()?;
    let max_len = limits.decompressed;
    let max_buffered = limits.buffered;
    codec.decompress_chunks(&batch.payload(), max_len, max_buffered, &mut |chunk| {
        walk.feed(chunk)
    })?;
    walk.finish()
}

/// Parses `count` uncompressed records. Gaps in their offsets are allowed.
pub(super) fn read(
    bytes: &[u8],
    count: i32,
    on_record: impl FnMut(&ParsedRecord),
) -> Result<(), BatchError> {
    let mut walk = RecordParser { allows_gaps: true, ..RecordParser::new(count, on_record) };
    walk.feed(bytes)?;
    walk.finish()
}

/// Returns the timestamp and offset of the first record at or after `ms` (since the Unix epoch).
/// Falls back to the header's maximum timestamp and base offset if the records are unreadable or
/// none matches.
pub(crate) fn first_since(batch: &Batch, limits: &Limits, ms: i64) -> (i64, i64) {
    let header = batch.header();
    let mut found = None;
    let visit = |record: &ParsedRecord| {
        let time = header.base_timestamp.wrapping_add(record.timestamp_delta);
        if found.is_none() && time >= ms {
            found = Some((time, header.base_offset.wrapping_add(record.offset_delta)));
        }
    };
    let _ = walk(batch, limits, visit);
    found.unwrap_or((header.max_timestamp, header.base_offset))
}

/// Reads a varint of at most four bytes. Returns `None` if it is longer or incomplete.
fn read_short_varint(bytes: &[u8], at: &mut usize) -> Option<i64> {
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
    fn new(count: i32, on_record: F) -> RecordParser<F> {
        let next = Field::Length;
        let varint = (0, 0);
        let record = ParsedRecord::default();
        let allows_gaps = false;
        let consumed = 0;
        let remaining = 0;
        let skip = 0;
        let headers = 0;
        RecordParser {
            count,
            allows_gaps,
            record,
            consumed,
            next,
            remaining,
            skip,
            varint,
            headers,
            on_record,
        }
    }

    /// Checks that the input ended after the declared number of records.
    fn finish(&self) -> Result<(), BatchError> {
        let between = self.next == Field::Length && self.varint.1 == 0;
        if between && self.record.index == self.count { Ok(()) } else { Err(TOO_FEW_RECORDS) }
    }

    /// Parses the next chunk of record data.
    fn feed(&mut self, chunk: &[u8]) -> Result<(), BatchError> {
        let mut rest = chunk;
        while !rest.is_empty() {
            if self.skip > 0 {
                let skipped = self.skip.min(rest.len());
                (self.skip, rest) = (self.skip - skipped, &rest[skipped..]);
                self.consumed += skipped;
                self.finish_record_if_complete()?;
                continue;
            }
            if self.next == Field::Length
                && self.varint.1 == 0
                && let Some(length) = self.try_parse_record(rest)
            {
                rest = &rest[length..];
                continue;
            }
            let byte = rest[0];
            rest = &rest[1..];
            self.consumed += 1;
            if self.next != Field::Length {
                self.remaining = self.remaining.checked_sub(1).ok_or(MALFORMED)?;
            }
            let (bits, shift) = self.varint;
            let more = u64::from(byte & 0x7f);
            // A varint has at most five bytes for 32 bits and ten for 64. The last byte must not
            // overflow.
            let (last_shift, max_last_byte) =
                if self.next == Field::Time { (63, 1) } else { (28, 15) };
            if shift > last_shift || (shift == last_shift && more > max_last_byte) {
                return Err(MALFORMED);
            }
            self.varint = (bits | more << shift, shift + 7);
            if byte < 0x80 {
                let raw = std::mem::take(&mut self.varint).0;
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
        let length = usize::try_from(read_short_varint(bytes, &mut at)?).ok()?;
        let begin = self.consumed;
        let end = at + length;
        let bytes = bytes.get(..end)?;
        // Skip the attributes byte, which Kafka does not use yet.
        at += 1;
        let time = read_short_varint(bytes, &mut at)?;
        let offset = read_short_varint(bytes, &mut at)?;
        let mut field = || {
            let length = read_short_varint(bytes, &mut at)?;
            let from = at;
            at += usize::try_from(length.max(0)).ok()?;
            (length >= -1).then(|| (length >= 0).then(|| begin + from..begin + at))
        };
        let key = field()?;
        let value = field()?;
        let is_usual = read_short_varint(bytes, &mut at)? == 0 && at == end;
        let is_next = self.record.index < self.count
            && (self.allows_gaps || offset == i64::from(self.record.index));
        if !is_usual || !is_next {
            return None;
        }
        self.record = ParsedRecord {
            index: self.record.index,
            offset_delta: offset,
            timestamp_delta: time,
            key,
            value,
        };
        (self.on_record)(&self.record);
        self.record.index += 1;
        self.consumed += end;
        Some(end)
    }

    /// Handles a complete varint as the value of the expected field.
    fn on_varint(&mut self, number: i64) -> Result<(), BatchError> {
        self.next = match self.next {
            Field::Length if self.record.index == self.count => return Err(TOO_MANY_RECORDS),
            Field::Length => {
                self.remaining = usize::try_from(number).map_err(|_| MALFORMED)?;
                // Skip the attributes byte, which Kafka does not use yet.
                self.skip_bytes(1)?;
                Field::Time
            }
            Field::Time => {
                self.record.timestamp_delta = number;
                Field::Offset
            }
            Field::Offset if number != i64::from(self.record.index) && !self.allows_gaps => {
                return Err(BatchError::InvalidRecord("a batch's offsets are not consecutive"));
            }
            Field::Offset => {
                self.record.offset_delta = number;
                Field::Key
            }
            Field::Key => {
                self.record.key = self.field(number)?;
                Field::Value
            }
            Field::Value => {
                self.record.value = self.field(number)?;
                Field::Headers
            }
            Field::Headers => {
                self.headers = number;
                // A record header takes at least two bytes.
                if number < 0 || number as usize > self.remaining / 2 {
                    return Err(MALFORMED);
                }
                Field::HeaderKey
            }
            Field::HeaderKey if number < 0 => return Err(MALFORMED),
            Field::HeaderKey => {
                self.field(number)?;
                Field::HeaderValue
            }
            Field::HeaderValue => {
                self.field(number)?;
                self.headers -= 1;
                Field::HeaderKey
            }
        };
        Ok(())
    }

    /// Skips a field of `length` bytes and returns its range. A length of -1 means null.
    fn field(&mut self, length: i64) -> Result<Option<Range<usize>>, BatchError> {
        if length == -1 {
            return Ok(None);
        }
        let length = usize::try_from(length).map_err(|_| MALFORMED)?;
        self.skip_bytes(length)?;
        Ok(Some(self.consumed..self.consumed + length))
    }

    fn skip_bytes(&mut self, bytes: usize) -> Result<(), BatchError> {
        self.remaining = self.remaining.checked_sub(bytes).ok_or(MALFORMED)?;
        self.skip = bytes;
        Ok(())
    }

    /// Finishes the current record if its last header has been consumed.
    fn finish_record_if_complete(&mut self) -> Result<(), BatchError> {
        if self.next != Field::HeaderKey || self.headers > 0 || self.skip > 0 {
            return Ok(());
        }
        if self.remaining > 0 {
            return Err(MALFORMED);
        }
        (self.on_record)(&self.record);
        (self.record.index, self.next) = (self.record.index + 1, Field::Length);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::{Codec, Record, encode};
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
            let mut bytes = encode(&made, Codec::None, None)[super::super::HEADER_LEN..].to_vec();
            let count = made.len() as i32;
            let times: Vec<_> = (0..).zip(records.iter().map(|r| r.0 - records[0].0)).collect();
            prop_assert_eq!(parse_chunks(count, &[&bytes]), Ok(times));
            prop_assert_eq!(parse_chunks(count + 1, &[&bytes]), Err(TOO_FEW_RECORDS));
            prop_assert_eq!(parse_chunks(count - 1, &[&bytes]), Err(TOO_MANY_RECORDS));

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
        assert_eq!(with(&[&all_ones[..], &[2]].concat(), &[0]), Err(MALFORMED));
        assert_eq!(with(&[&[0x80; 10][..], &[0]].concat(), &[0]), Err(MALFORMED));
        assert_eq!(with(&[0], &[0x80, 0x80, 0x80, 0x80, 0]), Ok(vec![(0, 0)]));
        assert_eq!(with(&[0], &[0x80, 0x80, 0x80, 0x80, 0x80, 0]), Err(MALFORMED));
        assert_eq!(with(&[0], &[0xff, 0xff, 0xff, 0xff, 0x1f]), Err(MALFORMED));
    }
}
