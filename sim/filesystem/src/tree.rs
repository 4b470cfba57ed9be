//! One state of a file system. Copies share their inodes until they change them.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::ops::{Bound, Index};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use util::model_bug;
use xxhash_rust::xxh3::{Xxh3, xxh3_64};

use crate::inode::{Attributes, Body, Dentry, FileType, Inode, InodeNumber, ROOT, Timestamp};
use crate::operation::{Change, Operation, WriteKind};

/// Files that are installed have numbers from here on, derived from their names. Programs' own
/// files therefore get the same numbers whatever else is installed.
const FIRST_INSTALLED_NUMBER: InodeNumber = 1 << 40;

/// The inodes of a file system, including those that have no name.
#[derive(Clone, Debug)]
pub struct Tree {
    inodes: BTreeMap<InodeNumber, Arc<Inode>>,
    allocated_bytes: u64,
    stored_bytes: u64,
}

impl Index<InodeNumber> for Tree {
    type Output = Inode;

    fn index(&self, number: InodeNumber) -> &Inode {
        &self.inodes[&number]
    }
}

impl Tree {
    /// A tree with an empty root directory.
    pub fn new(now: Timestamp) -> Tree {
        let root = Inode::new(FileType::Directory, 0o755, now);
        Tree {
            inodes: BTreeMap::from([(ROOT, Arc::new(root))]),
            allocated_bytes: 0,
            stored_bytes: 0,
        }
    }

    /// Returns an inode, unless it has been deleted.
    pub fn get(&self, number: InodeNumber) -> Option<&Inode> {
        self.inodes.get(&number).map(Arc::as_ref)
    }

    /// The inode that `dentry` names.
    pub fn lookup(&self, dentry: &Dentry) -> Option<InodeNumber> {
        self.child(dentry.directory, &dentry.name)
    }

    /// The inode that has the name `name` in `directory`.
    pub fn child(&self, directory: InodeNumber, name: &OsStr) -> Option<InodeNumber> {
        self.get(directory)?.directory()?.entries.get(name).copied()
    }

    /// Looks up a path from the root. It must not contain symbolic links, `.` or `..`.
    pub fn find(&self, path: &Path) -> Option<InodeNumber> {
        self.find_below(ROOT, path)
    }

    /// Like [`Tree::find`], with `top` as the root.
    pub(crate) fn find_below(&self, top: InodeNumber, path: &Path) -> Option<InodeNumber> {
        let mut names = path.iter().filter(|name| *name != "/");
        names.try_fold(top, |directory, name| self.child(directory, name))
    }

    /// The path that leads from the directory `top` to the inode, if there is one.
    pub fn path_below(&self, top: InodeNumber, number: InodeNumber) -> Option<PathBuf> {
        let mut names = Vec::new();
        let mut ancestry = self.ancestry(number);
        let mut current = number;
        while current != top {
            let dentry = ancestry.next()?;
            names.push(dentry.name.as_os_str());
            current = dentry.directory;
        }
        Some(names.into_iter().rev().collect())
    }

    /// A copy of the directory `top` with all below it. Hard links become copies.
    pub fn subtree(&self, top: InodeNumber) -> Tree {
        let mut tree = Tree::new(self[top].born);
        tree.modify(ROOT, |root| *root = self[top].without_names());
        let mut directories = vec![(top, ROOT)];
        while let Some((source, target)) = directories.pop() {
            for (name, child) in self[source].entries() {
                let dentry = Dentry::new(target, name);
                let number = tree.number_to_install(&dentry);
                tree.install_entry(&dentry, number, self[child].without_names());
                directories.extend(self[child].is_directory().then_some((child, number)));
            }
        }
        tree
    }

    /// The inode's first entry, the entry of that directory, and so on up to the root.
    pub(crate) fn ancestry(&self, number: InodeNumber) -> impl Iterator<Item = &Dentry> {
        let first_link = |number| self.get(number)?.links.first();
        std::iter::successors(first_link(number), move |dentry| first_link(dentry.directory))
    }

    /// An absolute path of the inode, if it has a name.
    pub fn path_of(&self, number: InodeNumber) -> Option<PathBuf> {
        let ancestry: Vec<&Dentry> = self.ancestry(number).collect();
        let top = ancestry.last().map_or(number, |dentry| dentry.directory);
        let names = ancestry.iter().rev().map(|dentry| dentry.name.as_os_str());
        (top == ROOT).then(|| std::iter::once(OsStr::new("/")).chain(names).collect())
    }

    /// The name by which faults, checks and saved plans know a file: its path without the leading
    /// `/`, or its [flat](crate::flat) name.
    pub fn name_of(&self, number: InodeNumber) -> Option<String> {
        let mut ancestry: Vec<&Dentry> = self.ancestry(number).collect();
        ancestry.reverse();
        let names: Vec<_> = ancestry.iter().map(|dentry| dentry.name.to_string_lossy()).collect();
        (ancestry.first()?.directory == ROOT).then(|| names.join("/"))
    }

    /// The inverse of [`Tree::name_of`]. A path may have its leading `/`.
    pub fn find_by_name(&self, name: &str) -> Option<InodeNumber> {
        let has_directories = || self[ROOT].directory().is_some_and(|it| it.subdirectory_count > 0);
        self.child(ROOT, name.as_ref())
            .or_else(|| has_directories().then(|| self.find(name.as_ref()))?)
    }

    /// The regular files whose [names](Tree::name_of) start with `prefix`, in order. The prefix may
    /// have a leading `/`.
    pub fn files_with_prefix(&self, prefix: &str) -> Vec<InodeNumber> {
        let mut files = Vec::new();
        let relative = prefix.strip_prefix('/').unwrap_or(prefix);
        self.collect_files(ROOT, relative, &mut files);
        // A flat name may itself start with the `/`.
        if relative != prefix && !relative.is_empty() {
            files.extend(self.entries_with_prefix(ROOT, prefix).map(|(_, number)| number));
        }
        files
    }

    /// The regular files below a directory. Any other inode has none.
    pub fn files_below(&self, directory: InodeNumber) -> Vec<InodeNumber> {
        let mut files = Vec::new();
        self.collect_files(directory, "", &mut files);
        files
    }

    fn collect_files(&self, directory: InodeNumber, prefix: &str, files: &mut Vec<InodeNumber>) {
        let has_directories =
            self[directory].directory().is_some_and(|it| it.subdirectory_count > 0);
        if has_directories
            && let Some((first, rest)) = prefix.split_once('/')
            && let Some(child) = self.child(directory, first.as_ref())
        {
            self.collect_files(child, rest, files);
        }
        for (_, number) in self.entries_with_prefix(directory, prefix) {
            match self[number].contents() {
                Some(_) => files.push(number),
                None => self.collect_files(number, "", files),
            }
        }
    }

    /// The entries of `directory` that start with `prefix`, in order.
    pub(crate) fn entries_with_prefix(
        &self,
        directory: InodeNumber,
        prefix: &str,
    ) -> impl Iterator<Item = (&OsStr, InodeNumber)> {
        let from = (Bound::Included(OsStr::new(prefix)), Bound::Unbounded);
        let entries = self[directory].directory().into_iter();
        entries
            .flat_map(move |directory| directory.entries.range::<OsStr, _>(from))
            .take_while(|(name, _)| name.as_encoded_bytes().starts_with(prefix.as_bytes()))
            .map(|(name, number)| (name.as_os_str(), *number))
    }

    /// `st_nlink`. That of a directory includes its `.`, and the `..` of its subdirectories.
    pub fn link_count(&self, number: InodeNumber) -> u32 {
        let inode = &self[number];
        match inode.directory() {
            Some(_) if inode.links.is_empty() && number != ROOT => 0,
            Some(directory) => 2 + directory.subdirectory_count,
            None => inode.links.len() as u32,
        }
    }

    /// Every absolute path below the root, with its inode. A directory precedes its entries.
    pub fn walk(&self) -> impl Iterator<Item = (PathBuf, InodeNumber)> + '_ {
        let mut stack = vec![(PathBuf::from("/"), ROOT)];
        let all = std::iter::from_fn(move || {
            let (path, number) = stack.pop()?;
            stack
                .extend(self[number].entries().rev().map(|(name, child)| (path.join(name), child)));
            Some((path, number))
        });
        all.skip(1)
    }

    /// The disk space that the files occupy.
    pub fn allocated_bytes(&self) -> u64 {
        self.allocated_bytes
    }

    /// The bytes of data in the files, without holes.
    pub fn stored_bytes(&self) -> u64 {
        self.stored_bytes
    }

    pub(crate) fn inodes(&self) -> impl Iterator<Item = (InodeNumber, &Inode)> {
        self.inodes.iter().map(|(number, inode)| (*number, inode.as_ref()))
    }

    /// A hash of the paths, types, owners, permissions, contents, and the mtimes that programs have set.
    pub fn fingerprint(&self) -> u128 {
        let mut hasher = Xxh3::new();
        let mut stack = vec![(0_u32, OsStr::new(""), ROOT)];
        while let Some((depth, name, number)) = stack.pop() {
            let inode = &self[number];
            stack.extend(inode.entries().map(|(name, child)| (depth + 1, name, child)));
            hasher.update(&depth.to_le_bytes());
            hasher.update(name.as_encoded_bytes());
            hasher.update(&[0]);
            inode.hash_into(&mut hasher);
        }
        hasher.digest128()
    }

    /// Puts `inode` at the absolute `path`, and creates the missing directories above it. It
    /// replaces anything else there, except that a directory stays if `inode` is one too.
    pub fn install(&mut self, path: &Path, inode: Inode) -> InodeNumber {
        let (Some(parent), Some(name)) = (path.parent(), path.file_name()) else { return ROOT };
        let directory = self.install(parent, Inode::new(FileType::Directory, 0o755, inode.born));
        let dentry = Dentry::new(directory, name);
        match self.lookup(&dentry) {
            Some(existing) if self[existing].is_directory() && inode.is_directory() => existing,
            _ => {
                let number = self.number_to_install(&dentry);
                self.install_entry(&dentry, number, inode);
                number
            }
        }
    }

    /// An unused number for an inode that is installed at `dentry`.
    pub fn number_to_install(&self, dentry: &Dentry) -> InodeNumber {
        let hash =
            xxh3_64(dentry.name.as_encoded_bytes()) ^ xxh3_64(&dentry.directory.to_le_bytes());
        let mut number = FIRST_INSTALLED_NUMBER + hash % FIRST_INSTALLED_NUMBER;
        while self.inodes.contains_key(&number) {
            number += 1;
        }
        number
    }

    /// The highest number of an inode that was not installed.
    pub(crate) fn last_created_number(&self) -> InodeNumber {
        self.inodes.range(..FIRST_INSTALLED_NUMBER).next_back().map_or(ROOT, |(number, _)| *number)
    }

    pub(crate) fn install_entry(&mut self, dentry: &Dentry, number: InodeNumber, inode: Inode) {
        self.insert(number, inode);
        self.link_installed(dentry, number);
    }

    /// Sets an entry, and hides the lower entry of that name for good.
    pub(crate) fn link_installed(&mut self, dentry: &Dentry, number: InodeNumber) {
        self.set_entry(dentry, Some(number));
        self.modify(dentry.directory, |inode| {
            if let Body::Directory(directory) = &mut inode.body
                && let Some(lower) = &mut directory.lower
            {
                lower.installed_names.insert(dentry.name.clone());
            }
        });
    }

    /// Adds an inode that has no name.
    pub(crate) fn insert(&mut self, number: InodeNumber, inode: Inode) {
        self.allocated_bytes += inode.allocated_bytes();
        self.stored_bytes += inode.stored_bytes();
        self.inodes.insert(number, Arc::new(inode));
    }

    pub(crate) fn remove_entry(&mut self, dentry: &Dentry) {
        self.set_entry(dentry, None);
    }

    pub(crate) fn remove_names(&mut self, number: InodeNumber) {
        for dentry in self.get(number).map(|inode| inode.links.clone()).unwrap_or_default() {
            self.set_entry(&dentry, None);
        }
    }

    /// Deletes an inode that has no name.
    pub(crate) fn delete(&mut self, number: InodeNumber) {
        let Some(deleted) = self.inodes.remove(&number) else { return };
        if !model_bug!("delete_keeps_blocks") {
            self.allocated_bytes -= deleted.allocated_bytes();
        }
        self.stored_bytes -= deleted.stored_bytes();
    }

    /// Deletes the inodes that no path leads to, as a mount does after a power loss.
    pub(crate) fn delete_unreachable(&mut self) {
        // Directories cannot form a cycle, so whatever is unreachable is below a nameless inode.
        let is_nameless = |number, inode: &Inode| number != ROOT && inode.links.is_empty();
        let nameless = self.inodes.iter().filter(|(number, inode)| is_nameless(**number, inode));
        let mut unreachable: Vec<InodeNumber> = nameless.map(|(number, _)| *number).collect();
        while let Some(number) = unreachable.pop() {
            let entries =
                self[number].entries().map(|(name, child)| (Dentry::new(number, name), child));
            for (dentry, child) in entries.collect::<Vec<_>>() {
                self.set_entry(&dentry, None);
                unreachable.extend(is_nameless(child, &self[child]).then_some(child));
            }
            self.delete(number);
        }
    }

    /// Changes an inode, unless it has been deleted.
    pub fn modify(&mut self, number: InodeNumber, change: impl FnOnce(&mut Inode)) {
        let Some(inode) = self.inodes.get_mut(&number).map(Arc::make_mut) else { return };
        self.allocated_bytes -= inode.allocated_bytes();
        self.stored_bytes -= inode.stored_bytes();
        change(inode);
        self.allocated_bytes += inode.allocated_bytes();
        self.stored_bytes += inode.stored_bytes();
    }

    /// Applies a write wherever it goes, also beyond the end of the file. It saves [`Tree::apply`]'s
    /// copy of the data.
    pub(crate) fn store(&mut self, mut operation: Operation) {
        let Change::Write(write) = &mut operation.change else { return };
        let data = std::mem::take(&mut write.data);
        self.modify(operation.inode, |inode| {
            if let Some(contents) = inode.contents_mut() {
                data.into_iter().for_each(|(offset, part)| contents.write(offset, part));
            }
            stamp(inode, &operation, true);
        });
    }

    fn set_entry(&mut self, dentry: &Dentry, target: Option<InodeNumber>) {
        let previous = self.lookup(dentry);
        let [removed, added] = [previous, target]
            .map(|number| u32::from(number.is_some_and(|number| self[number].is_directory())));
        self.modify(dentry.directory, |inode| {
            let Body::Directory(directory) = &mut inode.body else { return };
            directory.subdirectory_count = directory.subdirectory_count + added - removed;
            match target {
                Some(target) => directory.entries.insert(dentry.name.clone(), target),
                None => directory.entries.remove(&dentry.name),
            };
        });
        if let Some(previous) = previous.filter(|_| !model_bug!("rename_keeps_old_link")) {
            self.modify(previous, |inode| _ = inode.links.remove(dentry));
        }
        if let Some(target) = target {
            self.modify(target, |inode| _ = inode.links.insert(dentry.clone()));
        }
    }

    /// Applies an operation. Earlier operations on other inodes and entries may be missing.
    pub(crate) fn apply(&mut self, operation: &Operation) {
        if operation.as_write().is_none() {
            self.apply_to_names(operation);
        }
        self.modify(operation.inode, |inode| apply_to_inode(inode, operation));
    }

    fn apply_to_names(&mut self, operation: &Operation) {
        for (dentry, target) in operation.entry_updates() {
            self.set_entry(dentry, target);
            self.modify(dentry.directory, |directory| stamp(directory, operation, true));
        }
        if let Some(displaced) = operation.displaced_inode() {
            self.modify(displaced, |inode| inode.changed = operation.time);
        }
    }
}

fn apply_to_inode(inode: &mut Inode, operation: &Operation) {
    match (&operation.change, &mut inode.body) {
        (Change::Write(write), Body::Regular(contents)) => {
            for (offset, data) in write.data.iter().cloned() {
                match write.kind {
                    WriteKind::Overwrite => contents.overwrite(offset, data),
                    WriteKind::Fill | WriteKind::Append => contents.write(offset, data),
                }
            }
        }
        (Change::Resize { to, .. }, Body::Regular(contents)) => contents.resize(*to),
        (Change::PunchHole(range), Body::Regular(contents)) => contents.punch_hole(range),
        (Change::Allocate(range), Body::Regular(contents)) => {
            contents.allocate(range);
            return stamp(inode, operation, false);
        }
        (Change::SetAttributes(attributes), _) => {
            let is_latest = inode.stamped_by <= operation.id;
            let Attributes { modified, is_mtime_explicit, .. } =
                if is_latest { *attributes } else { inode.attributes };
            inode.attributes = Attributes { modified, is_mtime_explicit, ..*attributes };
            return stamp(inode, operation, false);
        }
        (Change::StartWriteback { size, .. }, Body::Regular(contents)) => {
            if *size > contents.size() {
                contents.resize(*size);
            }
            return;
        }
        // A change of names. It must not keep an earlier write from setting the times.
        _ => return inode.changed = operation.time,
    }
    stamp(inode, operation, true);
}

/// Sets the change time, and the modification time if `is_modification`.
fn stamp(inode: &mut Inode, operation: &Operation, is_modification: bool) {
    if inode.stamped_by <= operation.id {
        inode.stamped_by = operation.id;
        inode.changed = operation.time;
        if is_modification {
            inode.attributes.modified = operation.time;
            inode.attributes.is_mtime_explicit = false;
        }
    }
}
