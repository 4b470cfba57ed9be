//! The functions that take the path of a file.

use std::fs::{Metadata, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use filesystem::{FileType, Inode, RenameMode};
use rustix::fs::OFlags;
use rustix::io::Errno;

use super::description::{Description, change_mode};
use super::job::{self, at_path};
use crate::libc_hooks::metadata::metadata_of;
use crate::machine::disk::LastLink::{Follow, Keep};

const REPLACE: OFlags = OFlags::WRONLY.union(OFlags::CREATE).union(OFlags::TRUNC);

pub async fn read(path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
    let path = path.as_ref().to_owned();
    job::run(|machine| async move {
        Ok(Description::open(machine, &path, OFlags::RDONLY, 0)?.read(u64::MAX).await?.into())
    })
    .await
}

pub async fn read_to_string(path: impl AsRef<Path>) -> io::Result<String> {
    io::read_to_string(&read(path).await?[..])
}

pub async fn write(path: impl AsRef<Path>, contents: impl AsRef<[u8]>) -> io::Result<()> {
    let path = path.as_ref().to_owned();
    let contents = Bytes::copy_from_slice(contents.as_ref());
    job::run(|machine| async move {
        let file = Description::open(machine, &path, REPLACE, 0o666)?;
        // A crash or a reader can find the file empty between the two syscalls.
        _ = file.machine.handoff().await;
        file.write_all(contents).await
    })
    .await
}

pub async fn copy(from: impl AsRef<Path>, to: impl AsRef<Path>) -> io::Result<u64> {
    let from = from.as_ref().to_owned();
    let to = to.as_ref().to_owned();
    job::run(|machine| async move {
        let source = Description::open(machine.clone(), &from, OFlags::RDONLY, 0)?;
        let metadata = metadata_of(source.disk(), source.inode);
        if !metadata.is_file() {
            return Err(Errno::INVAL.into());
        }
        let target = Description::open(machine, &to, REPLACE, 0o666)?;
        change_mode(target.disk(), target.inode, metadata.permissions().mode())?;
        let contents = source.read(u64::MAX).await?;
        target.write_all(contents.clone()).await?;
        Ok(contents.len() as u64)
    })
    .await
}

pub async fn metadata(path: impl AsRef<Path>) -> io::Result<Metadata> {
    at_path(path, |disk, path| Ok(metadata_of(disk, disk.find(path, Follow)?))).await
}

pub async fn symlink_metadata(path: impl AsRef<Path>) -> io::Result<Metadata> {
    at_path(path, |disk, path| Ok(metadata_of(disk, disk.find(path, Keep)?))).await
}

pub async fn try_exists(path: impl AsRef<Path>) -> io::Result<bool> {
    match metadata(path).await {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
        result => result.map(|_| true),
    }
}

pub async fn set_permissions(path: impl AsRef<Path>, permissions: Permissions) -> io::Result<()> {
    at_path(path, move |disk, path| change_mode(disk, disk.find(path, Follow)?, permissions.mode()))
        .await
}

pub async fn canonicalize(path: impl AsRef<Path>) -> io::Result<PathBuf> {
    at_path(path, |disk, path| disk.canonicalize(path)).await
}

pub async fn remove_file(path: impl AsRef<Path>) -> io::Result<()> {
    at_path(path, |disk, path| {
        let place = disk.entry(path)?;
        let file_type = disk.file_type(place.inode.ok_or(Errno::NOENT)?);
        let dentry = place.dentry.filter(|_| file_type != FileType::Directory);
        disk.change(|files, now| files.remove(&dentry.ok_or(Errno::ISDIR)?, now))
    })
    .await
}

pub async fn rename(from: impl AsRef<Path>, to: impl AsRef<Path>) -> io::Result<()> {
    let to = to.as_ref().to_owned();
    at_path(from, move |disk, from| {
        let source = disk.entry(from)?;
        let is_file = source.inode.is_some_and(|it| disk.file_type(it) != FileType::Directory);
        let target = disk.entry(&to)?.dentry;
        let needs_directory = to.as_os_str().as_encoded_bytes().ends_with(b"/");
        let (from, to) = source.dentry.zip(target).ok_or(Errno::BUSY)?;
        if is_file && needs_directory {
            return Err(Errno::NOTDIR.into());
        }
        disk.change(|files, now| files.rename(&from, &to, RenameMode::Replace, now))?;
        disk.device.on_rename();
        Ok(())
    })
    .await
}

pub async fn hard_link(original: impl AsRef<Path>, link: impl AsRef<Path>) -> io::Result<()> {
    let link = link.as_ref().to_owned();
    at_path(original, move |disk, original| {
        let inode = disk.find(original, Keep)?;
        let dentry = disk.new_entry(&link, false)?;
        disk.change(|files, now| files.link(inode, &dentry, now))
    })
    .await
}

pub async fn symlink(original: impl AsRef<Path>, link: impl AsRef<Path>) -> io::Result<()> {
    let original = original.as_ref().to_owned();
    at_path(link, move |disk, link| {
        let dentry = disk.new_entry(link, false)?;
        disk.change(|files, now| {
            files.create(&dentry, Inode::symlink(original, now), now).map(drop)
        })
    })
    .await
}

pub async fn read_link(path: impl AsRef<Path>) -> io::Result<PathBuf> {
    at_path(path, |disk, path| {
        let inode = disk.find(path, Keep)?;
        Ok(disk.files().tree()[inode].link_target().ok_or(Errno::INVAL)?.into())
    })
    .await
}
