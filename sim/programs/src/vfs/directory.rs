//! Open directories, their listing for `getdents64`, and other long-lived references to a path.

use std::cell::{OnceCell, RefCell};
use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};
use std::path::PathBuf;

use filesystem::crash::Read;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::path::{Entry, Place, Purpose};
use super::real::inode_number;
use super::{Handle, Metadata, Node, WriteErrors, overlay, procfs};
use crate::abi::structs::DirentHeader;
use crate::abi::{Errno, InotifyMask, SysResult};
use crate::context::Context;
use crate::variation::DirectoryOrder;

/// A place that a process keeps, such as its working directory. It follows renames.
#[derive(Clone)]
pub struct Location {
    /// `None` if the file is not on a mount.
    pub handle: Option<Handle>,
    /// The path by which the file was opened.
    pub first_path: PathBuf,
}

impl Location {
    pub fn of(place: Place) -> Location {
        match place.entry {
            Entry::Mounted(handle) => Location::of_handle(handle, place.path),
            _ => Location { handle: None, first_path: place.path },
        }
    }

    pub fn of_handle(handle: Handle, path: PathBuf) -> Location {
        handle.node.mount.on_open(handle.node.number);
        Location { handle: Some(handle), first_path: path }
    }

    /// The current path, unless the file has been removed.
    pub fn path(&self) -> Option<PathBuf> {
        self.handle.as_ref().map_or_else(|| Some(self.first_path.clone()), Handle::path)
    }

    /// The text of a link in `/proc` that leads here.
    pub fn link_text(&self) -> PathBuf {
        self.path().unwrap_or_else(|| {
            let mut text = self.first_path.clone();
            text.as_mut_os_string().push(" (deleted)");
            text
        })
    }

    /// Reports an event on the open file.
    pub fn notify(&self, event: InotifyMask) {
        self.handle.iter().for_each(|handle| handle.notify(event));
    }

    pub fn place(&self, ctx: &Context) -> Place {
        let Some(handle) = &self.handle else { return Place::at(ctx, &self.first_path) };
        let path = handle.path().unwrap_or_else(|| self.first_path.clone());
        Place { path, entry: Entry::Mounted(handle.clone()) }
    }
}

struct DirectoryEntry {
    name: OsString,
    inode_number: u64,
    /// A `DT_*`.
    file_type: u8,
}

/// An open directory.
pub struct Directory {
    pub location: Location,
    /// The entries as they were when the program last read from the beginning.
    listing: RefCell<Vec<DirectoryEntry>>,
    errors: OnceCell<WriteErrors>,
}

impl Drop for Directory {
    fn drop(&mut self) {
        self.location.notify(InotifyMask::IN_CLOSE_NOWRITE);
    }
}

impl Directory {
    pub fn open(place: Place) -> Directory {
        let errors =
            place.entry.node().map(WriteErrors::new).map_or_else(OnceCell::new, OnceCell::from);
        let directory =
            Directory { location: Location::of(place), listing: RefCell::default(), errors };
        directory.location.notify(InotifyMask::IN_OPEN);
        directory
    }

    /// `node` is the directory's inode. One of the real machine gets it when it is copied up.
    pub fn errors(&self, node: &Node) -> &WriteErrors {
        self.errors.get_or_init(|| WriteErrors::new(node))
    }

    /// Encodes the entries from index `start` on, in at most `limit` bytes. Also returns the index
    /// at which to continue.
    pub fn read(&self, ctx: &Context, start: u64, limit: usize) -> SysResult<(Vec<u8>, u64)> {
        self.location.path().ok_or(Errno::ENOENT)?;
        self.location.notify(InotifyMask::IN_ACCESS);
        if start == 0 || self.listing.borrow().is_empty() {
            self.listing.replace(list(ctx, &self.location.place(ctx)));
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
            records.extend_from_slice(entry.name.as_encoded_bytes());
            records.resize(end, 0);
        }
        Ok((records, next))
    }
}

/// The key by which an entry is sorted in a listing.
fn position(order: DirectoryOrder, name: &OsStr, place: &Place) -> u64 {
    // The model numbers files in the order of their creation. That of real files is unknown.
    let creation = || {
        place
            .entry
            .node()
            .map_or_else(|| inode_number(&place.path.to_string_lossy()), |node| node.number)
    };
    match order {
        DirectoryOrder::Hashed(seed) => xxh3_64_with_seed(name.as_encoded_bytes(), seed),
        _ if name == "." || name == ".." => 0,
        DirectoryOrder::OldestFirst => creation(),
        DirectoryOrder::NewestFirst => !creation(),
    }
}

/// The names to look up for a listing. Some may not exist.
fn names_in(ctx: &Context, directory: &Place) -> BTreeSet<OsString> {
    let real = &ctx.machine.vfs.real;
    let mut names = BTreeSet::<OsString>::new();
    if let Some(node) = directory.entry.node() {
        node.mount.on_read(|| Read::Listing(node.number));
        node.with(|inode| names.extend(inode.entries().map(|(name, _)| name.into())));
    }
    match (&directory.entry, directory.path.to_str()) {
        (Entry::GeneratedDirectory(generated), _) => names.extend(generated.iter().map(Into::into)),
        (entry, path) if let Some(container) = &ctx.machine.vfs.container => {
            names.extend(
                entry
                    .node()
                    .into_iter()
                    .flat_map(|node| node.with(|it| overlay::names(container, it))),
            );
            names.extend(procfs::names_in_image(path.unwrap_or_default()).iter().map(Into::into));
        }
        (_, Some(path)) => names.extend(real.list(path).into_iter().map(Into::into)),
        _ => {}
    }
    names
}

/// The entries of a directory, in the host's order.
fn list(ctx: &Context, directory: &Place) -> Vec<DirectoryEntry> {
    let names = names_in(ctx, directory);
    let dots = [(".".into(), directory.clone()), ("..".into(), directory.parent(ctx))];
    let children = names
        .into_iter()
        .map(|name| (name.clone(), directory.child_for(ctx, &name, Purpose::Listing)));
    let entry = |(name, place): (OsString, Place)| {
        let metadata = Metadata::of(ctx, &place).ok()?;
        // Source: `IFTODT` in dirent.h.
        Some(DirectoryEntry {
            name,
            inode_number: metadata.inode_number,
            file_type: (metadata.mode >> 12) as u8,
        })
    };
    let mut entries: Vec<(OsString, Place)> = dots.into_iter().chain(children).collect();
    if directory.path.starts_with("/proc") {
        entries.sort_by_cached_key(|(name, _)| name.to_str()?.parse::<u32>().ok());
    } else {
        let order = ctx.machine.installation.directory_order;
        entries.sort_by_cached_key(|(name, place)| position(order, name, place));
    }
    entries.into_iter().filter_map(entry).collect()
}
