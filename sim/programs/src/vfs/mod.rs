//! The files that programs see. The simulated disk is mounted at `/`, over a read-only view of the
//! real machine and generated files such as those in `/proc`. `/run` and `/dev/shm` are tmpfs. On a
//! host with an image, that image takes the place of the real machine, and `/run` is on the disk.
//!
//! The `filesystem` crate models the contents of a mount and their durability. This module adds
//! paths, permissions, open files, mappings and notifications.

mod container_mounts;
mod directory;
pub mod image_root;
mod indexes;
mod initial;
pub mod inotify;
mod kernel;
pub mod locks;
mod mappings;
mod metadata;
mod mount;
pub mod namespace;
mod open;
mod overlay;
pub mod path;
mod procfs;
mod read_only;
mod real;
mod regular;
mod seals;
mod shm;
mod write_errors;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use filesystem::device::{Device as BlockDevice, SharedFileSystem};
use filesystem::{FileSystem, ROOT, Tree};
use host::{Host, Rng};

pub use directory::{Directory, Location};
pub use initial::disk_tree;
pub use mappings::{
    MapRequest, copy_to_memory_file, guards, map_real_file, memory_file, path_for_tracees,
};
pub use metadata::Metadata;
pub use mount::{Handle, Mount, Node, NodeId};
pub use open::open;
pub use overlay::ANY_OWNER;
pub use read_only::{Device, ReadOnlyFile};
pub use real::{PROJECT_MTIME, RealKind};
pub use regular::{RegularFile, truncate};
pub use write_errors::WriteErrors;

use crate::abi::{Errno, SysResult, USER_ID};
use crate::fd::OpenFile;
use crate::launch::{Container, Launch, Volume};
use crate::machine::MEMORY_BYTES;
use crate::variation::Installation;
use container_mounts::ContainerStart;
use kernel::Kernel;
use mount::Mounter;

/// Where a tmpfs is mounted.
const TMPFS_MOUNT_POINTS: [&str; 2] = ["/dev/shm", "/run"];
/// The default size of a tmpfs.
const TMPFS_BYTES: u64 = MEMORY_BYTES / 2;

/// The values of `st_dev`.
const DISK_DEVICE: u64 = 1;
const GENERATED_DEVICE: u64 = 2;
const REAL_DEVICE: u64 = 3;
const FIRST_FREE_DEVICE: u64 = 4;

/// The contents of the tmpfs mounts. They survive the processes, but not a power loss. A
/// container has none here, because it gets new ones at each start.
#[derive(Clone)]
pub struct TmpfsContents(Vec<(PathBuf, SharedFileSystem)>);

impl TmpfsContents {
    /// Empty, apart from the initial files that belong there.
    pub fn new(host: &Host, launch: &Launch) -> io::Result<TmpfsContents> {
        let now = mount::now(&host.clock());
        let new = |point: &str| {
            Ok((
                point.into(),
                in_memory(initial::tmpfs_tree(launch, Path::new(point), now)?, TMPFS_BYTES),
            ))
        };
        let points = TMPFS_MOUNT_POINTS.into_iter().filter(|_| launch.container.is_none());
        points.map(new).collect::<io::Result<_>>().map(TmpfsContents)
    }
}

/// A file system in memory with the files of a new disk.
pub fn scratch_disk(host: &Host, launch: &Launch) -> io::Result<SharedFileSystem> {
    Ok(in_memory(disk_tree(launch, mount::now(&host.clock()))?, TMPFS_BYTES))
}

fn in_memory(tree: Tree, capacity_bytes: u64) -> SharedFileSystem {
    SharedFileSystem::new(FileSystem::in_memory(tree, capacity_bytes))
}

/// The file systems of a host, and the kernel's state for their files.
pub struct Vfs {
    pub disk: Rc<Mount>,
    /// Each tmpfs and shared volume, and the volumes inside those.
    other_mounts: Vec<Rc<Mount>>,
    /// Holds the files of `memfd_create`. No path leads to it.
    pub memfd_mount: Rc<Mount>,
    pub real: real::RealFiles,
    pub container: Option<Arc<Container>>,
    /// The files such as `/etc/hosts` that a container has written. It gets new ones at each start.
    written_runtime_files: RefCell<BTreeMap<PathBuf, Handle>>,
    pub kernel: Rc<Kernel>,
    pub mappings: Rc<mappings::Mappings>,
    /// Whether a task of this machine collects the stores to mappings.
    is_collector_running: Cell<bool>,
    pub locks: locks::Locks,
    pub seals: seals::Seals,
    pub shm: shm::Segments,
    /// The directories of packages that have been added in this boot. See `path`.
    adopted_directories: RefCell<BTreeSet<PathBuf>>,
    /// Whether the working directory is a copy of the project, or belongs to an image.
    starts_in_copy: bool,
    /// Whether `crash` runs the program. Stores to mappings are then collected before every syscall,
    /// so that a recording has them in order with all other operations.
    pub is_crash_test: bool,
    /// The number of pipes, sockets and the like that have been given an inode number.
    anonymous_inode_count: Cell<u64>,
    /// Decides whether a new name fits in its directory on a full disk.
    full_disk_rng: RefCell<Rng>,
}

impl Vfs {
    /// Mounts the file systems. The first boot also fills the disk.
    pub fn mount(
        host: &Host,
        launch: &Launch,
        tmpfs: &TmpfsContents,
        installation: &Installation,
    ) -> io::Result<Vfs> {
        let now = mount::now(&host.clock());
        let device = host.service::<Box<dyn BlockDevice>>();
        let device = device.filter(|_| launch.scratch_disk.is_none() && !launch.has_fresh_files);
        let is_shared = launch.container.as_ref().is_some_and(|it| it.has_shared_volumes());
        let new_tree = || if is_shared { Ok(Tree::new(now)) } else { disk_tree(launch, now) };
        let disk = match &device {
            _ if let Some(files) = &launch.scratch_disk => files.clone(),
            Some(device) if let Some(files) = device.mount() => files,
            Some(device) => device.format(new_tree()?, launch.effective_crash_model()),
            // Without a simulated disk, as on a real host, the files last as long as the program.
            None => in_memory(new_tree()?, TMPFS_BYTES),
        };
        let is_crash_test = launch.disk_image.is_some();
        // A crash test and `init` pass on only their trees, which do not have the reused numbers.
        if installation.reuses_inode_numbers && device.is_some() && !is_crash_test {
            disk.borrow().reuse_inode_numbers();
        }
        // A crash test has one seed, and its commands take almost no time.
        let is_coarse = installation.has_coarse_file_times && !is_crash_test;
        let resolution = if is_coarse { installation.tick } else { Duration::from_nanos(1) };
        let kernel = if is_shared { Kernel::shared(disk) } else { Kernel::new(disk) };
        let mounter = Mounter { host, device: device.map(Rc::from), time_resolution: resolution };
        let memfd = kernel.tmpfs(None, || Ok(in_memory(Tree::new(now), TMPFS_BYTES)))?;
        let (disk, other_mounts) = if let Some(container) = &launch.container {
            ContainerStart { host, launch, container, kernel: &kernel, mounter: &mounter, now }
                .mount()?
        } else {
            let mount = |(point, files): &(PathBuf, SharedFileSystem)| {
                Ok(mounter.in_memory(point, &kernel.tmpfs(None, || Ok(files.clone()))?, ROOT))
            };
            let others = tmpfs.0.iter().map(mount).collect::<io::Result<_>>()?;
            (mounter.on_disk("/".as_ref(), &kernel.disk, ROOT), others)
        };
        Ok(Vfs {
            disk,
            other_mounts,
            memfd_mount: mounter.in_memory("/".as_ref(), &memfd, ROOT),
            real: real::RealFiles::new(launch.project.clone(), launch.program.shown.clone()),
            container: launch.container.clone(),
            written_runtime_files: RefCell::default(),
            mappings: kernel.mappings.clone(),
            is_collector_running: Cell::new(false),
            locks: locks::Locks::new(kernel.locks.clone(), memfd.id),
            kernel,
            seals: seals::Seals::default(),
            shm: shm::Segments::default(),
            adopted_directories: RefCell::default(),
            starts_in_copy: launch.copies_project || launch.container.is_some(),
            is_crash_test,
            anonymous_inode_count: Cell::new(0),
            full_disk_rng: RefCell::new(host.rng("full disk", launch.program.run)),
        })
    }

    /// The `st_ino` of a file that no path leads to.
    fn anonymous_inode_number(&self, file: &OpenFile) -> u64 {
        *file.anonymous_inode_number().get_or_init(|| {
            self.anonymous_inode_count.update(|count| count + 1);
            self.anonymous_inode_count.get()
        })
    }

    /// The uid and gid of generated files.
    fn system_owner(&self) -> u32 {
        if self.container.is_some() { 0 } else { USER_ID }
    }

    fn volume_of(&self, path: &Path) -> Option<&Volume> {
        self.container.as_ref()?.volume_of(path)
    }

    /// Fails if the resolved `path` is in a read-only volume.
    pub fn check_not_read_only(&self, path: &Path) -> SysResult {
        if self.volume_of(path).is_some_and(|it| it.is_read_only) {
            Err(Errno::EROFS)
        } else {
            Ok(())
        }
    }

    /// Whether programs at the resolved `path` must not run.
    pub fn forbids_exec(&self, path: &Path) -> bool {
        self.volume_of(path).is_some_and(|it| it.options.forbids_exec)
    }

    fn mount_at(&self, path: &Path) -> Option<&Rc<Mount>> {
        self.other_mounts.iter().find(|mount| mount.point.as_os_str() == path.as_os_str())
    }

    /// `node`, which another container may have opened, with the access to the disk of this one.
    fn with_own_device(&self, node: &Node) -> Node {
        if node.mount.id == self.disk.id { self.disk.node(node.number) } else { node.clone() }
    }
}
