//! Requests to the simulated network that belong to a socket, and not to a future. Cancelling a
//! read or an accept therefore loses nothing.

use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker, ready};

use host::Mutex;
use host::backend::{Backend, CloseMode, OpOutput, Ticket};
use rustix::io::Errno;

use crate::machine::refusal;

/// At most one request in flight.
pub(crate) struct Request {
    backend: Arc<dyn Backend>,
    pub ticket: Option<Ticket>,
}

impl Request {
    pub fn new(backend: &Arc<dyn Backend>) -> Request {
        Request { backend: backend.clone(), ticket: None }
    }

    /// Polls the request, which `submit` starts if none is in flight.
    pub fn poll(
        &mut self,
        cx: &mut Context<'_>,
        submit: impl FnOnce(&dyn Backend) -> Ticket,
    ) -> Poll<Result<OpOutput, Errno>> {
        let ticket = *self.ticket.get_or_insert_with(|| submit(&*self.backend));
        let result = ready!(self.backend.poll(ticket, cx));
        self.ticket = None;
        Poll::Ready(result.map_err(|error| match error.kind() {
            ErrorKind::AddrInUse => Errno::ADDRINUSE,
            ErrorKind::BrokenPipe => Errno::PIPE,
            ErrorKind::ConnectionRefused => Errno::CONNREFUSED,
            ErrorKind::TimedOut => Errno::TIMEDOUT,
            _ => Errno::CONNRESET,
        }))
    }
}

impl Drop for Request {
    fn drop(&mut self) {
        let Some(ticket) = self.ticket else { return };
        match self.backend.poll(ticket, &mut Context::from_waker(Waker::noop())) {
            // A connect or an accept has completed, and no socket owns the connection.
            Poll::Ready(Ok(OpOutput::Conn(id, _))) => self.backend.close(id, CloseMode::Abort),
            Poll::Ready(_) => {}
            Poll::Pending => self.backend.forget(ticket),
        }
    }
}

/// The tasks that wait for one direction of a socket. A request itself remembers only one waker.
pub(crate) struct Waiters {
    list: Arc<WakerList>,
    waker: Waker,
}

#[derive(Default)]
struct WakerList(Mutex<Vec<Waker>>);

impl Wake for WakerList {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.0.lock().drain(..).for_each(Waker::wake);
    }
}

impl Default for Waiters {
    fn default() -> Waiters {
        let list = Arc::<WakerList>::default();
        Waiters { waker: list.clone().into(), list }
    }
}

impl Waiters {
    /// A context that wakes all waiters.
    pub fn context(&self) -> Context<'_> {
        Context::from_waker(&self.waker)
    }

    /// Makes a nonblocking attempt, and waits if it would block. As in tokio, a task that never has
    /// to wait still yields now and then.
    pub fn poll_io<T>(
        &self,
        cx: &mut Context<'_>,
        attempt: impl FnOnce() -> io::Result<T>,
    ) -> Poll<io::Result<T>> {
        let budget = ready!(tokio::task::coop::poll_proceed(cx));
        let result = attempt();
        if result.as_ref().is_err_and(|error| error.kind() == ErrorKind::WouldBlock) {
            self.add(cx.waker());
            return Poll::Pending;
        }
        budget.made_progress();
        Poll::Ready(result)
    }

    /// Whether an attempt has not blocked. Otherwise `waker` waits.
    pub fn is_ready<T>(&self, waker: &Waker, attempt: io::Result<T>) -> bool {
        let would_block = attempt.is_err_and(|error| error.kind() == ErrorKind::WouldBlock);
        if would_block {
            self.add(waker);
        }
        !would_block
    }

    pub fn add(&self, waker: &Waker) {
        let mut wakers = self.list.0.lock();
        if !wakers.iter().any(|other| other.will_wake(waker)) {
            wakers.push(waker.clone());
        }
    }

    pub fn wake_all(&self) {
        self.waker.wake_by_ref();
    }
}

pub(crate) fn would_block<T>() -> io::Result<T> {
    Err(Errno::AGAIN.into())
}

/// Ends the run with an error, so that the code under test is not blamed for what the model lacks.
pub(crate) fn unsupported(feature: &str) -> io::Error {
    refusal::report(&format!("{feature} is not supported in one process"), None);
    Errno::OPNOTSUPP.into()
}
