//! Path resolution. A name is looked up on the mounted file systems first, then among the generated
//! files, and then in the host's image or on the real machine. Source: path_resolution(7).

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use filesystem::crash::Read;
use filesystem::resolution::{self, NAME_BYTES_MAX, Namespace, Walk};
pub use filesystem::resolution::{Last, LastLink};
use filesystem::{Attributes, Dentry, FileType, Inode};
use host::NoteKind;

use super::real::RealFile;
use super::{Device, Handle, Node, RealKind, overlay, procfs};
use crate::abi::{AccessMode, Errno, Fd, SysResult};
use crate::context::Context;
use crate::fd::OpenFile;
use crate::files_read;
use crate::launch::PROJECT_MOUNT;
use crate::process::credentials::Credentials;

type Generator = dyn Fn(&Context) -> Vec<u8>;

/// What a path refers to.
#[derive(Clone)]
pub enum Entry {
    /// A file of a mount.
    Mounted(Handle),
    Real(Rc<RealFile>),
    /// A file whose content is generated when it is opened.
    Generated(Rc<Generator>),
    /// A directory of generated files, with their names.
    GeneratedDirectory(Vec<String>),
    GeneratedLink(PathBuf),
    /// A link in `/proc/PID/fd`, with its text. It leads to the file even if that has no path.
    DescriptorLink(Rc<OpenFile>, PathBuf),
    /// A file that is only in a descriptor table, such as a pipe.
    Anonymous(Rc<OpenFile>),
    Device(Device),
    Missing,
}

impl Entry {
    pub fn node(&self) -> Option<&Node> {
        if let Entry::Mounted(handle) = self { Some(&handle.node) } else { None }
    }

    pub fn is_directory(&self) -> bool {
        match self {
            Entry::Mounted(handle) => handle.node.file_type() == FileType::Directory,
            Entry::Real(file) => file.kind == RealKind::Directory,
            Entry::GeneratedDirectory(_) => true,
            _ => false,
        }
    }

    pub fn exists(&self) -> bool {
        !matches!(self, Entry::Missing)
    }

    /// The target, if this is a symbolic link.
    pub fn link_target(&self) -> Option<PathBuf> {
        match self {
            Entry::Mounted(handle) => {
                handle.node.with(|inode| inode.link_target().map(PathBuf::from))
            }
            Entry::Real(file) if let RealKind::Link(target) = &file.kind => Some(target.into()),
            Entry::GeneratedLink(target) | Entry::DescriptorLink(_, target) => Some(target.clone()),
            _ => None,
        }
    }
}

/// Why a name is looked up.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    /// The program has asked for the name, so stored runs depend on the real file.
    Resolution,
    /// The name is one of a directory's. The real file may be any, such as the sweep's own log.
    Listing,
}

/// The result of a resolution.
#[derive(Clone)]
pub struct Place {
    /// Absolute, and without `.`, `..` and symbolic links.
    pub path: PathBuf,
    pub entry: Entry,
}

impl Place {
    pub fn root(ctx: &Context) -> Place {
        let root = Handle::new(ctx.machine.vfs.disk.root(), None);
        Place { path: "/".into(), entry: Entry::Mounted(root) }
    }

    /// Looks up a path that is already resolved, regardless of permissions.
    pub fn at(ctx: &Context, path: &Path) -> Place {
        path.iter().skip(1).fold(Place::root(ctx), |directory, name| directory.child(ctx, name))
    }

    /// Looks up a name in this directory.
    pub fn child(&self, ctx: &Context, name: &OsStr) -> Place {
        self.child_for(ctx, name, Purpose::Resolution)
    }

    pub(super) fn child_for(&self, ctx: &Context, name: &OsStr, purpose: Purpose) -> Place {
        let vfs = &ctx.machine.vfs;
        let path = self.path.join(name);
        let mount_root = vfs.mount_at(&path).map(|mount| Handle::new(mount.root(), None));
        let mounted = || {
            let directory = self.entry.node()?;
            if purpose == Purpose::Resolution {
                directory.mount.on_read(|| Read::Entry(Dentry::new(directory.number, name)));
            }
            let number = directory.mount.files().tree().child(directory.number, name)?;
            Some(Handle::new(
                directory.mount.node(number),
                Some(Dentry::new(directory.number, name)),
            ))
        };
        let below = || {
            if let Some(container) = &vfs.container {
                let written = vfs.written_runtime_files.borrow().get(&path).cloned();
                let generated =
                    written.map(Entry::Mounted).or_else(|| procfs::lookup(ctx, path.to_str()?));
                return generated.or_else(|| {
                    overlay::lookup(container, self.entry.node()?, name, &path, purpose)
                });
            }
            // A removed directory may have had the path of a real one.
            let path =
                path.to_str().filter(|_| self.entry.node().is_none_or(|it| it.link_count() > 0))?;
            procfs::lookup(ctx, path).or_else(|| vfs.real.lookup(path, purpose).map(Entry::Real))
        };
        let entry = mount_root.or_else(mounted).map(Entry::Mounted).or_else(below);
        let entry = entry.or_else(|| self.adopt_package_directory(ctx, name).map(Entry::Mounted));
        Place { path, entry: entry.unwrap_or(Entry::Missing) }
    }

    /// Packages create directories under `/var` and `/run` that their programs expect. Here they are
    /// empty, and appear when they are first looked up in a boot.
    fn adopt_package_directory(&self, ctx: &Context, name: &OsStr) -> Option<Handle> {
        let Node { mount, number: directory } =
            self.entry.node().filter(|_| ctx.machine.vfs.container.is_none())?;
        let is_for_state = self.path.starts_with("/var") || self.path.starts_with("/run");
        let path = is_for_state.then(|| self.path.join(name))?;
        // Packages create theirs near the top. The real machine may have any files by other names.
        if path.is_dir()
            || self.path.iter().count() <= 3
                && path.extension().is_none()
                && !path.exists()
                && !path.starts_with("/var/tmp")
        {
            files_read::record_lookup(&path, path.is_dir());
        }
        if !path.is_dir() || !ctx.machine.vfs.adopted_directories.borrow_mut().insert(path) {
            return None;
        }
        let dentry = Dentry::new(*directory, name);
        let inode = Inode::new(FileType::Directory, 0o755, mount.now());
        let number = mount.files().install(&dentry, inode);
        Some(Handle::new(mount.node(number), Some(dentry)))
    }

    /// The directory that `..` leads to. From the top of the project, it is the real one.
    pub fn parent(&self, ctx: &Context) -> Place {
        let project = ctx.machine.vfs.real.project.root();
        let real = project.filter(|_| self.path == Path::new(PROJECT_MOUNT)).map(Path::new);
        Place::at(ctx, real.unwrap_or(&self.path).parent().unwrap_or(Path::new("/")))
    }

    /// The owner and the permissions, if the file is on a mount or in an image.
    pub fn attributes(&self) -> Option<Attributes> {
        match &self.entry {
            Entry::Mounted(handle) => Some(handle.node.with(|inode| inode.attributes)),
            Entry::Real(file) => Some(file.lower.as_ref()?.attributes),
            _ => None,
        }
    }

    /// Fails with `EACCES` if the file has [`Self::attributes`], and they do not allow `access`.
    pub fn check_access(&self, user: &Credentials, access: AccessMode) -> SysResult {
        self.attributes()
            .map_or(Ok(()), |file| user.check_access(&file, self.entry.is_directory(), access))
    }

    /// Fails unless names can be looked up here.
    pub fn check_searchable(&self, ctx: &Context) -> SysResult {
        match &self.entry {
            Entry::Missing => Err(not_found(ctx, &self.path)),
            entry if !entry.is_directory() => Err(Errno::ENOTDIR),
            entry => entry.node().map_or(Ok(()), |node| node.check_access(ctx, AccessMode::X_OK)),
        }
    }

    /// The file, which is about to be changed and so must be on a mount.
    pub fn changeable(&self, ctx: &Context) -> SysResult<&Handle> {
        match &self.entry {
            Entry::Mounted(handle) => Ok(handle),
            Entry::Missing => Err(Errno::ENOENT),
            _ => Err(ctx.refuse_change(&self.path)),
        }
    }
}

/// A path that is resolved except for its last component.
pub type Parent = resolution::Parent<Place>;

impl Namespace for Context {
    type Place = Place;
    type Error = Errno;

    fn root(&self) -> Place {
        Place::root(self)
    }

    fn child(&self, directory: &Place, name: &OsStr) -> SysResult<Place> {
        if directory.entry.node().is_some_and(|node| node.link_count() == 0) {
            return Err(Errno::ENOENT);
        }
        if name.len() > NAME_BYTES_MAX {
            return Err(Errno::ENAMETOOLONG);
        }
        Ok(directory.child(self, name))
    }

    fn parent(&self, directory: &Place) -> Place {
        directory.parent(self)
    }

    fn is_directory(&self, place: &Place) -> Option<bool> {
        place.entry.exists().then(|| place.entry.is_directory())
    }

    fn link_target(&self, place: &Place) -> Option<PathBuf> {
        place.entry.link_target()
    }

    fn follow_magic_link(&self, link: &Place) -> Option<Place> {
        if let Entry::DescriptorLink(file, _) = &link.entry { Some(file.place(self)) } else { None }
    }

    fn check_searchable(&self, place: &Place) -> SysResult {
        place.check_searchable(self)
    }
}

/// Looks up the last component, without following a link.
pub fn lookup(ctx: &Context, parent: &Parent) -> SysResult<Place> {
    Walk::new(ctx).lookup(parent)
}

/// The directory `dirfd`, or the working directory.
pub fn start_of(ctx: &Context, dirfd: Fd) -> SysResult<Place> {
    if dirfd == Fd::AT_FDCWD {
        return Ok(ctx.process().working_directory.borrow().place(ctx));
    }
    Ok(ctx.file_or_path(dirfd)?.place(ctx))
}

fn begin<'a>(ctx: &'a Context, dirfd: Fd, path: &Path) -> SysResult<(Walk<'a, Context>, Parent)> {
    // An empty path fails before `dirfd` is looked at.
    if path.as_os_str().is_empty() {
        return Err(Errno::ENOENT);
    }
    let start = if path.is_absolute() { Place::root(ctx) } else { start_of(ctx, dirfd)? };
    let mut walk = Walk::new(ctx);
    let parent = walk.find_parent(start, path)?;
    Ok((walk, parent))
}

/// Resolves all but the last component.
pub fn resolve_parent(ctx: &Context, dirfd: Fd, path: &Path) -> SysResult<Parent> {
    Ok(begin(ctx, dirfd, path)?.1)
}

/// Resolves the path of a file that exists.
pub fn resolve(ctx: &Context, dirfd: Fd, path: &Path, link: LastLink) -> SysResult<Place> {
    let (mut walk, parent) = begin(ctx, dirfd, path)?;
    let (_, place) = walk.finish(parent, link, false)?;
    if place.entry.exists() { Ok(place) } else { Err(not_found(ctx, &place.path)) }
}

/// Like [`resolve`], from the working directory and through a link at the end.
pub fn resolve_from_cwd(ctx: &Context, path: &Path) -> SysResult<Place> {
    resolve(ctx, Fd::AT_FDCWD, path, LastLink::Follow)
}

/// Resolves the path of a regular file that is created if it is missing.
pub fn resolve_to_create(
    ctx: &Context,
    dirfd: Fd,
    path: &Path,
    link: LastLink,
) -> SysResult<(Parent, Place)> {
    let (mut walk, parent) = begin(ctx, dirfd, path)?;
    walk.finish(parent, link, true)
}

/// Returns `ENOENT` for a resolved path. If the program would have found the file when started from
/// the user's shell, also notes how to get that.
fn not_found(ctx: &Context, path: &Path) -> Errno {
    let machine = &ctx.machine;
    let directory = &machine.program.folder;
    let relative = path.strip_prefix(directory).ok().filter(|_| !machine.vfs.starts_in_copy);
    if let Some(relative) =
        relative.filter(|name| machine.vfs.real.project.directory.join(name).exists())
    {
        let text = format!(
            "{} did not find `{}` in its working directory {directory}, but your directory has it; \
             to start in a copy of yours, pass `--copy-project` to `storm`, or set \
             `copy_project = \"on\"` beside the command in the scenario",
            ctx.process().image().name(),
            relative.display()
        );
        machine.host.note(NoteKind::Hint, &text);
    }
    Errno::ENOENT
}
