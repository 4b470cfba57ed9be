//! Syscalls that open, resize and fsync files.
//!
//! Not modelled: sparse files (`SEEK_DATA` finds data at every offset).

use super::argument::PathPtr;
use crate::abi::{Errno, FallocateMode, Fd, MemfdFlags, Mode, OpenFlags, SysResult, Whence};
use crate::context::Context;
use crate::fd::FileKind;
use crate::vfs::path::{self, LastComponent};
use crate::vfs::{self, DiskFile, InodeKind};

pub async fn open(ctx: &Context, pathname: PathPtr, flags: OpenFlags, mode: Mode) -> SysResult<Fd> {
    openat(ctx, Fd::AT_FDCWD, pathname, flags, mode).await
}

pub async fn openat(
    ctx: &Context,
    dirfd: Fd,
    pathname: PathPtr,
    flags: OpenFlags,
    mode: Mode,
) -> SysResult<Fd> {
    vfs::open(ctx, dirfd, &pathname.read(ctx)?, flags, mode).await
}

pub async fn creat(ctx: &Context, pathname: PathPtr, mode: Mode) -> SysResult<Fd> {
    open(ctx, pathname, OpenFlags::O_CREAT | OpenFlags::O_WRONLY | OpenFlags::O_TRUNC, mode).await
}

pub async fn mknod(ctx: &Context, pathname: PathPtr, mode: Mode) -> SysResult {
    mknodat(ctx, Fd::AT_FDCWD, pathname, mode).await
}

pub async fn mknodat(ctx: &Context, dirfd: Fd, pathname: PathPtr, mode: Mode) -> SysResult {
    let kind = match mode.0 & libc::S_IFMT {
        libc::S_IFIFO => InodeKind::Fifo,
        libc::S_IFREG | 0 => InodeKind::File,
        _ => return Err(Errno::EPERM),
    };
    let path = path::resolve_new(ctx, dirfd, &pathname.read(ctx)?)?;
    let permissions = mode.permissions() & !ctx.process().umask.get();
    ctx.machine.vfs.disk.create(&path, kind, permissions).await.map(drop)
}

/// The file is created in `/dev/shm` and unlinked.
pub async fn memfd_create(ctx: &Context, _name: PathPtr, flags: MemfdFlags) -> SysResult<Fd> {
    let vfs = &ctx.machine.vfs;
    let path = format!("/dev/shm/memfd:{}", ctx.machine.allocate_id());
    let file = DiskFile::open(vfs, vfs.disk.create(&path, InodeKind::File, 0o600).await?).await?;
    vfs.disk.remove(&path).await?;
    let mut open_flags = OpenFlags::O_RDWR;
    open_flags.set(OpenFlags::O_CLOEXEC, flags.contains(MemfdFlags::MFD_CLOEXEC));
    ctx.process().open(FileKind::Disk(file), open_flags)
}

pub async fn lseek(ctx: &Context, fd: Fd, offset: i64, whence: Whence) -> SysResult<u64> {
    let file = ctx.file(fd)?;
    let size = match &file.kind {
        FileKind::Disk(file) => file.size().await? as i64,
        FileKind::ReadOnly(file) => file.size() as i64,
        FileKind::Directory(_) => 0,
        FileKind::Device(_) => return Ok(0),
        _ => return Err(Errno::ESPIPE),
    };
    let position = match whence {
        Whence::SEEK_SET => offset,
        Whence::SEEK_CUR => {
            (file.offset.get() as i64).checked_add(offset).ok_or(Errno::EOVERFLOW)?
        }
        Whence::SEEK_END => size.checked_add(offset).ok_or(Errno::EOVERFLOW)?,
        Whence::SEEK_DATA | Whence::SEEK_HOLE if offset >= size => return Err(Errno::ENXIO),
        Whence::SEEK_DATA => offset,
        Whence::SEEK_HOLE => size,
        _ => return Err(Errno::EINVAL),
    };
    file.offset.set(non_negative(position)?);
    Ok(file.offset.get())
}

fn non_negative(value: i64) -> SysResult<u64> {
    u64::try_from(value).map_err(|_| Errno::EINVAL)
}

async fn sync_file(ctx: &Context, fd: Fd, data_only: bool) -> SysResult {
    let vfs = &ctx.machine.vfs;
    match &ctx.file(fd)?.kind {
        FileKind::Disk(file) => {
            vfs.mappings.write_back(file.inode.number).await?;
            vfs.disk.fsync(&file.file, &file.inode, data_only).await
        }
        FileKind::Directory(_) => vfs.disk.fsync_directories().await,
        FileKind::ReadOnly(_) => Ok(()),
        _ => Err(Errno::EINVAL),
    }
}

pub async fn fsync(ctx: &Context, fd: Fd) -> SysResult {
    sync_file(ctx, fd, false).await
}

pub async fn fdatasync(ctx: &Context, fd: Fd) -> SysResult {
    sync_file(ctx, fd, true).await
}

pub async fn sync(ctx: &Context) -> SysResult {
    ctx.machine.vfs.mappings.write_back_all().await?;
    ctx.machine.vfs.disk.sync().await
}

pub async fn syncfs(ctx: &Context, fd: Fd) -> SysResult {
    ctx.file(fd)?;
    sync(ctx).await
}

pub async fn truncate(ctx: &Context, path: PathPtr, length: i64) -> SysResult {
    let length = non_negative(length)?;
    let path = path::resolve(ctx, Fd::AT_FDCWD, &path.read(ctx)?, LastComponent::Follow)?;
    let inode = path::lookup_writable(ctx, &path)?;
    let vfs = &ctx.machine.vfs;
    match inode.kind {
        InodeKind::File => DiskFile::open(vfs, inode).await?.truncate(vfs, length).await,
        InodeKind::Directory => Err(Errno::EISDIR),
        _ => Err(Errno::EINVAL),
    }
}

pub async fn ftruncate(ctx: &Context, fd: Fd, length: i64) -> SysResult {
    let length = non_negative(length)?;
    let file = ctx.file(fd)?;
    match &file.kind {
        FileKind::Disk(disk_file) if file.flags.get().is_writable() => {
            disk_file.truncate(&ctx.machine.vfs, length).await
        }
        _ => Err(Errno::EINVAL),
    }
}

/// Extends the file, without reserving space.
pub async fn fallocate(
    ctx: &Context,
    fd: Fd,
    mode: FallocateMode,
    offset: i64,
    len: i64,
) -> SysResult {
    let file = ctx.file(fd)?;
    let FileKind::Disk(file) = &file.kind else { return Err(Errno::EINVAL) };
    if offset < 0 || len <= 0 {
        return Err(Errno::EINVAL);
    }
    let end = offset.checked_add(len).ok_or(Errno::EFBIG)? as u64;
    if !FallocateMode::FALLOC_FL_KEEP_SIZE.contains(mode) {
        return Err(ctx.refuse(format_args!("fallocate({mode})"), Errno::EOPNOTSUPP));
    }
    if mode.is_empty() && end > file.size().await? {
        file.truncate(&ctx.machine.vfs, end).await?;
    }
    Ok(())
}
