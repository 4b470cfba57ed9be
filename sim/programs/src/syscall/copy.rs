//! Syscalls that copy from a regular file to another file.

use std::rc::Rc;

use crate::abi::{Errno, Fd, OpenFlags, Ptr, SysResult};
use crate::context::Context;
use crate::fd::{FileKind, OpenFile};

/// The most that one `sendfile` transfers to anything but a regular file.
const SENDFILE_BYTES_MAX: usize = 256 << 10;
/// The most that one syscall copies between regular files.
const COPY_BYTES_MAX: usize = 64 << 20;

/// One side of a copy: a file, and a pointer to an offset. If that is null, the file offset is used.
pub(super) struct Side {
    pub file: Rc<OpenFile>,
    offset_address: Ptr<i64>,
    offset: i64,
}

impl Side {
    pub fn new(ctx: &Context, file: Rc<OpenFile>, offset_address: Ptr<i64>) -> SysResult<Side> {
        let offset =
            ctx.memory().read_if_not_null(offset_address)?.unwrap_or(file.offset.get() as i64);
        Ok(Side { file, offset_address, offset })
    }

    pub fn position(&self) -> SysResult<u64> {
        u64::try_from(self.offset).map_err(|_| Errno::EINVAL)
    }

    pub fn advance(&self, ctx: &Context, len: usize) -> SysResult {
        let end = self.offset + len as i64;
        if self.offset_address.is_null() {
            self.file.offset.set(end as u64);
        }
        ctx.memory().write_if_not_null(self.offset_address, end)
    }
}

pub async fn sendfile(
    ctx: &Context,
    out_fd: Fd,
    in_fd: Fd,
    offset: Ptr<i64>,
    count: usize,
) -> SysResult<usize> {
    let input = Side::new(ctx, ctx.file(in_fd)?, offset)?;
    if !input.file.flags.get().is_readable() {
        return Err(Errno::EBADF);
    }
    if !offset.is_null() && !input.file.is_seekable() {
        return Err(Errno::ESPIPE);
    }
    let start = input.position()?;
    let output = ctx.file(out_fd)?;
    if !output.flags.get().is_writable() {
        return Err(Errno::EBADF);
    }
    let is_to_file = output.size().is_some();
    if is_to_file && output.has_flag(OpenFlags::O_APPEND)
        || input.file.size().is_none() && count > 0
    {
        return Err(Errno::EINVAL);
    }
    let limit = count.min(if is_to_file { COPY_BYTES_MAX } else { SENDFILE_BYTES_MAX });
    let data =
        if limit == 0 { Vec::new() } else { input.file.read(ctx, limit, Some(start)).await? };
    let sent = if data.is_empty() {
        0
    } else {
        output.write(ctx, &data, None, OpenFlags::empty()).await?
    };
    // The offset advances by what was sent, not by what was read.
    input.advance(ctx, sent)?;
    Ok(sent)
}

pub async fn copy_file_range(
    ctx: &Context,
    fd_in: Fd,
    off_in: Ptr<i64>,
    fd_out: Fd,
    off_out: Ptr<i64>,
    len: usize,
    flags: u32,
) -> SysResult<usize> {
    let input = Side::new(ctx, ctx.file(fd_in)?, off_in)?;
    let output = Side::new(ctx, ctx.file(fd_out)?, off_out)?;
    if flags != 0 {
        return Err(Errno::EINVAL);
    }
    if [&input, &output].iter().any(|side| matches!(side.file.kind, FileKind::Directory(_))) {
        return Err(Errno::EISDIR);
    }
    let size = output.file.size().and(input.file.size()).ok_or(Errno::EINVAL)?;
    let may_write =
        output.file.flags.get().is_writable() && !output.file.has_flag(OpenFlags::O_APPEND);
    if !input.file.flags.get().is_readable() || !may_write {
        return Err(Errno::EBADF);
    }
    let [source, target] = [&input, &output].map(|side| side.file.node_id());
    if source.map(|(device, _)| device) != target.map(|(device, _)| device) {
        return Err(Errno::EXDEV);
    }
    if [&input, &output].iter().any(|side| (side.offset as u64).checked_add(len as u64).is_none()) {
        return Err(Errno::EOVERFLOW);
    }
    let from = input.position()?;
    let to = output.position()?;
    let len = size.saturating_sub(from).min(len as u64);
    if source == target && from.abs_diff(to) < len {
        return Err(Errno::EINVAL);
    }
    let data = input.file.read(ctx, COPY_BYTES_MAX.min(len as usize), Some(from)).await?;
    let copied = output.file.write(ctx, &data, Some(to), OpenFlags::empty()).await?;
    input.advance(ctx, copied)?;
    output.advance(ctx, copied)?;
    Ok(copied)
}
