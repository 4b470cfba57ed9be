//! Runs a client's future or a `main` function in a re-executed test. Under `#[tokio::test]` the
//! test's thread is already inside a runtime, where tokio refuses to block on another.

use std::future::Future;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::Duration;

use tokio_real::runtime::{Builder, Handle};

/// The usual stack size of a process's main thread.
const MAIN_STACK_BYTES: usize = 8 << 20;
/// How often a future is polled without a wake-up. `yield_now` leaves its wake-up to the test's
/// runtime, which never runs again.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

struct Unparker(Thread);

impl Wake for Unparker {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

/// Runs the future that `start` returns to completion, on a new tokio runtime.
pub(crate) fn block_on<F: Future>(start: impl FnOnce() -> F) -> F::Output {
    let runtime = Builder::new_current_thread().enable_all().build();
    let runtime = runtime.expect("failed to build a tokio runtime on the simulated host");
    if Handle::try_current().is_err() {
        return runtime.block_on(async { start().await });
    }
    // The future is not `Send`, so it stays here while another thread drives the runtime.
    let handle = runtime.handle().clone();
    thread::spawn(move || runtime.block_on(std::future::pending::<()>()));
    let _entered = handle.enter();
    // The test's runtime would never renew the budget for cooperative scheduling either.
    let mut future = std::pin::pin!(tokio_real::task::unconstrained(start()));
    let waker = Waker::from(Arc::new(Unparker(thread::current())));
    loop {
        if let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
            return output;
        }
        thread::park_timeout(POLL_INTERVAL);
    }
}

/// Calls `main` outside any runtime, so that it can start its own.
pub(crate) fn call_main(main: Box<dyn Fn() + Send>) {
    if Handle::try_current().is_err() {
        return main();
    }
    let thread = thread::Builder::new().stack_size(MAIN_STACK_BYTES).spawn(main);
    if let Err(panic) = thread.expect("failed to start a thread on the simulated host").join() {
        std::panic::resume_unwind(panic);
    }
}
