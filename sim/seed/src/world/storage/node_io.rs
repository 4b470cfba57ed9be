//! The operations of `host::Disk`, which Rust nodes use.

use std::io::Result;
use std::ops::Range;

use filesystem::{ROOT, SyncScope, flat};
use hardware::files::FileNo;
use host::backend::{OpOutput, Ticket};
use host::{Chunks, IoClass, OpenMode};
use performance::critical_path::Wait;

use super::device::{DeviceJob, DeviceJobKind};
use super::{AwaitedSync, Storage, volumes};
use crate::world::env::Env;
use crate::world::faults::DiskEvent;
use crate::world::scheduler::WaitReason;

/// The operations that take effect immediately.
impl Storage {
    pub fn open(
        &mut self,
        env: &mut Env,
        host: usize,
        path: &str,
        mode: OpenMode,
    ) -> Result<OpOutput> {
        let wants_lock = mode == OpenMode::Locked;
        if wants_lock {
            self.locks.check_unlocked(host, path)?;
        }
        let file = flat::open(&mut self.disks[host].files(), path, mode)?;
        let handle = self.next_handle_or_job_id();
        self.disks[host].open_files.insert(handle, file);
        self.device_table.assign_device(env, host, path, file);
        if wants_lock {
            self.locks.lock(host, path, handle);
        }
        self.on_metadata_change(env, host);
        Ok(OpOutput::File(handle))
    }

    pub fn close(&mut self, env: &mut Env, host: usize, handle: u64) {
        if let Some(file) = self.disks[host].open_files.remove(&handle) {
            flat::close(&mut self.disks[host].files(), file);
            self.locks.unlock(host, handle);
            self.on_metadata_change(env, host);
        }
    }

    pub fn rename(&mut self, env: &mut Env, host: usize, from: &str, to: &str) -> Result<OpOutput> {
        volumes::check_same_volume(from, to)?;
        flat::rename(&mut self.disks[host].files(), from, to)?;
        env.notify_disk_triggers(DiskEvent::Renamed, host);
        self.on_metadata_change(env, host);
        Ok(OpOutput::Unit)
    }

    pub fn remove(&mut self, env: &mut Env, host: usize, path: &str) -> Result<OpOutput> {
        let disk = &mut self.disks[host];
        let file = flat::find(&disk.files(), path);
        file.into_iter().for_each(|file| disk.dirty_pages.forget(file));
        flat::remove(&mut disk.files(), path)?;
        self.on_metadata_change(env, host);
        Ok(OpOutput::Unit)
    }

    pub fn list(&self, host: usize, prefix: &str) -> OpOutput {
        let files = self.disks[host].files();
        OpOutput::Names(flat::list(&files, prefix).map(|(name, _)| name.to_string()).collect())
    }

    pub fn truncate(
        &mut self,
        env: &mut Env,
        host: usize,
        handle: u64,
        len: u64,
    ) -> Result<OpOutput> {
        let disk = &self.disks[host];
        flat::truncate(&mut disk.files(), disk.resolve_handle(handle)?, len)?;
        self.on_metadata_change(env, host);
        Ok(OpOutput::Unit)
    }

    pub fn file_len(&self, host: usize, handle: u64) -> Result<u64> {
        let disk = &self.disks[host];
        Ok(disk.files().contents(disk.resolve_handle(handle)?).size())
    }
}

/// The operations that take time.
impl Storage {
    pub(crate) fn submit_append(
        &mut self,
        env: &mut Env,
        host: usize,
        handle: u64,
        data: Chunks,
        class: IoClass,
    ) -> Ticket {
        let offset = self.file_len(host, handle).unwrap_or(0);
        self.submit_write(env, host, handle, &[(offset, data)], class, OpOutput::Number(offset))
    }

    /// `done` is the result for the writer.
    pub fn submit_write(
        &mut self,
        env: &mut Env,
        host: usize,
        handle: u64,
        extents: &[(u64, Chunks)],
        class: IoClass,
        done: OpOutput,
    ) -> Ticket {
        match self.write_to_cache(env, host, handle, extents) {
            Ok(file) => {
                let bytes = extents.iter().map(|(_, data)| data.len()).sum();
                self.schedule_write_completion(env, host, file, bytes, class, done)
            }
            Err(error) => {
                self.disks[host].count_failed_write(env, error.kind());
                env.scheduler.open_completed_request(host, Err(error))
            }
        }
    }

    fn write_to_cache(
        &mut self,
        env: &mut Env,
        host: usize,
        handle: u64,
        extents: &[(u64, Chunks)],
    ) -> Result<FileNo> {
        let disk = &mut self.disks[host];
        let file = disk.resolve_handle(handle)?;
        disk.admit_write(env, file)?;
        flat::write(&mut disk.files(), file, extents)?;
        let ranges = extents.iter().map(|(offset, data)| *offset..offset + data.len());
        disk.maybe_lose_or_misdirect(env, file, ranges);
        Ok(file)
    }

    /// Reads `len` bytes at `offset`. A direct read goes to the device even if the file is cached,
    /// as with `O_DIRECT`.
    pub fn submit_read(
        &mut self,
        env: &mut Env,
        host: usize,
        handle: u64,
        (offset, len): (u64, u64),
        is_direct: bool,
    ) -> Ticket {
        let disk = &mut self.disks[host];
        let range = offset..offset.saturating_add(len);
        let resolved = disk.resolve_handle(handle);
        let admit = |file| disk.admit_read(env, file, range.clone()).map(|()| file);
        let file = match resolved.and_then(admit) {
            Ok(file) => file,
            Err(error) => return env.scheduler.open_completed_request(host, Err(error)),
        };
        let bytes = disk.files().contents(file).size().saturating_sub(offset).min(len);
        let is_cached = !is_direct && disk.is_cached(file);
        let cost = self.params.read_cost(bytes, is_cached);
        let ticket = env.scheduler.open_request(host, WaitReason::Disk);
        let wait = if is_cached { Wait::PageCache } else { Wait::DiskRead };
        self.disks[host].trace_service(env, ticket, file, [(wait, cost)]);
        let disk = &self.disks[host];
        if is_cached {
            let data = flat::read(&disk.files(), file, range);
            env.scheduler.complete_in(cost, ticket, OpOutput::Data(data));
        } else {
            let kind = DeviceJobKind::Read { ticket, range, is_direct };
            self.submit_job(env, "read", cost, DeviceJob { host, file, dirty_bytes: 0, kind });
        }
        ticket
    }

    /// Returns the data of a read that the device has served. Unless it is direct, the file is cached
    /// afterwards.
    pub(super) fn finish_device_read(
        &mut self,
        host: usize,
        file: FileNo,
        range: Range<u64>,
        is_direct: bool,
    ) -> Chunks {
        let disk = &mut self.disks[host];
        disk.note_read(file, range.clone());
        if is_direct {
            return flat::read_direct(&mut disk.files(), file, range);
        }
        disk.mark_cached(file);
        flat::read(&disk.files(), file, range)
    }

    pub fn submit_fsync(
        &mut self,
        env: &mut Env,
        host: usize,
        handle: u64,
        class: IoClass,
    ) -> Ticket {
        let disk = &mut self.disks[host];
        let file = match disk.resolve_handle(handle) {
            Ok(file) => file,
            Err(error) => return env.scheduler.open_completed_request(host, Err(error)),
        };
        let dirty_bytes = disk.take_dirty_bytes(file);
        let sync = AwaitedSync {
            scope: SyncScope::fsync(file),
            bytes: dirty_bytes,
            dirty_bytes,
            returns_error: true,
        };
        self.submit_sync(env, host, class.0, sync)
    }

    pub(crate) fn submit_dir_fsync(&mut self, env: &mut Env, host: usize) -> Ticket {
        let sync = AwaitedSync {
            scope: SyncScope::Directory(ROOT),
            bytes: 0,
            dirty_bytes: 0,
            returns_error: true,
        };
        self.submit_sync(env, host, "dir", sync)
    }
}
