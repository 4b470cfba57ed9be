//! Tells a disk which files have changed, so that it can account for their space without a scan.

use super::FileSystem;
use crate::inode::InodeNumber;
use crate::operation::{Change, Operation};

/// A change that may affect how much space a kind of file occupies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UsageChange {
    /// Any file may have changed.
    Remounted,
    /// The file's contents have changed, or it is gone.
    Resized(InodeNumber),
    /// The file or directory has gained or lost a name.
    Renamed(InodeNumber),
}

impl FileSystem {
    /// Logs the changes from now on. The caller must take them regularly.
    pub fn start_logging_usage(&mut self) {
        self.usage_changes = Some(vec![UsageChange::Remounted]);
    }

    /// Moves the logged changes to `changes`.
    pub fn take_usage_changes(&mut self, changes: &mut Vec<UsageChange>) {
        if let Some(logged) = &mut self.usage_changes {
            changes.append(logged);
        }
    }

    /// The part of [`Self::used_bytes`] that an inode takes. `None` unless it is a regular file.
    pub fn bytes_used_by(&self, inode: InodeNumber) -> Option<u64> {
        let inode = self.cached.get(inode).filter(|inode| inode.contents().is_some())?;
        Some(if self.model().is_strict() { inode.stored_bytes() } else { inode.allocated_bytes() })
    }

    /// How often [`Self::acquire`] has been called and not undone.
    pub fn reference_count(&self) -> u64 {
        self.reference_count
    }

    pub(super) fn log_usage(&mut self, change: UsageChange) {
        if let Some(logged) = self.usage_changes.as_mut().filter(|it| it.last() != Some(&change)) {
            logged.push(change);
        }
    }

    pub(super) fn log_usage_of(&mut self, operation: &Operation) {
        match operation.change {
            Change::Write(_)
            | Change::Resize { .. }
            | Change::PunchHole(_)
            | Change::Allocate(_) => self.log_usage(UsageChange::Resized(operation.inode)),
            Change::SetAttributes(_) | Change::StartWriteback { .. } => {}
            _ => {
                // Not the parent directories, whose other files keep their names.
                let named = operation.entry_updates().into_iter().filter_map(|(_, target)| target);
                for inode in named.chain(operation.displaced_inode()).chain([operation.inode]) {
                    self.log_usage(UsageChange::Renamed(inode));
                }
            }
        }
    }
}
