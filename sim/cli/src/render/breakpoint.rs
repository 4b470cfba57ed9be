//! The messages of `run --break-on`: the event at each stop, or the reason why there was none.

use std::sync::{Arc, Mutex};

use report::terminal::print_stderr;
use report::text::format_virtual_time;
use runner::error::Error;
use runner::parallel::lock_ignoring_poison;
use seed::observe::Observer;

use crate::breakpoint::{BreakpointHit, BreakpointObserver, EventBreakpoint};

type SharedObserver = Arc<Mutex<dyn Observer>>;

/// Calls `run` with `observer`, wrapped so that it stops the debugger at `breakpoint` if there is
/// one.
pub(crate) fn run_with_breakpoint<T>(
    breakpoint: Option<&EventBreakpoint>,
    observer: Option<SharedObserver>,
    run: impl FnOnce(Option<SharedObserver>) -> Result<T, Error>,
) -> Result<T, Error> {
    let Some(breakpoint) = breakpoint else { return run(observer) };
    let observer = BreakpointObserver::new(breakpoint.clone(), print_hit, observer)?;
    let observer = Arc::new(Mutex::new(observer));
    let result = run(Some(observer.clone()))?;
    if let Some(why) = lock_ignoring_poison(&observer).why_never_hit() {
        print_stderr(&format!("warning: --break-on never stopped: {why}\n"));
    }
    Ok(result)
}

fn print_hit(BreakpointHit { at_ns, host, text }: &BreakpointHit<'_>) {
    print_stderr(&format!("stopped at {} s: {host} {text}\n", format_virtual_time(*at_ns)));
}
