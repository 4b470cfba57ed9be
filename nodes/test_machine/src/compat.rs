//! Names from earlier releases. They forward to today's, and are hidden from the docs. This workspace
//! does not use them: CI also compiles it with `--cfg without_compat`, which removes this module.

use host::{Chunks, Host};

use crate::TestMachine;

pub mod root {
    pub use crate::{LOSE_ALL as ALL, PowerLoss as Loss, poll_once as at_once};
}

impl TestMachine {
    #[doc(hidden)]
    pub fn host(&self) -> Host {
        self.boot()
    }

    #[doc(hidden)]
    pub fn with_budget(&self, budget: u64) -> TestMachine {
        self.with_disk_hang_after(budget)
    }

    #[doc(hidden)]
    pub fn with_room(&self, free: u64, freed_per_sleep: u64) -> TestMachine {
        self.with_free_space(free, freed_per_sleep)
    }

    #[doc(hidden)]
    pub fn with_good_syncs(&self, count: u64) -> TestMachine {
        self.with_fsync_failure_after(count)
    }

    #[doc(hidden)]
    pub fn with_largest(&self, bytes: u64) -> TestMachine {
        self.with_max_allocation(bytes)
    }

    #[doc(hidden)]
    pub fn with_plant(&self, name: &'static str) -> TestMachine {
        self.with_injected_bug(name)
    }

    #[doc(hidden)]
    pub fn receives(&self, frames: &[&Chunks]) {
        self.queue_incoming(frames)
    }

    #[doc(hidden)]
    pub fn stand_still(&self) {
        self.freeze_clock()
    }

    #[doc(hidden)]
    pub fn after(&self, power_loss: bool) -> TestMachine {
        self.after_crash(power_loss)
    }

    #[doc(hidden)]
    pub fn put(&self, name: &str, bytes: &[u8]) {
        self.create_durable_file(name, bytes)
    }

    #[doc(hidden)]
    pub fn words(&self) -> Vec<String> {
        self.event_names()
    }

    #[doc(hidden)]
    pub fn said(&self) -> Vec<String> {
        self.event_texts()
    }

    #[doc(hidden)]
    pub fn synced(&self) -> Vec<String> {
        self.synced_files()
    }

    #[doc(hidden)]
    pub fn work(&self, kind: &'static str) -> (u64, u64) {
        self.cpu_work_count_and_bytes(kind)
    }
}
