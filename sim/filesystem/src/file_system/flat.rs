//! The operations of `host::Disk`, the flat namespace of Rust nodes. Each file is an entry of the
//! root directory, and its name may contain `/`. There are no permissions or timestamps.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{Error, ErrorKind, Result};
use std::ops::Range;

use host::{Chunks, OpenMode};

use super::FileSystem;
use crate::contents::PAGE_BYTES;
use crate::extents::extents_of;
use crate::inode::{Dentry, FileType, Inode, InodeNumber, ROOT, Timestamp};
use crate::operation::{Change, MovedName, PrefixRename};
use crate::ranges::round_out;
use crate::{PersistenceModel, RenameMode, Tree};

const NO_TIME: Timestamp = Timestamp { seconds: 0, nanos: 0 };

/// An empty disk.
pub fn format(model: PersistenceModel, capacity_bytes: u64) -> FileSystem {
    FileSystem::on_disk(Tree::new(NO_TIME), model, capacity_bytes)
}

/// Installs a copy of each file in `tree`, and returns their new numbers. Those stay the same unless
/// `tree` uses them.
pub fn copy_into(files: &FileSystem, tree: &mut Tree) -> BTreeMap<InodeNumber, InodeNumber> {
    let copy = |(name, inode): (&str, InodeNumber)| {
        let dentry = Dentry::new(ROOT, name);
        let number = tree.get(inode).map_or(inode, |_| tree.number_to_install(&dentry));
        let file = Inode { links: BTreeSet::new(), ..files.cached[inode].clone() };
        tree.install_entry(&dentry, number, file);
        (inode, number)
    };
    list(files, "").map(copy).collect()
}

fn not_found(name: &str) -> Error {
    Error::new(ErrorKind::NotFound, format!("no file `{name}`"))
}

fn check_name(name: &str) -> Result<()> {
    if name.is_empty() {
        return Err(Error::new(ErrorKind::InvalidInput, "a file needs a name"));
    }
    Ok(())
}

/// Looks up a file.
pub fn find(files: &FileSystem, name: &str) -> Option<InodeNumber> {
    files.cached.child(ROOT, name.as_ref()).filter(|inode| !files.cached[*inode].is_directory())
}

/// The files whose names start with `prefix`, in order.
pub fn list<'a>(
    files: &'a FileSystem,
    prefix: &str,
) -> impl Iterator<Item = (&'a str, InodeNumber)> {
    let entries = files.cached.entries_with_prefix(ROOT, prefix);
    let regular = entries.filter(|(_, inode)| files.cached[*inode].contents().is_some());
    regular.filter_map(|(name, inode)| Some((name.to_str()?, inode)))
}

/// Opens a file, which the caller must [`close`].
pub fn open(files: &mut FileSystem, name: &str, mode: OpenMode) -> Result<InodeNumber> {
    check_name(name)?;
    let inode = match find(files, name) {
        Some(inode) => inode,
        None if mode == OpenMode::Existing => return Err(not_found(name)),
        None => {
            let inode = Inode::new(FileType::Regular, 0o644, NO_TIME);
            files.create(&Dentry::new(ROOT, name), inode, NO_TIME)?
        }
    };
    if mode == OpenMode::Fresh {
        truncate(files, inode, 0)?;
    }
    files.acquire(inode);
    Ok(inode)
}

/// Undoes one [`open`].
pub fn close(files: &mut FileSystem, inode: InodeNumber) {
    files.close(inode);
    files.release(inode);
}

/// Truncates a file, or extends it with a hole.
pub fn truncate(files: &mut FileSystem, inode: InodeNumber, size: u64) -> Result<()> {
    if size != files.contents(inode).size() {
        files.truncate(inode, size, NO_TIME)?;
    }
    Ok(())
}

/// Writes all extents, or none if there is not enough space. Each is a separate operation.
pub fn write(files: &mut FileSystem, inode: InodeNumber, extents: &[(u64, Chunks)]) -> Result<()> {
    if extents.iter().any(|(offset, data)| offset.checked_add(data.len()).is_none()) {
        return Err(Error::new(ErrorKind::InvalidInput, "a write beyond the largest offset"));
    }
    let free = files.free_bytes();
    // An overwrite needs no new space, but the exact growth takes longer to compute.
    if extents.iter().map(|(_, data)| data.len() + 2 * PAGE_BYTES).sum::<u64>() > free {
        let growth =
            |(offset, data): &(u64, Chunks)| growth(files, inode, *offset..offset + data.len());
        let growth: u64 = extents.iter().map(growth).sum();
        if growth > free {
            let text = format!("{growth} bytes, {free} are free");
            return Err(Error::new(ErrorKind::StorageFull, text));
        }
    }
    for (offset, data) in extents {
        files.store_extents(inode, extents_of(*offset, data), NO_TIME);
    }
    Ok(())
}

/// The additional space that a write to `range` needs.
fn growth(files: &FileSystem, inode: InodeNumber, range: Range<u64>) -> u64 {
    let contents = files.contents(inode);
    if files.model().is_strict() || range.is_empty() {
        return range.end - range.start - contents.stored_bytes_in(&range);
    }
    contents.allocated().gaps(round_out(&range, PAGE_BYTES)).len()
}

/// Reads through the cache. A file that has been deleted meanwhile is empty.
pub fn read(files: &FileSystem, inode: InodeNumber, range: Range<u64>) -> Chunks {
    let contents = files.cached.get(inode).and_then(Inode::contents);
    contents.map_or_else(Chunks::new, |contents| contents.read(range))
}

/// Reads past the cache, which shows what a failed fsync did not write. The reader then knows that
/// the bytes before the first difference are durable.
pub fn read_direct(files: &mut FileSystem, inode: InodeNumber, range: Range<u64>) -> Chunks {
    let cached = read(files, inode, range.clone());
    let is_unwritten =
        files.damage.get(&inode).is_some_and(|it| it.unwritten.overlaps(range.clone()));
    if cached.is_empty() || !is_unwritten {
        return cached;
    }
    let stored = files.read_direct(inode, range.clone());
    let pairs = stored.to_bytes().into_iter().zip(cached.to_bytes());
    let equal = pairs.take_while(|(stored, cached)| stored == cached).count() as u64;
    files.damage.entry(inode).or_default().unwritten.remove(range.start..range.start + equal);
    stored
}

/// Unlinks a file. It is deleted once it is no longer open.
pub fn remove(files: &mut FileSystem, name: &str) -> Result<()> {
    find(files, name).ok_or_else(|| not_found(name))?;
    Ok(files.remove(&Dentry::new(ROOT, name), NO_TIME)?)
}

/// Renames a file, replacing any file called `to`. If both names end in `/`, renames every name with
/// the prefix `from` atomically, and no name other than `to` itself may have the prefix `to`.
pub fn rename(files: &mut FileSystem, from: &str, to: &str) -> Result<()> {
    check_name(to)?;
    if from.ends_with('/') && to.ends_with('/') {
        return rename_prefix(files, from, to);
    }
    find(files, from).ok_or_else(|| not_found(from))?;
    let [from, to] = [from, to].map(|name| Dentry::new(ROOT, name));
    Ok(files.rename(&from, &to, RenameMode::Replace, NO_TIME)?)
}

fn rename_prefix(files: &mut FileSystem, from: &str, to: &str) -> Result<()> {
    let moved = |(name, inode): (&str, InodeNumber)| MovedName {
        inode,
        from: Dentry::new(ROOT, name),
        to: Dentry::new(ROOT, format!("{to}{}", &name[from.len()..])),
    };
    let moves: Vec<MovedName> = list(files, from).map(moved).collect();
    let first = moves.first().ok_or_else(|| not_found(from))?.inode;
    if from == to {
        return Ok(());
    }
    if to.starts_with(from) {
        let text = format!("cannot move `{from}` into its own subdirectory `{to}`");
        return Err(Error::new(ErrorKind::InvalidInput, text));
    }
    if list(files, to).any(|(name, _)| name != to) {
        return Err(Error::new(ErrorKind::DirectoryNotEmpty, format!("`{to}` is not empty")));
    }
    let replaced = find(files, to);
    let [from, to] = [from, to].map(|name| Dentry::new(ROOT, name));
    let rename = PrefixRename { from, to, replaced, moves };
    files.perform(first, Change::RenamePrefix(Box::new(rename)), NO_TIME);
    replaced.into_iter().for_each(|inode| files.delete_if_unused(inode));
    Ok(())
}
