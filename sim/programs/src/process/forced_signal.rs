//! Hides the simulator's traps from the program.
//!
//! A trap raises SIGTRAP or SIGSEGV, which the kernel forces on the thread: if the signal is blocked
//! or ignored, it unblocks it and resets its action. Source: `force_sig_info_to_task` in
//! kernel/signal.c.

use std::fs::File;
use std::io::{self, Read};

use syscalls::Sysno;

use crate::abi::structs::SigAction;
use crate::abi::{Ptr, SigSet, Signal};
use crate::context::Context;
use crate::tracer::sys;

/// Restores the mask and the action that a trap has changed by forcing `signal`.
///
/// If the program has a handler, its loss shows that the signal was blocked. Otherwise nothing
/// does, and `was_probably_blocked` decides from the present mask.
pub fn undo(
    ctx: &Context,
    signal: Signal,
    was_probably_blocked: impl FnOnce(SigSet) -> bool,
) -> io::Result<()> {
    let tracee = &ctx.thread.tracee;
    let action = ctx.process().signals.action(signal);
    let mask = sys::signal_mask(tracee.host_tid)?;
    let (was_blocked, is_reset) = match action.sa_handler as usize {
        libc::SIG_DFL => (was_probably_blocked(mask), false),
        libc::SIG_IGN => (was_probably_blocked(mask), true),
        _ => {
            let is_reset = !caught_signals(ctx)?.contains(signal);
            (is_reset, is_reset)
        }
    };
    if was_blocked {
        sys::set_signal_mask(tracee.host_tid, mask.with(signal))?;
    }
    if is_reset {
        let pages = ctx.process().address_space().pages;
        let act = Ptr::<SigAction>::new(pages.scratch());
        ctx.memory().write(act, action)?;
        let args = [signal.0 as u64, act.address, 0, size_of::<SigSet>() as u64];
        tracee.inject_between_instructions(
            pages.syscall_instruction(),
            Sysno::rt_sigaction,
            &args,
        )?;
    }
    Ok(())
}

/// The signals below 32 for which the real kernel has a handler. Some programs execute `rdtsc` very
/// often, and this file is several times cheaper to read than `status`. Source: proc_pid_stat(5).
fn caught_signals(ctx: &Context) -> io::Result<SigSet> {
    const FIELDS_FROM_NAME_TO_SIGCATCH: usize = 31;
    let tid = ctx.thread.tracee.host_tid;
    let mut stat = [0; 1024];
    let len = File::open(format!("/proc/{tid}/task/{tid}/stat"))?.read(&mut stat)?;
    let after_name = stat[..len].rsplit(|byte| *byte == b')').next().unwrap_or_default();
    let mut fields = str::from_utf8(after_name).unwrap_or_default().split_ascii_whitespace();
    let bits = fields.nth(FIELDS_FROM_NAME_TO_SIGCATCH).and_then(|field| field.parse().ok());
    bits.map(SigSet).ok_or_else(|| io::Error::other("a thread's `stat` has no field `sigcatch`"))
}
