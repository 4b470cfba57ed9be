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

use super::{OpStatus, lock_ignoring_poison};
use crate::backend::{BoxFuture, OpOutput, TaskId, ThreadId};

/// The placeholder thread id that is returned after the machine has shut down.
const PLACEHOLDER_THREAD_ID: ThreadId = ThreadId::MAX;

struct WorkerThread {
    name: &'static str,
    runtime: Handle,
    quit_signal: Arc<Notify>,
    ended_rx: mpsc::Receiver<()>,
    os_thread_id: std::thread::ThreadId,
}

struct TaskEntry {
    abort_handle: Option<AbortHandle>,
    ended_rx: Option<oneshot::Receiver<()>>,
}

type TaskTable = Arc<Mutex<HashMap<TaskId, TaskEntry>>>;

pub(super) struct ExecutorThreads {
    host_name: String,
    /// `None` once the machine has shut down.
    workers: Mutex<Option<Vec<WorkerThread>>>,
    /// The OS thread ids of all workers, which are kept after shutdown.
    os_thread_ids: Mutex<Vec<std::thread::ThreadId>>,
    tasks: TaskTable,
    next_task_id: AtomicU64,
    panic_messages: Arc<Mutex<Vec<String>>>,
    stop_requested_tx: watch::Sender<bool>,
}

/// Removes a task from the table when its future is dropped for any reason.
struct TaskGuard {
    tasks: TaskTable,
    id: TaskId,
    _ended_tx: oneshot::Sender<()>,
}

impl Drop for TaskGuard {
    fn drop(&mut self) {
        let entry = lock_ignoring_poison(&self.tasks).remove(&self.id);
        drop(entry);
    }
}

impl ExecutorThreads {
    pub(super) fn new(
        host_name: String,
        stop_requested_tx: watch::Sender<bool>,
    ) -> ExecutorThreads {
        ExecutorThreads {
            host_name,
            workers: Mutex::new(Some(Vec::new())),
            os_thread_ids: Mutex::default(),
            tasks: TaskTable::default(),
            next_task_id: AtomicU64::new(1),
            panic_messages: Arc::default(),
            stop_requested_tx,
        }
    }

    /// Returns whether the calling thread is one of this machine's workers.
    pub(super) fn is_worker_thread(&self) -> bool {
        lock_ignoring_poison(&self.os_thread_ids).contains(&std::thread::current().id())
    }

    pub(super) fn panic_messages(&self) -> Vec<String> {
        lock_ignoring_poison(&self.panic_messages).clone()
    }

    /// Returns the thread with this name, starting it if necessary.
    ///
    /// # Panics
    /// If the operating system cannot create a thread.
    pub(super) fn get_or_spawn_thread(&self, name: &'static str) -> ThreadId {
        let mut workers = lock_ignoring_poison(&self.workers);
        let Some(workers) = workers.as_mut() else { return PLACEHOLDER_THREAD_ID };
        if let Some(index) = workers.iter().position(|w| w.name == name) {
            return index as ThreadId;
        }
        let runtime =
            Builder::new_current_thread().build().expect("failed to build the thread's runtime");
        let handle = runtime.handle().clone();
        let quit = Arc::new(Notify::new());
        let (ended_tx, ended_rx) = mpsc::channel();
        let quit_signal = quit.clone();
        let thread = std::thread::Builder::new().name(format!("{}/{name}", self.host_name));
        let thread = thread.spawn(move || {
            runtime.block_on(quit_signal.notified());
            // Drop the tasks here, on the thread that ran them.
            drop(runtime);
            let _ = ended_tx.send(());
        });
        let os_thread_id = thread.expect("failed to spawn a thread").thread().id();
        lock_ignoring_poison(&self.os_thread_ids).push(os_thread_id);
        workers.push(WorkerThread {
            name,
            runtime: handle,
            quit_signal: quit,
            ended_rx,
            os_thread_id,
        });
        (workers.len() - 1) as ThreadId
    }

    pub(super) fn spawn_task(
        &self,
        thread: ThreadId,
        task_name: &'static str,
        task: BoxFuture,
    ) -> TaskId {
        let id = self.next_task_id.fetch_add(1, Ordering::Relaxed);
        let runtime = match lock_ignoring_poison(&self.workers).as_ref() {
            Some(workers) => workers[thread as usize].runtime.clone(),
            None => return id,
        };
        let (ended_tx, ended) = oneshot::channel();
        let guard = TaskGuard { tasks: self.tasks.clone(), id, _ended_tx: ended_tx };
        // Register the task before starting it, because it may end before `spawn` returns.
        lock_ignoring_poison(&self.tasks)
            .insert(id, TaskEntry { abort_handle: None, ended_rx: Some(ended) });
        let panics = self.panic_messages.clone();
        let stop = self.stop_requested_tx.clone();
        let running = runtime.spawn(async move {
            let _guard = guard;
            if let Some(message) = catch_panic(task).await {
                tracing::error!(target: "wavetank", task = task_name, "a task panicked: {message}");
                lock_ignoring_poison(&panics).push(format!("{task_name}: {message}"));
                stop.send_replace(true);
            }
        });
        if let Some(entry) = lock_ignoring_poison(&self.tasks).get_mut(&id) {
            entry.abort_handle = Some(running.abort_handle());
        }
        id
    }

    pub(super) fn cancel_task(&self, task: TaskId) {
        let abort = lock_ignoring_poison(&self.tasks)
            .get(&task)
            .and_then(|entry| entry.abort_handle.clone());
        if let Some(abort) = abort {
            abort.abort();
        }
    }

    pub(super) fn join_task(&self, task: TaskId) -> OpStatus {
        let ended = lock_ignoring_poison(&self.tasks)
            .get_mut(&task)
            .and_then(|entry| entry.ended_rx.take());
        let Some(ended) = ended else { return OpStatus::Ready(Ok(OpOutput::Unit)) };
        OpStatus::Running(Box::pin(async move {
            // Nothing is ever sent: the sender is dropped with the task.
            let _ = ended.await;
            Ok(OpOutput::Unit)
        }))
    }

    /// Drops all tasks. Waits at most `timeout` for jobs that are occupying a thread.
    pub(super) fn shutdown(&self, timeout: Option<Duration>) {
        let workers = lock_ignoring_poison(&self.workers).take().unwrap_or_default();
        for worker in &workers {
            worker.quit_signal.notify_one();
        }
        let Some(timeout) = timeout else { return };
        let deadline = Instant::now() + timeout;
        for worker in workers.iter().filter(|w| w.os_thread_id != std::thread::current().id()) {
            let remaining = deadline.saturating_duration_since(Instant::now());
            let _ = worker.ended_rx.recv_timeout(remaining);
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
