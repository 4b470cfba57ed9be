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
enum Next {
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
pub(super) struct Found {
    /// The record's zero-based index in the batch.
    at: i32,
    /// The record's offset and timestamp, relative to the batch's base values.
    pub(super) offset: i64,
    pub(super) time: i64,
    /// The byte ranges of the key and value in the decompressed payload, or `None` if null.
    pub(super) key: Option<Range<usize>>,
    pub(super) value: Option<Range<usize>>,
}

/// The state of the streaming record parser.
struct Walk<F> {
    count: i32,
    /// Whether offsets may have gaps, as in a compacted topic.
    gaps: bool,
    /// The record being parsed, or the next one.
    record: Found,
    /// The number of bytes consumed so far.
    passed: usize,
    next: Next,
    /// The bytes that remain in the current record, not counting `skip`.
    left: usize,
    /// The bytes to skip before the next field.
    skip: usize,
    /// The varint being parsed: its value so far and the number of bits read.
    number: (u64, u32),
    headers: i64,
    /// Called for each parsed record.
    each: F,
}

const BROKEN: BatchError = BatchError::InvalidRecord("a record is malformed");
const MORE: BatchError =
    BatchError::InvalidRecord("a batch has more records than its header declares");
const FEWER: BatchError =
    BatchError::InvalidRecord("a batch has fewer records than its header declares");

/// Decompresses and validates the records of a batch, calling `on_record` for each.
pub(super) fn walk(
    batch: &Batch,
    limits: &Limits,
    each: impl FnMut(&Found),
) -> Result<(), BatchError> {
    let mut walk = Walk::new(batch.header().count, each);
    let codec = batch.header().codec()?;
    let most = limits.unpacked;
    let at_once = limits.at_once;
    codec.pieces(&batch.payload(), most, at_once, &mut |piece| walk.take(piece))?;
    walk.end()
}

/// Parses `count` uncompressed records. Gaps in their offsets are allowed.
pub(super) fn read(bytes: &[u8], count: i32, each: impl FnMut(&Found)) -> Result<(), BatchError> {
    let mut walk = Walk { gaps: true, ..Walk::new(count, each) };
    walk.take(bytes)?;
    walk.end()
}

/// Returns the timestamp and offset of the first record at or after `ms` (since the Unix epoch).
/// Falls back to the header's maximum timestamp and base offset if the records are unreadable or
/// none matches.
pub(crate) fn first_since(batch: &Batch, limits: &Limits, ms: i64) -> (i64, i64) {
    let header = batch.header();
    let mut found = None;
    let look = |record: &Found| {
        let time = header.base_timestamp.wrapping_add(record.time);
        if found.is_none() && time >= ms {
            found = Some((time, header.base_offset.wrapping_add(record.offset)));
        }
    };
    let _ = walk(batch, limits, look);
    found.unwrap_or((header.max_timestamp, header.base_offset))
}

/// Reads a varint of at most four bytes. Returns `None` if it is longer or incomplete.
fn short(bytes: &[u8], at: &mut usize) -> Option<i64> {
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

impl<F: FnMut(&Found)> Walk<F> {
    fn new(count: i32, each: F) -> Walk<F> {
        let next = Next::Length;
        let number = (0, 0);
        let record = Found::default();
        let gaps = false;
        let passed = 0;
        let left = 0;
        let skip = 0;
        let headers = 0;
        Walk { count, gaps, record, passed, next, left, skip, number, headers, each }
    }

    /// Checks that the input ended after the declared number of records.
    fn end(&self) -> Result<(), BatchError> {
        let between = self.next == Next::Length && self.number.1 == 0;
        if between && self.record.at == self.count { Ok(()) } else { Err(FEWER) }
    }

    /// Parses the next chunk of record data.
    fn take(&mut self, piece: &[u8]) -> Result<(), BatchError> {
        let mut rest = piece;
        while !rest.is_empty() {
            if self.skip > 0 {
                let skipped = self.skip.min(rest.len());
                (self.skip, rest) = (self.skip - skipped, &rest[skipped..]);
                self.passed += skipped;
                self.end_if_over()?;
                continue;
            }
            if self.next == Next::Length
                && self.number.1 == 0
                && let Some(length) = self.whole(rest)
            {
                rest = &rest[length..];
                continue;
            }
            let byte = rest[0];
            rest = &rest[1..];
            self.passed += 1;
            if self.next != Next::Length {
                self.left = self.left.checked_sub(1).ok_or(BROKEN)?;
            }
            let (bits, shift) = self.number;
            let more = u64::from(byte & 0x7f);
            // A varint has at most five bytes for 32 bits and ten for 64. The last byte must not
            // overflow.
            let (last, room) = if self.next == Next::Time { (63, 1) } else { (28, 15) };
            if shift > last || (shift == last && more > room) {
                return Err(BROKEN);
            }
            self.number = (bits | more << shift, shift + 7);
            if byte < 0x80 {
                let raw = std::mem::take(&mut self.number).0;
                self.number((raw >> 1) as i64 ^ -((raw & 1) as i64))?;
                self.end_if_over()?;
            }
        }
        Ok(())
    }

    /// Fast path for a complete record with short varints and no headers, which is the usual case.
    /// Returns the record's length, or `None` if it must be parsed field by field.
    fn whole(&mut self, bytes: &[u8]) -> Option<usize> {
        let mut at = 0;
        let length = usize::try_from(short(bytes, &mut at)?).ok()?;
        let begin = self.passed;
        let end = at + length;
        let bytes = bytes.get(..end)?;
        // Skip the attributes byte, which Kafka does not use yet.
        at += 1;
        let time = short(bytes, &mut at)?;
        let offset = short(bytes, &mut at)?;
        let mut field = || {
            let length = short(bytes, &mut at)?;
            let from = at;
            at += usize::try_from(length.max(0)).ok()?;
            (length >= -1).then(|| (length >= 0).then(|| begin + from..begin + at))
        };
        let key = field()?;
        let value = field()?;
        let is_usual = short(bytes, &mut at)? == 0 && at == end;
        let is_next =
            self.record.at < self.count && (self.gaps || offset == i64::from(self.record.at));
        if !is_usual || !is_next {
            return None;
        }
        self.record = Found { at: self.record.at, offset, time, key, value };
        (self.each)(&self.record);
        self.record.at += 1;
        self.passed += end;
        Some(end)
    }

    /// Handles a complete varint as the value of the expected field.
    fn number(&mut self, number: i64) -> Result<(), BatchError> {
        self.next = match self.next {
            Next::Length if self.record.at == self.count => return Err(MORE),
            Next::Length => {
                self.left = usize::try_from(number).map_err(|_| BROKEN)?;
                // Skip the attributes byte, which Kafka does not use yet.
                self.leave_out(1)?;
                Next::Time
            }
            Next::Time => {
                self.record.time = number;
                Next::Offset
            }
            Next::Offset if number != i64::from(self.record.at) && !self.gaps => {
                return Err(BatchError::InvalidRecord("a batch's offsets are not consecutive"));
            }
            Next::Offset => {
                self.record.offset = number;
                Next::Key
            }
            Next::Key => {
                self.record.key = self.field(number)?;
                Next::Value
            }
            Next::Value => {
                self.record.value = self.field(number)?;
                Next::Headers
            }
            Next::Headers => {
                self.headers = number;
                // A record header takes at least two bytes.
                if number < 0 || number as usize > self.left / 2 {
                    return Err(BROKEN);
                }
                Next::HeaderKey
            }
            Next::HeaderKey if number < 0 => return Err(BROKEN),
            Next::HeaderKey => {
                self.field(number)?;
                Next::HeaderValue
            }
            Next::HeaderValue => {
                self.field(number)?;
                self.headers -= 1;
                Next::HeaderKey
            }
        };
        Ok(())
    }

    /// Skips a field of `length` bytes and returns its range. A length of -1 means null.
    fn field(&mut self, length: i64) -> Result<Option<Range<usize>>, BatchError> {
        if length == -1 {
            return Ok(None);
        }
        let length = usize::try_from(length).map_err(|_| BROKEN)?;
        self.leave_out(length)?;
        Ok(Some(self.passed..self.passed + length))
    }

    fn leave_out(&mut self, bytes: usize) -> Result<(), BatchError> {
        self.left = self.left.checked_sub(bytes).ok_or(BROKEN)?;
        self.skip = bytes;
        Ok(())
    }

    /// Finishes the current record if its last header has been consumed.
    fn end_if_over(&mut self) -> Result<(), BatchError> {
        if self.next != Next::HeaderKey || self.headers > 0 || self.skip > 0 {
            return Ok(());
        }
        if self.left > 0 {
            return Err(BROKEN);
        }
        (self.each)(&self.record);
        (self.record.at, self.next) = (self.record.at + 1, Next::Length);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::{Codec, Record, encode};
    use super::*;

    /// Parses records from `chunks` and returns the index and timestamp delta of each.
    fn walked(count: i32, pieces: &[&[u8]]) -> Result<Vec<(i32, i64)>, BatchError> {
        let mut told = Vec::new();
        let each = |record: &Found| told.push((record.at, record.time));
        let mut walk = Walk::new(count, each);
        pieces.iter().try_for_each(|piece| walk.take(piece))?;
        walk.end()?;
        Ok(told)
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
            let mut bytes = encode(&made, Codec::None, None)[super::super::HEADER..].to_vec();
            let count = made.len() as i32;
            let times: Vec<_> = (0..).zip(records.iter().map(|r| r.0 - records[0].0)).collect();
            prop_assert_eq!(walked(count, &[&bytes]), Ok(times));
            prop_assert_eq!(walked(count + 1, &[&bytes]), Err(FEWER));
            prop_assert_eq!(walked(count - 1, &[&bytes]), Err(MORE));

            let at = change.0.index(bytes.len());
            bytes[at] = change.1;
            let (one, two) = bytes.split_at(cut.index(bytes.len()));
            let whole = walked(count, &[&bytes]);
            prop_assert_eq!(walked(count, &[one, two]), whole.clone());
            prop_assert_eq!(walked(count, &bytes.chunks(1).collect::<Vec<_>>()), whole);
        }
    }
    #[test]
    fn overlong_and_overflowing_varints_are_rejected() {
        // A record with no key, value or headers.
        let with = |time: &[u8], offset: &[u8]| {
            let record = [&[0][..], time, offset, &[1, 1, 0]].concat();
            walked(1, &[&[2 * record.len() as u8], &record])
        };
        let most = [0xff; 9];
        assert_eq!(with(&[&most[..], &[1]].concat(), &[0]), Ok(vec![(0, i64::MIN)]));
        assert_eq!(with(&[&most[..], &[2]].concat(), &[0]), Err(BROKEN));
        assert_eq!(with(&[&[0x80; 10][..], &[0]].concat(), &[0]), Err(BROKEN));
        assert_eq!(with(&[0], &[0x80, 0x80, 0x80, 0x80, 0]), Ok(vec![(0, 0)]));
        assert_eq!(with(&[0], &[0x80, 0x80, 0x80, 0x80, 0x80, 0]), Err(BROKEN));
        assert_eq!(with(&[0], &[0xff, 0xff, 0xff, 0xff, 0x1f]), Err(BROKEN));
    }
}
