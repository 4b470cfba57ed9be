//! What must hold for every file system. It is checked at each power loss, which visits every inode
//! anyway. File contents are compared only in a [thorough](SelfCheck) run.

use util::invariant;
use util::invariants::SelfCheck;

use super::FileSystem;
use crate::inode::{Dentry, Inode, ROOT};
use crate::operation::Operation;
use crate::tree::Tree;

impl FileSystem {
    /// Checks this file system, and the state that a power loss has left of it.
    pub(super) fn check_power_loss(&self, survivor: &Tree) {
        check_tree(&self.cached);
        check_tree(survivor);
        if let Some(persistence) = &self.persistence {
            let writes = persistence.writes.iter().filter_map(Operation::as_write);
            let bytes: u64 = writes.map(|write| write.len()).sum();
            let counted = persistence.writes.bytes();
            invariant!(bytes == counted, "{bytes} bytes are pending, but {counted} are counted");
        }
        let is_thorough = SelfCheck::current().is_thorough;
        for (number, inode) in self.cached.inodes() {
            let Some(contents) = inode.contents() else { continue };
            // On Linux the cache can differ from the disk after an error, without anything pending.
            if !self.model().is_strict()
                && self.damage.get(&number).is_some_and(|it| it.has_had_errors())
            {
                continue;
            }
            // This length comes from the cache and the pending operations, not from the disk. A hole
            // at its end may belong to a pending write.
            let len = contents.end_of_data_before(self.len_before_pending(number, 0, 0));
            // A file in a deleted directory, or without any name, has no path to lose.
            let name = || self.cached.name_of(number);
            if len == 0 || name().is_none() {
                continue;
            }
            // A real file that a program's kernel installs can lose its name to an earlier unlink.
            if !self.model().is_strict() && self.durable().name_of(number) != name() {
                continue;
            }
            let survived = survivor.get(number).and_then(Inode::contents);
            invariant!(
                survived.is_some_and(|it| it.size() >= len),
                "a power loss has dropped some of the {len} durable bytes of {:?}",
                name()
            );
            if let Some(survived) = survived.filter(|_| is_thorough) {
                // Holes can be huge, and read as zeros in both.
                let mut written =
                    contents.written().within(0..len).chain(survived.written().within(0..len));
                invariant!(
                    written
                        .all(|it| contents.read(it.clone()).to_bytes()
                            == survived.read(it).to_bytes()),
                    "a power loss has changed some of the {len} durable bytes of {:?}",
                    name()
                );
            }
        }
    }
}

/// Checks that entries and links mirror each other, and that the totals add up.
fn check_tree(tree: &Tree) {
    let mut entry_count = 0;
    let mut link_count = 0;
    let mut allocated_bytes = 0;
    let mut stored_bytes = 0;
    for (number, inode) in tree.inodes() {
        for link in inode.links() {
            let Dentry { directory, name } = link;
            invariant!(
                tree.lookup(link) == Some(number),
                "inode {number} counts a link {name:?} that directory {directory} does not have"
            );
        }
        let subdirectories =
            inode.entries().filter(|(_, child)| tree.get(*child).is_some_and(Inode::is_directory));
        let counted = inode.directory().map_or(0, |it| it.subdirectory_count as usize);
        invariant!(subdirectories.count() == counted, "directory {number} has a wrong link count");
        invariant!(
            !inode.is_directory() || inode.links().len() <= usize::from(number != ROOT),
            "directory {number} has several names"
        );
        entry_count += inode.entries().count();
        link_count += inode.links().len();
        allocated_bytes += inode.allocated_bytes();
        stored_bytes += inode.stored_bytes();
    }
    invariant!(
        entry_count == link_count,
        "{entry_count} directory entries have {link_count} links"
    );
    invariant!(
        allocated_bytes == tree.allocated_bytes() && stored_bytes == tree.stored_bytes(),
        "the files occupy {allocated_bytes} bytes and store {stored_bytes}, but {} and {} are counted",
        tree.allocated_bytes(),
        tree.stored_bytes()
    );
}
