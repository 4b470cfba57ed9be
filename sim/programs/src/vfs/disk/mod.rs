//! A file system with directories and links on top of the simulated disk. The disk has one flat
//! namespace, and `names` defines how paths are encoded in it. The disk model therefore applies to
//! everything: a power loss may lose both data and directory entries that were not fsynced.
//!
//! Not modelled: file owners. Hard links and timestamps are not stored on disk and last only until
//! the program restarts.

mod journal;
mod mount;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::rc::Rc;
use std::time::Duration;

use host::{Chunks, Clock, File, IoClass, OpenMode};

pub use mount::DirtyPages;

use super::InodeKind;
use super::names::encode;
use super::path::{is_at_or_below, join, parent_of};
use crate::Journal;
use crate::abi::{Errno, SysResult};
use journal::JournalState;

/// The class by which faults can select a program's writes.
pub const IO_CLASS: IoClass = IoClass("program");
/// The directories that are in memory. A power loss empties them.
const TMPFS_MOUNTS: &[&str] = &["/dev/shm", "/run"];
const DISK_DEVICE: u64 = 1;
const FIRST_TMPFS_DEVICE: u64 = 4;

pub struct Inode {
    pub number: u64,
    pub kind: InodeKind,
    permissions: Cell<u32>,
    /// The time of the last write, on the host's wall clock.
    pub modified: Cell<Duration>,
    link_count: Cell<u32>,
    /// Whether its size or its name is newer than the journal.
    has_uncommitted_metadata: Cell<bool>,
    /// The one of its paths under which the simulated disk stores it.
    path: RefCell<String>,
}

impl Inode {
    pub fn permissions(&self) -> u32 {
        self.permissions.get()
    }

    pub fn is_executable_file(&self) -> bool {
        self.kind == InodeKind::File && self.permissions() & 0o111 != 0
    }

    pub fn path(&self) -> String {
        self.path.borrow().clone()
    }

    /// The number of names. A directory's subdirectories are not counted.
    pub fn link_count(&self) -> u32 {
        self.link_count.get()
    }

    pub fn device(&self) -> u64 {
        device_of(&self.path.borrow())
    }

    fn stored_name(&self) -> String {
        self.stored_name_at(&self.path.borrow())
    }

    fn stored_name_at(&self, path: &str) -> String {
        encode(path, &self.kind, self.permissions())
    }
}

/// The device number of the file system that contains `path`.
pub fn device_of(path: &str) -> u64 {
    let tmpfs = TMPFS_MOUNTS.iter().position(|mount| is_at_or_below(path, mount));
    tmpfs.map_or(DISK_DEVICE, |index| FIRST_TMPFS_DEVICE + index as u64)
}

pub fn to_chunks(data: &[u8]) -> Chunks {
    bytes::Bytes::copy_from_slice(data).into()
}

pub struct Disk {
    device: host::Disk,
    clock: Clock,
    journal: Rc<JournalState>,
    inodes: RefCell<BTreeMap<String, Rc<Inode>>>,
    next_inode_number: Cell<u64>,
    /// Directories that a program has removed, and that must not be adopted again.
    removed_directories: RefCell<BTreeSet<String>>,
}

impl Disk {
    fn now(&self) -> Duration {
        Duration::from_nanos(self.clock.wall().0)
    }

    fn insert(&self, path: &str, kind: InodeKind, permissions: u32) -> Rc<Inode> {
        let inode = Rc::new(Inode {
            number: self.next_inode_number.replace(self.next_inode_number.get() + 1),
            kind,
            permissions: Cell::new(permissions),
            modified: Cell::new(self.now()),
            link_count: Cell::new(1),
            has_uncommitted_metadata: Cell::new(true),
            path: RefCell::new(path.to_string()),
        });
        self.inodes.borrow_mut().insert(path.to_string(), inode.clone());
        inode
    }

    /// Adds an empty directory that exists without having been created.
    pub fn adopt_directory(&self, path: &str) -> Option<Rc<Inode>> {
        let was_removed = self.removed_directories.borrow().contains(path);
        (!was_removed).then(|| self.insert(path, InodeKind::Directory, 0o755))
    }

    pub fn lookup(&self, path: &str) -> Option<Rc<Inode>> {
        self.inodes.borrow().get(path).cloned()
    }

    /// Everything below a directory, at any depth.
    fn descendants(&self, directory: &str) -> Vec<(String, Rc<Inode>)> {
        let prefix = join(directory, "");
        let inodes = self.inodes.borrow();
        let below =
            inodes.range(prefix.clone()..).take_while(|(path, _)| path.starts_with(&prefix));
        below
            .filter(|(path, _)| *path != directory)
            .map(|(path, inode)| (path.clone(), inode.clone()))
            .collect()
    }

    /// The names in a directory.
    pub fn list(&self, directory: &str) -> Vec<String> {
        let paths = self.descendants(directory).into_iter().map(|(path, _)| path);
        let children = paths.filter(|path| parent_of(path) == directory);
        children.filter_map(|path| path.rsplit('/').next().map(String::from)).collect()
    }

    /// Creates a name that does not exist yet.
    pub async fn create(
        &self,
        path: &str,
        kind: InodeKind,
        permissions: u32,
    ) -> SysResult<Rc<Inode>> {
        self.device.open(&encode(path, &kind, permissions), OpenMode::CreateIfMissing).await?;
        let inode = self.insert(path, kind, permissions);
        self.on_entry_changed(path);
        Ok(inode)
    }

    /// Records that the directory of `path` has gained or lost that entry.
    fn on_entry_changed(&self, path: &str) {
        self.lookup(parent_of(path)).inspect(|directory| directory.modified.set(self.now()));
        self.journal.on_change();
    }

    pub async fn open(&self, inode: &Inode) -> SysResult<File> {
        Ok(self.device.open(&inode.stored_name(), OpenMode::Existing).await?)
    }

    /// Gives a regular file another name.
    pub fn link(&self, inode: Rc<Inode>, path: &str) -> SysResult {
        if inode.kind != InodeKind::File {
            return Err(Errno::EPERM);
        }
        inode.link_count.update(|count| count + 1);
        self.inodes.borrow_mut().insert(path.to_string(), inode);
        self.on_entry_changed(path);
        Ok(())
    }

    fn other_path(&self, path: &str, inode: &Rc<Inode>) -> Option<String> {
        let inodes = self.inodes.borrow();
        let mut links = inodes.iter().filter(|(_, other)| Rc::ptr_eq(other, inode));
        links.find(|(other, _)| *other != path).map(|(other, _)| other.clone())
    }

    pub async fn remove(&self, path: &str) -> SysResult {
        let inode = self.lookup(path).ok_or(Errno::ENOENT)?;
        if inode.kind == InodeKind::Directory && !self.descendants(path).is_empty() {
            return Err(Errno::ENOTEMPTY);
        }
        match (inode.link_count() > 1).then(|| self.other_path(path, &inode)).flatten() {
            Some(other) if inode.path() == path => {
                self.device.rename(&inode.stored_name(), &inode.stored_name_at(&other)).await?;
                inode.path.replace(other);
            }
            Some(_) => {}
            None => {
                allow_missing_directory(&inode, self.device.remove(&inode.stored_name()).await)?
            }
        }
        if inode.kind == InodeKind::Directory {
            self.removed_directories.borrow_mut().insert(path.to_string());
        }
        self.inodes.borrow_mut().remove(path);
        inode.link_count.update(|count| count - 1);
        self.on_entry_changed(path);
        Ok(())
    }

    /// Renames a file, or a directory with everything below it.
    pub async fn rename(&self, from: &str, to: &str) -> SysResult {
        let inode = self.lookup(from).ok_or(Errno::ENOENT)?;
        if let Some(replaced) = self.lookup(to) {
            match (&inode.kind, &replaced.kind) {
                _ if Rc::ptr_eq(&inode, &replaced) => return Ok(()),
                (InodeKind::Directory, InodeKind::Directory) => self.remove(to).await?,
                (InodeKind::Directory, _) => return Err(Errno::ENOTDIR),
                (_, InodeKind::Directory) => return Err(Errno::EISDIR),
                (InodeKind::File, InodeKind::File) if replaced.link_count() == 1 => {
                    self.replace_file(&inode, &replaced, to).await?;
                    self.move_entries(from, to, inode);
                    return Ok(());
                }
                _ => self.remove(to).await?,
            }
        }
        if inode.kind == InodeKind::Directory {
            let [old_prefix, new_prefix] =
                [from, to].map(|path| format!("{}/", path.trim_start_matches('/')));
            allow_missing_directory(&inode, self.device.rename(&old_prefix, &new_prefix).await)?;
        } else if inode.path() == from {
            self.device.rename(&inode.stored_name(), &inode.stored_name_at(to)).await?;
        }
        self.move_entries(from, to, inode);
        Ok(())
    }

    fn move_entries(&self, from: &str, to: &str, inode: Rc<Inode>) {
        for (path, inode) in [(from.to_string(), inode)].into_iter().chain(self.descendants(from)) {
            let new_path = format!("{to}{}", &path[from.len()..]);
            inode.has_uncommitted_metadata.set(true);
            if inode.path() == path {
                inode.path.replace(new_path.clone());
            }
            let mut inodes = self.inodes.borrow_mut();
            inodes.remove(&path);
            inodes.insert(new_path, inode);
        }
        self.on_entry_changed(from);
        self.on_entry_changed(to);
    }

    /// Renames a file over another atomically: after a power loss, one of the two is there.
    async fn replace_file(&self, inode: &Inode, replaced: &Inode, to: &str) -> SysResult {
        if self.journal.mode == Journal::Ext4 {
            // ext4 writes the data before it commits such a rename. Source: ext4(5), `auto_da_alloc`.
            self.open(inode).await?.sync(IO_CLASS).await?;
        }
        // The first rename takes the old file's stored name, which includes its permissions.
        self.device.rename(&inode.stored_name(), &replaced.stored_name()).await?;
        inode.path.replace(to.to_string());
        if replaced.stored_name() != inode.stored_name() {
            self.device.rename(&replaced.stored_name(), &inode.stored_name()).await?;
        }
        replaced.link_count.set(0);
        Ok(())
    }

    pub async fn set_permissions(&self, inode: &Inode, permissions: u32) -> SysResult {
        let old_name = inode.stored_name();
        inode.permissions.set(permissions);
        if inode.link_count() > 0 {
            allow_missing_directory(
                inode,
                self.device.rename(&old_name, &inode.stored_name()).await,
            )?;
            self.journal.on_change();
        }
        Ok(())
    }

    pub fn on_write(&self, inode: &Inode, changed_size: bool) {
        inode.modified.set(self.now());
        inode.has_uncommitted_metadata.update(|was_uncommitted| was_uncommitted || changed_size);
    }

    /// Makes a file durable. With `data_only`, only what is needed to read it back.
    pub async fn fsync(&self, file: &File, inode: &Inode, data_only: bool) -> SysResult {
        file.sync(IO_CLASS).await?;
        if self.journal.mode == Journal::Ext4
            && (!data_only || inode.has_uncommitted_metadata.take())
        {
            self.journal.commit().await?;
        }
        Ok(())
    }

    /// Makes all directory entries durable, as an fsync of any directory does.
    pub async fn fsync_directories(&self) -> SysResult {
        match self.journal.mode {
            Journal::Ext4 => self.journal.commit().await?,
            Journal::Posix => self.device.sync_dir().await?,
        }
        Ok(())
    }

    /// Makes everything durable.
    pub async fn sync(&self) -> SysResult {
        for (_, inode) in self.descendants("/") {
            if inode.kind == InodeKind::File && inode.link_count() > 0 {
                self.open(&inode).await?.sync(IO_CLASS).await?;
            }
        }
        self.fsync_directories().await
    }

    pub async fn free_bytes(&self) -> SysResult<u64> {
        Ok(self.device.free_bytes().await?)
    }
}

/// The directories that every host has are not stored, so the simulated disk may not find them.
fn allow_missing_directory(inode: &Inode, result: io::Result<()>) -> SysResult {
    match result {
        Err(error)
            if error.kind() == io::ErrorKind::NotFound && inode.kind == InodeKind::Directory =>
        {
            Ok(())
        }
        other => Ok(other?),
    }
}
