//! Answers `statx` and `realpath` from the simulated disk. That makes `Path::exists` work, and it is
//! the only way to create the `std::fs::Metadata` that `tokio::fs` returns.

use std::cell::Cell;
use std::ffi::{OsString, c_int};
use std::fs::Metadata;
use std::path::Path;

use filesystem::{FileType, InodeNumber, PAGE_BYTES, SECTOR_BYTES};

use super::caller::caller;
use crate::machine::disk::{Disk, LastLink};

thread_local! {
    /// The result of the next call.
    static PREPARED: Cell<Option<libc::statx>> = const { Cell::new(None) };
}

pub(crate) fn metadata_of(disk: &Disk, inode: InodeNumber) -> Metadata {
    PREPARED.set(Some(statx_of(disk, inode)));
    let metadata = std::fs::metadata("/");
    assert!(PREPARED.take().is_none(), "the standard library does not call `statx`");
    metadata.expect("the prepared call succeeds")
}

/// `None` leaves it to the real disk: the path is absolute, and not in a simulated directory.
pub(super) fn simulated_statx(
    at: c_int,
    path: &Path,
    flags: c_int,
) -> Option<std::io::Result<libc::statx>> {
    PREPARED.take().map(Ok).or_else(|| {
        let machine = caller().filter(|_| at == libc::AT_FDCWD)?;
        let disk = machine.mounted_disk()?;
        let last = LastLink::keep_if(flags & libc::AT_SYMLINK_NOFOLLOW != 0);
        let is_simulated = path.is_relative() || disk.resolve(path, last, false).is_ok();
        is_simulated.then(|| Ok(statx_of(disk, disk.find(path, last)?)))
    })
}

pub(super) fn simulated_realpath(path: &Path) -> Option<std::io::Result<OsString>> {
    let machine = caller()?;
    let disk = machine.mounted_disk()?;
    let is_simulated = path.is_relative() || disk.resolve(path, LastLink::Follow, false).is_ok();
    is_simulated.then(|| Ok(disk.canonicalize(path)?.into()))
}

fn statx_of(disk: &Disk, number: InodeNumber) -> libc::statx {
    let files = disk.files();
    let inode = &files.tree()[number];
    let format = match inode.file_type() {
        FileType::Directory => libc::S_IFDIR,
        FileType::Symlink => libc::S_IFLNK,
        _ => libc::S_IFREG,
    };
    // SAFETY: the struct has only integers.
    let mut statx: libc::statx = unsafe { std::mem::zeroed() };
    statx.stx_mask = libc::STATX_BASIC_STATS | libc::STATX_BTIME;
    statx.stx_ino = number;
    statx.stx_mode = (format | inode.attributes.permissions) as u16;
    statx.stx_nlink = files.tree().link_count(number);
    statx.stx_uid = inode.attributes.uid;
    statx.stx_gid = inode.attributes.gid;
    statx.stx_size = inode.size();
    statx.stx_blksize = PAGE_BYTES as u32;
    statx.stx_blocks = inode.allocated_bytes() / SECTOR_BYTES;
    for (field, time) in [
        (&mut statx.stx_atime, inode.attributes.accessed),
        (&mut statx.stx_mtime, inode.attributes.modified),
        (&mut statx.stx_ctime, inode.changed),
        (&mut statx.stx_btime, inode.born),
    ] {
        field.tv_sec = time.seconds;
        field.tv_nsec = time.nanos;
    }
    statx
}
