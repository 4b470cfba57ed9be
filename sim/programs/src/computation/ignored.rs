//! Warns of a long computation that took no virtual time.
//!
//! It is measured at the ticks of the watchdog, which a run has anyway, so a thread that does not compute
//! pays nothing for this. The ticks depend on the real machine: nothing here may change the run.

use std::time::Duration;

use host::program::StackFrame;
use host::simulated::computation::LONG_COMPUTATION;
use syscalls::Sysno;

use super::{Mode, service, serving};
use crate::abi::Fd;
use crate::context::Context;
use crate::debug::backtrace;
use crate::fd::FileKind;

/// The longest tick of any kernel. More between two of a thread's ticks was used by other threads.
const TICK_MAX: Duration = Duration::from_millis(10);
/// A generous estimate of what a ptrace stop adds to the thread's CPU time.
const STOP_OVERHEAD: Duration = Duration::from_micros(10);

/// Computation without a syscall, other than those that allocate memory or write its result to a file.
pub(super) struct Burst {
    length: Duration,
    /// The real CPU time of the process at the last tick.
    last_tick: Duration,
    /// The function that was running when the burst became long.
    place: Option<String>,
}

/// Handles a tick of the watchdog, at which the process has used `cpu_time`.
pub fn on_tick(ctx: &Context, cpu_time: Duration) {
    if ctx.machine.computation.mode != Mode::Ignored || !serving::is_serving(ctx) {
        return;
    }
    let mut burst = ctx.thread.computation.burst.borrow_mut();
    let burst =
        burst.get_or_insert(Burst { length: Duration::ZERO, last_tick: cpu_time, place: None });
    let elapsed = cpu_time.saturating_sub(std::mem::replace(&mut burst.last_tick, cpu_time));
    let overhead = STOP_OVERHEAD * ctx.thread.tracee.take_stop_count();
    burst.length += elapsed.min(TICK_MAX).saturating_sub(overhead);
    // Unwinding reads the executable, so a boot does it only for bursts that break its record.
    let is_record = burst.length > ctx.machine.computation.longest_ignored.get();
    if burst.place.is_none() && burst.length >= LONG_COMPUTATION && is_record {
        burst.place = Some(describe_place(&backtrace::frames(&ctx.thread)));
    }
}

/// The innermost frame that has a name. A stripped library names only the functions that it exports.
fn describe_place(frames: &[StackFrame]) -> String {
    let named = frames.iter().find(|frame| !matches!(frame, StackFrame::Address(_)));
    named.or(frames.first()).map_or(String::new(), |frame| format!(" in {frame}"))
}

/// The thread has stopped at a syscall.
pub fn on_syscall(ctx: &Context) {
    if ctx.thread.computation.burst.borrow().is_none() {
        return;
    }
    if is_part_of_computation(ctx) { warn_if_longest(ctx) } else { end_burst(ctx) }
}

fn is_part_of_computation(ctx: &Context) -> bool {
    use Sysno::*;
    let (number, args) = ctx.thread.tracee.syscall();
    match Sysno::new(number as usize) {
        Some(mmap | munmap | mremap | madvise) => true,
        Some(write | writev | pwrite64 | pwritev) => {
            ctx.file(Fd(args[0] as i32)).is_ok_and(|file| matches!(file.kind, FileKind::Regular(_)))
        }
        _ => false,
    }
}

/// The thread has done something other than computing.
pub fn end_burst(ctx: &Context) {
    warn_if_longest(ctx);
    discard(ctx);
}

/// The thread was not computing after all.
pub fn discard(ctx: &Context) {
    ctx.thread.computation.burst.take();
}

fn warn_if_longest(ctx: &Context) {
    let burst = ctx.thread.computation.burst.borrow();
    let Some(Burst { length, place: Some(place), .. }) = &*burst else { return };
    let longest = &ctx.machine.computation.longest_ignored;
    let Some(service) = service(ctx).filter(|_| *length > longest.get()) else { return };
    longest.set(*length);
    let text = format!(
        "the thread `{}` on {} computed for {} ms{place}, which took no virtual time, so nothing \
         waited for it or timed out; `--set computation=charged` charges it",
        ctx.thread.name.borrow(),
        ctx.machine.host.name(),
        length.as_millis()
    );
    service.warn_of_ignored(*length, &text);
}
