//! Turns each request that completes into the steps for which its task has waited.

use std::collections::BTreeMap;

use host::backend::Ticket;
use host::internal::causes::{Cause, Strand, TimerUse};

use super::Wait;
use super::graph::{NodeKind, Step};
use super::tracer::Tracer;
use crate::Time;

/// Event loops round their timeouts to milliseconds, so one deadline may be set this much apart.
const SAME_DEADLINE_NS: Time = 1_100_000;

/// What a request waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RequestKind {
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
    is_rearmed: bool,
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
            is_rearmed: false,
        };
        self.requests.insert(ticket, request);
    }

    /// Says when a new sleep is due.
    pub fn on_sleep(&mut self, ticket: Ticket, deadline: Time) {
        let Some(request) = self.requests.get_mut(&ticket) else { return };
        request.deadline = deadline;
        let Some(state) = self.strands.running_state() else { return };
        let length = deadline - self.now;
        request.is_rearmed = state.timer_use == TimerUse::Idle
            || state.abandoned_sleep.is_some_and(|(since, due)| {
                // The same deadline, or the same timeout up to the drift of the host's clock.
                due.abs_diff(deadline) <= SAME_DEADLINE_NS
                    || (due - since).abs_diff(length) <= length / 1_000
            });
        request.rest = match state.timer_use {
            TimerUse::Own | TimerUse::Idle => Step { subject: state.name, ..request.rest },
            TimerUse::Syscall(syscall) => {
                let name = format!("{} in {syscall}", self.graph.name(state.name));
                Step { subject: self.graph.label(&name), ..request.rest }
            }
            TimerUse::Spinning => {
                let name = format!("a busy loop of {}", self.graph.name(state.name));
                Step { subject: self.graph.label(&name), ..Step::of(Wait::Computing) }
            }
            TimerUse::HeldByFault => Step::of(Wait::ThreadFault),
        };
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
            let kind = if request.is_rearmed { NodeKind::RearmedTimer } else { NodeKind::Step };
            let at = now.min(since + ns);
            request.cause =
                self.graph.push_step(kind(*step), request.host, (since, at), request.cause);
            since = at;
        }
        let is_work = !matches!(request.rest.wait, Wait::Timer | Wait::Network | Wait::NoResponse);
        if let Some(strand) = request.strand.filter(|_| is_work) {
            let busy = &mut self.strands.all[strand.0].busy;
            busy.add(request.since.max(self.load.start), now.min(self.load.end));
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
            self.strands.all[strand.0].abandoned_sleep = Some((request.since, request.deadline));
        }
    }

    pub fn on_process_ended(&mut self, host: usize) {
        self.requests.retain(|_, request| request.host != host);
        self.forget_threads_of(host);
    }
}
