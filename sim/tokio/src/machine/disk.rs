//! The file system of a host, and the resolution of paths in it. Source: path_resolution(7).

use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::sync::MutexGuard;
use std::time::UNIX_EPOCH;

use filesystem::device::{Device, SharedFileSystem};
use filesystem::{
    CrashModel, Dentry, FileSystem, FileType, Inode, InodeNumber, ROOT, Timestamp, Tree,
};
use host::Host;
use rustix::io::Errno;

pub(crate) const WORKING_DIRECTORY: &str = "/data";
/// The directories of a new disk.
const DIRECTORIES: [&str; 5] = [WORKING_DIRECTORY, "/home", "/tmp", "/var/lib", "/var/log"];
const SYMLINKS_MAX: u32 = 40;
const NAME_BYTES_MAX: usize = 255;

/// Whether a symbolic link at the end of a path is followed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum LastLink {
    Follow,
    Keep,
}

/// Where a path leads.
pub(crate) struct Place {
    /// `None` if the path ends in `.` or `..`, or is the root.
    pub dentry: Option<Dentry>,
    /// `None` if only the last component is missing.
    pub inode: Option<InodeNumber>,
}

pub(crate) struct Disk {
    pub device: Box<dyn Device>,
    files: SharedFileSystem,
}

impl Disk {
    /// Mounts the host's disk, and formats it if it is new.
    pub fn mount(host: &Host, model: CrashModel) -> Disk {
        let device: Box<dyn Device> = host.service().expect("a simulated host has a disk");
        let files = device.mount().unwrap_or_else(|| {
            let mut tree = Tree::new(now());
            for path in DIRECTORIES {
                tree.install(Path::new(path), Inode::new(FileType::Directory, 0o755, now()));
            }
            device.format(tree, model)
        });
        Disk { device, files }
    }

    /// Borrows the file system. Changes that a power loss can undo go through [`Disk::change`].
    pub fn files(&self) -> MutexGuard<'_, FileSystem> {
        self.files.borrow()
    }

    /// Changes the file system, and lets the device schedule a journal commit.
    pub fn change<T>(
        &self,
        change: impl FnOnce(&mut FileSystem, Timestamp) -> Result<T, Errno>,
    ) -> io::Result<T> {
        let mut files = self.files();
        let first = files.next_operation();
        let result = change(&mut files, now());
        let needs_commit = files.next_operation() > first
            && files.persistence().is_some_and(|pending| pending.has_pending_metadata());
        drop(files);
        if needs_commit {
            self.device.on_metadata_change(&self.files);
        }
        if matches!(result, Err(Errno::NOSPC)) {
            self.device.on_out_of_space();
        }
        Ok(result?)
    }

    pub fn resolve(&self, path: &Path, last: LastLink) -> io::Result<Place> {
        let files = self.files();
        let start = files.tree().find(Path::new(WORKING_DIRECTORY));
        Ok(walk(files.tree(), start, path.as_os_str(), last, &mut { SYMLINKS_MAX })?)
    }

    /// The inode at `path`, which must exist.
    pub fn find(&self, path: &Path, last: LastLink) -> io::Result<InodeNumber> {
        Ok(self.resolve(path, last)?.inode.ok_or(Errno::NOENT)?)
    }

    pub fn canonicalize(&self, path: &Path) -> io::Result<PathBuf> {
        let place = self.resolve(path, LastLink::Follow)?;
        let inode = place.inode.ok_or(Errno::NOENT)?;
        let path_of = |inode| self.files().tree().path_of(inode).ok_or(Errno::NOENT);
        Ok(match place.dentry {
            Some(dentry) => path_of(dentry.directory)?.join(dentry.name),
            None => path_of(inode)?,
        })
    }

    pub fn file_type(&self, inode: InodeNumber) -> FileType {
        self.files().tree()[inode].file_type()
    }
}

/// File times come from the clock of `SystemTime`, with which a program compares them.
fn now() -> Timestamp {
    UNIX_EPOCH.elapsed().unwrap_or_default().into()
}

fn walk(
    tree: &Tree,
    start: Option<InodeNumber>,
    path: &OsStr,
    last: LastLink,
    links_left: &mut u32,
) -> Result<Place, Errno> {
    let path = path.as_bytes();
    let start = if *path.first().ok_or(Errno::NOENT)? == b'/' { Some(ROOT) } else { start };
    let mut place = Place { dentry: None, inode: start };
    let mut names = path.split(|byte| *byte == b'/').filter(|name| !name.is_empty()).peekable();
    while let Some(name) = names.next() {
        let directory = place.inode.ok_or(Errno::NOENT)?;
        if !tree[directory].is_directory() {
            return Err(Errno::NOTDIR);
        }
        place = match name {
            b"." => Place { dentry: None, inode: Some(directory) },
            b".." => {
                let parent = tree[directory].links().first().map_or(ROOT, |it| it.directory);
                Place { dentry: None, inode: Some(parent) }
            }
            _ if name.len() > NAME_BYTES_MAX => return Err(Errno::NAMETOOLONG),
            _ => {
                let dentry = Dentry::new(directory, OsStr::from_bytes(name));
                Place { inode: tree.lookup(&dentry), dentry: Some(dentry) }
            }
        };
        let follows = last == LastLink::Follow || names.peek().is_some();
        if follows && let Some(target) = place.inode.and_then(|inode| tree[inode].link_target()) {
            *links_left = links_left.checked_sub(1).ok_or(Errno::LOOP)?;
            place = walk(tree, Some(directory), target, LastLink::Follow, links_left)?;
        }
    }
    if path.ends_with(b"/") && place.inode.is_some_and(|inode| !tree[inode].is_directory()) {
        return Err(Errno::NOTDIR);
    }
    Ok(place)
}
