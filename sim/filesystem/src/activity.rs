//! Coarse descriptions of what a program has just done to its files, and of what is pending. They
//! name the places at which faults are aimed.

use crate::file_system::FileSystem;
use crate::inode::{Dentry, InodeNumber};
use crate::operation::{Change, Operation, OperationId, WriteKind};
use crate::tears::units_of;

/// The most files or operations, from the newest back, that a description looks at. A program that
/// never syncs would otherwise pay for all of them with every message.
const LOOKBACK_MAX: usize = 1_024;

/// A change to a name or a size.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MetadataChange {
    /// The operation.
    pub id: OperationId,
    /// Such as `rename` or `extend`.
    pub verb: &'static str,
    /// The [name](crate::Tree::name_of) of the file. For a rename, the new one.
    pub name: String,
}

/// The kind of a file's newest pending write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PendingWrite {
    /// It extends the file.
    Append,
    /// It extends the file, and a power loss can keep a part of it.
    TearableAppend,
    /// It is inside the file.
    Overwrite,
}

fn verb_of(change: &Change) -> Option<&'static str> {
    Some(match change {
        Change::Write(_) | Change::SetAttributes(_) | Change::StartWriteback { .. } => return None,
        Change::Resize { from, to } if to > from => "extend",
        Change::Resize { .. } => "truncate",
        Change::Allocate(_) | Change::PunchHole(_) => "fallocate",
        Change::Create(_) => "create",
        Change::Link(_) => "link",
        Change::Unlink(_) => "unlink",
        Change::Rename { .. } | Change::Exchange { .. } | Change::RenamePrefix(_) => "rename",
    })
}

impl FileSystem {
    /// The last operation, if it changed a name or a size and is pending.
    pub fn last_metadata_change(&self) -> Option<MetadataChange> {
        let operation = self.persistence()?.metadata.get(self.next_operation() - 1)?;
        let verb = verb_of(&operation.change)?;
        Some(MetadataChange { id: operation.id, verb, name: self.changed_name(operation) })
    }

    /// The verb and the path of the newest pending write or rename.
    pub fn newest_pending_change(&self) -> Option<(&'static str, String)> {
        let pending = self.persistence()?;
        let writes = pending.writes.newest_of_files(LOOKBACK_MAX).map(|write| ("write", write));
        let mut metadata = pending.metadata.iter().rev().take(LOOKBACK_MAX);
        let rename = metadata.find(|it| verb_of(&it.change) == Some("rename"));
        let changes = writes.chain(rename.map(|rename| ("rename", rename)));
        let (verb, operation) = changes.max_by_key(|(_, operation)| operation.id)?;
        Some((verb, self.changed_name(operation)))
    }

    fn changed_name(&self, operation: &Operation) -> String {
        let entry_name = |dentry: &Dentry| {
            let name = dentry.name.to_string_lossy();
            let directory = self.tree().name_of(dentry.directory);
            directory.map_or_else(|| name.to_string(), |directory| format!("{directory}/{name}"))
        };
        match &operation.change {
            Change::Create(dentry) | Change::Link(dentry) | Change::Unlink(dentry) => {
                entry_name(dentry)
            }
            Change::Rename { to, .. } | Change::Exchange { to, .. } => entry_name(to),
            Change::RenamePrefix(rename) => entry_name(&rename.to),
            _ => self.tree().name_of(operation.inode).unwrap_or_else(|| "(no name)".into()),
        }
    }

    /// The [verb](MetadataChange::verb) of the newest pending change to the name or the size of `file`.
    pub fn newest_pending_metadata(&self, file: InodeNumber) -> Option<&'static str> {
        let operations = self.persistence()?.metadata.iter().rev().take(LOOKBACK_MAX);
        operations.filter(|it| it.inode == file).find_map(|it| verb_of(&it.change))
    }

    /// The kind of the newest pending write to `file`, if there is one.
    pub fn pending_write(&self, file: InodeNumber) -> Option<PendingWrite> {
        let pending = self.persistence()?;
        let write = pending.writes.newest_to(file)?;
        let is_tearable = || units_of(write, pending.model.tear_bytes(write.kind)).nth(1).is_some();
        Some(match write.kind {
            WriteKind::Append if is_tearable() => PendingWrite::TearableAppend,
            WriteKind::Append => PendingWrite::Append,
            _ => PendingWrite::Overwrite,
        })
    }

    /// Whether a power loss could lose anything.
    pub fn has_unsynced(&self) -> bool {
        self.persistence().is_some_and(|pending| {
            pending.has_pending_metadata() || pending.writes.files().next().is_some()
        })
    }
}
