//! Syscalls that change the permissions, owners and times of files.

use filesystem::{Attributes, Timestamp};

use super::argument::PathPtr;
use crate::abi::structs::{timespec, timeval};
use crate::abi::{AccessMode, AtFlags, Errno, Fd, InotifyMask, Mode, Ptr, SysResult};
use crate::context::Context;
use crate::fd::FileKind;
use crate::process::credentials::Capability;
use crate::vfs::path::{Entry, Place};
use crate::vfs::{Node, namespace};

/// The times that ext4 can store.
const SECONDS: std::ops::RangeInclusive<i64> = i32::MIN as i64..=(1 << 34) - 1 + i32::MIN as i64;

/// Changes the attributes of a file, and reports `event`. Pipes, sockets and devices have none.
fn change(
    ctx: &Context,
    place: &Place,
    event: InotifyMask,
    change: impl FnOnce(&mut Attributes),
) -> SysResult {
    if matches!(place.entry, Entry::Anonymous(_) | Entry::Device(_)) {
        return Ok(());
    }
    let handle = namespace::copy_up(ctx, place)?;
    let Node { mount, number } = &handle.node;
    // Earlier stores to a mapping must not set the times later.
    ctx.machine.vfs.mappings.collect(&ctx.machine, &handle.node);
    let mut attributes = handle.node.with(|inode| inode.attributes);
    change(&mut attributes);
    mount.change(ctx, |files, now| files.set_attributes(*number, attributes, now));
    handle.notify(event);
    Ok(())
}

pub fn umask(ctx: &Context, mask: Mode) -> SysResult<u32> {
    Ok(ctx.process().umask.replace(mask.0 & 0o777))
}

fn set_permissions(ctx: &Context, place: &Place, mode: Mode) -> SysResult {
    if place.entry.link_target().is_some() {
        return Err(Errno::EOPNOTSUPP);
    }
    if let Entry::Anonymous(file) = &place.entry
        && let FileKind::Socket(socket) = &file.kind
    {
        socket.permissions.set(mode.permissions());
    }
    let user = ctx.credentials();
    place.attributes().iter().try_for_each(|file| user.require_ownership(file))?;
    change(ctx, place, InotifyMask::IN_ATTRIB, |attributes| {
        attributes.permissions = mode.permissions();
        if !user.is_in_group(attributes.gid) && !user.has(Capability::Fsetid) {
            attributes.permissions &= !libc::S_ISGID;
        }
    })
}

pub fn chmod(ctx: &Context, pathname: PathPtr, mode: Mode) -> SysResult {
    fchmodat(ctx, Fd::AT_FDCWD, pathname, mode)
}

pub fn fchmod(ctx: &Context, fd: Fd, mode: Mode) -> SysResult {
    set_permissions(ctx, &ctx.file(fd)?.place(ctx), mode)
}

pub fn fchmodat(ctx: &Context, dirfd: Fd, pathname: PathPtr, mode: Mode) -> SysResult {
    fchmodat2(ctx, dirfd, pathname, mode, AtFlags::empty())
}

pub fn fchmodat2(
    ctx: &Context,
    dirfd: Fd,
    pathname: PathPtr,
    mode: Mode,
    flags: AtFlags,
) -> SysResult {
    flags.allow_only(AtFlags::AT_SYMLINK_NOFOLLOW | AtFlags::AT_EMPTY_PATH)?;
    set_permissions(ctx, &pathname.resolve(ctx, dirfd, flags)?, mode)
}

/// Without privileges, only the owner can change the group, to one of its own. An id of -1 stays as it is.
fn set_owner(ctx: &Context, place: &Place, owner: i32, group: i32) -> SysResult {
    let user = ctx.credentials();
    let [uid, gid] = [owner, group].map(|id| (id != -1).then_some(id as u32));
    let old = place.attributes();
    let is_owner = old.is_none_or(|old| user.owns(&old));
    let is_own_group = |gid| user.is_in_group(gid) || old.is_some_and(|old| old.gid == gid);
    if uid.is_some_and(|uid| !is_owner || uid != user.user.file_system)
        || gid.is_some_and(|gid| !is_owner || !is_own_group(gid))
    {
        user.require(Capability::Chown)?;
    }
    let Some(old) = old else { return Ok(()) };
    let new = if place.entry.is_directory() { old } else { old.without_privileges() };
    let mut event = InotifyMask::empty();
    event.set(InotifyMask::IN_ATTRIB, owner != -1 || group != -1 || new != old);
    change(ctx, place, event, |attributes| {
        attributes.permissions = new.permissions;
        attributes.uid = uid.unwrap_or(old.uid);
        attributes.gid = gid.unwrap_or(old.gid);
    })
}

pub fn chown(ctx: &Context, pathname: PathPtr, owner: i32, group: i32) -> SysResult {
    fchownat(ctx, Fd::AT_FDCWD, pathname, owner, group, AtFlags::empty())
}

pub fn lchown(ctx: &Context, pathname: PathPtr, owner: i32, group: i32) -> SysResult {
    fchownat(ctx, Fd::AT_FDCWD, pathname, owner, group, AtFlags::AT_SYMLINK_NOFOLLOW)
}

pub fn fchown(ctx: &Context, fd: Fd, owner: i32, group: i32) -> SysResult {
    set_owner(ctx, &ctx.file(fd)?.place(ctx), owner, group)
}

pub fn fchownat(
    ctx: &Context,
    dirfd: Fd,
    pathname: PathPtr,
    owner: i32,
    group: i32,
    flags: AtFlags,
) -> SysResult {
    flags.allow_only(AtFlags::AT_SYMLINK_NOFOLLOW | AtFlags::AT_EMPTY_PATH)?;
    set_owner(ctx, &pathname.resolve(ctx, dirfd, flags)?, owner, group)
}

/// Sets the access and modification times. Without `times`, both become the current time.
fn set_times(
    ctx: &Context,
    dirfd: Fd,
    pathname: PathPtr,
    times: Option<[timespec; 2]>,
    flags: AtFlags,
) -> SysResult {
    let times = times.unwrap_or([timespec { tv_sec: 0, tv_nsec: libc::UTIME_NOW }; 2]);
    if times.iter().all(|time| time.tv_nsec == libc::UTIME_OMIT) {
        return Ok(());
    }
    flags.allow_only(AtFlags::AT_SYMLINK_NOFOLLOW | AtFlags::AT_EMPTY_PATH)?;
    let is_descriptor = pathname.0 == 0 && dirfd != Fd::AT_FDCWD;
    let place = if is_descriptor {
        ctx.file(dirfd)?.place(ctx)
    } else {
        pathname.resolve(ctx, dirfd, flags)?
    };
    let [accessed, modified] = times.map(|timespec { tv_sec, tv_nsec }| match tv_nsec {
        libc::UTIME_OMIT => Ok(None),
        libc::UTIME_NOW => Ok(Some(ctx.machine.vfs.disk.now())),
        0..1_000_000_000 if SECONDS.contains(&tv_sec) => {
            Ok(Some(Timestamp { seconds: tv_sec, nanos: tv_nsec as u32 }))
        }
        0..1_000_000_000 => Ok(Some(Timestamp {
            seconds: tv_sec.clamp(*SECONDS.start(), *SECONDS.end()),
            nanos: 0,
        })),
        _ => Err(Errno::EINVAL),
    });
    let accessed = accessed?;
    let modified = modified?;
    if let Some(Err(errno)) =
        place.attributes().map(|file| ctx.credentials().require_ownership(&file))
    {
        // Any writer may set the current time.
        if times.iter().any(|time| time.tv_nsec != libc::UTIME_NOW) {
            return Err(errno);
        }
        place.check_access(&ctx.credentials(), AccessMode::W_OK)?;
    }
    let event = match (accessed, modified) {
        (_, None) => InotifyMask::IN_ACCESS,
        (None, _) => InotifyMask::IN_MODIFY,
        _ => InotifyMask::IN_ATTRIB,
    };
    change(ctx, &place, event, |attributes| {
        attributes.accessed = accessed.unwrap_or(attributes.accessed);
        attributes.modified = modified.unwrap_or(attributes.modified);
    })
}

pub fn utimensat(
    ctx: &Context,
    dirfd: Fd,
    pathname: PathPtr,
    times: Ptr<[timespec; 2]>,
    flags: AtFlags,
) -> SysResult {
    set_times(ctx, dirfd, pathname, ctx.memory().read_if_not_null(times)?, flags)
}

pub fn futimesat(
    ctx: &Context,
    dirfd: Fd,
    pathname: PathPtr,
    times: Ptr<[timeval; 2]>,
) -> SysResult {
    let convert = |time: timeval| timespec {
        tv_sec: time.tv_sec,
        tv_nsec: time.tv_usec.saturating_mul(1000),
    };
    let times = ctx.memory().read_if_not_null(times)?.map(|times| times.map(convert));
    set_times(ctx, dirfd, pathname, times, AtFlags::empty())
}

pub fn utimes(ctx: &Context, filename: PathPtr, times: Ptr<[timeval; 2]>) -> SysResult {
    futimesat(ctx, Fd::AT_FDCWD, filename, times)
}

pub fn utime(ctx: &Context, filename: PathPtr, times: Ptr<[i64; 2]>) -> SysResult {
    let convert = |tv_sec| timespec { tv_sec, tv_nsec: 0 };
    let times = ctx.memory().read_if_not_null(times)?.map(|times| times.map(convert));
    set_times(ctx, Fd::AT_FDCWD, filename, times, AtFlags::empty())
}
