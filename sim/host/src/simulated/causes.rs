//! Lets a runtime that multiplexes threads within one host task, as the kernel of programs does, say
//! which of them runs and what has woken it. The simulator derives critical paths from that.
//!
//! The functions are free because wakers and socket buffers have no handle to their host. They do
//! nothing unless the run on this thread is observed, and never affect it.

use std::cell::Cell;

/// A point in a chain of causes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Cause(pub u64);

impl Cause {
    /// Nothing that the simulator has traced.
    pub const UNKNOWN: Cause = Cause(0);
}

/// A sequential flow of control: a task, a program's thread, or a job of its kernel.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Strand(pub usize);

/// Ends its strand when it is dropped.
#[derive(Debug)]
pub struct OwnedStrand(Strand);

impl OwnedStrand {
    /// The strand itself.
    pub fn id(&self) -> Strand {
        self.0
    }
}

impl Drop for OwnedStrand {
    fn drop(&mut self) {
        TRACER.get().inspect(|tracer| tracer.end_strand(self.0));
    }
}

/// Why a strand runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resumption {
    /// It has not been waiting.
    Continues,
    /// Something has woken it.
    Woken,
    /// Something has woken it from a wait for a futex or a file lock.
    WokenFromLock,
}

/// What the timers mean that a strand sets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TimerUse {
    /// The strand's own sleep or timeout.
    #[default]
    Own,
    /// The same, in this syscall.
    Syscall(&'static str),
    /// The runtime looks for work, without knowing of any.
    Idle,
    /// The time stands for a busy loop.
    Spinning,
    /// A fault holds the thread.
    HeldByFault,
}

/// The simulator's side. The free functions of this module describe the methods.
#[allow(missing_docs)]
pub trait CauseTracer {
    fn new_strand(&self) -> Strand;
    fn end_strand(&self, strand: Strand);
    fn wake(&self, strand: Strand);
    fn enter(&self, strand: Strand, name: Option<&str>, resumption: Resumption);
    fn leave(&self);
    fn current(&self) -> Cause;
    fn consume(&self, input: Cause);
    fn use_timers_for(&self, timer_use: TimerUse);
}

thread_local! {
    static TRACER: Cell<Option<&'static dyn CauseTracer>> = const { Cell::new(None) };
}

/// Sets the tracer of the run on this thread.
pub fn install(tracer: Option<&'static dyn CauseTracer>) {
    TRACER.set(tracer);
}

/// Whether the run on this thread is observed.
#[inline]
pub fn is_traced() -> bool {
    TRACER.get().is_some()
}

/// Creates a strand, which continues from the running one and has its name.
#[inline]
pub fn new_strand() -> OwnedStrand {
    OwnedStrand(TRACER.get().map_or_else(Strand::default, CauseTracer::new_strand))
}

/// Records that whatever runs now wakes `strand`.
#[inline]
pub fn wake(strand: Strand) {
    TRACER.get().inspect(|tracer| tracer.wake(strand));
}

/// Runs `work` as `strand`, which gets `name` if there is one. Calls do not nest.
#[inline]
pub fn run_as<T>(
    strand: Strand,
    name: Option<&std::cell::RefCell<String>>,
    resumption: Resumption,
    work: impl FnOnce() -> T,
) -> T {
    let tracer = TRACER.get();
    if let Some(tracer) = tracer {
        tracer.enter(strand, name.map(|name| name.borrow()).as_deref().map(|it| &**it), resumption);
    }
    let result = work();
    tracer.inspect(|tracer| tracer.leave());
    result
}

/// The cause of whatever runs now, to be stored with data that it buffers.
#[inline]
pub fn current() -> Cause {
    TRACER.get().map_or(Cause::UNKNOWN, CauseTracer::current)
}

/// Records that the running strand takes buffered data, which `input` has caused.
#[inline]
pub fn consume(input: Cause) {
    TRACER.get().inspect(|tracer| tracer.consume(input));
}

/// Says what the running strand's timers are for, until the next call.
#[inline]
pub fn use_timers_for(timer_use: TimerUse) {
    TRACER.get().inspect(|tracer| tracer.use_timers_for(timer_use));
}
