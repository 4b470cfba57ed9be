//! The contents of a regular file. It may be sparse, and may have space reserved beyond its data.

use std::ops::Range;
use std::sync::OnceLock;

use bytes::Bytes;
use host::Chunks;
use xxhash_rust::xxh3::Xxh3;

use crate::extents::Extents;
use crate::ranges::{RangeSet, round_in, round_out};

/// The size of a page of the cache, and of a block of the file system.
pub const PAGE_BYTES: u64 = 4096;
/// The size of the unit that the device writes atomically.
pub const SECTOR_BYTES: u64 = 512;

/// The size and data of a regular file.
#[derive(Clone, Debug, Default)]
pub struct Contents {
    size: u64,
    data: Extents,
    /// The pages that have been written. The others are holes.
    written: RangeSet,
    /// The pages that occupy space: the written ones, and those that `fallocate` has reserved.
    allocated: RangeSet,
    hash: OnceLock<u128>,
}

impl Contents {
    /// The size in bytes.
    pub fn size(&self) -> u64 {
        self.size
    }

    /// The pages that have been written.
    pub fn written(&self) -> &RangeSet {
        &self.written
    }

    /// The pages that occupy space.
    pub fn allocated(&self) -> &RangeSet {
        &self.allocated
    }

    /// Reads the part of `range` that is inside the file. Holes read as zeroes.
    pub fn read(&self, range: Range<u64>) -> Chunks {
        self.data.read(range.start.min(self.size), range.end.min(self.size))
    }

    /// The stored data inside `range`, by offset and without holes.
    pub fn extents(&self, range: Range<u64>) -> impl Iterator<Item = (u64, Bytes)> + '_ {
        self.data.slices_in_range(range.start, range.end)
    }

    pub(crate) fn stored_bytes(&self) -> u64 {
        self.data.stored_bytes()
    }

    /// The end of the last data below `offset`.
    pub(crate) fn end_of_data_before(&self, offset: u64) -> u64 {
        self.data.end_of_data_before(offset)
    }

    pub(crate) fn stored_bytes_in(&self, range: &Range<u64>) -> u64 {
        self.data.stored_bytes_in(range.start, range.end)
    }

    /// Writes `data`, and extends the file if necessary.
    pub fn write(&mut self, offset: u64, data: Bytes) {
        if data.is_empty() {
            return;
        }
        let range = offset..offset + data.len() as u64;
        if offset < self.size {
            self.data.remove_range(range.start, range.end);
        }
        self.data.insert(offset, data);
        let pages = round_out(&range, PAGE_BYTES);
        // A written page is allocated, and most appends stay inside the last one.
        if !self.written.covers(pages.clone()) {
            self.written.insert(pages.clone());
            self.allocated.insert(pages);
        }
        self.size = self.size.max(range.end);
        self.hash.take();
    }

    /// Sets the size. Unless the file grows, this also releases the space beyond its end.
    pub fn resize(&mut self, size: u64) {
        if size <= self.size {
            self.punch_hole(&(size..u64::MAX));
        }
        self.size = size;
        self.hash.take();
    }

    pub(crate) fn allocate(&mut self, range: &Range<u64>) {
        self.allocated.insert(round_out(range, PAGE_BYTES));
    }

    /// Zeroes `range`, and releases the pages that are entirely inside it.
    pub(crate) fn punch_hole(&mut self, range: &Range<u64>) {
        self.data.remove_range(range.start, range.end);
        self.written.remove(round_in(range, PAGE_BYTES));
        self.allocated.remove(round_in(range, PAGE_BYTES));
        self.hash.take();
    }

    /// Replaces the data in `range` by `extents` and zeroes, without changing the size.
    pub(crate) fn replace(
        &mut self,
        range: Range<u64>,
        extents: impl IntoIterator<Item = (u64, Bytes)>,
    ) {
        self.data.remove_range(range.start, range.end);
        for (offset, data) in extents {
            self.overwrite(offset, data);
        }
        self.hash.take();
    }

    /// Writes the part of `data` that is inside the file.
    pub(crate) fn overwrite(&mut self, offset: u64, mut data: Bytes) {
        data.truncate(self.size.saturating_sub(offset).min(data.len() as u64) as usize);
        self.write(offset, data);
    }

    /// A hash of what reads return. It does not depend on how the data was written.
    pub(crate) fn hash(&self) -> u128 {
        *self.hash.get_or_init(|| {
            let mut hasher = Xxh3::new();
            hasher.update(&self.size.to_le_bytes());
            for offset in self.written.iter().flat_map(|pages| pages.step_by(PAGE_BYTES as usize)) {
                let page = self.read(offset..offset + PAGE_BYTES).to_bytes();
                if page.iter().any(|byte| *byte != 0) {
                    hasher.update(&offset.to_le_bytes());
                    hasher.update(&page);
                }
            }
            hasher.digest128()
        })
    }
}
