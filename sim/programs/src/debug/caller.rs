//! Attributes a file operation to a function of the program, in the replay that explains a power
//! loss.
//!
//! The stack of a thread pool's worker, such as the one behind `tokio::fs`, has none of the program's
//! functions. The operation is then attributed to the function that woke or started that worker.

use events::fatal_output::innermost_own_frame;

use super::backtrace;
use crate::context::Context;

/// Programs whose own functions say nothing about the script that they run.
const INTERPRETERS: &[&str] = &["bash", "dash", "java", "node", "nodejs", "perl", "python", "ruby"];
/// A program may wake threads for a long time between two file operations.
const UNWOUND_WAKEUPS_MAX: u64 = 100;

/// The function that has led to the current syscall, or else the name of the program.
pub fn of_syscall(ctx: &Context) -> String {
    let through_pool = || {
        let waker = ctx.thread.woken_by.borrow().clone()?;
        Some(format!("a worker thread, last woken by {waker}"))
    };
    own_function(ctx)
        .or_else(through_pool)
        .unwrap_or_else(|| ctx.process().image().name().to_string())
}

/// The function that is waking or starting a thread. Unwinding is slow, so this is `None` unless an
/// operation that has to be attributed comes soon.
pub fn of_wakeup(ctx: &Context) -> Option<String> {
    if !ctx.machine.vfs.disk.wants_caller_soon() {
        return None;
    }
    let count = &ctx.machine.debugger.unwound_wakeups;
    (count.replace(count.get() + 1) < UNWOUND_WAKEUPS_MAX).then(|| own_function(ctx))?
}

fn own_function(ctx: &Context) -> Option<String> {
    let image = ctx.process().image();
    let executable = image.executable.rsplit('/').next().unwrap_or_default();
    if INTERPRETERS.contains(&executable.trim_end_matches(|c: char| c.is_ascii_digit() || c == '.'))
    {
        return None;
    }
    let frames = backtrace::frames(&ctx.thread);
    let directory = ctx.machine.vfs.real.project.directory.display();
    let frame = innermost_own_frame(&frames)?.to_string();
    Some(frame.replace(&format!(" at {directory}/"), " at "))
}
