//! What a simulated host offers beyond a node's needs, to the kernel of its programs and to other
//! runtimes. The real backend has none of it.

pub mod addresses;
pub mod causes;
pub mod computation;
pub mod nagle;
pub mod services;

use std::any::Any;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use crate::Host;
pub use crate::note::Refusal;

/// Adds a refusal to the report of a simulated run.
pub fn note_refusal(host: &Host, refusal: Refusal) {
    host.backend.note_refusal(refusal);
}

/// Whether the host has just met a full disk, after which it will be restarted.
pub fn may_give_up_on_full_disk(host: &Host) -> bool {
    host.backend.may_give_up_on_full_disk()
}

/// What a runtime knows about its use of the host, and the simulator's models do not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Usage {
    /// The runtime has opened or closed files of the disk.
    Files,
    /// The host's processes now have this many file descriptors.
    Descriptors(u64),
    /// They now have this many bytes of resident anonymous memory on the real machine.
    RealMemory(u64),
}

/// What a host does in a separate run.
pub type IsolatedTask = Box<dyn FnOnce(Host) -> Pin<Box<dyn Future<Output = ()> + Send>> + Send>;

/// Takes a task, and a value for the copy's [`Host::attachment`].
type RunIsolatedFn = dyn Fn(IsolatedTask, Option<Arc<dyn Any + Send + Sync>>) -> bool + Send + Sync;

/// Runs work whose result must not depend on the seed, so that all seeds can share it. The work gets a
/// copy of the host, in a run with a fixed seed and without any other node.
#[derive(Clone)]
pub struct Isolation {
    /// Equal for two hosts whose copies behave the same.
    pub fingerprint: String,
    /// The time until a fault could hit the host itself.
    pub time_without_faults: Duration,
    /// Blocks until that run is over. Returns whether the task did nothing that the checks or the
    /// report would have to know of, apart from printing.
    pub run: Arc<RunIsolatedFn>,
}

/// `None` on a real machine, and once faults are active.
pub fn isolation(host: &Host) -> Option<Isolation> {
    host.backend.isolation()
}

/// A thread of a program that is waiting in a syscall.
#[derive(Clone, Debug)]
pub struct BlockedThread {
    /// The virtual time at which the syscall began.
    pub since_ns: u64,
    /// The thread id.
    pub tid: u32,
    /// The thread's name, as `PR_SET_NAME` sets it.
    pub name: String,
    /// The syscall and what it waits for, such as `read(TCP to n2:7000)`.
    pub syscall: String,
}

/// Lists the blocked threads of a host without changing them.
pub type ThreadInspector = Arc<dyn Fn() -> Vec<BlockedThread> + Send + Sync>;
