//! A task of a host.

use std::sync::Arc;
use std::task::Waker;

use host::backend::{BoxFuture, Ticket};

use crate::Time;
use crate::world::observation::TracingWaker;

/// The future and wakers needed to poll a task.
pub(crate) struct TaskFuture {
    pub future: BoxFuture,
    pub waker: Waker,
    /// Set only if the run has an observer.
    pub tracing_waker: Option<Arc<TracingWaker>>,
}

/// A task. Its entry is kept after it ends, so ids are never reused.
#[derive(Default)]
pub(crate) struct Task {
    host: usize,
    thread: u32,
    thread_name: &'static str,
    name: &'static str,
    /// `None` while the task is being polled and after it has ended.
    future: Option<TaskFuture>,
    done: bool,
    /// The task was woken and is waiting for its thread.
    is_queued_on_thread: bool,
    woken_by_kernel: bool,
    join_tickets: Vec<Ticket>,
    /// The plan entry that makes the task's next poll panic.
    panic_plan_entry: Option<usize>,
    /// The virtual second of the last poll. `polls_this_second` counts the polls in that second.
    last_poll_second: Time,
    polls_this_second: u64,
}

impl Task {
    pub(super) fn new(
        host: usize,
        (thread, thread_name): (u32, &'static str),
        name: &'static str,
        body: TaskFuture,
    ) -> Task {
        Task { host, thread, thread_name, name, future: Some(body), ..Task::default() }
    }

    pub fn host(&self) -> usize {
        self.host
    }

    pub fn thread(&self) -> u32 {
        self.thread
    }

    pub fn thread_name(&self) -> &'static str {
        self.thread_name
    }

    pub fn name(&self) -> &'static str {
        self.name
    }

    pub fn is_done(&self) -> bool {
        self.done
    }

    pub(crate) fn take_future(&mut self) -> Option<TaskFuture> {
        self.future.take()
    }

    /// Takes back the future after a poll that returned `Pending`.
    pub(crate) fn restore_future(&mut self, body: TaskFuture) {
        self.future = Some(body);
    }

    /// Counts a poll. Returns the number of polls in this virtual second.
    #[inline]
    pub(crate) fn count_poll(&mut self, now: Time) -> u64 {
        let second = now / 1_000_000_000;
        if self.last_poll_second != second {
            self.last_poll_second = second;
            self.polls_this_second = 0;
        }
        self.polls_this_second += 1;
        self.polls_this_second
    }

    /// Makes the next poll panic, on behalf of a planned fault.
    pub(crate) fn inject_panic(&mut self, plan_entry: usize) {
        self.panic_plan_entry = Some(plan_entry);
    }

    pub(crate) fn take_injected_panic(&mut self) -> Option<usize> {
        self.panic_plan_entry.take()
    }

    pub(super) fn cancel_injected_panic(&mut self, plan_entry: usize) {
        self.panic_plan_entry.take_if(|own| *own == plan_entry);
    }

    /// Sets whether the task is waiting for its thread. Returns the previous value.
    pub(in crate::world) fn set_queued_on_thread(&mut self, queued: bool) -> bool {
        std::mem::replace(&mut self.is_queued_on_thread, queued)
    }

    /// Marks the task as woken by the kernel rather than by another task, so its next poll has no
    /// wake-up latency.
    pub(in crate::world) fn set_woken_by_kernel(&mut self) {
        self.woken_by_kernel = true;
    }

    pub(in crate::world) fn take_woken_by_kernel(&mut self) -> bool {
        std::mem::take(&mut self.woken_by_kernel)
    }

    pub(super) fn add_joiner(&mut self, ticket: Ticket) {
        self.join_tickets.push(ticket);
    }

    /// Marks the task as ended. Returns the requests that join it.
    pub(super) fn finish(&mut self) -> Vec<Ticket> {
        self.done = true;
        std::mem::take(&mut self.join_tickets)
    }
}
