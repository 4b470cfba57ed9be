//! An open file description, with the syscalls on it. An operation takes effect immediately, and
//! then waits for the time that the device needs.

use std::io::{self, SeekFrom};
use std::path::Path;
use std::sync::Arc;

use bytes::{Buf, Bytes};
use filesystem::{ErrorCursor, FileType, Inode, InodeNumber, SyncScope};
use host::Mutex;
use host::simulated::Usage;
use rustix::fs::OFlags;
use rustix::io::Errno;

use crate::machine::Machine;
use crate::machine::disk::{Disk, LastLink};

pub(super) const UMASK: u32 = 0o022;

pub(super) struct Description {
    pub machine: Arc<Machine>,
    pub inode: InodeNumber,
    is_directory: bool,
    flags: OFlags,
    offset: Mutex<u64>,
    reported_errors: Mutex<ErrorCursor>,
}

impl Description {
    /// Source: open(2).
    pub fn open(
        machine: Arc<Machine>,
        path: &Path,
        flags: OFlags,
        mode: u32,
    ) -> io::Result<Description> {
        let disk = machine.disk();
        let keeps_link = flags.intersects(OFlags::EXCL | OFlags::NOFOLLOW);
        let place =
            disk.resolve(path, LastLink::keep_if(keeps_link), flags.contains(OFlags::CREATE))?;
        let inode = match (place.inode, &place.dentry) {
            (Some(_), _) if flags.contains(OFlags::EXCL) => return Err(Errno::EXIST.into()),
            (Some(inode), _) => inode,
            (None, Some(dentry)) if flags.contains(OFlags::CREATE) => {
                disk.change(|files, now| {
                    files.create(dentry, Inode::new(FileType::Regular, mode & !UMASK, now), now)
                })?
            }
            (None, _) => return Err(Errno::NOENT.into()),
        };
        let file_type = disk.file_type(inode);
        match file_type {
            FileType::Directory if is_writable(flags) => return Err(Errno::ISDIR.into()),
            FileType::Directory => {}
            FileType::Symlink => return Err(Errno::LOOP.into()),
            _ if flags.contains(OFlags::DIRECTORY) => return Err(Errno::NOTDIR.into()),
            _ if flags.contains(OFlags::TRUNC) && place.inode.is_some() => {
                disk.change(|files, now| files.truncate(inode, 0, now))?;
            }
            _ => {}
        }
        disk.files().acquire(inode);
        machine.backend().report_usage(Usage::Files);
        let reported_errors = Mutex::new(disk.files().error_cursor(inode));
        let is_directory = file_type == FileType::Directory;
        let offset = Mutex::new(0);
        Ok(Description { machine, inode, is_directory, flags, offset, reported_errors })
    }

    pub fn disk(&self) -> &Disk {
        self.machine.disk()
    }

    fn size(&self) -> u64 {
        self.disk().files().tree()[self.inode].size()
    }

    pub async fn read(&self, limit: u64) -> io::Result<Bytes> {
        if self.is_directory {
            return Err(Errno::ISDIR.into());
        }
        if self.flags.contains(OFlags::WRONLY) {
            return Err(Errno::BADF.into());
        }
        let start = *self.offset.lock();
        let range = start..start.saturating_add(limit).min(self.size());
        if range.is_empty() {
            return Ok(Bytes::new());
        }
        let data = self.disk().files().contents(self.inode).read(range.clone());
        *self.offset.lock() = range.end;
        let read = self.disk().device.submit_read(self.inode, range, false).await;
        read.inspect_err(|_| self.rewind(data.len()))?;
        Ok(data.to_bytes())
    }

    /// A part of the data may be written although this fails.
    pub async fn write_all(&self, mut data: Bytes) -> io::Result<()> {
        let disk = self.disk();
        while !data.is_empty() {
            if !is_writable(self.flags) {
                return Err(Errno::BADF.into());
            }
            let appends = self.flags.contains(OFlags::APPEND);
            let start = if appends { self.size() } else { *self.offset.lock() };
            disk.device.admit_write(self.inode)?;
            let len =
                disk.change(|files, now| files.write(self.inode, start, data.clone(), now))?;
            data.advance(len as usize);
            let range = start..start + len;
            *self.offset.lock() = range.end;
            disk.device.submit_write(self.inode, range.clone()).await?;
            let sync_flags = self.flags.bits() as i32 & libc::O_SYNC;
            if sync_flags != 0 {
                let with_attributes = sync_flags == libc::O_SYNC;
                self.sync(SyncScope::Data { inode: self.inode, range, with_attributes }).await?;
            }
        }
        Ok(())
    }

    /// Fails if any sync of the file has failed since this description last reported that.
    pub async fn sync(&self, scope: SyncScope) -> io::Result<()> {
        let disk = self.disk();
        let scope = if self.is_directory { SyncScope::Directory(self.inode) } else { scope };
        disk.device.submit_sync(scope).await?;
        if disk.files().take_write_error(self.inode, &mut self.reported_errors.lock()) {
            disk.device.on_write_error_reported();
            return Err(Errno::IO.into());
        }
        Ok(())
    }

    pub fn seek(&self, position: SeekFrom) -> io::Result<u64> {
        let mut offset = self.offset.lock();
        let target = match position {
            SeekFrom::Start(target) => Some(target),
            SeekFrom::End(delta) => self.size().checked_add_signed(delta),
            SeekFrom::Current(delta) => offset.checked_add_signed(delta),
        };
        *offset = target.filter(|it| *it <= filesystem::FILE_BYTES_MAX).ok_or(Errno::INVAL)?;
        Ok(*offset)
    }

    /// Takes back a read of `len` bytes.
    pub fn rewind(&self, len: u64) {
        let mut offset = self.offset.lock();
        *offset = offset.saturating_sub(len);
    }

    pub fn truncate(&self, size: u64) -> io::Result<()> {
        if !is_writable(self.flags) {
            return Err(Errno::INVAL.into());
        }
        self.disk().change(|files, now| files.truncate(self.inode, size, now))
    }
}

impl Drop for Description {
    fn drop(&mut self) {
        _ = self.disk().change(|files, _| {
            files.close(self.inode);
            files.release(self.inode);
            Ok(())
        });
        self.machine.backend().report_usage(Usage::Files);
    }
}

fn is_writable(flags: OFlags) -> bool {
    flags.intersects(OFlags::WRONLY | OFlags::RDWR)
}

pub(super) fn change_mode(disk: &Disk, inode: InodeNumber, mode: u32) -> io::Result<()> {
    disk.change(|files, now| {
        let mut attributes = files.tree()[inode].attributes;
        attributes.permissions = mode & 0o7777;
        files.set_attributes(inode, attributes, now);
        Ok(())
    })
}
