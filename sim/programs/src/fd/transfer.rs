//! Reading and writing, for every kind of file. Disk I/O completes after the simulated disk's
//! latency and cannot be interrupted. Other I/O completes immediately or blocks until the file is
//! ready.

use super::{FileKind, OpenFile};
use crate::abi::{Errno, MessageFlags, OpenFlags, Signal, SysResult};
use crate::context::Context;
use crate::net::Outgoing;
use crate::process::signal;
use crate::vfs::{Device, DiskFile};

impl OpenFile {
    fn is_seekable(&self) -> bool {
        use FileKind::{Device, Directory, Disk, ReadOnly};
        matches!(self.kind, Disk(_) | ReadOnly(_) | Directory(_) | Device(_))
    }

    /// Reads up to `limit` bytes at `offset`, or at the file's own offset.
    pub async fn read(
        &self,
        ctx: &Context,
        limit: usize,
        offset: Option<u64>,
    ) -> SysResult<Vec<u8>> {
        if offset.is_some() && !self.is_seekable() {
            return Err(Errno::ESPIPE);
        }
        if !self.flags.get().is_readable() {
            return Err(Errno::EBADF);
        }
        let queues = self.wait_queues();
        let blocking = self.blocking();
        let counter = |count: u64| count.to_ne_bytes().to_vec();
        match &self.kind {
            FileKind::Disk(file) => self.read_disk(ctx, file, limit, offset).await,
            FileKind::ReadOnly(file) => {
                let data = file.read(offset.unwrap_or(self.offset.get()), limit)?;
                if offset.is_none() {
                    self.offset.update(|offset| offset + data.len() as u64);
                }
                Ok(data)
            }
            FileKind::Directory(_) => Err(Errno::EISDIR),
            FileKind::Device(Device::Null) => Ok(Vec::new()),
            FileKind::Device(Device::Zero) => Ok(vec![0; limit]),
            FileKind::Device(Device::Random) => Ok(ctx.process().random_bytes(limit)),
            FileKind::Pipe(_) | FileKind::Socket(_) if limit == 0 => Ok(Vec::new()),
            FileKind::Pipe(pipe) => ctx.retry(&queues, blocking, || pipe.read(limit)).await,
            FileKind::Socket(socket) => {
                Ok(socket.receive(ctx, limit, MessageFlags::empty(), blocking).await?.data)
            }
            FileKind::EventFd(_) | FileKind::TimerFd(_) if limit < size_of::<u64>() => {
                Err(Errno::EINVAL)
            }
            FileKind::EventFd(eventfd) => {
                ctx.retry(&queues, blocking, || eventfd.read()).await.map(counter)
            }
            FileKind::TimerFd(timerfd) => {
                ctx.retry(&queues, blocking, || timerfd.read()).await.map(counter)
            }
            FileKind::SignalFd(signalfd) => {
                ctx.retry(&queues, blocking, || signalfd.read(ctx, limit)).await
            }
            FileKind::Epoll(_) => Err(Errno::EINVAL),
            FileKind::Output(_) => Err(Errno::EBADF),
        }
    }

    async fn read_disk(
        &self,
        ctx: &Context,
        file: &DiskFile,
        limit: usize,
        offset: Option<u64>,
    ) -> SysResult<Vec<u8>> {
        let vfs = &ctx.machine.vfs;
        if let Some(offset) = offset {
            return file.read(vfs, offset, limit as u64).await;
        }
        // The offset advances before the I/O, for other threads that share the description.
        let len = file.size().await?.saturating_sub(self.offset.get()).min(limit as u64);
        let start = self.offset.replace(self.offset.get() + len);
        let data = file.read(vfs, start, len).await;
        data.inspect_err(|_| self.offset.update(|offset| offset.saturating_sub(len)))
    }

    /// Writes at `offset`, or at the file's own offset. Returns the number of bytes written.
    pub async fn write(&self, ctx: &Context, data: &[u8], offset: Option<u64>) -> SysResult<usize> {
        if offset.is_some() && !self.is_seekable() {
            return Err(Errno::ESPIPE);
        }
        if !self.flags.get().is_writable() {
            return Err(Errno::EBADF);
        }
        let queues = self.wait_queues();
        let blocking = self.blocking();
        match &self.kind {
            FileKind::Disk(file) => self.write_disk(ctx, file, data, offset).await?,
            FileKind::Pipe(pipe) => {
                let write = |rest: &[u8]| {
                    let written = pipe.write(rest, data.len());
                    if written == Err(Errno::EPIPE) {
                        signal::raise(ctx, Signal::SIGPIPE);
                    }
                    written
                };
                return ctx.write_all(&queues, blocking, data, write).await;
            }
            FileKind::Socket(socket) => {
                return socket
                    .send(ctx, Outgoing::data(data), MessageFlags::empty(), blocking)
                    .await;
            }
            FileKind::EventFd(eventfd) => {
                let value = u64::from_ne_bytes(*data.first_chunk().ok_or(Errno::EINVAL)?);
                ctx.retry(&queues, blocking, || eventfd.write(value)).await?;
                return Ok(size_of::<u64>());
            }
            FileKind::Output(output) => output.write(&ctx.thread, data),
            FileKind::Device(_) => {}
            FileKind::ReadOnly(_) | FileKind::Directory(_) => return Err(Errno::EBADF),
            FileKind::Epoll(_) | FileKind::TimerFd(_) | FileKind::SignalFd(_) => {
                return Err(Errno::EINVAL);
            }
        }
        Ok(data.len())
    }

    async fn write_disk(
        &self,
        ctx: &Context,
        file: &DiskFile,
        data: &[u8],
        offset: Option<u64>,
    ) -> SysResult {
        let vfs = &ctx.machine.vfs;
        let len = data.len() as u64;
        if self.has_flag(OpenFlags::O_APPEND) {
            // Linux appends even for `pwrite`. Source: pwrite(2).
            let end = file.write(vfs, None, data).await?;
            if offset.is_none() {
                self.offset.set(end);
            }
        } else if offset.is_some() {
            file.write(vfs, offset, data).await?;
        } else {
            let start = self.offset.replace(self.offset.get() + len);
            let written = file.write(vfs, Some(start), data).await;
            written.inspect_err(|_| self.offset.update(|offset| offset.saturating_sub(len)))?;
        }
        if self.has_flag(OpenFlags::O_DSYNC) {
            let data_only = !self.has_flag(OpenFlags::O_SYNC);
            vfs.disk.fsync(&file.file, &file.inode, data_only).await?;
        }
        Ok(())
    }
}
