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

use host::arm::{BoxFuture, Done, Op, Ticket};
use host::{Chunks, Class};

use super::{Item, World};
use crate::Time;
use crate::observe::{Actor, Busy, Cause, Observer, Seen, Step};

const NEVER_READ: Step = Step::Lost("it arrived and was never read");

thread_local! {
    /// The host and the cause of the task that is being polled.
    static RUNNING: Cell<Option<(usize, Cause)>> = const { Cell::new(None) };
}

fn cause_on(host: usize) -> Option<Cause> {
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
pub(crate) enum Request {
    Sleep,
    Recv(usize),
    Busy(Busy),
    Other,
}

impl Request {
    pub(crate) fn of(op: &Op) -> Request {
        match op {
            Op::Sleep { .. } => Request::Sleep,
            Op::Recv { conn } => Request::Recv(*conn as usize),
            Op::Hold { work, .. } => Request::Busy(Busy::Work(work.kind)),
            Op::Block { .. } => Request::Busy(Busy::Work("blocked")),
            Op::Sync { class, .. } => Request::Busy(Busy::Sync(class.0)),
            Op::SyncDir => Request::Busy(Busy::Sync("folder")),
            _ => Request::Other,
        }
    }
}

/// An observer, and what is kept for it.
pub(crate) struct Observed {
    observer: Arc<Mutex<dyn Observer>>,
    frames: u64,
    /// By connection end, in their order.
    unread: BTreeMap<usize, VecDeque<u64>>,
    /// By host and ticket, with the cause under which it was asked for.
    requests: BTreeMap<(usize, Ticket), (Request, Cause)>,
}

impl Observed {
    #[cold]
    #[inline(never)]
    fn tell(&self, at_ns: Time, seen: &Seen<'_>) {
        locked(&self.observer).see(at_ns, seen);
    }
}

impl World {
    pub(crate) fn admit_observer(&mut self, observer: Arc<Mutex<dyn Observer>>) {
        let names: Vec<&str> = self.hosts.iter().map(|host| host.name.as_str()).collect();
        locked(&observer).begin(&names, self.nodes);
        let (unread, requests) = Default::default();
        self.observed = Some(Box::new(Observed { observer, frames: 0, unread, requests }));
    }

    /// Tells the observer, if there is one.
    #[inline]
    pub(crate) fn show<'a>(&self, seen: impl FnOnce() -> Seen<'a>) {
        if let Some(observed) = &self.observed {
            observed.tell(self.now(), &seen());
        }
    }

    /// Who acts on this host now.
    pub(crate) fn actor(&self, host: usize) -> Actor {
        let task = self.current.map(|id| &self.tasks[id as usize]).filter(|task| task.host == host);
        let thread = task.and_then(|task| self.hosts[host].threads.get(task.thread as usize));
        Actor { host, thread: thread.map(|t| t.name), cause: cause_on(host).unwrap_or_default() }
    }

    /// A frame that this end sends.
    #[inline]
    pub(super) fn numbered(&mut self, end: usize, class: Class, body: Chunks) -> Item {
        let frame =
            if self.observed.is_some() { self.show_sent(end, class, body.len()) } else { 0 };
        Item::Frame(class, body, frame)
    }

    #[cold]
    fn show_sent(&mut self, end: usize, class: Class, bytes: u64) -> u64 {
        let observed = self.observed.as_mut().expect("somebody looks on");
        observed.frames += 1;
        let frame = observed.frames;
        let e = &self.net.ends[end];
        let by = self.actor(e.host);
        let to = e.peer_host;
        self.show(|| Seen::Sent { by, frame, to, class: class.0, bytes });
        frame
    }

    #[inline]
    pub(super) fn show_step(&self, item: &Item, step: Step) {
        if let Item::Frame(_, _, frame) = *item {
            self.show(|| Seen::Frame { frame, step });
        }
    }

    /// A frame waits at this end for a task to read it.
    #[inline]
    pub(super) fn show_unread(&mut self, end: usize, frame: u64) {
        if let Some(observed) = &mut self.observed {
            observed.unread.entry(end).or_default().push_back(frame);
        }
    }

    /// The last so many of those that wait at this end will not be read.
    pub(super) fn show_never_read(&mut self, end: usize, most: usize) {
        let Some(observed) = &mut self.observed else { return };
        let Some(mut unread) = observed.unread.remove(&end) else { return };
        let lost = unread.split_off(unread.len().saturating_sub(most));
        if !unread.is_empty() {
            observed.unread.insert(end, unread);
        }
        for frame in lost {
            self.show(|| Seen::Frame { frame, step: NEVER_READ });
        }
    }

    /// All that this end has not got rid of is lost.
    pub(super) fn show_broken(&mut self, end: usize) {
        if self.observed.is_none() {
            return;
        }
        let e = &self.net.ends[end];
        for item in e.held.iter().chain(e.queue.iter().map(|(_, item)| item)) {
            self.show_step(item, Step::Lost("its connection ended before it got through"));
        }
        self.show_never_read(end, e.inbox.len());
    }

    #[cold]
    pub(crate) fn show_request(&mut self, host: usize, ticket: Ticket, request: Request) {
        let by = self.actor(host);
        match request {
            Request::Busy(_) | Request::Other if !self.is_waiting(ticket) => return,
            Request::Busy(what) => self.show(|| Seen::Began { by, ticket, what }),
            _ => {}
        }
        if let Some(observed) = &mut self.observed {
            observed.requests.insert((host, ticket), (request, by.cause));
        }
    }

    /// The running task takes the answer to a request; without one it has given the request up.
    #[cold]
    pub(crate) fn show_answer(
        &mut self,
        host: usize,
        ticket: Ticket,
        answer: Option<&io::Result<Done>>,
    ) {
        let Some(observed) = &mut self.observed else { return };
        let Some((request, before)) = observed.requests.remove(&(host, ticket)) else { return };
        let cause = match (request, answer) {
            (Request::Sleep, _) => return,
            (Request::Recv(end), Some(Ok(Done::Frame(Some(_))))) => {
                let Some(frame) = observed.unread.get_mut(&end).and_then(VecDeque::pop_front)
                else {
                    return;
                };
                let step = Step::Read(self.actor(host).thread.unwrap_or("main"));
                self.show(|| Seen::Frame { frame, step });
                Cause::Frame(frame)
            }
            (Request::Recv(end), None) => {
                // A frame that had been handed to the request goes with it.
                let waiting = self.net.ends[end].inbox.len();
                let unread = observed.unread.get_mut(&end).filter(|unread| unread.len() > waiting);
                if let Some(frame) = unread.and_then(VecDeque::pop_front) {
                    self.show(|| Seen::Frame { frame, step: NEVER_READ });
                }
                return;
            }
            (Request::Recv(_), _) => Cause::Other,
            (Request::Busy(_), _) => {
                self.show(|| Seen::Ended { host, ticket });
                before
            }
            (Request::Other, _) => before,
        };
        if answer.is_some() && cause_on(host).is_some() {
            RUNNING.set(Some((host, cause)));
        }
    }

    /// The requests of a process end with it.
    pub(super) fn drop_requests_of(&mut self, host: usize) {
        if let Some(observed) = &mut self.observed {
            observed.requests.retain(|key, _| key.0 != host);
        }
    }
}
