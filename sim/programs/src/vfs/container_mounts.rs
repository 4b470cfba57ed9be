//! Starts a container as its engine does: creates or replaces its root on the disk, and mounts its
//! volumes.
//!
//! A container without shared volumes has the whole disk. Otherwise its root is the directory `/HOST`,
//! and the shared volumes are in `/volumes`. Its other volumes are directories below its root.

use std::ffi::OsStr;
use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use filesystem::{Dentry, FileSystem, Inode, InodeNumber, LowerDirectory, ROOT, Timestamp, Tree};
use host::simulated::services::SHARED_VOLUMES_DIRECTORY;
use host::{Host, NoteKind};

use super::image_root::{self, directory};
use super::kernel::Kernel;
use super::mount::{Mount, Mounter};
use super::overlay::{self, ANY_OWNER, LowerEntry};
use super::path::Purpose;
use super::{TMPFS_BYTES, in_memory};
use crate::launch::{Container, Instance, Launch, Volume, VolumeSource};

/// How many of the files that a re-creation has deleted are named.
const NAMED_FILES_MAX: usize = 4;

/// One start of a container.
pub(super) struct ContainerStart<'a> {
    pub host: &'a Host,
    pub launch: &'a Launch,
    pub container: &'a Container,
    pub kernel: &'a Kernel,
    pub mounter: &'a Mounter<'a>,
    pub now: Timestamp,
}

/// What a start has done to the container.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Creation {
    First,
    Replaced,
    Unchanged,
}

impl ContainerStart<'_> {
    /// Returns the root, and the other mounts.
    pub fn mount(&self) -> io::Result<(Rc<Mount>, Vec<Rc<Mount>>)> {
        let (root, creation) = self.prepare_root()?;
        let mut mounts: Vec<Rc<Mount>> = Vec::new();
        for volume in &self.container.volumes {
            let outer = mounts.iter().rfind(|mount| volume.target.starts_with(&mount.point));
            let mount = match &volume.options.shared_name {
                _ if volume.source == VolumeSource::Tmpfs => self.mount_tmpfs(volume)?,
                Some(name) => self.mount_shared(volume, name, creation)?,
                // The outer mount hides the volume's directory.
                None if outer.is_some() => {
                    let inside = volume.target.strip_prefix("/").unwrap_or(&volume.target);
                    let inode =
                        self.reach(&mut self.kernel.disk.files.borrow(), root, inside, false)?;
                    self.mounter.on_disk(&volume.target, &self.kernel.disk, inode)
                }
                None => continue,
            };
            if let Some(outer) = outer {
                let inside = volume.target.strip_prefix(&outer.point).unwrap_or(&volume.target);
                let is_file = !mount.root().with(Inode::is_directory);
                let top = outer.root().number;
                self.reach(&mut outer.files(), top, inside, is_file)?;
            }
            mounts.push(mount);
        }
        Ok((self.mounter.on_disk("/".as_ref(), &self.kernel.disk, root), mounts))
    }

    fn prepare_root(&self) -> io::Result<(InodeNumber, Creation)> {
        let mut files = self.kernel.disk.files.borrow();
        let own = if self.container.has_shared_volumes() { self.host.name() } else { "" };
        let root = files.ensure_directory(ROOT, own.as_ref());
        let new = &self.container.instance;
        let tree = || image_root::root_tree(self.container, self.launch, self.now);
        let Some(old) = files.tree()[root].lower().and_then(overlay::instance_of) else {
            // A crash test supplies the disk.
            if root != ROOT {
                files.install_tree(root, &tree()?);
            }
            return Ok((root, Creation::First));
        };
        if old.image.id == new.image.id && old.recreation_count == new.recreation_count {
            return Ok((root, Creation::Unchanged));
        }
        let kept = new.lasting_targets.iter().filter(|it| old.lasting_targets.contains(it));
        let kept: Vec<PathBuf> = kept.map(|target| target.iter().skip(1).collect()).collect();
        let tree = tree()?;
        let deleted = files.replace_directory(root, &tree, &kept);
        drop(files);
        self.note_deleted(deleted, &tree);
        Ok((root, Creation::Replaced))
    }

    fn note_deleted(&self, mut deleted: Vec<PathBuf>, replacement: &Tree) {
        deleted.retain(|path| replacement.find(path).is_none());
        let is_scratch = |path: &PathBuf| {
            ["tmp", "run", "var/tmp", "var/run", "var/log", "var/cache"]
                .iter()
                .any(|it| path.starts_with(it))
                || path.iter().any(|name| name == "__pycache__")
        };
        deleted.sort_by_key(is_scratch);
        if deleted.is_empty() {
            return;
        }
        let names = deleted.iter().take(NAMED_FILES_MAX).map(|path| format!("/{}", path.display()));
        let text = format!(
            "the new container of {} lacks the files that the old one wrote outside its volumes: {}{}",
            self.host.name(),
            names.collect::<Vec<_>>().join(", "),
            if deleted.len() > NAMED_FILES_MAX { ", ..." } else { "" }
        );
        self.host.note(NoteKind::Hint, &text);
    }

    fn mount_tmpfs(&self, volume: &Volume) -> io::Result<Rc<Mount>> {
        let superblock = self.kernel.tmpfs(volume.options.shared_name.as_deref(), || {
            let tree = image_root::tmpfs_tree(self.container, self.launch, volume, self.now)?;
            Ok(in_memory(tree, volume.options.size_bytes.unwrap_or(TMPFS_BYTES)))
        })?;
        let root =
            self.reach(&mut superblock.files.borrow(), ROOT, &volume.options.subpath, false)?;
        Ok(self.mounter.in_memory(&volume.target, &superblock, root))
    }

    fn mount_shared(
        &self,
        volume: &Volume,
        name: &str,
        creation: Creation,
    ) -> io::Result<Rc<Mount>> {
        let mut files = self.kernel.disk.files.borrow();
        let dentry =
            Dentry::new(files.ensure_directory(ROOT, SHARED_VOLUMES_DIRECTORY.as_ref()), name);
        let existing = files.tree().lookup(&dentry);
        let top = match existing {
            Some(top) => top,
            None => files.install(&dentry, self.new_shared_root(volume)?),
        };
        let root = self.reach(&mut files, top, &volume.options.subpath, false)?;
        if volume.source == VolumeSource::Disk && !volume.options.starts_empty {
            self.populate(&mut files, root, &volume.target, creation);
        }
        drop(files);
        Ok(self.mounter.on_disk(&volume.target, &self.kernel.disk, root))
    }

    fn new_shared_root(&self, volume: &Volume) -> io::Result<Inode> {
        let bound = match &volume.source {
            VolumeSource::Bind(source) => LowerEntry::of_real(self.container, source.clone()),
            _ => None,
        };
        let mut inode = match (bound, &volume.options.origin_image) {
            (Some(entry), _) => entry.with_owner(ANY_OWNER).load(true)?,
            (None, Some(reference)) => {
                let image = images::open(reference, &self.launch.project.directory);
                let image = image.map_err(|error| io::Error::other(error.to_string()))?;
                let id = image.resolve(&volume.options.origin_path);
                let instance =
                    Instance { image, recreation_count: 0, lasting_targets: Vec::new() }.into();
                let inode = id.map(|id| LowerEntry::of_image(&instance, id).inode);
                inode.filter(Inode::is_directory).unwrap_or_else(|| directory(0o755))
            }
            (None, None) => directory(0o755),
        };
        volume.set_ownership(&mut inode.attributes);
        Ok(inode)
    }

    /// Gives an empty volume the image's files at `target`. Compose creates all containers before it
    /// starts any, so what others have written by the first start does not count.
    /// Source: `populateVolume` in moby's daemon.
    fn populate(
        &self,
        files: &mut FileSystem,
        root: InodeNumber,
        target: &Path,
        creation: Creation,
    ) {
        let Some(id) = self.container.image.resolve(target) else { return };
        let mut template = LowerEntry::of_image(&self.container.instance, id).inode;
        let volume = &files.tree()[root];
        let is_empty = match creation {
            Creation::First => !volume.lower().is_some_and(has_entries),
            Creation::Replaced => {
                volume.entries().next().is_none()
                    && overlay::names(self.container, volume).is_empty()
            }
            Creation::Unchanged => false,
        };
        let new = directory(0o755).attributes;
        let now = volume.attributes;
        if (now.uid, now.gid, now.permissions) != (new.uid, new.gid, new.permissions) {
            template.attributes = now;
        }
        if is_empty && template.is_directory() && volume.is_directory() {
            files.adopt(root, &template);
        }
    }

    /// The inode at the relative `path` below `top`. What is missing is created, as for a mount point.
    fn reach(
        &self,
        files: &mut FileSystem,
        top: InodeNumber,
        path: &Path,
        is_file: bool,
    ) -> io::Result<InodeNumber> {
        let names: Vec<&OsStr> = path.iter().collect();
        names.iter().enumerate().try_fold(top, |parent, (index, name)| {
            let dentry = Dentry::new(parent, name);
            if let Some(existing) = files.tree().lookup(&dentry) {
                return Ok(existing);
            }
            let above = &files.tree()[parent];
            if !above.is_directory() {
                let why =
                    format!("cannot mount `{}`: a part of it is not a directory", path.display());
                return Err(io::Error::new(io::ErrorKind::NotADirectory, why));
            }
            let is_bound = matches!(above.lower(), Some(LowerDirectory::Real(_)));
            let inode = match LowerEntry::find(self.container, above, name, Purpose::Resolution) {
                Some(entry) => entry.load(is_bound)?,
                None if is_file && index + 1 == names.len() => image_root::file("", 0o644),
                None => directory(0o755),
            };
            Ok(files.install(&dentry, inode))
        })
    }
}

/// Whether an image has files in this directory, even if they have been deleted since.
fn has_entries(lower: &LowerDirectory) -> bool {
    overlay::image_entries(lower).is_some_and(|entries| !entries.is_empty())
}
