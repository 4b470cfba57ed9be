//! Syscalls that open, resize and sync files.

use filesystem::{FILE_BYTES_MAX, FileType, Inode, SyncScope};

use super::argument::PathPtr;
use crate::abi::{
    AccessMode, AtFlags, Errno, FallocateMode, Fd, MemfdFlags, Mode, OpenFlags, SyncRangeFlags,
    SysResult, Whence,
};
use crate::context::Context;
use crate::fd::FileKind;
use crate::vfs::path::Entry;
use crate::vfs::{self, Handle, RegularFile, WriteErrors, namespace};

/// The longest name of a memfd. `MFD_NAME_MAX_LEN`.
const MEMFD_NAME_BYTES_MAX: usize = 249;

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

pub fn memfd_create(ctx: &Context, name: PathPtr, flags: MemfdFlags) -> SysResult<Fd> {
    if !MemfdFlags::all().contains(flags) {
        return Err(ctx.refuse(format_args!("memfd_create({flags})"), Errno::EINVAL));
    }
    let name = name.read(ctx)?;
    if name.as_os_str().len() > MEMFD_NAME_BYTES_MAX {
        return Err(Errno::EINVAL);
    }
    let mount = &ctx.machine.vfs.memfd_mount;
    let mut inode = Inode::new(FileType::Regular, 0o777, mount.now());
    namespace::set_new_owner(ctx, &mount.root(), &mut inode);
    let number = mount.files().create_unnamed(inode, false);
    if flags.contains(MemfdFlags::MFD_ALLOW_SEALING) {
        ctx.machine.vfs.seals.allow(&mount.node(number));
    }
    let mut open_flags = OpenFlags::O_RDWR;
    open_flags.set(OpenFlags::O_CLOEXEC, flags.contains(MemfdFlags::MFD_CLOEXEC));
    let path = format!("/memfd:{}", name.display()).into();
    let file = RegularFile::open(Handle::new(mount.node(number), None), path, open_flags);
    ctx.process().open(FileKind::Regular(file), open_flags)
}

pub fn lseek(ctx: &Context, fd: Fd, offset: i64, whence: Whence) -> SysResult<u64> {
    let file = ctx.file(fd)?;
    if !(Whence::SEEK_SET..=Whence::SEEK_HOLE).contains(&whence) {
        return Err(Errno::EINVAL);
    }
    let size = match &file.kind {
        _ if let Some(size) = file.size() => size as i64,
        FileKind::Directory(_) => 0,
        FileKind::Device(_) => return Ok(0),
        _ => return Err(Errno::ESPIPE),
    };
    let position = match (whence, &file.kind) {
        (Whence::SEEK_SET, _) => offset,
        (Whence::SEEK_CUR, _) => (file.offset.get() as i64).wrapping_add(offset),
        (Whence::SEEK_END, _) => size.wrapping_add(offset),
        _ if !(0..size).contains(&offset) => return Err(Errno::ENXIO),
        (_, FileKind::Regular(file)) => file.seek_extent(ctx, offset as u64, whence)? as i64,
        (Whence::SEEK_DATA, _) => offset,
        _ => size,
    };
    let position = non_negative(position)?;
    if position > FILE_BYTES_MAX && matches!(file.kind, FileKind::Regular(_)) {
        return Err(Errno::EINVAL);
    }
    file.offset.set(position);
    Ok(position)
}

fn non_negative(value: i64) -> SysResult<u64> {
    u64::try_from(value).map_err(|_| Errno::EINVAL)
}

pub async fn fsync(ctx: &Context, fd: Fd) -> SysResult {
    ctx.file(fd)?.sync(ctx, true).await
}

pub async fn fdatasync(ctx: &Context, fd: Fd) -> SysResult {
    ctx.file(fd)?.sync(ctx, false).await
}

pub async fn sync(ctx: &Context) -> SysResult {
    ctx.machine.vfs.mappings.collect_on_disk(&ctx.machine);
    ctx.machine.vfs.disk.sync(SyncScope::Everything).await
}

pub async fn syncfs(ctx: &Context, fd: Fd) -> SysResult {
    let file = ctx.file(fd)?;
    let place = file.place(ctx);
    // The files of the real machine appear to be on the disk.
    let root = matches!(place.entry, Entry::Real(_)).then(|| ctx.machine.vfs.disk.root());
    let Some(node) =
        place.entry.node().or(root.as_ref()).filter(|node| node.mount.device.is_some())
    else {
        return Ok(());
    };
    let errors = match &file.kind {
        FileKind::Regular(file) => &file.errors,
        FileKind::Directory(directory) if root.is_none() => directory.errors(node),
        _ => &WriteErrors::new(node),
    };
    sync(ctx).await?;
    errors.check_file_system()
}

/// Makes nothing durable, because it writes no metadata and does not flush the device's cache.
pub fn sync_file_range(
    ctx: &Context,
    fd: Fd,
    offset: i64,
    nbytes: i64,
    flags: SyncRangeFlags,
) -> SysResult {
    let file = ctx.file(fd)?;
    let is_valid = offset >= 0 && offset.checked_add(nbytes).is_some_and(|end| end >= offset);
    if !is_valid || !SyncRangeFlags::all().contains(flags) {
        return Err(Errno::EINVAL);
    }
    let waits = !flags.difference(SyncRangeFlags::SYNC_FILE_RANGE_WRITE).is_empty();
    match &file.kind {
        FileKind::Regular(file) if waits => file.errors.check_file(),
        FileKind::Regular(_) | FileKind::ReadOnly(_) | FileKind::Directory(_) => Ok(()),
        _ => Err(Errno::ESPIPE),
    }
}

/// Only `POSIX_FADV_DONTNEED` has an effect, on the pages that a failed fsync has not written.
pub fn fadvise64(ctx: &Context, fd: Fd, offset: i64, len: i64, advice: i32) -> SysResult {
    match &ctx.file(fd)?.kind {
        FileKind::Pipe(_) | FileKind::Output(_) => Err(Errno::ESPIPE),
        _ if len < 0 || !(0..=libc::POSIX_FADV_NOREUSE).contains(&advice) => Err(Errno::EINVAL),
        FileKind::Regular(file) if advice == libc::POSIX_FADV_DONTNEED && offset >= 0 => {
            let end = if len == 0 { i64::MAX } else { offset.saturating_add(len) };
            file.node().mount.files().evict(file.node().number, offset as u64..end as u64);
            ctx.machine.vfs.mappings.on_sync(file.node());
            Ok(())
        }
        _ => Ok(()),
    }
}

pub fn truncate(ctx: &Context, path: PathPtr, length: i64) -> SysResult {
    let length = non_negative(length)?;
    let place = path.resolve(ctx, Fd::AT_FDCWD, AtFlags::empty())?;
    if place.entry.is_directory() {
        return Err(Errno::EISDIR);
    }
    let handle = namespace::copy_up(ctx, &place)?;
    if handle.node.file_type() != FileType::Regular {
        return Err(Errno::EINVAL);
    }
    handle.node.check_access(ctx, AccessMode::W_OK)?;
    vfs::truncate(ctx, &handle, length)
}

pub fn ftruncate(ctx: &Context, fd: Fd, length: i64) -> SysResult {
    let length = non_negative(length)?;
    let file = ctx.file(fd)?;
    match &file.kind {
        FileKind::Regular(regular) if file.flags.get().is_writable() => {
            vfs::truncate(ctx, &regular.handle, length)
        }
        _ => Err(Errno::EINVAL),
    }
}

pub fn fallocate(ctx: &Context, fd: Fd, mode: FallocateMode, offset: i64, len: i64) -> SysResult {
    let file = ctx.file(fd)?;
    if offset < 0 || len <= 0 {
        return Err(Errno::EINVAL);
    }
    match mode.difference(FallocateMode::FALLOC_FL_KEEP_SIZE) {
        FallocateMode::FALLOC_FL_PUNCH_HOLE
            if mode.contains(FallocateMode::FALLOC_FL_KEEP_SIZE) => {}
        FallocateMode::FALLOC_FL_ZERO_RANGE => {}
        FallocateMode::FALLOC_FL_COLLAPSE_RANGE | FallocateMode::FALLOC_FL_INSERT_RANGE => {
            return Err(ctx.refuse(format_args!("fallocate({mode})"), Errno::EOPNOTSUPP));
        }
        other if other.is_empty() => {}
        _ => return Err(Errno::EOPNOTSUPP),
    }
    let regular = match &file.kind {
        _ if !file.flags.get().is_writable() => return Err(Errno::EBADF),
        FileKind::Regular(regular) => regular,
        FileKind::Pipe(_) | FileKind::Output(_) => return Err(Errno::ESPIPE),
        _ => return Err(Errno::ENODEV),
    };
    let end = Some(offset as u64 + len as u64)
        .filter(|end| *end <= FILE_BYTES_MAX)
        .ok_or(Errno::EFBIG)?;
    regular.allocate(ctx, mode, offset as u64..end)
}
