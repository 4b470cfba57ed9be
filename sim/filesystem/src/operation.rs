//! The changes that programs make to a file system. A syscall makes one or a few. A power loss
//! keeps or drops each as a whole, except that it can tear a write.

use std::ops::Range;

use crate::extents::{ExtentList, total_extent_bytes};
use crate::inode::{Attributes, Dentry, InodeNumber, Timestamp};
use crate::ranges::RangeSet;

/// Numbers the operations of a file system in the order in which they were made, across reboots.
pub type OperationId = u64;

/// A user of a disk whose changes survive when the others lose power. The caller numbers them.
pub type SparedUser = usize;

/// What a write needs, besides its data, to be readable after a power loss.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WriteKind {
    /// Nothing: it replaces data.
    Overwrite,
    /// The mapping of new blocks: it fills a hole or reserved space.
    Fill,
    /// A new size.
    Append,
}

#[derive(Clone, Debug)]
pub(crate) struct Write {
    pub kind: WriteKind,
    /// In ascending order, and not empty. A sync of a part of the write leaves gaps.
    pub data: ExtentList,
}

impl Write {
    pub fn ranges(&self) -> RangeSet {
        self.data.iter().map(|(offset, data)| *offset..offset + data.len() as u64).collect()
    }

    pub fn len(&self) -> u64 {
        total_extent_bytes(&self.data)
    }

    /// From the first byte to the last.
    pub fn span(&self) -> Range<u64> {
        let start = self.data.first().map_or(0, |(offset, _)| *offset);
        start..self.data.last().map_or(0, |(offset, data)| offset + data.len() as u64)
    }
}

/// A change to one inode and its names.
#[derive(Clone, Debug)]
pub(crate) enum Change {
    Write(Write),
    Resize {
        from: u64,
        to: u64,
    },
    Allocate(Range<u64>),
    PunchHole(Range<u64>),
    SetAttributes(Attributes),
    /// ext4 starts to write a file's data, and journals its size without waiting for that data.
    StartWriteback {
        size: u64,
        /// The syscall that has caused it.
        syscall: &'static str,
    },
    /// The first name of a new inode.
    Create(Dentry),
    Link(Dentry),
    Unlink(Dentry),
    Rename {
        from: Dentry,
        to: Dentry,
        replaced: Option<InodeNumber>,
    },
    /// The inode moves to `to`, and `other` moves to `from`.
    Exchange {
        from: Dentry,
        to: Dentry,
        other: InodeNumber,
    },
    RenamePrefix(Box<PrefixRename>),
}

/// The rename of a directory in a [flat](crate::flat) namespace, which moves many names atomically.
#[derive(Clone, Debug)]
pub(crate) struct PrefixRename {
    pub from: Dentry,
    pub to: Dentry,
    /// The file whose whole name was `to`.
    pub replaced: Option<InodeNumber>,
    pub moves: Vec<MovedName>,
}

#[derive(Clone, Debug)]
pub(crate) struct MovedName {
    pub inode: InodeNumber,
    pub from: Dentry,
    pub to: Dentry,
}

#[derive(Clone, Debug)]
pub(crate) struct Operation {
    pub id: OperationId,
    pub inode: InodeNumber,
    pub time: Timestamp,
    pub change: Change,
    /// Who made it, if a partial power loss spares that user.
    pub spared_user: Option<SparedUser>,
}

impl Operation {
    pub(crate) fn as_write(&self) -> Option<&Write> {
        if let Change::Write(write) = &self.change { Some(write) } else { None }
    }

    /// The directory entries that the operation sets or removes, with their new inodes.
    pub(crate) fn entry_updates(&self) -> Vec<(&Dentry, Option<InodeNumber>)> {
        let inode = Some(self.inode);
        match &self.change {
            Change::Create(dentry) | Change::Link(dentry) => vec![(dentry, inode)],
            Change::Unlink(dentry) => vec![(dentry, None)],
            Change::Rename { from, to, .. } => vec![(from, None), (to, inode)],
            Change::Exchange { from, to, other } => vec![(from, Some(*other)), (to, inode)],
            Change::RenamePrefix(rename) => {
                let moves = rename.moves.iter();
                let moves = moves.flat_map(|it| [(&it.from, None), (&it.to, Some(it.inode))]);
                rename.replaced.map(|_| (&rename.to, None)).into_iter().chain(moves).collect()
            }
            _ => Vec::new(),
        }
    }

    /// The inode whose name a rename takes.
    pub(crate) fn displaced_inode(&self) -> Option<InodeNumber> {
        match self.change {
            Change::Rename { replaced, .. } => replaced,
            Change::Exchange { other, .. } => Some(other),
            Change::RenamePrefix(ref rename) => rename.replaced,
            _ => None,
        }
    }

    /// All inodes that the operation changes.
    pub fn inodes(&self) -> impl Iterator<Item = InodeNumber> {
        let updates = self.entry_updates().into_iter();
        let named =
            updates.flat_map(|(dentry, target)| target.into_iter().chain([dentry.directory]));
        named.chain(self.displaced_inode()).chain([self.inode])
    }

    /// The length of the file's prefix that the operation leaves unchanged.
    pub(crate) fn untouched_len(&self) -> u64 {
        match &self.change {
            Change::Write(write) => write.span().start,
            Change::Resize { from, to } => *from.min(to),
            Change::PunchHole(range) => range.start,
            _ => u64::MAX,
        }
    }

    /// The range whose data the operation removes from a file.
    pub(crate) fn discarded_range(&self) -> Option<Range<u64>> {
        match &self.change {
            Change::Resize { from, to } if to < from => Some(*to..u64::MAX),
            Change::PunchHole(range) => Some(range.clone()),
            _ => None,
        }
    }
}
