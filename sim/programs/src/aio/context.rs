//! One AIO context. Each request in flight is a background task, which ends by posting its event.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;
use std::task::{Poll, Waker};

use super::ring::Ring;
use crate::abi::structs::IoEvent;
use crate::abi::{Errno, Ptr, SysResult};
use crate::context::Context;
use crate::fd::{FileKind, OpenFile};
use crate::sched::{LocalFuture, TaskGuard, WaitQueue};
use crate::tracer::Memory;

/// What a request does. The result becomes the `res` of its event.
pub enum Operation {
    /// It completes inside `io_submit`.
    Blocking(LocalFuture<SysResult<usize>>),
    /// It completes when the disk has done its work, and cannot be cancelled. Only its first poll may
    /// act on the submitting thread, which may have continued or exited at a later one.
    Disk(LocalFuture<SysResult<usize>>),
    /// It waits until a file is ready, or until it is cancelled.
    Poll(LocalFuture<SysResult<usize>>),
}

/// What the completion of a request needs.
pub struct Request {
    /// The address of the program's `iocb`.
    pub iocb: u64,
    /// Its `aio_data`.
    pub data: u64,
    /// The file of `IOCB_FLAG_RESFD`.
    pub eventfd: Option<Rc<OpenFile>>,
}

struct InFlight {
    request: Request,
    is_poll: bool,
    _task: TaskGuard,
}

/// Dropping a context abandons its requests.
pub struct AioContext {
    /// The `nr_events` of `io_setup`.
    pub reserved_events: u32,
    /// Notified at each completion, and when the context is closed.
    pub changes: Rc<WaitQueue>,
    ring: Ring,
    /// By their number in the order of submission.
    in_flight: RefCell<BTreeMap<u64, InFlight>>,
    next_number: Cell<u64>,
    /// Has one more reference for each [`Operation::Blocking`] in progress.
    blocked_submitters: Rc<()>,
    /// Whether the ring is gone, so that its addresses must not be accessed.
    is_closed: Cell<bool>,
}

impl AioContext {
    pub fn new(ctx: &Context, reserved_events: u32) -> SysResult<AioContext> {
        Ok(AioContext {
            reserved_events,
            changes: Rc::default(),
            ring: Ring::map(ctx, reserved_events)?,
            in_flight: RefCell::default(),
            next_number: Cell::new(0),
            blocked_submitters: Rc::default(),
            is_closed: Cell::new(false),
        })
    }

    pub fn id(&self) -> u64 {
        self.ring_addresses().start
    }

    pub fn ring_addresses(&self) -> Range<u64> {
        self.ring.addresses()
    }

    /// The memory of the process that created the context.
    pub fn memory(&self) -> Memory {
        self.ring.memory
    }

    fn open_ring(&self) -> SysResult<&Ring> {
        if self.is_closed.get() { Err(Errno::EINVAL) } else { Ok(&self.ring) }
    }

    /// Fails with `EAGAIN` unless the ring has a slot for the event of one more request.
    pub fn check_room(&self) -> SysResult {
        let pending =
            self.in_flight.borrow().len() + Rc::strong_count(&self.blocked_submitters) - 1;
        if self.open_ring()?.free_slots()? > pending { Ok(()) } else { Err(Errno::EAGAIN) }
    }

    /// Moves up to `limit` events to the array `to`, and returns their number.
    pub fn take_events(&self, to: Ptr<IoEvent>, limit: usize) -> SysResult<usize> {
        self.open_ring()?.pop_into(to, limit)
    }

    /// Starts a request for which [`AioContext::check_room`] has just succeeded.
    pub async fn run(self: &Rc<Self>, ctx: &Context, request: Request, operation: Operation) {
        let is_poll = matches!(operation, Operation::Poll(_));
        let mut future = match operation {
            Operation::Blocking(future) => {
                // Other threads can submit requests meanwhile.
                let _slot = self.blocked_submitters.clone();
                return self.post(&request, future.await);
            }
            Operation::Disk(future) | Operation::Poll(future) => future,
        };
        // The first step runs now, so that the requests of a batch start in their order.
        let first_step = future.as_mut().poll(&mut std::task::Context::from_waker(Waker::noop()));
        if let Poll::Ready(result) = first_step {
            return self.post(&request, result);
        }
        let number = self.next_number.replace(self.next_number.get() + 1);
        let context = Rc::downgrade(self);
        let task = ctx.machine.tasks.spawn(async move {
            let result = future.await;
            context.upgrade().expect("a context owns its tasks").complete(number, result);
        });
        self.in_flight.borrow_mut().insert(number, InFlight { request, is_poll, _task: task });
    }

    fn complete(&self, number: u64, result: SysResult<usize>) {
        let finished = self.in_flight.borrow_mut().remove(&number);
        self.post(&finished.expect("a request completes once").request, result);
    }

    fn post(&self, request: &Request, result: SysResult<usize>) {
        let res = result.map_or_else(|errno| -i64::from(errno.without_restart().0), |it| it as i64);
        let event = IoEvent { data: request.data, obj: request.iocb, res, res2: 0 };
        // A program that has made its ring read-only loses the event.
        let _ = self.open_ring().and_then(|ring| ring.push(event));
        if let Some(FileKind::EventFd(eventfd)) = request.eventfd.as_ref().map(|file| &file.kind) {
            // A counter at its maximum is readable already.
            let _ = eventfd.write(1);
        }
        self.changes.notify();
    }

    /// Completes the oldest poll that `matches`, with no events. Returns whether there was one.
    pub fn cancel_poll(&self, matches: impl Fn(&Request) -> bool) -> bool {
        let found = self.in_flight.borrow().iter().find_map(|(number, pending)| {
            (pending.is_poll && matches(&pending.request)).then_some(*number)
        });
        found.inspect(|number| self.complete(*number, Ok(0))).is_some()
    }

    /// Waits for the disk I/O that is in flight now. Signals do not interrupt that.
    pub async fn wait_for_disk(&self) {
        let end = self.next_number.get();
        let is_busy = || self.in_flight.borrow().range(..end).any(|(_, it)| !it.is_poll);
        while is_busy() {
            self.changes.notified().await;
        }
    }

    /// Ends the requests in flight without events, as a fatal signal ends a blocking syscall.
    pub(super) fn abandon_requests(&self) {
        drop(self.in_flight.take());
    }

    /// Stops using the ring, and cancels the polls.
    pub(super) fn close(&self) {
        self.is_closed.set(true);
        while self.cancel_poll(|_| true) {}
        self.changes.notify();
    }
}
