//! Runs a thread under a container's seccomp profile. The additional stops are handled here, so the
//! caller sees the same ones as without the profile. See [`crate::tracer::confined`].

use std::io;

use syscalls::Sysno;

use super::{NO_SYSCALL, TRAP_FLAG, Tracee, unexpected_stop};
use crate::abi::Signal;
use crate::tracer::sys::{self, RunUntil, Stop};
use crate::tracer::{Placement, seccomp};

impl Tracee {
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
            if stop == Stop::Syscall && self.awaits_placement()? {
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
}
