//! Creates, lists and removes directories.

use std::ffi::OsString;
use std::fs::Metadata;
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::task::{Context, Poll};

use filesystem::{Dentry, FileType, Inode, InodeNumber};
use rustix::io::Errno;

use super::description::UMASK;
use super::job::at_path;
use super::paths::symlink_metadata;
use crate::libc_hooks::metadata::metadata_of;
use crate::machine::Machine;
use crate::machine::disk::Disk;
use crate::machine::disk::LastLink::Follow;

pub async fn create_dir(path: impl AsRef<Path>) -> io::Result<()> {
    DirBuilder::new().create(path).await
}

pub async fn create_dir_all(path: impl AsRef<Path>) -> io::Result<()> {
    DirBuilder::new().recursive(true).create(path).await
}

#[derive(Debug, Default)]
pub struct DirBuilder {
    is_recursive: bool,
    mode: Option<u32>,
}

impl DirBuilder {
    pub fn new() -> DirBuilder {
        DirBuilder::default()
    }

    pub fn recursive(&mut self, is_recursive: bool) -> &mut DirBuilder {
        self.is_recursive = is_recursive;
        self
    }

    pub fn mode(&mut self, mode: u32) -> &mut DirBuilder {
        self.mode = Some(mode);
        self
    }

    pub async fn create(&self, path: impl AsRef<Path>) -> io::Result<()> {
        let create = if self.is_recursive { mkdir_all } else { mkdir };
        let mode = self.mode.unwrap_or(0o777) & !UMASK;
        at_path(path, move |disk, path| create(disk, path, mode)).await
    }
}

fn mkdir(disk: &Disk, path: &Path, mode: u32) -> io::Result<()> {
    let dentry = disk.new_entry(path, true)?;
    let inode = |now| Inode::new(FileType::Directory, mode, now);
    disk.change(|files, now| files.create(&dentry, inode(now), now).map(drop))
}

fn mkdir_all(disk: &Disk, path: &Path, mode: u32) -> io::Result<()> {
    let Some(parent) = path.parent() else { return Ok(()) };
    let mut result = mkdir(disk, path, mode);
    if result.as_ref().is_err_and(|error| error.kind() == ErrorKind::NotFound) {
        mkdir_all(disk, parent, mode)?;
        result = mkdir(disk, path, mode);
    }
    let exists = disk.find(path, Follow).is_ok_and(|it| disk.file_type(it) == FileType::Directory);
    if exists { Ok(()) } else { result }
}

pub async fn remove_dir(path: impl AsRef<Path>) -> io::Result<()> {
    at_path(path, |disk, path| {
        let place = disk.entry(path)?;
        if disk.file_type(place.inode.ok_or(Errno::NOENT)?) != FileType::Directory {
            return Err(Errno::NOTDIR.into());
        }
        disk.change(|files, now| files.remove(&place.dentry.ok_or(Errno::INVAL)?, now))
    })
    .await
}

pub async fn remove_dir_all(path: impl AsRef<Path>) -> io::Result<()> {
    at_path(path, |disk, path| {
        let place = disk.entry(path)?;
        let inode = place.inode.ok_or(Errno::NOENT)?;
        if disk.file_type(inode) == FileType::Regular {
            return Err(Errno::NOTDIR.into());
        }
        remove_tree(disk, &place.dentry.ok_or(Errno::INVAL)?, inode)
    })
    .await
}

fn remove_tree(disk: &Disk, dentry: &Dentry, inode: InodeNumber) -> io::Result<()> {
    for (name, child) in entries_of(disk, inode) {
        remove_tree(disk, &Dentry::new(inode, name), child)?;
    }
    disk.change(|files, now| files.remove(dentry, now))
}

fn entries_of(disk: &Disk, directory: InodeNumber) -> Vec<(OsString, InodeNumber)> {
    disk.files().tree()[directory].entries().map(|(name, inode)| (name.into(), inode)).collect()
}

/// Lists a directory in a random order, because Linux promises none.
pub async fn read_dir(path: impl AsRef<Path>) -> io::Result<ReadDir> {
    let mut entries: Vec<DirEntry> = at_path(path, |disk, path| {
        let directory = disk.find(path, Follow)?;
        if disk.file_type(directory) != FileType::Directory {
            return Err(Errno::NOTDIR.into());
        }
        let entry =
            |(name, inode)| DirEntry { path: path.join(name), listed: metadata_of(disk, inode) };
        Ok(entries_of(disk, directory).into_iter().map(entry).collect())
    })
    .await?;
    let machine = Machine::current();
    entries.sort_by_cached_key(|_| machine.rng.lock().bits());
    Ok(ReadDir(entries))
}

#[derive(Debug)]
pub struct ReadDir(Vec<DirEntry>);

impl ReadDir {
    pub async fn next_entry(&mut self) -> io::Result<Option<DirEntry>> {
        Ok(self.0.pop())
    }

    pub fn poll_next_entry(&mut self, _: &mut Context<'_>) -> Poll<io::Result<Option<DirEntry>>> {
        Poll::Ready(Ok(self.0.pop()))
    }
}

#[derive(Debug)]
pub struct DirEntry {
    path: PathBuf,
    /// The metadata at the time of the listing.
    listed: Metadata,
}

impl DirEntry {
    pub fn path(&self) -> PathBuf {
        self.path.clone()
    }

    pub fn file_name(&self) -> OsString {
        self.path.file_name().expect("an entry has a name").into()
    }

    pub fn ino(&self) -> u64 {
        self.listed.ino()
    }

    pub async fn file_type(&self) -> io::Result<std::fs::FileType> {
        Ok(self.listed.file_type())
    }

    pub async fn metadata(&self) -> io::Result<Metadata> {
        symlink_metadata(&self.path).await
    }
}
