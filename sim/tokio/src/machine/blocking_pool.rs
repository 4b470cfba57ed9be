//! The blocking pool of a process. As in tokio's, a worker that has finished a job waits for the next.
//! A task for each job would also stay in the engine's table of tasks for the rest of the run.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, Waker};

use host::backend::{BoxFuture, OpFuture};
use host::{Host, Mutex, Thread};

#[derive(Default)]
pub(super) struct BlockingPool {
    thread: OnceLock<Thread>,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    job_count: u64,
    idle_workers: Vec<(Waker, Inbox)>,
    is_closed: bool,
}

struct Job {
    /// The work starts when this completes. `None` if it has.
    handoff: Option<OpFuture>,
    work: BoxFuture,
}

type Inbox = Arc<Mutex<Option<Job>>>;

impl BlockingPool {
    pub fn spawn(&self, host: &Host, mut handoff: OpFuture, work: BoxFuture) {
        let mut state = self.state.lock();
        state.job_count += 1;
        let idle_worker = state.idle_workers.pop();
        // The host may drop the job at once, and its destructor may spawn another.
        drop(state);
        let Some((waker, inbox)) = idle_worker else {
            let worker = run_worker(self.state.clone(), Job { handoff: Some(handoff), work });
            self.thread.get_or_init(|| host.thread("blocking")).spawn("blocking", worker);
            return;
        };
        // The end of the handoff wakes the worker, which saves one poll of it.
        let is_over = Pin::new(&mut handoff).poll(&mut Context::from_waker(&waker)).is_ready();
        *inbox.lock() = Some(Job { handoff: (!is_over).then_some(handoff), work });
        if is_over {
            waker.wake();
        }
    }

    pub fn has_jobs(&self) -> bool {
        self.state.lock().job_count > 0
    }

    /// Ends the workers, each after its job.
    pub fn close(&self) {
        let mut state = self.state.lock();
        state.is_closed = true;
        state.idle_workers.drain(..).for_each(|(waker, _)| waker.wake());
    }
}

async fn run_worker(state: Arc<Mutex<State>>, first: Job) {
    let inbox = Inbox::default();
    let mut next = Some(first);
    while let Some(Job { handoff, work }) = next {
        if let Some(handoff) = handoff {
            _ = handoff.await;
        }
        work.await;
        let mut is_idle = false;
        next = poll_fn(|cx| {
            if let Some(job) = inbox.lock().take() {
                return Poll::Ready(Some(job));
            }
            let mut state = state.lock();
            if !std::mem::replace(&mut is_idle, true) {
                state.job_count -= 1;
                if !state.is_closed {
                    state.idle_workers.push((cx.waker().clone(), inbox.clone()));
                }
            }
            if state.is_closed { Poll::Ready(None) } else { Poll::Pending }
        })
        .await;
    }
}
