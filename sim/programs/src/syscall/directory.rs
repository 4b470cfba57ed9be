//! Syscalls that list directories, and that create, rename and remove their entries. Entries of the
//! real machine cannot be changed, as on a read-only mount.

use std::rc::Rc;

use super::argument::{Address, OutBuffer, PathPtr};
use crate::abi::{AtFlags, Errno, Fd, Mode, RenameFlags, SysResult};
use crate::context::Context;
use crate::fd::FileKind;
use crate::vfs::path::{self, Entry, LastComponent};
use crate::vfs::{Directory, InodeKind, device_of};

/// Resolves a path that names a symbolic link itself.
fn resolve_entry(ctx: &Context, dirfd: Fd, pathname: PathPtr) -> SysResult<String> {
    path::resolve(ctx, dirfd, &pathname.read(ctx)?, LastComponent::Keep)
}

pub fn getdents64(ctx: &Context, fd: Fd, dirp: Address, count: u32) -> SysResult<usize> {
    let file = ctx.file(fd)?;
    let FileKind::Directory(directory) = &file.kind else { return Err(Errno::ENOTDIR) };
    let (records, next) = directory.read(ctx, file.offset.get(), count as usize)?;
    ctx.memory().write_bytes(dirp.0, &records)?;
    file.offset.set(next);
    Ok(records.len())
}

pub async fn mkdir(ctx: &Context, pathname: PathPtr, mode: Mode) -> SysResult {
    mkdirat(ctx, Fd::AT_FDCWD, pathname, mode).await
}

pub async fn mkdirat(ctx: &Context, dirfd: Fd, pathname: PathPtr, mode: Mode) -> SysResult {
    let path = path::resolve_new(ctx, dirfd, &pathname.read(ctx)?)?;
    let permissions = mode.permissions() & !ctx.process().umask.get();
    ctx.machine.vfs.disk.create(&path, InodeKind::Directory, permissions).await.map(drop)
}

pub async fn rmdir(ctx: &Context, pathname: PathPtr) -> SysResult {
    unlinkat(ctx, Fd::AT_FDCWD, pathname, AtFlags::AT_REMOVEDIR).await
}

pub async fn unlink(ctx: &Context, pathname: PathPtr) -> SysResult {
    unlinkat(ctx, Fd::AT_FDCWD, pathname, AtFlags::empty()).await
}

pub async fn unlinkat(ctx: &Context, dirfd: Fd, pathname: PathPtr, flags: AtFlags) -> SysResult {
    let path = resolve_entry(ctx, dirfd, pathname)?;
    let is_directory = path::lookup_writable(ctx, &path)?.kind == InodeKind::Directory;
    match (flags.contains(AtFlags::AT_REMOVEDIR), is_directory) {
        (true, false) => Err(Errno::ENOTDIR),
        (false, true) => Err(Errno::EISDIR),
        _ => ctx.machine.vfs.disk.remove(&path).await,
    }
}

pub async fn rename(ctx: &Context, oldpath: PathPtr, newpath: PathPtr) -> SysResult {
    renameat(ctx, Fd::AT_FDCWD, oldpath, Fd::AT_FDCWD, newpath).await
}

pub async fn renameat(
    ctx: &Context,
    olddirfd: Fd,
    oldpath: PathPtr,
    newdirfd: Fd,
    newpath: PathPtr,
) -> SysResult {
    renameat2(ctx, olddirfd, oldpath, newdirfd, newpath, RenameFlags::empty()).await
}

pub async fn renameat2(
    ctx: &Context,
    olddirfd: Fd,
    oldpath: PathPtr,
    newdirfd: Fd,
    newpath: PathPtr,
    flags: RenameFlags,
) -> SysResult {
    let from = resolve_entry(ctx, olddirfd, oldpath)?;
    let to = resolve_entry(ctx, newdirfd, newpath)?;
    if !RenameFlags::RENAME_NOREPLACE.contains(flags) {
        return Err(ctx.refuse(format_args!("renameat2({flags})"), Errno::EINVAL));
    }
    if flags.contains(RenameFlags::RENAME_NOREPLACE) && path::lookup(ctx, &to).exists() {
        return Err(Errno::EEXIST);
    }
    path::lookup_writable(ctx, &from)?;
    if from == to {
        return Ok(());
    }
    if path::is_at_or_below(&to, &from) {
        return Err(Errno::EINVAL);
    }
    path::check_can_create(ctx, &to)?;
    if device_of(&from) != device_of(&to) {
        return Err(Errno::EXDEV);
    }
    ctx.machine.vfs.disk.rename(&from, &to).await
}

pub fn link(ctx: &Context, oldpath: PathPtr, newpath: PathPtr) -> SysResult {
    linkat(ctx, Fd::AT_FDCWD, oldpath, Fd::AT_FDCWD, newpath, AtFlags::empty())
}

pub fn linkat(
    ctx: &Context,
    olddirfd: Fd,
    oldpath: PathPtr,
    newdirfd: Fd,
    newpath: PathPtr,
    flags: AtFlags,
) -> SysResult {
    let last = LastComponent::keep_if(!flags.contains(AtFlags::AT_SYMLINK_FOLLOW));
    let from = path::resolve(ctx, olddirfd, &oldpath.read(ctx)?, last)?;
    let to = path::resolve_new(ctx, newdirfd, &newpath.read(ctx)?)?;
    match path::lookup(ctx, &from) {
        Entry::Disk(inode) if inode.device() == device_of(&to) => {
            ctx.machine.vfs.disk.link(inode, &to)
        }
        Entry::Missing => Err(Errno::ENOENT),
        _ => Err(Errno::EXDEV),
    }
}

pub async fn symlink(ctx: &Context, target: PathPtr, linkpath: PathPtr) -> SysResult {
    symlinkat(ctx, target, Fd::AT_FDCWD, linkpath).await
}

pub async fn symlinkat(
    ctx: &Context,
    target: PathPtr,
    newdirfd: Fd,
    linkpath: PathPtr,
) -> SysResult {
    let path = path::resolve_new(ctx, newdirfd, &linkpath.read(ctx)?)?;
    ctx.machine.vfs.disk.create(&path, InodeKind::Link(target.read(ctx)?), 0o777).await.map(drop)
}

pub fn readlink(
    ctx: &Context,
    pathname: PathPtr,
    buf: OutBuffer,
    bufsiz: usize,
) -> SysResult<usize> {
    readlinkat(ctx, Fd::AT_FDCWD, pathname, buf, bufsiz)
}

pub fn readlinkat(
    ctx: &Context,
    dirfd: Fd,
    pathname: PathPtr,
    buf: OutBuffer,
    bufsiz: usize,
) -> SysResult<usize> {
    let entry = path::lookup(ctx, &resolve_entry(ctx, dirfd, pathname)?);
    let target = match &entry {
        Entry::Missing => return Err(Errno::ENOENT),
        Entry::Anonymous(_, description) => description,
        entry => entry.link_target().ok_or(Errno::EINVAL)?,
    };
    ctx.memory().buffer(buf.0, bufsiz).scatter(&target.as_bytes()[..target.len().min(bufsiz)])
}

pub fn getcwd(ctx: &Context, buf: OutBuffer, size: usize) -> SysResult<usize> {
    let path = path::directory_path(ctx, Fd::AT_FDCWD)? + "\0";
    if size < path.len() {
        return Err(Errno::ERANGE);
    }
    ctx.memory().buffer(buf.0, size).scatter(path.as_bytes())
}

pub fn chdir(ctx: &Context, path: PathPtr) -> SysResult {
    change_directory(
        ctx,
        &path::resolve(ctx, Fd::AT_FDCWD, &path.read(ctx)?, LastComponent::Follow)?,
    )
}

pub fn fchdir(ctx: &Context, fd: Fd) -> SysResult {
    ctx.file(fd)?;
    change_directory(ctx, &path::directory_path(ctx, fd)?)
}

fn change_directory(ctx: &Context, path: &str) -> SysResult {
    match path::lookup(ctx, path) {
        Entry::Missing => Err(path::not_found(ctx, path)),
        entry if !entry.is_directory() => Err(Errno::ENOTDIR),
        _ => {
            ctx.process().working_directory.replace(Rc::new(Directory::at(&ctx.machine.vfs, path)));
            Ok(())
        }
    }
}
