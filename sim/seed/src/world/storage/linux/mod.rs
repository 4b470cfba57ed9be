//! The disk of a host that runs Linux programs. Its contents are a [`FileSystem`], which the
//! programs' kernel changes directly. This module and `linux_io` give it the same devices, page cache
//! accounting and faults as the flat disks of the built-in nodes.

mod faults;
mod power_loss;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, MutexGuard};

use filesystem::crash::Probe;
use filesystem::device::SharedFileSystem;
use filesystem::{FileSystem, InodeNumber, SyncRequest};

use super::io_faults::has_prefix;
use crate::Time;
use crate::model::files::FileNo;
use crate::world::env::Env;

/// Sets the file numbers of inodes apart from those of flat files.
const INODE_FLAG: FileNo = 1 << 62;
/// How many fsyncs must have extended a file, including the one that covered a byte, before damage
/// to that byte cannot be mistaken for a torn write at the end.
const FSYNCS_TO_RULE_OUT_TEAR: usize = 4;

/// The number under which devices and page caches know an inode.
pub(super) fn file_of(inode: InodeNumber) -> FileNo {
    inode | INODE_FLAG
}

/// The inverse of [`file_of`]. Returns `None` for a flat file.
pub(super) fn inode_of(file: FileNo) -> Option<InodeNumber> {
    (file & INODE_FLAG != 0).then_some(file & !INODE_FLAG)
}

/// The probe that the caller of the run has attached.
pub(in crate::world) fn probe(env: &Env) -> Option<Arc<Probe>> {
    env.attachment.clone()?.downcast().ok()
}

/// A sync that the device has acknowledged without doing it.
struct FakedSync {
    request: SyncRequest,
    durable_at: Time,
    /// Whether it returned success to a program.
    was_reported: bool,
}

/// A disk with a Linux file system.
pub(super) struct LinuxDisk {
    shared: SharedFileSystem,
    /// When the oldest pending metadata is committed.
    pub commit_due: Option<Time>,
    faked_syncs: Vec<FakedSync>,
    /// The sizes after the last fsyncs that extended each file, oldest first.
    synced_sizes: BTreeMap<InodeNumber, [u64; FSYNCS_TO_RULE_OUT_TEAR]>,
}

impl LinuxDisk {
    /// Nothing in `file_system` may be pending.
    pub fn new(env: &Env, mut file_system: FileSystem) -> LinuxDisk {
        if probe(env).is_some_and(|probe| probe.records) {
            file_system.start_recording();
        }
        LinuxDisk {
            shared: SharedFileSystem::new(file_system),
            commit_due: None,
            faked_syncs: Vec::new(),
            synced_sizes: BTreeMap::new(),
        }
    }

    pub fn shared(&self) -> &SharedFileSystem {
        &self.shared
    }

    pub fn files(&self) -> MutexGuard<'_, FileSystem> {
        self.shared.borrow()
    }

    /// The absolute path of a file, or nothing if it has no name.
    pub fn path_of(&self, inode: InodeNumber) -> String {
        self.files().tree().path_of(inode).unwrap_or_default().display().to_string()
    }

    /// The regular files, each with its path. That has no leading `/`, like the names of flat files.
    fn regular_files(&self) -> Vec<(String, InodeNumber)> {
        let files = self.files();
        let regular =
            files.tree().walk().filter(|(_, inode)| files.tree()[*inode].contents().is_some());
        regular.map(|(path, inode)| (path.display().to_string().split_off(1), inode)).collect()
    }

    /// The regular files whose paths start with `prefix`.
    pub fn files_below(&self, prefix: &str) -> impl Iterator<Item = InodeNumber> {
        let files = self.regular_files().into_iter();
        files
            .filter(move |(path, _)| has_prefix(&format!("/{path}"), prefix))
            .map(|(_, inode)| inode)
    }

    pub fn find(&self, path: &str) -> Option<InodeNumber> {
        self.files().tree().find(Path::new(path))
    }

    /// The length of the prefix of a file that any power loss would leave unchanged.
    pub fn durable_len(&self, inode: InodeNumber) -> u64 {
        let files = self.files();
        let path = files.tree().path_of(inode).unwrap_or_default();
        if files.durable().find(&path) != Some(inode) {
            return 0;
        }
        let dirty = files.persistence().map(|it| it.dirty_ranges(inode)).unwrap_or_default();
        let first_dirty = dirty.iter().next().map_or(u64::MAX, |range| range.start);
        files.durable()[inode].size().min(files.tree()[inode].size()).min(first_dirty)
    }

    /// The path, length, durable bytes and dirty bytes of each regular file.
    pub fn file_stats(&self) -> Vec<(String, u64, u64, u64)> {
        let describe = |(path, inode)| {
            let durable = self.durable_len(inode);
            let files = self.files();
            let dirty = files.persistence().map_or(0, |it| it.dirty_ranges(inode).len());
            (path, files.tree()[inode].size(), durable, dirty)
        };
        self.regular_files().into_iter().map(describe).collect()
    }

    /// The file system as a power loss that drops everything pending would leave it.
    pub fn durable_copy(&self) -> FileSystem {
        let files = self.files();
        files.after_power_loss(&files.persistence().map(|it| it.total_loss()).unwrap_or_default())
    }
}
