//! The simulated cluster of one run. [`World`] has one component for each resource. Each component
//! keeps its state private and applies the rules in `hardware` to it:
//!
//! | component | state |
//! | --- | --- |
//! | `network` | links, connections and listeners |
//! | `storage` | files, page caches, block devices and file locks |
//! | `cpus` | cores and threads |
//! | `computation` | the measured costs of programs |
//! | `clocks` | each host's clocks and timers |
//! | `memory` | heaps and garbage collections |
//! | `names` | the names, networks and addresses of hosts, and faults on lookups |
//! | `supervisor` | restart policies and crash loops |
//! | `run_status` | the phases that have passed and the state of the clients |
//! | `madsim_usage` | whether madsim's network and files are used, and the faults that miss them |
//!
//! The services that all components need are in `env`, which is passed to their methods: the
//! scheduler, the hosts, fault accounting, statistics, the digest and the random streams. A fault's
//! effect on a resource is stored in that resource's component.
//!
//! `World` itself only handles operations that involve several components. It dispatches due
//! events, ends requests and tasks, and boots, pauses and crashes hosts (see `lifecycle`).

mod clocks;
mod computation;
mod cpus;
mod dedup;
mod env;
mod error_grace;
mod failure_streak;
mod faults;
mod hosts;
mod leader_guess;
mod lifecycle;
mod madsim_usage;
mod memory;
mod names;
mod network;
mod observation;
mod outbox;
mod packet;
mod progress;
mod scheduled_event;
mod scheduler;
mod sites;
mod snapshot;
mod snapshot_types;
mod stats;
mod status;
pub(crate) mod storage;
mod supervisor;

use std::io;
use std::task::{Poll, Waker, ready};

use host::backend::{OpOutput, Ticket};

use crate::Time;
use crate::ready::{CURRENT_RUN_QUEUE, RunQueue};

use clocks::Clocks;
pub(crate) use computation::Computation;
use cpus::Cpus;
pub(crate) use cpus::{CpuStealSpec, HoldRule};
pub(crate) use env::Env;
pub(crate) use faults::EACH_OCCURRENCE;
pub(crate) use faults::{Countdown, NodeSet};
pub(crate) use faults::{DiskEvent, FaultFiring, Faults};
pub use faults::{FaultRecurrence, RetryOverride, RetryOverrides};
pub(crate) use leader_guess::{GuessEvent, LeaderGuess};
use madsim_usage::MadsimUsage;
pub(crate) use madsim_usage::{MadsimApi, MadsimFsState};
use memory::Memory;
pub(crate) use names::HostNames;
use network::Network;
pub(crate) use network::{LinkSlowdown, MessageFault, MessageFaultKind};
pub(crate) use observation::{OptionalObserver, RequestKind, TracingWaker};
use progress::RunStatus;
pub(crate) use scheduled_event::{EngineEvent, ScheduledEvent};
pub(crate) use scheduler::TaskFuture;
use scheduler::{CompletedRequest, FreedRequest, WaitReason};
pub(crate) use sites::{AwaitedVisit, SiteLog, Visit, Visitor};
pub(crate) use snapshot_types::LastEventByKind;
pub use snapshot_types::{HostStateSnapshot, WorldSnapshot};
use storage::Storage;
pub use storage::{AfterFailedFsync, IoEffect};
pub(crate) use storage::{DiskImage, PowerLossSpec, TornWriteParams};
pub(crate) use supervisor::Supervisor;

/// All hosts of a run, with their resources and the scheduled events.
#[derive(Default)]
pub struct World {
    pub(crate) env: Env,
    pub(crate) network: Network,
    pub(crate) storage: Storage,
    pub(crate) cpus: Cpus,
    pub(crate) computation: Computation,
    pub(crate) clocks: Clocks,
    pub(crate) memory: Memory,
    pub(crate) names: HostNames,
    pub(crate) supervisor: Supervisor,
    pub(crate) run_status: RunStatus,
    pub(crate) madsim_usage: MadsimUsage,
}

impl World {
    /// Whether an injected error has just reached the host, or the disk that it shares.
    pub(crate) fn has_met_injected_error(&self, host: usize) -> bool {
        // A shared disk records its errors for its owner.
        let hosts = [host, self.storage.disk_owner_of(host)];
        hosts.into_iter().any(|it| self.env.hosts[it].has_recent_injected_error(self.now()))
    }

    /// Whether the host has just met a full disk, after which it will be restarted.
    pub(crate) fn may_give_up_on_full_disk(&self, host: usize) -> bool {
        self.storage.disk(host).is_full_until_restart() && self.has_met_injected_error(host)
    }

    /// Creates the world at time 0, when true wall time is `wall_base_ns`. Client hosts are up, and
    /// nodes have not booted yet.
    pub(crate) fn new(mut env: Env, wall_base_ns: u64) -> World {
        World {
            network: Network::new(&env),
            storage: Storage::new(&mut env),
            cpus: Cpus::new(&mut env),
            computation: Computation::default(),
            clocks: Clocks::new(&env, wall_base_ns),
            memory: Memory::new(&env),
            names: HostNames::default(),
            supervisor: Supervisor::default(),
            run_status: RunStatus::default(),
            madsim_usage: MadsimUsage::default(),
            env,
        }
    }

    /// Virtual time in nanoseconds since the start of the run.
    #[inline]
    pub fn now(&self) -> Time {
        self.env.now()
    }

    /// Whether node code has used `api` so far.
    pub(crate) fn uses(&self, api: MadsimApi) -> bool {
        self.madsim_usage.is_used(api, self.now())
    }

    /// The bytes that count towards `limits.memory`: file contents, buffered messages and the
    /// trace.
    pub(crate) fn memory_usage_bytes(&self) -> u64 {
        self.network.buffered_bytes()
            + self.env.stats.trace_bytes()
            + self.storage.simulator_memory_bytes()
    }

    /// Checks the invariants that take a pass over all tasks and connections. Returns their number.
    pub(crate) fn check_invariants(&self) -> usize {
        self.cpus.check_invariants(&self.env);
        self.storage.check_invariants();
        let tasks = CURRENT_RUN_QUEUE.with_borrow(RunQueue::check_invariants);
        tasks + self.network.check_invariants(&self.env)
    }

    /// Whether an event is due, or the last poll has left something for the engine to process.
    #[inline]
    pub(crate) fn needs_engine(&self) -> bool {
        self.env.scheduler.has_due_event() || self.has_deferred_work()
    }

    /// Whether there are events for the history, or futures to drop.
    #[inline]
    pub(crate) fn has_deferred_work(&self) -> bool {
        !self.env.event_outbox.is_empty() || self.env.scheduler.has_discarded_futures()
    }

    /// Passes a due event to the component that handles it. An engine event is returned to the
    /// caller.
    #[inline]
    pub(crate) fn dispatch(&mut self, scheduled: ScheduledEvent) -> Option<EngineEvent> {
        let env = &mut self.env;
        match scheduled {
            ScheduledEvent::CompleteRequest(ticket) => env.scheduler.complete_scheduled(ticket),
            ScheduledEvent::Timer(ticket) => self.clocks.on_timer(env, ticket),
            ScheduledEvent::Network(event) => self.network.handle_event(env, event),
            ScheduledEvent::CoresDue(host) => self.cpus.on_cores_due(env, host),
            ScheduledEvent::ThreadRunnable { host, boot, thread } => {
                self.cpus.on_thread_runnable(env, host, boot, thread);
            }
            ScheduledEvent::BlockDeviceDue(device) => self.storage.advance_device(env, device),
            ScheduledEvent::Writeback(host) => self.storage.start_due_writeback(env, host),
            ScheduledEvent::JournalCommit(host) => self.storage.commit_due_journal(env, host),
            ScheduledEvent::GcFinished { host, boot } => {
                self.memory.on_gc_finished(env, &mut self.cpus, host, boot);
            }
            ScheduledEvent::NodeExited { host, boot, error } => self.on_exit(host, boot, error),
            ScheduledEvent::Engine(event) => return Some(event),
        }
        None
    }

    /// Takes the outcome of a request and frees it, or registers `waker` for its completion.
    #[inline(always)]
    pub(crate) fn poll_request(
        &mut self,
        ticket: Ticket,
        waker: &Waker,
    ) -> Poll<io::Result<OpOutput>> {
        let CompletedRequest { outcome, freed } =
            ready!(self.env.scheduler.poll_request(ticket, waker));
        if freed.held_thread_id.is_some() {
            self.release_request_resources(ticket, freed);
        }
        Poll::Ready(outcome)
    }

    /// Frees a request, complete or not, and releases the thread that it holds. No other task is
    /// polled before the current poll ends, so the closure that runs after a hold still has
    /// exclusive use of the thread.
    pub(crate) fn free_request(&mut self, ticket: Ticket) {
        if let Some(freed) = self.env.scheduler.free_request(ticket) {
            self.release_request_resources(ticket, freed);
        }
    }

    fn release_request_resources(&mut self, ticket: Ticket, freed: FreedRequest) {
        if let Some(thread) = freed.held_thread_id {
            if matches!(freed.wait_reason, Some(WaitReason::CpuWork(_))) {
                self.cpus.cancel_work(&mut self.env, freed.host, thread, ticket);
            }
            self.cpus.release_thread_holds(&mut self.env, freed.host, thread, freed.task, 1);
        }
        if let Some(WaitReason::Computation(lane)) = freed.wait_reason {
            self.cpus.cancel_computation(&mut self.env, freed.host, lane, ticket);
        }
        if let Some(WaitReason::Recv(end)) = freed.wait_reason {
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
        self.env.trace(|tracer| tracer.on_task_ended(id));
        self.cpus.release_thread_holds(&mut self.env, host, thread, id, u32::MAX);
    }

    /// Cancels a task, unless it has ended already.
    pub(crate) fn cancel_task(&mut self, id: u64) {
        if !self.env.scheduler.task(id).is_done() {
            self.finish_task(id);
            self.env.scheduler.discard_task(id);
        }
    }
}

pub(crate) use status::NodeFailure;
