//! Reading, writing and fsync, for every kind of file. Disk I/O completes after the simulated disk's
//! latency and cannot be interrupted. Other I/O completes immediately or blocks until the file is
//! ready.

use std::cell::Cell;

use filesystem::SyncScope;

use super::{FileKind, OpenFile};
use crate::abi::{Errno, MessageFlags, OpenFlags, Signal, SysResult};
use crate::assertions;
use crate::context::Context;
use crate::net::Outgoing;
use crate::process::signal;
use crate::vfs::Device;

impl OpenFile {
    pub fn is_seekable(&self) -> bool {
        use FileKind::{Device, Directory, ReadOnly, Regular};
        matches!(self.kind, Regular(_) | ReadOnly(_) | Directory(_) | Device(_))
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
        let queues = self.wait_queues(&ctx.thread);
        let blocking = self.blocking();
        let counter = |count: u64| count.to_ne_bytes().to_vec();
        match &self.kind {
            FileKind::Regular(file) => {
                file.read(
                    ctx,
                    offset.map(Cell::new).as_ref().unwrap_or(&self.offset),
                    limit,
                    self.flags.get(),
                )
                .await
            }
            FileKind::ReadOnly(file) => {
                let data = file.read(offset.unwrap_or(self.offset.get()), limit)?;
                if offset.is_none() {
                    self.offset.update(|offset| offset + data.len() as u64);
                }
                Ok(data)
            }
            FileKind::Directory(_) => Err(Errno::EISDIR),
            FileKind::Device(Device::Null) => Ok(Vec::new()),
            FileKind::Device(Device::Zero | Device::Full) => Ok(vec![0; limit]),
            FileKind::Device(Device::Random) => Ok(ctx.process().random_bytes(limit)),
            FileKind::Device(Device::Control) => {
                Ok(ctx.machine.control.as_ref().ok_or(Errno::ENXIO)?.read(limit))
            }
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
            FileKind::Inotify(inotify) => {
                ctx.retry(&queues, blocking, || inotify.read(limit)).await
            }
            FileKind::Epoll(_) => Err(Errno::EINVAL),
            FileKind::Output(_) | FileKind::Path(_) => Err(Errno::EBADF),
        }
    }

    /// Undoes a read at the file's own offset, whose buffer was not writable.
    pub fn put_back(&self, data: &[u8]) {
        match &self.kind {
            FileKind::Regular(_) | FileKind::ReadOnly(_) => {
                self.offset.update(|offset| offset.saturating_sub(data.len() as u64))
            }
            FileKind::Pipe(pipe) if !data.is_empty() => pipe.put_back(data),
            FileKind::Socket(socket) => socket.put_back(data, &[], MessageFlags::empty()),
            _ => {}
        }
    }

    /// Writes at `offset`, or at the file's own offset. Returns the number of bytes written. `flags`
    /// are added to the description's own for this write.
    pub async fn write(
        &self,
        ctx: &Context,
        data: &[u8],
        offset: Option<u64>,
        flags: OpenFlags,
    ) -> SysResult<usize> {
        if offset.is_some() && !self.is_seekable() {
            return Err(Errno::ESPIPE);
        }
        if !self.flags.get().is_writable() {
            return Err(Errno::EBADF);
        }
        let queues = self.wait_queues(&ctx.thread);
        let blocking = self.blocking();
        match &self.kind {
            FileKind::Regular(file) => {
                let flags = flags | self.flags.get();
                let offset = offset.map(Cell::new);
                let len =
                    file.write(ctx, offset.as_ref().unwrap_or(&self.offset), data, flags).await?;
                assertions::on_file_write(ctx, &file.location, &data[..len]);
                return Ok(len);
            }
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
            FileKind::Output(output) => {
                if let Some(recording) = ctx.machine.vfs.disk.files().recording_mut() {
                    recording.add_output(output.is_stdout(), data);
                }
                ctx.machine.quota.count_output(ctx.process().image().name(), data);
                output.write(&ctx.thread, data)
            }
            FileKind::Device(Device::Full) => return Err(Errno::ENOSPC),
            FileKind::Device(Device::Control) => {
                ctx.machine.control.as_ref().ok_or(Errno::ENXIO)?.write(data)
            }
            FileKind::Device(_) => {}
            FileKind::ReadOnly(_)
            | FileKind::Directory(_)
            | FileKind::Path(_)
            | FileKind::Inotify(_) => return Err(Errno::EBADF),
            FileKind::Epoll(_) | FileKind::TimerFd(_) | FileKind::SignalFd(_) => {
                return Err(Errno::EINVAL);
            }
        }
        Ok(data.len())
    }

    /// Whether [`OpenFile::sync`] accepts the file.
    pub fn can_sync(&self) -> bool {
        matches!(self.kind, FileKind::Regular(_) | FileKind::Directory(_) | FileKind::ReadOnly(_))
    }

    /// `fsync`, or `fdatasync` unless `with_attributes` is set.
    pub async fn sync(&self, ctx: &Context, with_attributes: bool) -> SysResult {
        match &self.kind {
            FileKind::Regular(file) => file.sync(ctx, 0..u64::MAX, with_attributes).await,
            FileKind::Directory(directory) => {
                let place = directory.location.place(ctx);
                let Some(node) = place.entry.node() else { return Ok(()) };
                let errors = directory.errors(node);
                node.mount.sync(SyncScope::Directory(node.number)).await?;
                errors.check_file()
            }
            FileKind::ReadOnly(_) => Ok(()),
            _ => Err(Errno::EINVAL),
        }
    }
}
