//! Begins and ends the faults on a disk. `plan_entry` is the index of the planned fault.

use filesystem::SECTOR_BYTES;
use host::Rng;
use host::unit::Size;

use super::{DiskImage, HostFileSystem};
use crate::Time;
use crate::model::files::FileNo;
use crate::model::latent::{DamageCause, DamageOnset};
use crate::world::env::Env;
use crate::world::storage::io_faults::{IoFaultKind, sample_sector};
use crate::world::storage::linux::{LinuxDisk, inode_of};

impl HostFileSystem {
    /// Leaves room for only `room` more bytes.
    pub fn limit_free_space(&mut self, plan_entry: usize, room: Size) {
        self.capacity_limits.put(plan_entry, self.used_bytes().saturating_add(room.0));
        self.apply_capacity_limits();
    }

    pub fn lift_space_limit(&mut self, plan_entry: usize) {
        self.capacity_limits.take(plan_entry);
        self.apply_capacity_limits();
    }

    pub(super) fn apply_capacity_limits(&mut self) {
        self.files.set_limit(self.capacity_limits.all().min());
        if let Some(linux) = &self.linux {
            linux.files().set_capacity(self.capacity_bytes());
        }
    }

    /// Injects `kind` into operations on paths that begin with `prefix`. `key` is the key of the
    /// fault's random streams.
    pub fn begin_io_fault(
        &mut self,
        env: &Env,
        plan_entry: usize,
        key: u64,
        prefix: &str,
        kind: IoFaultKind,
    ) {
        self.io_faults.begin(env, plan_entry, key, prefix, kind);
    }

    /// Ends a fault. Data whose fsync was faked becomes durable, unless another fault still fakes
    /// fsyncs.
    pub fn end_io_fault(&mut self, plan_entry: usize) {
        if !self.io_faults.end(plan_entry) {
            return;
        }
        if !self.io_faults.fakes_file_fsyncs() {
            self.files.persist_due_lying_fsyncs(Time::MAX);
        }
        if self.io_faults.fault_faking_dir_fsyncs().is_none() {
            self.files.complete_lying_dir_fsyncs();
            self.linux.iter_mut().for_each(|linux| linux.complete_faked_syncs(Time::MAX));
        }
    }

    pub fn mark_wipe_active(&mut self, plan_entry: usize) {
        self.active_wipes.put(plan_entry, ());
    }

    /// Ends a wipe. Returns whether the plan entry had wiped this disk.
    pub fn clear_active_wipe(&mut self, plan_entry: usize) -> bool {
        self.active_wipes.take(plan_entry).is_some()
    }

    pub fn save_pre_fault_copy(&mut self, plan_entry: usize) {
        let linux = self.linux.as_ref().map(LinuxDisk::durable_copy);
        self.pre_fault_copies
            .push((plan_entry, DiskImage { files: self.files.durable_copy(), linux }));
    }

    pub fn take_pre_fault_copy(&mut self, plan_entry: usize) -> Option<DiskImage> {
        let index = self.pre_fault_copies.iter().position(|(owner, _)| *owner == plan_entry)?;
        Some(self.pre_fault_copies.remove(index).1)
    }

    /// Returns the files under `prefix` that have corruptible sectors, each with the number of such
    /// sectors.
    pub fn corruptible_files(&self, prefix: &str, exclude_tail: bool) -> Vec<(FileNo, u64)> {
        let sectors = |path: String| {
            let sectors = self.files.corruptible_len(&path, exclude_tail) / SECTOR_BYTES;
            Some((self.files.find(&path).filter(|_| sectors > 0)?, sectors))
        };
        let linux = self.linux.iter().flat_map(|it| it.corruptible_files(prefix, exclude_tail));
        self.files.list(prefix).into_iter().filter_map(sectors).chain(linux).collect()
    }

    /// Picks `count` random sectors from the result of [`HostFileSystem::corruptible_files`], and
    /// makes them unreadable or flips bits in them.
    pub fn corrupt_random_sectors(
        &mut self,
        env: &mut Env,
        candidates: &[(FileNo, u64)],
        count: u64,
        unreadable: bool,
        cause: DamageCause,
        rng: &mut Rng,
    ) {
        for _ in 0..count {
            let (file, sector) =
                sample_sector(candidates, rng).expect("the candidates have sectors");
            let seed = rng.bits();
            let range = (sector * SECTOR_BYTES, SECTOR_BYTES);
            match self.linux.as_ref().zip(inode_of(file)) {
                Some((linux, inode)) => {
                    linux.corrupt_sector(inode, sector, (!unreadable).then_some(seed), cause)
                }
                None if unreadable => self.files.make_unreadable(file, range, cause),
                None => self.files.flip_bits(file, range, seed, cause),
            }
            env.add_to_digest("damage", file, sector);
        }
        self.losses.add_damage(env, self.host, self.files.take_damage_report());
        self.reveal_linux_damage(env, DamageOnset::Now);
    }
}
