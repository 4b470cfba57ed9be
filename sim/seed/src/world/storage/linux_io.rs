//! The time that the reads, writes and syncs of Linux programs take. Their kernel changes the file
//! system itself.

use std::ops::Range;

use filesystem::{InodeNumber, PAGE_BYTES, SyncScope};
use hardware::files::persistence;
use host::IoClass;
use host::backend::{OpOutput, Ticket};
use performance::critical_path::Wait;

use super::device::{DeviceJob, DeviceJobKind};
use super::{AwaitedSync, Storage};
use crate::world::env::Env;
use crate::world::scheduler::WaitReason;

/// The class by which faults can select the I/O of programs.
const IO_CLASS: IoClass = IoClass("program");

impl Storage {
    /// Accounts for a write that has been made to the cache.
    pub(crate) fn submit_inode_write(
        &mut self,
        env: &mut Env,
        host: usize,
        inode: InodeNumber,
        range: Range<u64>,
    ) -> Ticket {
        let bytes = range.end - range.start;
        self.disks[host].maybe_lose_or_misdirect(env, inode, std::iter::once(range));
        self.count_write_to_full_disk(env, host);
        self.schedule_write_completion(env, host, inode, bytes, IO_CLASS, OpOutput::Unit)
    }

    /// Accounts for pages that were written through a mapping.
    pub fn on_mapped_write(&mut self, env: &mut Env, host: usize, inode: InodeNumber, bytes: u64) {
        env.add_to_digest("write", inode, bytes);
        self.count_write_to_full_disk(env, host);
        self.disks[host].add_dirty(env, inode, bytes, IO_CLASS);
    }

    /// A full disk tests a program even if its write succeeds, in space that it had reserved.
    fn count_write_to_full_disk(&self, env: &mut Env, host: usize) {
        if self.disks[host].files().free_bytes() < PAGE_BYTES {
            self.disks[host].count_write_without_space(env);
        }
    }

    /// Takes the time of a read. It fails if a fault has made the range unreadable.
    pub(crate) fn submit_inode_read(
        &mut self,
        env: &mut Env,
        host: usize,
        inode: InodeNumber,
        range: Range<u64>,
        is_direct: bool,
    ) -> Ticket {
        let disk = &mut self.disks[host];
        if let Err(error) = disk.admit_read(env, inode, range.clone()) {
            return env.scheduler.open_completed_request(host, Err(error));
        }
        let is_cached = !is_direct && !disk.mark_cached(inode);
        let bytes =
            disk.files().contents(inode).written().within(range).map(|it| it.end - it.start).sum();
        let ticket = env.scheduler.open_request(host, WaitReason::Disk);
        let is_cached = is_cached || bytes == 0;
        let cost = self.params.read_cost(bytes, is_cached);
        let wait = if is_cached { Wait::PageCache } else { Wait::DiskRead };
        disk.trace_service(env, ticket, inode, [(wait, cost)]);
        if is_cached {
            env.scheduler.complete_in(cost, ticket, OpOutput::Unit);
        } else {
            let kind = DeviceJobKind::Wait { ticket, outcome: OpOutput::Unit };
            let job = DeviceJob { host, file: inode, dirty_bytes: 0, kind };
            self.submit_job(env, "read", cost, job);
        }
        ticket
    }

    /// Starts a sync that a program waits for. The program learns of a failure from the file.
    pub(crate) fn submit_linux_sync(
        &mut self,
        env: &mut Env,
        host: usize,
        scope: SyncScope,
    ) -> Ticket {
        let disk = &mut self.disks[host];
        let files = disk.files();
        let pending = persistence(&files);
        let (bytes, whole_file) = match &scope {
            SyncScope::Data { inode, range, .. } => {
                let dirty = pending.dirty_ranges(*inode);
                let bytes = dirty.within(range.clone()).map(|part| part.end - part.start).sum();
                (bytes, (bytes == dirty.len()).then_some(*inode))
            }
            SyncScope::Everything => {
                (pending.dirty_files().iter().map(|it| pending.dirty_ranges(*it).len()).sum(), None)
            }
            SyncScope::Directory(_) | SyncScope::Metadata => (0, None),
        };
        drop(files);
        // Otherwise the file stays due for write-back.
        let dirty_bytes = whole_file.map_or(0, |file| disk.take_dirty_bytes(file));
        let sync = AwaitedSync { scope, bytes, dirty_bytes, returns_error: false };
        self.submit_sync(env, host, IO_CLASS.0, sync)
    }
}
