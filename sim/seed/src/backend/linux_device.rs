//! The disk that a simulated host offers to the kernel of its Linux programs.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use filesystem::device::{Device, SharedFileSystem};
use filesystem::{CrashModel, InodeNumber, SyncScope, Tree};
use host::backend::{OpFuture, Ticket};

use super::{NEVER_COMPLETING_TICKET, SimBackend};
use crate::world::{DiskEvent, World};

impl SimBackend {
    fn submit_with(&self, submit: impl FnOnce(&mut World) -> Ticket) -> OpFuture {
        let ticket = self.with_world(submit).unwrap_or(NEVER_COMPLETING_TICKET);
        OpFuture::from_ticket(Arc::new(self.clone()), ticket)
    }

    /// Calls `act` if the host has not lost power or its disk. The process may have ended.
    fn with_disk(&self, files: &SharedFileSystem, act: impl FnOnce(&mut World)) {
        self.with_world_in_any_boot(|world| {
            let current = world.storage.disk(self.host_index).linux_file_system();
            current.filter(|current| current.is(files)).map(|_| act(world))
        });
    }
}

impl Device for SimBackend {
    fn mount(&self) -> Option<SharedFileSystem> {
        self.with_world(|world| world.storage.disk(self.host_index).linux_file_system())?
    }

    fn format(&self, tree: Tree, model: CrashModel) -> SharedFileSystem {
        self.with_world(|w| {
            let disk = w.storage.disk_mut(self.host_index);
            disk.format(&w.env, tree, model);
            disk.report_usage(&mut w.env);
        });
        self.mount().expect("only a running host formats its disk")
    }

    fn admit_write(&self, inode: InodeNumber) -> io::Result<()> {
        self.with_world(|w| w.storage.disk_mut(self.host_index).admit_write(&mut w.env, inode))
            .unwrap_or(Ok(()))
    }

    fn submit_write(&self, inode: InodeNumber, range: Range<u64>) -> OpFuture {
        self.submit_with(|w| {
            w.storage.submit_inode_write(&mut w.env, self.host_index, inode, range)
        })
    }

    fn on_mapped_write(&self, files: &SharedFileSystem, inode: InodeNumber, bytes: u64) {
        self.with_disk(files, |w| {
            w.storage.on_mapped_write(&mut w.env, self.host_index, inode, bytes)
        });
    }

    fn on_out_of_space(&self) {
        self.with_world(|w| {
            w.storage
                .disk(self.host_index)
                .count_failed_write(&mut w.env, io::ErrorKind::StorageFull)
        });
    }

    fn on_write_error_reported(&self) {
        self.with_world(|w| {
            let now = w.env.now();
            w.env.hosts[self.host_index].note_induced_error(now)
        });
    }

    fn on_space_query(&self) {
        self.with_world(|w| w.storage.disk(self.host_index).count_space_query(&mut w.env));
    }

    fn on_metadata_change(&self, files: &SharedFileSystem) {
        self.with_disk(files, |w| w.storage.on_metadata_change(&mut w.env, self.host_index));
    }

    fn on_file_freed(&self, files: &SharedFileSystem) {
        self.with_disk(files, |w| w.storage.disk(self.host_index).report_usage(&mut w.env));
    }

    fn on_rename(&self) {
        self.with_world(|w| w.env.notify_disk_triggers(DiskEvent::Renamed, self.host_index));
    }

    fn submit_read(&self, inode: InodeNumber, range: Range<u64>, is_direct: bool) -> OpFuture {
        self.submit_with(|w| {
            w.storage.submit_inode_read(&mut w.env, self.host_index, inode, range, is_direct)
        })
    }

    fn submit_sync(&self, scope: SyncScope) -> OpFuture {
        self.submit_with(|w| w.storage.submit_linux_sync(&mut w.env, self.host_index, scope))
    }
}
