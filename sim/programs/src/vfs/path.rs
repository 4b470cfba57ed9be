//! Path resolution. A name is looked up on the simulated disk first, then among the generated
//! files, and then on the real machine. Source: path_resolution(7).

use std::rc::Rc;

use host::NoteKind;

use super::real::RealFile;
use super::{Device, Inode, InodeKind, RealKind, procfs};
use crate::abi::{Errno, Fd, SysResult};
use crate::context::Context;
use crate::fd::{FileKind, OpenFile};
use crate::launch::PROJECT_MOUNT;

/// `NAME_MAX`.
const NAME_BYTES_MAX: usize = 255;
/// The most symbolic links that one resolution follows.
const LINKS_MAX: usize = 40;

type Generator = dyn Fn(&Context) -> Vec<u8>;

/// What a resolved path refers to.
pub enum Entry {
    Disk(Rc<Inode>),
    Real(Rc<RealFile>),
    /// A file whose content is generated when it is opened.
    Generated(Box<Generator>),
    /// A directory of generated files, with their names.
    GeneratedDirectory(Vec<String>),
    GeneratedLink(String),
    /// A link in `/proc/PID/fd` to a file that has no path, with its description.
    Anonymous(Rc<OpenFile>, String),
    Device(Device),
    Missing,
}

impl Entry {
    pub fn is_directory(&self) -> bool {
        match self {
            Entry::Disk(inode) => inode.kind == InodeKind::Directory,
            Entry::Real(file) => file.kind == RealKind::Directory,
            Entry::GeneratedDirectory(_) => true,
            _ => false,
        }
    }

    pub fn exists(&self) -> bool {
        !matches!(self, Entry::Missing)
    }

    /// The target, if this is a symbolic link.
    pub fn link_target(&self) -> Option<&str> {
        match self {
            Entry::Disk(inode) if let InodeKind::Link(target) = &inode.kind => Some(target),
            Entry::Real(file) if let RealKind::Link(target) = &file.kind => Some(target),
            Entry::GeneratedLink(target) => Some(target),
            _ => None,
        }
    }
}

/// What to do if the last component of a path is a symbolic link.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum LastComponent {
    Follow,
    Keep,
}

impl LastComponent {
    pub fn keep_if(condition: bool) -> LastComponent {
        if condition { LastComponent::Keep } else { LastComponent::Follow }
    }
}

pub fn is_at_or_below(path: &str, directory: &str) -> bool {
    path.strip_prefix(directory)
        .is_some_and(|rest| rest.is_empty() || rest.starts_with('/') || directory == "/")
}

/// The directory that contains a resolved path.
pub fn parent_of(path: &str) -> &str {
    path.rfind('/').map_or("/", |slash| &path[..slash.max(1)])
}

pub fn join(directory: &str, name: &str) -> String {
    format!("{}/{name}", directory.trim_end_matches('/'))
}

/// Returns the absolute path without `.`, `..` and links. The file need not exist.
pub fn resolve(ctx: &Context, dirfd: Fd, path: &str, last: LastComponent) -> SysResult<String> {
    if path.is_empty() {
        return Err(Errno::ENOENT);
    }
    let mut resolved =
        if path.starts_with('/') { "/".to_string() } else { directory_path(ctx, dirfd)? };
    // A trailing slash names the directory behind a link.
    let follows_last = last == LastComponent::Follow || path.ends_with('/');
    let mut remaining = reversed_components(path);
    let mut link_count = 0;
    while let Some(name) = remaining.pop() {
        if name.len() > NAME_BYTES_MAX {
            return Err(Errno::ENAMETOOLONG);
        }
        if name == ".." {
            resolved = real_parent(ctx, &resolved);
        }
        if name == "." || name == ".." {
            continue;
        }
        let next = join(&resolved, &name);
        let entry = lookup(ctx, &next);
        match entry.link_target() {
            Some(target) if follows_last || !remaining.is_empty() => {
                link_count += 1;
                if link_count > LINKS_MAX {
                    return Err(Errno::ELOOP);
                }
                if target.starts_with('/') {
                    resolved = "/".to_string();
                }
                remaining.extend(reversed_components(target));
            }
            _ if !remaining.is_empty() && entry.exists() && !entry.is_directory() => {
                return Err(Errno::ENOTDIR);
            }
            _ => resolved = next,
        }
    }
    Ok(resolved)
}

fn reversed_components(path: &str) -> Vec<String> {
    path.split('/').filter(|name| !name.is_empty()).rev().map(String::from).collect()
}

/// The directory that `..` leads to. From the top of the project, it is the real one.
fn real_parent(ctx: &Context, path: &str) -> String {
    let root = ctx.machine.vfs.real.project.root().filter(|_| path == PROJECT_MOUNT);
    parent_of(root.unwrap_or(path)).to_string()
}

/// The path of the directory `dirfd`, or of the working directory.
pub fn directory_path(ctx: &Context, dirfd: Fd) -> SysResult<String> {
    if dirfd == Fd::AT_FDCWD {
        return Ok(ctx.process().working_directory.borrow().path());
    }
    match &ctx.file(dirfd)?.kind {
        FileKind::Directory(directory) => Ok(directory.path()),
        _ => Err(Errno::ENOTDIR),
    }
}

/// Looks up a resolved path.
pub fn lookup(ctx: &Context, path: &str) -> Entry {
    let vfs = &ctx.machine.vfs;
    vfs.disk
        .lookup(path)
        .map(Entry::Disk)
        .or_else(|| procfs::lookup(ctx, path))
        .or_else(|| vfs.real.lookup(path).map(Entry::Real))
        .or_else(|| package_directory(ctx, path).map(Entry::Disk))
        .unwrap_or(Entry::Missing)
}

/// Packages create directories under `/var` and `/run` that their programs expect. Here they are
/// empty directories of the simulated disk.
fn package_directory(ctx: &Context, path: &str) -> Option<Rc<Inode>> {
    let is_for_state = is_at_or_below(path, "/var") || is_at_or_below(path, "/run");
    (is_for_state && std::path::Path::new(path).is_dir())
        .then(|| ctx.machine.vfs.disk.adopt_directory(path))?
}

/// Resolves the path of something that is to be created.
pub fn resolve_new(ctx: &Context, dirfd: Fd, path: &str) -> SysResult<String> {
    let name =
        if path.bytes().all(|byte| byte == b'/') { path } else { path.trim_end_matches('/') };
    let path = resolve(ctx, dirfd, name, LastComponent::Keep)?;
    if lookup(ctx, &path).exists() {
        return Err(Errno::EEXIST);
    }
    check_can_create(ctx, &path)?;
    Ok(path)
}

/// Fails unless a name can be created at the resolved `path`.
pub fn check_can_create(ctx: &Context, path: &str) -> SysResult {
    if !lookup(ctx, parent_of(path)).is_directory() {
        return Err(Errno::ENOENT);
    }
    if ctx.machine.vfs.real.is_project_bytecode(path) { Err(Errno::EROFS) } else { Ok(()) }
}

/// Looks up something that is to be changed, which must be on the simulated disk.
pub fn lookup_writable(ctx: &Context, path: &str) -> SysResult<Rc<Inode>> {
    match lookup(ctx, path) {
        Entry::Disk(inode) => Ok(inode),
        Entry::Missing => Err(Errno::ENOENT),
        _ => {
            Err(ctx
                .refuse(format_args!("changing {path}, a file of the real machine"), Errno::EROFS))
        }
    }
}

/// Returns `ENOENT` for a resolved path. If the program would have found the file when started from
/// the user's shell, also notes how to get that.
pub fn not_found(ctx: &Context, path: &str) -> Errno {
    let machine = &ctx.machine;
    let directory = &machine.program.folder;
    let relative = path.strip_prefix(directory).and_then(|rest| rest.strip_prefix('/'));
    let relative = relative.filter(|_| !machine.vfs.starts_in_copy);
    if let Some(relative) =
        relative.filter(|name| machine.vfs.real.project.directory.join(name).exists())
    {
        let text = format!(
            "{} did not find `{relative}` in its working directory {directory}, but your directory has \
             it; to start in a copy of yours, pass `--copy-project` to `storm`, or set \
             `copy_project = \"on\"` beside the command in the scenario",
            ctx.process().image().name()
        );
        machine.host.note(NoteKind::Hint, &text);
    }
    Errno::ENOENT
}
