//! The interface between a program's kernel and the disk of its simulated host. The kernel changes
//! the [`FileSystem`] itself. The disk adds the time that I/O takes, faults, and write-back.

use std::io;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use host::backend::OpFuture;

use crate::file_system::FileSystem;
use crate::inode::InodeNumber;
use crate::ordering::CrashModel;
use crate::persistence::SyncScope;
use crate::tree::Tree;

/// A file system that a kernel and its disk share. A power loss replaces it, so a kernel that is
/// still shutting down cannot change what the next boot finds.
#[derive(Clone, Debug)]
pub struct SharedFileSystem(Arc<Mutex<FileSystem>>);

impl SharedFileSystem {
    /// Shares `file_system`.
    pub fn new(file_system: FileSystem) -> SharedFileSystem {
        SharedFileSystem(Arc::new(Mutex::new(file_system)))
    }

    /// Whether both are the same file system.
    pub fn is(&self, other: &SharedFileSystem) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    /// Borrows the file system. Only one thread uses it, so a second borrow is a bug. Do not call a
    /// [`Device`] meanwhile.
    #[inline]
    pub fn borrow(&self) -> MutexGuard<'_, FileSystem> {
        match self.0.try_lock() {
            Err(std::sync::TryLockError::WouldBlock) => {
                panic!("the file system is already borrowed")
            }
            Err(std::sync::TryLockError::Poisoned(poisoned)) => PoisonError::into_inner(poisoned),
            Ok(guard) => guard,
        }
    }
}

/// The disk of a simulated host. Get it as a `Box<dyn Device>` from `Host::service`.
pub trait Device: Send + Sync {
    /// The file system on the disk, if it has one.
    fn mount(&self) -> Option<SharedFileSystem>;

    /// Creates the file system.
    fn format(&self, tree: Tree, model: CrashModel) -> SharedFileSystem;

    /// Fails if a fault rejects a write to the file.
    fn admit_write(&self, inode: InodeNumber) -> io::Result<()>;

    /// Accounts for a write to the cache. Completes when the writer may continue.
    fn submit_write(&self, inode: InodeNumber, range: Range<u64>) -> OpFuture;

    /// Accounts for pages that were written through a mapping. This also works while the boot
    /// ends, if `files` is still on the disk.
    fn on_mapped_write(&self, files: &SharedFileSystem, inode: InodeNumber, bytes: u64);

    /// Records that an operation failed or was cut short for lack of space.
    fn on_out_of_space(&self);

    /// Records that a program has learnt of a failed sync, which may be that of an earlier process.
    fn on_write_error_reported(&self) {}

    /// Records that a program asks for the free space.
    fn on_space_query(&self);

    /// Records that metadata has changed. This also works while the boot ends.
    fn on_metadata_change(&self, files: &SharedFileSystem);

    /// Records that a deleted file has lost its last user. This also works while the boot ends.
    fn on_file_freed(&self, files: &SharedFileSystem);

    /// Records a rename, for faults that wait for one.
    fn on_rename(&self);

    /// Completes when `range` has been read, or fails. A direct read bypasses the cache.
    fn submit_read(&self, inode: InodeNumber, range: Range<u64>, is_direct: bool) -> OpFuture;

    /// Syncs. A failure is recorded in the file; see [`FileSystem::take_write_error`].
    fn submit_sync(&self, scope: SyncScope) -> OpFuture;
}
