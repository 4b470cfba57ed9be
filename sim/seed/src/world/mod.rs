//! The simulated cluster of one run. [`World`] holds one owner for each resource, and each owner keeps its
//! state private and applies the laws in `model` to it:
//!
//! | owner | state |
//! | --- | --- |
//! | `network` | links, connections and listeners |
//! | `storage` | files, page caches, block devices and file locks |
//! | `cpus` | cores and threads |
//! | `clocks` | each host's clocks and timers |
//! | `memory` | heaps and garbage collections |
//! | `progress` | how far the phases and the clients are |
//!
//! What all of them need is in `env`, which is passed to their methods: the scheduler, the hosts, the
//! accounting of faults, the statistics, the digest and the random streams. A fault's effect on a resource is
//! state of that resource's owner.
//!
//! `World` itself only does what involves several owners: it dispatches due events, ends requests and tasks,
//! and boots, pauses and crashes hosts (`lifecycle`).

mod clocks;
mod contents;
mod cpus;
mod due;
mod env;
mod faults;
mod hosts;
mod lifecycle;
mod memory;
mod network;
mod observation;
mod outbox;
mod packet;
mod progress;
mod scheduler;
mod sight;
mod snapshot;
mod stats;
mod status;
mod storage;

use std::io;
use std::task::{Poll, Waker, ready};

use host::arm::{Done, Ticket};

use crate::Time;

use clocks::Clocks;
use cpus::Cpus;
pub(crate) use cpus::Steal;
pub(crate) use due::{Due, EngineEvent};
pub(crate) use env::Env;
pub use faults::{EACH, Each, Trigger, Urge, Urges};
pub(crate) use faults::{Faults, Moment, Strike};
use memory::Memory;
use network::Network;
pub(crate) use network::{MessageFault, MessageFaultKind, Slowdown};
pub(crate) use observation::{Observation, RequestKind, Tap};
use progress::Progress;
pub(crate) use scheduler::Body;
use scheduler::Waits;
pub(crate) use sight::LastEvents;
pub use sight::{HostSight, Sight};
use storage::Storage;
pub(crate) use storage::Tearing;
pub use storage::Trouble;

/// All hosts of a run, with their resources and the events that are still to come.
#[derive(Default)]
pub struct World {
    pub(crate) env: Env,
    pub(crate) network: Network,
    pub(crate) storage: Storage,
    pub(crate) cpus: Cpus,
    pub(crate) clocks: Clocks,
    pub(crate) memory: Memory,
    pub(crate) progress: Progress,
}

impl World {
    /// The world at time 0, when true wall time is `wall_base_ns`. Clients run; nodes have yet to boot.
    pub(crate) fn new(env: Env, wall_base_ns: u64) -> World {
        World {
            network: Network::new(&env),
            storage: Storage::new(&env),
            cpus: Cpus::new(&env),
            clocks: Clocks::new(&env, wall_base_ns),
            memory: Memory::new(&env),
            progress: Progress::default(),
            env,
        }
    }

    /// Virtual time in nanoseconds since the start of the run.
    #[inline]
    pub fn now(&self) -> Time {
        self.env.now()
    }

    /// The bytes that count towards `limits.memory`: file contents, buffered messages and the trace.
    pub(crate) fn bytes_held(&self) -> u64 {
        self.network.buffered_bytes() + self.env.stats.trace_bytes() + self.storage.bytes()
    }

    /// Passes a due event to its owner, or returns it if it is the engine's.
    #[inline]
    pub(crate) fn dispatch(&mut self, due: Due) -> Option<EngineEvent> {
        let env = &mut self.env;
        match due {
            Due::Complete(ticket) => env.scheduler.complete_scheduled(ticket),
            Due::Timer(ticket) => self.clocks.on_timer(env, ticket),
            Due::Network(event) => self.network.handle(env, event),
            Due::Cores(host) => self.cpus.on_cores_due(env, host),
            Due::ThreadRunnable { host, boot, thread } => {
                self.cpus.on_thread_runnable(env, host, boot, thread);
            }
            Due::Device(device) => self.storage.advance_device(env, device),
            Due::Writeback(host) => self.storage.writeback(env, host),
            Due::Collected { host, boot } => {
                self.memory.on_collected(env, &mut self.cpus, host, boot);
            }
            Due::Exited { host, boot, error } => self.on_exit(host, boot, error),
            Due::Engine(event) => return Some(event),
        }
        None
    }

    /// Takes the outcome of a request and frees it, or registers `waker` for its completion.
    #[inline]
    pub(crate) fn poll_request(&mut self, ticket: Ticket, waker: &Waker) -> Poll<io::Result<Done>> {
        let outcome = ready!(self.env.scheduler.poll_request(ticket, waker));
        self.free_request(ticket);
        Poll::Ready(outcome)
    }

    /// Frees a request, complete or not, and releases the thread that it holds. No other task is polled
    /// before the current poll ends, so the job that follows a hold still has the thread to itself.
    pub(crate) fn free_request(&mut self, ticket: Ticket) {
        let Some(freed) = self.env.scheduler.free_request(ticket) else { return };
        if let Some(thread) = freed.holds {
            if matches!(freed.waits, Some(Waits::Hold(_))) {
                self.cpus.cancel_work(&mut self.env, freed.host, thread, ticket);
            }
            self.cpus.release(&mut self.env, freed.host, thread, freed.task, 1);
        }
        if let Some(Waits::Recv(end)) = freed.waits {
            self.network.cancel_recv(end, ticket);
        }
    }

    /// Ends a task that has returned or panicked, unless it has ended already.
    pub(crate) fn finish_task(&mut self, id: u64) {
        let task = self.env.scheduler.task(id);
        if task.is_done() {
            return;
        }
        let host = task.host();
        let thread = task.thread();
        self.env.scheduler.finish_task(id);
        self.cpus.release(&mut self.env, host, thread, id, u32::MAX);
    }

    /// Ends a task from outside, unless it has ended already.
    pub(crate) fn cancel_task(&mut self, id: u64) {
        if !self.env.scheduler.task(id).is_done() {
            self.finish_task(id);
            self.env.scheduler.discard_task(id);
        }
    }
}
