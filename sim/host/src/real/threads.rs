//! Named threads and their tasks. Each thread is an OS thread that drives a single-threaded
//! runtime. Sockets and timers belong to the machine's I/O runtime instead. A task never moves to
//! another thread. A panic in a task is caught and recorded, and triggers a stop request.
//!
//! Not modelled: cores, time slices and priorities. Scheduling is left to the operating system.

use std::collections::HashMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, mpsc};
use std::task::Poll;
use std::time::{Duration, Instant};

use tokio_real::runtime::{Builder, Handle};
use tokio_real::sync::{Notify, oneshot, watch};
use tokio_real::task::AbortHandle;

use super::{OpStatus, locked};
use crate::backend::{BoxFuture, Done, TaskId, ThreadId};

/// The placeholder thread id that is returned after the machine has shut down.
const NO_THREAD: ThreadId = ThreadId::MAX;

struct Worker {
    name: &'static str,
    runtime: Handle,
    quit: Arc<Notify>,
    ended: mpsc::Receiver<()>,
    id: std::thread::ThreadId,
}

struct TaskEntry {
    abort: Option<AbortHandle>,
    ended: Option<oneshot::Receiver<()>>,
}

type Tasks = Arc<Mutex<HashMap<TaskId, TaskEntry>>>;

pub(super) struct ExecutorThreads {
    host: String,
    /// `None` once the machine has shut down.
    workers: Mutex<Option<Vec<Worker>>>,
    /// The OS thread ids of all workers, which are kept after shutdown.
    thread_ids: Mutex<Vec<std::thread::ThreadId>>,
    tasks: Tasks,
    next_task: AtomicU64,
    panics: Arc<Mutex<Vec<String>>>,
    stop: watch::Sender<bool>,
}

/// Removes a task from the table when its future is dropped for any reason.
struct TaskGuard {
    tasks: Tasks,
    id: TaskId,
    _ended: oneshot::Sender<()>,
}

impl Drop for TaskGuard {
    fn drop(&mut self) {
        let entry = locked(&self.tasks).remove(&self.id);
        drop(entry);
    }
}

impl ExecutorThreads {
    pub(super) fn new(host: String, stop: watch::Sender<bool>) -> ExecutorThreads {
        ExecutorThreads {
            host,
            workers: Mutex::new(Some(Vec::new())),
            thread_ids: Mutex::default(),
            tasks: Tasks::default(),
            next_task: AtomicU64::new(1),
            panics: Arc::default(),
            stop,
        }
    }

    /// Returns whether the calling thread is one of this machine's workers.
    pub(super) fn is_worker_thread(&self) -> bool {
        locked(&self.thread_ids).contains(&std::thread::current().id())
    }

    pub(super) fn panics(&self) -> Vec<String> {
        locked(&self.panics).clone()
    }

    /// Returns the thread with this name, starting it if necessary.
    ///
    /// # Panics
    /// If the operating system cannot create a thread.
    pub(super) fn get_or_spawn(&self, name: &'static str) -> ThreadId {
        let mut workers = locked(&self.workers);
        let Some(workers) = workers.as_mut() else { return NO_THREAD };
        if let Some(index) = workers.iter().position(|w| w.name == name) {
            return index as ThreadId;
        }
        let runtime =
            Builder::new_current_thread().build().expect("failed to build the thread's runtime");
        let handle = runtime.handle().clone();
        let quit = Arc::new(Notify::new());
        let (ended_tx, ended) = mpsc::channel();
        let quit_signal = quit.clone();
        let thread = std::thread::Builder::new().name(format!("{}/{name}", self.host));
        let thread = thread.spawn(move || {
            runtime.block_on(quit_signal.notified());
            // Drop the tasks here, on the thread that ran them.
            drop(runtime);
            let _ = ended_tx.send(());
        });
        let id = thread.expect("failed to spawn a thread").thread().id();
        locked(&self.thread_ids).push(id);
        workers.push(Worker { name, runtime: handle, quit, ended, id });
        (workers.len() - 1) as ThreadId
    }

    pub(super) fn spawn(
        &self,
        thread: ThreadId,
        task_name: &'static str,
        task: BoxFuture,
    ) -> TaskId {
        let id = self.next_task.fetch_add(1, Ordering::Relaxed);
        let runtime = match locked(&self.workers).as_ref() {
            Some(workers) => workers[thread as usize].runtime.clone(),
            None => return id,
        };
        let (ended_tx, ended) = oneshot::channel();
        let guard = TaskGuard { tasks: self.tasks.clone(), id, _ended: ended_tx };
        // Register the task before starting it, because it may end before `spawn` returns.
        locked(&self.tasks).insert(id, TaskEntry { abort: None, ended: Some(ended) });
        let panics = self.panics.clone();
        let stop = self.stop.clone();
        let running = runtime.spawn(async move {
            let _guard = guard;
            if let Some(message) = catch_panic(task).await {
                tracing::error!(target: "wavetank", task = task_name, "a task panicked: {message}");
                locked(&panics).push(format!("{task_name}: {message}"));
                stop.send_replace(true);
            }
        });
        if let Some(entry) = locked(&self.tasks).get_mut(&id) {
            entry.abort = Some(running.abort_handle());
        }
        id
    }

    pub(super) fn cancel(&self, task: TaskId) {
        let abort = locked(&self.tasks).get(&task).and_then(|entry| entry.abort.clone());
        if let Some(abort) = abort {
            abort.abort();
        }
    }

    pub(super) fn join(&self, task: TaskId) -> OpStatus {
        let ended = locked(&self.tasks).get_mut(&task).and_then(|entry| entry.ended.take());
        let Some(ended) = ended else { return OpStatus::Ready(Ok(Done::Unit)) };
        OpStatus::Running(Box::pin(async move {
            // Nothing is ever sent: the sender is dropped with the task.
            let _ = ended.await;
            Ok(Done::Unit)
        }))
    }

    /// Drops all tasks. Waits at most `timeout` for jobs that are occupying a thread.
    pub(super) fn shutdown(&self, timeout: Option<Duration>) {
        let workers = locked(&self.workers).take().unwrap_or_default();
        for worker in &workers {
            worker.quit.notify_one();
        }
        let Some(timeout) = timeout else { return };
        let deadline = Instant::now() + timeout;
        for worker in workers.iter().filter(|w| w.id != std::thread::current().id()) {
            let remaining = deadline.saturating_duration_since(Instant::now());
            let _ = worker.ended.recv_timeout(remaining);
        }
    }
}

/// Runs a task to completion. Returns the panic message if it panicked.
async fn catch_panic(mut task: BoxFuture) -> Option<String> {
    std::future::poll_fn(|cx| match catch_unwind(AssertUnwindSafe(|| task.as_mut().poll(cx))) {
        Ok(poll) => poll.map(|()| None),
        Err(payload) => {
            let text = payload.downcast_ref::<&str>().map(|s| s.to_string());
            let text = text.or_else(|| payload.downcast_ref::<String>().cloned());
            Poll::Ready(Some(text.unwrap_or_else(|| "panic with a non-string payload".to_string())))
        }
    })
    .await
}
