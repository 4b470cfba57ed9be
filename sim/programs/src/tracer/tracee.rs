//! A thread in a ptrace stop: its registers, how it resumes, and syscalls that the simulator injects
//! into it. An injected syscall uses the thread's registers, which are restored when it resumes, so
//! the program does not notice.

mod confined;
mod placed;

use std::cell::{Cell, RefCell};
use std::io;
use std::mem::offset_of;

use syscalls::Sysno;

use super::affinity::Affinity;
use super::confined::is_confined;
use super::placement::Placement;
use super::sys::{self, HostPid, InterceptedSyscall, Registers, RunUntil, Stop};
use crate::abi::{Errno, Signal, SysResult};

/// The length of the `syscall` instruction.
const SYSCALL_INSTRUCTION_BYTES: u64 = 2;
/// The value of `orig_rax` that makes the kernel skip a syscall, and never restart it.
const NO_SYSCALL: u64 = u64::MAX;
/// The bit of `rflags` that makes the CPU execute single steps.
const TRAP_FLAG: u64 = 0x100;
/// The signal of the watchdog timer. It cannot be blocked, and programs never receive it.
pub const WATCHDOG_SIGNAL: Signal = Signal::SIGSTOP;

/// The six argument registers of a syscall.
pub type SyscallArgs = [u64; 6];

/// How a stopped thread resumes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resume {
    /// Its syscall returns this value.
    Return(i64),
    /// It repeats its syscall, after any signal handler.
    Restart,
    /// It is not in a syscall. It continues, and receives this signal if there is one.
    Continue(Signal),
}

/// A syscall of the program that has not returned yet.
#[derive(Clone, Copy)]
struct SuspendedSyscall {
    /// The registers as the program left them.
    registers: Registers,
    /// The address of a `syscall` instruction, for injections.
    instruction: u64,
    /// Whether the thread is still at the seccomp stop, where the syscall can be replaced.
    is_at_entry: bool,
}

/// A traced thread.
pub struct Tracee {
    pub host_tid: HostPid,
    /// The real process group, if the thread leads a process. See [`Tracee::wait`].
    leads_in_group: Option<HostPid>,
    /// The thread's syscall, until its registers are needed. Most syscalls return without that.
    intercepted: Cell<Option<InterceptedSyscall>>,
    /// The thread's syscall, once its registers have been read.
    syscall: Cell<Option<SuspendedSyscall>>,
    affinity: Affinity,
    /// `None` until the first program is loaded.
    placement: Cell<Option<Placement>>,
    /// Signals that arrived during an injected syscall. They are sent again on resume.
    deferred_signals: RefCell<Vec<Signal>>,
    /// How often it has been resumed since [`Tracee::take_stop_count`].
    stop_count: Cell<u32>,
}

impl Tracee {
    fn new(host_tid: HostPid, leads_in_group: Option<HostPid>) -> Tracee {
        Tracee {
            host_tid,
            leads_in_group,
            intercepted: Cell::new(None),
            syscall: Cell::new(None),
            affinity: Affinity::default(),
            placement: Cell::new(None),
            deferred_signals: RefCell::default(),
            stop_count: Cell::new(0),
        }
    }

    /// Wraps a process from [`super::child::spawn`].
    pub fn of_spawned(host_pid: HostPid) -> io::Result<Tracee> {
        let tracee = Tracee::new(host_pid, Some(host_pid));
        tracee.suspend_syscall(sys::registers(host_pid)?, true);
        Ok(tracee)
    }

    fn suspend_syscall(&self, registers: Registers, is_at_entry: bool) {
        let instruction = registers.rip - SYSCALL_INSTRUCTION_BYTES;
        self.syscall.set(Some(SuspendedSyscall { registers, instruction, is_at_entry }));
    }

    /// Reads the registers of a syscall that is only known as `intercepted`.
    fn load_registers(&self) -> io::Result<()> {
        if self.intercepted.get().is_some() {
            self.suspend_syscall(sys::registers(self.host_tid)?, true);
            self.intercepted.set(None);
        }
        Ok(())
    }

    fn suspended(&self) -> SuspendedSyscall {
        self.syscall.get().expect("the thread is in a syscall, and its registers are loaded")
    }

    /// The number and the arguments of the thread's syscall.
    pub fn syscall(&self) -> (u64, SyscallArgs) {
        if let Some(InterceptedSyscall { number, args, .. }) = self.intercepted.get() {
            return (number, args);
        }
        let r = self.suspended().registers;
        (r.orig_rax, [r.rdi, r.rsi, r.rdx, r.r10, r.r8, r.r9])
    }

    /// The address of the `syscall` instruction at which the thread is.
    pub fn syscall_address(&self) -> u64 {
        let intercepted = self.intercepted.get().map(|syscall| syscall.return_address);
        intercepted.unwrap_or_else(|| self.suspended().registers.rip) - SYSCALL_INSTRUCTION_BYTES
    }

    /// The registers as the program sees them.
    pub fn registers(&self) -> io::Result<Registers> {
        self.syscall.get().map_or_else(|| sys::registers(self.host_tid), |call| Ok(call.registers))
    }

    /// Sets the registers for resuming, and returns the signal to pass to [`Tracee::run`].
    pub fn prepare(&self, resume: Resume) -> io::Result<Signal> {
        self.resend_deferred_signals();
        match resume {
            Resume::Continue(signal) => return Ok(signal),
            Resume::Return(value) if self.intercepted.take().is_some() => {
                sys::set_register(self.host_tid, offset_of!(Registers, orig_rax), NO_SYSCALL)?;
                sys::set_register(self.host_tid, offset_of!(Registers, rax), value as u64)?;
                return Ok(Signal::NONE);
            }
            Resume::Return(_) | Resume::Restart => self.load_registers()?,
        }
        let mut registers = self.suspended().registers;
        if let Resume::Return(value) = resume {
            registers.rax = value as u64;
        } else {
            registers.rax = registers.orig_rax;
            registers.rip -= SYSCALL_INSTRUCTION_BYTES;
        }
        registers.orig_rax = NO_SYSCALL;
        self.syscall.set(None);
        sys::set_registers(self.host_tid, &registers)?;
        Ok(Signal::NONE)
    }

    /// Abandons the syscall that the thread has just entered. It will continue at `address`.
    pub fn jump_from_syscall(&self, address: u64) -> io::Result<()> {
        if self.intercepted.take().is_none() {
            sys::set_registers(self.host_tid, &self.suspended().registers)?;
            self.syscall.set(None);
        }
        sys::set_register(self.host_tid, offset_of!(Registers, orig_rax), NO_SYSCALL)?;
        sys::set_register(self.host_tid, offset_of!(Registers, rip), address)
    }

    /// The number of ptrace stops since the last call. Each has cost the thread some CPU time.
    pub fn take_stop_count(&self) -> u32 {
        self.stop_count.take()
    }

    fn resend_deferred_signals(&self) {
        for signal in self.deferred_signals.take() {
            sys::tkill(self.host_tid, signal);
        }
    }

    /// Runs the thread until it stops.
    pub fn run(&self, until: RunUntil, mut signal: Signal) -> io::Result<Stop> {
        let is_step = until == RunUntil::NextInstruction;
        loop {
            let stop = match self.placement.get() {
                Some(placement) if is_confined() => self.run_confined(placement, until, signal)?,
                _ => self.resume(until, signal).and_then(|()| self.wait())?,
            };
            if stop != Stop::Syscall {
                return Ok(stop);
            }
            let syscall = sys::intercepted_syscall(self.host_tid)?;
            if let Some(placement) = self.placement.get()
                && syscall.number == Sysno::mmap.id() as u64
                && self.awaits_placement()?
            {
                let end = if is_step { until } else { RunUntil::SyscallBoundary };
                match self.finish_mmap(placement, end)? {
                    Stop::SyscallBoundary => signal = Signal::NONE,
                    other => return Ok(other),
                }
            } else if is_step {
                let mut registers = sys::registers(self.host_tid)?;
                // `syscall` copies the flags to r11, including the trap flag of a single step.
                registers.r11 &= !TRAP_FLAG;
                self.suspend_syscall(registers, true);
                return Ok(stop);
            } else {
                self.intercepted.set(Some(syscall));
                return Ok(stop);
            }
        }
    }

    fn resume(&self, until: RunUntil, signal: Signal) -> io::Result<()> {
        self.affinity.follow_tracer(self.host_tid);
        self.stop_count.update(|count| count.saturating_add(1));
        sys::resume(self.host_tid, until, signal)
    }

    /// Executes one instruction. Returns `None` if it did, and otherwise the stop that came first.
    pub fn step(&self, signal: Signal) -> io::Result<Option<Stop>> {
        // The kernel would reset the program's handler if it found the trap's signal blocked.
        let is_trap_blocked = sys::signal_mask(self.host_tid)?.contains(Signal::SIGTRAP);
        if is_trap_blocked {
            let mask = sys::signal_mask(self.host_tid)?;
            sys::set_signal_mask(self.host_tid, mask.without(Signal::SIGTRAP))?;
        }
        let stop = self.run(RunUntil::NextInstruction, signal)?;
        if is_trap_blocked && !matches!(stop, Stop::Exited(_) | Stop::Killed(_)) {
            let mask = sys::signal_mask(self.host_tid)?;
            sys::set_signal_mask(self.host_tid, mask.with(Signal::SIGTRAP))?;
        }
        if stop != Stop::Signal(Signal::SIGTRAP) {
            return Ok(Some(stop));
        }
        // `int3` has the code `SI_KERNEL`, and a signal from a process a code of 0 or less.
        let info = sys::signal_info(self.host_tid)?;
        let is_step = info.is_from_kernel() && info.si_code != libc::SI_KERNEL;
        Ok((!is_step).then_some(stop))
    }

    /// Waits for the thread's next stop.
    ///
    /// If the process is killed from outside, the exit of its leader is reported only after all
    /// other threads have been reaped. A leader is therefore awaited through its group, in which
    /// nothing else runs. Source: ptrace(2), "Death under ptrace".
    fn wait(&self) -> io::Result<Stop> {
        let Some(group) = self.leads_in_group else { return sys::wait(self.host_tid) };
        loop {
            let (thread, stop) = sys::wait_in_group(group)?;
            if thread == self.host_tid {
                return Ok(stop);
            }
        }
    }

    /// Makes the thread execute a syscall on the real kernel. Missing arguments are zero.
    pub fn inject(&self, number: Sysno, args: &[u64]) -> SysResult<i64> {
        match self.placement.get() {
            Some(placement) => self.inject_placed(placement, number, padded(args)),
            None => self.inject_unchanged(number, args),
        }
    }

    fn inject_unchanged(&self, number: Sysno, args: &[u64]) -> SysResult<i64> {
        self.start_injection(number, args)?;
        match self.run_to_boundary()? {
            Stop::SyscallBoundary => self.injection_result(),
            other => Err(unexpected_stop(other).into()),
        }
    }

    /// Like [`Tracee::inject`], for a thread that is not in a syscall. `instruction` is the address of
    /// any `syscall` instruction.
    pub fn inject_between_instructions(
        &self,
        instruction: u64,
        number: Sysno,
        args: &[u64],
    ) -> io::Result<()> {
        let registers = sys::registers(self.host_tid)?;
        self.syscall.set(Some(SuspendedSyscall { registers, instruction, is_at_entry: false }));
        let result = self.inject(number, args);
        self.syscall.set(None);
        self.resend_deferred_signals();
        sys::set_registers(self.host_tid, &registers)?;
        Ok(result.map(drop)?)
    }

    /// Like [`Tracee::inject_between_instructions`], for a thread that may also be in a syscall.
    pub fn inject_at_any_stop(
        &self,
        instruction: u64,
        number: Sysno,
        args: &[u64],
    ) -> io::Result<()> {
        if self.intercepted.get().is_none() && self.syscall.get().is_none() {
            return self.inject_between_instructions(instruction, number, args);
        }
        Ok(self.inject(number, args).map(drop)?)
    }

    /// Injects `clone`, and returns the stopped child, which will return 0 from this thread's own
    /// syscall. `group` is the real process group if the child is a new process.
    pub fn inject_clone(&self, args: SyscallArgs, group: Option<HostPid>) -> SysResult<Tracee> {
        loop {
            self.start_injection(Sysno::clone, &args)?;
            match self.run_to_boundary()? {
                Stop::Event(_) => break,
                Stop::SyscallBoundary => match self.injection_result() {
                    Ok(_) | Err(Errno::ERESTARTNOINTR) => {}
                    Err(errno) => return Err(errno),
                },
                other => return Err(unexpected_stop(other).into()),
            }
        }
        let child = Tracee::new(sys::event_message(self.host_tid)? as HostPid, group);
        child.placement.set(self.placement.get());
        self.run_to_boundary()?;
        self.injection_result()?;
        if sys::wait(child.host_tid)? != Stop::Signal(Signal::SIGSTOP) {
            return Err(Errno::EAGAIN);
        }
        let Registers { rsp, fs_base, .. } = sys::registers(child.host_tid)?;
        child.suspend_syscall(Registers { rsp, fs_base, ..self.suspended().registers }, false);
        Ok(child)
    }

    /// Injects `execve`. On success, the kernel has ended the process's other threads, and the
    /// returned tracee replaces this one. It is stopped before the program's first instruction, and
    /// needs [`Tracee::set_syscall_instruction`] before any injection.
    pub fn inject_execve(
        &self,
        args: &[u64],
        leader: HostPid,
        group: HostPid,
    ) -> SysResult<Tracee> {
        self.start_injection(Sysno::execve, args)?;
        self.resume(RunUntil::SyscallBoundary, Signal::NONE)?;
        // The kernel waits until the other threads are reaped, then renames this one to the leader.
        loop {
            match sys::wait_in_group(group)? {
                (_, Stop::Event(libc::PTRACE_EVENT_EXEC)) => break,
                (thread, _) if thread != self.host_tid => {}
                (_, Stop::Syscall) => self.resume(RunUntil::SyscallBoundary, Signal::NONE)?,
                (_, Stop::SyscallBoundary) => {
                    return Err(self.injection_result().err().unwrap_or(Errno::EINVAL));
                }
                (_, other) => return Err(unexpected_stop(other).into()),
            }
        }
        let tracee = Tracee::new(leader, Some(group));
        tracee.deferred_signals.replace(self.deferred_signals.take());
        tracee.run_to_boundary()?;
        tracee.suspend_syscall(sys::registers(leader)?, false);
        Ok(tracee)
    }

    /// Sets the instruction and the stack with which a new program starts.
    pub fn set_start(&self, rip: u64, rsp: u64) {
        let suspended = self.suspended();
        let registers = Registers { rip, rsp, ..suspended.registers };
        self.syscall.set(Some(SuspendedSyscall { registers, ..suspended }));
    }

    pub fn set_syscall_instruction(&self, instruction: u64) {
        self.syscall.set(Some(SuspendedSyscall { instruction, ..self.suspended() }));
    }

    /// Lets a thread that is not its process's leader really exit.
    pub fn exit_thread(&self) -> io::Result<()> {
        self.start_injection(Sysno::exit, &[])?;
        let _ = self.resume(RunUntil::NextStop, Signal::NONE);
        reap(self.host_tid);
        Ok(())
    }

    /// Brings the thread to the entry of an injected syscall.
    fn start_injection(&self, number: Sysno, args: &[u64]) -> io::Result<()> {
        self.load_registers()?;
        let suspended = self.suspended();
        self.syscall.set(Some(SuspendedSyscall { is_at_entry: false, ..suspended }));
        let mut r = suspended.registers;
        [r.rdi, r.rsi, r.rdx, r.r10, r.r8, r.r9] = padded(args);
        if suspended.is_at_entry {
            r.orig_rax = number.id() as u64;
            return sys::set_registers(self.host_tid, &r);
        }
        r.rax = number.id() as u64;
        r.orig_rax = NO_SYSCALL;
        r.rip = suspended.instruction;
        sys::set_registers(self.host_tid, &r)?;
        self.run_to_boundary().map(drop)
    }

    /// Runs to the next entry or exit of a syscall, or to a ptrace event.
    fn run_to_boundary(&self) -> io::Result<Stop> {
        loop {
            self.resume(RunUntil::SyscallBoundary, Signal::NONE)?;
            match sys::wait(self.host_tid)? {
                Stop::Syscall | Stop::Signal(WATCHDOG_SIGNAL) => {}
                Stop::Signal(signal) => self.deferred_signals.borrow_mut().push(signal),
                other => return Ok(other),
            }
        }
    }

    fn injection_result(&self) -> SysResult<i64> {
        Errno::result(sys::registers(self.host_tid)?.rax as i64)
    }

    /// Forgets one deferred instance of `signal`. Returns whether there was one.
    pub fn take_deferred_signal(&self, signal: Signal) -> bool {
        let mut deferred = self.deferred_signals.borrow_mut();
        let index = deferred.iter().position(|other| *other == signal);
        index.map(|index| deferred.remove(index)).is_some()
    }
}

/// Waits for the exit of a thread that has been killed or is exiting.
pub fn reap(thread: HostPid) {
    while let Ok(stop) = sys::wait(thread) {
        if matches!(stop, Stop::Exited(_) | Stop::Killed(_)) {
            return;
        }
        let _ = sys::resume(thread, RunUntil::NextStop, Signal::NONE);
    }
}

fn padded(args: &[u64]) -> SyscallArgs {
    std::array::from_fn(|index| args.get(index).copied().unwrap_or(0))
}

fn unexpected_stop(stop: Stop) -> io::Error {
    io::Error::other(format!("an injected syscall ended with {stop:?}"))
}
