//! An opened image and the queries on its tree.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};
use std::{fmt, fs, io};

use filesystem::resolution::{LastLink, Namespace, Walk};
use rustix::io::Errno;

use crate::config::ImageConfig;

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

    /// Finds the node at an absolute path, and follows all symlinks inside the image.
    pub fn resolve(&self, absolute: &Path) -> Option<NodeId> {
        let mut walk = Walk::new(self);
        let parent = walk.find_parent(self.root(), absolute).ok()?;
        walk.finish(parent, LastLink::Follow, false).ok()?.1.pop()
    }

    /// Reads the file at an absolute path, and follows all symlinks inside the image.
    pub fn read(&self, absolute: &Path) -> io::Result<Vec<u8>> {
        match &self.node(self.resolve(absolute).ok_or(io::ErrorKind::NotFound)?).kind {
            NodeKind::File { contents, .. } => fs::read(contents),
            _ => Err(io::ErrorKind::IsADirectory.into()),
        }
    }

    fn kind_at(&self, place: &[NodeId]) -> Option<&NodeKind> {
        Some(&self.node(*place.last()?).kind)
    }
}

impl Namespace for Image {
    /// The nodes from the root to the file, because a directory does not know its parent.
    type Place = Vec<NodeId>;
    type Error = Errno;

    fn root(&self) -> Vec<NodeId> {
        vec![ROOT]
    }

    fn child(&self, directory: &Vec<NodeId>, name: &OsStr) -> Result<Vec<NodeId>, Errno> {
        let Some(NodeKind::Directory(children)) = self.kind_at(directory) else {
            return Err(Errno::NOTDIR);
        };
        Ok([directory, &[*children.get(name).ok_or(Errno::NOENT)?][..]].concat())
    }

    fn parent(&self, directory: &Vec<NodeId>) -> Vec<NodeId> {
        directory[..directory.len().max(2) - 1].to_vec()
    }

    fn is_directory(&self, place: &Vec<NodeId>) -> Option<bool> {
        Some(matches!(self.kind_at(place)?, NodeKind::Directory(_)))
    }

    fn link_target(&self, place: &Vec<NodeId>) -> Option<PathBuf> {
        if let NodeKind::Symlink(target) = self.kind_at(place)? {
            Some(target.clone())
        } else {
            None
        }
    }
}

impl fmt::Debug for Image {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Image").field("id", &self.id).finish_non_exhaustive()
    }
}
