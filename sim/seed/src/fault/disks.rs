//! Fault actions on disks and their underlying devices. Each action is recorded under its plan
//! entry, and ending a fault undoes only that entry's actions. The models are `hardware::disk`,
//! `hardware::share` and the crate `filesystem`.

use hardware::latent::{DamageCause, DamageKind};
use hardware::tolerance::Budget;
use host::unit::Size;

use super::control::FaultControl;
use crate::world::MadsimApi;

pub use crate::world::{AfterFailedFsync, IoEffect};
pub use hardware::latent::DamageOnset;

impl FaultControl<'_> {
    /// Stalls the host's disk device. If the device is shared, all of its hosts stall.
    pub fn stall_disk(&mut self, host: usize) {
        self.cannot_reach(MadsimApi::Fs);
        self.world.storage.first_device_mut(host).stall(
            &mut self.world.env,
            host,
            self.plan_entry_index,
        );
    }

    /// Slows the host's disk device down by `factor`. If several faults overlap, the largest factor
    /// applies.
    pub fn slow_disk(&mut self, host: usize, factor: u64) {
        self.cannot_reach(MadsimApi::Fs);
        self.world.storage.set_slowdown(
            &mut self.world.env,
            host,
            self.plan_entry_index,
            Some(factor),
        );
    }

    /// Undoes this fault's `slow_disk`.
    pub fn unslow_disk(&mut self, host: usize) {
        self.world.storage.set_slowdown(&mut self.world.env, host, self.plan_entry_index, None);
    }

    /// Fills the host's disk so that only `free` bytes remain.
    pub fn fill_disk(&mut self, host: usize, free: Size) {
        self.cannot_reach(MadsimApi::Fs);
        self.world.storage.disk_mut(host).limit_free_space(self.plan_entry_index, free);
    }

    /// Excuses an exit that follows a write which this fault's `fill_disk` has rejected.
    pub fn excuse_exit_on_full_disk(&mut self, host: usize) {
        self.world.storage.disk_mut(host).excuse_exit_on_full_disk(self.plan_entry_index);
    }

    /// Tells the checks that this fault's `fill_disk` ends with a restart of the node.
    pub fn announce_restart_after_full_disk(&mut self, host: usize) {
        self.world.storage.disk_mut(host).announce_restart(self.plan_entry_index);
    }

    /// Lets writes to allocated blocks fail too under this fault's `fill_disk`.
    pub fn require_space_for_all_writes(&mut self, host: usize) {
        self.world.storage.disk_mut(host).require_space_for_all_writes(self.plan_entry_index);
    }

    /// Undoes this fault's `fill_disk`.
    pub fn unfill_disk(&mut self, host: usize) {
        self.world.storage.disk_mut(host).lift_space_limit(self.plan_entry_index);
    }

    /// Undoes `stall_disk`.
    pub fn unstall_disk(&mut self, host: usize) {
        self.world.storage.unstall(&mut self.world.env, host);
    }

    /// Injects an I/O fault into the host's operations on files whose names start with `prefix`. A
    /// fault that silently loses durable data needs room in the `[tolerates]` budget. Returns false
    /// if that budget spares the host.
    pub fn inject_io_fault(&mut self, host: usize, prefix: &str, io_fault: IoEffect) -> bool {
        self.cannot_reach(MadsimApi::Fs);
        if io_fault.loses_data_silently() && !self.try_admit_to_budget(host, Budget::Forgets) {
            return false;
        }
        self.world.storage.disk_mut(host).begin_io_fault(
            &self.world.env,
            self.plan_entry_index,
            self.stream_key,
            prefix,
            io_fault,
        );
        true
    }

    /// Undoes this fault's `inject_io_fault`.
    pub fn clear_io_fault(&mut self, host: usize) {
        self.world.storage.disk_mut(host).end_io_fault(self.plan_entry_index);
    }

    /// Corrupts durable bytes at `location_count` locations in the host's files whose names start with
    /// `prefix`. Returns the number of locations, or 0 if `[tolerates]` spares the host or no data
    /// is eligible.
    pub fn corrupt_files(
        &mut self,
        host: usize,
        prefix: &str,
        location_count: u64,
        spec: CorruptionSpec,
    ) -> u64 {
        self.cannot_reach(MadsimApi::Fs);
        let sectors = self.world.storage.disk(host).corruptible_files(prefix, spec.spares_end);
        if sectors.is_empty() || !self.try_admit_to_budget(host, Budget::Damages) {
            return 0;
        }
        let env = &mut self.world.env;
        let mut rng = env.rng_streams.stream("damage", self.stream_key, env.hosts.rng_key(host));
        let cause = DamageCause {
            line: self.plan_entry_index,
            shows: spec.shows,
            counts: DamageKind::Damaged,
        };
        let disk = self.world.storage.disk_mut(host);
        disk.corrupt_random_sectors(
            env,
            &sectors,
            location_count,
            spec.unreadable,
            cause,
            &mut rng,
        );
        location_count
    }

    /// Cuts the host's power and replaces its disk with an empty one. Returns false if
    /// `[tolerates]` spares the host. End the fault with [`Self::boot_after_wipe`].
    pub fn wipe_disk(&mut self, host: usize) -> bool {
        if !self.try_admit_to_budget(host, Budget::Forgets) {
            return false;
        }
        self.world.env.hosts[host].keep_down(self.plan_entry_index);
        let has_files = self.world.storage.disk(host).files().used_bytes() > 0;
        let had_effect = self.world.env.hosts[host].has_process() || has_files;
        self.world.replace_disk(host, None);
        if self.world.uses(MadsimApi::Fs) {
            self.world.madsim_usage.pending_wipes.push(host);
        }
        self.world.storage.disk_mut(host).mark_wipe_active(self.plan_entry_index);
        self.add_effects(u64::from(had_effect));
        true
    }

    /// Boots the host if this fault wiped it.
    pub fn boot_after_wipe(&mut self, host: usize) {
        if self.world.storage.disk_mut(host).clear_active_wipe(self.plan_entry_index) {
            self.boot(host);
        }
    }

    /// Saves a copy of the durable contents of the host's disk. Returns false if `[tolerates]`
    /// spares the host.
    pub fn snapshot_disk(&mut self, host: usize) -> bool {
        self.cannot_reach(MadsimApi::Fs);
        let admitted =
            !self.has_only_madsim_files(host) && self.try_admit_to_budget(host, Budget::Forgets);
        if admitted {
            self.world.storage.disk_mut(host).save_pre_fault_copy(self.plan_entry_index);
        }
        admitted
    }

    /// Cuts the host's power and reboots it with the disk that this fault saved with
    /// `snapshot_disk`. Does nothing if there is no copy.
    pub fn restore_disk_snapshot(&mut self, host: usize) {
        if let Some(files) =
            self.world.storage.disk_mut(host).take_pre_fault_copy(self.plan_entry_index)
        {
            self.world.replace_disk(host, Some(files));
            self.add_effects(1);
            if !self.world.env.hosts[host].is_kept_down() {
                self.world.boot_host(host);
            }
        }
    }

    /// Admits the host to a `[tolerates]` budget, or returns false if the budget is used up. A
    /// spared host is recorded, so that the output can explain why the fault had no effect.
    fn try_admit_to_budget(&mut self, host: usize, budget: Budget) -> bool {
        self.world.env.faults.try_charge_budget(self.plan_entry_index, host, budget)
    }
}

/// How `FaultControl::corrupt_files` corrupts durable bytes.
#[derive(Clone, Copy, Debug)]
pub struct CorruptionSpec {
    /// If true, reads of the range fail. Otherwise bits are flipped.
    pub unreadable: bool,
    /// Restricts the damage to data that was followed by several later fsyncs of the same file.
    /// Damage to the tail of a log cannot be distinguished from a torn write.
    pub spares_end: bool,
    /// When the damage becomes visible to reads.
    pub shows: DamageOnset,
}
