//! Turns each request that completes into the steps for which its task has waited.

use std::collections::BTreeMap;

use host::backend::Ticket;
use host::simulated::causes::{Cause, Strand, TimerUse};
use util::Time;

use super::Wait;
use super::graph::{NodeKind, Step};
use super::tracer::Tracer;

/// Event loops round their timeouts to milliseconds, so one deadline may be set this much apart.
const SAME_DEADLINE_NS: Time = 1_100_000;

/// These never sleep. The simulator lets time pass in them when a loop keeps calling them.
const SYSCALLS_OF_BUSY_LOOPS: [&str; 4] = ["clock_gettime", "gettimeofday", "time", "sched_yield"];

/// What a request waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestKind {
    Sleep,
    /// The whole time is this wait, apart from the service times that are added later.
    Queued(Wait),
    Receive,
    /// Whatever runs when it completes is its cause.
    Other,
}

pub(super) struct Request {
    host: usize,
    strand: Option<Strand>,
    kind: RequestKind,
    since: Time,
    /// What made the request. Once it is complete, its last step.
    cause: Cause,
    is_complete: bool,
    /// What the time is spent on that `service` does not account for.
    rest: Step,
    service: Vec<(Step, Time)>,
    deadline: Time,
    /// The kind of its nodes.
    node_kind: fn(Step) -> NodeKind,
}

pub(super) type Requests = BTreeMap<Ticket, Request>;

impl Tracer {
    pub fn on_request(&mut self, ticket: Ticket, host: usize, kind: RequestKind) {
        let wait = match kind {
            RequestKind::Sleep => Wait::Timer,
            RequestKind::Queued(wait) => wait,
            RequestKind::Receive => Wait::NoResponse,
            RequestKind::Other => Wait::Unattributed,
        };
        let request = Request {
            host,
            strand: self.strands.running(),
            kind,
            since: self.now,
            cause: self.current,
            is_complete: false,
            rest: Step::of(wait),
            service: Vec::new(),
            deadline: 0,
            node_kind: NodeKind::Step,
        };
        self.requests.insert(ticket, request);
    }

    /// Says when a new sleep is due.
    pub fn on_sleep(&mut self, ticket: Ticket, deadline: Time) {
        let Some(request) = self.requests.get_mut(&ticket) else { return };
        request.deadline = deadline;
        let Some(state) = self.strands.running_state() else { return };
        let length = deadline - self.now;

        let is_rearmed = state.timer_use == TimerUse::Idle
            || state.abandoned_sleep.is_some_and(|(since, due)| {
                // The same deadline, or the same timeout up to the drift of the host's clock.
                due.abs_diff(deadline) <= SAME_DEADLINE_NS
                    || (due - since).abs_diff(length) <= length / 1_000
            });
        // A sleep until an absolute time is shorter by the cost of the syscalls before it.
        let last_sleep_ns = state.last_sleep_ns.replace(length);
        let is_repeated = last_sleep_ns.is_some_and(|last| last.abs_diff(length) <= length / 10);
        if is_rearmed {
            request.node_kind = NodeKind::RearmedTimer;
        } else if is_repeated {
            request.node_kind = NodeKind::RepeatedTimer;
        }
        let thread = state.name;
        request.rest = match state.timer_use {
            TimerUse::Own | TimerUse::Idle => Step { thread, ..request.rest },
            TimerUse::Syscall(syscall) if !SYSCALLS_OF_BUSY_LOOPS.contains(&syscall) => {
                Step { thread, subject: self.graph.label(syscall), ..request.rest }
            }
            TimerUse::Syscall(_) | TimerUse::Spinning => {
                let subject = self.graph.label("a busy loop");
                Step { thread, subject, ..Step::of(Wait::Computing) }
            }
            TimerUse::HeldByFault => Step::of(Wait::ThreadFault),
        };
    }

    /// Says that a pending request is `ns` of work on `thread`.
    pub fn add_work(&mut self, ticket: Ticket, thread: &str, kind: &str, ns: Time) {
        let subject = self.graph.label(kind);
        // The thread that pays for a program's syscalls is the simulator's own.
        let thread = self.graph.label(if subject == self.graph.syscalls { "" } else { thread });
        if let Some(request) = self.requests.get_mut(&ticket) {
            request.service.push((Step { subject, thread, ..Step::of(Wait::Computing) }, ns));
        }
    }

    /// Says that `ns` of a pending request are spent on `wait`.
    pub fn add_service(&mut self, ticket: Ticket, wait: Wait, subject: &str, ns: Time) {
        let step = Step { subject: self.graph.label(subject), ..Step::of(wait) };
        if let Some(request) = self.requests.get_mut(&ticket) {
            request.service.push((step, ns));
        }
    }

    /// Says what the remaining time of a pending request is spent on. The first subject of a wait stays.
    pub fn set_rest(&mut self, ticket: Ticket, wait: Wait, subject: &str) {
        let step = Step { subject: self.graph.label(subject), ..Step::of(wait) };
        let is_known =
            |request: &Request| request.rest.wait == wait && request.rest != Step::of(wait);
        if let Some(request) = self.requests.get_mut(&ticket).filter(|it| !is_known(it)) {
            request.rest = step;
        }
    }

    /// Returns the cause with which the request wakes its task.
    pub fn on_complete(&mut self, ticket: Ticket) -> Cause {
        let now = self.now;
        let request = self.requests.get_mut(&ticket).filter(|request| !request.is_complete);
        let Some(request) = request else { return self.current };
        request.is_complete = true;
        let has_outside_cause = match request.kind {
            RequestKind::Sleep | RequestKind::Queued(_) => false,
            RequestKind::Receive => self.current != Cause::UNKNOWN,
            RequestKind::Other => true,
        };
        if has_outside_cause {
            request.cause = self.current;
            return self.current;
        }
        let service_ns: Time = request.service.iter().map(|(_, ns)| ns).sum();
        let rest_ns = (now - request.since).saturating_sub(service_ns);
        let mut since = request.since;
        for (step, ns) in [(request.rest, rest_ns)].iter().chain(&request.service) {
            let kind = request.node_kind;
            let at = now.min(since + ns);
            request.cause =
                self.graph.push_step(kind(*step), request.host, (since, at), request.cause);
            since = at;
        }
        let is_work = !matches!(request.rest.wait, Wait::Timer | Wait::Network | Wait::NoResponse);
        if let Some(state) = request.strand.filter(|_| is_work).map(|it| self.strands.state(it)) {
            state.busy.add(request.since.max(self.load.start), now.min(self.load.end));
        }
        request.cause
    }

    /// Returns the cause with which a pending connect wakes the listener on `host`.
    pub fn on_syn(&mut self, ticket: Ticket, host: usize) -> Cause {
        let Some(request) = self.requests.get(&ticket) else { return Cause::UNKNOWN };
        let step = Step { from: Some(request.host as u16), ..Step::of(Wait::Network) };
        self.graph.push_step(NodeKind::Step(step), host, (request.since, self.now), request.cause)
    }

    /// The running strand takes the result of a request.
    pub fn on_result(&mut self, ticket: Ticket) {
        let Some(request) = self.requests.remove(&ticket) else { return };
        // A message is consumed when it is read.
        if request.kind != RequestKind::Receive {
            self.consume(request.cause);
        }
    }

    pub fn on_abandoned(&mut self, ticket: Ticket) {
        let Some(request) = self.requests.remove(&ticket) else { return };
        let is_pending_sleep = request.kind == RequestKind::Sleep && !request.is_complete;
        if let Some(strand) = request.strand.filter(|_| is_pending_sleep) {
            self.strands.state(strand).abandoned_sleep = Some((request.since, request.deadline));
            let is_nearly_due = request.deadline <= self.now + SAME_DEADLINE_NS;
            if is_nearly_due
                && request.rest.wait == Wait::Timer
                && self.strands.running() == Some(strand)
            {
                self.join(NodeKind::TimerCutShort(request.rest), self.current, Cause::UNKNOWN);
            }
        }
    }

    pub fn on_process_ended(&mut self, host: usize) {
        self.requests.retain(|_, request| request.host != host);
        self.end_strands_of(host);
    }
}
