//! Open directories, and their listing for `getdents64`.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

use super::path::{self, Entry};
use super::{Inode, Metadata, Vfs};
use crate::abi::structs::DirentHeader;
use crate::abi::{Errno, SysResult};
use crate::context::Context;

struct DirectoryEntry {
    name: String,
    inode_number: u64,
    /// A `DT_*`.
    file_type: u8,
}

/// An open directory, or a working directory.
pub struct Directory {
    /// `None` if it is not on the simulated disk.
    pub inode: Option<Rc<Inode>>,
    path_at_open: String,
    /// The entries as they were when the program last read from the beginning.
    listing: RefCell<Vec<DirectoryEntry>>,
}

impl Directory {
    pub fn at(vfs: &Vfs, path: &str) -> Directory {
        Directory {
            inode: vfs.disk.lookup(path),
            path_at_open: path.to_string(),
            listing: RefCell::default(),
        }
    }

    /// The current path, which a rename may have changed.
    pub fn path(&self) -> String {
        self.inode.as_ref().map_or_else(|| self.path_at_open.clone(), |inode| inode.path())
    }

    /// Encodes the entries from index `start` on, in at most `limit` bytes. Also returns the index
    /// at which to continue.
    pub fn read(&self, ctx: &Context, start: u64, limit: usize) -> SysResult<(Vec<u8>, u64)> {
        if start == 0 || self.listing.borrow().is_empty() {
            self.listing.replace(list(ctx, &self.path()));
        }
        let mut records = Vec::new();
        let mut next = start;
        for entry in self.listing.borrow().iter().skip(start as usize) {
            let len = (size_of::<DirentHeader>() + entry.name.len() + 1).next_multiple_of(8);
            let end = records.len() + len;
            if end > limit {
                return if records.is_empty() { Err(Errno::EINVAL) } else { Ok((records, next)) };
            }
            next += 1;
            let header = DirentHeader {
                d_ino: entry.inode_number,
                d_off: next as i64,
                d_reclen: len as u16,
                d_type: entry.file_type,
            };
            records.extend_from_slice(bytemuck::bytes_of(&header));
            records.extend_from_slice(entry.name.as_bytes());
            records.resize(end, 0);
        }
        Ok((records, next))
    }
}

/// The entries of a directory in alphabetical order, after `.` and `..`.
fn list(ctx: &Context, directory: &str) -> Vec<DirectoryEntry> {
    let vfs = &ctx.machine.vfs;
    let mut names: BTreeSet<String> = vfs.disk.list(directory).into_iter().collect();
    match path::lookup(ctx, directory) {
        Entry::GeneratedDirectory(generated) => names.extend(generated),
        _ => {
            let is_visible =
                |name: &String| vfs.real.lookup(&path::join(directory, name)).is_some();
            names.extend(vfs.real.list(directory).into_iter().filter(is_visible));
        }
    }
    let dots = [(".", directory), ("..", path::parent_of(directory))]
        .map(|(name, path)| (name.into(), path.into()));
    let children = names.into_iter().map(|name| (name.clone(), path::join(directory, &name)));
    let entry = |(name, path): (String, String)| {
        let metadata = Metadata::without_size(&path::lookup(ctx, &path))?;
        // Source: `IFTODT` in dirent.h.
        Some(DirectoryEntry {
            name,
            inode_number: metadata.inode_number,
            file_type: (metadata.mode >> 12) as u8,
        })
    };
    dots.into_iter().chain(children).filter_map(entry).collect()
}
