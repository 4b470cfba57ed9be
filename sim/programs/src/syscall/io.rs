//! `read`, `write` and their variants.

use std::ops::Range;
use std::rc::Rc;

use filesystem::SECTOR_BYTES;
use host::NoteKind;

use super::argument::{InBuffer, InVector, OutBuffer, OutVector};
use crate::abi::{Errno, Fd, OpenFlags, ReadWriteFlags, SysResult};
use crate::context::Context;
use crate::fd::{FileKind, OpenFile};
use crate::tracer::Buffers;

fn position(offset: i64) -> SysResult<Option<u64>> {
    u64::try_from(offset).map(Some).map_err(|_| Errno::EINVAL)
}

/// The offset of `preadv2` and `pwritev2`, where -1 means the file's own.
fn optional_position(offset: i64) -> SysResult<Option<u64>> {
    if offset == -1 { Ok(None) } else { position(offset) }
}

/// The status flags that have the same effect as `flags`.
pub(super) fn status_flags(ctx: &Context, flags: ReadWriteFlags) -> SysResult<OpenFlags> {
    if flags.contains(ReadWriteFlags::RWF_NOWAIT) || !ReadWriteFlags::all().contains(flags) {
        return Err(ctx.refuse(flags, Errno::EOPNOTSUPP));
    }
    let equivalents = [
        (ReadWriteFlags::RWF_APPEND, OpenFlags::O_APPEND),
        (ReadWriteFlags::RWF_DSYNC, OpenFlags::O_DSYNC),
        (ReadWriteFlags::RWF_SYNC, OpenFlags::O_SYNC),
    ];
    Ok(equivalents
        .into_iter()
        .filter(|(flag, _)| flags.contains(*flag))
        .map(|(_, status)| status)
        .collect())
}

/// Looks up the file of a transfer.
fn file_for(ctx: &Context, fd: Fd, buffers: &Buffers) -> SysResult<Rc<OpenFile>> {
    let file = ctx.file(fd)?;
    check_buffer_alignment(&file, buffers).map(|()| file)
}

/// With `O_DIRECT`, the buffers must be aligned.
pub(super) fn check_buffer_alignment(file: &OpenFile, buffers: &Buffers) -> SysResult {
    let is_direct = matches!(file.kind, FileKind::Regular(_)) && file.has_flag(OpenFlags::O_DIRECT);
    if is_direct && !buffers.is_aligned(SECTOR_BYTES) { Err(Errno::EINVAL) } else { Ok(()) }
}

async fn read_into(
    ctx: &Context,
    fd: Fd,
    buffers: Buffers,
    offset: Option<u64>,
) -> SysResult<usize> {
    let file = file_for(ctx, fd, &buffers)?;
    let data = file.read(ctx, buffers.capacity(), offset).await?;
    ctx.scatter(&buffers, &data).inspect_err(|_| {
        if offset.is_none() {
            file.put_back(&data);
        }
    })
}

async fn write_from(
    ctx: &Context,
    fd: Fd,
    buffers: Buffers,
    offset: Option<u64>,
    flags: OpenFlags,
) -> SysResult<usize> {
    let file = file_for(ctx, fd, &buffers)?;
    let data = buffers.gather()?;
    let written = file.write(ctx, &data, offset, flags).await;
    if is_called_by_sanitizer(ctx) {
        watch_for_sanitizer_report(ctx, fd, &data);
    }
    written
}

/// A sanitizer makes its syscalls itself, whereas the program's go through the C library.
fn is_called_by_sanitizer(ctx: &Context) -> bool {
    let space = ctx.process().address_space();
    let is_caller = |code: &Range<u64>| {
        ctx.thread.tracee.registers().is_ok_and(|registers| code.contains(&registers.rip))
    };
    space.sanitizer_code.borrow().iter().any(is_caller)
}

fn watch_for_sanitizer_report(ctx: &Context, fd: Fd, data: &[u8]) {
    let report = ctx.process().sanitizer_output.borrow_mut().on_write(fd, data);
    if let Some((event, text)) = report {
        let program = &ctx.process().image().path;
        ctx.machine
            .host
            .note(NoteKind::Crash, &format!("a sanitizer in {program} reported\n{}", text.trim()));
        ctx.machine.debugger.on_sanitizer_report(ctx);
        ctx.machine.host.emit(event);
    }
}

pub async fn read(ctx: &Context, fd: Fd, buf: OutBuffer, count: usize) -> SysResult<usize> {
    read_into(ctx, fd, ctx.memory().checked_buffer(buf.0, count)?, None).await
}

pub async fn pread64(
    ctx: &Context,
    fd: Fd,
    buf: OutBuffer,
    count: usize,
    offset: i64,
) -> SysResult<usize> {
    read_into(ctx, fd, ctx.memory().checked_buffer(buf.0, count)?, position(offset)?).await
}

pub async fn readv(ctx: &Context, fd: Fd, iov: OutVector, iovcnt: usize) -> SysResult<usize> {
    read_into(ctx, fd, ctx.memory().buffers(iov.0, iovcnt)?, None).await
}

pub async fn preadv(
    ctx: &Context,
    fd: Fd,
    iov: OutVector,
    iovcnt: usize,
    offset: i64,
) -> SysResult<usize> {
    read_into(ctx, fd, ctx.memory().buffers(iov.0, iovcnt)?, position(offset)?).await
}

pub async fn preadv2(
    ctx: &Context,
    fd: Fd,
    iov: OutVector,
    iovcnt: usize,
    offset: i64,
    _offset_high: u64,
    flags: ReadWriteFlags,
) -> SysResult<usize> {
    status_flags(ctx, flags)?;
    read_into(ctx, fd, ctx.memory().buffers(iov.0, iovcnt)?, optional_position(offset)?).await
}

pub async fn write(ctx: &Context, fd: Fd, buf: InBuffer, count: usize) -> SysResult<usize> {
    write_from(ctx, fd, ctx.memory().checked_buffer(buf.0, count)?, None, OpenFlags::empty()).await
}

pub async fn pwrite64(
    ctx: &Context,
    fd: Fd,
    buf: InBuffer,
    count: usize,
    offset: i64,
) -> SysResult<usize> {
    let buffer = ctx.memory().checked_buffer(buf.0, count)?;
    write_from(ctx, fd, buffer, position(offset)?, OpenFlags::empty()).await
}

pub async fn writev(ctx: &Context, fd: Fd, iov: InVector, iovcnt: usize) -> SysResult<usize> {
    write_from(ctx, fd, ctx.memory().buffers(iov.0, iovcnt)?, None, OpenFlags::empty()).await
}

pub async fn pwritev(
    ctx: &Context,
    fd: Fd,
    iov: InVector,
    iovcnt: usize,
    offset: i64,
) -> SysResult<usize> {
    let buffers = ctx.memory().buffers(iov.0, iovcnt)?;
    write_from(ctx, fd, buffers, position(offset)?, OpenFlags::empty()).await
}

pub async fn pwritev2(
    ctx: &Context,
    fd: Fd,
    iov: InVector,
    iovcnt: usize,
    offset: i64,
    _offset_high: u64,
    flags: ReadWriteFlags,
) -> SysResult<usize> {
    let buffers = ctx.memory().buffers(iov.0, iovcnt)?;
    write_from(ctx, fd, buffers, optional_position(offset)?, status_flags(ctx, flags)?).await
}
