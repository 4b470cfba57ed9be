//! The run queue. The next thread is chosen at random among the runnable ones, so each seed gives
//! one interleaving. A blocked thread is a future that completes with the way in which it resumes.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use host::Rng;

use super::tasks::{FutureId, LocalFuture, Tasks};
use crate::abi::Pid;
use crate::process::Thread;
use crate::tracer::Resume;

/// A thread that could continue after a syscall gives up the CPU one time in this many.
const SWITCH_ONE_IN: u64 = 8;

struct Entry {
    thread: Rc<Thread>,
    blocked_on: Option<LocalFuture<Resume>>,
    waker: Waker,
}

/// The threads of a host.
pub struct Scheduler {
    threads: RefCell<BTreeMap<Pid, Entry>>,
    runnable: RefCell<BTreeMap<Pid, Resume>>,
    tasks: Rc<Tasks>,
    rng: RefCell<Rng>,
    last_scheduled: Cell<Pid>,
}

impl Scheduler {
    pub fn new(tasks: Rc<Tasks>, rng: Rng) -> Scheduler {
        Scheduler {
            threads: RefCell::default(),
            runnable: RefCell::default(),
            tasks,
            rng: RefCell::new(rng),
            last_scheduled: Cell::new(0),
        }
    }

    /// Adds a thread, which is not runnable yet.
    pub fn add(&self, thread: Rc<Thread>) {
        let waker = self.tasks.wakeups.waker(FutureId::Thread(thread.tid));
        self.threads.borrow_mut().insert(thread.tid, Entry { thread, blocked_on: None, waker });
    }

    /// Removes a thread, and cancels the syscall in which it is blocked.
    pub fn remove(&self, tid: Pid) {
        self.runnable.borrow_mut().remove(&tid);
        let entry = self.threads.borrow_mut().remove(&tid);
        drop(entry);
    }

    pub fn thread(&self, tid: Pid) -> Option<Rc<Thread>> {
        self.threads.borrow().get(&tid).map(|entry| entry.thread.clone())
    }

    pub fn thread_count(&self) -> usize {
        self.threads.borrow().len()
    }

    /// Whether `thread` has neither exited nor been replaced by `execve`.
    fn contains(&self, thread: &Rc<Thread>) -> bool {
        self.threads
            .borrow()
            .get(&thread.tid)
            .is_some_and(|entry| Rc::ptr_eq(&entry.thread, thread))
    }

    pub fn make_runnable(&self, thread: &Rc<Thread>, resume: Resume) {
        if self.contains(thread) {
            self.runnable.borrow_mut().insert(thread.tid, resume);
        }
    }

    /// Blocks `thread` until `future` completes, which it may do immediately.
    pub fn block(&self, thread: &Rc<Thread>, mut future: LocalFuture<Resume>) {
        let waker = self.threads.borrow().get(&thread.tid).map(|entry| entry.waker.clone());
        let Some(waker) = waker else { return };
        match future.as_mut().poll(&mut Context::from_waker(&waker)) {
            Poll::Ready(resume) => self.make_runnable(thread, resume),
            Poll::Pending => {
                if let Some(entry) = self.threads.borrow_mut().get_mut(&thread.tid) {
                    entry.blocked_on = Some(future);
                }
            }
        }
    }

    /// Polls the blocked threads and background tasks that have been woken.
    pub fn poll_woken(&self) {
        loop {
            let woken = self.tasks.wakeups.take();
            if woken.is_empty() {
                return;
            }
            for id in woken {
                match id {
                    FutureId::Thread(tid) => self.poll_thread(tid),
                    FutureId::Task(id) => self.tasks.poll(id),
                }
            }
        }
    }

    fn poll_thread(&self, tid: Pid) {
        let take = |entry: &mut Entry| Some((entry.blocked_on.take()?, entry.thread.clone()));
        let blocked = self.threads.borrow_mut().get_mut(&tid).and_then(take);
        if let Some((future, thread)) = blocked {
            self.block(&thread, future);
        }
    }

    /// Makes the next wakeup of a thread or background task also wake `task`.
    pub fn wake_when_needed(&self, task: &Waker) {
        self.tasks.wakeups.wake_when_needed(task);
    }

    /// Takes the next thread from the run queue.
    pub fn next(&self) -> Option<(Rc<Thread>, Resume)> {
        let threads = self.threads.borrow();
        let mut runnable = self.runnable.borrow_mut();
        let is_eligible = |tid: &Pid| !threads[tid].thread.process.is_stopped.get();
        let candidates: Vec<Pid> = runnable.keys().copied().filter(is_eligible).collect();
        let last = self.last_scheduled.get();
        let mut rng = self.rng.borrow_mut();
        let tid = match candidates[..] {
            [] => return None,
            [only] => only,
            _ if candidates.contains(&last) && rng.below(SWITCH_ONE_IN) > 0 => last,
            _ => candidates[rng.below(candidates.len() as u64) as usize],
        };
        self.last_scheduled.set(tid);
        Some((threads[&tid].thread.clone(), runnable.remove(&tid)?))
    }
}
