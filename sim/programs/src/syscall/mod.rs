//! The syscalls of the simulated kernel. `table` lists them all. A handler is a function, or an
//! async function if it can block, whose parameters are typed and named as in the man page. Their
//! types also tell `strace` how to print them.

mod aio;
mod argument;
mod attributes;
mod copy;
mod credentials;
mod descriptor;
mod directory;
pub mod fast_path;
mod file;
mod futex;
mod handler;
mod inotify;
mod io;
mod iocb;
mod locks;
mod memory;
mod message;
mod metadata;
mod poll;
mod prctl;
mod process;
mod signal;
mod socket;
mod splice;
mod strace;
mod system;
pub mod table;
mod time;

use std::time::Duration;

pub use events::syscall_name as name;
use host::NoteKind;
use host::simulated::causes::{self, TimerUse};
use strace::Tracer;
use syscalls::Sysno;
use table::Support;

use crate::ProgramEvent;
use crate::abi::{Errno, Fd, SysResult};
use crate::computation::charge;
use crate::context::Context;
use crate::process::SyscallInProgress;
use crate::sched::holds;
use crate::tracer::{Resume, SyscallArgs};
use crate::vfs::guards;

/// The CPU time that a syscall adds to its thread's clock.
const SYSCALL_CPU_TIME: Duration = Duration::from_nanos(100);

/// Starts the syscall at which the thread has stopped.
pub fn dispatch(ctx: &Context) {
    let (number, args) = ctx.thread.tracee.syscall();
    if ctx.machine.vfs.is_crash_test {
        ctx.machine.vfs.mappings.collect_on_disk(&ctx.machine);
    }
    let since_ns = ctx.machine.host.virtual_time_ns().unwrap_or_default();
    ctx.thread.syscall_in_progress.set(Some(SyscallInProgress { number, args, since_ns }));
    let caller = ctx.clone();
    let cost = charge::cost_of_syscall(ctx);
    let syscall = async move {
        if let Some(cost) = cost {
            Box::pin(charge::pay(&caller, cost)).await;
        }
        holds::before_syscall(&caller, number).await;
        if causes::is_traced() {
            causes::use_timers_for(TimerUse::Syscall(name(number)));
        }
        let result = observe(&caller, number, args, execute(&caller, number, args)).await;
        caller.thread.syscall_in_progress.set(None);
        if result == Err(Errno::EMFILE) {
            note_lack_of_real_descriptors(&caller);
        }
        caller.add_cpu_time(SYSCALL_CPU_TIME);
        holds::after_syscall(&caller, number).await;
        match result {
            Ok(value) => Resume::Return(value),
            Err(Errno::ERESTARTSYS) if caller.thread.restarts_syscall() => Resume::Restart,
            Err(errno) => Resume::Return(-i64::from(errno.without_restart().0)),
        }
    };
    ctx.machine.scheduler.block(&ctx.thread, Box::pin(syscall));
}

/// Runs a syscall, prints it if that is enabled, and notes whether it was a poll that found nothing.
async fn observe(
    ctx: &Context,
    number: u64,
    args: SyscallArgs,
    execution: impl Future<Output = SysResult<i64>>,
) -> SysResult<i64> {
    let idle_polls = ctx.thread.idle_polls.get();
    let result = match Tracer::if_enabled(ctx, number, args) {
        // Boxed, so that the future of every syscall does not have to be as large.
        Some(tracer) => Box::pin(tracer.trace(execution)).await,
        None => execution.await,
    };
    if ctx.thread.idle_polls.get() == idle_polls {
        ctx.thread.idle_polls.set(0);
        ctx.thread.timed_work.take();
    }
    result
}

async fn execute(ctx: &Context, number: u64, args: SyscallArgs) -> SysResult<i64> {
    match table::support(number) {
        Some(Support::Handled(handler)) => {
            if guards::has_any(ctx) {
                admit_outputs(ctx, handler, args)?;
            }
            handler.call(ctx, args).await
        }
        Some(Support::Native) => pass_to_real_kernel(ctx),
        Some(Support::Ignored) => Ok(0),
        Some(Support::Refused(errno)) => {
            note_fallback(ctx, number);
            Err(ctx.refuse(name(number), *errno))
        }
        Some(Support::Superseded) => Err(Errno::ENOSYS),
        None => {
            let mut reported = ctx.machine.unsupported_syscalls.borrow_mut();
            if !reported.contains(&number) {
                reported.push(number);
                let program = ctx.process().image().path.clone();
                ctx.machine.host.emit(ProgramEvent::Unanswered { call: number, program });
            }
            Err(ctx.refuse(name(number), Errno::ENOSYS))
        }
    }
}

/// Lets a syscall write its results to guarded pages. Reads, which may be longer, also do that themselves.
fn admit_outputs(ctx: &Context, handler: &handler::Handler, args: SyscallArgs) -> SysResult {
    const RESULT_BYTES_MAX: usize = 512;
    for (_, address) in handler.parameters.iter().zip(args).filter(|(it, _)| it.is_output) {
        guards::admit_output(
            ctx,
            &ctx.memory().buffer(address, RESULT_BYTES_MAX),
            RESULT_BYTES_MAX,
        )?;
    }
    Ok(())
}

/// Tells even a passing run if a refusal makes the program do its I/O with other code than on Linux.
fn note_fallback(ctx: &Context, number: u64) {
    if number != Sysno::io_uring_setup as u64 {
        return;
    }
    let image = ctx.process().image();
    let text = format!("{} was refused io_uring, so the run tested its fallback", image.name());
    ctx.machine.host.note(NoteKind::Unchecked, &text);
}

/// Warns if an `EMFILE` is the simulator's own. No syscall needs more than two descriptors.
fn note_lack_of_real_descriptors(ctx: &Context) {
    let process = ctx.process();
    if process
        .lowest_free_fd(Fd(0))
        .and_then(|Fd(first)| process.lowest_free_fd(Fd(first + 1)))
        .is_ok()
    {
        ctx.machine.quota.note_real_limit("`ulimit -Hn`");
    }
}

/// Lets the real kernel execute the thread's syscall unchanged.
fn pass_to_real_kernel(ctx: &Context) -> SysResult<i64> {
    let (number, args) = ctx.thread.tracee.syscall();
    ctx.thread.tracee.inject(Sysno::new(number as usize).ok_or(Errno::ENOSYS)?, &args)
}
