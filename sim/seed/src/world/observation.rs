//! What the world tells an observer, and what it keeps for that alone: the numbers of frames that wait to be
//! read, what each ticket was asked for, and the cause under which a task runs.
//!
//! Tasks of a node talk through channels of which the world knows nothing. So in an observed run each task
//! is polled with a waker of ours ([`Tap`]), which notes the cause of whoever wakes it and wakes the task.

use std::cell::Cell;
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Wake, Waker};

use host::Class;
use host::arm::{BoxFuture, Done, Op, Ticket};

use crate::Time;
use crate::observe::{Actor, Busy, Cause, Observer, Seen, Step};

const NEVER_READ: Step = Step::Lost("it arrived and was never read");

thread_local! {
    /// The host and the cause of the task that is being polled.
    static RUNNING: Cell<Option<(usize, Cause)>> = const { Cell::new(None) };
}

/// What woke the task that is being polled, if it belongs to `host`.
pub(super) fn cause_on(host: usize) -> Option<Cause> {
    RUNNING.get().filter(|running| running.0 == host).map(|running| running.1)
}

/// Whoever is woken meanwhile is woken by a timer. An alarm looks at the clock and may leave its ticket.
pub(super) fn by_timer(host: usize, wake: impl FnOnce()) {
    let before = RUNNING.replace(Some((host, Cause::Timer)));
    wake();
    RUNNING.set(before);
}

fn locked<T: ?Sized>(of: &Mutex<T>) -> MutexGuard<'_, T> {
    of.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Stands between a task and its waker.
pub(crate) struct Tap {
    host: usize,
    /// Of the next poll.
    cause: Mutex<Cause>,
    /// A timer has woken it since its last poll. That stays the cause, whatever else comes while it is held
    /// up: a message that happened to arrive meanwhile has not made a time-out run out.
    rang: AtomicBool,
    waker: Mutex<Waker>,
}

impl Tap {
    /// For a task that is being spawned.
    pub(crate) fn new(host: usize) -> Arc<Tap> {
        let cause = Mutex::new(cause_on(host).unwrap_or_default());
        Arc::new(Tap {
            host,
            cause,
            rang: AtomicBool::new(false),
            waker: Mutex::new(Waker::noop().clone()),
        })
    }

    /// One poll of the task.
    #[cold]
    pub(crate) fn poll(self: &Arc<Tap>, task: &mut BoxFuture, waker: &Waker) -> Poll<()> {
        locked(&self.waker).clone_from(waker);
        self.rang.store(false, Ordering::Relaxed);
        RUNNING.set(Some((self.host, *locked(&self.cause))));
        let _polling = Polling(self);
        task.as_mut().poll(&mut Context::from_waker(&Waker::from(self.clone())))
    }
}

/// Ends a poll, also one that panics.
struct Polling<'a>(&'a Tap);

impl Drop for Polling<'_> {
    fn drop(&mut self) {
        *locked(&self.0.cause) = cause_on(self.0.host).unwrap_or_default();
        RUNNING.set(None);
    }
}

impl Wake for Tap {
    fn wake(self: Arc<Tap>) {
        if let Some(cause) = cause_on(self.host)
            && !self.rang.fetch_or(cause == Cause::Timer, Ordering::Relaxed)
        {
            *locked(&self.cause) = cause;
        }
        locked(&self.waker).wake_by_ref();
    }
}

/// What a ticket is for, as far as an observer cares.
#[derive(Clone, Copy)]
pub(crate) enum RequestKind {
    Sleep,
    Recv(usize),
    Busy(Busy),
    Other,
}

impl RequestKind {
    pub(crate) fn of(op: &Op) -> RequestKind {
        match op {
            Op::Sleep { .. } => RequestKind::Sleep,
            Op::Recv { conn } => RequestKind::Recv(*conn as usize),
            Op::Hold { work, .. } => RequestKind::Busy(Busy::Work(work.kind)),
            Op::Block { .. } => RequestKind::Busy(Busy::Work("blocked")),
            Op::Sync { class, .. } => RequestKind::Busy(Busy::Sync(class.0)),
            Op::SyncDir => RequestKind::Busy(Busy::Sync("folder")),
            _ => RequestKind::Other,
        }
    }
}

/// An observer, and what is kept only for it.
struct Observed {
    observer: Arc<Mutex<dyn Observer>>,
    messages: u64,
    /// The numbers of the messages that wait to be read, by endpoint.
    unread: BTreeMap<usize, VecDeque<u64>>,
    /// By host and ticket, with the cause under which the request was made.
    requests: BTreeMap<(usize, Ticket), (RequestKind, Cause)>,
}

impl Observed {
    #[cold]
    #[inline(never)]
    fn tell(&self, now: Time, seen: &Seen<'_>) {
        locked(&self.observer).see(now, seen);
    }
}

/// The run's observer, if it has one. Without one, every method does nothing.
#[derive(Default)]
pub(crate) struct Observation(Option<Box<Observed>>);

impl Observation {
    /// `names` are those of all hosts, of which the first `nodes` are nodes.
    pub fn new(observer: Arc<Mutex<dyn Observer>>, names: &[&str], nodes: usize) -> Observation {
        locked(&observer).begin(names, nodes);
        let unread = BTreeMap::new();
        let requests = BTreeMap::new();
        Observation(Some(Box::new(Observed { observer, messages: 0, unread, requests })))
    }

    #[inline]
    pub fn is_on(&self) -> bool {
        self.0.is_some()
    }

    #[inline]
    pub(super) fn show<'a>(&self, now: Time, seen: impl FnOnce() -> Seen<'a>) {
        if let Some(observed) = &self.0 {
            observed.tell(now, &seen());
        }
    }

    /// Shows that a message is sent, and returns its number.
    #[cold]
    pub(super) fn sent(
        &mut self,
        now: Time,
        by: Actor,
        to: usize,
        class: Class,
        bytes: u64,
    ) -> u64 {
        let Some(observed) = &mut self.0 else { return 0 };
        observed.messages += 1;
        let frame = observed.messages;
        observed.tell(now, &Seen::Sent { by, frame, to, class: class.0, bytes });
        frame
    }

    /// A message waits at this endpoint to be read.
    #[inline]
    pub(super) fn unread(&mut self, end: usize, message: u64) {
        if let Some(observed) = &mut self.0 {
            observed.unread.entry(end).or_default().push_back(message);
        }
    }

    /// The last `count` messages that wait at this endpoint will not be read.
    pub(super) fn never_read(&mut self, now: Time, end: usize, count: usize) {
        let Some(observed) = &mut self.0 else { return };
        let Some(mut unread) = observed.unread.remove(&end) else { return };
        let lost = unread.split_off(unread.len().saturating_sub(count));
        if !unread.is_empty() {
            observed.unread.insert(end, unread);
        }
        for frame in lost {
            observed.tell(now, &Seen::Frame { frame, step: NEVER_READ });
        }
    }

    /// A task has made a request, which `waits` unless it was complete immediately.
    #[cold]
    pub fn requested(
        &mut self,
        now: Time,
        by: Actor,
        ticket: Ticket,
        kind: RequestKind,
        waits: bool,
    ) {
        let Some(observed) = &mut self.0 else { return };
        match kind {
            RequestKind::Busy(_) | RequestKind::Other if !waits => return,
            RequestKind::Busy(what) => observed.tell(now, &Seen::Began { by, ticket, what }),
            _ => {}
        }
        observed.requests.insert((by.host, ticket), (kind, by.cause));
    }

    /// A task takes the answer to a request.
    #[cold]
    pub fn answered(&mut self, now: Time, by: Actor, ticket: Ticket, answer: &io::Result<Done>) {
        let host = by.host;
        let Some(observed) = &mut self.0 else { return };
        let Some((kind, before)) = observed.requests.remove(&(host, ticket)) else { return };
        let cause = match (kind, answer) {
            (RequestKind::Sleep, _) => return,
            (RequestKind::Recv(end), Ok(Done::Frame(Some(_)))) => {
                let Some(frame) = observed.unread.get_mut(&end).and_then(VecDeque::pop_front)
                else {
                    return;
                };
                let step = Step::Read(by.thread.unwrap_or("main"));
                observed.tell(now, &Seen::Frame { frame, step });
                Cause::Frame(frame)
            }
            (RequestKind::Recv(_), _) => Cause::Other,
            (RequestKind::Busy(_), _) => {
                observed.tell(now, &Seen::Ended { host, ticket });
                before
            }
            (RequestKind::Other, _) => before,
        };
        if cause_on(host).is_some() {
            RUNNING.set(Some((host, cause)));
        }
    }

    /// A task gives up a request. `inbox_len` tells how many messages wait at an endpoint.
    #[cold]
    pub fn abandoned(
        &mut self,
        now: Time,
        host: usize,
        ticket: Ticket,
        inbox_len: impl FnOnce(usize) -> usize,
    ) {
        let Some(observed) = &mut self.0 else { return };
        match observed.requests.remove(&(host, ticket)) {
            Some((RequestKind::Recv(end), _)) => {
                // A message that had been handed to the request is lost with it.
                let waiting = inbox_len(end);
                let unread = observed.unread.get_mut(&end).filter(|unread| unread.len() > waiting);
                if let Some(frame) = unread.and_then(VecDeque::pop_front) {
                    observed.tell(now, &Seen::Frame { frame, step: NEVER_READ });
                }
            }
            Some((RequestKind::Busy(_), _)) => observed.tell(now, &Seen::Ended { host, ticket }),
            _ => {}
        }
    }

    pub(super) fn end_process(&mut self, host: usize) {
        if let Some(observed) = &mut self.0 {
            observed.requests.retain(|key, _| key.0 != host);
        }
    }
}
