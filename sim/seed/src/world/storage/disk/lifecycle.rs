//! What boots, crashes and power losses do to a disk.

use host::Rng;

use super::{DiskImage, HostFileSystem};
use crate::event::KernelEvent;
use crate::model::files::Survivor;
use crate::model::latent::DamageOnset;
use crate::world::env::Env;
use crate::world::storage::linux::LinuxDisk;
use crate::world::storage::tearing::TornWriteParams;

/// The result of a power loss on one disk.
pub(crate) struct PowerLossOutcome {
    pub survivors: Vec<Survivor>,
    pub lost_bytes: u64,
    pub torn_sectors: u64,
}

impl HostFileSystem {
    pub(in crate::world) fn on_process_start(&mut self) {
        self.losses.clear_corrupt_read();
    }

    pub(in crate::world::storage) fn close_all_files(&mut self) {
        self.open_files.clear();
    }

    /// Handles a process crash. The page cache survives.
    pub(in crate::world) fn handle_process_crash(&mut self, env: &mut Env) {
        self.files.process_crash();
        self.losses.add_damage(env, self.host, self.files.take_damage_report());
        self.reveal_linux_damage(env, DamageOnset::Restart);
    }

    pub(super) fn reveal_linux_damage(&mut self, env: &mut Env, onset: DamageOnset) {
        if let Some(linux) = &self.linux {
            self.losses.add_damage(env, self.host, linux.reveal_damage(onset));
        }
    }

    /// Discards the page cache, which exposes any latent damage. The surviving part of the data
    /// that was not fsynced is given by `exact` if set, and sampled from `rng` otherwise.
    pub(in crate::world) fn lose_power(
        &mut self,
        env: &mut Env,
        rng: &mut Rng,
        exact: Option<&[Survivor]>,
        params: Option<TornWriteParams>,
    ) -> PowerLossOutcome {
        self.dirty_pages.clear();
        self.cached_files.clear();
        let (mut survivors, mut torn_sectors) = self.lose_flat_files(env, rng, exact, params);
        if let Some(linux) = &mut self.linux {
            let loss = linux.lose_power(env, self.host, &mut self.io_faults, exact, params);
            survivors.extend(loss.survivors);
            torn_sectors += loss.torn_sectors;
            self.losses.add_damage(env, self.host, loss.damage);
        }
        // The survivor without a path counts directory operations instead of bytes.
        let directory = survivors.iter().filter(|s| s.path.is_empty());
        let lost_dir_ops = directory.map(|s| s.dirty_bytes - s.kept_bytes).sum();
        self.io_faults.count_lost_dir_ops(env, lost_dir_ops);
        self.losses.add_damage(env, self.host, self.files.take_damage_report());
        let files = || survivors.iter().filter(|s| !s.path.is_empty());
        let unsynced: u64 = files().map(|s| s.dirty_bytes).sum();
        let lost = unsynced - files().map(|s| s.kept_bytes).sum::<u64>();
        env.event_outbox
            .push(self.host, KernelEvent::PowerLost { unsynced, lost, names: lost_dir_ops });
        PowerLossOutcome { survivors, lost_bytes: lost, torn_sectors }
    }

    /// Applies a power loss to the flat files. Returns what survived, and the number of torn sectors.
    fn lose_flat_files(
        &mut self,
        env: &Env,
        rng: &mut Rng,
        exact: Option<&[Survivor]>,
        params: Option<TornWriteParams>,
    ) -> (Vec<Survivor>, u64) {
        self.files.persist_due_lying_fsyncs(env.now());
        let identity = env.hosts.rng_key(self.host);
        let streams = env.rng_streams;
        let mut torn_sectors = 0;
        let mut outcomes = params
            .map(|t| (t.sector_bytes, t.sector_sampler(streams, identity, &mut torn_sectors)));
        let tear = outcomes.as_mut().map(|(sector, outcomes)| (*sector, outcomes as _));
        let io_faults = &mut self.io_faults;
        let survivors = match exact {
            Some(record) => self.files.power_loss_exact(record, tear),
            // Keeping nothing and keeping everything each find more bugs than keeping a uniformly
            // random fraction.
            None => self.files.power_loss(
                &mut |path, n| {
                    let kept = match rng.below(4) {
                        // Only surviving data can be torn.
                        0 | 1 if params.is_some() => n,
                        0 | 1 => 0,
                        2 => n,
                        _ => rng.between(0, n),
                    };
                    if path.is_empty() {
                        io_faults.sample_dir_ops_kept(n).unwrap_or(kept)
                    } else {
                        kept
                    }
                },
                tear,
            ),
        };
        drop(outcomes);
        (survivors, torn_sectors)
    }

    /// Replaces all files with `image`, or wipes the disk if it is `None`.
    pub(in crate::world) fn replace_files_or_wipe(
        &mut self,
        env: &mut Env,
        image: Option<DiskImage>,
    ) {
        self.losses.note_disk_replaced();
        self.linux = None;
        match image {
            Some(DiskImage { files, linux }) => {
                self.files.replace_all_files(files);
                self.linux = linux.map(|file_system| LinuxDisk::new(env, file_system));
                self.apply_capacity_limits();
            }
            None => self.files.wipe(),
        }
        env.add_to_digest("disk_changed", env.hosts.rng_key(self.host), self.used_bytes());
    }
}
