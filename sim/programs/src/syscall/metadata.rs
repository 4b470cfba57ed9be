//! Syscalls that read and change the metadata of files and file systems. Permissions are stored,
//! and only the execute bits are enforced.

use super::argument::{Out, PathPtr};
use crate::abi::structs::{self, FromUser, timespec};
use crate::abi::time::TimeValue;
use crate::abi::{AccessMode, AtFlags, Errno, Fd, Mode, PAGE_BYTES, Ptr, SysResult};
use crate::context::Context;
use crate::vfs::Metadata;
use crate::vfs::path::{self, Entry, LastComponent};

fn resolve(ctx: &Context, dirfd: Fd, pathname: &str, flags: AtFlags) -> SysResult<String> {
    path::resolve(
        ctx,
        dirfd,
        pathname,
        LastComponent::keep_if(flags.contains(AtFlags::AT_SYMLINK_NOFOLLOW)),
    )
}

async fn metadata_at(
    ctx: &Context,
    dirfd: Fd,
    pathname: PathPtr,
    flags: AtFlags,
) -> SysResult<Metadata> {
    let allows_empty = flags.contains(AtFlags::AT_EMPTY_PATH);
    let mut pathname =
        if pathname.0 == 0 && allows_empty { String::new() } else { pathname.read(ctx)? };
    if pathname.is_empty() && allows_empty {
        if dirfd != Fd::AT_FDCWD {
            return Metadata::of_file(ctx, &*ctx.file(dirfd)?).await;
        }
        pathname.push('.');
    }
    let path = resolve(ctx, dirfd, &pathname, flags)?;
    match path::lookup(ctx, &path) {
        Entry::Anonymous(file, _) if !flags.contains(AtFlags::AT_SYMLINK_NOFOLLOW) => {
            Metadata::of_file(ctx, &file).await
        }
        _ => Metadata::of_path(ctx, &path).await,
    }
}

pub async fn stat(ctx: &Context, pathname: PathPtr, statbuf: Out<structs::stat>) -> SysResult {
    newfstatat(ctx, Fd::AT_FDCWD, pathname, statbuf, AtFlags::empty()).await
}

pub async fn lstat(ctx: &Context, pathname: PathPtr, statbuf: Out<structs::stat>) -> SysResult {
    newfstatat(ctx, Fd::AT_FDCWD, pathname, statbuf, AtFlags::AT_SYMLINK_NOFOLLOW).await
}

pub async fn fstat(ctx: &Context, fd: Fd, statbuf: Out<structs::stat>) -> SysResult {
    ctx.memory().write(statbuf.0, Metadata::of_file(ctx, &*ctx.file(fd)?).await?.to_stat())
}

pub async fn newfstatat(
    ctx: &Context,
    dirfd: Fd,
    pathname: PathPtr,
    statbuf: Out<structs::stat>,
    flags: AtFlags,
) -> SysResult {
    ctx.memory().write(statbuf.0, metadata_at(ctx, dirfd, pathname, flags).await?.to_stat())
}

pub async fn statx(
    ctx: &Context,
    dirfd: Fd,
    pathname: PathPtr,
    flags: AtFlags,
    _mask: u32,
    statxbuf: Out<structs::statx>,
) -> SysResult {
    ctx.memory().write(statxbuf.0, metadata_at(ctx, dirfd, pathname, flags).await?.to_statx())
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
    let path = resolve(ctx, dirfd, &pathname.read(ctx)?, flags)?;
    let metadata = Metadata::without_size(&path::lookup(ctx, &path))
        .ok_or_else(|| path::not_found(ctx, &path))?;
    if mode.contains(AccessMode::X_OK) && metadata.mode & 0o111 == 0 {
        Err(Errno::EACCES)
    } else {
        Ok(())
    }
}

pub async fn chmod(ctx: &Context, pathname: PathPtr, mode: Mode) -> SysResult {
    fchmodat(ctx, Fd::AT_FDCWD, pathname, mode).await
}

pub async fn fchmodat(ctx: &Context, dirfd: Fd, pathname: PathPtr, mode: Mode) -> SysResult {
    let inode =
        path::lookup_writable(ctx, &resolve(ctx, dirfd, &pathname.read(ctx)?, AtFlags::empty())?)?;
    ctx.machine.vfs.disk.set_permissions(&inode, mode.permissions()).await
}

pub async fn fchmod(ctx: &Context, fd: Fd, mode: Mode) -> SysResult {
    match ctx.file(fd)?.inode() {
        Some(inode) => ctx.machine.vfs.disk.set_permissions(inode, mode.permissions()).await,
        None => Ok(()),
    }
}

/// Only checks that the file exists.
pub fn chown(ctx: &Context, pathname: PathPtr, _owner: i32, _group: i32) -> SysResult {
    faccessat2(ctx, Fd::AT_FDCWD, pathname, AccessMode::empty(), AtFlags::AT_SYMLINK_NOFOLLOW)
}

/// Sets the modification time. Access times are not stored.
pub fn utimensat(
    ctx: &Context,
    dirfd: Fd,
    pathname: PathPtr,
    times: Ptr<[timespec; 2]>,
    flags: AtFlags,
) -> SysResult {
    let inode = if pathname.0 == 0 {
        ctx.file(dirfd)?.inode().cloned()
    } else {
        Some(path::lookup_writable(ctx, &resolve(ctx, dirfd, &pathname.read(ctx)?, flags)?)?)
    };
    let modified = match ctx.memory().read_if_not_null(times)? {
        None | Some([_, timespec { tv_nsec: libc::UTIME_NOW, .. }]) => {
            ctx.machine.clocks.realtime()
        }
        Some([_, timespec { tv_nsec: libc::UTIME_OMIT, .. }]) => return Ok(()),
        Some([_, time]) => timespec { tv_sec: time.tv_sec.max(0), ..time }.to_duration()?,
    };
    inode.inspect(|inode| inode.modified.set(modified));
    Ok(())
}

pub fn umask(ctx: &Context, mask: Mode) -> SysResult<u32> {
    Ok(ctx.process().umask.replace(mask.0 & 0o777))
}

pub async fn statfs(ctx: &Context, path: PathPtr, buf: Out<structs::statfs>) -> SysResult {
    access(ctx, path, AccessMode::empty())?;
    write_statfs(ctx, buf).await
}

pub async fn fstatfs(ctx: &Context, fd: Fd, buf: Out<structs::statfs>) -> SysResult {
    ctx.file(fd)?;
    write_statfs(ctx, buf).await
}

/// Every file appears to be on a half-full ext4.
async fn write_statfs(ctx: &Context, buf: Out<structs::statfs>) -> SysResult {
    let free_blocks = (ctx.machine.vfs.disk.free_bytes().await? / PAGE_BYTES) as i64;
    let statistics = structs::statfs {
        f_type: libc::EXT4_SUPER_MAGIC,
        f_bsize: PAGE_BYTES as i64,
        f_frsize: PAGE_BYTES as i64,
        f_blocks: 2 * free_blocks,
        f_bfree: free_blocks,
        f_bavail: free_blocks,
        f_files: 1 << 20,
        f_ffree: 1 << 20,
        f_namelen: 255,
        ..structs::statfs::all_zero()
    };
    ctx.memory().write(buf.0, statistics)
}
