//! On whose cores a host works: its own, or those of the one machine on which all hosts run, clients too
//! (`profile.processors`). Shared cores lie with the first host, and every thread of any host has its turn
//! there.
//!
//! A process that stands still keeps its own cores, and nobody else wants them; shared ones it leaves to the
//! others. Left out: a fault that steals cores of one host slows whoever shares them.

use host::arm::Ticket;

use super::World;
use crate::profile::Devices;

/// Bits of a thread below its host.
const THREAD_BITS: u32 = 16;

/// By which the cores know a thread.
fn key(host: usize, thread: u32) -> u32 {
    (host as u32) << THREAD_BITS | thread
}

impl World {
    fn shares_cores(&self) -> bool {
        self.profile.hardware.processors == Devices::Shared
    }

    /// The host with which the cores lie.
    pub(super) fn cores_of(&self, host: usize) -> usize {
        if self.shares_cores() { 0 } else { host }
    }

    /// A thread has something to do that takes so long.
    pub(super) fn submit_work(&mut self, host: usize, thread: u32, ticket: Ticket, demand: u64) {
        let now = self.now();
        let at = self.cores_of(host);
        self.hosts[at].cpu.submit(now, key(host, thread), ticket, demand);
        self.pump_cpu(at);
    }

    /// Nobody waits for this work any more.
    pub(super) fn drop_cpu_job(&mut self, host: usize, thread: u32, ticket: Ticket) {
        let now = self.now();
        let at = self.cores_of(host);
        self.hosts[at].cpu.drop_job(now, key(host, thread), ticket);
        self.pump_cpu(at);
    }

    /// Nobody waits for anything that the thread has to do.
    pub(super) fn drop_work(&mut self, host: usize, thread: u32) {
        let now = self.now();
        let at = self.cores_of(host);
        let key = key(host, thread);
        match self.shares_cores() {
            // Its process may stand still, and goes on doing so.
            true => self.hosts[at].cpu.clear(now, key),
            false => drop(self.hosts[at].cpu.drop_keys(now, |one| one == key)),
        }
    }

    /// The process has ended.
    pub(super) fn leave_cores(&mut self, host: usize) {
        let now = self.now();
        let at = self.cores_of(host);
        self.hosts[at].cpu.drop_keys(now, |one| one >> THREAD_BITS == host as u32);
        if self.shares_cores() {
            self.pump_cpu(at);
        }
    }

    /// The process stands still: its work keeps its progress.
    pub(super) fn freeze_cores(&mut self, host: usize) {
        let now = self.now();
        if !self.shares_cores() {
            self.hosts[host].cpu.freeze(now);
            return;
        }
        for thread in 0..self.hosts[host].threads.len() as u32 {
            self.hosts[0].cpu.freeze_key(now, key(host, thread));
        }
        self.pump_cpu(0);
    }

    /// It goes on.
    pub(super) fn thaw_cores(&mut self, host: usize) {
        let now = self.now();
        if !self.shares_cores() {
            self.hosts[host].cpu.thaw(now);
            return;
        }
        for thread in 0..self.hosts[host].threads.len() as u32 {
            self.hosts[0].cpu.thaw_key(now, key(host, thread));
        }
        self.pump_cpu(0);
    }
}
