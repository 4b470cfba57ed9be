//! Adds and removes whole directories, as a container engine does when it creates or replaces a
//! container. No power loss undoes any of this.

use std::path::{Path, PathBuf};

use super::{FileSystem, UsageChange};
use crate::inode::{Dentry, FileType, Inode, InodeNumber, ROOT};
use crate::persistence::SyncScope;
use crate::recording::Recording;
use crate::tree::Tree;

impl FileSystem {
    /// Gives the root of `tree` to the directory `at`, which must be empty, and installs the rest
    /// below it. Hard links become copies.
    pub fn install_tree(&mut self, at: InodeNumber, tree: &Tree) {
        assert!(self.cached[at].entries().next().is_none(), "the directory is empty");
        self.adopt(at, &tree[ROOT]);
        let mut directories = vec![(ROOT, at)];
        while let Some((source, target)) = directories.pop() {
            for (name, child) in tree[source].entries() {
                let number = self.install(&Dentry::new(target, name), tree[child].without_names());
                directories.extend(tree[child].is_directory().then_some((child, number)));
            }
        }
    }

    /// Gives a directory the owner, the permissions and the lower directory of `template`.
    pub fn adopt(&mut self, directory: InodeNumber, template: &Inode) {
        self.change_both_trees(|tree| {
            tree.modify(directory, |inode| {
                inode.attributes = template.attributes;
                inode.set_lower(template.lower().cloned());
            })
        });
        self.restart_recording_if_clean();
    }

    /// Replaces everything in the directory `at` with `tree`, apart from the entries at the relative
    /// paths `kept`. Those keep their inodes. Returns the paths of the regular files that were deleted.
    ///
    /// It begins with a sync, as the unmount of an overlay does.
    pub fn replace_directory(
        &mut self,
        at: InodeNumber,
        tree: &Tree,
        kept: &[PathBuf],
    ) -> Vec<PathBuf> {
        self.complete_sync(&self.begin_sync(SyncScope::Everything));
        let find = |path: &PathBuf| Some((path.clone(), self.cached.find_below(at, path)?));
        let kept: Vec<_> = kept.iter().filter_map(find).collect();
        for (_, inode) in &kept {
            self.acquire(*inode);
            self.change_both_trees(|tree| tree.remove_names(*inode));
        }
        let mut deleted = Vec::new();
        self.empty_directory(at, Path::new(""), &mut deleted);
        self.install_tree(at, tree);
        // A parent precedes the entries in it, whose place it has to provide.
        for (path, inode) in &kept {
            let (Some(parent), Some(name)) = (path.parent(), path.file_name()) else { continue };
            let dentry = Dentry::new(self.ensure_directory(at, parent), name);
            if let Some(placeholder) = self.cached.lookup(&dentry) {
                self.discard(&dentry, placeholder, path, &mut Vec::new());
            }
            self.change_both_trees(|tree| tree.link_installed(&dentry, *inode));
            self.release(*inode);
        }
        self.log_usage(UsageChange::Remounted);
        self.restart_recording_if_clean();
        deleted
    }

    /// The directory at the relative `path` below `at`. Missing ones are installed, and belong to root.
    pub fn ensure_directory(&mut self, at: InodeNumber, path: &Path) -> InodeNumber {
        path.iter().fold(at, |directory, name| {
            let dentry = Dentry::new(directory, name);
            self.cached.lookup(&dentry).unwrap_or_else(|| {
                let mut inode = Inode::new(FileType::Directory, 0o755, self.cached[at].born);
                inode.attributes.uid = 0;
                inode.attributes.gid = 0;
                self.install(&dentry, inode)
            })
        })
    }

    fn empty_directory(&mut self, directory: InodeNumber, path: &Path, deleted: &mut Vec<PathBuf>) {
        let entries = self.cached[directory].entries();
        let entries: Vec<_> =
            entries.map(|(name, it)| (Dentry::new(directory, name), it)).collect();
        for (dentry, inode) in entries {
            self.discard(&dentry, inode, &path.join(&dentry.name), deleted);
        }
    }

    fn discard(
        &mut self,
        dentry: &Dentry,
        inode: InodeNumber,
        path: &Path,
        deleted: &mut Vec<PathBuf>,
    ) {
        self.empty_directory(inode, path, deleted);
        deleted.extend(self.cached[inode].contents().map(|_| path.to_path_buf()));
        self.change_both_trees(|tree| tree.remove_entry(dentry));
        self.delete_if_unused(inode);
    }

    pub(super) fn change_both_trees(&mut self, change: impl Fn(&mut Tree)) {
        change(&mut self.cached);
        self.persistence.iter_mut().for_each(|persistence| change(&mut persistence.durable));
    }

    /// A recording has no step for these changes. It can only begin while nothing is pending.
    pub(super) fn restart_recording_if_clean(&mut self) {
        if self.recording.is_some() && !self.has_unsynced() {
            self.recording = Some(Recording::new(self.cached.clone()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{CrashModel, Timestamp};

    fn tree_of(files: &[(&str, &'static str)]) -> Tree {
        let mut tree = Tree::new(Timestamp::default());
        for (path, text) in files {
            tree.install(path.as_ref(), Inode::file(*text, 0o644, Timestamp::default()));
        }
        tree
    }

    fn list(tree: &Tree) -> Vec<String> {
        let describe = |(path, inode): (PathBuf, InodeNumber)| {
            let data = tree[inode].contents()?.read(0..tree[inode].size()).to_bytes();
            Some(format!("{}={}", path.display(), String::from_utf8_lossy(&data)))
        };
        tree.walk().filter_map(describe).collect()
    }

    #[test]
    fn a_replacement_keeps_only_the_named_entries_and_is_durable() {
        let now = Timestamp::default();
        let old = tree_of(&[
            ("/a/bin", "1"),
            ("/a/v/data", "mine"),
            ("/a/v/w/x", "too"),
            ("/b", "other"),
        ]);
        let mut files = FileSystem::on_disk(old, CrashModel::Posix, 1 << 20);
        let [root, volume] = ["/a", "/a/v"].map(|path| files.tree().find(path.as_ref()).unwrap());
        for directory in [root, volume] {
            let inode = Inode::new(FileType::Regular, 0o644, now);
            let inode = files.create(&Dentry::new(directory, "new"), inode, now).unwrap();
            files.write(inode, 0, "unsynced".into(), now).unwrap();
        }
        let new = tree_of(&[("/bin", "2"), ("/v/data", "image")]);
        let deleted =
            files.replace_directory(root, &new, &["v".into(), "v/w".into(), "gone".into()]);
        assert_eq!(deleted, [Path::new("bin"), Path::new("new")]);
        assert_eq!(files.tree().find("/a/v".as_ref()), Some(volume));
        let expected =
            ["/a/bin=2", "/a/v/data=mine", "/a/v/new=unsynced", "/a/v/w/x=too", "/b=other"];
        assert_eq!(list(files.tree()), expected);
        assert_eq!(list(files.durable_copy().tree()), expected);
        assert_eq!(files.reference_count(), 0);
    }
}
