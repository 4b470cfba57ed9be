//! Creates, links, removes and renames files. The order of the checks is that of Linux's fs/namei.c.
//!
//! The real machine is never changed. A program that writes to one of its files or directories gets
//! a copy on the simulated disk, as with overlayfs. Real files cannot be removed or renamed, but those
//! of an image can.

use std::path::Path;

use filesystem::crash::Read;
use filesystem::{Dentry, FileType, Inode, RenameMode};

use super::path::{self, Entry, Last, Parent, Place};
use super::{Handle, Node, RealKind, overlay};
use crate::abi::{AccessMode, Errno, Fd, InotifyMask, PAGE_BYTES, SysResult};
use crate::context::Context;

/// Returns the file on a mount. A file or directory of the real machine is copied there first.
pub fn copy_up(ctx: &Context, place: &Place) -> SysResult<Handle> {
    ctx.machine.vfs.check_not_read_only(&place.path)?;
    let copy = match &place.entry {
        // The copy has the inode number by which locks know the file already.
        Entry::Real(real) if let Some(lower) = &real.lower => {
            return lower.copy_up(&real.real_path);
        }
        Entry::Real(real) if real.kind == RealKind::File => install(
            ctx,
            place,
            Inode::file(
                crate::files_read::read(&real.real_path)?,
                real.permissions | 0o600,
                real.mtime,
            ),
        )?,
        Entry::Real(real) if real.kind == RealKind::Directory => install(
            ctx,
            place,
            Inode::new(FileType::Directory, real.permissions | 0o700, real.mtime),
        )?,
        Entry::Generated(generate) if place.path.starts_with("/etc") => {
            let mut inode = Inode::file(generate(ctx), 0o644, ctx.machine.vfs.disk.now());
            inode.attributes.uid = ctx.machine.vfs.system_owner();
            inode.attributes.gid = inode.attributes.uid;
            if ctx.machine.vfs.container.is_some() {
                keep_for_this_boot(ctx, place, inode)
            } else {
                install(ctx, place, inode)?
            }
        }
        _ => return place.changeable(ctx).cloned(),
    };
    ctx.machine.vfs.locks.on_copy_up(&place.path.to_string_lossy(), copy.node.id());
    Ok(copy)
}

/// Puts `inode` on the disk at `place`, unless an earlier copy is there.
fn install(ctx: &Context, place: &Place, inode: Inode) -> SysResult<Handle> {
    let (above, name) = place.path.parent().zip(place.path.file_name()).ok_or(Errno::EROFS)?;
    let directory = copy_up(ctx, &Place::at(ctx, above))?;
    let Node { mount, number } = &directory.node;
    let dentry = Dentry::new(*number, name);
    let existing = mount.files().tree().lookup(&dentry);
    let copy = existing.unwrap_or_else(|| mount.files().install(&dentry, inode));
    Ok(Handle::new(mount.node(copy), Some(dentry)))
}

fn keep_for_this_boot(ctx: &Context, place: &Place, inode: Inode) -> Handle {
    let vfs = &ctx.machine.vfs;
    let number = vfs.memfd_mount.files().create_unnamed(inode, false);
    let handle = Handle::new(vfs.memfd_mount.node(number), None);
    vfs.written_runtime_files.borrow_mut().insert(place.path.clone(), handle.clone());
    handle
}

/// Volumes share the disk, but are separate mounts, between which `mv` has to copy.
fn check_same_volume(ctx: &Context, one: &Place, other: &Place) -> SysResult {
    let target = |place: &Place| ctx.machine.vfs.volume_of(&place.path).map(|it| &it.target);
    if target(one) == target(other) { Ok(()) } else { Err(Errno::EXDEV) }
}

/// Copies up a file of an image, whose names are about to change.
fn with_inode(ctx: &Context, mut place: Place) -> SysResult<Place> {
    if matches!(&place.entry, Entry::Real(real) if real.lower.is_some()) {
        place.entry = Entry::Mounted(copy_up(ctx, &place)?);
    }
    Ok(place)
}

/// Fails if files of an image show through a directory that is to be deleted.
fn check_no_lower_entries(ctx: &Context, node: &Node) -> SysResult {
    // The model then checks its own entries.
    node.mount.on_read(|| Read::Listing(node.number));
    let has_any = |container| !node.with(|inode| overlay::names(container, inode)).is_empty();
    if ctx.machine.vfs.container.as_deref().is_some_and(has_any) {
        Err(Errno::ENOTEMPTY)
    } else {
        Ok(())
    }
}

/// In a sticky directory, only the owner of a file or of the directory may remove the file.
fn check_sticky_bit(ctx: &Context, directory: &Node, file: &Node) -> SysResult {
    let [directory, file] = [directory, file].map(|node| node.with(|inode| inode.attributes));
    if directory.permissions & libc::S_ISVTX == 0 {
        return Ok(());
    }
    ctx.credentials().require_ownership(&directory).or(ctx.credentials().require_ownership(&file))
}

/// Gives a new inode to the caller. A set-group-id directory passes on its group. Source: open(2).
pub fn set_new_owner(ctx: &Context, directory: &Node, inode: &mut Inode) {
    let directory = directory.with(|it| it.attributes);
    let inherited_bit = directory.permissions & libc::S_ISGID;
    inode.attributes.uid = ctx.credentials().user.file_system;
    inode.attributes.gid =
        if inherited_bit == 0 { ctx.credentials().group.file_system } else { directory.gid };
    if inode.is_directory() {
        inode.attributes.permissions |= inherited_bit;
    }
}

/// The directory of `parent` on its mount, and the entry for the last component.
fn slot(ctx: &Context, parent: &Parent) -> SysResult<(Handle, Dentry)> {
    let Last::Name(name) = &parent.last else { return Err(Errno::EBUSY) };
    let path = parent.directory.path.join(name);
    if path.to_str().is_some_and(|path| ctx.machine.vfs.real.is_project_bytecode(path)) {
        return Err(Errno::EROFS);
    }
    let directory = copy_up(ctx, &parent.directory)?;
    let dentry = Dentry::new(directory.node.number, name);
    Ok((directory, dentry))
}

fn check_writable(ctx: &Context, directory: &Node) -> SysResult {
    directory.check_access(ctx, AccessMode::W_OK | AccessMode::X_OK)
}

/// Fails if a full disk has no room for a new name. A directory always needs a block. Whether anything
/// else does depends on the file system and on the free space in the parent, so the seed decides.
fn check_space(ctx: &Context, parent: &Node, file_type: FileType) -> SysResult {
    let is_full = parent.mount.files().free_bytes() < PAGE_BYTES;
    let Some(device) = parent.mount.device.as_ref().filter(|_| is_full) else { return Ok(()) };
    if file_type != FileType::Directory && ctx.machine.vfs.full_disk_rng.borrow_mut().below(2) == 0
    {
        return Ok(());
    }
    device.on_out_of_space();
    Err(Errno::ENOSPC)
}

/// Resolves a name that is to be created.
pub fn resolve_new(
    ctx: &Context,
    dirfd: Fd,
    path: &Path,
    file_type: FileType,
) -> SysResult<Parent> {
    let parent = path::resolve_parent(ctx, dirfd, path)?;
    if path::lookup(ctx, &parent)?.entry.exists() {
        return Err(Errno::EEXIST);
    }
    if parent.has_trailing_slash && file_type != FileType::Directory {
        return Err(Errno::ENOENT);
    }
    Ok(parent)
}

/// A new inode with the permissions `mode`, less the process's umask.
pub fn new_inode(ctx: &Context, file_type: FileType, mode: u32) -> Inode {
    Inode::new(file_type, mode & !ctx.process().umask.get(), ctx.machine.vfs.disk.now())
}

/// Gives `inode` the last component of `parent` as its name, which must be free.
pub fn create(ctx: &Context, parent: &Parent, mut inode: Inode) -> SysResult<Handle> {
    let (directory, dentry) = slot(ctx, parent)?;
    check_writable(ctx, &directory.node)?;
    check_space(ctx, &directory.node, inode.file_type())?;
    set_new_owner(ctx, &directory.node, &mut inode);
    let mount = &directory.node.mount;
    let event = InotifyMask::IN_CREATE.for_type(inode.file_type());
    let number = mount.change(ctx, |files, now| files.create(&dentry, inode, now))?;
    mount.watches.notify_directory(&dentry, event, 0);
    Ok(Handle::new(mount.node(number), Some(dentry)))
}

/// Gives the file `source` another name.
pub fn link(ctx: &Context, source: &Place, parent: &Parent) -> SysResult {
    let (directory, dentry) = slot(ctx, parent)?;
    let mount = &directory.node.mount;
    check_same_volume(ctx, source, &parent.directory)?;
    let source = with_inode(ctx, source.clone())?;
    let node = source.entry.node().filter(|node| node.mount.id == mount.id).ok_or(Errno::EXDEV)?;
    check_writable(ctx, &directory.node)?;
    check_space(ctx, &directory.node, FileType::Regular)?;
    mount.change(ctx, |files, now| files.link(node.number, &dentry, now))?;
    mount.watches.notify_inode(node.number, InotifyMask::IN_ATTRIB);
    mount.watches.notify_directory(&dentry, InotifyMask::IN_CREATE, 0);
    Ok(())
}

/// The file that is about to lose its name.
fn removable<'a>(ctx: &Context, place: &'a Place, directory: &Place) -> SysResult<&'a Node> {
    let node = &place.changeable(ctx)?.node;
    let is_mount_point = directory.entry.node().is_none_or(|above| above.mount.id != node.mount.id)
        || check_same_volume(ctx, place, directory).is_err();
    if is_mount_point { Err(Errno::EBUSY) } else { Ok(node) }
}

/// Removes a file, or with `is_rmdir` an empty directory.
pub fn remove(ctx: &Context, parent: &Parent, is_rmdir: bool) -> SysResult {
    match parent.last {
        Last::Name(_) => {}
        _ if !is_rmdir => return Err(Errno::EISDIR),
        Last::Dot => return Err(Errno::EINVAL),
        Last::DotDot => return Err(Errno::ENOTEMPTY),
        Last::Root => return Err(Errno::EBUSY),
    }
    let place = with_inode(ctx, path::lookup(ctx, parent)?)?;
    let node = removable(ctx, &place, &parent.directory)?.clone();
    let file_type = node.file_type();
    let is_directory = file_type == FileType::Directory;
    let (directory, dentry) = slot(ctx, parent)?;
    if is_rmdir || !parent.has_trailing_slash {
        check_writable(ctx, &directory.node)?;
        check_sticky_bit(ctx, &directory.node, &node)?;
    }
    match (is_rmdir, is_directory) {
        (false, true) => return Err(Errno::EISDIR),
        (true, false) => return Err(Errno::ENOTDIR),
        (false, false) if parent.has_trailing_slash => return Err(Errno::ENOTDIR),
        _ => {}
    }
    check_no_lower_entries(ctx, &node)?;
    let mount = &node.mount;
    ctx.machine.vfs.mappings.on_unlink(&ctx.machine, &node);
    mount.change(ctx, |files, now| files.remove(&dentry, now))?;
    mount.move_open_names(&[(&dentry, None)]);
    if !is_directory {
        mount.watches.notify_inode(node.number, InotifyMask::IN_ATTRIB);
    }
    // This deletes the file unless it is open, which is reported before the entry's removal.
    drop(place);
    mount.watches.notify_directory(&dentry, InotifyMask::IN_DELETE.for_type(file_type), 0);
    Ok(())
}

/// Renames a file or a directory.
pub fn rename(ctx: &Context, old: &Parent, new: &Parent, mode: RenameMode) -> SysResult {
    let mount_of = |parent: &Parent| {
        parent.directory.entry.node().map_or(super::DISK_DEVICE, |it| it.mount.id)
    };
    if mount_of(old) != mount_of(new) {
        return Err(Errno::EXDEV);
    }
    check_same_volume(ctx, &old.directory, &new.directory)?;
    match (&old.last, &new.last) {
        (Last::Name(_), Last::Name(_)) => {}
        (Last::Name(_), _) if mode == RenameMode::NoReplace => return Err(Errno::EEXIST),
        _ => return Err(Errno::EBUSY),
    }
    let source = with_inode(ctx, path::lookup(ctx, old)?)?;
    let node = removable(ctx, &source, &old.directory)?;
    let mut target = path::lookup(ctx, new)?;
    if let Entry::Real(_) = target.entry {
        target.entry = Entry::Mounted(copy_up(ctx, &target)?);
    } else if target.entry.exists() {
        removable(ctx, &target, &new.directory)?;
    }
    match (mode, target.entry.exists()) {
        (RenameMode::NoReplace, true) => return Err(Errno::EEXIST),
        (RenameMode::Exchange, false) => return Err(Errno::ENOENT),
        _ => {}
    }
    let (old_directory, from) = slot(ctx, old)?;
    let (new_directory, to) = slot(ctx, new)?;
    let mount = &node.mount;
    let (_, displaced) = mount.files().look_up_rename(&from, &to, mode)?;
    let moving_to_new = if mode == RenameMode::Exchange { &target } else { &source };
    if old.has_trailing_slash && !source.entry.is_directory()
        || new.has_trailing_slash && !moving_to_new.entry.is_directory()
    {
        return Err(Errno::ENOTDIR);
    }
    if displaced == Some(node.number) {
        return Ok(());
    }
    check_writable(ctx, &old_directory.node)?;
    check_sticky_bit(ctx, &old_directory.node, node)?;
    check_writable(ctx, &new_directory.node)?;
    let displaced = displaced.map(|number| mount.node(number));
    displaced.iter().try_for_each(|it| check_sticky_bit(ctx, &new_directory.node, it))?;
    let swapped = displaced.as_ref().filter(|_| mode == RenameMode::Exchange);
    let has_same_type =
        !target.entry.exists() || source.entry.is_directory() == target.entry.is_directory();
    if from.directory != to.directory && (has_same_type || swapped.is_some()) {
        // A directory's `..` changes.
        let mut directories =
            swapped.into_iter().chain([node]).filter(|it| it.file_type() == FileType::Directory);
        directories.try_for_each(|directory| directory.check_access(ctx, AccessMode::W_OK))?;
    }
    if has_same_type && swapped.is_none() {
        displaced.iter().try_for_each(|it| check_no_lower_entries(ctx, it))?;
    }
    // ext4 starts to write the file's data, including the stores to its mappings.
    ctx.machine.vfs.mappings.collect(&ctx.machine, node);
    displaced.iter().for_each(|it| ctx.machine.vfs.mappings.on_unlink(&ctx.machine, it));
    mount.change(ctx, |files, now| files.rename(&from, &to, mode, now))?;
    mount.device.iter().for_each(|device| device.on_rename());
    mount.move_open_names(&[(&from, Some(&to)), (&to, swapped.map(|_| &from))]);
    notify_move(node, &from, &to, displaced.as_ref().filter(|_| swapped.is_none()));
    swapped.inspect(|other| notify_move(other, &to, &from, None));
    Ok(())
}

fn notify_move(node: &Node, from: &Dentry, to: &Dentry, replaced: Option<&Node>) {
    let watches = &node.mount.watches;
    let cookie = watches.next_cookie();
    watches.notify_directory(from, InotifyMask::IN_MOVED_FROM.for_type(node.file_type()), cookie);
    watches.notify_directory(to, InotifyMask::IN_MOVED_TO.for_type(node.file_type()), cookie);
    replaced.inspect(|replaced| replaced.notify(None, InotifyMask::IN_ATTRIB));
    watches.notify_inode(node.number, InotifyMask::IN_MOVE_SELF);
}
