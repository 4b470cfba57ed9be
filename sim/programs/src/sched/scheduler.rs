//! The run queue. The next thread is chosen at random among the runnable ones, so each seed gives
//! one interleaving. A blocked thread is a future that completes with the way in which it resumes.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use host::Rng;
use host::simulated::causes::{self, Resumption};

use super::tasks::{FutureId, LocalFuture, Tasks};
use crate::abi::Pid;
use crate::process::Thread;
use crate::tracer::Resume;

/// A thread that could continue after a syscall gives up the CPU with a probability of 2^-this.
const SWITCH_PROBABILITY_BITS: u32 = 3;

struct Entry {
    thread: Rc<Thread>,
    blocked_on: Option<LocalFuture<Resume>>,
    waker: Waker,
}

/// The threads of a host.
pub struct Scheduler {
    threads: RefCell<BTreeMap<Pid, Entry>>,
    /// In the order in which they became runnable.
    runnable: RefCell<Vec<(Rc<Thread>, Resume)>>,
    tasks: Rc<Tasks>,
    rng: RefCell<Rng>,
    last_scheduled: Cell<Pid>,
    /// After how many more syscalls that thread continues without a random choice.
    syscalls_before_switch: Cell<u64>,
}

impl Scheduler {
    pub fn new(tasks: Rc<Tasks>, rng: Rng) -> Scheduler {
        Scheduler {
            threads: RefCell::default(),
            runnable: RefCell::default(),
            tasks,
            rng: RefCell::new(rng),
            last_scheduled: Cell::new(0),
            syscalls_before_switch: Cell::new(0),
        }
    }

    /// Adds a thread, which is not runnable yet.
    pub fn add(&self, thread: Rc<Thread>) {
        let waker = self.tasks.wakeups.waker(FutureId::Thread(thread.tid), thread.strand.id());
        self.threads.borrow_mut().insert(thread.tid, Entry { thread, blocked_on: None, waker });
    }

    /// Removes a thread, and cancels the syscall in which it is blocked.
    pub fn remove(&self, tid: Pid) {
        self.runnable.borrow_mut().retain(|(thread, _)| thread.tid != tid);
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
            self.runnable.borrow_mut().push((thread.clone(), resume));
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

    /// Makes a thread look again at what it is blocked on.
    pub fn wake(&self, thread: &Thread) {
        thread.wakeups.notify();
        self.threads.borrow().get(&thread.tid).inspect(|entry| entry.waker.wake_by_ref());
    }

    /// A stopped process completes no syscall. Its threads are woken when it continues.
    fn poll_thread(&self, tid: Pid) {
        let can_run = |entry: &&mut Entry| !entry.thread.process.is_stopped.get();
        let take = |entry: &mut Entry| Some((entry.blocked_on.take()?, entry.thread.clone()));
        let blocked = self.threads.borrow_mut().get_mut(&tid).filter(can_run).and_then(take);
        if let Some((future, thread)) = blocked {
            let resumption =
                if thread.waits_for_lock() { Resumption::WokenFromLock } else { Resumption::Woken };
            causes::run_as(thread.strand.id(), Some(&thread.name), resumption, || {
                self.block(&thread, future)
            });
        }
    }

    /// Makes the next wakeup of a thread or background task also wake `task`.
    pub fn wake_when_needed(&self, task: &Waker) {
        self.tasks.wakeups.wake_when_needed(task);
    }

    /// Whether any thread waits for its turn.
    pub fn has_runnable(&self) -> bool {
        !self.runnable.borrow().is_empty()
    }

    /// How many syscalls the scheduled thread may make before another could be chosen.
    pub fn syscalls_before_switch(&self) -> u64 {
        self.syscalls_before_switch.get()
    }

    /// Records that the scheduled thread has continued after `count` syscalls.
    pub fn count_syscalls(&self, count: u64) {
        self.syscalls_before_switch.update(|left| left.saturating_sub(count));
    }

    /// Takes the next thread from the run queue.
    pub fn next(&self) -> Option<(Rc<Thread>, Resume)> {
        let mut runnable = self.runnable.borrow_mut();
        let mut candidates =
            runnable.iter().enumerate().filter(|(_, (thread, _))| !thread.process.is_stopped.get());
        let last =
            candidates.clone().find(|(_, (thread, _))| thread.tid == self.last_scheduled.get());
        let index = match last {
            Some((index, _)) if self.syscalls_before_switch.get() > 0 => {
                self.count_syscalls(1);
                index
            }
            _ => {
                let count = Some(candidates.clone().count()).filter(|count| *count > 0)?;
                let mut rng = self.rng.borrow_mut();
                self.syscalls_before_switch.set(sample_syscalls_before_switch(&mut rng));
                candidates.nth(rng.below(count as u64) as usize)?.0
            }
        };
        let (thread, resume) = runnable.remove(index);
        self.last_scheduled.set(thread.tid);
        Some((thread, resume))
    }
}

/// Samples the geometric distribution, up to the 21 trials that 64 bits allow.
fn sample_syscalls_before_switch(rng: &mut Rng) -> u64 {
    let bits = rng.bits();
    let mask = (1 << SWITCH_PROBABILITY_BITS) - 1;
    let trials = 0..u64::BITS / SWITCH_PROBABILITY_BITS;
    trials.take_while(|trial| bits >> (trial * SWITCH_PROBABILITY_BITS) & mask != 0).count() as u64
}
