//! A segment as memory and its index file know it: which offsets it holds, and for every so many bytes
//! where a mark stands, with the offset behind it and the latest time stamp before it. The file that is
//! appended to has its index in memory only. When a segment is left, its index is written beside it,
//! together with the epochs that begin in it and the producers at its end, under one checksum: so the
//! next start reads one segment, the last. An index that is missing or does not fit its segment is made
//! again out of the segment.

use super::epochs::Epochs;
use super::producers::{Producers, take};
use crate::batch::Batch;
use crate::place::Place;

/// Where a mark stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    /// The offset of the record behind it.
    pub(crate) offset: i64,
    /// Its position.
    pub(crate) at: u64,
    /// The latest time stamp of the segment before it, in ms since 1970.
    pub(crate) latest: i64,
}

/// A segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Segment {
    /// Its first offset.
    pub(crate) base: i64,
    /// The offset behind its last record.
    pub(crate) end: i64,
    /// The length of its file.
    pub(crate) bytes: u64,
    /// Its latest time stamp, in ms since 1970.
    pub(crate) latest: i64,
    /// What the checksums of its marks begin with.
    pub(crate) salt: u32,
    /// Ascending.
    pub(crate) entries: Vec<Entry>,
}

/// The folder of a partition's log.
pub(crate) fn folder(place: &Place) -> String {
    format!("log/{place}/")
}

/// The file that becomes the next segment.
pub(crate) fn begun_file(place: &Place) -> String {
    format!("log/{place}/begun")
}

/// The file of the segment with that first offset.
pub(crate) fn log_file(place: &Place, base: i64) -> String {
    format!("log/{place}/{base:020}.log")
}

/// Its index.
pub(crate) fn index_file(place: &Place, base: i64) -> String {
    format!("log/{place}/{base:020}.index")
}

/// Tells the logs of partitions apart.
pub(crate) fn place_sum(place: &Place) -> u32 {
    crc32c::crc32c(place.to_string().as_bytes())
}

impl Segment {
    /// One that holds its head alone.
    pub(crate) fn new(base: i64, salt: u32) -> Segment {
        let bytes = super::frame::FRAME as u64;
        let latest = i64::MIN;
        Segment { base, end: base, bytes, latest, salt, entries: Vec::new() }
    }

    /// A mark was written at the end.
    pub(crate) fn mark(&mut self, interval: u64) {
        let offset = self.end;
        let at = self.bytes;
        let latest = self.latest;
        self.bytes += super::frame::FRAME as u64;
        if self.entries.last().is_none_or(|entry| at - entry.at >= interval) {
            self.entries.push(Entry { offset, at, latest });
        }
    }

    /// A batch was written at the end.
    pub(crate) fn batch(&mut self, batch: &Batch) {
        self.end = batch.last() + 1;
        self.bytes += batch.len();
        self.latest = self.latest.max(batch.header().max_timestamp);
    }

    /// Where to begin to read for that offset, at a mark or behind the head, and the offset that is
    /// there.
    pub(crate) fn seek(&self, offset: i64) -> (i64, u64) {
        let after = self.entries.partition_point(|entry| entry.offset <= offset);
        let entry = after.checked_sub(1).map(|i| self.entries[i]);
        entry.map_or((self.base, super::frame::FRAME as u64), |entry| (entry.offset, entry.at))
    }

    /// From which offset on to look for the first record of that time or later, if there is one.
    pub(crate) fn seek_time(&self, ms: i64) -> i64 {
        let after = self.entries.partition_point(|entry| entry.latest < ms);
        after.checked_sub(1).map_or(self.base, |i| self.entries[i].offset)
    }

    /// What it is known to hold before the mark from which to read for that offset.
    pub(crate) fn cut_before(&mut self, offset: i64) {
        let keep = self.entries.partition_point(|entry| entry.offset <= offset);
        let at = keep.checked_sub(1).map(|i| self.entries[i]);
        let new = Segment::new(self.base, self.salt);
        let (end, bytes, latest) =
            at.map_or((new.end, new.bytes, new.latest), |at| (at.offset, at.at, at.latest));
        self.entries.truncate(keep.saturating_sub(1));
        (self.end, self.bytes, self.latest) = (end, bytes, latest);
    }

    /// The index file: a checksum over what follows it; salt, offsets, length, time; entries; epochs;
    /// producers.
    pub(crate) fn encode(&self, epochs: &[(i32, i64)], producers: &[u8]) -> Vec<u8> {
        let mut out = vec![0; 4];
        out.extend_from_slice(&self.salt.to_be_bytes());
        out.extend_from_slice(&self.base.to_be_bytes());
        out.extend_from_slice(&self.end.to_be_bytes());
        out.extend_from_slice(&self.bytes.to_be_bytes());
        out.extend_from_slice(&self.latest.to_be_bytes());
        out.extend_from_slice(&(self.entries.len() as u32).to_be_bytes());
        for entry in &self.entries {
            out.extend_from_slice(&entry.offset.to_be_bytes());
            out.extend_from_slice(&entry.at.to_be_bytes());
            out.extend_from_slice(&entry.latest.to_be_bytes());
        }
        out.extend_from_slice(&(epochs.len() as u32).to_be_bytes());
        for (epoch, start) in epochs {
            out.extend_from_slice(&epoch.to_be_bytes());
            out.extend_from_slice(&start.to_be_bytes());
        }
        out.extend_from_slice(producers);
        let crc = crc32c::crc32c(&out[4..]);
        out[..4].copy_from_slice(&crc.to_be_bytes());
        out
    }

    /// Reads an index file, and adds what it says of epochs and producers; `None` if it is not whole,
    /// and then nothing is added.
    pub(crate) fn decode(
        bytes: &[u8],
        epochs: &mut Epochs,
        producers: &mut Producers,
    ) -> Option<Segment> {
        let mut from = bytes;
        let crc = u32::from_be_bytes(take(&mut from)?);
        if crc32c::crc32c(from) != crc {
            return None;
        }
        let salt = u32::from_be_bytes(take(&mut from)?);
        let mut number = || Some(u64::from_be_bytes(take(&mut from)?));
        let base = number()? as i64;
        let end = number()? as i64;
        let bytes = number()?;
        let latest = number()? as i64;
        let mut segment = Segment { base, end, bytes, latest, salt, entries: Vec::new() };
        for _ in 0..u32::from_be_bytes(take(&mut from)?) {
            let mut number = || Some(u64::from_be_bytes(take(&mut from)?));
            let offset = number()? as i64;
            let at = number()?;
            segment.entries.push(Entry { offset, at, latest: number()? as i64 });
        }
        let mut known = epochs.clone();
        for _ in 0..u32::from_be_bytes(take(&mut from)?) {
            let epoch = i32::from_be_bytes(take(&mut from)?);
            if !known.note(epoch, i64::from_be_bytes(take(&mut from)?)) {
                return None;
            }
        }
        producers.decode(&mut from)?;
        *epochs = known;
        from.is_empty().then_some(segment)
    }
}
