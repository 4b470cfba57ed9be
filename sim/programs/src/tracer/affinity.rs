//! Keeps the tracer and its tracees on one CPU.
//!
//! Only one of them runs at a time, yet the real scheduler wakes each on an idle CPU. Every stop
//! then costs two inter-processor interrupts and cold caches, which adds about 40% to its cost.
//!
//! The tracer releases itself for one stop now and then. The scheduler moves it to an idle CPU if
//! there is one, so parallel runs do not stay on the same CPU. Programs cannot see any of this.
//!
//! While it is pinned, the tracer may also trap `rdtsc`, as its tracees do. Otherwise the real kernel
//! rewrites CR4 at each context switch, which a hypervisor intercepts: a quarter of the cost of a
//! stop. A process that inherits the trap dies in its dynamic loader, so the tracer has to call
//! [`release_tracer`] before it starts one that it does not trace.

use std::cell::{Cell, RefCell};
use std::sync::atomic::{AtomicBool, Ordering};

use super::sys::{self, CpuSet, HostPid};

/// The tracer is released after this many stops, or about 50 ms.
const STOPS_PER_RELEASE: u32 = 4096;
/// A tick of the watchdog follows milliseconds of computation, and counts as this many stops.
const STOPS_PER_TICK: u32 = 128;
/// The calling thread, for `sched_setaffinity`.
const THIS_THREAD: HostPid = 0;

/// The state of a tracing thread that is pinned.
struct Pinned {
    cpu: usize,
    /// The CPUs on which the thread could run before.
    allowed: CpuSet,
    stops_left: u32,
}

impl Pinned {
    fn to_current_cpu() -> Option<Pinned> {
        let (cpu, allowed) = sys::current_cpu_and_affinity()?;
        sys::set_affinity(THIS_THREAD, &CpuSet::only(cpu));
        if MAY_TRAP_RDTSC.load(Ordering::Relaxed) {
            sys::trap_rdtsc();
        }
        Some(Pinned { cpu, allowed, stops_left: STOPS_PER_RELEASE })
    }
}

thread_local! {
    static TRACER: RefCell<Option<Pinned>> = const { RefCell::new(None) };
}

/// The CPU to which a tracee is pinned, if that is known.
#[derive(Default)]
pub struct Affinity(Cell<Option<usize>>);

impl Affinity {
    /// Moves a stopped thread to the tracer's CPU, before it is resumed.
    pub fn follow_tracer(&self, thread: HostPid) {
        let is_release_due = TRACER.with_borrow_mut(|tracer| {
            if tracer.is_none() {
                *tracer = Pinned::to_current_cpu();
            }
            let Some(pinned) = tracer else { return false };
            if self.0.replace(Some(pinned.cpu)) != Some(pinned.cpu) {
                sys::set_affinity(thread, &CpuSet::only(pinned.cpu));
            }
            pinned.stops_left = pinned.stops_left.saturating_sub(1);
            pinned.stops_left == 0
        });
        if is_release_due {
            release_tracer();
        }
    }
}

/// Records that a tracee has computed for a tick of the watchdog.
pub fn count_tick() {
    TRACER.with_borrow_mut(|tracer| {
        if let Some(pinned) = tracer {
            pinned.stops_left = pinned.stops_left.saturating_sub(STOPS_PER_TICK);
        }
    });
}

static MAY_TRAP_RDTSC: AtomicBool = AtomicBool::new(false);

/// Declares that only Wavetank's own code runs on a tracer's thread. A user's check or workload might
/// start a process there, or have its own handler for SIGSEGV.
pub fn declare_only_builtin_code() {
    MAY_TRAP_RDTSC.store(true, Ordering::Relaxed);
}

/// Lets the calling thread run on all of its CPUs and execute `rdtsc`, until it next resumes a tracee.
pub fn release_tracer() {
    if let Some(pinned) = TRACER.take() {
        sys::set_affinity(THIS_THREAD, &pinned.allowed);
        sys::allow_rdtsc();
    }
}
