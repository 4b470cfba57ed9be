//! The interface between the typed handles and a real or simulated host.
//!
//! A backend is a completion queue. `submit` starts an operation and returns a ticket, `poll`
//! checks for its result, and `forget` is called when the caller stops waiting. This design needs
//! no allocation per request in simulation. It also lets a single comparison, in one place, disable
//! all handles from before a crash.

use std::any::Any;
use std::future::Future;
use std::io;
use std::ops::Deref;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;

use crate::note::Refusal;
use crate::program::{ProgramThread, ScenarioNames};
use crate::tcp::TcpSetting;
use crate::{Addr, Chunks, Event, Mono, NoteKind, Wall, Work};

/// Identifies a submitted operation.
pub type Ticket = u64;
/// Identifies an open file.
pub type FileId = u64;
/// Identifies one endpoint of a connection.
pub type ConnId = u64;
/// Identifies a listener.
pub type ListenerId = u64;
/// Identifies a thread of the host.
pub type ThreadId = u32;
/// Identifies a spawned task.
pub type TaskId = u64;
/// Identifies a memory reservation.
pub type ReservationId = u64;
/// A task's boxed future, as passed to [`Backend::spawn`].
pub type BoxFuture = Pin<Box<dyn Future<Output = ()> + Send + 'static>>;

/// A value that the caller of a run makes available to its hosts. See [`crate::Host::attachment`].
pub type Attachment = Arc<dyn Any + Send + Sync>;

/// State that survives a process restart in the host's memory.
pub type RetainedState = Box<dyn Any + Send>;

/// An I/O class, which labels the purpose of an operation. Devices share their time fairly between
/// classes, and faults can target a class.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct IoClass(pub &'static str);

/// How a file is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenMode {
    /// The file must exist.
    Existing,
    /// Opens the file, creating it if it does not exist.
    CreateIfMissing,
    /// Truncates the file to zero length, or creates it if it does not exist.
    Fresh,
    /// Like `CreateIfMissing`, but also takes an exclusive advisory lock. Fails with `ResourceBusy`
    /// if the lock is held. The lock is released when the last clone of the handle is dropped, or
    /// when the boot ends. Locks under `common/` apply across hosts, provided that the hosts are
    /// set up to share that directory.
    Locked,
}

/// The delivery guarantees of a connection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DeliveryMode {
    /// Messages arrive exactly once and in order, or the connection breaks.
    #[default]
    Stream,
    /// Messages may be lost or reordered, but are never corrupted or fabricated. `send` never
    /// waits, and drops a message that does not fit in the send window.
    Datagram,
}

/// The reason why `try_send` rejected a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TrySendError {
    /// The send window is full. The message was not sent.
    Full,
    /// The connection is closed.
    Closed,
}

/// A request to a backend. Each variant's fields are the arguments of the corresponding handle
/// method.
#[derive(Debug)]
#[allow(missing_docs)]
pub enum Op {
    /// Completes at `until`, never earlier. Returns `OpOutput::Unit`.
    Sleep { until: Mono },
    /// Opens a file. Returns `OpOutput::File`.
    Open { path: String, mode: OpenMode },
    /// Appends to a file, in the page cache. Returns the offset at which `data` starts, as
    /// `OpOutput::Number`.
    Append { file: FileId, data: Chunks, class: IoClass },
    /// Writes several extents in one operation. Returns `OpOutput::Unit`.
    WriteAt { file: FileId, extents: Vec<(u64, Chunks)>, class: IoClass },
    /// Reads from a file. Returns `OpOutput::Data`, which is shorter than `len` at the end of the
    /// file.
    ReadAt { file: FileId, offset: u64, len: u64 },
    /// Makes all earlier writes to the file durable (fsync). Returns `OpOutput::Unit`.
    Sync { file: FileId, class: IoClass },
    /// Makes all earlier file creations, renames and removals durable. Returns `OpOutput::Unit`.
    SyncDir,
    /// Renames a file, replacing `to` if it exists. If both paths end in `/`, renames the whole
    /// directory. Returns `OpOutput::Unit`.
    Rename { from: String, to: String },
    /// Removes a file. Returns `OpOutput::Unit`.
    Remove { path: String },
    /// Returns the sorted file names that start with `prefix`, as `OpOutput::Names`.
    List { prefix: String },
    /// Truncates a file, or extends it with zeroes. Returns `OpOutput::Unit`.
    Truncate { file: FileId, len: u64 },
    /// Returns the file's length in bytes, as `OpOutput::Number`.
    Len { file: FileId },
    /// Returns the free disk space in bytes, as `OpOutput::Number`.
    Space,
    /// Starts listening. Returns the listener's id, as `OpOutput::Number`.
    Listen { addr: Addr },
    /// Accepts a connection. Returns `OpOutput::Conn`.
    Accept { listener: ListenerId },
    /// Connects to `addr`. Returns `OpOutput::Conn`. Fails with `TimedOut` after `within`, or with
    /// `ConnectionRefused` if there is no listener.
    Dial { addr: Addr, within: Duration, style: DeliveryMode },
    /// Sends a message, and completes once it fits in the send window. Returns `OpOutput::Unit`.
    Send { conn: ConnId, class: IoClass, frame: Chunks },
    /// Receives a message. Returns `OpOutput::Frame`, which is `None` after the peer has closed
    /// gracefully.
    Recv { conn: ConnId },
    /// Occupies the thread and a core for the CPU cost of `work`. Returns `OpOutput::Unit`.
    Hold { thread: ThreadId, work: Work },
    /// Reserves the thread for the polling task until the ticket is forgotten. Completes only if
    /// the boot ends while the caller is parked.
    Block { thread: ThreadId },
    /// Completes when a graceful shutdown is requested. Returns `OpOutput::Unit`.
    Stopping,
    /// Completes when the task has ended. Returns `OpOutput::Unit`.
    Join { task: TaskId },
    /// Garbage-collects all memory that is not reserved. Returns `OpOutput::Unit`.
    Collect,
}

/// The result of a successful operation.
#[derive(Debug)]
pub enum OpOutput {
    /// Success, without a value.
    Unit,
    /// An offset, a size or a listener id.
    Number(u64),
    /// An open file.
    File(FileId),
    /// The bytes that were read.
    Data(Chunks),
    /// A received message, or `None` if the peer has closed gracefully.
    Frame(Option<Chunks>),
    /// File names.
    Names(Vec<String>),
    /// A connection and the name of its peer.
    Conn(ConnId, String),
}

/// Extracts the value of the expected [`OpOutput`] variant, or returns an error for any other
/// variant.
macro_rules! expect_done {
    ($done:expr, $kind:ident($($part:ident),+) => $answer:expr) => {
        match $done {
            $crate::backend::OpOutput::$kind($($part),+) => Ok($answer),
            other => {
                let text = format!("the backend returned {other:?}, which does not match the request");
                Err(std::io::Error::other(text))
            }
        }
    };
}
pub(crate) use expect_done;

/// A memory request, which completes immediately. Each variant's fields are the arguments of the
/// corresponding handle method.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum MemoryOp {
    /// Reserves memory. Returns the reservation's id.
    Claim { what: &'static str, bytes: u64 },
    /// Resizes a reservation. The return value is unused.
    Resize { claim: ReservationId, bytes: u64 },
    /// Releases a reservation. The return value is unused.
    Release { claim: ReservationId },
    /// Accounts for a short-lived allocation. The return value is unused.
    Allocate { what: &'static str, bytes: u64 },
    /// Returns the process's memory usage in bytes.
    Used,
}

/// How to close one endpoint of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CloseMode {
    /// Closes the sending direction. Messages that were already sent still arrive.
    Half,
    /// Closes both directions immediately. The peer sees a reset.
    Abort,
    /// Closes the receiving direction.
    Reader,
}

/// The implementation of a host. There are two: `real`, and the simulated one in `seed`.
pub trait Backend: Send + Sync + 'static {
    /// The host's name.
    fn name(&self) -> &str;
    /// Starts an operation.
    fn submit(&self, op: Op) -> Ticket;
    /// Starts an [`Op::Sleep`]. This and the next three methods are for the most frequent operations.
    /// A backend can override them to avoid building and matching an [`Op`].
    fn submit_sleep(&self, until: Mono) -> Ticket {
        self.submit(Op::Sleep { until })
    }
    /// Starts an [`Op::Recv`].
    fn submit_recv(&self, conn: ConnId) -> Ticket {
        self.submit(Op::Recv { conn })
    }
    /// Starts an [`Op::Send`]. Returns `None` if it has already succeeded.
    fn submit_send(&self, conn: ConnId, class: IoClass, frame: Chunks) -> Option<Ticket> {
        Some(self.submit(Op::Send { conn, class, frame }))
    }
    /// Starts an [`Op::Hold`]. Returns `None` if the work takes no time.
    fn submit_hold(&self, thread: ThreadId, work: Work) -> Option<Ticket> {
        Some(self.submit(Op::Hold { thread, work }))
    }
    /// Like [`Op::ReadAt`], but reads what the device holds and not the page cache (`O_DIRECT`).
    /// The two differ after a failed fsync. The default suits a backend whose fsync never fails
    /// that way.
    fn submit_direct_read(&self, file: FileId, offset: u64, len: u64) -> Ticket {
        self.submit(Op::ReadAt { file, offset, len })
    }
    /// Polls for an operation's result. The ticket is invalid once this has returned `Ready`.
    fn poll(&self, ticket: Ticket, cx: &mut Context<'_>) -> Poll<io::Result<OpOutput>>;
    /// Releases a ticket whose result is no longer awaited.
    fn forget(&self, ticket: Ticket);
    /// The monotonic clock, which keeps running while the host is suspended.
    fn now(&self) -> Mono;
    /// The clock that timers use: monotonic time, excluding time spent suspended.
    fn awake(&self) -> Mono {
        self.now()
    }
    /// The wall clock.
    fn wall(&self) -> Wall;
    /// Returns the id of the thread with this name.
    fn thread(&self, name: &'static str) -> ThreadId;
    /// Returns whether a task must park its thread in order to block it. True for OS threads. False
    /// if `Op::Block` alone stops the thread's other tasks from being polled.
    fn parks(&self) -> bool;
    /// Starts a task on a thread.
    fn spawn(&self, thread: ThreadId, what: &'static str, task: BoxFuture) -> TaskId;
    /// Cancels a task. Its future is dropped soon afterwards.
    fn cancel(&self, task: TaskId);
    /// Sends a message without waiting for space in the send window.
    fn try_send(&self, conn: ConnId, class: IoClass, frame: Chunks) -> Result<(), TrySendError>;
    /// Closes one endpoint of a connection.
    fn close(&self, conn: ConnId, mode: CloseMode);
    /// Makes the connection fail once the peer has accepted none of the sent data for `silence`.
    fn give_up_after(&self, conn: ConnId, silence: Duration) {
        let _ = (conn, silence);
    }
    /// Like [`Op::Dial`] for a stream, from `source_port`.
    fn submit_dial_from(&self, source_port: u16, addr: &Addr, timeout: Duration) -> Ticket {
        let _ = source_port;
        self.submit(Op::Dial { addr: addr.clone(), within: timeout, style: DeliveryMode::Stream })
    }
    /// Starts an operation that fails when the connection does. Returns `None` if unsupported.
    fn submit_wait_for_failure(&self, conn: ConnId) -> Option<Ticket> {
        let _ = conn;
        None
    }
    /// Changes the state of a connection's socket.
    fn set_tcp(&self, conn: ConnId, setting: TcpSetting) {
        let _ = (conn, setting);
    }
    /// The port from which the peer connected, if it named one.
    fn peer_port(&self, conn: ConnId) -> Option<u16> {
        let _ = conn;
        None
    }
    /// Returns how many of the `remaining` bytes of a write arrive together.
    fn next_burst_len(&self, conn: ConnId, remaining: usize) -> usize {
        let _ = conn;
        remaining
    }
    /// See [`crate::tcp::TcpSocket::may_reset_at_write`].
    fn may_reset_at_write(&self, conn: ConnId) -> bool {
        let _ = conn;
        false
    }
    /// See [`crate::tcp::TcpSocket::reset_at_write`].
    fn reset_at_write(&self, conn: ConnId) -> bool {
        let _ = conn;
        false
    }
    /// Ignores SYNs once the listener has had `total` connections.
    fn limit_connections(&self, listener: ListenerId, total: u64) {
        let _ = (listener, total);
    }
    /// Sends a datagram without a handshake. The listener at `addr` accepts one unreliable
    /// connection for each host that sends to it. Without a listener, the datagram is lost, and the
    /// result is the time after which an ICMP error arrives, if one does.
    fn send_datagram(&self, addr: &Addr, class: IoClass, datagram: Chunks) -> Option<Duration> {
        let _ = (addr, class, datagram);
        None
    }
    /// Starts an operation that completes when the wall clock is stepped, or a suspend ends.
    fn submit_wait_for_clock_jump(&self) -> Ticket {
        self.submit_sleep(Mono::NEVER)
    }
    /// Samples how long a program computes before its next syscall. It is zero without a fault.
    fn sample_compute_time(&self) -> Duration {
        Duration::ZERO
    }
    /// Like [`Backend::draw_key`], for a stream that is the same in every boot of the host.
    fn draw_key_for_all_boots(&self, stream: &'static str) -> [u8; 32] {
        self.draw_key(stream, 0)
    }
    /// Whether the host has not been restarted in this run.
    fn is_first_boot(&self) -> bool {
        true
    }
    /// The scenario's `limits.memory`.
    fn run_memory_bytes_max(&self) -> Option<u64> {
        None
    }
    /// Ends the run with the class `memory`.
    fn abort_run_for_memory(&self, why: &str) {
        let _ = why;
    }
    /// Whether the run has been cancelled. It then has no outcome, and long work should end.
    fn is_run_cancelled(&self) -> bool {
        false
    }
    /// Starts an operation that takes `span` of true time, whatever the host's clock does.
    fn submit_delay(&self, span: Duration) -> Ticket {
        self.submit_sleep(self.now() + span)
    }
    /// Closes a file.
    fn close_file(&self, file: FileId);
    /// Stops listening.
    fn close_listener(&self, listener: ListenerId);
    /// Derives the key that seeds a random stream.
    fn draw_key(&self, stream: &'static str, key: u64) -> [u8; 32];
    /// Reserves or releases memory, or queries its usage. Has no effect after the boot has ended.
    /// Fails with `OutOfMemory` if the request does not fit.
    fn memory(&self, op: MemoryOp) -> io::Result<u64>;
    /// Deduplicates `bytes`: returns an existing buffer with the same contents, if there is one.
    fn share(&self, bytes: Bytes) -> Bytes {
        bytes
    }
    /// Records an event.
    fn emit(&self, event: &dyn Event);
    /// Adds a note to the report of the run.
    fn note(&self, kind: NoteKind, text: &str) {
        let _ = (kind, text);
    }
    /// Adds a note of the kind [`NoteKind::Refusal`].
    fn note_refusal(&self, refusal: Refusal) {
        self.note(NoteKind::Refusal, &refusal.to_string());
    }
    /// Whether the host has just met a full disk, after which it will be restarted.
    fn may_give_up_on_full_disk(&self) -> bool {
        false
    }
    /// Stores a value in the host's memory for the next boot. A power loss discards it.
    fn leave(&self, state: RetainedState) {
        drop(state);
    }
    /// Takes the value that the previous boot stored with [`Backend::leave`].
    fn inherit(&self) -> Option<RetainedState> {
        None
    }
    /// The value that the caller of the run attached to it.
    fn attachment(&self) -> Option<Attachment> {
        None
    }
    /// An interface of the simulator beyond this trait. See [`crate::Host::service`].
    fn service(&self) -> Option<Box<dyn Any + Send>> {
        None
    }
    /// See [`crate::Host::scenario_names`].
    fn scenario_names(&self) -> ScenarioNames {
        ScenarioNames::default()
    }
    /// See [`crate::Host::has_thread_fault`].
    fn has_thread_fault(&self) -> bool {
        false
    }
    /// See [`crate::Host::thread_hold`].
    fn thread_hold(&self, thread: ProgramThread<'_>) -> Option<Duration> {
        let _ = thread;
        None
    }
    /// See [`crate::Host::set_thread_inspector`].
    fn set_thread_inspector(&self, inspector: crate::simulated::ThreadInspector) {
        drop(inspector);
    }
    /// `None` on a real machine.
    fn name_service(&self) -> Option<&dyn crate::simulated::addresses::NameService> {
        None
    }
    /// `None` on a real machine.
    fn supervision(&self) -> Option<&dyn crate::simulated::services::Supervision> {
        None
    }
    /// `None` on a real machine, and on the host of a client, whose computation is not under test.
    fn computation(&self) -> Option<&dyn crate::simulated::computation::ComputationService> {
        None
    }
    /// Completes once one of the host's cores has run the thread `name` of a program for `cost`. Threads
    /// that compute concurrently need different `lane`s, which are numbered from 0.
    fn submit_computation(&self, lane: u16, name: &str, cost: Duration) -> Ticket {
        let _ = (lane, name);
        self.submit_delay(cost)
    }
    /// Whether the run waits for this host to report that it is ready.
    fn is_readiness_awaited(&self) -> bool {
        false
    }
    /// See [`crate::simulated::isolation`].
    fn isolation(&self) -> Option<crate::simulated::Isolation> {
        None
    }
    /// Adds to the series of the run. It does not affect the run.
    fn report_usage(&self, usage: crate::simulated::Usage) {
        let _ = usage;
    }
    /// The virtual time of the run, if one is in progress.
    fn virtual_time_ns(&self) -> Option<u64> {
        None
    }
    /// Returns whether the named injected bug is enabled.
    fn planted(&self, bug: &'static str) -> bool;
}

/// The state of an operation's future.
enum OpState {
    NotSubmitted(Op),
    Submitted(Ticket),
    Completed,
}

impl OpState {
    #[inline]
    fn poll(&mut self, backend: &dyn Backend, cx: &mut Context<'_>) -> Poll<io::Result<OpOutput>> {
        let ticket = match std::mem::replace(self, OpState::Completed) {
            OpState::NotSubmitted(op) => backend.submit(op),
            OpState::Submitted(ticket) => ticket,
            OpState::Completed => panic!("polled after completion"),
        };
        let outcome = backend.poll(ticket, cx);
        if outcome.is_pending() {
            *self = OpState::Submitted(ticket);
        }
        outcome
    }

    #[inline]
    fn forget_if_submitted(&self, backend: &dyn Backend) {
        if let OpState::Submitted(ticket) = self {
            backend.forget(*ticket);
        }
    }
}

/// An operation in flight. Dropping it forgets the ticket.
pub struct OpFuture(Arc<dyn Backend>, OpState);

impl OpFuture {
    /// Creates a future that submits `op` on its first poll. A future that is never polled has no
    /// effect.
    #[inline]
    pub fn new(backend: Arc<dyn Backend>, op: Op) -> OpFuture {
        OpFuture(backend, OpState::NotSubmitted(op))
    }

    /// Submits `op` immediately. Use this when the order of submission matters.
    #[inline]
    pub fn started(backend: Arc<dyn Backend>, op: Op) -> OpFuture {
        let ticket = backend.submit(op);
        OpFuture::from_ticket(backend, ticket)
    }

    /// Wraps an operation that was already submitted.
    #[inline]
    pub fn from_ticket(backend: Arc<dyn Backend>, ticket: Ticket) -> OpFuture {
        OpFuture(backend, OpState::Submitted(ticket))
    }
}

/// Like [`OpFuture`], but borrows the backend, which saves two atomic operations.
pub(crate) struct BackendRefOpFuture<'a>(&'a Arc<dyn Backend>, OpState);

/// Returns a future that submits `op` on its first poll.
#[inline]
pub(crate) fn submit_on_poll(backend: &Arc<dyn Backend>, op: Op) -> BackendRefOpFuture<'_> {
    BackendRefOpFuture(backend, OpState::NotSubmitted(op))
}

/// An operation that has been submitted. It is much smaller than a future that holds an [`Op`].
/// Dropping it forgets the ticket.
pub(crate) struct Submitted<B: Deref<Target = dyn Backend>> {
    backend: B,
    /// `None` once the operation has completed.
    ticket: Option<Ticket>,
}

impl<B: Deref<Target = dyn Backend>> Submitted<B> {
    #[inline]
    pub(crate) fn new(backend: B, ticket: Ticket) -> Submitted<B> {
        Submitted { backend, ticket: Some(ticket) }
    }
}

impl<B: Deref<Target = dyn Backend> + Unpin> Future for Submitted<B> {
    type Output = io::Result<OpOutput>;

    #[inline]
    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let outcome = self.backend.poll(self.ticket.expect("polled after completion"), cx);
        if outcome.is_ready() {
            self.ticket = None;
        }
        outcome
    }
}

impl<B: Deref<Target = dyn Backend>> Drop for Submitted<B> {
    #[inline]
    fn drop(&mut self) {
        if let Some(ticket) = self.ticket {
            self.backend.forget(ticket);
        }
    }
}

/// Submits a read that bypasses the page cache.
pub(crate) fn submit_direct_read(
    backend: &Arc<dyn Backend>,
    file: FileId,
    offset: u64,
    len: u64,
) -> BackendRefOpFuture<'_> {
    BackendRefOpFuture(backend, OpState::Submitted(backend.submit_direct_read(file, offset, len)))
}

macro_rules! impl_op_future {
    ($($future:ty),*) => {$(
        impl Future for $future {
            type Output = io::Result<OpOutput>;

            #[inline]
            fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
                let Self(backend, progress) = self.get_mut();
                progress.poll(backend.as_ref(), cx)
            }
        }

        impl Drop for $future {
            #[inline]
            fn drop(&mut self) {
                self.1.forget_if_submitted(self.0.as_ref());
            }
        }
    )*};
}

impl_op_future!(OpFuture, BackendRefOpFuture<'_>);
