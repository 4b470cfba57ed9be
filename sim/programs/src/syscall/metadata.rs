//! Syscalls that read the metadata of files and file systems.

use super::argument::{Out, PathPtr};
use crate::abi::structs::{self, FromUser};
use crate::abi::{AccessMode, AtFlags, Errno, Fd, PAGE_BYTES, SysResult};
use crate::context::Context;
use crate::vfs::Metadata;
use crate::vfs::path::Place;

/// The number of inodes that `statfs` reports, both in total and free.
const INODE_COUNT: i64 = 1 << 20;
/// The blocks that the file system itself occupies, in addition to the capacity for data.
const METADATA_BLOCKS: i64 = 1;

const STAT_FLAGS: AtFlags = AtFlags::from_bits_retain(
    (libc::AT_SYMLINK_NOFOLLOW
        | libc::AT_NO_AUTOMOUNT
        | libc::AT_EMPTY_PATH
        | libc::AT_STATX_SYNC_TYPE) as u32,
);

pub fn stat(ctx: &Context, pathname: PathPtr, statbuf: Out<structs::stat>) -> SysResult {
    newfstatat(ctx, Fd::AT_FDCWD, pathname, statbuf, AtFlags::empty())
}

pub fn lstat(ctx: &Context, pathname: PathPtr, statbuf: Out<structs::stat>) -> SysResult {
    newfstatat(ctx, Fd::AT_FDCWD, pathname, statbuf, AtFlags::AT_SYMLINK_NOFOLLOW)
}

pub fn fstat(ctx: &Context, fd: Fd, statbuf: Out<structs::stat>) -> SysResult {
    ctx.memory().write(statbuf.0, Metadata::of(ctx, &ctx.file_or_path(fd)?.place(ctx))?.to_stat())
}

pub fn newfstatat(
    ctx: &Context,
    dirfd: Fd,
    pathname: PathPtr,
    statbuf: Out<structs::stat>,
    flags: AtFlags,
) -> SysResult {
    flags.allow_only(STAT_FLAGS)?;
    ctx.memory()
        .write(statbuf.0, Metadata::of(ctx, &pathname.resolve(ctx, dirfd, flags)?)?.to_stat())
}

pub fn statx(
    ctx: &Context,
    dirfd: Fd,
    pathname: PathPtr,
    flags: AtFlags,
    _mask: u32,
    statxbuf: Out<structs::statx>,
) -> SysResult {
    flags.allow_only(STAT_FLAGS)?;
    ctx.memory()
        .write(statxbuf.0, Metadata::of(ctx, &pathname.resolve(ctx, dirfd, flags)?)?.to_statx())
}

pub fn access(ctx: &Context, pathname: PathPtr, mode: AccessMode) -> SysResult {
    faccessat(ctx, Fd::AT_FDCWD, pathname, mode)
}

pub fn faccessat(ctx: &Context, dirfd: Fd, pathname: PathPtr, mode: AccessMode) -> SysResult {
    faccessat2(ctx, dirfd, pathname, mode, AtFlags::empty())
}

pub fn faccessat2(
    ctx: &Context,
    dirfd: Fd,
    pathname: PathPtr,
    mode: AccessMode,
    flags: AtFlags,
) -> SysResult {
    if !AccessMode::all().contains(mode) {
        return Err(Errno::EINVAL);
    }
    // Without `AT_EACCESS`, the real ids apply, also to the directories on the way.
    let own = ctx.credentials().clone();
    if flags.bits() & libc::AT_EACCESS as u32 == 0 {
        ctx.process().credentials.replace(own.of_real_user());
    }
    let result =
        pathname.resolve(ctx, dirfd, flags).and_then(|place| check_access(ctx, &place, mode));
    ctx.process().credentials.replace(own);
    result
}

fn check_access(ctx: &Context, place: &Place, mode: AccessMode) -> SysResult {
    if mode.contains(AccessMode::W_OK) {
        ctx.machine.vfs.check_not_read_only(&place.path)?;
    }
    if place.attributes().is_some() {
        return place.check_access(&ctx.credentials(), mode);
    }
    // Any other file can be read, and written as a copy.
    let is_executable = Metadata::of(ctx, place)?.mode & 0o111 != 0;
    if mode.contains(AccessMode::X_OK) && !is_executable { Err(Errno::EACCES) } else { Ok(()) }
}

pub fn statfs(ctx: &Context, path: PathPtr, buf: Out<structs::statfs>) -> SysResult {
    write_statfs(ctx, &path.resolve(ctx, Fd::AT_FDCWD, AtFlags::empty())?, buf)
}

pub fn fstatfs(ctx: &Context, fd: Fd, buf: Out<structs::statfs>) -> SysResult {
    write_statfs(ctx, &ctx.file_or_path(fd)?.place(ctx), buf)
}

/// A file that is not on a mount appears to be on the disk.
fn write_statfs(ctx: &Context, place: &Place, buf: Out<structs::statfs>) -> SysResult {
    let disk = &ctx.machine.vfs.disk;
    let mount = place.entry.node().map_or(disk, |node| &node.mount);
    if let Some(device) = &mount.device {
        device.on_space_query();
    }
    mount.on_read(|| filesystem::crash::Read::Space);
    let files = mount.files();
    let free_blocks = (files.free_bytes() / PAGE_BYTES) as i64;
    let metadata_blocks = if mount.id == disk.id { METADATA_BLOCKS } else { 0 };
    let statistics = structs::statfs {
        f_type: if mount.id == disk.id { libc::EXT4_SUPER_MAGIC } else { libc::TMPFS_MAGIC },
        f_bsize: PAGE_BYTES as i64,
        f_frsize: PAGE_BYTES as i64,
        f_blocks: (files.capacity_bytes() / PAGE_BYTES) as i64 + metadata_blocks,
        f_bfree: free_blocks,
        f_bavail: free_blocks,
        f_files: INODE_COUNT,
        f_ffree: INODE_COUNT,
        f_namelen: 255,
        ..structs::statfs::all_zero()
    };
    ctx.memory().write(buf.0, statistics)
}
