//! What the file systems of a host with an image contain before its first program starts.

use std::collections::BTreeSet;
use std::io;
use std::path::{Component, Path, PathBuf};

use filesystem::resolution::SYMLINKS_MAX;
use filesystem::{FileType, Inode, InodeNumber, ROOT, Timestamp, Tree};

use super::PROJECT_MTIME;
use super::overlay::{self, LowerEntry};
use super::path::Purpose;
use crate::launch::{Container, Launch, Volume, VolumeSource};
use crate::stop_faults;

/// The root of a new container, with the volumes that are a part of it and the points of the others.
pub fn root_tree(container: &Container, launch: &Launch, now: Timestamp) -> io::Result<Tree> {
    let mut builder = Builder::of_image(container);
    builder.ensure_directory("/etc".as_ref());
    // Programs look for this file to tell that they are in a container.
    builder.tree.install("/.dockerenv".as_ref(), file("", 0o755));
    for volume in container.volumes.iter().filter(|it| it.target.parent().is_some()) {
        let of_image = || {
            Some(LowerEntry::of_image(
                &container.instance,
                container.image.resolve(&volume.target)?,
            ))
        };
        let entry = match &volume.source {
            // The mount of a shared one hides this, but the search for test commands finds it.
            VolumeSource::Bind(source) => {
                let path = source.iter().chain(&volume.options.subpath).collect();
                LowerEntry::of_real(container, path).map(|it| it.load(true))
            }
            VolumeSource::Text(text) => Some(Ok(file(text, 0o444))),
            _ if volume.options.starts_empty => None,
            // A volume starts with the image's files, even below a bind mount.
            VolumeSource::Disk | VolumeSource::Tmpfs => of_image().map(|it| it.load(false)),
        };
        let mut inode = entry.transpose()?.unwrap_or_else(|| directory(0o755));
        volume.set_ownership(&mut inode.attributes);
        builder.mount(&volume.target, inode);
    }
    builder.add_initial_files(launch, "/".as_ref(), now)
}

/// The contents of a tmpfs when it is mounted.
pub(super) fn tmpfs_tree(
    container: &Container,
    launch: &Launch,
    volume: &Volume,
    now: Timestamp,
) -> io::Result<Tree> {
    let mut root = directory(0o1777);
    volume.set_ownership(&mut root.attributes);
    let mut builder = Builder::new(container, root);
    if let Ok(path) =
        resolve_in_image(container, stop_faults::PATH.as_ref()).strip_prefix(&volume.target)
        && path.iter().count() == 1
    {
        builder.tree.install(&Path::new("/").join(path), file(stop_faults::executable(), 0o755));
    }
    builder.add_initial_files(launch, &volume.target, now)
}

/// Follows the image's links in `path`, which need not exist.
pub fn resolve_in_image(container: &Container, path: &Path) -> PathBuf {
    Builder::of_image(container).resolve(path)
}

/// The paths of the entries of `directory` in the container whose root is `root` on the disk `tree`.
pub fn list(
    container: &Container,
    tree: &Tree,
    root: InodeNumber,
    directory: &Path,
) -> BTreeSet<PathBuf> {
    let tree = if root == ROOT { tree.clone() } else { tree.subtree(root) };
    let mut builder = Builder { container, tree };
    let resolved = builder.resolve(directory);
    let Some(inode) = builder.tree.find(&resolved).map(|number| &builder.tree[number]) else {
        return BTreeSet::new();
    };
    let own = inode.entries().map(|(name, _)| name.into());
    own.chain(overlay::names(container, inode)).map(|name| directory.join(name)).collect()
}

/// A directory that the container runtime creates.
pub(super) fn directory(permissions: u32) -> Inode {
    owned_by_root(Inode::new(FileType::Directory, permissions, PROJECT_MTIME))
}

/// A file that the container runtime creates.
pub(super) fn file(data: impl AsRef<[u8]>, permissions: u32) -> Inode {
    owned_by_root(Inode::file(data.as_ref().to_vec(), permissions, PROJECT_MTIME))
}

fn owned_by_root(mut inode: Inode) -> Inode {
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
        let mut root = LowerEntry::of_image(&container.instance, images::ROOT).inode;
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

    /// Adds the working directory and the files of `launch`, as far as they are below `point`.
    fn add_initial_files(
        mut self,
        launch: &Launch,
        point: &Path,
        now: Timestamp,
    ) -> io::Result<Tree> {
        let container = self.container;
        let inside = |path: &Path| {
            let path = resolve_in_image(container, path);
            path.strip_prefix(point)
                .ok()
                .filter(|rest| *rest != Path::new(""))
                .map(Path::to_path_buf)
        };
        inside(launch.program.folder.as_ref()).inspect(|path| self.ensure_directory(path));
        for (path, inode) in launch.initial_files(now)? {
            if let Some(path) = inside(&path) {
                let path = self.resolve(&path);
                self.tree.install(&path, container.owned(inode));
            }
        }
        Ok(self.tree)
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
