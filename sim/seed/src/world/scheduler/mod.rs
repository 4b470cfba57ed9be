//! The scheduler: virtual time, the events that are still to come, the tasks, and the requests that they
//! wait for.
//!
//! The engine handles the events that are due and sleeps until its next alarm. An alarm is never cancelled:
//! one for an event that was dropped wakes the engine in vain. Which of the ready tasks runs next is decided
//! in `crate::ready`.

mod agenda;
mod requests;
mod task;

use std::collections::BTreeSet;
use std::io;
use std::task::{Poll, Waker};

use host::Mono;
use host::arm::{Done, Ticket};

use super::due::{Due, EngineEvent};
use crate::Time;
use crate::madsim_clock::MadsimClock;
use crate::ready::{READY, Ready, Runner};
use agenda::Agenda;
use requests::Requests;
pub(crate) use requests::{Freed, Waiting, Waits};
pub(crate) use task::{Body, Task};

/// The tasks of one host.
#[derive(Clone, Default)]
struct HostTasks {
    /// Those that have not ended.
    alive: BTreeSet<u64>,
    /// Over all boots.
    spawned: u64,
}

/// Time, events, requests and tasks.
#[derive(Default)]
pub(crate) struct Scheduler {
    now: Time,
    /// Set between turns while madsim tasks may run, because madsim then advances the time.
    madsim_clock: Option<MadsimClock>,
    agenda: Agenda,
    /// When the engine has to wake, the earliest last.
    alarms: Vec<Time>,
    /// An event before this time needs an alarm. Before its first turn the engine needs none.
    armed: Time,
    requests: Requests,
    /// By id.
    tasks: Vec<Task>,
    hosts: Vec<HostTasks>,
    /// The task that is being polled.
    current: Option<u64>,
    /// The address of that task's waker; 0 between turns.
    current_waker: usize,
    /// The futures of ended tasks. Their `Drop` is node code, so it must not run while the world is borrowed.
    discarded: Vec<Body>,
}

/// Time and events.
impl Scheduler {
    pub(super) fn new(hosts: usize) -> Scheduler {
        Scheduler { hosts: vec![HostTasks::default(); hosts], ..Scheduler::default() }
    }

    #[inline]
    pub fn now(&self) -> Time {
        self.now
    }

    #[inline]
    pub fn schedule(&mut self, at: Time, due: impl Into<Due>) {
        self.agenda.push(at, due.into());
        if at < self.armed {
            self.arm_engine(at);
        }
    }

    #[inline]
    pub fn schedule_in(&mut self, ns: Time, due: impl Into<Due>) {
        self.schedule(self.now + ns, due);
    }

    /// Makes the engine check now whether the run goes on to another phase, or ends.
    pub fn wake_engine(&mut self) {
        self.schedule(self.now, EngineEvent::Phase);
    }

    fn arm_engine(&mut self, at: Time) {
        self.armed = at;
        if at <= self.now {
            return Runner::ENGINE.wake();
        }
        let later = self.alarms.iter().rposition(|alarm| *alarm >= at);
        if later.is_none_or(|later| self.alarms[later] != at) {
            self.alarms.insert(later.map_or(0, |later| later + 1), at);
        }
    }

    /// The engine's first turn begins: from now on events wake it.
    pub fn enable_alarms(&mut self) {
        self.armed = Time::MAX;
    }

    /// When the engine has to wake next.
    pub fn next_alarm(&self) -> Option<Time> {
        self.alarms.last().copied()
    }

    /// Advances the time, which does not change during a turn.
    pub fn advance_to(&mut self, now: Time) {
        self.now = now;
        while self.alarms.pop_if(|alarm| *alarm <= now).is_some() {
            Runner::ENGINE.wake();
        }
    }

    /// Makes the time follow madsim's clock, or stops that with `None`. Returns the clock that it followed.
    pub fn follow_madsim(&mut self, clock: Option<MadsimClock>) -> Option<MadsimClock> {
        std::mem::replace(&mut self.madsim_clock, clock)
    }

    /// Called before every use of the world. If a madsim task uses it between two turns, the time has to be
    /// current, and the executor has to look at whatever the task changes.
    #[inline]
    pub fn sync_with_madsim(&mut self) {
        if self.madsim_clock.is_some() {
            self.catch_up();
        }
    }

    #[cold]
    fn catch_up(&mut self) {
        let now = self.madsim_clock.as_ref().map_or(0, MadsimClock::now);
        self.advance_to(now.max(self.now));
        READY.with_borrow_mut(Ready::wake_executor);
    }

    /// The next event that is due, with the time that it was scheduled for. If there is none, arms the
    /// engine's alarm.
    pub fn pop_due(&mut self) -> Option<(Time, Due)> {
        match self.agenda.next() {
            Some(at) if at <= self.now => return self.agenda.pop(),
            Some(at) => self.arm_engine(at),
            None => self.armed = Time::MAX,
        }
        None
    }

    /// Drops all events of the plan.
    pub fn drop_plan(&mut self) {
        self.agenda.drop_bookkeeping(Due::is_of_plan);
    }

    /// Drops the lines of the plan that have not begun.
    pub fn drop_fires(&mut self) {
        self.agenda.drop_bookkeeping(Due::is_fire);
    }

    /// Whether nothing is scheduled but the run's own bookkeeping.
    pub fn is_idle(&self) -> bool {
        self.agenda.has_only_bookkeeping()
    }
}

/// Requests.
impl Scheduler {
    /// A new request of the current task.
    pub fn request(&mut self, host: usize, waits: Waits) -> Ticket {
        self.requests.open(host, self.current.unwrap_or(u64::MAX), waits)
    }

    /// A request that is complete from the start.
    pub fn completed(&mut self, host: usize, outcome: io::Result<Done>) -> Ticket {
        self.requests.open_completed(host, self.current.unwrap_or(u64::MAX), outcome)
    }

    pub fn is_waiting(&self, ticket: Ticket) -> bool {
        self.requests.waiting(ticket).is_some()
    }

    /// Completes a request and wakes its task. Does nothing if the request no longer waits.
    pub fn complete(&mut self, ticket: Ticket, outcome: io::Result<Done>) {
        if let Some(id) = self.requests.complete(ticket, outcome)
            && let Some(task) = self.tasks.get_mut(id as usize)
        {
            task.set_woken_by_kernel();
        }
    }

    /// Completes a new request at a later time.
    pub(super) fn complete_in(&mut self, ns: Time, ticket: Ticket, done: Done) {
        self.requests.store_outcome(ticket, done);
        self.schedule_in(ns, Due::Complete(ticket));
    }

    /// The time given to [`Scheduler::complete_in`] has come.
    pub(super) fn complete_scheduled(&mut self, ticket: Ticket) {
        if let Some(done) = self.requests.take_stored_outcome(ticket) {
            self.complete(ticket, Ok(done));
        }
    }

    /// Takes the outcome of a request, which then has to be freed, or registers `waker`.
    #[inline]
    pub(super) fn poll_request(&mut self, ticket: Ticket, waker: &Waker) -> Poll<io::Result<Done>> {
        let task = self.current.filter(|_| waker.data().addr() == self.current_waker);
        self.requests.poll(ticket, task, waker)
    }

    #[inline]
    pub(super) fn free_request(&mut self, ticket: Ticket) -> Option<Freed> {
        self.requests.free(ticket)
    }

    /// The host and the deadline of a sleep that still waits.
    pub(super) fn sleeper(&self, ticket: Ticket) -> Option<(usize, Mono)> {
        match self.requests.waiting(ticket)? {
            Waiting { host, waits: Waits::Sleep(until), .. } => Some((host, until)),
            _ => None,
        }
    }

    /// Sets another timer for each sleep of `host`, at the time that `expiry` gives for its deadline. Returns
    /// the number of sleeps.
    pub(super) fn reschedule_sleeps(&mut self, host: usize, expiry: impl Fn(Mono) -> Time) -> u64 {
        let mut sleeps = 0;
        for index in 0..self.requests.slots() {
            let ticket = self.requests.ticket_at(index);
            if let Some((_, until)) = self.sleeper(ticket).filter(|(owner, _)| *owner == host) {
                self.schedule(expiry(until).max(self.now), Due::Timer(ticket));
                sleeps += 1;
            }
        }
        sleeps
    }

    /// All requests that a task waits for.
    pub(super) fn waiting(&self) -> impl Iterator<Item = Waiting> {
        let tickets = (0..self.requests.slots()).map(|index| self.requests.ticket_at(index));
        let all = tickets.filter_map(|ticket| self.requests.waiting(ticket));
        all.filter(|request| !matches!(request.waits, Waits::Block(_)))
    }
}

/// Tasks.
impl Scheduler {
    #[inline]
    pub fn task(&self, id: u64) -> &Task {
        &self.tasks[id as usize]
    }

    #[inline]
    pub fn task_mut(&mut self, id: u64) -> &mut Task {
        &mut self.tasks[id as usize]
    }

    /// The name of a task, or `main` for the id that requests outside any task have.
    pub(super) fn task_name(&self, id: u64) -> &'static str {
        self.tasks.get(id as usize).map_or("main", Task::name)
    }

    /// The task that is being polled.
    pub fn current(&self) -> Option<u64> {
        self.current
    }

    /// The ids of the host's tasks that have not ended, in ascending order.
    pub fn tasks_of(&self, host: usize) -> impl ExactSizeIterator<Item = u64> {
        self.hosts[host].alive.iter().copied()
    }

    /// How many tasks the host has spawned, over all its boots.
    pub fn spawned(&self, host: usize) -> u64 {
        self.hosts[host].spawned
    }

    /// Adds a task, which is ready, on the thread with this id and name. Returns its id.
    pub fn spawn(
        &mut self,
        host: usize,
        thread: (u32, &'static str),
        name: &'static str,
        body: impl FnOnce(Runner) -> Body,
    ) -> u64 {
        let id = self.tasks.len() as u64;
        READY.with_borrow_mut(|ready| ready.admit(Runner::of(id)));
        self.tasks.push(Task::new(host, thread, name, body(Runner::of(id))));
        self.hosts[host].alive.insert(id);
        self.hosts[host].spawned += 1;
        id
    }

    /// Makes the task the current one, and lends out its future.
    #[inline]
    pub fn begin_poll(&mut self, id: u64) -> Body {
        let body = self.task_mut(id).take_body().expect("a task that lives has its future");
        self.current = Some(id);
        self.current_waker = body.waker.data().addr();
        body
    }

    #[inline]
    pub fn end_poll(&mut self) {
        self.current = None;
        self.current_waker = 0;
    }

    /// A request that completes when the task has ended.
    pub fn submit_join(&mut self, host: usize, id: u64) -> Ticket {
        if self.tasks.get(id as usize).is_none_or(Task::is_done) {
            return self.completed(host, Ok(Done::Unit));
        }
        let ticket = self.request(host, Waits::Join(id));
        self.task_mut(id).add_joiner(ticket);
        ticket
    }

    /// Marks a task as ended, and wakes those that join it.
    pub(super) fn finish_task(&mut self, id: u64) {
        for ticket in self.task_mut(id).finish() {
            self.complete(ticket, Ok(Done::Unit));
        }
        let host = self.task(id).host();
        self.hosts[host].alive.remove(&id);
    }

    /// Sets aside the future of a task that was ended from outside, and gives the task its last turn. If it is
    /// being polled, its future is dropped in that turn.
    pub(super) fn discard_task(&mut self, id: u64) {
        self.discarded.extend(self.tasks[id as usize].take_body());
        Runner::of(id).wake();
    }

    pub fn has_discarded(&self) -> bool {
        !self.discarded.is_empty()
    }

    /// The futures of ended tasks, to be dropped once the world is no longer borrowed.
    pub fn take_discarded(&mut self) -> Vec<Body> {
        std::mem::take(&mut self.discarded)
    }

    /// Takes the futures of all tasks, one by one, after the run.
    pub fn drain_bodies(&mut self) -> impl Iterator<Item = Body> {
        self.tasks.iter_mut().filter_map(Task::take_body)
    }

    /// Ends all tasks and requests of a host. Returns the number of tasks.
    pub(super) fn end_process(&mut self, host: usize) -> u64 {
        let ids = std::mem::take(&mut self.hosts[host].alive);
        for id in &ids {
            self.task_mut(*id).finish();
            self.discard_task(*id);
        }
        self.requests.free_all_of(host);
        ids.len() as u64
    }

    /// Cancels the panics that `line` has injected into tasks of the host and that have not happened yet.
    pub fn cancel_injected_panics(&mut self, host: usize, line: usize) {
        for id in &self.hosts[host].alive {
            self.tasks[*id as usize].cancel_injected_panic(line);
        }
    }
}
