//! Fault actions on disks and their underlying devices. Each action is recorded under its plan
//! entry, and ending a fault undoes only that entry's actions. The models are `model::disk`,
//! `model::files` and `model::share`.

use host::unit::Size;

use super::control::Control;
use crate::model::latent::{Cause, Counts};
use crate::model::tolerance::Budget;

pub use crate::model::latent::Shows;
pub use crate::world::Trouble;

impl Control<'_> {
    /// Stalls the host's disk device. If the device is shared, all of its hosts stall.
    pub fn stall_disk(&mut self, host: usize) {
        self.world.storage.device_mut(host).stall(&mut self.world.env, host, self.line);
    }

    /// Slows the host's disk device down by `factor`. If several faults overlap, the largest factor
    /// applies.
    pub fn slow_disk(&mut self, host: usize, factor: u64) {
        self.world.storage.set_slowdown(&mut self.world.env, host, self.line, Some(factor));
    }

    /// Undoes this fault's `slow_disk`.
    pub fn unslow_disk(&mut self, host: usize) {
        self.world.storage.set_slowdown(&mut self.world.env, host, self.line, None);
    }

    /// Fills the host's disk so that only `free` bytes remain.
    pub fn fill_disk(&mut self, host: usize, leaves: Size) {
        self.world.storage.disk_mut(host).fill(self.line, leaves);
    }

    /// Undoes this fault's `fill_disk`.
    pub fn unfill_disk(&mut self, host: usize) {
        self.world.storage.disk_mut(host).unfill(self.line);
    }

    /// Undoes `stall_disk`.
    pub fn unstall_disk(&mut self, host: usize) {
        self.world.storage.unstall(&mut self.world.env, host);
    }

    /// Injects an I/O fault into the host's operations on files whose names start with `prefix`. A
    /// fault that silently loses durable data needs room in the `[tolerates]` budget. Returns false
    /// if that budget spares the host.
    pub fn io(&mut self, host: usize, under: &str, what: Trouble) -> bool {
        if what.forgets() && !self.admits(host, Budget::Forgets) {
            return false;
        }
        self.world.storage.disk_mut(host).begin_io_fault(
            &self.world.env,
            self.line,
            self.key,
            under,
            what,
        );
        true
    }

    /// Undoes this fault's `io`.
    pub fn no_io(&mut self, host: usize) {
        self.world.storage.disk_mut(host).end_io_fault(self.line);
    }

    /// Corrupts durable bytes at `places` locations in the host's files whose names start with
    /// `prefix`. Returns the number of locations, or 0 if `[tolerates]` spares the host or no data
    /// is eligible.
    pub fn damage(&mut self, host: usize, under: &str, places: u64, how: Damage) -> u64 {
        let sectors = self.world.storage.disk(host).corruptible(under, how.spares_end);
        if sectors.is_empty() || !self.admits(host, Budget::Damages) {
            return 0;
        }
        let env = &mut self.world.env;
        let mut rng = env.draws.stream("damage", self.key, env.hosts.identity(host));
        let cause = Cause { line: self.line, shows: how.shows, counts: Counts::Damaged };
        let disk = self.world.storage.disk_mut(host);
        disk.corrupt(env, &sectors, places, how.unreadable, cause, &mut rng);
        places
    }

    /// Cuts the host's power and replaces its disk with an empty one. Returns false if
    /// `[tolerates]` spares the host. End the fault with `unwipe`.
    pub fn wipe_disk(&mut self, host: usize) -> bool {
        if !self.admits(host, Budget::Forgets) {
            return false;
        }
        self.world.env.hosts[host].keep_down(self.line);
        let has_files = self.world.storage.disk(host).files().used() > 0;
        let struck = self.world.env.hosts[host].is_live() || has_files;
        self.world.replace_disk(host, None);
        self.world.storage.disk_mut(host).begin_wipe(self.line);
        self.effect(u64::from(struck));
        true
    }

    /// Boots the host if this fault wiped it.
    pub fn unwipe(&mut self, host: usize) {
        if self.world.storage.disk_mut(host).end_wipe(self.line) {
            self.boot(host);
        }
    }

    /// Saves a copy of the durable contents of the host's disk. Returns false if `[tolerates]`
    /// spares the host.
    pub fn copy_disk(&mut self, host: usize) -> bool {
        let admitted = self.admits(host, Budget::Forgets);
        if admitted {
            self.world.storage.disk_mut(host).back_up(self.line);
        }
        admitted
    }

    /// Cuts the host's power and reboots it with the disk that this fault saved with `copy_disk`.
    /// Does nothing if there is no copy.
    pub fn restore_disk(&mut self, host: usize) {
        if let Some(files) = self.world.storage.disk_mut(host).take_backup(self.line) {
            self.world.replace_disk(host, Some(files));
            self.effect(1);
            if !self.world.env.hosts[host].is_kept_down() {
                self.world.boot(host);
            }
        }
    }

    /// Admits the host to a `[tolerates]` budget, or returns false if the budget is used up. A
    /// spared host is recorded, so that the output can explain why the fault had no effect.
    fn admits(&mut self, host: usize, budget: Budget) -> bool {
        self.world.env.faults.admit(self.line, host, budget)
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
    pub shows: Shows,
}
