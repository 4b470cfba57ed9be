//! Inodes, and the directory entries that name them.

use std::any::Any;
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::{OsStr, OsString};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use xxhash_rust::xxh3::Xxh3;

use crate::contents::{Contents, PAGE_BYTES};

/// Identifies an inode for its whole life, across reboots. Numbers are not reused.
pub type InodeNumber = u64;

/// The root directory.
pub const ROOT: InodeNumber = 2;
/// The uid and gid of programs outside an image, and the default owner of files.
pub const USER_ID: u32 = 1000;

/// A point in wall-clock time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Timestamp {
    /// Seconds since 1970. May be negative.
    pub seconds: i64,
    /// Less than a second.
    pub nanos: u32,
}

impl From<Duration> for Timestamp {
    fn from(since_epoch: Duration) -> Timestamp {
        Timestamp { seconds: since_epoch.as_secs() as i64, nanos: since_epoch.subsec_nanos() }
    }
}

/// A name in a directory.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Dentry {
    /// The directory.
    pub directory: InodeNumber,
    /// Any bytes other than `/` and NUL.
    pub name: OsString,
}

impl Dentry {
    /// The entry `name` of `directory`. It need not exist.
    pub fn new(directory: InodeNumber, name: impl Into<OsString>) -> Dentry {
        Dentry { directory, name: name.into() }
    }
}

/// The type of an inode.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum FileType {
    Regular,
    Directory,
    Symlink,
    Fifo,
    Socket,
}

/// What `chmod`, `chown` and `utimensat` set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub struct Attributes {
    /// The low 12 bits of the mode.
    pub permissions: u32,
    pub uid: u32,
    pub gid: u32,
    /// Reads do not update it, as with the mount option `noatime`.
    pub accessed: Timestamp,
    pub modified: Timestamp,
    /// Whether a program has chosen `modified`, and so may rely on it.
    pub is_mtime_explicit: bool,
}

impl Attributes {
    /// Without the bits that a write or a change of owner clears: set-user-id, and set-group-id if
    /// the group may execute the file.
    pub fn without_privileges(self) -> Attributes {
        let cleared = if self.permissions & 0o010 == 0 { 0o4000 } else { 0o6000 };
        Attributes { permissions: self.permissions & !cleared, ..self }
    }
}

/// The entries of a directory.
#[derive(Clone, Debug, Default)]
pub(crate) struct Directory {
    pub entries: BTreeMap<OsString, InodeNumber>,
    pub subdirectory_count: u32,
    pub lower: Option<Box<Lower>>,
}

/// A read-only directory whose entries show through a directory of the disk, as in overlayfs.
#[derive(Clone, Debug)]
pub enum LowerDirectory {
    /// An image and a node of it. A volume outlives its container, and another may mount it, so
    /// the image need not be the host's.
    Image(Arc<dyn Any + Send + Sync>, u32),
    /// A directory of the real machine.
    Real(PathBuf),
}

/// A lower entry is installed before it is changed or removed, and never shows through again. A power
/// loss therefore treats it as any other file, and no whiteouts are needed.
#[derive(Clone, Debug)]
pub(crate) struct Lower {
    pub directory: LowerDirectory,
    pub installed_names: BTreeSet<OsString>,
}

#[derive(Clone, Debug)]
pub(crate) enum Body {
    Regular(Contents),
    Directory(Directory),
    Symlink(OsString),
    Fifo,
    Socket,
}

/// A file of any type.
#[derive(Clone, Debug)]
pub struct Inode {
    /// The owner, the permissions and the times that a program can set.
    pub attributes: Attributes,
    /// The time of the last change to the data or the inode.
    pub changed: Timestamp,
    /// The time of creation.
    pub born: Timestamp,
    /// The last operation that set the times. Operations may become durable out of order.
    pub(crate) stamped_by: u64,
    /// The entries that name the inode.
    pub(crate) links: BTreeSet<Dentry>,
    pub(crate) body: Body,
}

impl Inode {
    /// An empty inode without a name. Use [`Inode::symlink`] for a symbolic link.
    pub fn new(file_type: FileType, permissions: u32, now: Timestamp) -> Inode {
        let body = match file_type {
            FileType::Regular => Body::Regular(Contents::default()),
            FileType::Directory => Body::Directory(Directory::default()),
            FileType::Symlink => Body::Symlink(OsString::new()),
            FileType::Fifo => Body::Fifo,
            FileType::Socket => Body::Socket,
        };
        let attributes = Attributes {
            permissions,
            uid: USER_ID,
            gid: USER_ID,
            accessed: now,
            modified: now,
            is_mtime_explicit: false,
        };
        Inode { attributes, changed: now, born: now, stamped_by: 0, links: BTreeSet::new(), body }
    }

    /// A symbolic link without a name.
    pub fn symlink(target: impl Into<OsString>, now: Timestamp) -> Inode {
        Inode { body: Body::Symlink(target.into()), ..Inode::new(FileType::Symlink, 0o777, now) }
    }

    /// A regular file without a name.
    pub fn file(data: impl Into<Bytes>, permissions: u32, now: Timestamp) -> Inode {
        let mut contents = Contents::default();
        contents.write(0, data.into());
        Inode { body: Body::Regular(contents), ..Inode::new(FileType::Regular, permissions, now) }
    }

    /// A copy that has no name and, if it is a directory, no entries but the lower ones.
    pub(crate) fn without_names(&self) -> Inode {
        let body = match &self.body {
            Body::Directory(directory) => Body::Directory(Directory {
                lower: directory.lower.clone(),
                ..Directory::default()
            }),
            other => other.clone(),
        };
        Inode { links: BTreeSet::new(), body, stamped_by: 0, ..*self }
    }

    /// The inode's type.
    pub fn file_type(&self) -> FileType {
        match self.body {
            Body::Regular(_) => FileType::Regular,
            Body::Directory(_) => FileType::Directory,
            Body::Symlink(_) => FileType::Symlink,
            Body::Fifo => FileType::Fifo,
            Body::Socket => FileType::Socket,
        }
    }

    /// Whether the inode is a directory.
    pub fn is_directory(&self) -> bool {
        self.file_type() == FileType::Directory
    }

    /// The contents, if this is a regular file.
    pub fn contents(&self) -> Option<&Contents> {
        if let Body::Regular(contents) = &self.body { Some(contents) } else { None }
    }

    /// The contents, if this is a regular file.
    pub(crate) fn contents_mut(&mut self) -> Option<&mut Contents> {
        if let Body::Regular(contents) = &mut self.body { Some(contents) } else { None }
    }

    /// The target, if this is a symbolic link.
    pub fn link_target(&self) -> Option<&OsStr> {
        if let Body::Symlink(target) = &self.body { Some(target) } else { None }
    }

    pub(crate) fn directory(&self) -> Option<&Directory> {
        if let Body::Directory(directory) = &self.body { Some(directory) } else { None }
    }

    /// The entries of a directory, in order of name. Other inodes have none.
    pub fn entries(&self) -> impl DoubleEndedIterator<Item = (&OsStr, InodeNumber)> {
        let entries = self.directory().into_iter().flat_map(|directory| &directory.entries);
        entries.map(|(name, inode)| (name.as_os_str(), *inode))
    }

    /// Sets what shows through a directory. Other inodes stay as they are.
    pub fn set_lower(&mut self, lower: Option<LowerDirectory>) {
        if let Body::Directory(Directory { entries, lower: slot, .. }) = &mut self.body {
            let installed_names = entries.keys().cloned().collect();
            *slot = lower.map(|directory| Box::new(Lower { directory, installed_names }));
        }
    }

    /// What shows through the directory.
    pub fn lower(&self) -> Option<&LowerDirectory> {
        Some(&self.directory()?.lower.as_ref()?.directory)
    }

    /// Like [`Inode::lower`], unless `name` has been installed here.
    pub fn lower_for(&self, name: &OsStr) -> Option<&LowerDirectory> {
        let lower = self.directory()?.lower.as_ref()?;
        (!lower.installed_names.contains(name)).then_some(&lower.directory)
    }

    /// The entries that name the inode.
    pub fn links(&self) -> &BTreeSet<Dentry> {
        &self.links
    }

    /// `st_size`.
    pub fn size(&self) -> u64 {
        match &self.body {
            Body::Regular(contents) => contents.size(),
            Body::Directory(_) => PAGE_BYTES,
            Body::Symlink(target) => target.len() as u64,
            Body::Fifo | Body::Socket => 0,
        }
    }

    /// Hashes the type, the owner, the permissions, the contents, and an mtime that a program has set.
    pub(crate) fn hash_into(&self, hasher: &mut Xxh3) {
        let Attributes { permissions, uid, gid, modified, is_mtime_explicit, .. } = self.attributes;
        let modified = if is_mtime_explicit { modified } else { Timestamp::default() };
        for field in [self.file_type() as u32, permissions, uid, gid, modified.nanos] {
            hasher.update(&field.to_le_bytes());
        }
        hasher.update(&modified.seconds.to_le_bytes());
        hasher.update(&self.contents().map_or(0, Contents::hash).to_le_bytes());
        hasher.update(self.link_target().unwrap_or_default().as_encoded_bytes());
        hasher.update(&[0]);
    }

    pub(crate) fn stored_bytes(&self) -> u64 {
        self.contents().map_or(0, Contents::stored_bytes)
    }

    /// The disk space that a regular file occupies.
    pub fn allocated_bytes(&self) -> u64 {
        self.contents().map_or(0, |contents| contents.allocated().len())
    }
}
