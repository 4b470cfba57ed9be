//! The reads, writes and syncs of Linux programs, and the kernel's own write-back and journal
//! commits. A sync that has been submitted completes even if its process dies.

use std::io::{ErrorKind, Result};
use std::ops::Range;

use filesystem::device::SharedFileSystem;
use filesystem::{CrashModel, FileSystem, InodeNumber, PAGE_BYTES, SyncRequest, SyncScope, Tree};
use host::IoClass;
use host::backend::{OpOutput, Ticket};
use host::unit::nanos;

use super::io_faults::eio_error;
use super::linux::{LinuxDisk, file_of};
use crate::Time;
use crate::world::env::Env;
use crate::world::faults::DiskEvent;
use crate::world::scheduled_event::ScheduledEvent;
use crate::world::scheduler::WaitReason;
use crate::world::storage::Storage;
use crate::world::storage::device::{DeviceJob, DeviceJobKind};
use crate::world::storage::disk::HostFileSystem;

/// The class by which faults can select the I/O of programs.
const IO_CLASS: IoClass = IoClass("program");

impl Storage {
    /// The host's Linux file system, if it has one.
    pub fn linux_file_system(&self, host: usize) -> Option<SharedFileSystem> {
        self.disks[host].linux.as_ref().map(|linux| linux.shared().clone())
    }

    /// Creates a Linux file system on the host's disk.
    pub fn format(
        &mut self,
        env: &Env,
        host: usize,
        tree: Tree,
        model: CrashModel,
    ) -> SharedFileSystem {
        let disk = &mut self.disks[host];
        let linux = LinuxDisk::new(env, FileSystem::on_disk(tree, model, disk.capacity_bytes()));
        disk.linux.insert(linux).shared().clone()
    }

    fn linux(&mut self, host: usize) -> &mut LinuxDisk {
        self.disks[host].linux.as_mut().expect("the disk has been formatted")
    }

    /// Fails if a fault rejects a write to the file.
    pub fn admit_inode_write(
        &mut self,
        env: &mut Env,
        host: usize,
        inode: InodeNumber,
    ) -> Result<()> {
        let (linux, io_faults) = self.disks[host].linux_and_faults();
        io_faults.check_write(env, file_of(inode), || linux.path_of(inode))
    }

    /// Accounts for a write that has been made to the cache.
    pub fn submit_inode_write(
        &mut self,
        env: &mut Env,
        host: usize,
        inode: InodeNumber,
        range: Range<u64>,
    ) -> Ticket {
        let (linux, io_faults) = self.disks[host].linux_and_faults();
        if let Some(stray) =
            io_faults.sample_stray_write(env, file_of(inode), || linux.path_of(inode))
        {
            linux.lose_write(inode, range.clone(), stray);
        }
        self.count_write_to_full_disk(env, host);
        let written = Ok((file_of(inode), OpOutput::Unit));
        self.schedule_write_completion(env, host, written, range.end - range.start, IO_CLASS)
    }

    /// Accounts for pages that were written through a mapping.
    pub fn on_mapped_write(&mut self, env: &mut Env, host: usize, inode: InodeNumber, bytes: u64) {
        env.add_to_digest("write", file_of(inode), bytes);
        self.count_write_to_full_disk(env, host);
        self.disks[host].add_dirty(env, file_of(inode), bytes, IO_CLASS);
    }

    /// A full disk tests a program even if its write succeeds, in space that it had reserved.
    fn count_write_to_full_disk(&mut self, env: &mut Env, host: usize) {
        if self.linux(host).files().free_bytes() < PAGE_BYTES {
            self.disks[host].count_failed_write(env, ErrorKind::StorageFull);
        }
    }

    /// Takes the time of a read. It fails if a fault has made the range unreadable.
    pub fn submit_inode_read(
        &mut self,
        env: &mut Env,
        host: usize,
        inode: InodeNumber,
        range: Range<u64>,
        is_direct: bool,
    ) -> Ticket {
        let disk = &mut self.disks[host];
        if let Err(error) = disk.check_inode_read(env, inode, range.clone()) {
            return env.scheduler.open_completed_request(host, Err(error));
        }
        let file = file_of(inode);
        let is_cached = !is_direct && !disk.mark_cached(file);
        let pages =
            self.linux(host).files().contents(inode).written().within(range).collect::<Vec<_>>();
        let bytes = pages.iter().map(|pages| pages.end - pages.start).sum();
        let ticket = env.scheduler.open_request(host, WaitReason::Disk);
        if is_cached || bytes == 0 {
            env.scheduler.complete_in(self.params.read_cost(bytes, true), ticket, OpOutput::Unit);
        } else {
            let kind = DeviceJobKind::Wait { ticket, outcome: OpOutput::Unit };
            let job = DeviceJob { host, file, dirty_bytes: 0, kind };
            self.submit_job(env, "read", self.params.read_cost(bytes, false), job);
        }
        ticket
    }

    /// Starts a sync that a program waits for.
    pub fn submit_linux_sync(&mut self, env: &mut Env, host: usize, scope: SyncScope) -> Ticket {
        let ticket = env.scheduler.open_request(host, WaitReason::Disk);
        let disk = &mut self.disks[host];
        let sample = disk.sample_fsync_jitter(env);
        let files = self.linux(host).shared().clone();
        let files = files.borrow();
        let dirty =
            |inode| files.persistence().map(|it| it.dirty_ranges(inode)).unwrap_or_default();
        let file = scope.inode().map_or(0, file_of);
        let (bytes, is_whole_file) = match &scope {
            SyncScope::Data { inode, range, .. } => {
                let dirty = dirty(*inode);
                let bytes = dirty.within(range.clone()).map(|part| part.end - part.start).sum();
                (bytes, bytes == dirty.len())
            }
            SyncScope::Everything => {
                let inodes = files.persistence().map(|it| it.dirty_files()).unwrap_or_default();
                (inodes.into_iter().map(|inode| dirty(inode).len()).sum(), false)
            }
            SyncScope::Directory(_) | SyncScope::Metadata => (0, false),
        };
        let kind = DeviceJobKind::LinuxSync { ticket, request: files.begin_sync(scope) };
        drop(files);
        // Otherwise the file stays due for write-back.
        let dirty_bytes = if is_whole_file { self.disks[host].take_dirty_bytes(file) } else { 0 };
        let job = DeviceJob { host, file, dirty_bytes, kind };
        self.submit_job(env, IO_CLASS.0, self.params.sync_demand(bytes, sample), job);
        ticket
    }

    /// Starts the write-back of a file, whose `dirty_bytes` the caller has taken from the cache.
    pub(in crate::world::storage) fn submit_inode_writeback(
        &mut self,
        env: &mut Env,
        host: usize,
        inode: InodeNumber,
        dirty_bytes: u64,
        waiter: Option<Ticket>,
    ) {
        let files = self.linux(host).files();
        let bytes = files.persistence().map_or(0, |it| it.dirty_ranges(inode).len());
        let request = files.begin_sync(SyncScope::fdatasync(inode));
        drop(files);
        let kind = DeviceJobKind::LinuxWriteback { waiter, request };
        let job = DeviceJob { host, file: file_of(inode), dirty_bytes, kind };
        self.submit_job(env, "writeback", self.params.device_write_demand(bytes), job);
    }

    /// Schedules a journal commit for a change to metadata.
    pub fn on_metadata_change(&mut self, env: &mut Env, host: usize) {
        let linux = self.linux(host);
        let model = linux.files().persistence().map(|it| it.model()).unwrap_or_default();
        if linux.commit_due.is_none() {
            let due = *linux.commit_due.insert(env.now() + nanos(model.commit_interval()));
            self.disks[host].arm_journal_timer(env, due);
        }
    }

    /// Handles [`ScheduledEvent::JournalCommit`].
    pub(in crate::world) fn commit_due_journal(&mut self, env: &mut Env, host: usize) {
        let disk = &mut self.disks[host];
        disk.is_journal_timer_armed = false;
        let Some(linux) = &mut disk.linux else { return };
        match linux.commit_due {
            Some(due) if due > env.now() => disk.arm_journal_timer(env, due),
            Some(_) => {
                linux.commit_due = None;
                let request = linux.files().begin_sync(SyncScope::Metadata);
                let demand = self.params.sync_demand(0, disk.sample_fsync_jitter(env));
                let kind = DeviceJobKind::LinuxWriteback { waiter: None, request };
                self.submit_job(
                    env,
                    "dir",
                    demand,
                    DeviceJob { host, file: 0, dirty_bytes: 0, kind },
                );
            }
            None => {}
        }
    }

    /// Completes a sync that a program has asked for.
    pub(in crate::world::storage) fn finish_linux_sync(
        &mut self,
        env: &mut Env,
        host: usize,
        ticket: Ticket,
        request: SyncRequest,
    ) {
        let is_directory = matches!(request.scope, SyncScope::Directory(_));
        env.add_to_digest("sync", env.hosts.rng_key(host), request.scope.inode().unwrap_or(0));
        if !is_directory {
            env.stats.count_fsync();
        }
        let (linux, io_faults) = self.disks[host].linux_and_faults();
        if linux.finish_sync(env, io_faults, request, true) {
            let event = if is_directory { DiskEvent::DirSynced } else { DiskEvent::FileSynced };
            env.notify_disk_triggers(event, host);
        }
        env.scheduler.complete_request(ticket, Ok(OpOutput::Unit));
    }
}

impl HostFileSystem {
    /// Fails if a fault rejects a read of this range.
    fn check_inode_read(
        &mut self,
        env: &mut Env,
        inode: InodeNumber,
        range: Range<u64>,
    ) -> Result<()> {
        let (linux, _) = self.linux_and_faults();
        let unreadable = linux.files().unreadable_cause(inode, range.clone());
        if linux.files().was_corrupted(inode, range) {
            self.losses.note_corrupt_read();
        }
        if let Some(plan_entry) = unreadable {
            env.faults.add_effects(plan_entry, 1);
            env.add_to_digest("bad_sector", env.hosts.rng_key(self.host), file_of(inode));
            return Err(eio_error());
        }
        let (linux, io_faults) = self.linux_and_faults();
        io_faults.check_read(env, file_of(inode), || linux.path_of(inode))
    }

    /// One timer serves all commits, because most are overtaken by an fsync.
    fn arm_journal_timer(&mut self, env: &mut Env, due: Time) {
        if !std::mem::replace(&mut self.is_journal_timer_armed, true) {
            env.scheduler.schedule(due, ScheduledEvent::JournalCommit(self.host));
        }
    }
}
