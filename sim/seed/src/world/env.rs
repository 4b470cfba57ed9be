//! The services that all components of the world need. None of them depends on a component.

use host::Facts;

use super::faults::{Faults, Moment};
use super::hosts::Hosts;
use super::observation::{Observation, cause_on};
use super::outbox::Outbox;
use super::scheduler::Scheduler;
use super::stats::Stats;
use super::status::Status;
use crate::Time;
use crate::digest::Digest;
use crate::draw::Draws;
use crate::event::KernelEvent;
use crate::observe::{Actor, Seen};
use crate::profile::Profile;

/// The services that are passed to the network, storage, CPU, clock and memory components.
#[derive(Default)]
pub(crate) struct Env {
    pub profile: Profile,
    pub draws: Draws,
    pub hosts: Hosts,
    pub scheduler: Scheduler,
    pub faults: Faults,
    pub stats: Stats,
    pub status: Status,
    pub digest: Digest,
    pub outbox: Outbox,
    pub observation: Observation,
}

impl Env {
    pub fn new(
        profile: Profile,
        draws: Draws,
        nodes: usize,
        clients: usize,
        faults: Faults,
    ) -> Env {
        let hosts = Hosts::new(nodes, clients);
        let scheduler = Scheduler::new(hosts.len());
        Env { profile, draws, hosts, scheduler, faults, ..Env::default() }
    }

    #[inline]
    pub fn now(&self) -> Time {
        self.scheduler.now()
    }

    /// Adds an internal event to the digest.
    pub fn note(&mut self, what: &str, a: u64, b: u64) {
        let now = self.now();
        let kept = self.digest.add(|buffer| {
            buffer.extend_from_slice(what.as_bytes());
            Facts::new(buffer).num(now).num(a).num(b);
        });
        if kept {
            let task = self.scheduler.current().map(|id| self.scheduler.task(id));
            let host = task.map_or("kernel", |task| self.hosts[task.host()].name());
            self.digest.tell(now, host, format!("{what} {a} {b}"));
        }
    }

    /// Reports an event to the observer, if there is one.
    #[inline]
    pub fn show<'a>(&self, seen: impl FnOnce() -> Seen<'a>) {
        self.observation.show(self.now(), seen);
    }

    /// The thread that is running on `host`, if any, and what woke it.
    pub fn actor(&self, host: usize) -> Actor {
        let task = self.scheduler.current().map(|id| self.scheduler.task(id));
        let thread = task.filter(|task| task.host() == host).map(|task| task.thread_name());
        Actor { host, thread, cause: cause_on(host).unwrap_or_default() }
    }

    /// Requests a graceful shutdown of the node on `host`, on behalf of a planned fault.
    pub fn request_stop(&mut self, host: usize, line: usize) {
        if self.hosts[host].request_stop(&mut self.scheduler, line) {
            self.outbox.push(host, KernelEvent::StopAsked);
        }
    }

    /// Handles the trigger event of `plan_entry` on `host`: schedules the fault `after` ns after
    /// `from`.
    pub fn trigger(&mut self, line: usize, host: usize, from: Time, after: Time) {
        match self.faults.on_trigger(&self.draws, line, host, from, after) {
            Ok(Some((at, fire))) => self.scheduler.schedule(at, fire),
            Ok(None) => {}
            Err(livelock) => self.status.set_livelock(livelock.to_string()),
        }
    }

    /// Reports an fsync or a rename on `host` to the triggers that wait for one.
    pub fn disk_moment(&mut self, moment: Moment, host: usize) {
        let from = self.now() + moment.delay_ns();
        for (line, after) in self.faults.on_moment(moment, host, from) {
            self.trigger(line, host, from, after);
        }
    }
}
