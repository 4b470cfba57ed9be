//! `read`, `write` and their variants.

use std::ops::Range;

use host::NoteKind;

use super::argument::{InBuffer, InVector, OutBuffer, OutVector};
use crate::abi::{Errno, Fd, Ptr, ReadWriteFlags, SysResult};
use crate::context::Context;
use crate::fd::FileKind;
use crate::tracer::Buffers;

/// The most that one `sendfile` transfers.
const SENDFILE_BYTES_MAX: usize = 256 << 10;

fn position(offset: i64) -> SysResult<Option<u64>> {
    u64::try_from(offset).map(Some).map_err(|_| Errno::EINVAL)
}

/// The offset of `preadv2` and `pwritev2`, where -1 means the file's own.
fn optional_position(ctx: &Context, offset: i64, flags: ReadWriteFlags) -> SysResult<Option<u64>> {
    if !flags.is_empty() {
        return Err(ctx.refuse(flags, Errno::EOPNOTSUPP));
    }
    if offset == -1 { Ok(None) } else { position(offset) }
}

async fn read_into(
    ctx: &Context,
    fd: Fd,
    buffers: Buffers,
    offset: Option<u64>,
) -> SysResult<usize> {
    buffers.scatter(&ctx.file(fd)?.read(ctx, buffers.capacity(), offset).await?)
}

async fn write_from(
    ctx: &Context,
    fd: Fd,
    buffers: Buffers,
    offset: Option<u64>,
) -> SysResult<usize> {
    let file = ctx.file(fd)?;
    let data = buffers.gather()?;
    let written = file.write(ctx, &data, offset).await;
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
    read_into(ctx, fd, ctx.memory().buffer(buf.0, count), None).await
}

pub async fn pread64(
    ctx: &Context,
    fd: Fd,
    buf: OutBuffer,
    count: usize,
    offset: i64,
) -> SysResult<usize> {
    read_into(ctx, fd, ctx.memory().buffer(buf.0, count), position(offset)?).await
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
    read_into(ctx, fd, ctx.memory().buffers(iov.0, iovcnt)?, optional_position(ctx, offset, flags)?)
        .await
}

pub async fn write(ctx: &Context, fd: Fd, buf: InBuffer, count: usize) -> SysResult<usize> {
    write_from(ctx, fd, ctx.memory().buffer(buf.0, count), None).await
}

pub async fn pwrite64(
    ctx: &Context,
    fd: Fd,
    buf: InBuffer,
    count: usize,
    offset: i64,
) -> SysResult<usize> {
    write_from(ctx, fd, ctx.memory().buffer(buf.0, count), position(offset)?).await
}

pub async fn writev(ctx: &Context, fd: Fd, iov: InVector, iovcnt: usize) -> SysResult<usize> {
    write_from(ctx, fd, ctx.memory().buffers(iov.0, iovcnt)?, None).await
}

pub async fn pwritev(
    ctx: &Context,
    fd: Fd,
    iov: InVector,
    iovcnt: usize,
    offset: i64,
) -> SysResult<usize> {
    write_from(ctx, fd, ctx.memory().buffers(iov.0, iovcnt)?, position(offset)?).await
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
    write_from(
        ctx,
        fd,
        ctx.memory().buffers(iov.0, iovcnt)?,
        optional_position(ctx, offset, flags)?,
    )
    .await
}

pub async fn sendfile(
    ctx: &Context,
    out_fd: Fd,
    in_fd: Fd,
    offset: Ptr<i64>,
    count: usize,
) -> SysResult<usize> {
    let output = ctx.file(out_fd)?;
    let input = ctx.file(in_fd)?;
    if !matches!(input.kind, FileKind::Disk(_) | FileKind::ReadOnly(_)) {
        return Err(Errno::EINVAL);
    }
    let start = ctx.memory().read_if_not_null(offset)?.unwrap_or(input.offset.get() as i64);
    let data = input.read(ctx, count.min(SENDFILE_BYTES_MAX), position(start)?).await?;
    let sent = if data.is_empty() { 0 } else { output.write(ctx, &data, None).await? };
    // The offset advances by what was sent, not by what was read.
    let end = start + sent as i64;
    if offset.is_null() {
        input.offset.set(end as u64);
    }
    ctx.memory().write_if_not_null(offset, end)?;
    Ok(sent)
}
