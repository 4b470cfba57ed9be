//! The crash models: which operations must reach the disk before which others.
//!
//! An operation belongs to some [`Group`]s, and requires some. It can persist only if every earlier
//! operation in the groups that it requires has persisted too. The same rules decide what a power
//! loss may drop, and what a sync has to include. `sim/docs/file-system.md` has their sources.

use std::time::Duration;

use crate::contents::{PAGE_BYTES, SECTOR_BYTES};
use crate::inode::{Dentry, InodeNumber, ROOT};
use crate::operation::{Change, Operation, WriteKind};
use crate::tree::Tree;

host::settings! {
    /// The states that a power loss can leave a file system in, from the fewest to the most.
    pub enum CrashModel {
        /// ext4 with its default mount options.
        Ext4 = "ext4",
        /// Btrfs, whose directory operations persist in any order.
        Btrfs = "btrfs",
        /// Only what a sync has covered is certain.
        Posix = "posix",
    }

    /// The rules that a file system follows. A program can have only a [`CrashModel`].
    pub enum PersistenceModel {
        /// The default of Rust nodes. Only an fsync makes anything durable. Of the rest, a prefix of
        /// each file's changes and a prefix of the directory operations survive.
        Strict = "strict",
        /// See [`CrashModel::Ext4`].
        Ext4 = "ext4",
        /// See [`CrashModel::Btrfs`].
        Btrfs = "btrfs",
        /// See [`CrashModel::Posix`].
        Posix = "posix",
    }
}

impl From<CrashModel> for PersistenceModel {
    fn from(model: CrashModel) -> PersistenceModel {
        match model {
            CrashModel::Ext4 => PersistenceModel::Ext4,
            CrashModel::Btrfs => PersistenceModel::Btrfs,
            CrashModel::Posix => PersistenceModel::Posix,
        }
    }
}

/// Operations that a later one may require.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Group {
    /// Everything except writes.
    Metadata,
    /// The writes to a file.
    Data(InodeNumber),
    /// The writes that extend a file.
    Appends(InodeNumber),
    /// The other changes to a file's size and blocks.
    Layout(InodeNumber),
    /// Those among them that remove data.
    Discards(InodeNumber),
    Attributes(InodeNumber),
    /// The operations that give or take a name of an inode.
    NamesOf(InodeNumber),
    /// The operations on one name.
    Entry(Dentry),
    /// The operations on any name in a directory.
    EntriesIn(InodeNumber),
    /// Those among them that are not renames out of the directory.
    EntriesKeptIn(InodeNumber),
    /// The renames of directories. Out of order, they could form a cycle.
    DirectoryMoves,
    /// The renames of a prefix of flat names. No later operation on a name persists without them,
    /// because in a real file system that name would be inside the renamed directory.
    PrefixRenames,
}

/// The groups that `operation` belongs to. `tree` has its inodes.
pub(crate) fn groups_of(operation: &Operation, tree: &Tree) -> Vec<Group> {
    let inode = operation.inode;
    let mut groups = vec![Group::Metadata];
    match &operation.change {
        Change::Write(write) if write.kind == WriteKind::Append => {
            return vec![Group::Data(inode), Group::Appends(inode)];
        }
        Change::Write(_) => return vec![Group::Data(inode)],
        Change::Resize { .. } | Change::Allocate(_) | Change::PunchHole(_) => {
            groups.push(Group::Layout(inode));
            groups.extend(operation.discarded_range().map(|_| Group::Discards(inode)));
        }
        Change::SetAttributes(_) => groups.push(Group::Attributes(inode)),
        Change::StartWriteback { .. } => groups.push(Group::Layout(inode)),
        _ => {
            groups.push(Group::NamesOf(inode));
            groups.extend(operation.displaced_inode().map(Group::NamesOf));
            let is_rename = matches!(operation.change, Change::Rename { .. });
            for (dentry, target) in operation.entry_updates() {
                groups.extend([Group::Entry(dentry.clone()), Group::EntriesIn(dentry.directory)]);
                groups.extend(
                    (!is_rename || target.is_some())
                        .then_some(Group::EntriesKeptIn(dentry.directory)),
                );
            }
            groups.extend(moves_directory(operation, tree).then_some(Group::DirectoryMoves));
            if let Change::RenamePrefix(rename) = &operation.change {
                groups.push(Group::PrefixRenames);
                groups.extend(rename.moves.iter().map(|it| Group::NamesOf(it.inode)));
            }
        }
    }
    groups
}

fn is_directory(tree: &Tree, number: InodeNumber) -> bool {
    tree.get(number).is_some_and(|inode| inode.is_directory())
}

fn moves_directory(operation: &Operation, tree: &Tree) -> bool {
    match operation.change {
        Change::Rename { .. } => is_directory(tree, operation.inode),
        Change::Exchange { other, .. } => {
            is_directory(tree, operation.inode) || is_directory(tree, other)
        }
        _ => false,
    }
}

impl CrashModel {
    /// How long metadata stays pending without a sync.
    pub fn commit_interval(self) -> Duration {
        PersistenceModel::from(self).commit_interval().expect("a Linux file system has a journal")
    }
}

impl PersistenceModel {
    /// Whether this is [`PersistenceModel::Strict`].
    pub fn is_strict(self) -> bool {
        self == PersistenceModel::Strict
    }

    /// How long metadata stays pending without a sync, unless it stays so forever.
    pub fn commit_interval(self) -> Option<Duration> {
        match self {
            PersistenceModel::Strict => None,
            PersistenceModel::Ext4 => Some(Duration::from_secs(5)),
            PersistenceModel::Btrfs | PersistenceModel::Posix => Some(Duration::from_secs(30)),
        }
    }

    /// Whether the fsync of a new file also persists its path.
    pub(crate) fn fsync_persists_names(self) -> bool {
        matches!(self, PersistenceModel::Ext4 | PersistenceModel::Btrfs)
    }

    /// The unit in which a power loss can tear a write.
    pub(crate) fn tear_bytes(self, kind: WriteKind) -> u64 {
        match (self, kind) {
            (PersistenceModel::Strict | PersistenceModel::Posix, _)
            | (PersistenceModel::Ext4, WriteKind::Overwrite) => SECTOR_BYTES,
            // New blocks become part of the file only after they have been written.
            _ => PAGE_BYTES,
        }
    }

    /// Whether only the start of a torn write can persist.
    pub(crate) fn keeps_a_prefix(self, kind: WriteKind) -> bool {
        self.is_strict() || (kind == WriteKind::Append && self != PersistenceModel::Posix)
    }

    /// The groups whose earlier operations must persist if `operation` does. `tree` has its inodes.
    pub(crate) fn requirements(self, operation: &Operation, tree: &Tree) -> Vec<Group> {
        if self.is_strict() {
            return match operation.entry_updates().first() {
                Some((dentry, _)) => vec![Group::EntriesIn(dentry.directory)],
                None => vec![Group::Data(operation.inode), Group::Layout(operation.inode)],
            };
        }
        let mut required = consistency_requirements(operation, tree);
        if self == PersistenceModel::Posix {
            return required;
        }
        let inode = operation.inode;
        match operation.as_write().map(|write| write.kind) {
            Some(WriteKind::Overwrite) => return vec![Group::Discards(inode)],
            Some(WriteKind::Fill) => required.push(Group::Layout(inode)),
            Some(WriteKind::Append) => {
                required.extend([Group::Layout(inode), Group::Appends(inode)])
            }
            None => {}
        }
        // One journal orders all metadata, including the size and the blocks that a write adds.
        required.extend((self == PersistenceModel::Ext4).then_some(Group::Metadata));
        required
    }
}

/// What every model requires, because the file system could not be mounted otherwise.
fn consistency_requirements(operation: &Operation, tree: &Tree) -> Vec<Group> {
    let inode = operation.inode;
    let updates = operation.entry_updates().into_iter();
    let mut required: Vec<Group> = updates.map(|(name, _)| Group::Entry(name.clone())).collect();
    required.extend((!required.is_empty()).then_some(Group::PrefixRenames));
    required.extend(moves_directory(operation, tree).then_some(Group::DirectoryMoves));
    match operation.change {
        Change::Resize { .. }
        | Change::Allocate(_)
        | Change::PunchHole(_)
        | Change::StartWriteback { .. } => required.push(Group::Layout(inode)),
        Change::SetAttributes(_) => required.push(Group::Attributes(inode)),
        // A directory is removed only when it is empty.
        Change::Unlink(_) => required.push(Group::EntriesIn(inode)),
        Change::Rename { replaced, .. } => required.extend(replaced.map(Group::EntriesIn)),
        Change::RenamePrefix(_) => required.push(Group::EntriesIn(ROOT)),
        _ => {}
    }
    required
}
