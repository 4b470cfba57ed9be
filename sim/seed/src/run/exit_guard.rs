//! Turns `std::process::exit` in node code into a failure. With code 0 it would otherwise pass the
//! run, and under `cargo test` every other test of the binary too.
//!
//! libc's `exit` runs the thread-local destructors of the calling thread, and nothing else runs them
//! in the middle of node code. The exit code cannot be changed from there, so the process aborts.

use std::cell::OnceCell;
use std::io::Write;

use crate::panics::is_node_code_running;
use crate::shared::world_if_available;
use crate::unsupported::USE_PROCESSES;

struct ExitGuard {
    seed: u64,
}

thread_local! {
    static EXIT_GUARD: OnceCell<ExitGuard> = const { OnceCell::new() };
}

/// Guards this thread. Call it after madsim has polled a task: destructors run in reverse order,
/// and the guard's needs madsim's thread-locals.
pub(super) fn install(seed: u64) {
    EXIT_GUARD.with(|guard| _ = guard.get_or_init(|| ExitGuard { seed }));
}

impl Drop for ExitGuard {
    fn drop(&mut self) {
        if !is_node_code_running() {
            return;
        }
        let host = running_host_name().unwrap_or_else(|| "a node or client".to_string());
        // The test harness would capture `eprintln!`, and never print it.
        _ = writeln!(
            std::io::stderr(),
            "error: seed {}: {host} called `std::process::exit`, which ends the whole simulation; \
             return an error instead. In a `Sim`, you can also {USE_PROCESSES}",
            self.seed
        );
        std::process::abort();
    }
}

fn running_host_name() -> Option<String> {
    let world = world_if_available()?;
    let host = match world.env.scheduler.current_task() {
        Some(task) => world.env.scheduler.task(task).host(),
        None => {
            world.madsim_usage.host_nodes.iter().position(|id| *id == madsim::plugin::node())?
        }
    };
    Some(world.env.hosts[host].name().to_string())
}
