//! Operations on the contents of regular files.

use std::ops::Range;

use bytes::Bytes;
use rustix::io::Errno;

use super::{FileSystem, Result};
use crate::contents::{Contents, PAGE_BYTES};
use crate::extents::ExtentList;
use crate::inode::{InodeNumber, Timestamp};
use crate::latent::clip_extents;
use crate::operation::{Change, Write, WriteKind};
use crate::ordering::PersistenceModel;
use crate::ranges::round_out;

/// The largest file, as on ext4 with blocks of 4 KiB.
pub const FILE_BYTES_MAX: u64 = (1 << 44) - PAGE_BYTES;

impl FileSystem {
    /// The cached contents of a regular file.
    ///
    /// # Panics
    /// If `inode` is anything else.
    pub fn contents(&self, inode: InodeNumber) -> &Contents {
        self.cached[inode].contents().expect("the inode is a regular file")
    }

    /// The end of the longest start of `range` for which there is space.
    fn end_with_space(&self, inode: InodeNumber, range: &Range<u64>) -> u64 {
        let mut free = self.free_bytes() / PAGE_BYTES * PAGE_BYTES;
        for gap in self.contents(inode).allocated().gaps(round_out(range, PAGE_BYTES)).iter() {
            if gap.end - gap.start > free {
                return (gap.start + free).clamp(range.start, range.end);
            }
            free -= gap.end - gap.start;
        }
        range.end
    }

    /// Writes as much of `data` as there is space for, and returns the number of bytes.
    pub fn write(
        &mut self,
        inode: InodeNumber,
        offset: u64,
        mut data: Bytes,
        now: Timestamp,
    ) -> Result<u64> {
        if data.is_empty() {
            return Ok(0);
        }
        if offset >= FILE_BYTES_MAX {
            return Err(Errno::FBIG);
        }
        let range = offset..FILE_BYTES_MAX.min(offset + data.len() as u64);
        let len = self.end_with_space(inode, &range) - offset;
        if len == 0 {
            return Err(Errno::NOSPC);
        }
        data.truncate(len as usize);
        self.store(inode, offset, data, now);
        Ok(len)
    }

    /// Writes `data` whether or not there is space, as a store to a mapping does.
    pub fn store(&mut self, inode: InodeNumber, offset: u64, data: Bytes, now: Timestamp) {
        self.store_extents(inode, vec![(offset, data)], now);
    }

    /// Like [`FileSystem::store`], for adjacent slices.
    pub(super) fn store_extents(&mut self, inode: InodeNumber, data: ExtentList, now: Timestamp) {
        let mut last = Write { kind: WriteKind::Append, data };
        let range = last.span();
        if range.is_empty() {
            return;
        }
        self.repair(inode, &range, now);
        let contents = self.contents(inode);
        if range.start < contents.size() && self.model().is_strict() {
            // It tears like one write, even where it crosses the end of the file.
            last.kind = WriteKind::Fill;
        } else if range.start < contents.size() {
            let end_inside = contents.size().min(range.end);
            let is_overwrite = contents.written().covers(range.start..end_inside);
            let kind = if is_overwrite { WriteKind::Overwrite } else { WriteKind::Fill };
            let data = clip_extents(&last.data, range.start, end_inside);
            self.perform_write(inode, Write { kind, data }, now);
            last.data = clip_extents(&last.data, end_inside, range.end);
        }
        self.perform_write(inode, last, now);
    }

    pub(super) fn perform_write(&mut self, inode: InodeNumber, write: Write, now: Timestamp) {
        if !write.span().is_empty() {
            self.perform(inode, Change::Write(write), now);
        }
    }

    /// Sets the size of a file.
    pub fn truncate(&mut self, inode: InodeNumber, size: u64, now: Timestamp) -> Result {
        if size > FILE_BYTES_MAX {
            return Err(Errno::FBIG);
        }
        if size == 0 {
            self.truncated.insert(inode);
        }
        if let Some(sizes) = self.synced_sizes.get_mut(&inode) {
            *sizes = sizes.limited_to(size);
        }
        self.forget_damage(inode, size..u64::MAX);
        self.perform(inode, Change::Resize { from: self.contents(inode).size(), to: size }, now);
        Ok(())
    }

    /// Records the close of a description of a file.
    pub fn close(&mut self, inode: InodeNumber) {
        if self.truncated.remove(&inode) {
            self.start_writeback(inode, "close");
        }
    }

    /// What ext4's `auto_da_alloc` does for a file that replaces another, by a rename or a truncate.
    /// Its new blocks are allocated as unwritten extents (`dioread_nolock`), for which a commit does
    /// not wait even with `data=ordered`. They read as zeros until a commit after their I/O.
    /// Source: `ext4_alloc_da_blocks`, `mpage_map_and_submit_extent` and `ext4_map_blocks` in
    /// fs/ext4/inode.c.
    pub(super) fn start_writeback(&mut self, inode: InodeNumber, syscall: &'static str) {
        let ext4 = self.persistence().filter(|it| it.model == PersistenceModel::Ext4);
        if ext4.is_some_and(|it| it.writes.newest_to(inode).is_some()) {
            let file = &self.cached[inode];
            self.perform(
                inode,
                Change::StartWriteback { size: file.size(), syscall },
                file.changed,
            );
        }
    }

    /// Reserves space for `range`, and extends the file over it unless `keeps_size`.
    pub fn allocate(
        &mut self,
        inode: InodeNumber,
        range: Range<u64>,
        keeps_size: bool,
        now: Timestamp,
    ) -> Result {
        if range.end > FILE_BYTES_MAX {
            return Err(Errno::FBIG);
        }
        if self.end_with_space(inode, &range) < range.end {
            return Err(Errno::NOSPC);
        }
        if !self.contents(inode).allocated().covers(range.clone()) {
            self.perform(inode, Change::Allocate(range.clone()), now);
        }
        if !keeps_size && range.end > self.contents(inode).size() {
            self.truncate(inode, range.end, now)?;
        }
        Ok(())
    }

    /// Zeroes `range`, and releases its whole pages.
    pub fn punch_hole(&mut self, inode: InodeNumber, range: Range<u64>, now: Timestamp) {
        self.forget_damage(inode, range.clone());
        self.perform(inode, Change::PunchHole(range), now);
    }
}
