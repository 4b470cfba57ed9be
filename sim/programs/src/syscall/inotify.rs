//! The syscalls of inotify(7).

use std::rc::Rc;

use super::argument::PathPtr;
use crate::abi::{AccessMode, AtFlags, Errno, Fd, FdFlags, InotifyMask, OpenFlags, SysResult};
use crate::context::Context;
use crate::fd::FileKind;
use crate::vfs::inotify::Inotify;
use crate::vfs::namespace;
use crate::vfs::path::Entry;

pub fn inotify_init(ctx: &Context) -> SysResult<Fd> {
    inotify_init1(ctx, FdFlags::empty())
}

pub fn inotify_init1(ctx: &Context, flags: FdFlags) -> SysResult<Fd> {
    flags.validate()?;
    ctx.process().open(FileKind::Inotify(Rc::default()), flags.with_access(OpenFlags::empty()))
}

fn instance(ctx: &Context, fd: Fd) -> SysResult<Rc<Inotify>> {
    match &ctx.file(fd)?.kind {
        FileKind::Inotify(inotify) => Ok(inotify.clone()),
        _ => Err(Errno::EINVAL),
    }
}

pub fn inotify_add_watch(
    ctx: &Context,
    fd: Fd,
    pathname: PathPtr,
    mask: InotifyMask,
) -> SysResult<i32> {
    let has_conflict = mask.contains(InotifyMask::IN_MASK_ADD | InotifyMask::IN_MASK_CREATE);
    if mask.is_empty() || !InotifyMask::all().contains(mask) || has_conflict {
        return Err(Errno::EINVAL);
    }
    let inotify = instance(ctx, fd)?;
    let mut flags = AtFlags::empty();
    flags.set(AtFlags::AT_SYMLINK_NOFOLLOW, mask.contains(InotifyMask::IN_DONT_FOLLOW));
    let mut place = pathname.resolve(ctx, Fd::AT_FDCWD, flags)?;
    match (&place.entry, place.entry.is_directory()) {
        (_, false) if mask.contains(InotifyMask::IN_ONLYDIR) => return Err(Errno::ENOTDIR),
        // Programs can create files in a directory of the real machine.
        (Entry::Real(_), true) if let Ok(copy) = namespace::copy_up(ctx, &place) => {
            place.entry = Entry::Mounted(copy)
        }
        _ => {}
    }
    place.entry.node().map_or(Ok(()), |node| node.check_access(ctx, AccessMode::R_OK))?;
    inotify.add_watch(place.entry.node(), mask)
}

pub fn inotify_rm_watch(ctx: &Context, fd: Fd, wd: i32) -> SysResult {
    instance(ctx, fd)?.remove_watch(wd)
}
