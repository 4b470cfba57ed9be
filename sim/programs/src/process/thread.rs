//! The state of a thread.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use host::Mono;
use host::simulated::causes::{self, OwnedStrand};
use syscalls::Sysno;

use super::Process;
use crate::abi::structs::robust_list_head;
use crate::abi::{Pid, Ptr, SigSet};
use crate::computation::{ThreadComputation, charge};
use crate::machine::Machine;
use crate::sched::WaitQueue;
use crate::syscall::fast_path::RecentFiles;
use crate::tracer::spin::SpinLoop;
use crate::tracer::{SyscallArgs, Tracee};

/// `TASK_COMM_LEN`, without the NUL.
pub const NAME_BYTES_MAX: usize = 15;

/// A syscall that has not returned.
#[derive(Clone, Copy)]
pub struct SyscallInProgress {
    pub number: u64,
    pub args: SyscallArgs,
    /// The virtual time at which it began.
    pub since_ns: u64,
}

pub struct Thread {
    pub tid: Pid,
    pub process: Rc<Process>,
    pub tracee: Tracee,
    /// The name that `PR_SET_NAME` sets.
    pub name: RefCell<String>,
    /// The futex word that is cleared when the thread exits. See set_tid_address(2).
    pub clear_child_tid: Cell<Ptr<u32>>,
    pub robust_list: Cell<Ptr<robust_list_head>>,
    pub cpu_time: Cell<Duration>,
    pub computation: ThreadComputation,
    pub syscall_in_progress: Cell<Option<SyscallInProgress>>,

    /// Notified when the thread should look again at whatever it waits for, as after a signal.
    pub wakeups: Rc<WaitQueue>,
    /// The mask that replaces the real one during `ppoll` and similar syscalls.
    pub temporary_mask: Cell<Option<SigSet>>,
    /// The signals that the thread is waiting for in `rt_sigtimedwait`.
    pub awaited_signals: Cell<SigSet>,

    pub recent_files: RefCell<RecentFiles>,
    /// The number of consecutive polls that found nothing.
    pub idle_polls: Cell<u32>,
    /// The real CPU time of the work that the thread has timed between those polls.
    pub timed_work: Cell<Duration>,
    /// The turn of the last sleep that was shorter than the timer slack, and how long it took.
    pub last_short_sleep: Cell<(u64, Duration)>,
    /// The loop in which the thread was descheduled.
    pub spin_loop: Cell<Option<Rc<SpinLoop>>>,
    /// The last pause for spinning since the last syscall.
    pub spin_pause: Cell<Duration>,
    /// Whether another thread ended that pause.
    pub was_pause_cut_short: Cell<bool>,
    /// The start of a period, and how often the thread has begun to spin in it.
    pub recent_spins: Cell<(Mono, u32)>,
    /// Whether the watchdog has preempted the thread since its last syscall.
    pub was_preempted: Cell<bool>,
    /// How many instructions the thread executes in its next turn, before a fault holds it.
    pub steps_before_hold: Cell<Option<u64>>,
    /// Whether its last turn ended that way, at an arbitrary instruction.
    pub is_held_in_code: Cell<bool>,
    /// The function that last woke or started the thread. See `debug::caller`.
    pub woken_by: RefCell<Option<String>>,
    /// Its identity in critical paths.
    pub strand: OwnedStrand,
}

impl Thread {
    /// Adds a thread to a process and to the scheduler. It is not runnable yet.
    pub(super) fn add(
        machine: &Machine,
        process: &Rc<Process>,
        tid: Pid,
        tracee: Tracee,
    ) -> Rc<Thread> {
        let thread = Rc::new(Thread {
            tid,
            process: process.clone(),
            tracee,
            name: RefCell::new(process.image().name().chars().take(NAME_BYTES_MAX).collect()),
            clear_child_tid: Cell::new(Ptr::NULL),
            robust_list: Cell::new(Ptr::NULL),
            cpu_time: Cell::default(),
            computation: ThreadComputation::default(),
            syscall_in_progress: Cell::new(None),
            wakeups: Rc::default(),
            temporary_mask: Cell::new(None),
            awaited_signals: Cell::default(),
            recent_files: RefCell::default(),
            idle_polls: Cell::new(0),
            timed_work: Cell::default(),
            last_short_sleep: Cell::default(),
            spin_loop: Cell::new(None),
            spin_pause: Cell::default(),
            was_pause_cut_short: Cell::new(false),
            recent_spins: Cell::new((Mono(0), 0)),
            was_preempted: Cell::new(false),
            steps_before_hold: Cell::new(None),
            is_held_in_code: Cell::new(false),
            woken_by: RefCell::default(),
            strand: causes::new_strand(),
        });
        process.threads.borrow_mut().insert(tid, thread.clone());
        machine.scheduler.add(thread.clone());
        thread
    }

    /// Removes the thread from its process and from the scheduler.
    pub(super) fn remove(&self, machine: &Machine) {
        self.process.threads.borrow_mut().remove(&self.tid);
        machine.watchdog.spinning.borrow_mut().remove(&self.tid);
        charge::on_exit(machine, self);
        machine.scheduler.remove(self.tid);
    }

    /// Whether it is blocked on a futex or a file lock.
    pub fn waits_for_lock(&self) -> bool {
        let lock_calls = [Sysno::futex, Sysno::flock, Sysno::fcntl].map(|it| it as u64);
        self.syscall_in_progress.get().is_some_and(|call| lock_calls.contains(&call.number))
    }

    /// Whether this is the thread-group leader on the real machine.
    pub fn is_leader(&self) -> bool {
        self.tracee.host_tid == self.process.host_pid
    }
}
