//! Gives a new file the `st_ino` of a deleted one, as ext4 and XFS do. The model's own numbers stay
//! unique, because a power loss can bring a deleted file back.

use std::collections::{BTreeMap, BTreeSet};

use super::FileSystem;
use crate::inode::InodeNumber;
use crate::tree::Tree;

#[derive(Clone, Debug, Default)]
pub(super) struct ReusedNumbers {
    /// The `st_ino` of each inode that does not show its own number.
    shown: BTreeMap<InodeNumber, u64>,
    free: BTreeSet<u64>,
}

impl ReusedNumbers {
    fn st_ino(&self, inode: InodeNumber) -> u64 {
        self.shown.get(&inode).copied().unwrap_or(inode)
    }

    pub(crate) fn on_created(&mut self, inode: InodeNumber) {
        self.shown.extend(self.free.pop_first().map(|number| (inode, number)));
    }

    pub fn on_deleted(&mut self, inode: InodeNumber) {
        self.free.insert(self.st_ino(inode));
    }

    /// If `tree` has several files that showed one number, the oldest keeps it.
    pub fn after_power_loss(&self, tree: &Tree) -> ReusedNumbers {
        let exists = |inode: &InodeNumber| tree.get(*inode).is_some();
        let mut after = self.clone();
        let mut taken = BTreeSet::new();
        after
            .shown
            .retain(|inode, number| exists(inode) && !exists(number) && taken.insert(*number));
        after.free.retain(|number| !exists(number) && !taken.contains(number));
        after
    }
}

impl FileSystem {
    /// Reuses the numbers of the files that are deleted from now on.
    pub fn reuse_inode_numbers(&mut self) {
        self.reused_numbers.get_or_insert_default();
    }

    /// The number that `stat` shows for an inode.
    pub fn st_ino(&self, inode: InodeNumber) -> u64 {
        self.reused_numbers.as_ref().map_or(inode, |numbers| numbers.st_ino(inode))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{CrashModel, Dentry, FileType, Inode, ROOT, SyncScope, Timestamp};

    #[test]
    fn a_number_is_reused_unless_a_power_loss_brings_its_file_back() {
        let now = Timestamp::default();
        let create = |files: &mut FileSystem, name: &str| {
            let inode = Inode::new(FileType::Regular, 0o644, now);
            let inode = files.create(&Dentry::new(ROOT, name), inode, now).unwrap();
            files.st_ino(inode)
        };
        let mut files = FileSystem::on_disk(Tree::new(now), CrashModel::Ext4, 1 << 20);
        files.reuse_inode_numbers();
        let first = create(&mut files, "a");
        files.complete_sync(&files.begin_sync(SyncScope::Everything));
        files.remove(&Dentry::new(ROOT, "a"), now).unwrap();
        assert_ne!(create(&mut files.durable_copy(), "b"), first);
        assert_eq!(create(&mut files, "b"), first);
        assert_ne!(create(&mut files, "c"), first);
    }
}
