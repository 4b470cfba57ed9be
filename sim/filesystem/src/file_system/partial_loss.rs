//! A power loss that spares some users of a disk, such as a mock that must keep its memory. Real
//! machines have none. So that a spared user sees nothing impossible, the files that it has opened and
//! the changes that it has made survive. The other files lose what they would in any power loss.

use std::collections::BTreeMap;

use super::{FileSystem, UsageChange};
use crate::inode::{Dentry, InodeNumber};
use crate::operation::{Operation, OperationId};
use crate::persistence::SyncScope;
use crate::tree::Tree;

/// What the spared users have done. The caller numbers them.
#[derive(Clone, Debug, Default)]
pub(super) struct Spared {
    /// For each inode that a user has opened or changed, the id after that user's last change to it.
    changed_until: BTreeMap<InodeNumber, BTreeMap<usize, OperationId>>,
    /// The one that makes the current operations.
    acting_user: Option<usize>,
}

impl Spared {
    #[inline]
    pub fn on_operation(&mut self, operation: &Operation) {
        let Some(user) = self.acting_user else { return };
        for inode in operation.inodes() {
            self.changed_until.entry(inode).or_default().insert(user, operation.id + 1);
        }
    }

    pub fn on_deleted(&mut self, inode: InodeNumber) {
        self.changed_until.remove(&inode);
    }

    fn has(&self, inode: InodeNumber) -> bool {
        self.changed_until.contains_key(&inode)
    }
}

impl FileSystem {
    /// Records that a spared user has opened the inode.
    pub fn spare(&mut self, user: usize, inode: InodeNumber) {
        self.spared.changed_until.entry(inode).or_default().entry(user).or_default();
    }

    /// Makes the changes of a spared user.
    pub fn change_as_spared<T>(&mut self, user: usize, change: impl FnOnce(&mut Self) -> T) -> T {
        self.spared.acting_user = Some(user);
        let result = change(self);
        self.spared.acting_user = None;
        result
    }

    /// Forgets what a user has opened and changed, because it loses power after all.
    pub fn stop_sparing(&mut self, user: usize) {
        self.spared.changed_until.retain(|_, users| {
            users.remove(&user);
            !users.is_empty()
        });
    }

    /// Syncs what the spared users need at or below `top`. Returns the files in which that has saved
    /// the writes of others.
    pub fn sync_spared(&mut self, top: InodeNumber) -> Vec<InodeNumber> {
        let inside = self.spared.changed_until.iter();
        let inside = inside.filter_map(|(inode, users)| Some((*inode, *users.values().max()?)));
        let inside: Vec<_> =
            inside.filter(|(inode, _)| self.cached.path_below(top, *inode).is_some()).collect();
        let has_later_write = |(inode, until): &&(InodeNumber, OperationId)| {
            let mut writes = self.persistence.iter().flat_map(|it| it.writes.to(*inode, u64::MAX));
            writes.any(|write| write.id >= *until)
        };
        let saved = inside.iter().filter(has_later_write).map(|(inode, _)| *inode).collect();
        for (inode, until) in inside {
            // A directory may be open only as a working directory. Later entries are those of others.
            let request = if self.cached[inode].is_directory() {
                self.begin_sync(SyncScope::Directory(inode)).begun_before(until)
            } else {
                self.begin_sync(SyncScope::fsync(inode))
            };
            self.complete_sync(&request);
            let path: Vec<Dentry> = self.cached.ancestry(inode).cloned().collect();
            for dentry in path {
                if self.durable().lookup(&dentry) != self.cached.lookup(&dentry) {
                    self.sync_entry(&dentry);
                }
            }
        }
        saved
    }

    /// Syncs the directories of the pending operations on `dentry`. POSIX ties a rename to the old one.
    fn sync_entry(&mut self, dentry: &Dentry) {
        let pending = self.persistence.iter().flat_map(|it| it.metadata.iter());
        let updates = pending.map(|operation| (operation.id, operation.entry_updates()));
        let syncs: Vec<_> = updates
            .filter(|(_, updates)| updates.iter().any(|(updated, _)| *updated == dentry))
            .flat_map(|(id, updates)| updates.into_iter().map(move |(it, _)| (id, it.directory)))
            .collect();
        for (id, directory) in syncs {
            let request = self.begin_sync(SyncScope::Directory(directory)).begun_before(id + 1);
            self.complete_sync(&request);
        }
    }

    /// Gives `top`, and all below it, the state that it has in `after`, which is this file system after a
    /// power loss. Everything else is synced.
    ///
    /// Inodes keep their numbers, because spared users refer to them. The exception is a file that only
    /// others hold: they are still exiting, and their mappings would write lost data back to it.
    pub fn revert_below(&mut self, top: InodeNumber, after: &FileSystem) {
        self.complete_sync(&self.begin_sync(SyncScope::Everything));
        let old = entries_below(&self.cached, top);
        for (dentry, _) in &old {
            self.change_both_trees(|tree| tree.remove_entry(dentry));
        }
        self.revert_inode(top, top, after);
        let mut numbers = BTreeMap::from([(top, top)]);
        for (dentry, survivor) in entries_below(&after.cached, top) {
            let number = *numbers.entry(survivor).or_insert_with(|| self.restore(survivor, after));
            let dentry = Dentry::new(numbers[&dentry.directory], dentry.name);
            self.change_both_trees(|tree| tree.link_installed(&dentry, number));
        }
        for (_, inode) in old {
            // A file with several names is listed more than once.
            if self.cached.get(inode).is_some() {
                self.delete_if_unused(inode);
            }
        }
        self.log_usage(UsageChange::Remounted);
        self.restart_recording_if_clean();
    }

    /// Returns a nameless inode with the state of `survivor`.
    fn restore(&mut self, survivor: InodeNumber, after: &FileSystem) -> InodeNumber {
        let is_held_by_others =
            self.reference_counts.contains_key(&survivor) && !self.spared.has(survivor);
        let number = match self.cached.get(survivor).filter(|it| it.links().is_empty()) {
            Some(inode) if inode.is_directory() || !is_held_by_others => survivor,
            _ => self.create_unnamed(after.cached[survivor].without_names(), false),
        };
        self.revert_inode(number, survivor, after);
        number
    }

    /// A directory must be empty.
    fn revert_inode(&mut self, number: InodeNumber, survivor: InodeNumber, after: &FileSystem) {
        // A spared file has been synced, and may be mapped.
        if self.spared.has(number) && !self.cached[number].is_directory() {
            return;
        }
        self.change_both_trees(|tree| {
            tree.modify(number, |inode| {
                let links = std::mem::take(&mut inode.links);
                *inode = after.cached[survivor].without_names();
                inode.links = links;
            });
        });
        self.damage.remove(&number);
        self.damage.extend(after.damage.get(&survivor).map(|it| (number, it.clone())));
        self.synced_sizes.remove(&number);
        self.synced_sizes.extend(after.synced_sizes.get(&survivor).map(|it| (number, *it)));
    }
}

/// A directory precedes its entries.
fn entries_below(tree: &Tree, top: InodeNumber) -> Vec<(Dentry, InodeNumber)> {
    let mut entries = Vec::new();
    let mut directories = vec![top];
    while let Some(directory) = directories.pop() {
        for (name, inode) in tree[directory].entries() {
            entries.push((Dentry::new(directory, name), inode));
            directories.extend(tree[inode].is_directory().then_some(inode));
        }
    }
    entries
}
