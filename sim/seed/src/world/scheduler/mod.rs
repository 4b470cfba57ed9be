//! The scheduler: virtual time, scheduled events, tasks, and the requests that tasks wait for.
//!
//! The engine handles the events that are due. `crate::ready` decides which ready task runs next.

mod event_queue;
mod requests;
mod task;

use std::collections::BTreeSet;
use std::io;
use std::task::{Poll, Waker};

use event_queue::EventQueue;
use host::Mono;
use host::backend::{OpOutput, Ticket};
use performance::critical_path::{Tracer, with_cause, with_tracer};
pub(crate) use requests::{CompletedRequest, FreedRequest, PendingRequest, WaitReason};
use requests::{RequestState, RequestTable};
use util::invariant;

use super::scheduled_event::{EngineEvent, ScheduledEvent};
use crate::Time;
use crate::madsim_clock::MadsimClock;
use crate::ready::{CURRENT_RUN_QUEUE, RunQueue, wake_task};
pub(crate) use task::{Task, TaskFuture};

/// The tasks of one host.
#[derive(Clone, Default)]
struct HostTasks {
    /// The ids of the tasks that have not ended.
    live_ids: BTreeSet<u64>,
    /// The number of tasks spawned, over all boots.
    spawn_count: u64,
}

/// Time, events, requests and tasks.
#[derive(Default)]
pub(crate) struct Scheduler {
    now: Time,
    /// Set between executor steps while madsim tasks may run, because madsim then advances the
    /// time.
    madsim_clock: Option<MadsimClock>,
    event_queue: EventQueue,
    requests: RequestTable,
    /// Indexed by task id.
    tasks: Vec<Task>,
    host_tasks: Vec<HostTasks>,
    /// The task that is being polled.
    current_task: Option<u64>,
    /// The address of the current task's waker, or 0 between polls.
    current_waker_addr: usize,
    /// The futures of ended tasks. Their `Drop` is node code, so it must not run while the world is
    /// borrowed.
    discarded_futures: Vec<TaskFuture>,
    /// Whether the run has a tracer of critical paths.
    pub is_traced: bool,
}

/// Time and events.
impl Scheduler {
    pub(super) fn new(hosts: usize) -> Scheduler {
        Scheduler {
            host_tasks: vec![HostTasks::default(); hosts],
            // Tasks are large and never removed, so growing would copy a lot.
            tasks: Vec::with_capacity(1024),
            ..Scheduler::default()
        }
    }

    #[inline]
    pub fn now(&self) -> Time {
        self.now
    }

    #[inline(always)]
    pub fn schedule(&mut self, at: Time, event: impl Into<ScheduledEvent>) {
        self.event_queue.push(self.now, at, event.into());
    }

    #[inline]
    pub(crate) fn schedule_in(&mut self, ns: Time, event: impl Into<ScheduledEvent>) {
        self.schedule(self.now + ns, event);
    }

    /// See [`super::Env::trace`].
    #[inline]
    pub fn trace(&self, report: impl FnOnce(&mut Tracer)) {
        if self.is_traced {
            let now = self.now;
            with_tracer(move |tracer| report(tracer.at(now)));
        }
    }

    /// Makes the engine check now whether the run should enter another phase or end.
    pub(crate) fn wake_engine(&mut self) {
        self.schedule(self.now, EngineEvent::AdvancePhase);
    }

    #[inline]
    pub(crate) fn has_due_event(&self) -> bool {
        self.event_queue.peek_time().is_some_and(|at| at <= self.now)
    }

    /// The time of the next event. The timers of abandoned sleeps that precede it are dropped: most
    /// timeouts never expire, and the clock need not stop for them.
    #[inline(always)]
    pub fn next_event_time(&mut self) -> Time {
        while let Some(ScheduledEvent::Timer(ticket)) = self.event_queue.peek()
            && !self.is_pending(*ticket)
        {
            self.event_queue.discard_first();
        }
        self.event_queue.peek_time().expect("every phase has a deadline")
    }

    /// Advances the time. The time never changes during an executor step.
    #[inline]
    pub fn advance_to(&mut self, now: Time) {
        invariant!(now >= self.now, "time goes back from {} ns to {now} ns", self.now);
        self.now = now;
    }

    /// Makes the time follow madsim's clock, or stops following it if `clock` is `None`. Returns
    /// the previous clock.
    pub(crate) fn replace_madsim_clock(
        &mut self,
        clock: Option<MadsimClock>,
    ) -> Option<MadsimClock> {
        std::mem::replace(&mut self.madsim_clock, clock)
    }

    /// Called before every use of the world. If a madsim task uses the world between two executor
    /// steps, this updates the time and wakes the executor to handle the task's changes.
    #[inline]
    pub(crate) fn sync_with_madsim(&mut self) {
        if self.madsim_clock.is_some() {
            self.sync_with_madsim_slow();
        }
    }

    #[cold]
    fn sync_with_madsim_slow(&mut self) {
        let now = self.madsim_clock.as_ref().map_or(0, MadsimClock::now);
        self.advance_to(now.max(self.now));
        CURRENT_RUN_QUEUE.with_borrow_mut(RunQueue::wake_executor);
    }

    /// Removes and returns the next due event, with its scheduled time.
    #[inline]
    pub(crate) fn pop_due_event(&mut self) -> Option<(Time, ScheduledEvent)> {
        if self.has_due_event() { self.event_queue.pop() } else { None }
    }

    /// Drops all scheduled events of planned faults.
    pub(crate) fn drop_fault_events(&mut self) {
        self.event_queue.drop_bookkeeping_events_if(ScheduledEvent::is_fault_event);
    }

    /// Drops the planned faults that have not begun.
    pub(crate) fn drop_unstarted_faults(&mut self) {
        self.event_queue.drop_bookkeeping_events_if(ScheduledEvent::is_fault_begin);
    }

    /// Whether only the simulator's own bookkeeping events are scheduled.
    pub(crate) fn has_only_bookkeeping(&self) -> bool {
        self.event_queue.has_only_bookkeeping()
    }
}

/// Requests.
impl Scheduler {
    /// Creates a pending request for the current task.
    #[inline(always)]
    pub fn open_request(&mut self, host: usize, reason: WaitReason) -> Ticket {
        let task = self.current_task.unwrap_or(u64::MAX);
        let ticket = self.requests.insert(host, task, RequestState::Pending(reason));
        self.trace(move |tracer| tracer.on_request(ticket, host, reason.traced_as()));
        ticket
    }

    /// Creates a request that is already complete.
    pub(crate) fn open_completed_request(
        &mut self,
        host: usize,
        outcome: io::Result<OpOutput>,
    ) -> Ticket {
        let task = self.current_task.unwrap_or(u64::MAX);
        self.requests.insert(host, task, RequestState::Done(outcome))
    }

    #[inline]
    pub fn is_pending(&self, ticket: Ticket) -> bool {
        self.requests.get_pending(ticket).is_some()
    }

    /// Completes a request and wakes its task. Does nothing if the request is no longer pending.
    #[inline(always)]
    pub(crate) fn complete_request(&mut self, ticket: Ticket, outcome: io::Result<OpOutput>) {
        if self.is_traced {
            self.complete_traced_request(ticket, outcome);
        } else {
            self.complete_and_wake(ticket, outcome);
        }
    }

    #[cold]
    #[inline(never)]
    fn complete_traced_request(&mut self, ticket: Ticket, outcome: io::Result<OpOutput>) {
        let cause_of = |tracer: &mut Tracer| tracer.on_complete(ticket);
        with_cause(self.now, cause_of, || self.complete_and_wake(ticket, outcome));
    }

    #[inline(always)]
    fn complete_and_wake(&mut self, ticket: Ticket, outcome: io::Result<OpOutput>) {
        if let Some(id) = self.requests.complete(ticket, outcome)
            && let Some(task) = self.tasks.get_mut(id as usize)
        {
            task.set_woken_by_kernel();
        }
    }

    /// Schedules the completion of a new request after `ns`.
    pub(super) fn complete_in(&mut self, ns: Time, ticket: Ticket, done: OpOutput) {
        self.requests.set_scheduled_outcome(ticket, done);
        self.schedule_in(ns, ScheduledEvent::CompleteRequest(ticket));
    }

    /// Submits a request that completes after `ns` of virtual time.
    pub fn submit_delay(&mut self, host: usize, ns: Time) -> Ticket {
        let ticket = self.open_request(host, WaitReason::Delay);
        self.complete_in(ns, ticket, OpOutput::Unit);
        ticket
    }

    /// Completes a request whose delay from [`Scheduler::complete_in`] has elapsed.
    pub(super) fn complete_scheduled(&mut self, ticket: Ticket) {
        if let Some(done) = self.requests.take_scheduled_outcome(ticket) {
            self.complete_request(ticket, Ok(done));
        }
    }

    /// Frees a completed request and returns its outcome, or registers `waker` if it is pending.
    #[inline(always)]
    pub(super) fn poll_request(&mut self, ticket: Ticket, waker: &Waker) -> Poll<CompletedRequest> {
        let task = self.current_task.filter(|_| waker.data().addr() == self.current_waker_addr);
        self.requests.poll(ticket, task, waker)
    }

    #[inline]
    pub(super) fn free_request(&mut self, ticket: Ticket) -> Option<FreedRequest> {
        self.requests.free(ticket)
    }

    /// The host and the deadline of a pending sleep.
    pub(super) fn pending_sleep(&self, ticket: Ticket) -> Option<(usize, Mono)> {
        match self.requests.get_pending(ticket)? {
            PendingRequest { host, reason: WaitReason::Sleep(until), .. } => Some((host, until)),
            _ => None,
        }
    }

    /// Schedules a new timer for each sleep of `host`, at the time that `expiry` returns for its
    /// deadline. Returns the number of sleeps.
    pub(super) fn reschedule_sleeps(&mut self, host: usize, expiry: impl Fn(Mono) -> Time) -> u64 {
        let mut sleeps = 0;
        for index in 0..self.requests.slot_count() {
            let ticket = self.requests.ticket_at(index);
            if let Some((_, until)) = self.pending_sleep(ticket).filter(|(owner, _)| *owner == host)
            {
                self.schedule(expiry(until).max(self.now), ScheduledEvent::Timer(ticket));
                sleeps += 1;
            }
        }
        sleeps
    }

    /// All pending requests that a task is waiting for.
    pub(super) fn pending_requests(&self) -> impl Iterator<Item = PendingRequest> {
        let tickets = (0..self.requests.slot_count()).map(|index| self.requests.ticket_at(index));
        let all = tickets.filter_map(|ticket| self.requests.get_pending(ticket));
        all.filter(|request| !matches!(request.reason, WaitReason::BlockedThread(_)))
    }
}

/// Tasks.
impl Scheduler {
    #[inline]
    pub fn task(&self, id: u64) -> &Task {
        &self.tasks[id as usize]
    }

    #[inline]
    pub(crate) fn task_mut(&mut self, id: u64) -> &mut Task {
        &mut self.tasks[id as usize]
    }

    /// The name of a task, or `main` for the placeholder id of requests made outside any task.
    pub(super) fn task_name(&self, id: u64) -> &'static str {
        self.tasks.get(id as usize).map_or("main", Task::name)
    }

    /// The task that is being polled.
    pub(crate) fn current_task(&self) -> Option<u64> {
        self.current_task
    }

    /// The ids of the host's tasks that have not ended, in ascending order.
    pub(crate) fn live_tasks_of(&self, host: usize) -> impl ExactSizeIterator<Item = u64> {
        self.host_tasks[host].live_ids.iter().copied()
    }

    /// How many tasks the host has spawned, over all its boots.
    pub fn spawn_count(&self, host: usize) -> u64 {
        self.host_tasks[host].spawn_count
    }

    /// Adds a ready task to the thread with the given id and name. Returns the task's id.
    pub fn spawn(
        &mut self,
        host: usize,
        thread: (u32, &'static str),
        name: &'static str,
        body: impl FnOnce(u64) -> TaskFuture,
    ) -> u64 {
        let id = self.tasks.len() as u64;
        CURRENT_RUN_QUEUE.with_borrow_mut(|ready| ready.add_task(id));
        self.tasks.push(Task::new(host, thread, name, body(id)));
        self.host_tasks[host].live_ids.insert(id);
        self.host_tasks[host].spawn_count += 1;
        id
    }

    /// Makes the task the current one, and lends out its future.
    #[inline]
    pub fn begin_poll(&mut self, id: u64) -> TaskFuture {
        let body = self.task_mut(id).take_future().expect("a live task has a future");
        self.current_task = Some(id);
        self.current_waker_addr = body.waker.data().addr();
        body
    }

    #[inline]
    pub fn end_poll(&mut self) {
        self.current_task = None;
        self.current_waker_addr = 0;
    }

    /// Submits a request that completes when the task ends.
    pub(crate) fn submit_join(&mut self, host: usize, id: u64) -> Ticket {
        if self.tasks.get(id as usize).is_none_or(Task::is_done) {
            return self.open_completed_request(host, Ok(OpOutput::Unit));
        }
        let ticket = self.open_request(host, WaitReason::Join(id));
        self.task_mut(id).add_joiner(ticket);
        ticket
    }

    /// Marks a task as ended, and wakes the tasks that are joining it.
    pub(super) fn finish_task(&mut self, id: u64) {
        for ticket in self.task_mut(id).finish() {
            self.complete_request(ticket, Ok(OpOutput::Unit));
        }
        let host = self.task(id).host();
        self.host_tasks[host].live_ids.remove(&id);
    }

    /// Moves the future of a cancelled task to `discarded_futures`, and wakes the task one last
    /// time. If the task is being polled, its future is dropped at that last wake-up instead.
    pub(super) fn discard_task(&mut self, id: u64) {
        self.discarded_futures.extend(self.tasks[id as usize].take_future());
        wake_task(id);
    }

    #[inline]
    pub(crate) fn has_discarded_futures(&self) -> bool {
        !self.discarded_futures.is_empty()
    }

    /// The futures of ended tasks, to be dropped once the world is no longer borrowed.
    pub(crate) fn take_discarded_futures(&mut self) -> Vec<TaskFuture> {
        std::mem::take(&mut self.discarded_futures)
    }

    /// Takes the futures of all tasks, one by one, after the run.
    pub(crate) fn drain_futures(&mut self) -> impl Iterator<Item = TaskFuture> {
        self.tasks.iter_mut().filter_map(Task::take_future)
    }

    /// Ends all tasks and requests of a host. Returns the number of tasks.
    pub(super) fn end_host_tasks(&mut self, host: usize) -> u64 {
        let ids = std::mem::take(&mut self.host_tasks[host].live_ids);
        for id in &ids {
            self.task_mut(*id).finish();
            self.discard_task(*id);
        }
        self.requests.free_all_of_host(host);
        ids.len() as u64
    }

    /// Cancels the pending panics that `plan_entry` has injected into the host's tasks.
    pub(crate) fn cancel_injected_panics(&mut self, host: usize, plan_entry: usize) {
        for id in &self.host_tasks[host].live_ids {
            self.tasks[*id as usize].cancel_injected_panic(plan_entry);
        }
    }
}
