//! Fault actions on disks and their underlying devices. Each action is recorded under its plan
//! entry, and ending a fault undoes only that entry's actions. The models are `model::disk`,
//! `model::files` and `model::share`.

use host::unit::Size;

use super::control::Control;
use crate::model::latent::{Cause, DamageKind};
use crate::model::tolerance::Budget;

pub use crate::model::latent::DamageVisibility;
pub use crate::world::IoFaultKind;

impl Control<'_> {
    /// Stalls the host's disk device. If the device is shared, all of its hosts stall.
    pub fn stall_disk(&mut self, host: usize) {
        self.world.storage.device_mut(host).stall(&mut self.world.env, host, self.plan_entry);
    }

    /// Slows the host's disk device down by `factor`. If several faults overlap, the largest factor
    /// applies.
    pub fn slow_disk(&mut self, host: usize, factor: u64) {
        self.world.storage.set_slowdown(&mut self.world.env, host, self.plan_entry, Some(factor));
    }

    /// Undoes this fault's `slow_disk`.
    pub fn unslow_disk(&mut self, host: usize) {
        self.world.storage.set_slowdown(&mut self.world.env, host, self.plan_entry, None);
    }

    /// Fills the host's disk so that only `free` bytes remain.
    pub fn fill_disk(&mut self, host: usize, free: Size) {
        self.world.storage.disk_mut(host).fill(self.plan_entry, free);
    }

    /// Undoes this fault's `fill_disk`.
    pub fn unfill_disk(&mut self, host: usize) {
        self.world.storage.disk_mut(host).unfill(self.plan_entry);
    }

    /// Undoes `stall_disk`.
    pub fn unstall_disk(&mut self, host: usize) {
        self.world.storage.unstall(&mut self.world.env, host);
    }

    /// Injects an I/O fault into the host's operations on files whose names start with `prefix`. A
    /// fault that silently loses durable data needs room in the `[tolerates]` budget. Returns false
    /// if that budget spares the host.
    pub fn io(&mut self, host: usize, prefix: &str, io_fault: IoFaultKind) -> bool {
        if io_fault.loses_data_silently() && !self.try_admit(host, Budget::Forgets) {
            return false;
        }
        self.world.storage.disk_mut(host).begin_io_fault(
            &self.world.env,
            self.plan_entry,
            self.key,
            prefix,
            io_fault,
        );
        true
    }

    /// Undoes this fault's `io`.
    pub fn no_io(&mut self, host: usize) {
        self.world.storage.disk_mut(host).end_io_fault(self.plan_entry);
    }

    /// Corrupts durable bytes at `places` locations in the host's files whose names start with
    /// `prefix`. Returns the number of locations, or 0 if `[tolerates]` spares the host or no data
    /// is eligible.
    pub fn damage(&mut self, host: usize, prefix: &str, places: u64, how: Damage) -> u64 {
        let sectors = self.world.storage.disk(host).corruptible(prefix, how.spares_end);
        if sectors.is_empty() || !self.try_admit(host, Budget::Damages) {
            return 0;
        }
        let env = &mut self.world.env;
        let mut rng = env.draws.stream("damage", self.key, env.hosts.identity(host));
        let cause = Cause { line: self.plan_entry, shows: how.shows, counts: DamageKind::Damaged };
        let disk = self.world.storage.disk_mut(host);
        disk.corrupt(env, &sectors, places, how.unreadable, cause, &mut rng);
        places
    }

    /// Cuts the host's power and replaces its disk with an empty one. Returns false if
    /// `[tolerates]` spares the host. End the fault with `unwipe`.
    pub fn wipe_disk(&mut self, host: usize) -> bool {
        if !self.try_admit(host, Budget::Forgets) {
            return false;
        }
        self.world.env.hosts[host].keep_down(self.plan_entry);
        let has_files = self.world.storage.disk(host).files().used() > 0;
        let had_effect = self.world.env.hosts[host].is_live() || has_files;
        self.world.replace_disk(host, None);
        self.world.storage.disk_mut(host).begin_wipe(self.plan_entry);
        self.effect(u64::from(had_effect));
        true
    }

    /// Boots the host if this fault wiped it.
    pub fn unwipe(&mut self, host: usize) {
        if self.world.storage.disk_mut(host).end_wipe(self.plan_entry) {
            self.boot(host);
        }
    }

    /// Saves a copy of the durable contents of the host's disk. Returns false if `[tolerates]`
    /// spares the host.
    pub fn copy_disk(&mut self, host: usize) -> bool {
        let admitted = self.try_admit(host, Budget::Forgets);
        if admitted {
            self.world.storage.disk_mut(host).back_up(self.plan_entry);
        }
        admitted
    }

    /// Cuts the host's power and reboots it with the disk that this fault saved with `copy_disk`.
    /// Does nothing if there is no copy.
    pub fn restore_disk(&mut self, host: usize) {
        if let Some(files) = self.world.storage.disk_mut(host).take_backup(self.plan_entry) {
            self.world.replace_disk(host, Some(files));
            self.effect(1);
            if !self.world.env.hosts[host].is_kept_down() {
                self.world.boot(host);
            }
        }
    }

    /// Admits the host to a `[tolerates]` budget, or returns false if the budget is used up. A
    /// spared host is recorded, so that the output can explain why the fault had no effect.
    fn try_admit(&mut self, host: usize, budget: Budget) -> bool {
        self.world.env.faults.admit(self.plan_entry, host, budget)
    }
}

/// How `Control::damage` corrupts durable bytes.
#[derive(Clone, Copy, Debug)]
pub struct Damage {
    /// If true, reads of the range fail. Otherwise bits are flipped.
    pub unreadable: bool,
    /// Restricts the damage to data that was followed by several later fsyncs of the same file.
    /// Damage to the tail of a log cannot be distinguished from a torn write.
    pub spares_end: bool,
    /// When the damage becomes visible to reads.
    pub shows: DamageVisibility,
}
