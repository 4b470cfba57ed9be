//! tokio's tasks. Only the functions that need another thread are replaced.

use std::panic::{AssertUnwindSafe, Location, catch_unwind, resume_unwind};
use std::sync::Arc;

use harness::mode::USE_PROCESSES;
use tokio::runtime::Handle;
pub use tokio::task::*;

use crate::machine::Machine;

/// Runs `work` a little later, outside the runtime. It runs in one piece, so it cannot sleep or
/// wait for another task.
#[track_caller]
pub fn spawn_blocking<F, R>(work: F) -> JoinHandle<R>
where
    F: FnOnce() -> R + Send + 'static,
    R: Send + 'static,
{
    let Some(machine) = Machine::entered() else { return tokio::task::spawn_blocking(work) };
    let mut job = Job { machine: machine.clone(), runtime: Handle::current(), work: Some(work) };
    let result = machine.spawn_blocking(async move {
        let machine = job.machine.clone();
        job.consume(|work| machine.check_panics(|| catch_unwind(AssertUnwindSafe(work))))
            .expect("the job runs once")
    });
    spawn(async move {
        let result = result.await.expect("the job ends only with its process");
        result.unwrap_or_else(|panic| resume_unwind(panic))
    })
}

/// A closure that is called, or dropped in a crash, in the context of its process.
struct Job<F> {
    machine: Arc<Machine>,
    runtime: Handle,
    work: Option<F>,
}

impl<F> Job<F> {
    fn consume<T>(&mut self, consume: impl FnOnce(F) -> T) -> Option<T> {
        let work = self.work.take()?;
        let _context = self.runtime.enter();
        Some(self.machine.enter(|| consume(work)))
    }
}

impl<F> Drop for Job<F> {
    fn drop(&mut self) {
        self.consume(drop);
    }
}

/// Calls `work`, which cannot wait for another task.
#[track_caller]
pub fn block_in_place<F: FnOnce() -> R, R>(work: F) -> R {
    if Machine::entered().is_none() {
        return tokio::task::block_in_place(work);
    }
    let caller = Location::caller();
    catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|panic| {
        // `work` is still inside the runtime, so tokio rejects calls that are valid in production.
        let text = panic.downcast_ref::<String>().map(String::as_str);
        let text = text.or_else(|| panic.downcast_ref::<&str>().copied());
        if text.is_some_and(|text| text.contains("from within a runtime")) {
            seed::escape::report_escape(format!(
                "waiting for async code in `block_in_place` ({caller}) is not supported in one \
                 process; use `.await`, or {USE_PROCESSES}"
            ));
        }
        resume_unwind(panic)
    })
}
