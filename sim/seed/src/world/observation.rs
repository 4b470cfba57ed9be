//! Reports events to an observer, and keeps the state needed only for that: the ids of unread
//! messages, the kind of each request, and the cause of the current poll.
//!
//! A node's tasks communicate through channels that the world cannot see. So in an observed run,
//! each task is polled with a wrapper waker ([`TracingWaker`]), which records the cause of the
//! waking task and then wakes its own.

use std::cell::Cell;
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Wake, Waker};

use host::IoClass;
use host::backend::{BoxFuture, Op, OpOutput, Ticket};
use host::simulated::causes::{self, Strand};
use performance::critical_path::{MessageId, with_tracer};

use crate::Time;
use crate::observe::{Actor, BusyReason, DeliveryStep, ObservedActivity, Observer, TaskCause};

const LOST_UNREAD: DeliveryStep = DeliveryStep::Lost("it arrived and was never read");

thread_local! {
    /// The host and the cause of the task that is being polled.
    static CURRENT_POLL: Cell<Option<(usize, TaskCause)>> = const { Cell::new(None) };
}

/// Returns the cause of the current poll, if the task being polled belongs to `host`.
pub(super) fn current_wake_cause(host: usize) -> Option<TaskCause> {
    CURRENT_POLL.get().filter(|running| running.0 == host).map(|running| running.1)
}

/// Runs `wake` and attributes its wake-ups to a timer. This is needed because an alarm checks the
/// clock and may never poll its request.
pub(super) fn with_timer_cause(host: usize, wake: impl FnOnce()) {
    let before = CURRENT_POLL.replace(Some((host, TaskCause::Timer)));
    wake();
    CURRENT_POLL.set(before);
}

fn lock_ignoring_poison<T: ?Sized>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Wraps a task's waker to record the cause of each wake-up.
pub(crate) struct TracingWaker {
    host: usize,
    strand: Strand,
    /// The cause of the next poll.
    wake_cause: Mutex<TaskCause>,
    /// Whether a timer has woken the task since its last poll. If so, the timer remains the cause:
    /// a message that arrives while the task waits to run did not cause the timeout.
    woken_by_timer: AtomicBool,
    waker: Mutex<Waker>,
}

impl TracingWaker {
    /// Creates the waker for a task that is being spawned.
    pub(crate) fn new(host: usize, strand: Strand) -> Arc<TracingWaker> {
        let wake_cause = Mutex::new(current_wake_cause(host).unwrap_or_default());
        Arc::new(TracingWaker {
            host,
            strand,
            wake_cause,
            woken_by_timer: AtomicBool::new(false),
            waker: Mutex::new(Waker::noop().clone()),
        })
    }

    /// Polls the task once.
    #[cold]
    pub(crate) fn poll(
        self: &Arc<TracingWaker>,
        (id, now): (u64, Time),
        task: &mut BoxFuture,
        waker: &Waker,
    ) -> Poll<()> {
        with_tracer(|tracer| {
            tracer.at(now).trim();
            tracer.begin_poll(id);
        });
        lock_ignoring_poison(&self.waker).clone_from(waker);
        self.woken_by_timer.store(false, Ordering::Relaxed);
        CURRENT_POLL.set(Some((self.host, *lock_ignoring_poison(&self.wake_cause))));
        let _guard = TracedPollGuard(self);
        task.as_mut().poll(&mut Context::from_waker(&Waker::from(self.clone())))
    }
}

/// Saves the task's cause and clears `CURRENT_POLL` when a poll ends, even by a panic.
struct TracedPollGuard<'a>(&'a TracingWaker);

impl Drop for TracedPollGuard<'_> {
    fn drop(&mut self) {
        *lock_ignoring_poison(&self.0.wake_cause) =
            current_wake_cause(self.0.host).unwrap_or_default();
        CURRENT_POLL.set(None);
    }
}

impl Wake for TracingWaker {
    fn wake(self: Arc<TracingWaker>) {
        causes::wake(self.strand);
        if let Some(cause) = current_wake_cause(self.host)
            && !self.woken_by_timer.fetch_or(cause == TaskCause::Timer, Ordering::Relaxed)
        {
            *lock_ignoring_poison(&self.wake_cause) = cause;
        }
        lock_ignoring_poison(&self.waker).wake_by_ref();
    }
}

/// The kind of a request, in as much detail as an observer needs.
#[derive(Clone, Copy)]
pub(crate) enum RequestKind {
    Sleep,
    Recv(usize),
    WorkOrDiskIo(BusyReason),
    Other,
}

impl RequestKind {
    pub(crate) fn from_op(op: &Op) -> RequestKind {
        match op {
            Op::Sleep { .. } => RequestKind::Sleep,
            Op::Recv { conn } => RequestKind::Recv(*conn as usize),
            Op::Hold { work, .. } => RequestKind::WorkOrDiskIo(BusyReason::Work(work.kind)),
            Op::Block { .. } => RequestKind::WorkOrDiskIo(BusyReason::Work("blocked")),
            Op::Sync { class, .. } => RequestKind::WorkOrDiskIo(BusyReason::Sync(class.0)),
            Op::SyncDir => RequestKind::WorkOrDiskIo(BusyReason::Sync("directory")),
            _ => RequestKind::Other,
        }
    }
}

/// An observer, and the state that is kept only for it.
struct ObserverState {
    observer: Arc<Mutex<dyn Observer>>,
    messages_sent: u64,
    /// The ids of the unread messages, by endpoint.
    unread_message_ids: BTreeMap<usize, VecDeque<u64>>,
    /// The pending requests by host and ticket, each with the cause of the poll that made it.
    pending_requests: BTreeMap<(usize, Ticket), (RequestKind, TaskCause)>,
}

impl ObserverState {
    #[cold]
    #[inline(never)]
    fn notify(&self, now: Time, event: &ObservedActivity<'_>) {
        lock_ignoring_poison(&self.observer).see(now, event);
    }
}

/// The run's observer, if it has one. Without one, every method does nothing.
#[derive(Default)]
pub(crate) struct OptionalObserver(Option<Box<ObserverState>>);

impl OptionalObserver {
    /// `names` lists all hosts. The first `nodes` of them are nodes.
    pub fn new(
        observer: Arc<Mutex<dyn Observer>>,
        names: &[&str],
        nodes: usize,
    ) -> OptionalObserver {
        lock_ignoring_poison(&observer).begin(names, nodes);
        OptionalObserver(Some(Box::new(ObserverState {
            observer,
            messages_sent: 0,
            unread_message_ids: BTreeMap::new(),
            pending_requests: BTreeMap::new(),
        })))
    }

    #[inline]
    pub fn is_enabled(&self) -> bool {
        self.0.is_some()
    }

    #[inline]
    pub(super) fn notify<'a>(&self, now: Time, make_event: impl FnOnce() -> ObservedActivity<'a>) {
        if let Some(observed) = &self.0 {
            observed.notify(now, &make_event());
        }
    }

    /// Reports a sent message, and returns its id.
    #[cold]
    pub(super) fn on_send(
        &mut self,
        now: Time,
        by: Actor,
        to: usize,
        class: IoClass,
        bytes: u64,
    ) -> u64 {
        let Some(observed) = &mut self.0 else { return 0 };
        observed.messages_sent += 1;
        let message_id = observed.messages_sent;
        observed.notify(
            now,
            &ObservedActivity::Sent { by, frame: message_id, to, class: class.0, bytes },
        );
        message_id
    }

    /// Records that a message is waiting to be read at endpoint `end`.
    #[inline]
    pub(super) fn push_unread_message(&mut self, end: usize, message: u64) {
        if let Some(observed) = &mut self.0 {
            observed.unread_message_ids.entry(end).or_default().push_back(message);
        }
    }

    /// Reports the last `count` unread messages at endpoint `end` as lost.
    pub(super) fn report_unread_lost(&mut self, now: Time, end: usize, count: usize) {
        let Some(observed) = &mut self.0 else { return };
        let Some(mut unread) = observed.unread_message_ids.remove(&end) else { return };
        let lost = unread.split_off(unread.len().saturating_sub(count));
        if !unread.is_empty() {
            observed.unread_message_ids.insert(end, unread);
        }
        for message_id in lost {
            with_tracer(|tracer| tracer.on_lost(MessageId::Data(message_id)));
            observed.notify(now, &ObservedActivity::Frame { frame: message_id, step: LOST_UNREAD });
        }
    }

    /// Records a task's new request. `is_pending` is false if the request completed immediately.
    #[cold]
    pub fn on_request(
        &mut self,
        now: Time,
        by: Actor,
        ticket: Ticket,
        kind: RequestKind,
        is_pending: bool,
    ) {
        let Some(observed) = &mut self.0 else { return };
        match kind {
            RequestKind::WorkOrDiskIo(_) | RequestKind::Other if !is_pending => return,
            RequestKind::WorkOrDiskIo(reason) => {
                observed.notify(now, &ObservedActivity::Began { by, ticket, what: reason })
            }
            _ => {}
        }
        observed.pending_requests.insert((by.host, ticket), (kind, by.cause));
    }

    /// Records that a task has taken the result of a request.
    #[cold]
    pub(crate) fn on_request_result(
        &mut self,
        now: Time,
        by: Actor,
        ticket: Ticket,
        result: &io::Result<OpOutput>,
    ) {
        let host = by.host;
        let Some(observed) = &mut self.0 else { return };
        with_tracer(|tracer| tracer.at(now).on_result(ticket));
        let Some((kind, before)) = observed.pending_requests.remove(&(host, ticket)) else {
            return;
        };
        let cause = match (kind, result) {
            (RequestKind::Sleep, _) => return,
            (RequestKind::Recv(end), Ok(OpOutput::Frame(Some(_)))) => {
                let Some(message_id) =
                    observed.unread_message_ids.get_mut(&end).and_then(VecDeque::pop_front)
                else {
                    return;
                };
                with_tracer(|tracer| tracer.on_read(MessageId::Data(message_id)));
                let step = DeliveryStep::Read(by.thread.unwrap_or("main"));
                observed.notify(now, &ObservedActivity::Frame { frame: message_id, step });
                TaskCause::Frame(message_id)
            }
            (RequestKind::Recv(_), _) => TaskCause::Other,
            (RequestKind::WorkOrDiskIo(_), _) => {
                observed.notify(now, &ObservedActivity::Ended { host, ticket });
                before
            }
            (RequestKind::Other, _) => before,
        };
        if current_wake_cause(host).is_some() {
            CURRENT_POLL.set(Some((host, cause)));
        }
    }

    /// Records that a task has abandoned a request. `inbox_len` returns the number of messages
    /// queued at an endpoint.
    #[cold]
    pub(crate) fn on_request_abandoned(
        &mut self,
        now: Time,
        host: usize,
        ticket: Ticket,
        inbox_len: impl FnOnce(usize) -> usize,
    ) {
        let Some(observed) = &mut self.0 else { return };
        with_tracer(|tracer| tracer.on_abandoned(ticket));
        match observed.pending_requests.remove(&(host, ticket)) {
            Some((RequestKind::Recv(end), _)) => {
                // A message that was already handed to the request is lost with it.
                let waiting = inbox_len(end);
                let unread = observed
                    .unread_message_ids
                    .get_mut(&end)
                    .filter(|unread| unread.len() > waiting);
                if let Some(message_id) = unread.and_then(VecDeque::pop_front) {
                    with_tracer(|tracer| tracer.on_lost(MessageId::Data(message_id)));
                    observed.notify(
                        now,
                        &ObservedActivity::Frame { frame: message_id, step: LOST_UNREAD },
                    );
                }
            }
            Some((RequestKind::WorkOrDiskIo(_), _)) => {
                observed.notify(now, &ObservedActivity::Ended { host, ticket })
            }
            _ => {}
        }
    }

    pub(super) fn on_process_ended(&mut self, host: usize) {
        if let Some(observed) = &mut self.0 {
            observed.pending_requests.retain(|key, _| key.0 != host);
            with_tracer(|tracer| tracer.on_process_ended(host));
        }
    }
}
