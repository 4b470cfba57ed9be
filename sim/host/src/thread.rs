//! Named threads. A task stays on the thread on which it was spawned. While a task occupies its
//! thread in [`Thread::run_job`] or [`Thread::block_on`], no other task on that thread is polled.
//! This models snapshot starvation, for example: a long `run_job` delays the task that responds to
//! heartbeats on the same thread. `run_job` also occupies a core. `block_on` does not, because it
//! models a blocking syscall.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use tokio_real::task::unconstrained;

use crate::backend::{
    Backend, BackendRefOpFuture, Op, Submitted, TaskId, ThreadId, submit_on_poll,
};

/// An amount of CPU work of a named kind. In simulation, the profile's costs
/// (`[cost.snapshot_serialize] base, per_mb`) convert it into time on a thread and a core. A kind
/// without a cost takes no time. The real backend ignores it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Work {
    /// The name under which the profile lists the cost.
    pub kind: &'static str,
    /// The number of bytes processed.
    pub bytes: u64,
}

/// A thread of the host.
#[derive(Clone)]
pub struct Thread {
    pub(crate) backend: Arc<dyn Backend>,
    pub(crate) id: ThreadId,
}

impl Thread {
    /// Spawns a task named `what` on this thread. The task is dropped when the boot ends. A panic
    /// in it ends this boot of the node, but does not affect other hosts.
    pub fn spawn(
        &self,
        what: &'static str,
        task: impl Future<Output = ()> + Send + 'static,
    ) -> Task {
        let id = self.backend.spawn(self.id, what, Box::pin(task));
        Task { backend: self.backend.clone(), id }
    }

    /// Runs `job`, occupying this thread. In simulation it takes the time that the profile gives
    /// for `work`. On a real machine it takes its actual time. Call it from a task on this thread.
    pub async fn run_job<R>(&self, work: Work, job: impl FnOnce() -> R) -> R {
        if let Some(ticket) = self.backend.submit_hold(self.id, work) {
            let _ = Submitted::new(&*self.backend, ticket).await;
        }
        job()
    }

    /// Awaits `work` while blocking this thread, like a blocking syscall. No other task on the
    /// thread is polled until `work` completes. Call it from a task on this thread.
    ///
    /// `work` may wait for files, timers and connections, which are driven elsewhere. It deadlocks
    /// if it depends on another task on the same thread.
    ///
    /// On a real machine, the OS thread is parked inside a single poll, so neither `cancel` nor a
    /// timeout around this call can interrupt it. Put the timeout inside `work`. In simulation,
    /// dropping the future releases the thread immediately.
    pub async fn block_on<T>(&self, work: impl Future<Output = T>) -> T {
        let hold = submit_on_poll(&self.backend, Op::Block { thread: self.id });
        let mut hold = std::pin::pin!(hold);
        // A parked thread cannot yield to other tasks, so disable tokio's cooperative budget.
        let mut work = std::pin::pin!(unconstrained(work));
        let parks = self.backend.parks();
        let mut boot_ended = false;
        std::future::poll_fn(|cx| {
            if boot_ended {
                return Poll::Pending;
            }
            if parks {
                let outcome = park_until_complete(hold.as_mut(), work.as_mut());
                boot_ended = outcome.is_pending();
                return outcome;
            }
            // Poll `hold` first, so that the thread is already reserved when `work` is first
            // polled.
            let _ = hold.as_mut().poll(cx);
            work.as_mut().poll(cx)
        })
        .await
    }

    /// Yields to the other tasks on this thread.
    pub async fn yield_now(&self) {
        struct YieldOnce(bool);
        impl Future for YieldOnce {
            type Output = ();
            fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
                if self.0 {
                    return Poll::Ready(());
                }
                self.0 = true;
                cx.waker().wake_by_ref();
                Poll::Pending
            }
        }
        YieldOnce(false).await;
    }
}

/// A waker that unparks an OS thread.
struct ThreadWaker {
    thread: std::thread::Thread,
    woken: AtomicBool,
}

impl Wake for ThreadWaker {
    fn wake(self: Arc<Self>) {
        self.woken.store(true, Ordering::Release);
        self.thread.unpark();
    }
}

/// Parks this OS thread until `work` completes. Returns `Pending` only if the boot ends first, to
/// free the thread so that it can drop the task.
fn park_until_complete<T>(
    mut hold: Pin<&mut BackendRefOpFuture<'_>>,
    mut work: Pin<&mut impl Future<Output = T>>,
) -> Poll<T> {
    let parked =
        Arc::new(ThreadWaker { thread: std::thread::current(), woken: AtomicBool::new(false) });
    let waker = Waker::from(parked.clone());
    let mut cx = Context::from_waker(&waker);
    loop {
        if hold.as_mut().poll(&mut cx).is_ready() {
            return Poll::Pending;
        }
        if let Poll::Ready(out) = work.as_mut().poll(&mut cx) {
            return Poll::Ready(out);
        }
        while !parked.woken.swap(false, Ordering::Acquire) {
            std::thread::park();
        }
    }
}

/// A handle to a spawned task. Dropping it detaches the task, which keeps running.
pub struct Task {
    backend: Arc<dyn Backend>,
    id: TaskId,
}

impl Task {
    /// Waits until the task has completed, panicked or been cancelled.
    pub async fn join(self) {
        let _ = submit_on_poll(&self.backend, Op::Join { task: self.id }).await;
    }

    /// Cancels the task.
    pub fn cancel(self) {
        self.backend.cancel(self.id);
    }
}

/// A set of tasks that are cancelled when this value is dropped.
pub struct CancelOnDrop(pub Vec<Task>);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        self.0.drain(..).for_each(Task::cancel);
    }
}
