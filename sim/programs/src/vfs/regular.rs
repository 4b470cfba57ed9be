//! Open regular files of a mount. An operation takes effect immediately, and then waits for the time
//! that the disk needs. Signals do not interrupt it.

use std::cell::Cell;
use std::ops::Range;
use std::path::PathBuf;

use bytes::Bytes;
use filesystem::{FileSystem, SECTOR_BYTES, SyncScope, Timestamp};

use super::{Handle, Location, Node, WriteErrors};
use crate::abi::{Errno, FallocateMode, InotifyMask, OpenFlags, SysResult, Whence};
use crate::context::Context;

/// The part of an open file description that is specific to regular files.
pub struct RegularFile {
    pub location: Location,
    pub handle: Handle,
    close_event: InotifyMask,
    pub errors: WriteErrors,
}

impl Drop for RegularFile {
    fn drop(&mut self) {
        let Node { mount, number } = self.node();
        mount.change_without_caller(|files| files.close(*number));
        self.handle.notify(self.close_event);
    }
}

/// Fails unless a transfer suits `O_DIRECT`, if `flags` has that.
fn check_alignment(flags: OpenFlags, range: &Range<u64>) -> SysResult {
    let is_aligned = (range.start | range.end).is_multiple_of(SECTOR_BYTES);
    if flags.contains(OpenFlags::O_DIRECT) && !is_aligned { Err(Errno::EINVAL) } else { Ok(()) }
}

/// The bytes of a transfer. Fails if they go beyond the largest offset.
fn range_of(offset: u64, len: usize) -> SysResult<Range<u64>> {
    let end = offset + len as u64;
    if end > i64::MAX as u64 { Err(Errno::EINVAL) } else { Ok(offset..end) }
}

impl RegularFile {
    pub fn open(handle: Handle, path: PathBuf, flags: OpenFlags) -> RegularFile {
        let errors = WriteErrors::new(&handle.node);
        handle.notify(InotifyMask::IN_OPEN);
        RegularFile {
            location: Location::of_handle(handle.clone(), path),
            handle,
            close_event: InotifyMask::close(flags),
            errors,
        }
    }

    pub fn node(&self) -> &Node {
        &self.handle.node
    }

    pub fn size(&self) -> u64 {
        self.node().with(|inode| inode.size())
    }

    /// Reads up to `limit` bytes at `offset`, and advances that.
    pub async fn read(
        &self,
        ctx: &Context,
        offset: &Cell<u64>,
        limit: usize,
        flags: OpenFlags,
    ) -> SysResult<Vec<u8>> {
        let Node { mount, number } = self.node();
        let wanted = range_of(offset.get(), limit)?;
        let range = wanted.start..wanted.end.min(self.size());
        if range.is_empty() {
            return Ok(Vec::new());
        }
        check_alignment(flags, &wanted)?;
        ctx.machine.vfs.mappings.collect_range(self.node(), range.clone());
        let is_direct = flags.contains(OpenFlags::O_DIRECT);
        let data = if is_direct {
            mount.files().read_direct(*number, range.clone())
        } else {
            mount.files().contents(*number).read(range.clone())
        };
        // The offset advances before the wait, for other threads that share the description.
        offset.set(range.end);
        if let Some(device) = &mount.device {
            let read = device.submit_read(*number, range, is_direct).await;
            read.inspect_err(|_| offset.update(|offset| offset.saturating_sub(data.len())))?;
        }
        self.handle.notify(InotifyMask::IN_ACCESS);
        Ok(data.to_bytes().into())
    }

    /// Writes at `offset`, or with `O_APPEND` at the end, and advances `offset`. The write is short
    /// if the disk fills up.
    pub async fn write(
        &self,
        ctx: &Context,
        offset: &Cell<u64>,
        data: &[u8],
        flags: OpenFlags,
    ) -> SysResult<usize> {
        let Node { mount, number } = self.node();
        range_of(offset.get(), data.len())?;
        if data.is_empty() {
            return Ok(0);
        }
        let start = if flags.contains(OpenFlags::O_APPEND) { self.size() } else { offset.get() };
        let room = ctx.check_file_size(start + 1)? - start;
        let data = &data[..data.len().min(room as usize)];
        let seals = &ctx.machine.vfs.seals;
        seals.check_write(self.node())?;
        seals.check_resize(self.node(), self.size().max(start + data.len() as u64))?;
        check_alignment(flags, &range_of(start, data.len())?)?;
        mount.device.iter().try_for_each(|device| device.admit_write(*number))?;
        let write = |files: &mut FileSystem, now| {
            files.write(*number, start, Bytes::copy_from_slice(data), now)
        };
        let len = modify(ctx, &self.handle, write)? as usize;
        let range = range_of(start, len)?;
        offset.set(range.end);
        ctx.machine.vfs.mappings.on_write(self.node(), start, &data[..len]);
        if let Some(device) = &mount.device {
            if len < data.len() {
                device.on_out_of_space();
            }
            device.submit_write(*number, range.clone()).await?;
        }
        if flags.contains(OpenFlags::O_DSYNC) {
            self.sync(ctx, range, flags.contains(OpenFlags::O_SYNC)).await?;
        }
        Ok(len)
    }

    /// Makes the pages that overlap `range` durable. Fails if any sync of the file has failed since
    /// this description last reported that.
    pub async fn sync(&self, ctx: &Context, range: Range<u64>, with_attributes: bool) -> SysResult {
        sync_range(ctx, self.node(), range, with_attributes).await?;
        self.errors.check_file()
    }

    /// `fallocate`. The caller has checked `mode`.
    pub fn allocate(&self, ctx: &Context, mode: FallocateMode, range: Range<u64>) -> SysResult {
        let number = self.node().number;
        let is_punch = mode.contains(FallocateMode::FALLOC_FL_PUNCH_HOLE);
        let zeroes = is_punch || mode.contains(FallocateMode::FALLOC_FL_ZERO_RANGE);
        let keeps_size = mode.contains(FallocateMode::FALLOC_FL_KEEP_SIZE);
        if !keeps_size && range.end > self.size() {
            ctx.check_file_size(range.end)?;
            ctx.machine.vfs.seals.check_resize(self.node(), range.end)?;
        }
        if zeroes {
            ctx.machine.vfs.seals.check_write(self.node())?;
        }
        modify(ctx, &self.handle, |files, now| {
            if !is_punch {
                files.allocate(number, range.clone(), keeps_size, now)?;
            }
            if zeroes {
                files.punch_hole(number, range.clone(), now);
            }
            // A zeroed range stays reserved.
            if zeroes && !is_punch {
                files.allocate(number, range.clone(), true, now)
            } else {
                Ok(())
            }
        })?;
        let mappings = &ctx.machine.vfs.mappings;
        mappings.on_resize(self.node());
        if zeroes {
            mappings.on_hole(self.node(), range);
        }
        Ok(())
    }

    /// The result of `SEEK_DATA` or `SEEK_HOLE`, for an offset inside the file.
    pub fn seek_extent(&self, ctx: &Context, offset: u64, whence: Whence) -> SysResult<u64> {
        ctx.machine.vfs.mappings.collect(&ctx.machine, self.node());
        let size = self.size();
        let files = self.node().mount.files();
        let data = files.contents(self.node().number).written().within(offset..size).next();
        match data {
            Some(data) if whence == Whence::SEEK_DATA => Ok(data.start),
            None if whence == Whence::SEEK_DATA => Err(Errno::ENXIO),
            Some(data) if data.start == offset => Ok(data.end),
            _ => Ok(offset),
        }
    }
}

/// Changes the contents of a file, which also clears its set-user-id and set-group-id bits.
fn modify<T>(
    ctx: &Context,
    handle: &Handle,
    change: impl FnOnce(&mut FileSystem, Timestamp) -> rustix::io::Result<T>,
) -> SysResult<T> {
    let Node { mount, number } = &handle.node;
    let result = mount.change(ctx, |files, now| {
        let attributes = files.tree()[*number].attributes;
        if attributes.without_privileges() != attributes {
            files.set_attributes(*number, attributes.without_privileges(), now);
        }
        change(files, now)
    });
    match &result {
        Ok(_) => handle.notify(InotifyMask::IN_MODIFY),
        Err(rustix::io::Errno::NOSPC) => {
            mount.device.iter().for_each(|device| device.on_out_of_space())
        }
        Err(_) => {}
    }
    Ok(result?)
}

/// Sets the size of a regular file.
pub fn truncate(ctx: &Context, handle: &Handle, size: u64) -> SysResult {
    if size > handle.node.with(|inode| inode.size()) {
        ctx.check_file_size(size)?;
    }
    ctx.machine.vfs.seals.check_resize(&handle.node, size)?;
    modify(ctx, handle, |files, now| files.truncate(handle.node.number, size, now))?;
    ctx.machine.vfs.mappings.on_resize(&handle.node);
    Ok(())
}

/// Syncs the pages of a file that overlap `range`, including stores to its mappings.
pub(super) async fn sync_range(
    ctx: &Context,
    node: &Node,
    range: Range<u64>,
    with_attributes: bool,
) -> SysResult {
    if node.mount.device.is_some() {
        ctx.machine.vfs.mappings.collect(&ctx.machine, node);
    }
    node.mount.sync(SyncScope::Data { inode: node.number, range, with_attributes }).await?;
    ctx.machine.vfs.mappings.on_sync(node);
    Ok(())
}
