//! A power loss that spares some users of a disk, such as a mock that must keep its memory. Real
//! machines have none. So that a spared user sees nothing impossible, the files that it has opened and
//! the changes that it has made survive. The other files lose what they would in any power loss.
//!
//! Whatever the other users may depend on is saved by syncs, so they find a state that the crash model
//! allows. A sync can save more than it is asked to, so there are as few as possible.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use super::{FileSystem, UsageChange};
use crate::inode::{Dentry, Inode, InodeNumber};
use crate::operation::{Operation, SparedUser};
use crate::persistence::{Persistence, SyncRequest, SyncScope};
use crate::tree::Tree;

/// What a partial power loss has to know about the users.
#[derive(Clone, Debug, Default)]
pub(super) struct Sparing {
    /// The inodes that each spared user has opened or written.
    used: BTreeMap<SparedUser, BTreeSet<InodeNumber>>,
    /// The files that any user has mapped.
    mapped: BTreeSet<InodeNumber>,
    /// The one that makes the current operations.
    pub acting_user: Option<SparedUser>,
}

impl Sparing {
    #[inline]
    pub(crate) fn on_operation(&mut self, operation: &Operation) {
        let Some(user) = operation.spared_user else { return };
        let written = operation.entry_updates().is_empty().then_some(operation.inode);
        self.used.entry(user).or_default().extend(written);
    }

    pub fn on_deleted(&mut self, inode: InodeNumber) {
        self.used.values_mut().for_each(|used| _ = used.remove(&inode));
        self.mapped.remove(&inode);
    }

    fn is_used(&self, inode: InodeNumber) -> bool {
        self.used.values().any(|used| used.contains(&inode))
    }

    fn is_spared(&self, operation: &Operation) -> bool {
        operation.spared_user.is_some_and(|user| self.used.contains_key(&user))
    }
}

impl FileSystem {
    /// Records that a spared user has opened the inode, which may be a lower file that has no copy yet.
    pub fn spare(&mut self, user: SparedUser, inode: InodeNumber) {
        self.sparing.used.entry(user).or_default().insert(inode);
    }

    /// Records that a user has mapped the file.
    pub fn note_mapped(&mut self, inode: InodeNumber) {
        self.sparing.mapped.insert(inode);
    }

    /// Makes changes, as a spared user if there is one.
    pub fn change_as<T>(
        &mut self,
        user: Option<SparedUser>,
        change: impl FnOnce(&mut Self) -> T,
    ) -> T {
        self.sparing.acting_user = user;
        let result = change(self);
        self.sparing.acting_user = None;
        result
    }

    /// Forgets what a user has opened and changed, because it loses power after all.
    pub fn stop_sparing(&mut self, user: SparedUser) {
        self.sparing.used.remove(&user);
    }

    /// Syncs what the spared users need at or below `tops`. Returns the paths there at which that has
    /// also saved the changes of others.
    pub fn sync_spared(&mut self, tops: &[InodeNumber]) -> BTreeSet<PathBuf> {
        let is_inside = |inode| {
            let trees = [&self.cached, self.durable()];
            tops.iter().any(|top| trees.iter().any(|it| it.path_below(*top, inode).is_some()))
        };
        let pending = self.pending();
        // A file that was created and deleted since the last sync is in neither tree.
        let named_inside: BTreeSet<_> = pending
            .iter()
            .filter(|it| it.entry_updates().iter().any(|(dentry, _)| is_inside(dentry.directory)))
            .map(|it| it.inode)
            .collect();
        let inside = pending
            .into_iter()
            .filter(|it| named_inside.contains(&it.inode) || is_inside(it.inode));
        let (own, others): (Vec<_>, Vec<_>) = inside.partition(|it| self.sparing.is_spared(it));
        let mut used: BTreeSet<_> = self.sparing.used.values().flatten().copied().collect();
        used.retain(|inode| self.cached.get(*inode).is_some() && is_inside(*inode));

        let mut needed: Vec<_> = own.iter().filter(|it| !self.keeps_unsynced(it)).collect();
        let names = self.names_of(&used);
        needed.extend(others.iter().filter(|it| match &it.entry_updates()[..] {
            [] => used.contains(&it.inode) && !self.cached[it.inode].is_directory(),
            updates => updates.iter().any(|(dentry, _)| names.contains(*dentry)),
        }));
        let syncs: Vec<_> = needed.into_iter().map(|it| self.sync_for(it)).collect();
        let path_of = |inode| self.cached.path_of(inode).or_else(|| self.durable().path_of(inode));
        let mut at_risk: BTreeMap<_, _> =
            others.iter().filter_map(|it| Some((it.id, path_of(it.inode)?))).collect();

        syncs.iter().for_each(|request| self.complete_sync(request));
        self.pending().iter().for_each(|it| _ = at_risk.remove(&it.id));
        at_risk.into_values().collect()
    }

    fn pending(&self) -> Vec<&Operation> {
        self.persistence.as_ref().map(Persistence::pending).unwrap_or_default()
    }

    /// Whether a revert keeps a spared user's operation anyway, along with the file's cached contents.
    fn keeps_unsynced(&self, operation: &Operation) -> bool {
        operation.entry_updates().is_empty() && self.keeps_contents(operation.inode)
    }

    fn keeps_contents(&self, inode: InodeNumber) -> bool {
        self.sparing.is_used(inode) && self.cached.get(inode).is_some_and(|it| !it.is_directory())
    }

    /// The entries on any path to the inodes.
    fn names_of(&self, inodes: &BTreeSet<InodeNumber>) -> BTreeSet<&Dentry> {
        let links = inodes.iter().flat_map(|inode| self.cached[*inode].links());
        links.flat_map(|link| self.cached.ancestry(link.directory).chain([link])).collect()
    }

    /// The least sync that makes an operation durable.
    fn sync_for(&self, operation: &Operation) -> SyncRequest {
        let inode = operation.inode;
        let only_entry = operation.entry_updates().first().map(|(dentry, _)| (*dentry).clone());
        let scope = match &only_entry {
            Some(dentry) => SyncScope::Directory(dentry.directory),
            None if self.durable().get(inode).is_some_and(Inode::is_directory) => {
                SyncScope::Directory(inode)
            }
            None => SyncScope::fsync(inode),
        };
        SyncRequest { only_entry, ..self.begin_sync(scope).begun_before(operation.id + 1) }
    }

    /// Gives `top`, and all below it, the state that it has in `after`, which is this file system after a
    /// power loss. Everything else is synced.
    ///
    /// Inodes keep their numbers, because spared users refer to them. The exception is a file that only
    /// others have mapped: they are still exiting, and their mappings would write lost data back to it.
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
        let is_mapped_by_others = self.sparing.mapped.contains(&survivor)
            && self.reference_counts.contains_key(&survivor)
            && !self.sparing.is_used(survivor);
        let is_free = self.cached.get(survivor).is_some_and(|it| it.links().is_empty());
        let number = if is_free && !is_mapped_by_others {
            survivor
        } else {
            self.create_unnamed(after.cached[survivor].without_names(), false)
        };
        self.revert_inode(number, survivor, after);
        number
    }

    /// A directory must be empty.
    fn revert_inode(&mut self, number: InodeNumber, survivor: InodeNumber, after: &FileSystem) {
        if self.keeps_contents(number) {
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
