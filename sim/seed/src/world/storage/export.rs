//! Hands the files of each host to a probe, for `state --export`.

use std::path::Path;

use filesystem::crash::HostFiles;
use filesystem::device::SharedFileSystem;
use filesystem::{FileSystem, Inode, Timestamp, Tree};

use super::{Storage, linux};
use crate::model::files::Files;
use crate::world::env::Env;

fn tree_of(files: &Files) -> Tree {
    let mut tree = Tree::new(Timestamp::default());
    for (path, file) in files.list("").iter().filter_map(|path| Some((path, files.find(path)?))) {
        let data = files.read_at(file, 0, u64::MAX).to_bytes();
        tree.install(&Path::new("/").join(path), Inode::file(data, 0o644, Timestamp::default()));
    }
    tree
}

impl Storage {
    /// Does nothing unless the run has a probe.
    pub(crate) fn export_to_probe(&self, env: &Env) {
        let Some(probe) = linux::probe(env) else { return };
        for (host, disk) in self.disks.iter().enumerate() {
            let files = match &disk.linux {
                Some(linux) => HostFiles {
                    cached: linux.shared().clone(),
                    durable: linux.durable_copy().tree().clone(),
                },
                None => HostFiles {
                    cached: SharedFileSystem::new(FileSystem::in_memory(tree_of(disk.files()), 0)),
                    durable: tree_of(&disk.files().durable_copy()),
                },
            };
            probe.observed().host_files.insert(env.hosts[host].name().to_string(), files);
        }
    }
}
