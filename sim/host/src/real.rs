//! The real backend: a host built on tokio and the operating system. It also compiles in simulation
//! builds, because the [`conformance`] suite compares the simulated backend with it.
//!
//! Each named thread is an OS thread with a single-threaded runtime, so a task that occupies its
//! thread automatically excludes the others. `Op::Hold` therefore completes immediately, and the
//! job itself takes the time. A task that blocks parks its OS thread. Sockets, timers and file
//! operations run on one small shared runtime. Each operation is a boxed future stored under its
//! ticket, and polling the ticket polls the future.
//!
//! Sleeps use tokio's timer, which has 1 ms resolution and is never early. It pauses while the
//! machine is suspended, unlike the monotonic clock (see `clock`). Injected bugs are disabled, CPU
//! costs are ignored, and random streams are seeded from the operating system. A panic ends its
//! task, is recorded, and triggers a stop request, which the process decides how to handle. A log
//! line that repeats the previous one is printed only once a minute, so that a retry loop cannot
//! flood the log.
//!
//! A [`Machine`] represents one boot. After it is shut down or dropped, no operation starts. Its
//! tasks stay pending until they are dropped, and all other callers get an error.

mod builder;
mod clock;
mod direct_read;
mod disk;
mod file_lock;
mod memory;
mod net;
mod queue;
mod threads;

use std::collections::HashMap;
use std::future::Future;
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError, RwLock, RwLockReadGuard};
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant, SystemTime};

use rustix::process::{Resource, getrlimit};
use tokio_real::runtime::{Builder as RuntimeBuilder, Handle, Runtime};
use tokio_real::sync::watch;
use tracing::{Level, debug, enabled, info, trace, warn};

use crate::backend::{
    Backend, BoxFuture, CloseMode, ConnId, FileId, IoClass, ListenerId, MemoryOp, Op, OpOutput,
    TaskId, ThreadId, Ticket, TrySendError,
};
use crate::tcp::TcpSetting;
use crate::{Addr, Chunks, Event, EventWeight, Host, Mono, Wall};

use builder::NetLimits;
pub use builder::{ListenerLimits, MachineBuilder};
use clock::SinceBootClocks;
use disk::DiskBackend;
pub use file_lock::FileLock;
use memory::MemoryReservations;
use net::NetBackend;
use threads::ExecutorThreads;

/// How long `shutdown` waits for running jobs, and then again for file operations in progress.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(10);
/// The minimum interval between identical, consecutive log lines of timeline events.
const LOG_REPEAT_INTERVAL: Duration = Duration::from_secs(60);

/// An operation in progress.
type RunningOp = Pin<Box<dyn Future<Output = io::Result<OpOutput>> + Send>>;

/// The state of a submitted operation.
enum OpStatus {
    Ready(io::Result<OpOutput>),
    Running(RunningOp),
    /// A task is blocking its thread. It only has to be woken when the boot ends.
    TaskBlocksThread,
}

/// One boot of a real machine.
pub struct Machine {
    backend: Arc<RealBackend>,
    runtime: Option<Runtime>,
}

impl Machine {
    fn boot(mut builder: MachineBuilder) -> io::Result<Machine> {
        if let Some(descriptors) = getrlimit(Resource::Nofile).current {
            let fd_budget = usize::try_from(descriptors / 4).unwrap_or(usize::MAX);
            builder.limits.max_connections = builder.limits.max_connections.min(fd_budget.max(1));
        }
        let runtime = RuntimeBuilder::new_multi_thread()
            .worker_threads(2)
            .max_blocking_threads(64)
            .thread_name(format!("{}/io", builder.name))
            .enable_all()
            .build()?;
        let io_runtime = runtime.handle().clone();
        let (stop_requested_tx, _) = watch::channel(false);
        let backend = Arc::new(RealBackend {
            clocks: SinceBootClocks::start(),
            boot_ended: RwLock::new(false),
            submitted_ops: Mutex::default(),
            reservations: Mutex::default(),
            threads: ExecutorThreads::new(builder.name.clone(), stop_requested_tx.clone()),
            event_listener: builder.event_listener,
            disk: builder
                .data_dir
                .map(|root| DiskBackend::open(root, builder.fsync_delay, io_runtime.clone()))
                .transpose()?,
            net: NetBackend::new(builder.limits, builder.listener_limits, io_runtime.clone()),
            name: builder.name,
            last_logged_event: Mutex::default(),
            stop_requested_tx,
            io_runtime,
        });
        Ok(Machine { backend, runtime: Some(runtime) })
    }

    /// Returns a builder for a machine that stores its files under `data_dir`.
    pub fn builder(name: &str, data_dir: PathBuf) -> MachineBuilder {
        MachineBuilder { data_dir: Some(data_dir), ..Machine::diskless(name) }
    }

    /// Returns a builder for a machine without a disk, for clients. All file operations on it fail.
    pub fn diskless(name: &str) -> MachineBuilder {
        let limits = NetLimits {
            max_sent_frame_len: 64 << 20,
            max_received_frame_len: 64 << 20,
            frame_timeout: Duration::from_secs(30),
            send_window_bytes: 4 << 20,
            max_connections: 1024,
        };
        MachineBuilder {
            name: name.to_string(),
            data_dir: None,
            limits,
            listener_limits: Vec::new(),
            event_listener: None,
            fsync_delay: Duration::ZERO,
        }
    }

    /// Returns the [`Host`] handle to pass to a node.
    pub fn host(&self) -> Host {
        Host::new(self.backend())
    }

    /// Returns the backend, for callers that wrap it.
    pub fn backend(&self) -> Arc<dyn Backend> {
        self.backend.clone()
    }

    /// Requests a graceful shutdown, which completes `Host::stopping`.
    pub fn stop(&self) {
        self.backend.stop_requested_tx.send_replace(true);
    }

    /// The number of successful fsyncs: one per `sync`, and one per directory that `sync_dir` has
    /// fsynced.
    pub fn fsync_count(&self) -> u64 {
        self.backend.disk.as_ref().map_or(0, DiskBackend::fsync_count)
    }

    /// Returns whether this machine has a listener on `addr`.
    pub fn listens_at(&self, addr: &Addr) -> bool {
        self.backend.net.listens_at(addr)
    }

    /// Returns the task panics so far, each formatted as `task: message`.
    pub fn panics(&self) -> Vec<String> {
        self.backend.threads.panic_messages()
    }

    /// Blocks until all messages accepted by `send` have been passed to the operating system, or
    /// until `within` elapses. Call it before the process exits, so that the last responses are not
    /// lost. Do not call it from a task.
    pub fn flush_sends(&self, within: Duration) {
        let deadline = Instant::now() + within;
        while self.backend.net.has_unsent_frames() && Instant::now() < deadline {
            std::thread::sleep(Duration::from_millis(2));
        }
    }

    /// Ends this boot. Drops all tasks, closes all connections, and waits a limited time for file
    /// operations in progress. Unsent messages and operations that have not started are lost. Do
    /// not call it from a task.
    pub fn shutdown(mut self) {
        self.end_boot(Some(SHUTDOWN_TIMEOUT));
    }

    fn end_boot(&mut self, timeout: Option<Duration>) {
        let Some(runtime) = self.runtime.take() else { return };
        // Taking the write lock also waits for polls in progress. A timer must not be polled after
        // its runtime has shut down.
        *self.backend.boot_ended.write().unwrap_or_else(PoisonError::into_inner) = true;
        self.backend.disk.iter().for_each(DiskBackend::block_queued_jobs);
        let slots = std::mem::take(&mut lock_ignoring_poison(&self.backend.submitted_ops).slots);
        let (blocked, others): (
            HashMap<Ticket, SubmittedOpSlot>,
            HashMap<Ticket, SubmittedOpSlot>,
        ) = slots
            .into_iter()
            .partition(|(_, slot)| matches!(slot.status, OpStatus::TaskBlocksThread));
        // A parked thread cannot drop its tasks. Wake it, so that it polls again and sees that the
        // boot has ended.
        let parked: Vec<Waker> = blocked.values().filter_map(|slot| slot.waker.clone()).collect();
        lock_ignoring_poison(&self.backend.submitted_ops).slots.extend(blocked);
        parked.into_iter().for_each(Waker::wake);
        let wakers: Vec<Waker> = others.into_values().filter_map(|slot| slot.waker).collect();
        self.backend.threads.shutdown(timeout);
        self.backend.net.close_all();
        match timeout {
            Some(timeout) => runtime.shutdown_timeout(timeout),
            None => runtime.shutdown_background(),
        }
        self.backend.disk.iter().for_each(DiskBackend::release_locks);
        // Wake outside callers that are waiting for this boot's operations, so that they get an
        // error.
        wakers.into_iter().for_each(Waker::wake);
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        self.end_boot(None);
    }
}

#[derive(Default)]
struct SubmittedOpTable {
    last_ticket: Ticket,
    slots: HashMap<Ticket, SubmittedOpSlot>,
}

struct SubmittedOpSlot {
    status: OpStatus,
    waker: Option<Waker>,
}

struct RealBackend {
    name: String,
    clocks: SinceBootClocks,
    boot_ended: RwLock<bool>,
    submitted_ops: Mutex<SubmittedOpTable>,
    reservations: Mutex<MemoryReservations>,
    threads: ExecutorThreads,
    disk: Option<DiskBackend>,
    net: Arc<NetBackend>,
    /// The last timeline event that was logged, and when.
    last_logged_event: Mutex<Option<(String, Instant)>>,
    event_listener: Option<fn(&dyn Event)>,
    stop_requested_tx: watch::Sender<bool>,
    io_runtime: Handle,
}

impl RealBackend {
    /// Returns whether to log a timeline event. Suppresses a line that repeats the previous one
    /// within `LOG_REPEAT_INTERVAL`.
    fn should_log(&self, line: &str) -> bool {
        let mut last_logged = lock_ignoring_poison(&self.last_logged_event);
        let now = Instant::now();
        let repeats =
            |(last, at): &(String, Instant)| last == line && now - *at < LOG_REPEAT_INTERVAL;
        let is_new = !last_logged.as_ref().is_some_and(repeats);
        if is_new {
            *last_logged = Some((line.to_string(), now));
        }
        is_new
    }

    fn read_lock_boot_ended(&self) -> RwLockReadGuard<'_, bool> {
        self.boot_ended.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn issue_ticket(&self, status: OpStatus) -> Ticket {
        let mut tickets = lock_ignoring_poison(&self.submitted_ops);
        tickets.last_ticket += 1;
        let ticket = tickets.last_ticket;
        tickets.slots.insert(ticket, SubmittedOpSlot { status, waker: None });
        ticket
    }

    fn start_op(&self, op: Op) -> OpStatus {
        match op {
            Op::Sleep { until } => OpStatus::Running(Box::pin(sleep_until(self.clocks, until))),
            Op::Stopping => {
                let mut stop = self.stop_requested_tx.subscribe();
                OpStatus::Running(Box::pin(async move {
                    stop.wait_for(|requested| *requested).await.map_err(|_| boot_ended_error())?;
                    Ok(OpOutput::Unit)
                }))
            }
            // On a real machine the job itself takes the time, and there is no garbage collector.
            Op::Hold { .. } | Op::Collect => OpStatus::Ready(Ok(OpOutput::Unit)),
            Op::Block { .. } => OpStatus::TaskBlocksThread,
            Op::Join { task } => self.threads.join_task(task),
            Op::Listen { .. } | Op::Accept { .. } | Op::Dial { .. } => self.net.start_op(op),
            Op::Send { .. } | Op::Recv { .. } => self.net.start_op(op),
            file_op => match &self.disk {
                Some(files) => files.start_op(file_op),
                None => {
                    let text = "this host has no disk";
                    OpStatus::Ready(Err(io::Error::new(io::ErrorKind::Unsupported, text)))
                }
            },
        }
    }
}

impl Backend for RealBackend {
    fn name(&self) -> &str {
        &self.name
    }

    fn submit(&self, op: Op) -> Ticket {
        let ended = self.read_lock_boot_ended();
        let status = if *ended && !matches!(op, Op::Block { .. }) {
            OpStatus::Ready(Err(boot_ended_error()))
        } else {
            let _io = self.io_runtime.enter();
            self.start_op(op)
        };
        self.issue_ticket(status)
    }

    fn submit_direct_read(&self, file: FileId, offset: u64, len: u64) -> Ticket {
        match &self.disk {
            Some(files) => self.issue_ticket(files.read_direct(file, offset, len)),
            None => self.submit(Op::ReadAt { file, offset, len }),
        }
    }

    fn poll(&self, ticket: Ticket, cx: &mut Context<'_>) -> Poll<io::Result<OpOutput>> {
        let ended = self.read_lock_boot_ended();
        // Remove the slot while polling it, so that other tickets do not wait for the lock.
        let slot = lock_ignoring_poison(&self.submitted_ops).slots.remove(&ticket);
        if *ended {
            // This boot's tasks are about to be dropped. Keep them pending until then, because a
            // task that continued might never yield its thread. Only a parked task needs the error.
            let parks = slot.is_some_and(|slot| matches!(slot.status, OpStatus::TaskBlocksThread));
            if self.threads.is_worker_thread() && !parks {
                return Poll::Pending;
            }
            return Poll::Ready(Err(boot_ended_error()));
        }
        let slot = slot.expect("a ticket is not polled after it is ready");
        let mut running = match slot.status {
            OpStatus::Ready(outcome) => return Poll::Ready(outcome),
            OpStatus::Running(running) => running,
            OpStatus::TaskBlocksThread => {
                let slot = SubmittedOpSlot {
                    status: OpStatus::TaskBlocksThread,
                    waker: Some(cx.waker().clone()),
                };
                lock_ignoring_poison(&self.submitted_ops).slots.insert(ticket, slot);
                return Poll::Pending;
            }
        };
        // Sockets and timers belong to the I/O runtime, whichever thread polls them.
        let _io = self.io_runtime.enter();
        match running.as_mut().poll(cx) {
            Poll::Ready(outcome) => Poll::Ready(outcome),
            Poll::Pending => {
                let slot = SubmittedOpSlot {
                    status: OpStatus::Running(running),
                    waker: Some(cx.waker().clone()),
                };
                lock_ignoring_poison(&self.submitted_ops).slots.insert(ticket, slot);
                Poll::Pending
            }
        }
    }

    fn forget(&self, ticket: Ticket) {
        let slot = lock_ignoring_poison(&self.submitted_ops).slots.remove(&ticket);
        // Drop the slot outside the lock, because dropping a future may wake other tasks.
        drop(slot);
    }

    fn now(&self) -> Mono {
        self.clocks.now()
    }

    fn awake(&self) -> Mono {
        self.clocks.awake_time()
    }

    fn wall(&self) -> Wall {
        let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        Wall(crate::unit::nanos(now))
    }

    fn thread(&self, name: &'static str) -> ThreadId {
        self.threads.get_or_spawn_thread(name)
    }

    fn parks(&self) -> bool {
        true
    }

    fn spawn(&self, thread: ThreadId, what: &'static str, task: BoxFuture) -> TaskId {
        self.threads.spawn_task(thread, what, task)
    }

    fn cancel(&self, task: TaskId) {
        self.threads.cancel_task(task);
    }

    fn try_send(&self, conn: ConnId, _: IoClass, frame: Chunks) -> Result<(), TrySendError> {
        if *self.read_lock_boot_ended() {
            return Err(TrySendError::Closed);
        }
        self.net.try_send(conn, frame)
    }

    fn close(&self, conn: ConnId, mode: CloseMode) {
        self.net.close_conn(conn, mode);
    }

    fn give_up_after(&self, conn: ConnId, silence: Duration) {
        self.net.set_tcp_user_timeout(conn, silence);
    }

    fn set_tcp(&self, conn: ConnId, setting: TcpSetting) {
        if let TcpSetting::Keepalive(timing) = setting {
            self.net.set_keepalive(conn, timing);
        }
    }

    fn close_file(&self, file: FileId) {
        self.disk.iter().for_each(|files| files.close_file(file));
    }

    fn close_listener(&self, listener: ListenerId) {
        self.net.close_listener(listener);
    }

    fn draw_key(&self, stream: &'static str, key: u64) -> [u8; 32] {
        // `RandomState` is seeded by the operating system, differently in each process.
        static OS_SEEDED_HASHER: LazyLock<RandomState> = LazyLock::new(RandomState::new);
        let part = |i: u8| OS_SEEDED_HASHER.hash_one((&self.name, stream, key, i)).to_le_bytes();
        let mut out = [0; 32];
        out.chunks_mut(8).zip(0..).for_each(|(to, i)| to.copy_from_slice(&part(i)));
        out
    }

    fn memory(&self, op: MemoryOp) -> io::Result<u64> {
        if *self.read_lock_boot_ended() {
            return Err(boot_ended_error());
        }
        lock_ignoring_poison(&self.reservations).handle_op(op)
    }

    fn emit(&self, event: &dyn Event) {
        if let Some(listener) = self.event_listener {
            listener(event);
        }
        let host = &*self.name;
        let source = event.source();
        let word = event.word();
        // Format the text only if its log level is enabled.
        match event.weight() {
            _ if event.warns() => {
                warn!(target: "wavetank", host, source, word, "{}", event.text());
            }
            EventWeight::Story if enabled!(target: "wavetank", Level::INFO) => {
                let text = event.text();
                if self.should_log(&text) {
                    info!(target: "wavetank", host, source, word, "{text}");
                }
            }
            EventWeight::Detail if enabled!(target: "wavetank", Level::DEBUG) => {
                debug!(target: "wavetank", host, source, word, "{}", event.text());
            }
            EventWeight::Fine if enabled!(target: "wavetank", Level::TRACE) => {
                trace!(target: "wavetank", host, source, word, "{}", event.text());
            }
            _ => {}
        }
    }

    fn planted(&self, _: &'static str) -> bool {
        false
    }
}

/// Sleeps until `until`, in steps of at most a day, because a deadline may be centuries away.
/// Checks the clock after each step, so it never returns early.
async fn sleep_until(clocks: SinceBootClocks, until: Mono) -> io::Result<OpOutput> {
    loop {
        let now = clocks.now();
        if now >= until {
            return Ok(OpOutput::Unit);
        }
        let remaining = until.since(now).min(Duration::from_secs(86_400));
        tokio_real::time::sleep(remaining).await;
    }
}

fn boot_ended_error() -> io::Error {
    io::Error::other("the host has shut down")
}

/// Locks `mutex`, ignoring poisoning. No critical section in this backend leaves its data partly
/// updated.
fn lock_ignoring_poison<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
