//! Gives a thread's mappings the addresses that [`Placement`] chooses.

use std::io;

use syscalls::Sysno;

use super::{SyscallArgs, Tracee};
use crate::abi::{Errno, Signal, SysResult};
use crate::tracer::placement::{Placement, placed_bytes_min};
use crate::tracer::seccomp;
use crate::tracer::sys::{self, Registers, RunUntil, Stop};

impl Tracee {
    /// Applies to this thread of a new program, and to those that it creates.
    pub fn set_placement(&self, placement: Placement) {
        self.placement.set(Some(placement));
    }

    /// At a [`Stop::Syscall`], whether the filter has only stopped an `mmap` for its address.
    pub(super) fn awaits_placement(&self) -> io::Result<bool> {
        Ok(sys::event_message(self.host_tid)? == u64::from(seccomp::PLACE))
    }

    /// Lets the real kernel execute the thread's `mmap`, at an address from `placement`.
    pub(super) fn finish_mmap(&self, placement: Placement, until: RunUntil) -> io::Result<Stop> {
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
            Sysno::mremap if args[2] < placed_bytes_min() => None,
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
