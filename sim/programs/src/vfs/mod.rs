//! The file system that programs see: the simulated disk, overlaid on a read-only view of the real
//! machine, and generated files such as those in `/proc`.

mod directory;
mod disk;
mod file;
pub mod locks;
mod mappings;
mod metadata;
mod names;
pub mod path;
mod procfs;
mod real;
mod shm;

use std::io;
use std::rc::Rc;

use host::Host;

pub use directory::Directory;
pub use disk::{DirtyPages, Inode, device_of};
pub use file::{Device, DiskFile, ReadOnlyFile, open};
pub use mappings::{MapRequest, SharedMapping, map_real_file};
pub use metadata::Metadata;
pub use names::InodeKind;
pub use real::RealKind;

use crate::fd::Fifos;
use crate::launch::Launch;
use crate::sched::Tasks;

/// The file systems of a host, and the kernel's state for their files.
pub struct Vfs {
    pub disk: disk::Disk,
    pub real: real::RealFiles,
    pub mappings: mappings::Mappings,
    pub locks: locks::Locks,
    pub fifos: Fifos,
    pub shm: shm::Segments,
    /// Whether the working directory is a copy of the project.
    starts_in_copy: bool,
}

impl Vfs {
    /// `page_cache` is what the previous boot left in memory, or `None` after a power loss.
    pub async fn mount(
        host: &Host,
        tasks: &Rc<Tasks>,
        launch: &Launch,
        page_cache: Option<DirtyPages>,
    ) -> io::Result<Vfs> {
        Ok(Vfs {
            disk: disk::Disk::mount(host, tasks, launch, page_cache).await?,
            real: real::RealFiles::new(launch.project.clone(), launch.program.shown.clone()),
            mappings: mappings::Mappings::default(),
            locks: locks::Locks::default(),
            fifos: Fifos::default(),
            shm: shm::Segments::default(),
            starts_in_copy: launch.copies_project,
        })
    }
}
