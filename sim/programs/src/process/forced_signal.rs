//! Hides the simulator's traps from the program.
//!
//! A trap raises SIGTRAP or SIGSEGV, which the kernel forces on the thread: if the signal is blocked
//! or ignored, it unblocks it and resets its action. Source: `force_sig_info_to_task` in
//! kernel/signal.c.

use std::io;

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

/// The signals for which the real kernel has a handler. Source: proc_pid_status(5).
fn caught_signals(ctx: &Context) -> io::Result<SigSet> {
    let status = std::fs::read(format!("/proc/{}/status", ctx.thread.tracee.host_tid))?;
    let status = String::from_utf8_lossy(&status);
    let field = status.lines().find_map(|line| line.strip_prefix("SigCgt:"));
    let bits = field.and_then(|hex| u64::from_str_radix(hex.trim(), 16).ok());
    bits.map(SigSet).ok_or_else(|| io::Error::other("a thread's status has no `SigCgt`"))
}
