//! What faults may do to disks and the devices behind them.
//! Each act is put under the plan's line that asked for it, and its end takes back that line's own and no
//! other; the laws are `model::disk`, `model::files` and `model::share`.

use host::unit::Size;

use super::control::Control;
use crate::model::latent::{Cause, Counts};
use crate::model::tolerance::Budget;

pub use crate::model::latent::Shows;
pub use crate::world::Trouble;

impl Control<'_> {
    /// The device that serves the host makes no progress. On a shared device all its hosts stall.
    pub fn stall_disk(&mut self, host: usize) {
        self.world.storage.device_mut(host).stall(&mut self.world.env, host, self.line);
    }

    /// The device that serves the host works at a `factor`-th of its speed; where several say so, the
    /// slowest counts.
    pub fn slow_disk(&mut self, host: usize, factor: u64) {
        self.world.storage.set_slowdown(&mut self.world.env, host, self.line, Some(factor));
    }

    /// Undoes what this line did with `slow_disk`.
    pub fn unslow_disk(&mut self, host: usize) {
        self.world.storage.set_slowdown(&mut self.world.env, host, self.line, None);
    }

    /// The host's disk has room for so many more bytes and no more.
    pub fn fill_disk(&mut self, host: usize, leaves: Size) {
        self.world.storage.disk_mut(host).fill(self.line, leaves);
    }

    /// Undoes what this line did with `fill_disk`.
    pub fn unfill_disk(&mut self, host: usize) {
        self.world.storage.disk_mut(host).unfill(self.line);
    }

    /// It works again.
    pub fn unstall_disk(&mut self, host: usize) {
        self.world.storage.unstall(&mut self.world.env, host);
    }

    /// From now on this befalls the host's operations on files whose names begin with `under`. Where it
    /// makes a host forget durable bytes, `[tolerates]` is asked; false if it spares the host.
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

    /// Undoes what this line did with `io`.
    pub fn no_io(&mut self, host: usize) {
        self.world.storage.disk_mut(host).end_io_fault(self.line);
    }

    /// Durable bytes of the host's files under a prefix go bad, in so many places; returns in how many,
    /// none if `[tolerates]` spares the host or if it has nothing that may be hit.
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

    /// The host loses power and its disk with it: it comes back with an empty one. False if
    /// `[tolerates]` spares the host. `unwipe` is the end.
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

    /// Starts the host that this line wiped.
    pub fn unwipe(&mut self, host: usize) {
        if self.world.storage.disk_mut(host).end_wipe(self.line) {
            self.boot(host);
        }
    }

    /// Keeps a copy of what is durable on the host's disk. False if `[tolerates]` spares the host.
    pub fn copy_disk(&mut self, host: usize) -> bool {
        let admitted = self.admits(host, Budget::Forgets);
        if admitted {
            self.world.storage.disk_mut(host).back_up(self.line);
        }
        admitted
    }

    /// The host loses power and comes back with the disk that this line copied, if it did.
    pub fn restore_disk(&mut self, host: usize) {
        if let Some(files) = self.world.storage.disk_mut(host).take_backup(self.line) {
            self.world.replace_disk(host, Some(files));
            self.effect(1);
            if !self.world.env.hosts[host].is_kept_down() {
                self.world.boot(host);
            }
        }
    }

    /// Whether `[tolerates]` has room for this host. That it was spared is written down: a fault that did
    /// nothing has to say why.
    fn admits(&mut self, host: usize, budget: Budget) -> bool {
        self.world.env.faults.admit(self.line, host, budget)
    }
}

/// How durable bytes go bad.
#[derive(Clone, Copy, Debug)]
pub struct Damage {
    /// Reads fail; otherwise bits are changed.
    pub unreadable: bool,
    /// Only what several later syncs of the same file have followed is hit: damage to the last bytes of a
    /// log cannot be told from a torn end.
    pub spares_end: bool,
    /// When it shows.
    pub shows: Shows,
}
