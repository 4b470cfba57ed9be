//! Merges layers into one directory tree, in memory.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::error::{Error, Result};
use crate::image::{NodeId, ROOT};
use crate::layer::{Attributes, EntryKind, LayerEntry};
use crate::limits::{ALL_PATH_BYTES, ENTRIES, NAME_BYTES, PATH_DEPTH, SYMLINKS};

const WHITEOUT_PREFIX: &[u8] = b".wh.";
const OPAQUE_MARKER: &str = ".wh..wh..opq";
const IMPLICIT_DIRECTORY: Inode = Inode {
    kind: InodeKind::Directory(BTreeMap::new()),
    attributes: Attributes { permissions: 0o755, uid: 0, gid: 0, mtime_seconds: 0 },
    link_count: 0,
};

/// The stored form of a node. It does not depend on the location of the cache.
#[derive(Serialize, Deserialize)]
pub(crate) struct Inode {
    pub kind: InodeKind,
    pub attributes: Attributes,
    pub link_count: u32,
}

#[derive(Serialize, Deserialize)]
pub(crate) enum InodeKind {
    Directory(BTreeMap<OsString, NodeId>),
    File {
        layer: usize,
        number: u32,
        len: u64,
    },
    Symlink(OsString),
    /// A device or a FIFO. It hides lower entries and can be linked, but is not in the result.
    Special,
}

pub(crate) struct TreeBuilder {
    inodes: Vec<Inode>,
    /// The directory entries that the current layer has written or traversed. Whiteouts spare them.
    upper: BTreeSet<(NodeId, OsString)>,
    /// The directories that the current layer has made opaque.
    opaque: BTreeSet<NodeId>,
    entry_count: u64,
    path_bytes: u64,
}

impl TreeBuilder {
    pub fn new() -> Self {
        Self {
            inodes: vec![IMPLICIT_DIRECTORY],
            upper: BTreeSet::new(),
            opaque: BTreeSet::new(),
            entry_count: 0,
            path_bytes: 0,
        }
    }

    /// Applies the entries of the layer at position `layer` on top of the tree.
    pub fn apply(&mut self, layer: usize, entries: &[LayerEntry]) -> Result<()> {
        ENTRIES.charge(&mut self.entry_count, entries.len() as u64)?;
        self.upper.clear();
        self.opaque.clear();
        entries.iter().try_for_each(|entry| {
            self.apply_entry(layer, entry)
                .map_err(|error| error.within(format_args!("{:?}", entry.path)))
        })
    }

    fn apply_entry(&mut self, layer: usize, entry: &LayerEntry) -> Result<()> {
        let path = Path::new(&entry.path);
        let Some(name) = path.file_name() else {
            if matches!(entry.kind, EntryKind::Directory) {
                self.inode(ROOT).attributes = entry.attributes;
            }
            return Ok(());
        };
        let parent = self.make_parent(path)?;
        if let Some(hidden) = name.as_bytes().strip_prefix(WHITEOUT_PREFIX) {
            match parent {
                Some(parent) if name == OPAQUE_MARKER => self.make_opaque(parent),
                Some(parent) => self.white_out(parent, OsStr::from_bytes(hidden)),
                // The layer has replaced the directory with a file.
                None => {}
            }
            return Ok(());
        }
        let parent = parent.ok_or_else(|| Error::damaged("its parent is not a directory"))?;
        let mut attributes = entry.attributes;
        let id = match &entry.kind {
            EntryKind::Directory => match self.children(parent).get(name).copied() {
                Some(existing) if self.is_directory(existing) => existing,
                _ => self.allocate(IMPLICIT_DIRECTORY.kind)?,
            },
            &EntryKind::File { number, len } => {
                self.allocate(InodeKind::File { layer, number, len })?
            }
            EntryKind::Symlink(target) => {
                ALL_PATH_BYTES.charge(&mut self.path_bytes, target.len() as u64)?;
                self.allocate(InodeKind::Symlink(target.clone()))?
            }
            EntryKind::HardLink(target) => self.hard_link_target(Path::new(target))?,
            EntryKind::Special => self.allocate(InodeKind::Special)?,
        };
        if matches!(self.inode(id).kind, InodeKind::Symlink(_)) {
            attributes.permissions = 0o777;
        }
        self.inode(id).attributes = attributes;
        self.link(parent, name, id)
    }

    fn hard_link_target(&mut self, target: &Path) -> Result<NodeId> {
        self.make_parent(target)?
            .and_then(|parent| self.children(parent).get(target.file_name()?).copied())
            .filter(|&id| !self.is_directory(id))
            .ok_or_else(|| {
                Error::damaged(format!("the hard link's target {target:?} is not a file"))
            })
    }

    /// Resolves the parent of `path` as after a chroot, and creates missing directories. Returns
    /// `None` if a file is in the way.
    fn make_parent(&mut self, path: &Path) -> Result<Option<NodeId>> {
        ALL_PATH_BYTES.charge(&mut self.path_bytes, path.as_os_str().len() as u64)?;
        let mut pending: Vec<_> = path.iter().rev().skip(1).map(OsString::from).collect();
        let mut ancestors = Vec::new();
        let mut links_followed = 0;
        loop {
            PATH_DEPTH.check(ancestors.len() as u64 + 1)?;
            let current = ancestors.last().copied().unwrap_or(ROOT);
            let Some(name) = pending.pop() else { return Ok(Some(current)) };
            match name.as_bytes() {
                b"/" => ancestors.clear(),
                b"." => {}
                b".." => _ = ancestors.pop(),
                _ => {
                    let id = match self.children(current).get(&name) {
                        Some(&id) => id,
                        None => self.allocate(IMPLICIT_DIRECTORY.kind)?,
                    };
                    match &self.inodes[id as usize].kind {
                        InodeKind::Directory(_) => {
                            self.link(current, &name, id)?;
                            ancestors.push(id);
                        }
                        InodeKind::Symlink(target) => {
                            SYMLINKS.charge(&mut links_followed, 1)?;
                            ALL_PATH_BYTES.charge(&mut self.path_bytes, target.len() as u64)?;
                            pending.extend(Path::new(target).iter().rev().map(OsString::from));
                        }
                        _ => return Ok(None),
                    }
                }
            }
        }
    }

    /// Removes what lower layers have put at or below `name`.
    fn white_out(&mut self, parent: NodeId, name: &OsStr) {
        if self.upper.contains(&(parent, name.to_owned())) {
            let id = self.children(parent)[name];
            self.make_opaque(id);
        } else {
            self.children(parent).remove(name);
        }
    }

    fn make_opaque(&mut self, id: NodeId) {
        if self.is_directory(id) && self.opaque.insert(id) {
            for name in self.children(id).clone().into_keys() {
                self.white_out(id, &name);
            }
        }
    }

    fn link(&mut self, parent: NodeId, name: &OsStr, id: NodeId) -> Result<()> {
        NAME_BYTES.check(name.len() as u64)?;
        self.children(parent).insert(name.to_owned(), id);
        self.upper.insert((parent, name.to_owned()));
        Ok(())
    }

    fn allocate(&mut self, kind: InodeKind) -> Result<NodeId> {
        let id = self.inodes.len() as NodeId;
        ENTRIES.check(id.into())?;
        self.inodes.push(Inode { kind, ..IMPLICIT_DIRECTORY });
        Ok(id)
    }

    fn inode(&mut self, id: NodeId) -> &mut Inode {
        &mut self.inodes[id as usize]
    }

    fn is_directory(&self, id: NodeId) -> bool {
        matches!(self.inodes[id as usize].kind, InodeKind::Directory(_))
    }

    fn children(&mut self, directory: NodeId) -> &mut BTreeMap<OsString, NodeId> {
        match &mut self.inode(directory).kind {
            InodeKind::Directory(children) => children,
            _ => unreachable!("a resolved parent is a directory"),
        }
    }

    /// Returns the reachable inodes, renumbered in breadth-first order and with their link counts.
    pub fn finish(mut self) -> Vec<Inode> {
        let mut new_ids = vec![None; self.inodes.len()];
        let mut old_ids = vec![ROOT];
        // The root's `..` is the root.
        self.inode(ROOT).link_count = 1;
        let mut position = 0;
        while let Some(&id) = old_ids.get(position) {
            position += 1;
            if !self.is_directory(id) {
                continue;
            }
            let mut children = std::mem::take(self.children(id));
            children.retain(|_, child| !matches!(self.inode(*child).kind, InodeKind::Special));
            let subdirectories = children.values().filter(|&&it| self.is_directory(it)).count();
            self.inode(id).link_count += 1 + subdirectories as u32;
            for child in children.values_mut() {
                self.inode(*child).link_count += 1;
                *child = *new_ids[*child as usize].get_or_insert_with(|| {
                    old_ids.push(*child);
                    old_ids.len() as NodeId - 1
                });
            }
            *self.children(id) = children;
        }
        old_ids.iter().map(|&id| std::mem::replace(self.inode(id), IMPLICIT_DIRECTORY)).collect()
    }
}
