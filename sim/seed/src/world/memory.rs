//! Memory: the heap of each process, and its stop-the-world garbage collections.
//!
//! A request that triggers a collection stops its process at that instant. The current poll
//! finishes, because polls take no time, and no task of the host is polled until the collection
//! ends. CPU work keeps its progress. Links, disk and clocks keep running as during a pause, but a
//! collection is not a fault, so no check excuses its consequences. A pause during a collection
//! prolongs the collection.
//!
//! Simplifications: CPU steal does not slow a collection, and a killed process frees its memory
//! immediately.

use bytes::Bytes;
use hardware::memory::{AllocError, Collection, Heap, MemoryParams};
use host::backend::{MemoryOp, OpOutput, Ticket};
use record::event::KernelEvent;

use super::cpus::Cpus;
use super::dedup::BufferInterner;
use super::env::Env;
use super::scheduled_event::ScheduledEvent;
use super::scheduler::WaitReason;
use crate::Time;

/// A collection in progress.
struct GcPause {
    collection: Collection,
    ends_at: Time,
    /// The requests that wait for this collection.
    waiters: Vec<Ticket>,
}

struct HostMemory {
    heap: Heap,
    gc_pause: Option<GcPause>,
    is_declared: bool,
}

/// The memory of all hosts.
#[derive(Default)]
pub(crate) struct Memory {
    by_host: Vec<HostMemory>,
    dedup_cache: BufferInterner,
}

impl Memory {
    pub(super) fn new(env: &Env) -> Memory {
        let hardware = &env.profile.hardware;
        let host = |host| {
            let params =
                if env.hosts.is_node(host) { hardware.memory() } else { MemoryParams::UNLIMITED };
            HostMemory { heap: Heap::new(params), gc_pause: None, is_declared: false }
        };
        Memory {
            by_host: (0..env.hosts.len()).map(host).collect(),
            dedup_cache: BufferInterner::default(),
        }
    }

    pub fn heap(&self, host: usize) -> &Heap {
        &self.by_host[host].heap
    }

    pub(crate) fn is_declared(&self, host: usize) -> bool {
        self.by_host[host].is_declared
    }

    /// Returns the same bytes, backed by another host's buffer if possible. This reduces the
    /// simulator's own memory use.
    pub fn dedup(&mut self, bytes: Bytes) -> Bytes {
        self.dedup_cache.dedup(bytes)
    }

    /// Applies a request to the host's heap, and starts a collection if the request triggers one.
    pub(super) fn handle_request(
        &mut self,
        env: &mut Env,
        cpus: &mut Cpus,
        host: usize,
        op: MemoryOp,
    ) -> Result<u64, AllocError> {
        self.by_host[host].is_declared = true;
        let heap = &mut self.by_host[host].heap;
        let peak_before = heap.peak();
        let result = match op {
            MemoryOp::Claim { what, bytes } => heap.claim(what, bytes),
            MemoryOp::Resize { claim, bytes } => heap.resize_claim(claim, bytes).map(|()| 0),
            MemoryOp::Allocate { bytes, .. } => heap.allocate_garbage(bytes).map(|()| 0),
            MemoryOp::Release { claim } => {
                heap.release(claim);
                Ok(0)
            }
            MemoryOp::Used => return Ok(heap.held()),
        };
        let new_peak = Some(heap.peak()).filter(|peak| *peak > peak_before);
        env.series.on_heap(env.scheduler.now(), host, heap.held(), new_peak.unwrap_or(0));
        if let Some(collection) = heap.take_collection() {
            self.begin_gc_pause(env, cpus, host, collection);
        }
        result
    }

    /// Submits a full collection that the node has requested.
    pub(crate) fn submit_full_gc(&mut self, env: &mut Env, cpus: &mut Cpus, host: usize) -> Ticket {
        self.by_host[host].is_declared = true;
        let heap = &mut self.by_host[host].heap;
        heap.collect();
        env.series.on_heap(env.scheduler.now(), host, heap.held(), 0);
        let Some(collection) = heap.take_collection() else {
            return env.scheduler.open_completed_request(host, Ok(OpOutput::Unit));
        };
        let ticket = env.scheduler.open_request(host, WaitReason::GarbageCollection);
        self.begin_gc_pause(env, cpus, host, collection).waiters.push(ticket);
        ticket
    }

    /// Stops the process for a collection, or extends the one in progress.
    fn begin_gc_pause(
        &mut self,
        env: &mut Env,
        cpus: &mut Cpus,
        host: usize,
        collection: Collection,
    ) -> &mut GcPause {
        let pause = match &mut self.by_host[host].gc_pause {
            Some(pause) => {
                pause.collection = pause.collection.merge_with_next(collection);
                pause.ends_at += collection.ns;
                pause
            }
            none => {
                cpus.freeze(env, host);
                env.hosts[host].set_in_gc_pause(true);
                env.hosts.request_madsim_sync();
                let ends_at = env.now() + collection.ns;
                none.insert(GcPause { collection, ends_at, waiters: Vec::new() })
            }
        };
        schedule_gc_end(env, host, pause);
        pause
    }

    /// Ends the collection, unless it was prolonged, or its process is paused or has ended.
    pub(super) fn on_gc_finished(
        &mut self,
        env: &mut Env,
        cpus: &mut Cpus,
        host: usize,
        boot: u32,
    ) {
        if env.hosts[host].boot_number() != boot || env.hosts[host].is_paused() {
            return;
        }
        let Some(pause) = self.by_host[host].gc_pause.take_if(|pause| pause.ends_at <= env.now())
        else {
            return;
        };
        env.hosts[host].set_in_gc_pause(false);
        cpus.thaw(env, host);
        for ticket in pause.waiters {
            env.scheduler.complete_request(ticket, Ok(OpOutput::Unit));
        }
        cpus.continue_process(env, host);
        let Collection { full, live, garbage, ns } = pause.collection;
        env.event_outbox.push(host, KernelEvent::Collected { full, live, garbage, ns });
    }

    /// Extends a collection in progress by `ns`, the time that its process was paused.
    pub(super) fn extend_gc_pause(&mut self, env: &mut Env, host: usize, ns: Time) {
        if let Some(pause) = &mut self.by_host[host].gc_pause {
            pause.ends_at += ns;
            schedule_gc_end(env, host, pause);
        }
    }

    pub(super) fn end_process(&mut self, env: &mut Env, cpus: &mut Cpus, host: usize) {
        let memory = &mut self.by_host[host];
        memory.heap.clear();
        if memory.gc_pause.take().is_some() {
            env.hosts[host].set_in_gc_pause(false);
            cpus.thaw(env, host);
        }
    }
}

fn schedule_gc_end(env: &mut Env, host: usize, pause: &GcPause) {
    let boot = env.hosts[host].boot_number();
    env.scheduler.schedule(pause.ends_at, ScheduledEvent::GcFinished { host, boot });
}
