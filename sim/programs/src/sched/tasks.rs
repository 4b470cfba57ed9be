//! The simulated kernel's background work, such as timers and incoming data, and the list of
//! futures that have been woken.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::pin::Pin;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::task::{Context, Wake, Waker};

use host::Mutex;
use host::simulated::causes::{self, OwnedStrand, Resumption, Strand};

use crate::abi::Pid;

pub type LocalFuture<T> = Pin<Box<dyn Future<Output = T>>>;

/// A future that the scheduler polls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FutureId {
    /// What a thread is blocked on.
    Thread(Pid),
    Task(u64),
}

/// The futures that have been woken. This needs a lock because `Waker` must be thread-safe.
#[derive(Default)]
pub struct Wakeups(Mutex<WakeupList>);

#[derive(Default)]
struct WakeupList {
    woken: Vec<FutureId>,
    /// The host's task, while it waits for a wakeup.
    idle_task: Option<Waker>,
}

impl Wakeups {
    pub fn waker(self: &Arc<Self>, id: FutureId, strand: Strand) -> Waker {
        Arc::new(FutureWaker { id, strand, wakeups: self.clone() }).into()
    }

    pub fn take(&self) -> Vec<FutureId> {
        std::mem::take(&mut self.0.lock().woken)
    }

    /// Makes the next wakeup also wake the host's task.
    pub fn wake_when_needed(&self, task: &Waker) {
        self.0.lock().idle_task = Some(task.clone());
    }
}

struct FutureWaker {
    id: FutureId,
    strand: Strand,
    wakeups: Arc<Wakeups>,
}

impl Wake for FutureWaker {
    fn wake(self: Arc<Self>) {
        causes::wake(self.strand);
        let mut list = self.wakeups.0.lock();
        list.woken.push(self.id);
        let idle_task = list.idle_task.take();
        drop(list);
        if let Some(task) = idle_task {
            task.wake();
        }
    }
}

struct Task {
    /// `None` while it is being polled.
    future: Option<LocalFuture<()>>,
    waker: Waker,
    strand: OwnedStrand,
}

/// The background tasks of one boot.
#[derive(Default)]
pub struct Tasks {
    tasks: RefCell<BTreeMap<u64, Task>>,
    next_id: Cell<u64>,
    pub(super) wakeups: Arc<Wakeups>,
}

impl Tasks {
    /// Starts a task, which runs until it completes or the guard is dropped.
    #[must_use]
    pub fn spawn(self: &Rc<Self>, future: impl Future<Output = ()> + 'static) -> TaskGuard {
        TaskGuard { id: self.insert(Box::pin(future)), tasks: Rc::downgrade(self) }
    }

    /// Starts a task, which runs until it completes or the boot ends.
    pub fn spawn_detached(&self, future: impl Future<Output = ()> + 'static) {
        self.insert(Box::pin(future));
    }

    fn insert(&self, future: LocalFuture<()>) -> u64 {
        let id = self.next_id.replace(self.next_id.get() + 1);
        let strand = causes::new_strand();
        let waker = self.wakeups.waker(FutureId::Task(id), strand.id());
        waker.wake_by_ref();
        self.tasks.borrow_mut().insert(id, Task { future: Some(future), waker, strand });
        id
    }

    pub(super) fn poll(&self, id: u64) {
        let take =
            |task: &mut Task| Some((task.future.take()?, task.waker.clone(), task.strand.id()));
        let taken = self.tasks.borrow_mut().get_mut(&id).and_then(take);
        let Some((mut future, waker, strand)) = taken else { return };
        let poll = || future.as_mut().poll(&mut Context::from_waker(&waker));
        if causes::run_as(strand, None, Resumption::Woken, poll).is_ready() {
            return self.cancel(id);
        }
        if let Some(task) = self.tasks.borrow_mut().get_mut(&id) {
            task.future = Some(future);
        }
    }

    fn cancel(&self, id: u64) {
        // Dropping a future may cancel other tasks, so the map must not be borrowed then.
        let task = self.tasks.borrow_mut().remove(&id);
        drop(task);
    }

    pub fn cancel_all(&self) {
        drop(self.tasks.take());
    }
}

/// Cancels a task when dropped.
pub struct TaskGuard {
    id: u64,
    tasks: Weak<Tasks>,
}

impl Drop for TaskGuard {
    fn drop(&mut self) {
        self.tasks.upgrade().inspect(|tasks| tasks.cancel(self.id));
    }
}
