//! The files of an image and of its bind mounts, which show through the directories of the disk.
//!
//! A directory or a link is installed on the disk when it is first looked up, and a regular file when
//! it is first changed. Until then it is read from the real machine. An installed file is durable, and
//! keeps its inode number.
//!
//! Not modelled: hard links within an image. Each name becomes a file of its own, as in overlayfs.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;

use events::FileAccess;
use filesystem::{Attributes, Dentry, FileType, Inode, InodeNumber, LowerDirectory, Timestamp};
use images::{NodeId, NodeKind};

use super::path::{Entry, Purpose};
use super::real::RealFile;
use super::{Handle, Mount, Node, PROJECT_MTIME, RealKind};
use crate::abi::{Errno, SysResult};
use crate::files_read;
use crate::launch::files::portable_permissions;
use crate::launch::{Container, Instance, is_omitted};

/// The uid and gid of the files in a shared bind mount, which each container's user takes for its own.
/// Their real owner differs by machine. No user can have this id.
pub const ANY_OWNER: u32 = u32::MAX;

/// The container whose image has the directory.
pub(super) fn instance_of(lower: &LowerDirectory) -> Option<Arc<Instance>> {
    if let LowerDirectory::Image(instance, _) = lower {
        instance.clone().downcast().ok()
    } else {
        None
    }
}

pub(super) fn image_entries(lower: &LowerDirectory) -> Option<&BTreeMap<OsString, NodeId>> {
    let LowerDirectory::Image(instance, id) = lower else { return None };
    let kind = &instance.downcast_ref::<Instance>()?.image.node(*id).kind;
    if let NodeKind::Directory(entries) = kind { Some(entries) } else { None }
}

/// An entry of a lower directory.
pub(super) struct LowerEntry {
    /// That of a regular file is empty.
    pub inode: Inode,
    /// The real path and the size of a regular file.
    pub contents: Option<(PathBuf, u64)>,
}

/// What a regular file becomes when it is copied up.
pub struct LowerFile {
    pub mount: Rc<Mount>,
    dentry: Dentry,
    pub number: InodeNumber,
    pub attributes: Attributes,
    /// Otherwise it is a file of the image, which never changes.
    pub is_bind_mounted: bool,
}

impl LowerEntry {
    pub fn of_image(instance: &Arc<Instance>, id: NodeId) -> LowerEntry {
        let node = instance.image.node(id);
        let time = Timestamp { seconds: node.mtime_seconds, nanos: 0 };
        let new = |file_type| Inode::new(file_type, node.permissions, time);
        let (mut inode, contents) = match &node.kind {
            NodeKind::Directory(_) => (new(FileType::Directory), None),
            NodeKind::Symlink(target) => (Inode::symlink(target, time), None),
            NodeKind::File { contents, len } => {
                (new(FileType::Regular), Some((contents.clone(), *len)))
            }
        };
        inode.set_lower(Some(LowerDirectory::Image(instance.clone(), id)));
        inode.attributes.uid = node.uid;
        inode.attributes.gid = node.gid;
        LowerEntry { inode, contents }
    }

    /// Whatever differs between two checkouts is replaced. A link is resolved in the image.
    pub fn of_real(container: &Container, path: PathBuf) -> Option<LowerEntry> {
        let metadata = path.symlink_metadata().ok()?;
        let new =
            |file_type| Inode::new(file_type, portable_permissions(metadata.mode()), PROJECT_MTIME);
        let (mut inode, contents) = match metadata.file_type() {
            kind if kind.is_dir() => (new(FileType::Directory), None),
            kind if kind.is_symlink() => {
                (Inode::symlink(path.read_link().ok()?, PROJECT_MTIME), None)
            }
            kind if kind.is_file() => {
                (new(FileType::Regular), Some((path.clone(), metadata.len())))
            }
            _ => return None,
        };
        inode.set_lower(Some(LowerDirectory::Real(path)));
        Some(LowerEntry { inode: container.owned(inode), contents })
    }

    pub fn with_owner(mut self, id: u32) -> LowerEntry {
        self.inode.attributes.uid = id;
        self.inode.attributes.gid = id;
        self
    }

    /// The inode with its contents. Stored runs depend on those if the file `is_bind_mounted`.
    pub fn load(self, is_bind_mounted: bool) -> std::io::Result<Inode> {
        let Some((real_path, _)) = self.contents else { return Ok(self.inode) };
        if is_bind_mounted {
            files_read::record(&real_path, FileAccess::Read);
        }
        load(&real_path, self.inode.attributes)
    }

    /// Finds an entry that shows through `directory`.
    pub fn find(
        container: &Container,
        directory: &Inode,
        name: &OsStr,
        purpose: Purpose,
    ) -> Option<LowerEntry> {
        match directory.lower_for(name)? {
            // Such files would give a seed another result in another checkout, or after a sweep.
            LowerDirectory::Real(path) if is_omitted(path, &path.join(name)) => None,
            LowerDirectory::Real(path) => {
                let path = path.join(name);
                let entry = LowerEntry::of_real(container, path.clone());
                if purpose == Purpose::Resolution {
                    files_read::record_lookup(&path, entry.is_some());
                }
                let is_shared = directory.attributes.uid == ANY_OWNER;
                entry.map(|entry| if is_shared { entry.with_owner(ANY_OWNER) } else { entry })
            }
            lower @ LowerDirectory::Image(..) => {
                let id = *image_entries(lower)?.get(name)?;
                Some(LowerEntry::of_image(&instance_of(lower)?, id))
            }
        }
    }
}

/// Looks up a name that `directory` does not have itself. `path` is that of the result.
pub(super) fn lookup(
    container: &Container,
    directory: &Node,
    name: &OsStr,
    path: &Path,
    purpose: Purpose,
) -> Option<Entry> {
    let LowerEntry { inode, contents } =
        directory.with(|it| LowerEntry::find(container, it, name, purpose))?;
    let mount = directory.mount.clone();
    let dentry = Dentry::new(directory.number, name);
    let Some((real_path, size)) = contents else {
        let number = mount.files().install(&dentry, inode);
        return Some(Entry::Mounted(Handle::new(mount.node(number), Some(dentry))));
    };
    let number = mount.files().tree().number_to_install(&dentry);
    let attributes = inode.attributes;
    let is_bind_mounted = directory.with(|it| matches!(it.lower(), Some(LowerDirectory::Real(_))));
    Some(Entry::Real(Rc::new(RealFile {
        path: path.to_string_lossy().into(),
        real_path,
        kind: RealKind::File,
        permissions: attributes.permissions,
        size,
        mtime: attributes.modified,
        lower: Some(LowerFile { mount, dentry, number, attributes, is_bind_mounted }),
    })))
}

/// The names that show through `directory`.
pub(super) fn names(container: &Container, directory: &Inode) -> Vec<OsString> {
    let mut names: Vec<OsString> = match directory.lower() {
        Some(LowerDirectory::Real(path)) => {
            files_read::record(path, FileAccess::List);
            let entries = std::fs::read_dir(path).into_iter().flatten().flatten();
            entries.map(|it| it.file_name()).collect()
        }
        Some(lower) if let Some(entries) = image_entries(lower) => {
            entries.keys().cloned().collect()
        }
        _ => Vec::new(),
    };
    names.retain(|name| LowerEntry::find(container, directory, name, Purpose::Listing).is_some());
    names
}

/// Reads a real file into an inode.
fn load(real_path: &Path, attributes: Attributes) -> std::io::Result<Inode> {
    let mut inode =
        Inode::file(std::fs::read(real_path)?, attributes.permissions, attributes.modified);
    inode.attributes = attributes;
    Ok(inode)
}

impl LowerFile {
    /// The copy, if one has been made since the lookup and still exists.
    pub fn copy(&self) -> Option<Handle> {
        let name = self.mount.files().tree().get(self.number)?.links().first().cloned();
        Some(Handle::new(self.mount.node(self.number), name))
    }

    pub(super) fn copy_up(&self, real_path: &Path) -> SysResult<Handle> {
        let LowerFile { mount, dentry, .. } = self;
        let is_lower = |directory: &Inode| directory.lower_for(&dentry.name).is_some();
        if !mount.files().tree().get(dentry.directory).is_some_and(is_lower) {
            return self.copy().ok_or(Errno::ENOENT);
        }
        if self.is_bind_mounted {
            files_read::record(real_path, FileAccess::Read);
        }
        let number = mount.files().install(dentry, load(real_path, self.attributes)?);
        Ok(Handle::new(mount.node(number), Some(dentry.clone())))
    }
}
