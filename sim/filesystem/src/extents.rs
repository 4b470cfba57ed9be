//! A file's contents as extents: shared slices keyed by offset, with holes between them.
//!
//! Written slices are stored as they are, without copying. An overwrite trims its neighbours by
//! slicing and returns the replaced parts. An append is one
//! push. Holes read as zeroes from one static block.

use std::collections::BTreeMap;

use bytes::Bytes;
use host::Chunks;

static ZEROES: [u8; 64 * 1024] = [0; 64 * 1024];

/// A list of extents outside a file, as (offset, bytes).
pub type ExtentList = Vec<(u64, Bytes)>;

/// Non-overlapping, non-empty slices by their offset.
#[derive(Clone, Debug, Default)]
pub struct Extents {
    by_offset: BTreeMap<u64, Bytes>,
    /// The slices after all of those, in order. A log that is only appended to has all its slices here.
    tail: ExtentList,
    stored_bytes: u64,
}

fn extent_end(at: u64, part: &Bytes) -> u64 {
    at + part.len() as u64
}

impl Extents {
    /// The number of stored bytes, excluding holes.
    #[inline]
    pub fn stored_bytes(&self) -> u64 {
        self.stored_bytes
    }

    /// Inserts a slice at `at`. The range must be empty.
    #[inline]
    pub fn insert(&mut self, at: u64, part: Bytes) {
        if part.is_empty() {
            return;
        }
        self.stored_bytes += part.len() as u64;
        if at >= self.end() {
            return self.tail.push((at, part));
        }
        self.by_offset.extend(self.tail.drain(..));
        self.by_offset.insert(at, part);
    }

    /// The end of the last slice.
    fn end(&self) -> u64 {
        let last = self.tail.last().map(|(at, part)| (at, part));
        last.or_else(|| self.by_offset.last_key_value()).map_or(0, |(at, it)| extent_end(*at, it))
    }

    /// Removes and returns everything in `from..to`.
    pub(crate) fn remove_range(&mut self, from: u64, to: u64) -> ExtentList {
        if from >= to || from >= self.end() {
            return ExtentList::new();
        }
        self.by_offset.extend(self.tail.drain(..));
        self.split_at(from);
        self.split_at(to);
        let removed: ExtentList = self.by_offset.extract_if(from..to, |_, _| true).collect();
        self.stored_bytes -= total_extent_bytes(&removed);
        removed
    }

    /// The number of stored bytes in `from..to`.
    pub(crate) fn stored_bytes_in(&self, from: u64, to: u64) -> u64 {
        self.slices_in_range(from, to).map(|(_, piece)| piece.len() as u64).sum()
    }

    /// The end of the last stored byte below `offset`, or 0.
    pub(crate) fn end_of_data_before(&self, offset: u64) -> u64 {
        let in_tail = self.tail[..self.tail.partition_point(|(at, _)| *at < offset)].last();
        let in_tail = in_tail.map(|(at, part)| (at, part));
        let last = in_tail.or_else(|| self.by_offset.range(..offset).next_back());
        last.map_or(0, |(at, part)| extent_end(*at, part).min(offset))
    }

    /// The slices that overlap `from..to`, trimmed to that range.
    pub(crate) fn slices_in_range(
        &self,
        from: u64,
        to: u64,
    ) -> impl Iterator<Item = (u64, Bytes)> + '_ {
        let start = self.by_offset.range(..=from).next_back().map_or(from, |(at, _)| *at);
        let first_in_tail = self.tail.partition_point(|(at, part)| extent_end(*at, part) <= from);
        let tail = self.tail[first_in_tail..].iter().take_while(move |(at, _)| *at < to);
        let all = self.by_offset.range(start..to.max(start)).chain(tail.map(|(at, it)| (at, it)));
        all.filter_map(move |(&at, part)| {
            let a = at.max(from);
            let b = extent_end(at, part).min(to);
            (a < b).then(|| (a, part.slice((a - at) as usize..(b - at) as usize)))
        })
    }

    /// Reads the bytes `from..to`, with holes as zeroes.
    pub fn read(&self, from: u64, to: u64) -> Chunks {
        let mut out = Chunks::new();
        let mut at = from;
        for (start, piece) in self.slices_in_range(from, to) {
            push_zeroes(&mut out, start - at);
            at = extent_end(start, &piece);
            out.push(piece);
        }
        push_zeroes(&mut out, to.saturating_sub(at));
        out
    }

    /// Splits the extent that spans `at`, if there is one.
    fn split_at(&mut self, at: u64) {
        let Some((&start, part)) = self.by_offset.range_mut(..at).next_back() else { return };
        if extent_end(start, part) > at {
            let right = part.split_off((at - start) as usize);
            self.by_offset.insert(at, right);
        }
    }
}

fn push_zeroes(out: &mut Chunks, mut count: u64) {
    while count > 0 {
        let len = count.min(ZEROES.len() as u64);
        out.push(Bytes::from_static(&ZEROES[..len as usize]));
        count -= len;
    }
}

/// The total number of bytes in a list of extents.
pub(crate) fn total_extent_bytes(extents: &ExtentList) -> u64 {
    extents.iter().map(|(_, part)| part.len() as u64).sum()
}

/// The non-empty slices of a rope that starts at `offset`.
pub fn extents_of(mut offset: u64, chunks: &Chunks) -> ExtentList {
    let place = |part: &Bytes| {
        offset += part.len() as u64;
        (offset - part.len() as u64, part.clone())
    };
    chunks.parts().map(place).collect()
}
