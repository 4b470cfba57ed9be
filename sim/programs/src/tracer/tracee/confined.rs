//! Runs a thread under a container's seccomp profile. The additional stops are handled here, so the
//! caller sees the same ones as without the profile. See [`crate::tracer::confined`].

use std::io;

use syscalls::Sysno;

use super::{NO_SYSCALL, SuspendedSyscall, SyscallArgs, TRAP_FLAG, Tracee, unexpected_stop};
use crate::abi::{Errno, Signal, SysResult};
use crate::tracer::confined::Placement;
use crate::tracer::seccomp;
use crate::tracer::sys::{self, Registers, RunUntil, Stop};

impl Tracee {
    /// Sets where a new program starts after it has been moved, and how its mappings are placed.
    pub(in crate::tracer) fn on_relocated(&self, rip: u64, rsp: u64, placement: Placement) {
        let suspended = self.suspended();
        let registers = Registers { rip, rsp, ..suspended.registers };
        self.syscall.set(Some(SuspendedSyscall { registers, ..suspended }));
        self.placement.set(Some(placement));
    }

    pub(super) fn run_confined(
        &self,
        placement: Placement,
        until: RunUntil,
        mut signal: Signal,
    ) -> io::Result<Stop> {
        let is_step = until == RunUntil::NextInstruction;
        let until = if is_step { until } else { RunUntil::SyscallBoundary };
        let mut entered = None;
        loop {
            self.resume(until, std::mem::replace(&mut signal, Signal::NONE))?;
            let mut stop = self.wait()?;
            if stop == Stop::Syscall
                && sys::event_message(self.host_tid)? == u64::from(seccomp::PLACE)
            {
                stop = self.finish_mmap(placement, until)?;
            }
            // The syscall that has returned without stopping at our filter.
            let returned = match stop {
                Stop::SyscallBoundary => {
                    std::mem::replace(&mut entered, sys::entered_syscall(self.host_tid)?)
                }
                Stop::Signal(Signal::SIGTRAP) if is_step => {
                    Some(sys::registers(self.host_tid)?.orig_rax).filter(|it| *it != NO_SYSCALL)
                }
                _ => None,
            };
            if returned.is_some_and(|number| !seccomp::may_be_native(number)) {
                return self.intercept_denied_syscall();
            }
            if stop != Stop::SyscallBoundary {
                return Ok(stop);
            }
        }
    }

    /// Lets the real kernel execute the thread's `mmap`, at an address from `placement`.
    fn finish_mmap(&self, placement: Placement, until: RunUntil) -> io::Result<Stop> {
        let thread = self.host_tid;
        let r = sys::registers(thread)?;
        let args = [r.rdi, r.rsi, r.rdx, r.r10, r.r8, r.r9];
        let [rdi, _, _, r10, ..] = placement.mmap(thread, args).unwrap_or(args);
        sys::set_registers(thread, &Registers { rdi, r10, ..r })?;
        self.resume(until, Signal::NONE)?;
        let stop = self.wait()?;
        if !matches!(stop, Stop::Exited(_) | Stop::Killed(_)) {
            // A syscall preserves its argument registers.
            let after = sys::registers(thread)?;
            sys::set_registers(thread, &Registers { rdi: r.rdi, r10: r.r10, ..after })?;
        }
        Ok(stop)
    }

    /// Brings a thread whose syscall the profile has denied into the state in which our filter would
    /// have stopped it, so that the simulated kernel answers.
    fn intercept_denied_syscall(&self) -> io::Result<Stop> {
        let mut registers = sys::registers(self.host_tid)?;
        registers.r11 &= !TRAP_FLAG;
        self.suspend_syscall(registers, false);
        // Any intercepted syscall will do.
        self.start_injection(Sysno::getppid, &[])?;
        self.syscall.set(None);
        self.resume(RunUntil::NextStop, Signal::NONE)?;
        match self.wait()? {
            Stop::Syscall => sys::set_registers(self.host_tid, &registers)?,
            other => return Err(unexpected_stop(other)),
        }
        Ok(Stop::Syscall)
    }

    /// Injects a syscall, with an address from `placement` if the real kernel would choose one.
    pub(super) fn inject_placed(
        &self,
        placement: Placement,
        number: Sysno,
        args: SyscallArgs,
    ) -> SysResult<i64> {
        let flags = args[3] as i32;
        let placed = match number {
            Sysno::mmap => placement.mmap(self.host_tid, args),
            Sysno::mremap if flags == libc::MREMAP_MAYMOVE => {
                // A mapping moves only if it cannot grow in place.
                match self.inject_unchanged(number, &args[..3]) {
                    Err(Errno::ENOMEM) => placement.mremap(self.host_tid, args),
                    result => return result,
                }
            }
            Sysno::mremap if flags == libc::MREMAP_MAYMOVE | libc::MREMAP_DONTUNMAP => {
                placement.mremap(self.host_tid, args)
            }
            _ => None,
        };
        self.inject_unchanged(number, &placed.unwrap_or(args))
    }
}
