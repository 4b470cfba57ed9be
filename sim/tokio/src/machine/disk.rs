//! The file system of a host, and the resolution of paths in it.

use std::ffi::OsStr;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::MutexGuard;

use filesystem::device::{Device, SharedFileSystem};
pub(crate) use filesystem::resolution::LastLink;
use filesystem::resolution::{Last, NAME_BYTES_MAX, Namespace, Parent, Walk};
use filesystem::{
    CrashModel, Dentry, FileSystem, FileType, Inode, InodeNumber, ROOT, Timestamp, Tree,
};
use host::Host;
use rustix::io::Errno;
use seed::std_clocks::{StdClock, StdClocks};

pub(crate) const WORKING_DIRECTORY: &str = "/data";
/// The directories of a new disk.
const DIRECTORIES: [&str; 5] = [WORKING_DIRECTORY, "/home", "/tmp", "/var/lib", "/var/log"];

/// Where a path leads.
#[derive(Clone)]
pub(crate) struct Place {
    /// `None` for the root and after `..`. From [`Disk::entry`], also after `.`.
    pub dentry: Option<Dentry>,
    /// `None` if only the last component is missing.
    pub inode: Option<InodeNumber>,
}

pub(crate) struct Disk {
    pub device: Box<dyn Device>,
    files: SharedFileSystem,
    clocks: StdClocks,
}

impl Disk {
    /// Mounts the host's disk, and formats it if it is new.
    pub fn mount(host: &Host, model: CrashModel) -> Disk {
        let device: Box<dyn Device> = host.service().expect("a simulated host has a disk");
        let clocks = StdClocks::of_host(host.name());
        let now = || file_time(clocks);
        let files = device.mount().unwrap_or_else(|| {
            let mut tree = Tree::new(now());
            for path in DIRECTORIES {
                tree.install(Path::new(path), Inode::new(FileType::Directory, 0o755, now()));
            }
            device.format(tree, model)
        });
        Disk { device, files, clocks }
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
        let now = file_time(self.clocks);
        let mut files = self.files();
        let first = files.next_operation();
        let result = change(&mut files, now);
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

    /// Resolves all but the last component, and leaves the rest to `finish`.
    fn walk<T>(
        &self,
        path: &Path,
        finish: impl FnOnce(Walk<'_, Names<'_>>, Parent<Place>) -> Result<T, Errno>,
    ) -> io::Result<T> {
        let files = self.files();
        let names = Names(files.tree());
        let start = Place { dentry: None, inode: names.0.find(Path::new(WORKING_DIRECTORY)) };
        let mut walk = Walk::new(&names);
        let parent = walk.find_parent(start, path)?;
        Ok(finish(walk, parent)?)
    }

    /// `may_create` is `O_CREAT`.
    pub fn resolve(&self, path: &Path, last: LastLink, may_create: bool) -> io::Result<Place> {
        self.walk(path, |mut walk, parent| Ok(walk.finish(parent, last, may_create)?.1))
    }

    /// The entry to remove or rename. Not even a trailing slash follows a link there.
    pub fn entry(&self, path: &Path) -> io::Result<Place> {
        let (mut place, parent) =
            self.walk(path, |walk, parent| Ok((walk.lookup(&parent)?, parent)))?;
        place.dentry.take_if(|_| parent.last == Last::Dot);
        if parent.has_trailing_slash
            && place.inode.is_some_and(|it| self.file_type(it) != FileType::Directory)
        {
            return Err(Errno::NOTDIR.into());
        }
        Ok(place)
    }

    /// The entry for a new directory or link, which must not exist.
    pub fn new_entry(&self, path: &Path, is_directory: bool) -> io::Result<Dentry> {
        self.walk(path, |walk, parent| match walk.lookup(&parent)? {
            Place { inode: None, .. } if parent.has_trailing_slash && !is_directory => {
                Err(Errno::NOENT)
            }
            Place { inode: None, dentry: Some(dentry) } => Ok(dentry),
            _ => Err(Errno::EXIST),
        })
    }

    /// The inode at `path`, which must exist.
    pub fn find(&self, path: &Path, last: LastLink) -> io::Result<InodeNumber> {
        Ok(self.resolve(path, last, false)?.inode.ok_or(Errno::NOENT)?)
    }

    pub fn canonicalize(&self, path: &Path) -> io::Result<PathBuf> {
        let place = self.resolve(path, LastLink::Follow, false)?;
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
fn file_time(clocks: StdClocks) -> Timestamp {
    clocks.read(StdClock::Realtime).unwrap_or_default().into()
}

struct Names<'a>(&'a Tree);

impl Namespace for Names<'_> {
    type Place = Place;
    type Error = Errno;

    fn root(&self) -> Place {
        Place { dentry: None, inode: Some(ROOT) }
    }

    fn child(&self, directory: &Place, name: &OsStr) -> Result<Place, Errno> {
        if name.len() > NAME_BYTES_MAX {
            return Err(Errno::NAMETOOLONG);
        }
        let dentry = Dentry::new(directory.inode.ok_or(Errno::NOENT)?, name);
        Ok(Place { inode: self.0.lookup(&dentry), dentry: Some(dentry) })
    }

    fn parent(&self, directory: &Place) -> Place {
        let parent = |inode| self.0[inode].links().first().map_or(ROOT, |it| it.directory);
        Place { dentry: None, inode: directory.inode.map(parent) }
    }

    fn is_directory(&self, place: &Place) -> Option<bool> {
        Some(self.0[place.inode?].is_directory())
    }

    fn link_target(&self, place: &Place) -> Option<PathBuf> {
        self.0[place.inode?].link_target().map(PathBuf::from)
    }
}
