//! Validates and starts one request of `io_submit`. An invalid request fails the syscall, whereas an
//! error of the I/O itself becomes the result of its event. Source: fs/aio.c in Linux.
//!
//! Direct I/O, durable writes and fsyncs complete in the background. Other reads and writes block
//! inside `io_submit`, as on Linux. Linux also blocks in a durable write without `O_DIRECT`, but does
//! not promise to, so a program has to wait for that event too.
//!
//! Not modelled: a write reads its buffer and reaches the page cache at submission, so neither an
//! early reuse of the buffer nor an fsync that overtakes the write has any effect.

use std::rc::Rc;

use super::io::{check_buffer_alignment, status_flags};
use crate::abi::structs::Iocb;
use crate::abi::{
    Errno, Events, Fd, IocbCommand, OpenFlags, Ptr, ReadWriteFlags, Symbolic, SysResult, field,
};
use crate::aio::{AioContext, Operation, Request};
use crate::context::Context;
use crate::fd::{FileKind, OpenFile};
use crate::sched::any_notified;
use crate::tracer::Buffers;
use crate::vfs::{RegularFile, guards};

/// What the kernel stores in `aio_key`, and expects there in `io_cancel`.
pub const KEY: u32 = 0;
const IOCB_FLAG_RESFD: u32 = 1;

pub async fn submit(ctx: &Context, context: &Rc<AioContext>, pointer: Ptr<Iocb>) -> SysResult {
    let iocb = ctx.memory().read(pointer)?;
    if iocb.aio_reserved2 != 0 || i64::try_from(iocb.aio_nbytes).is_err() {
        return Err(Errno::EINVAL);
    }
    context.check_room()?;
    let file = ctx.file(Fd(iocb.aio_fildes))?;
    let request =
        Request { iocb: pointer.address, data: iocb.aio_data, eventfd: eventfd_of(ctx, &iocb)? };
    ctx.memory().write(field!(pointer, Iocb.aio_key), KEY)?;
    let operation = match IocbCommand(iocb.aio_lio_opcode) {
        IocbCommand::PREAD | IocbCommand::PREADV | IocbCommand::PWRITE | IocbCommand::PWRITEV => {
            Transfer::validate(ctx, context, file, &iocb)?.into_operation(ctx)
        }
        IocbCommand::FSYNC => sync(ctx, file, &iocb, true)?,
        IocbCommand::FDSYNC => sync(ctx, file, &iocb, false)?,
        IocbCommand::POLL => poll(ctx, file, &iocb)?,
        _ => return Err(Errno::EINVAL),
    };
    context.run(ctx, request, operation).await;
    Ok(())
}

fn eventfd_of(ctx: &Context, iocb: &Iocb) -> SysResult<Option<Rc<OpenFile>>> {
    if iocb.aio_flags & IOCB_FLAG_RESFD == 0 {
        return Ok(None);
    }
    let file = ctx.file(Fd(iocb.aio_resfd))?;
    if matches!(file.kind, FileKind::EventFd(_)) { Ok(Some(file)) } else { Err(Errno::EINVAL) }
}

fn has_transfer_fields(iocb: &Iocb) -> bool {
    iocb.aio_offset != 0 || iocb.aio_nbytes != 0 || iocb.aio_rw_flags != 0
}

fn sync(
    ctx: &Context,
    file: Rc<OpenFile>,
    iocb: &Iocb,
    with_attributes: bool,
) -> SysResult<Operation> {
    if iocb.aio_buf != 0 || has_transfer_fields(iocb) || !file.can_sync() {
        return Err(Errno::EINVAL);
    }
    let ctx = ctx.clone();
    Ok(Operation::Disk(Box::pin(async move { file.sync(&ctx, with_attributes).await.map(|()| 0) })))
}

fn poll(ctx: &Context, file: Rc<OpenFile>, iocb: &Iocb) -> SysResult<Operation> {
    let events = u16::try_from(iocb.aio_buf).map_err(|_| Errno::EINVAL)?;
    let wanted = Events::from_bits_truncate(events.into()) | Events::EPOLLERR | Events::EPOLLHUP;
    let thread = ctx.thread.clone();
    let would_never_end = !file.is_pollable() && !file.readiness(&thread).intersects(wanted);
    if has_transfer_fields(iocb) || would_never_end {
        return Err(Errno::EINVAL);
    }
    Ok(Operation::Poll(Box::pin(async move {
        loop {
            let ready = file.readiness(&thread) & wanted;
            if !ready.is_empty() {
                return Ok(ready.bits() as usize);
            }
            any_notified(file.wait_queues(&thread)).await;
        }
    })))
}

/// A valid read or write.
struct Transfer {
    file: Rc<OpenFile>,
    is_write: bool,
    buffers: Buffers,
    offset: u64,
    /// The file's status flags, and those that the request adds.
    flags: OpenFlags,
    /// `RWF_NOWAIT`.
    must_not_block: bool,
}

impl Transfer {
    fn validate(
        ctx: &Context,
        context: &AioContext,
        file: Rc<OpenFile>,
        iocb: &Iocb,
    ) -> SysResult<Transfer> {
        let command = IocbCommand(iocb.aio_lio_opcode);
        let is_write = matches!(command, IocbCommand::PWRITE | IocbCommand::PWRITEV);
        let mut request_flags = ReadWriteFlags::from_bits32(iocb.aio_rw_flags);
        let must_not_block = request_flags.contains(ReadWriteFlags::RWF_NOWAIT);
        if disk_file(&file).is_some() {
            request_flags.remove(ReadWriteFlags::RWF_NOWAIT);
        }
        let flags = status_flags(ctx, request_flags)? | file.flags.get();
        if !(if is_write { flags.is_writable() } else { flags.is_readable() }) {
            return Err(Errno::EBADF);
        }
        match file.kind {
            FileKind::Directory(_) | FileKind::Epoll(_) | FileKind::Inotify(_) => {
                return Err(Errno::EINVAL);
            }
            FileKind::EventFd(_) | FileKind::TimerFd(_) | FileKind::SignalFd(_) if is_write => {
                return Err(Errno::EINVAL);
            }
            _ => {}
        }
        let count = iocb.aio_nbytes as usize;
        let buffers = if matches!(command, IocbCommand::PREADV | IocbCommand::PWRITEV) {
            context.memory().buffers(Ptr::new(iocb.aio_buf), count)?
        } else {
            context.memory().checked_buffer(iocb.aio_buf, count)?
        };
        let offset = u64::try_from(iocb.aio_offset).map_err(|_| Errno::EINVAL)?;
        iocb.aio_offset.checked_add(buffers.capacity() as i64).ok_or(Errno::EINVAL)?;
        Ok(Transfer { file, is_write, buffers, offset, flags, must_not_block })
    }

    fn is_in_background(&self) -> bool {
        let is_durable = self.is_write && self.flags.contains(OpenFlags::O_DSYNC);
        disk_file(&self.file).is_some() && (is_durable || self.flags.contains(OpenFlags::O_DIRECT))
    }

    fn into_operation(self, ctx: &Context) -> Operation {
        let kind = if self.is_in_background() { Operation::Disk } else { Operation::Blocking };
        let ctx = ctx.clone();
        kind(Box::pin(async move {
            check_buffer_alignment(&self.file, &self.buffers)?;
            if self.is_write { self.write(&ctx).await } else { self.read(&ctx).await }
        }))
    }

    /// Pipes and sockets have no offset.
    fn position(&self) -> Option<u64> {
        self.file.is_seekable().then_some(self.offset)
    }

    async fn read(&self, ctx: &Context) -> SysResult<usize> {
        let limit = self.buffers.capacity();
        // Lifting a guard needs the thread, which is only certain to be there before the wait.
        guards::admit_output(ctx, &self.buffers, limit)?;
        let data = self.file.read(ctx, limit, self.position()).await?;
        ctx.machine.quota.count_input(ctx.process(), data.len());
        self.buffers.scatter(&data)
    }

    async fn write(&self, ctx: &Context) -> SysResult<usize> {
        if let Some(file) = disk_file(&self.file).filter(|_| self.must_not_block) {
            self.check_write_without_blocking(file)?;
        }
        self.file.write(ctx, &self.buffers.gather()?, self.position(), self.flags).await
    }

    /// As on ext4, `RWF_NOWAIT` allows only a direct write over allocated blocks. Source:
    /// `ext4_buffered_write_iter` and `ext4_dio_write_checks` in fs/ext4/file.c.
    fn check_write_without_blocking(&self, file: &RegularFile) -> SysResult {
        if !self.flags.contains(OpenFlags::O_DIRECT) {
            return Err(Errno::EOPNOTSUPP);
        }
        let range = self.offset..self.offset + self.buffers.capacity() as u64;
        let extends = self.flags.contains(OpenFlags::O_APPEND) || range.end > file.size();
        let files = file.node().mount.files();
        let holes = files.contents(file.node().number).allocated().gaps(range);
        if extends || !holes.is_empty() { Err(Errno::EAGAIN) } else { Ok(()) }
    }
}

/// The file, if it is a regular one on the disk and not on a tmpfs.
fn disk_file(file: &OpenFile) -> Option<&RegularFile> {
    match &file.kind {
        FileKind::Regular(regular) if regular.node().mount.device.is_some() => Some(regular),
        _ => None,
    }
}
