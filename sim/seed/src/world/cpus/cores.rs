//! CPU cores. Either each host has separate cores, or all hosts, including clients, share the cores
//! of one machine (`profile.processors`).
//!
//! A stopped process leaves its dedicated cores idle, and frees shared cores for other hosts.
//! Limitation: a fault that steals CPU time from one host slows all hosts that share its cores.

use hardware::profile::DeviceSharing;
use hardware::share::RoundRobin;
use host::backend::{OpOutput, Ticket};
use host::unit::nanos;

use crate::Time;
use crate::world::env::Env;
use crate::world::scheduled_event::ScheduledEvent;

/// The number of low bits of a key that hold the thread id. The higher bits hold the host.
const THREAD_ID_BITS: u32 = 16;

fn run_queue_key(host: usize, thread: u32) -> u32 {
    (host as u32) << THREAD_ID_BITS | thread
}

/// The cores of one machine.
struct MachineCores {
    run_queue: RoundRobin<u32>,
    /// The time of the machine's next scheduled event.
    next_event_at: Option<Time>,
}

impl MachineCores {
    fn report_load(&self, env: &mut Env, index: usize) {
        let busy = self.run_queue.busy_server_count().into();
        env.series.on_core_load(env.scheduler.now(), index, busy, self.run_queue.waiting_count());
    }
}

/// The cores of all hosts.
#[derive(Default)]
pub(super) struct Cores {
    machines: Vec<MachineCores>,
    is_shared_by_hosts: bool,
}

impl Cores {
    pub fn new(env: &mut Env) -> Cores {
        let hardware = &env.profile.hardware;
        let hosts = env.hosts.len();
        let is_shared_by_hosts = hardware.processors == DeviceSharing::Shared;
        let machine = |host| {
            env.series.add_machine((!is_shared_by_hosts).then_some(host), hardware.cores);
            MachineCores {
                run_queue: RoundRobin::new(hardware.cores as u32, nanos(hardware.quantum)),
                next_event_at: None,
            }
        };
        Cores {
            machines: (0..if is_shared_by_hosts { 1 } else { hosts }).map(machine).collect(),
            is_shared_by_hosts,
        }
    }

    /// The index of the machine whose cores the host uses.
    pub fn machine_of(&self, host: usize) -> usize {
        if self.is_shared_by_hosts { 0 } else { host }
    }

    fn run_queue(&mut self, host: usize) -> &mut RoundRobin<u32> {
        let machine = self.machine_of(host);
        &mut self.machines[machine].run_queue
    }

    /// Completes the work that the host's cores have finished by now, and schedules their next
    /// event.
    pub fn advance(&mut self, env: &mut Env, host: usize) {
        let now = env.now();
        let index = self.machine_of(host);
        let machine = &mut self.machines[index];
        let mut done = Vec::new();
        machine.run_queue.advance(now, &mut done);
        machine.report_load(env, index);
        for ticket in done {
            env.scheduler.complete_request(ticket, Ok(OpOutput::Unit));
        }
        if let Some(at) = machine.run_queue.next_event_time()
            && machine.next_event_at.is_none_or(|armed| at < armed || armed <= now)
        {
            machine.next_event_at = Some(at);
            env.scheduler.schedule(at, ScheduledEvent::CoresDue(index));
        }
    }

    /// Like [`Cores::advance`], for use after a change that makes the scheduled event obsolete.
    pub(crate) fn rearm(&mut self, env: &mut Env, host: usize) {
        let machine = self.machine_of(host);
        self.machines[machine].next_event_at = None;
        self.advance(env, host);
    }

    /// Queues `demand_ns` of work for a thread. The request completes when the work is done.
    pub(crate) fn submit_work(
        &mut self,
        env: &mut Env,
        host: usize,
        thread: u32,
        ticket: Ticket,
        demand_ns: u64,
    ) {
        self.run_queue(host).submit(env.now(), run_queue_key(host, thread), ticket, demand_ns);
        self.advance(env, host);
    }

    pub(crate) fn cancel_work(&mut self, env: &mut Env, host: usize, thread: u32, ticket: Ticket) {
        self.run_queue(host).drop_job(env.now(), run_queue_key(host, thread), ticket);
        self.advance(env, host);
    }

    /// Drops all work of a thread.
    pub(crate) fn cancel_thread_work(&mut self, now: Time, host: usize, thread: u32) {
        let key = run_queue_key(host, thread);
        if self.is_shared_by_hosts {
            // A frozen thread stays frozen.
            self.run_queue(host).clear_key(now, key);
        } else {
            self.run_queue(host).drop_keys(now, |other| other == key);
        }
    }

    /// Drops all work of a host.
    pub(crate) fn cancel_host_work(&mut self, env: &mut Env, host: usize) {
        self.run_queue(host).drop_keys(env.now(), |key| key >> THREAD_ID_BITS == host as u32);
        if self.is_shared_by_hosts {
            self.advance(env, host);
        } else {
            self.machines[host].report_load(env, host);
        }
    }

    /// Suspends the work of a host that has these `threads`, without losing its progress.
    pub fn freeze(&mut self, env: &mut Env, host: usize, threads: impl Iterator<Item = u32>) {
        let now = env.now();
        if !self.is_shared_by_hosts {
            return self.run_queue(host).freeze(now);
        }
        for thread in threads {
            self.run_queue(host).freeze_key(now, run_queue_key(host, thread));
        }
        self.advance(env, host);
    }

    /// Undoes one [`Cores::freeze`].
    pub fn thaw(&mut self, env: &mut Env, host: usize, threads: impl Iterator<Item = u32>) {
        let now = env.now();
        if !self.is_shared_by_hosts {
            return self.run_queue(host).thaw(now);
        }
        for thread in threads {
            self.run_queue(host).thaw_key(now, run_queue_key(host, thread));
        }
        self.advance(env, host);
    }

    pub(crate) fn set_speed_ppm(&mut self, env: &mut Env, host: usize, ppm: u32) {
        self.run_queue(host).set_speed(env.now(), ppm);
        self.rearm(env, host);
    }

    #[cfg(test)]
    pub fn speed_ppm(&self, host: usize) -> u32 {
        self.machines[self.machine_of(host)].run_queue.speed()
    }
}
