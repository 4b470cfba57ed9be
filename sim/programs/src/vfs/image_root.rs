//! What the file systems of a host with an image contain before its first program starts.

use std::collections::BTreeSet;
use std::io;
use std::path::{Component, Path, PathBuf};

use filesystem::resolution::SYMLINKS_MAX;
use filesystem::{FileType, Inode, ROOT, Timestamp, Tree};

use super::PROJECT_MTIME;
use super::overlay::{self, LowerEntry};
use super::path::Purpose;
use crate::files_read::{self, FileAccess};
use crate::launch::{Container, Launch, VolumeSource};

/// The file system that is mounted at `point`: the disk for `/`, and otherwise a tmpfs.
pub fn tree(
    container: &Container,
    launch: &Launch,
    point: &Path,
    now: Timestamp,
) -> io::Result<Tree> {
    let is_disk = point.parent().is_none();
    let mut builder = if is_disk {
        Builder::of_image(container)
    } else {
        Builder::new(container, directory(0o1777))
    };
    let inside = |path: &Path| {
        let path = resolve_in_image(container, path);
        path.strip_prefix(point).ok().filter(|rest| *rest != Path::new("")).map(Path::to_path_buf)
    };
    if is_disk {
        builder.ensure_directory("/etc".as_ref());
    }
    for volume in &container.volumes {
        let Some(path) = inside(&volume.target) else { continue };
        let of_image =
            container.image.resolve(&volume.target).map(|id| LowerEntry::of_image(container, id));
        let entry = match &volume.source {
            VolumeSource::Bind(source) => LowerEntry::of_real(container, source.clone()),
            // A volume starts with the image's files, even below a bind mount.
            VolumeSource::Disk | VolumeSource::Tmpfs => of_image,
        };
        let inode = match entry {
            Some(LowerEntry { inode, contents: Some((real, _)) }) => {
                if matches!(volume.source, VolumeSource::Bind(_)) {
                    files_read::record(&real, FileAccess::Read);
                }
                overlay::load(&real, inode.attributes)?
            }
            Some(entry) => entry.inode,
            None => directory(0o755),
        };
        builder.mount(&path, inode);
    }
    inside(launch.program.folder.as_ref()).inspect(|path| builder.ensure_directory(path));
    for (path, inode) in launch.initial_files(now)? {
        if let Some(path) = inside(&path) {
            let path = builder.resolve(&path);
            builder.tree.install(&path, container.owned(inode));
        }
    }
    Ok(builder.tree)
}

/// Follows the image's links in `path`, which need not exist.
pub fn resolve_in_image(container: &Container, path: &Path) -> PathBuf {
    Builder::of_image(container).resolve(path)
}

/// The paths of the entries of `directory` on the disk `tree`, in order.
pub fn list(container: &Container, tree: &Tree, directory: &Path) -> BTreeSet<PathBuf> {
    let mut builder = Builder { container, tree: tree.clone() };
    let resolved = builder.resolve(directory);
    let Some(inode) = builder.tree.find(&resolved).map(|number| &builder.tree[number]) else {
        return BTreeSet::new();
    };
    let own = inode.entries().map(|(name, _)| name.into());
    own.chain(overlay::names(container, inode)).map(|name| directory.join(name)).collect()
}

/// A directory that the container runtime creates.
fn directory(permissions: u32) -> Inode {
    let mut inode = Inode::new(FileType::Directory, permissions, PROJECT_MTIME);
    inode.attributes.uid = 0;
    inode.attributes.gid = 0;
    inode
}

struct Builder<'a> {
    container: &'a Container,
    tree: Tree,
}

impl<'a> Builder<'a> {
    fn new(container: &'a Container, root: Inode) -> Builder<'a> {
        let mut tree = Tree::new(root.born);
        tree.modify(ROOT, |inode| *inode = root);
        Builder { container, tree }
    }

    fn of_image(container: &'a Container) -> Builder<'a> {
        let mut root = LowerEntry::of_image(container, images::ROOT).inode;
        // Runtimes ignore the attributes that a layer has for the root.
        root.attributes = directory(0o755).attributes;
        Builder::new(container, root)
    }

    /// Returns `path` without links, and installs or creates the directories on the way. Unlike
    /// a syscall's resolution it cannot fail, because a mount point need not exist.
    fn resolve(&mut self, path: &Path) -> PathBuf {
        let mut resolved = PathBuf::from("/");
        let mut rest = path.to_path_buf();
        let mut link_count = 0;
        while let Some(component) = rest.components().next() {
            let mut next: PathBuf = rest.components().skip(1).collect();
            match component {
                Component::RootDir => resolved = "/".into(),
                Component::ParentDir => _ = resolved.pop(),
                Component::Normal(name) => {
                    let parent = self.tree.install(&resolved, directory(0o755));
                    resolved.push(name);
                    let lower = LowerEntry::find(
                        self.container,
                        &self.tree[parent],
                        name,
                        Purpose::Resolution,
                    );
                    if let Some(LowerEntry { inode, contents: None }) = lower {
                        self.tree.install(&resolved, inode);
                    }
                    let target =
                        self.tree.child(parent, name).and_then(|it| self.tree[it].link_target());
                    if let Some(target) = target.filter(|_| link_count < SYMLINKS_MAX) {
                        link_count += 1;
                        next = Path::new(target).join(next);
                        resolved.pop();
                    }
                }
                Component::CurDir | Component::Prefix(_) => {}
            }
            rest = next;
        }
        resolved
    }

    fn ensure_directory(&mut self, path: &Path) {
        let path = self.resolve(path);
        self.tree.install(&path, directory(0o755));
    }

    /// Puts `inode` in the place of whatever the image has at `path`.
    fn mount(&mut self, path: &Path, inode: Inode) {
        let path = self.resolve(path);
        let attributes = inode.attributes;
        let lower = inode.lower().cloned();
        let number = self.tree.install(&path, inode);
        self.tree.modify(number, |inode| {
            inode.attributes = attributes;
            inode.set_lower(lower);
        });
    }
}
