//! An opened image and the queries on its tree.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::{Component, Path, PathBuf};
use std::{fmt, fs, io};

use crate::config::ImageConfig;
use crate::limits::SYMLINKS;

/// Identifies a node. Ids are dense and depend only on the layers. Hard links share one.
pub type NodeId = u32;

/// The root directory of every image.
pub const ROOT: NodeId = 0;

/// A container image whose layers are unpacked and merged.
pub struct Image {
    /// The digest of the configuration, as `sha256:HEX`.
    pub id: String,
    /// Where the image was found, for messages: a path, `docker` or `podman`.
    pub source: String,
    /// How to run the image.
    pub config: ImageConfig,
    pub(crate) nodes: Vec<Node>,
}

/// An inode of an image.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    /// The file type and the contents.
    pub kind: NodeKind,
    /// The low 12 bits of the mode.
    pub permissions: u32,
    /// The owner.
    pub uid: u32,
    /// The group.
    pub gid: u32,
    /// The modification time since the Unix epoch.
    pub mtime_seconds: i64,
    /// `st_nlink`. For a directory it is 2 plus the number of subdirectories.
    pub link_count: u32,
}

/// The type and the contents of a node. Devices and FIFOs are skipped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NodeKind {
    /// A directory's entries, without `.` and `..`.
    Directory(BTreeMap<OsString, NodeId>),
    /// A regular file.
    File {
        /// The canonical path of the real file in the cache, which has mode 0555.
        contents: PathBuf,
        /// The size in bytes.
        len: u64,
    },
    /// A symlink's target. It is untrusted: never use it on the real file system.
    Symlink(PathBuf),
}

impl Image {
    /// The root directory.
    pub const ROOT: NodeId = ROOT;

    /// Returns a node. Panics if `id` is not from this image.
    pub fn node(&self, id: NodeId) -> &Node {
        &self.nodes[id as usize]
    }

    /// The number of nodes. Every id is less than it.
    pub fn node_count(&self) -> usize {
        self.nodes.len()
    }

    /// Finds the node at an absolute path without following any symlink.
    pub fn lookup(&self, absolute: &Path) -> Option<NodeId> {
        self.walk(absolute, false)
    }

    /// Finds the node at an absolute path, and follows all symlinks inside the image.
    pub fn resolve(&self, absolute: &Path) -> Option<NodeId> {
        self.walk(absolute, true)
    }

    /// Reads the file at an absolute path, and follows all symlinks inside the image.
    pub fn read(&self, absolute: &Path) -> io::Result<Vec<u8>> {
        match &self.node(self.resolve(absolute).ok_or(io::ErrorKind::NotFound)?).kind {
            NodeKind::File { contents, .. } => fs::read(contents),
            _ => Err(io::ErrorKind::IsADirectory.into()),
        }
    }

    fn children(&self, id: NodeId) -> Option<&BTreeMap<OsString, NodeId>> {
        match &self.node(id).kind {
            NodeKind::Directory(children) => Some(children),
            _ => None,
        }
    }

    fn walk(&self, path: &Path, follows_links: bool) -> Option<NodeId> {
        let mut pending: Vec<_> = path.components().rev().collect();
        let mut ancestors = Vec::new();
        let mut links_followed = 0;
        loop {
            let current = ancestors.last().copied().unwrap_or(ROOT);
            let Some(component) = pending.pop() else { return Some(current) };
            let children = self.children(current)?;
            match component {
                Component::RootDir | Component::Prefix(_) => ancestors.clear(),
                Component::CurDir => {}
                Component::ParentDir => _ = ancestors.pop(),
                Component::Normal(name) => {
                    let id = *children.get(name)?;
                    match &self.node(id).kind {
                        NodeKind::Symlink(target) if follows_links => {
                            SYMLINKS.charge(&mut links_followed, 1).ok()?;
                            pending.extend(target.components().rev());
                        }
                        _ => ancestors.push(id),
                    }
                }
            }
        }
    }
}

impl fmt::Debug for Image {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Image").field("id", &self.id).finish_non_exhaustive()
    }
}
