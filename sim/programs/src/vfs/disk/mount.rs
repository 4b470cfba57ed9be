//! Mounts the simulated disk at the start of a boot, and fills it at the first.

use std::cell::{Cell, RefCell};
use std::io;
use std::rc::Rc;
use std::task::Poll;

use host::{Host, OpenMode};

use super::journal::JournalState;
use super::{DISK_DEVICE, Disk, IO_CLASS, Inode, device_of, to_chunks};
use crate::launch::{InitialFile, Launch};
use crate::sched::Tasks;
use crate::vfs::InodeKind;
use crate::vfs::names::{decode, encode};

/// The directories that every host has.
const DIRECTORIES: &[&str] = &[
    "/", "/data", "/dev", "/dev/shm", "/home", "/run", "/tmp", "/var", "/var/lib", "/var/log",
    "/var/run", "/var/tmp",
];
/// Exists while the initial files are being written, so that a fault in the meantime makes the next
/// boot start over. No path encodes to this name.
const INSTALLING_MARKER: &str = "/installing";

/// Ranges of a file, as offsets and data.
type Extents = Vec<(u64, Vec<u8>)>;

/// Data that was written through shared mappings and has not reached the simulated disk, by stored
/// name. It survives a crash, as the page cache does.
#[derive(Clone, Default)]
pub struct DirtyPages(Vec<(String, Extents)>);

impl DirtyPages {
    pub fn add(&mut self, inode: &Inode, extents: Extents) {
        if inode.link_count() > 0 && !extents.is_empty() {
            self.0.push((inode.stored_name(), extents));
        }
    }
}

impl Disk {
    pub async fn mount(
        host: &Host,
        tasks: &Rc<Tasks>,
        launch: &Launch,
        page_cache: Option<DirtyPages>,
    ) -> io::Result<Disk> {
        let disk = Disk {
            device: host.disk(),
            clock: host.clock(),
            journal: JournalState::new(launch.program.journal, host, tasks),
            inodes: RefCell::default(),
            next_inode_number: Cell::new(2),
            removed_directories: RefCell::default(),
        };
        for directory in DIRECTORIES.iter().copied().chain([launch.program.folder.as_str()]) {
            disk.insert(directory, InodeKind::Directory, 0o755);
        }
        let stored_names = disk.device.list("").await?;
        if stored_names.is_empty() || stored_names.iter().any(|name| name == INSTALLING_MARKER) {
            disk.install(launch.initial_files()?).await?;
            return Ok(disk);
        }
        for name in stored_names {
            let (path, kind, permissions) = decode(&name);
            if page_cache.is_none() && device_of(&path) != DISK_DEVICE {
                disk.device.remove(&name).await?;
            } else {
                disk.insert(&path, kind, permissions);
            }
        }
        for (name, extents) in page_cache.unwrap_or_default().0 {
            let extents = extents.iter().map(|(offset, data)| (*offset, to_chunks(data))).collect();
            disk.device.open(&name, OpenMode::Existing).await?.write_at(IO_CLASS, extents).await?;
        }
        Ok(disk)
    }

    /// Writes the initial files durably.
    async fn install(&self, files: Vec<(String, InitialFile)>) -> io::Result<()> {
        if files.is_empty() {
            return Ok(());
        }
        self.device.open(INSTALLING_MARKER, OpenMode::CreateIfMissing).await?;
        self.device.sync_dir().await?;
        let mut fsyncs = Vec::new();
        for (path, file) in files {
            let ancestors = path.match_indices('/').skip(1).map(|(slash, _)| &path[..slash]);
            for directory in ancestors.filter(|directory| self.lookup(directory).is_none()) {
                self.install_name(directory, InodeKind::Directory).await?;
            }
            match file {
                InitialFile::Directory => {
                    drop(self.install_name(&path, InodeKind::Directory).await?)
                }
                InitialFile::Link(target) => {
                    drop(self.install_name(&path, InodeKind::Link(target)).await?)
                }
                InitialFile::File(content) => {
                    let file = self.install_name(&path, InodeKind::File).await?;
                    file.append(IO_CLASS, content.into()).await?;
                    fsyncs.push(Box::pin(async move { file.sync(IO_CLASS).await }));
                }
            }
        }
        join_all(fsyncs).await?;
        self.device.sync_dir().await?;
        self.device.remove(INSTALLING_MARKER).await?;
        self.device.sync_dir().await
    }

    async fn install_name(&self, path: &str, kind: InodeKind) -> io::Result<host::File> {
        let permissions = kind.default_permissions();
        let file = self.device.open(&encode(path, &kind, permissions), OpenMode::Fresh).await?;
        self.insert(path, kind, permissions);
        Ok(file)
    }
}

/// Starts all operations, and waits for them in order.
async fn join_all(operations: Vec<impl Future<Output = io::Result<()>> + Unpin>) -> io::Result<()> {
    let mut pending = Vec::new();
    for mut operation in operations {
        let start =
            std::future::poll_fn(|cx| Poll::Ready(std::pin::Pin::new(&mut operation).poll(cx)));
        match start.await {
            Poll::Ready(result) => result?,
            Poll::Pending => pending.push(operation),
        }
    }
    for operation in pending {
        operation.await?;
    }
    Ok(())
}
