//! Syscalls that list directories, and that create, rename and remove their entries.

use std::os::unix::ffi::OsStrExt;
use std::rc::Rc;

use filesystem::{FileType, Inode, RenameMode};

use super::argument::{Address, OutBuffer, PathPtr};
use crate::abi::{AtFlags, Errno, Fd, Mode, RenameFlags, SysResult};
use crate::context::Context;
use crate::fd::FileKind;
use crate::process::credentials::Capability;
use crate::vfs::path::{self, Place};
use crate::vfs::{Location, namespace};

pub fn getdents64(ctx: &Context, fd: Fd, dirp: Address, count: u32) -> SysResult<usize> {
    let file = ctx.file(fd)?;
    let FileKind::Directory(directory) = &file.kind else { return Err(Errno::ENOTDIR) };
    let (records, next) = directory.read(ctx, file.offset.get(), count as usize)?;
    ctx.memory().write_bytes(dirp.0, &records)?;
    file.offset.set(next);
    Ok(records.len())
}

fn create(ctx: &Context, dirfd: Fd, pathname: PathPtr, inode: Inode) -> SysResult {
    let parent = namespace::resolve_new(ctx, dirfd, &pathname.read(ctx)?, inode.file_type())?;
    namespace::create(ctx, &parent, inode).map(drop)
}

pub fn mkdir(ctx: &Context, pathname: PathPtr, mode: Mode) -> SysResult {
    mkdirat(ctx, Fd::AT_FDCWD, pathname, mode)
}

pub fn mkdirat(ctx: &Context, dirfd: Fd, pathname: PathPtr, mode: Mode) -> SysResult {
    let permissions = mode.permissions() & !(libc::S_ISUID | libc::S_ISGID);
    create(ctx, dirfd, pathname, namespace::new_inode(ctx, FileType::Directory, permissions))
}

pub fn mknod(ctx: &Context, pathname: PathPtr, mode: Mode) -> SysResult {
    mknodat(ctx, Fd::AT_FDCWD, pathname, mode)
}

pub fn mknodat(ctx: &Context, dirfd: Fd, pathname: PathPtr, mode: Mode) -> SysResult {
    let file_type = match mode.0 & libc::S_IFMT {
        libc::S_IFREG | 0 => FileType::Regular,
        libc::S_IFIFO => FileType::Fifo,
        libc::S_IFSOCK => FileType::Socket,
        libc::S_IFDIR => return Err(Errno::EPERM),
        libc::S_IFCHR | libc::S_IFBLK => {
            namespace::resolve_new(ctx, dirfd, &pathname.read(ctx)?, FileType::Regular)?;
            return Err(Errno::EPERM);
        }
        _ => return Err(Errno::EINVAL),
    };
    create(ctx, dirfd, pathname, namespace::new_inode(ctx, file_type, mode.permissions()))
}

pub fn symlink(ctx: &Context, target: PathPtr, linkpath: PathPtr) -> SysResult {
    symlinkat(ctx, target, Fd::AT_FDCWD, linkpath)
}

pub fn symlinkat(ctx: &Context, target: PathPtr, newdirfd: Fd, linkpath: PathPtr) -> SysResult {
    let target =
        Some(target.read(ctx)?).filter(|it| !it.as_os_str().is_empty()).ok_or(Errno::ENOENT)?;
    create(ctx, newdirfd, linkpath, Inode::symlink(target, ctx.machine.vfs.disk.now()))
}

pub fn rmdir(ctx: &Context, pathname: PathPtr) -> SysResult {
    unlinkat(ctx, Fd::AT_FDCWD, pathname, AtFlags::AT_REMOVEDIR)
}

pub fn unlink(ctx: &Context, pathname: PathPtr) -> SysResult {
    unlinkat(ctx, Fd::AT_FDCWD, pathname, AtFlags::empty())
}

pub fn unlinkat(ctx: &Context, dirfd: Fd, pathname: PathPtr, flags: AtFlags) -> SysResult {
    flags.allow_only(AtFlags::AT_REMOVEDIR)?;
    namespace::remove(
        ctx,
        &path::resolve_parent(ctx, dirfd, &pathname.read(ctx)?)?,
        !flags.is_empty(),
    )
}

pub fn rename(ctx: &Context, oldpath: PathPtr, newpath: PathPtr) -> SysResult {
    renameat(ctx, Fd::AT_FDCWD, oldpath, Fd::AT_FDCWD, newpath)
}

pub fn renameat(
    ctx: &Context,
    olddirfd: Fd,
    oldpath: PathPtr,
    newdirfd: Fd,
    newpath: PathPtr,
) -> SysResult {
    renameat2(ctx, olddirfd, oldpath, newdirfd, newpath, RenameFlags::empty())
}

pub fn renameat2(
    ctx: &Context,
    olddirfd: Fd,
    oldpath: PathPtr,
    newdirfd: Fd,
    newpath: PathPtr,
    flags: RenameFlags,
) -> SysResult {
    let mode = match flags {
        RenameFlags::RENAME_NOREPLACE => RenameMode::NoReplace,
        RenameFlags::RENAME_EXCHANGE => RenameMode::Exchange,
        RenameFlags::RENAME_WHITEOUT => {
            return Err(ctx.refuse(format_args!("renameat2({flags})"), Errno::EINVAL));
        }
        _ if flags.is_empty() => RenameMode::Replace,
        _ => return Err(Errno::EINVAL),
    };
    let old = path::resolve_parent(ctx, olddirfd, &oldpath.read(ctx)?)?;
    let new = path::resolve_parent(ctx, newdirfd, &newpath.read(ctx)?)?;
    namespace::rename(ctx, &old, &new, mode)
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
    mut flags: AtFlags,
) -> SysResult {
    flags.allow_only(AtFlags::AT_SYMLINK_FOLLOW | AtFlags::AT_EMPTY_PATH)?;
    flags.set(AtFlags::AT_SYMLINK_NOFOLLOW, !flags.contains(AtFlags::AT_SYMLINK_FOLLOW));
    let source = oldpath.resolve(ctx, olddirfd, flags)?;
    let parent = namespace::resolve_new(ctx, newdirfd, &newpath.read(ctx)?, FileType::Regular)?;
    namespace::link(ctx, &source, &parent)
}

pub fn readlink(ctx: &Context, pathname: PathPtr, buf: OutBuffer, bufsiz: i32) -> SysResult<usize> {
    readlinkat(ctx, Fd::AT_FDCWD, pathname, buf, bufsiz)
}

pub fn readlinkat(
    ctx: &Context,
    dirfd: Fd,
    pathname: PathPtr,
    buf: OutBuffer,
    bufsiz: i32,
) -> SysResult<usize> {
    let capacity = usize::try_from(bufsiz).ok().filter(|size| *size > 0).ok_or(Errno::EINVAL)?;
    let place =
        pathname.resolve(ctx, dirfd, AtFlags::AT_SYMLINK_NOFOLLOW | AtFlags::AT_EMPTY_PATH)?;
    let Some(target) = place.entry.link_target() else {
        return Err(if pathname.read(ctx)?.as_os_str().is_empty() {
            Errno::ENOENT
        } else {
            Errno::EINVAL
        });
    };
    let target = target.as_os_str().as_bytes();
    ctx.memory().buffer(buf.0, capacity).scatter(&target[..target.len().min(capacity)])
}

pub fn getcwd(ctx: &Context, buf: OutBuffer, size: usize) -> SysResult<usize> {
    let path = ctx.process().working_directory.borrow().path().ok_or(Errno::ENOENT)?;
    let path = [path.as_os_str().as_bytes(), b"\0"].concat();
    if path.len() > libc::PATH_MAX as usize {
        return Err(Errno::ENAMETOOLONG);
    }
    if size < path.len() {
        return Err(Errno::ERANGE);
    }
    ctx.memory().buffer(buf.0, size).scatter(&path)
}

pub fn chdir(ctx: &Context, path: PathPtr) -> SysResult {
    change_directory(ctx, path::resolve_from_cwd(ctx, &path.read(ctx)?)?)
}

pub fn fchdir(ctx: &Context, fd: Fd) -> SysResult {
    change_directory(ctx, ctx.file_or_path(fd)?.place(ctx))
}

/// Only the root itself is supported. Entrypoints drop privileges with `chroot --userspec=USER /`.
pub fn chroot(ctx: &Context, path: PathPtr) -> SysResult {
    let is_root = path.resolve(ctx, Fd::AT_FDCWD, AtFlags::empty())?.path.parent().is_none();
    if is_root && ctx.credentials().has(Capability::SysChroot) {
        Ok(())
    } else {
        Err(ctx.refuse("chroot", Errno::EPERM))
    }
}

fn change_directory(ctx: &Context, place: Place) -> SysResult {
    place.check_searchable(ctx)?;
    ctx.process().working_directory.replace(Rc::new(Location::of(place)));
    Ok(())
}
