//! The host interface: the API through which a node accesses its machine.
//!
//! A node is an async function that takes a [`Host`]. All access to time, randomness, threads,
//! files, connections and event logging goes through it. There are two backends: [`real`], built on
//! tokio and the operating system, and the simulated one in the `seed` crate. The `conformance`
//! suite runs against both, to verify that the simulated backend behaves like the real one.
//!
//! Every request is a [`backend::Op`]. Submitting it returns a ticket, which is polled until the
//! operation completes. The typed handles in this crate are thin wrappers around that mechanism. A
//! handle belongs to one boot of one host. After a crash, handles from the old boot have no effect,
//! even in `Drop`.
//!
//! By design, the interface for nodes has no feature that only one backend could provide. Most of
//! [`tcp`] and [`Host::attachment`] serve the simulation of unmodified programs.
//!
//! # Supported API
//!
//! [`Host`] and its handles, the macros for settings and events, [`settings`], [`unit`] and the real
//! backend. The other modules serve the simulator, and may change in any version.
//!
//! # Example
//!
//! This function appends a record and makes it durable. It runs unchanged on both backends:
//!
//! ```no_run
//! use host::{Host, IoClass, OpenMode};
//!
//! const LOG: IoClass = IoClass("log");
//!
//! async fn append_durably(host: &Host, record: Vec<u8>) -> std::io::Result<u64> {
//!     let disk = host.disk();
//!     let file = disk.open("log", OpenMode::CreateIfMissing).await?;
//!     let offset = file.append(LOG, record.into()).await?;
//!     file.sync(LOG).await?;
//!     // A new file's directory entry needs its own fsync.
//!     disk.sync_dir().await?;
//!     Ok(offset)
//! }
//! ```

#![warn(missing_docs)]

pub mod backend;
mod calibration;
mod chunks;
mod clock;
pub mod crc;
mod disk;
mod event;
pub mod human;
mod lock;
mod members;
mod memory;
mod net;
mod note;
mod pattern;
pub mod plants;
pub mod program;
pub mod real;
mod rng;
pub mod settings;
pub mod simulated;
pub mod tcp;
mod thread;
pub mod unit;

use std::any::Any;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

pub use backend::{DeliveryMode, IoClass, OpenMode, TrySendError};
pub use calibration::{BenchmarkFn, Microbenchmark};
pub use chunks::Chunks;
pub use clock::{Alarm, Clock, Mono, Wall};
pub use disk::{Disk, File, is_disk_full};
pub use event::{DigestField, DigestInputBuffer, Event, EventWeight, LeaseChange, Meaning, Role};
pub use lock::Mutex;
pub use members::{Member, Members};
pub use memory::{Memory, Reservation};
pub use net::{Addr, Conn, Listener, Net, Receiver, Sender};
pub use note::NoteKind;
pub use pattern::LinePattern;
pub use plants::{InjectedBug, concat_bug_lists};
pub use rng::Rng;
pub use thread::{CancelOnDrop, Task, Thread, Work};
pub use util::Invalid;

use backend::{Backend, Op, OpFuture, OpOutput};
use program::{ProgramThread, ScenarioNames};

/// A node's handle to its host, valid for one boot. Cheap to clone.
#[derive(Clone)]
pub struct Host {
    backend: Arc<dyn Backend>,
    /// The directory prefix of all file names.
    dir_prefix: Arc<str>,
}

impl Host {
    /// Wraps a backend. Backends call this once per boot.
    pub fn new(backend: Arc<dyn Backend>) -> Host {
        Host { backend, dir_prefix: "".into() }
    }

    /// Returns a handle to the same host whose file names are relative to the directory `dir`,
    /// which must end in `/`. This gives a component of a node a separate directory. All other
    /// resources are shared.
    pub fn with_subdir(&self, dir: &str) -> Host {
        debug_assert!(dir.ends_with('/'));
        Host {
            backend: self.backend.clone(),
            dir_prefix: format!("{}{dir}", self.dir_prefix).into(),
        }
    }

    /// The host's name, which peers use to connect to it (`n3`).
    pub fn name(&self) -> &str {
        self.backend.name()
    }

    /// Returns the thread with this name. Calls with the same name return the same thread.
    pub fn thread(&self, name: &'static str) -> Thread {
        Thread { backend: self.backend.clone(), id: self.backend.thread(name) }
    }

    /// The host's network.
    pub fn net(&self) -> Net {
        Net { backend: self.backend.clone() }
    }

    /// The host's disk: a flat namespace of files, whose names may contain `/`.
    pub fn disk(&self) -> Disk {
        Disk { backend: self.backend.clone(), dir_prefix: self.dir_prefix.clone() }
    }

    /// The host's clocks.
    pub fn clock(&self) -> Clock {
        Clock { backend: self.backend.clone() }
    }

    /// Reads the monotonic clock. Shorthand for [`Clock::now`].
    #[inline]
    pub fn now(&self) -> Mono {
        self.backend.now()
    }

    /// The host's memory.
    pub fn memory(&self) -> Memory {
        Memory { backend: self.backend.clone() }
    }

    /// Returns a stream of random numbers. In simulation it is a pure function of (seed, stream,
    /// host, boot, key), so sampling one stream does not affect any other. The real backend seeds
    /// it from the operating system.
    pub fn rng(&self, stream: &'static str, key: u64) -> Rng {
        Rng::from_key(self.backend.draw_key(stream, key))
    }

    /// Emits an event. In simulation it goes to the checks, the digest and the trace. The real
    /// backend logs it with `tracing`.
    pub fn emit<E: Event>(&self, event: E) {
        self.backend.emit(&event);
    }

    /// Adds a note to the report of a simulated run. Repeats of a note are dropped.
    pub fn note(&self, kind: NoteKind, text: &str) {
        self.backend.note(kind, text);
    }

    /// Completes when a graceful shutdown is requested, or immediately if it already has been.
    pub async fn stopping(&self) {
        let _ = self.op_future(Op::Stopping).await;
    }

    /// Stores a value in the host's memory for the next boot, in the way that the page cache
    /// survives a process restart. This also works while the current boot is ending. The real
    /// backend drops the value, because the operating system provides such caching there.
    pub fn retain_for_next_boot<T: Any + Send>(&self, state: T) {
        self.backend.leave(Box::new(state));
    }

    /// Takes the value that the previous boot stored with [`Host::retain_for_next_boot`], unless
    /// the host has lost power since.
    pub fn take_retained<T: Any + Send>(&self) -> Option<T> {
        Some(*self.backend.inherit()?.downcast().ok()?)
    }

    /// Returns whether the injected bug `bug` is enabled. Always false outside simulation.
    pub fn is_bug_enabled(&self, bug: InjectedBug) -> bool {
        cfg!(madsim) && self.backend.planted(bug.0)
    }

    /// Returns the value that the caller of a simulated run attached to it, if it is a `T`.
    /// Debugging tools reach into a run this way. They must not change its course.
    pub fn attachment<T: Any + Send + Sync>(&self) -> Option<Arc<T>> {
        self.backend.attachment()?.downcast().ok()
    }

    /// Returns the simulator's interface of type `T`. It is for the simulated Linux kernel, which
    /// needs more of its disk than node code does. A real machine has none.
    pub fn service<T: Any>(&self) -> Option<T> {
        Some(*self.backend.service()?.downcast().ok()?)
    }

    /// The variables and host groups of the scenario. A real machine has none.
    pub fn scenario_names(&self) -> ScenarioNames {
        self.backend.scenario_names()
    }

    /// Whether a fault that holds the threads of programs is active on this host.
    pub fn has_thread_fault(&self) -> bool {
        self.backend.has_thread_fault()
    }

    /// How long a fault holds the thread. The hold may last longer, so call this again afterwards.
    pub fn thread_hold(&self, thread: ProgramThread<'_>) -> Option<Duration> {
        self.backend.thread_hold(thread)
    }

    /// Lets the simulator list this host's blocked threads when it reports a liveness failure.
    pub fn set_thread_inspector(&self, inspector: simulated::ThreadInspector) {
        self.backend.set_thread_inspector(inspector);
    }

    /// The virtual time of the run in nanoseconds, as traces show it. Unlike the host's clocks, no
    /// fault affects it. Returns `None` after the run has ended, and on a real machine.
    pub fn virtual_time_ns(&self) -> Option<u64> {
        self.backend.virtual_time_ns()
    }

    /// The backend, for adapters that poll its requests themselves.
    pub fn raw_backend(&self) -> &Arc<dyn Backend> {
        &self.backend
    }

    /// Completes after `span` of true time, which no clock fault changes.
    pub fn true_delay(&self, span: Duration) -> OpFuture {
        OpFuture::from_ticket(self.backend.clone(), self.backend.submit_delay(span))
    }

    fn op_future(&self, op: Op) -> impl Future<Output = std::io::Result<OpOutput>> + Send + use<> {
        OpFuture::new(self.backend.clone(), op)
    }
}
