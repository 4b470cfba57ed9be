//! What a broker makes sure of in a batch's records: that there are as many as its header says, at
//! consecutive offsets, each as long as it says, and nothing behind them. They are read as their codec
//! brings them out, piece by piece, and none is kept: however much a batch unpacks to, this takes no memory.
//! Numbers have at most five bytes for 32 bits, ten for 64; what does not fit is an error, not a wrapped
//! number.
//!
//! Left out: what keys, values and headers mean.

use std::ops::Range;

use super::{Batch, BatchError, Limits};

/// What is to come next.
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

/// A record that was found.
#[derive(Default)]
pub(super) struct Found {
    /// Its number in the batch, from 0 on.
    at: i32,
    /// Its offset and its time, counted from the batch's.
    pub(super) offset: i64,
    pub(super) time: i64,
    /// Where key and value lie among the bytes of all records, if it has them.
    pub(super) key: Option<Range<usize>>,
    pub(super) value: Option<Range<usize>>,
}

/// Where a walk is.
struct Walk<F> {
    count: i32,
    /// Whether offsets may be missing, as where a topic was compacted.
    gaps: bool,
    /// The record under way, or the next one.
    record: Found,
    /// Bytes so far.
    passed: usize,
    next: Next,
    /// What is left of the record behind what is to be left out.
    left: usize,
    /// Bytes to leave out before what is next.
    skip: usize,
    /// The number under way: its bits so far, and how many.
    number: (u64, u32),
    headers: i64,
    /// Told of each record.
    each: F,
}

const BROKEN: BatchError = BatchError::InvalidRecord("a record is broken");
const MORE: BatchError = BatchError::InvalidRecord("a batch has more records than it says");
const FEWER: BatchError = BatchError::InvalidRecord("a batch has fewer records than it says");

/// Goes through the records of a batch.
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

/// Reads so many records that are unpacked.
pub(super) fn read(bytes: &[u8], count: i32, each: impl FnMut(&Found)) -> Result<(), BatchError> {
    let mut walk = Walk { gaps: true, ..Walk::new(count, each) };
    walk.take(bytes)?;
    walk.end()
}

/// Time and offset of the first record that is not before that time, in ms since 1970. Where the records
/// cannot be read or keep no such promise, the header has the word.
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

/// Takes a number of at most four bytes; `None` if it is longer, or not all there.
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

    /// Whether all records came.
    fn end(&self) -> Result<(), BatchError> {
        let between = self.next == Next::Length && self.number.1 == 0;
        if between && self.record.at == self.count { Ok(()) } else { Err(FEWER) }
    }

    /// Goes on with what comes next of the records.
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
            // Five bytes for 32 bits, ten for 64; the last has no room for more.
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

    /// Goes through the record that begins here if all of it is here and it is as nearly all are: numbers are
    /// short, and there are no headers. Says how long it was; what it leaves alone is read number by number.
    fn whole(&mut self, bytes: &[u8]) -> Option<usize> {
        let mut at = 0;
        let length = usize::try_from(short(bytes, &mut at)?).ok()?;
        let begin = self.passed;
        let end = at + length;
        let bytes = bytes.get(..end)?;
        // Attributes: nobody has given them a meaning yet.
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

    /// A number is whole.
    fn number(&mut self, number: i64) -> Result<(), BatchError> {
        self.next = match self.next {
            Next::Length if self.record.at == self.count => return Err(MORE),
            Next::Length => {
                self.left = usize::try_from(number).map_err(|_| BROKEN)?;
                // Attributes: nobody has given them a meaning yet.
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
                // A header takes two bytes at least.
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

    /// So many bytes follow, and where; -1 says that there is nothing at all.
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

    /// A record is over with its last header.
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

    /// What a walk comes to whose codec brings out these pieces.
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
        fn a_walk_finds_every_record_however_its_pieces_are_cut(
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
    fn numbers_that_do_not_end_or_do_not_fit_are_refused() {
        // A record without key, value and headers.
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
