//! What faults may do to disks and the devices behind them.
//! Each act is put under the plan's line that asked for it, and its end takes back that line's own and no
//! other; the laws are `model::disk`, `model::files` and `model::share`.

use host::Rng;
use host::unit::Size;

use super::Control;
use crate::model::latent::{Cause, Counts};
use crate::model::tolerance::Budget;

pub use crate::model::latent::Shows;
pub use crate::world::Trouble;

acts! {
    /// The device that serves the host makes no progress. On a shared device all its hosts stall.
    fn stall_disk(host);
    /// The device that serves the host works at a `factor`-th of its speed; where several say so, the
    /// slowest counts.
    fn slow_disk(host; factor: u64);
    /// Undoes what this line did with `slow_disk`.
    fn unslow_disk(host);
    /// The host's disk has room for so many more bytes and no more.
    fn fill_disk(host; leaves: Size);
    /// Undoes what this line did with `fill_disk`.
    fn unfill_disk(host);
}

impl Control<'_> {
    /// It works again.
    pub fn unstall_disk(&mut self, host: usize) {
        self.world.unstall_disk(host);
    }

    /// From now on this befalls the host's operations on files whose names begin with `under`. Where it
    /// makes a host forget durable bytes, `[tolerates]` is asked; false if it spares the host.
    pub fn io(&mut self, host: usize, under: &str, what: Trouble) -> bool {
        if what.forgets() && !self.admits(host, Budget::Forgets) {
            return false;
        }
        self.world.astray(host, self.line, self.key, under, what);
        true
    }

    /// Undoes what this line did with `io`.
    pub fn no_io(&mut self, host: usize) {
        self.world.unastray(host, self.line);
    }

    /// Durable bytes of the host's files under a prefix go bad, in so many places; returns in how many,
    /// none if `[tolerates]` spares the host or if it has nothing that may be hit.
    pub fn damage(&mut self, host: usize, under: &str, places: u64, how: Damage) -> u64 {
        let files = &self.world.hosts[host].files;
        let sound = |name: String| {
            let len = files.sound_len(&name, how.spares_end) / SECTOR;
            Some((files.find(&name).filter(|_| len > 0)?, len))
        };
        let found: Vec<(u64, u64)> = files.list(under).into_iter().filter_map(sound).collect();
        let total: u64 = found.iter().map(|(_, sectors)| sectors).sum();
        if total == 0 || !self.admits(host, Budget::Damages) {
            return 0;
        }
        let mut rng = self.stream("damage", host);
        let cause = Cause { line: self.line, shows: how.shows, counts: Counts::Damaged };
        for _ in 0..places {
            let mut at = rng.below(total);
            let seed = rng.bits();
            let hit = found.iter().find(|(_, sectors)| {
                let here = at < *sectors;
                at -= if here { 0 } else { *sectors };
                here
            });
            let file = hit.expect("a sector of the total belongs to a file").0;
            let range = (at * SECTOR, SECTOR);
            let files = &mut self.world.hosts[host].files;
            if how.unreadable {
                files.spoil(file, range, cause);
            } else {
                files.rot(file, range, seed, cause);
            }
            self.world.note("damage", file, at);
        }
        self.world.take_toll(host);
        places
    }

    /// The host loses power and its disk with it: it comes back with an empty one. False if
    /// `[tolerates]` spares the host. `unwipe` is the end.
    pub fn wipe_disk(&mut self, host: usize) -> bool {
        if !self.admits(host, Budget::Forgets) {
            return false;
        }
        self.world.hosts[host].downs.put(self.line, ());
        let machine = &self.world.hosts[host];
        let struck = machine.live || machine.files.used() > 0;
        self.world.wipe(host, self.line);
        self.effect(u64::from(struck));
        true
    }

    /// Starts the host that this line wiped.
    pub fn unwipe(&mut self, host: usize) {
        if self.world.unwipe(host, self.line) {
            self.boot(host);
        }
    }

    /// Keeps a copy of what is durable on the host's disk. False if `[tolerates]` spares the host.
    pub fn copy_disk(&mut self, host: usize) -> bool {
        let admitted = self.admits(host, Budget::Forgets);
        if admitted {
            self.world.copy_disk(host, self.line);
        }
        admitted
    }

    /// The host loses power and comes back with the disk that this line copied, if it did.
    pub fn restore_disk(&mut self, host: usize) {
        if self.world.restore_disk(host, self.line) {
            self.effect(1);
            if self.world.hosts[host].downs.is_empty() {
                self.world.boot(host);
            }
        }
    }

    /// Whether `[tolerates]` has room for this host. That it was spared is written down: a fault that did
    /// nothing has to say why.
    fn admits(&mut self, host: usize, budget: Budget) -> bool {
        let tolerance = &mut self.world.tolerance;
        let admitted = match budget {
            Budget::Damages => tolerance.admits_damage(host),
            Budget::Forgets => tolerance.admits_forgetting(host),
        };
        if !admitted {
            self.world.spared.push((self.line, host, budget));
        }
        admitted
    }

    /// Draws of this line for one host, the same in a replay.
    fn stream(&self, name: &str, host: usize) -> Rng {
        self.world.draws.stream(name, self.key, self.world.identity(host))
    }
}

/// Damage goes by sectors of this size, in bytes.
const SECTOR: u64 = 512;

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
