//! `open`. Source: open(2), and `do_open` in Linux's fs/namei.c.

use std::path::Path;

use events::FileAccess;
use filesystem::{Dentry, FileType};

use super::path::{self, Entry, LastLink, Place};
use super::real::inode_number;
use super::{Device, Directory, Handle, Location, ReadOnlyFile, RegularFile, namespace, truncate};
use crate::abi::{AccessMode, Errno, Fd, Mode, OpenFlags, SysResult};
use crate::context::Context;
use crate::fd::{FileKind, OpenFile};
use crate::files_read;

/// Opens a file, as `openat` does.
pub async fn open(
    ctx: &Context,
    dirfd: Fd,
    path: &Path,
    flags: OpenFlags,
    mode: Mode,
) -> SysResult<Fd> {
    let path_flags =
        OpenFlags::O_PATH | OpenFlags::O_DIRECTORY | OpenFlags::O_NOFOLLOW | OpenFlags::O_CLOEXEC;
    let flags = if flags.contains(OpenFlags::O_PATH) { flags & path_flags } else { flags };
    let is_unnamed = flags.contains(OpenFlags::O_TMPFILE);
    if flags.contains(OpenFlags::O_CREAT | OpenFlags::O_DIRECTORY)
        || is_unnamed && !flags.is_writable()
    {
        return Err(Errno::EINVAL);
    }
    // Nothing is created or truncated if there is no free descriptor.
    ctx.process().lowest_free_fd(Fd(0))?;
    let is_exclusive = flags.contains(OpenFlags::O_CREAT | OpenFlags::O_EXCL);
    let link = LastLink::keep_if(is_exclusive || flags.contains(OpenFlags::O_NOFOLLOW));
    let place = if flags.contains(OpenFlags::O_CREAT) {
        let (parent, place) = path::resolve_to_create(ctx, dirfd, path, link)?;
        if !place.entry.exists() {
            let inode = namespace::new_inode(ctx, FileType::Regular, mode.permissions());
            let file =
                RegularFile::open(namespace::create(ctx, &parent, inode)?, place.path, flags);
            return ctx.process().open(FileKind::Regular(file), flags);
        }
        place
    } else {
        path::resolve(ctx, dirfd, path, link)?
    };
    let is_directory = place.entry.is_directory();
    let kind = match &place.entry {
        _ if is_exclusive => return Err(Errno::EEXIST),
        _ if is_directory && flags.contains(OpenFlags::O_CREAT) => return Err(Errno::EISDIR),
        _ if !is_directory && flags.contains(OpenFlags::O_DIRECTORY) => return Err(Errno::ENOTDIR),
        _ if flags.contains(OpenFlags::O_PATH) => FileKind::Path(Location::of(place)),
        _ if is_unnamed => FileKind::Regular(create_unnamed(ctx, &place, flags, mode)?),
        Entry::Anonymous(file) => {
            return ctx.process().add_fd(file.clone(), flags.contains(OpenFlags::O_CLOEXEC), Fd(0));
        }
        Entry::Generated(_) if flags.is_writable() && place.path.starts_with("/etc") => {
            let entry = Entry::Mounted(namespace::copy_up(ctx, &place)?);
            open_existing(ctx, Place { entry, ..place }, flags).await?
        }
        // These are only hints.
        Entry::Generated(_)
            if flags.is_writable()
                && ["comm", "oom_score_adj"].iter().any(|name| place.path.ends_with(name)) =>
        {
            FileKind::Device(Device::Null)
        }
        Entry::Generated(_) if flags.is_writable() => return Err(Errno::EACCES),
        Entry::Generated(generate) => {
            let file =
                OpenFile::new(FileKind::ReadOnly(ReadOnlyFile::Generated(generate(ctx))), flags);
            // `cp` checks that `fstat` agrees with `stat`.
            file.anonymous_inode_number()
                .get_or_init(|| inode_number(&place.path.to_string_lossy()));
            return ctx.process().add_fd(file, flags.contains(OpenFlags::O_CLOEXEC), Fd(0));
        }
        _ => open_existing(ctx, place, flags).await?,
    };
    ctx.process().open(kind, flags)
}

/// `O_TMPFILE`.
fn create_unnamed(
    ctx: &Context,
    place: &Place,
    flags: OpenFlags,
    mode: Mode,
) -> SysResult<RegularFile> {
    let directory = namespace::copy_up(ctx, place)?;
    directory.node.check_access(ctx, AccessMode::W_OK | AccessMode::X_OK)?;
    if directory.node.link_count() == 0 {
        return Err(Errno::EPERM);
    }
    let mount = &directory.node.mount;
    let mut inode = namespace::new_inode(ctx, FileType::Regular, mode.permissions());
    namespace::set_new_owner(ctx, &directory.node, &mut inode);
    let number = mount.files().create_unnamed(inode, !flags.contains(OpenFlags::O_EXCL));
    let dentry = Dentry::new(directory.node.number, format!("#{number}"));
    let path = place.path.join(&dentry.name);
    Ok(RegularFile::open(Handle::with_removed_name(mount.node(number), dentry), path, flags))
}

async fn open_existing(ctx: &Context, place: Place, flags: OpenFlags) -> SysResult<FileKind> {
    let mut access = AccessMode::empty();
    access.set(AccessMode::R_OK, flags.is_readable());
    access.set(AccessMode::W_OK, flags.is_writable() || flags.contains(OpenFlags::O_TRUNC));
    if place.entry.link_target().is_some() {
        return Err(Errno::ELOOP);
    }
    if place.entry.is_directory() && access.contains(AccessMode::W_OK) {
        return Err(Errno::EISDIR);
    }
    if access.contains(AccessMode::W_OK) && !matches!(place.entry, Entry::Device(_)) {
        ctx.machine.vfs.check_not_read_only(&place.path)?;
    }
    place.check_access(&ctx.credentials(), access)?;
    let handle = match &place.entry {
        entry if entry.is_directory() => return Ok(FileKind::Directory(Directory::open(place))),
        Entry::Mounted(handle) => handle.clone(),
        Entry::Real(_) if access.contains(AccessMode::W_OK) => namespace::copy_up(ctx, &place)?,
        Entry::Real(real) => {
            real.lower.iter().for_each(|lower| lower.mount.on_open(lower.number));
            // It prints every entry of the loader's cache, as for Python's `find_library`.
            if real.lower.is_none() && ctx.process().image().name() == "ldconfig" {
                files_read::record(&real.real_path, FileAccess::Read);
            }
            return Ok(FileKind::ReadOnly(ReadOnlyFile::Real(real.open()?, real.clone())));
        }
        Entry::Device(device) => return Ok(FileKind::Device(*device)),
        _ => return Err(Errno::ENXIO),
    };
    match handle.node.file_type() {
        FileType::Regular => {
            let file = RegularFile::open(handle, place.path, flags);
            if flags.contains(OpenFlags::O_TRUNC) {
                truncate(ctx, &file.handle, 0)?;
            }
            Ok(FileKind::Regular(file))
        }
        FileType::Fifo => {
            let end = ctx.machine.vfs.kernel.fifos.open(ctx, handle.node.id(), flags).await?;
            Ok(FileKind::Pipe(end.of_fifo(Location::of(place))))
        }
        _ => Err(Errno::ENXIO),
    }
}
