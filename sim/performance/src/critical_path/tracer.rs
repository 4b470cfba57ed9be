//! The state of the tracing in one run. It is thread-local, because wakers use it, and they run while
//! the world is borrowed.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Range;

use host::simulated::causes::{self, Cause, CauseTracer, Resumption, Strand, TimerUse};
use record::event::{ClientEvent, KernelEvent, OpOutcome, Phase, PhaseTimes};
use util::Time;

use super::graph::Graph;
use super::heartbeats::Heartbeats;
use super::messages::Messages;
use super::operations::Operations;
use super::requests::Requests;
use super::strands::Strands;
use super::{BusyThread, TimeBreakdown, Wait};
use crate::series::OperationClass;

/// How far back the cause of an election is sought. A longer single wait is still found.
const ELECTION_LOOKBACK_NS: Time = 5_000_000_000;
const POLLS_PER_TRIM: u32 = 4_096;
const BUSY_THREADS_MAX: usize = 32;

pub struct Tracer {
    pub(super) now: Time,
    /// The cause of whatever runs now.
    pub(super) current: Cause,
    pub(super) graph: Graph,
    pub(super) strands: Strands,
    pub(super) requests: Requests,
    pub(super) messages: Messages,
    pub(super) operations: Operations,
    pub(super) heartbeats: Heartbeats,
    /// An end that has not come yet is `Time::MAX`.
    pub(super) load: Range<Time>,
    node_names: Vec<String>,
    polls_until_trim: u32,
}

thread_local! {
    static TRACER: RefCell<Option<Box<Tracer>>> = const { RefCell::new(None) };
}

/// Traces the run on this thread. The first `node_count` of the `hosts` are nodes.
pub fn start_tracing(hosts: &[&str], node_count: usize) {
    TRACER.set(Some(Box::new(Tracer::new(hosts, node_count))));
    causes::install(Some(&ThreadTracer));
}

/// `None` if the run was not traced.
pub fn stop_tracing(end: Time) -> Option<TimeBreakdown> {
    causes::install(None);
    Some(TRACER.take()?.finish(end))
}

/// Calls `act` if the run is traced. `act` must not call a waker.
// Sweeps are not traced, so callers are optimised for not getting here.
#[cold]
#[inline(never)]
pub fn with_tracer<T>(act: impl FnOnce(&mut Tracer) -> T) -> Option<T> {
    // A waker may be called while the thread exits.
    TRACER.try_with(|tracer| tracer.borrow_mut().as_deref_mut().map(act)).ok()?
}

/// Runs `work`, whose wake-ups get the cause that `cause_of` returns.
pub fn with_cause<T>(
    now: Time,
    cause_of: impl FnOnce(&mut Tracer) -> Cause,
    work: impl FnOnce() -> T,
) -> T {
    let outer = with_tracer(|tracer| {
        let cause = cause_of(tracer.at(now));
        std::mem::replace(&mut tracer.current, cause)
    });
    let result = work();
    with_tracer(|tracer| tracer.current = outer.unwrap_or_default());
    result
}

impl Tracer {
    pub(super) fn new(hosts: &[&str], node_count: usize) -> Tracer {
        Tracer {
            now: 0,
            current: Cause::UNKNOWN,
            graph: Graph::new(hosts.len(), node_count),
            strands: Strands::default(),
            requests: Requests::new(),
            messages: Messages::default(),
            operations: Operations::default(),
            heartbeats: Heartbeats::default(),
            load: Time::MAX..Time::MAX,
            node_names: hosts[..node_count].iter().map(|name| name.to_string()).collect(),
            polls_until_trim: POLLS_PER_TRIM,
        }
    }

    /// Sets the time of the calls that follow.
    pub fn at(&mut self, now: Time) -> &mut Tracer {
        self.now = now;
        self
    }

    pub(super) fn host_name(&self, host: usize) -> &str {
        self.node_names.get(host).map_or("clients", String::as_str)
    }

    /// Forgets, now and then, the causes that no explanation can need any more.
    pub fn trim(&mut self) {
        self.polls_until_trim -= 1;
        if self.polls_until_trim > 0 {
            return;
        }
        self.polls_until_trim = POLLS_PER_TRIM;
        let lookback_ns = if self.heartbeats.is_watching() { ELECTION_LOOKBACK_NS } else { 0 };
        let needed = [self.operations.oldest_followed(), self.heartbeats.oldest_silence()];
        let horizon =
            needed.into_iter().flatten().fold(self.now.saturating_sub(lookback_ns), Time::min);
        self.graph.forget_before(horizon);
        self.strands.forget_ended();
    }

    pub fn on_client_event(&mut self, host: usize, event: &ClientEvent, is_redundant: bool) {
        match event {
            ClientEvent::Invoked { op, kind, .. } if self.load.contains(&self.now) => {
                self.on_invocation((host, *op), OperationClass::of(kind))
            }
            ClientEvent::Returned { op, end, .. } => {
                self.on_return((host, *op), *end == OpOutcome::Ok && !is_redundant)
            }
            _ => {}
        }
    }

    pub fn on_kernel_event(&mut self, host: usize, event: &KernelEvent, phases: PhaseTimes) {
        match event {
            KernelEvent::Resumed { ns } => self.on_stop(host, Wait::Paused, self.now - ns),
            KernelEvent::Collected { ns, .. } => {
                self.on_stop(host, Wait::GarbageCollection, self.now.saturating_sub(*ns))
            }
            KernelEvent::Phase(Phase::Load) => self.load.start = self.now,
            KernelEvent::Phase(phase) => {
                self.load.end = phases.load_ended.unwrap_or(Time::MAX);
                if *phase == Phase::FinalFault {
                    self.operations.forget_open();
                }
            }
            _ => {}
        }
    }

    pub(super) fn finish(mut self, end: Time) -> TimeBreakdown {
        let load_ns = self.load.end.min(end).saturating_sub(self.load.start);
        let mut busiest = BTreeMap::new();
        for ((host, name), busy_ns) in self.strands.finish().into_iter().filter(|it| it.1 > 0) {
            // The host's own task does nothing for a program but pay for its syscalls.
            let is_kernel = self.graph.hosts[host].runs_programs && self.graph.name(name) == "main";
            let name = if is_kernel { self.graph.syscalls } else { name };
            let ns = busiest.entry((self.host_name(host), self.graph.name(name))).or_insert(0);
            *ns = busy_ns.max(*ns);
        }
        let thread = |((host, name), ns): ((&str, &str), Time)| BusyThread {
            host: host.into(),
            name: name.into(),
            busy: ns as f64 / load_ns as f64,
        };
        let mut threads: Vec<BusyThread> = busiest.into_iter().map(thread).collect();
        threads.sort_by(|a, b| b.busy.total_cmp(&a.busy));
        threads.truncate(BUSY_THREADS_MAX);
        self.heartbeats.lapses.sort_by_key(|lapse| lapse.at_ns);
        TimeBreakdown {
            operations: self.summarise_operations(),
            threads,
            lapses: self.heartbeats.lapses,
            omitted_lapses: self.heartbeats.omitted_lapses,
        }
    }
}

/// Passes the calls of runtimes to this thread's tracer.
struct ThreadTracer;

impl CauseTracer for ThreadTracer {
    fn new_strand(&self) -> Strand {
        with_tracer(Tracer::new_inner_strand).unwrap_or_default()
    }

    fn end_strand(&self, strand: Strand) {
        with_tracer(|tracer| tracer.strands.end(strand));
    }

    fn wake(&self, strand: Strand) {
        with_tracer(|tracer| tracer.wake(strand));
    }

    fn enter(&self, strand: Strand, name: Option<&str>, resumption: Resumption) {
        with_tracer(|tracer| tracer.enter(strand, name, resumption));
    }

    fn leave(&self) {
        with_tracer(Tracer::leave);
    }

    fn current(&self) -> Cause {
        with_tracer(|tracer| tracer.current).unwrap_or_default()
    }

    fn consume(&self, input: Cause) {
        with_tracer(|tracer| tracer.consume(input));
    }

    fn use_timers_for(&self, timer_use: TimerUse) {
        with_tracer(|tracer| tracer.strands.running_state().map(|it| it.timer_use = timer_use));
    }
}
