//! tokio's tasks. Only the functions that need another thread are replaced.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use tokio::runtime::Handle;
pub use tokio::task::*;

use crate::machine::Machine;

/// Runs `work` a little later, outside the runtime. It runs in one piece, so it may sleep but cannot
/// wait for another task.
#[track_caller]
pub fn spawn_blocking<F, R>(work: F) -> JoinHandle<R>
where
    F: FnOnce() -> R + Send + 'static,
    R: Send + 'static,
{
    let Some(machine) = Machine::entered() else { return tokio::task::spawn_blocking(work) };
    let runtime = Handle::current();
    let result = machine.clone().spawn_blocking(async move {
        let result = machine.enter(|| {
            let _context = runtime.enter();
            catch_unwind(AssertUnwindSafe(work))
        });
        let sleep = std::mem::take(&mut *machine.unserved_sleep.lock());
        _ = machine.delay(sleep).await;
        result
    });
    spawn(async move {
        let result = result.await.expect("the job ends only with its process");
        result.unwrap_or_else(|panic| resume_unwind(panic))
    })
}

/// Calls `work`, which cannot wait for another task.
#[track_caller]
pub fn block_in_place<F: FnOnce() -> R, R>(work: F) -> R {
    if Machine::entered().is_some() { work() } else { tokio::task::block_in_place(work) }
}
