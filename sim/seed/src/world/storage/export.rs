//! Hands the files of each host to a probe, for `state --export`.

use std::path::Path;

use filesystem::crash::HostFiles;
use filesystem::device::SharedFileSystem;
use filesystem::{FileSystem, Inode, Timestamp, Tree, flat};
use hardware::latent::DamageOnset;

use super::Storage;
use super::disk::probe;
use crate::world::env::Env;

/// Turns the flat names of a Rust node into paths.
fn with_directories(files: &FileSystem) -> Tree {
    let mut tree = Tree::new(Timestamp::default());
    for (name, file) in flat::list(files, "") {
        let data = flat::read(files, file, 0..u64::MAX).to_bytes();
        tree.install(&Path::new("/").join(name), Inode::file(data, 0o644, Timestamp::default()));
    }
    tree
}

impl Storage {
    /// Does nothing unless the run has a probe.
    pub(crate) fn export_to_probe(&self, env: &Env) {
        let Some(probe) = probe(env) else { return };
        for host in 0..env.hosts.len() {
            let disk = &self.disks[host];
            let mut durable = disk.files().durable_copy();
            durable.reveal_damage(DamageOnset::PowerLoss);
            let files = match disk.linux_file_system() {
                Some(cached) => HostFiles { cached, durable: durable.tree().clone() },
                None => HostFiles {
                    cached: SharedFileSystem::new(FileSystem::in_memory(
                        with_directories(&disk.files()),
                        0,
                    )),
                    durable: with_directories(&durable),
                },
            };
            probe.observed().host_files.insert(env.hosts[host].name().to_string(), files);
        }
    }
}
