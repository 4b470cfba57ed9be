//! Wakes the host task that drives a process's runtime, and holds the ready list of that runtime's epoll.

use std::collections::VecDeque;
use std::os::fd::RawFd;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::task::Waker;

use host::Mutex;
use seed::panics::is_woken_by_madsim;
use seed::std_clocks::StdClocks;

pub(crate) struct Poller {
    clocks: StdClocks,
    host_task: Mutex<Waker>,
    is_in_turn: AtomicBool,
    is_lending_descriptors: AtomicBool,
    /// The descriptors that may have new events.
    ready: Mutex<VecDeque<RawFd>>,
    /// Whether there are any. Most turns need to know only that.
    has_events: AtomicBool,
}

impl Poller {
    pub fn new(clocks: StdClocks) -> Poller {
        Poller {
            clocks,
            host_task: Mutex::new(Waker::noop().clone()),
            is_in_turn: false.into(),
            is_lending_descriptors: false.into(),
            ready: Mutex::default(),
            has_events: false.into(),
        }
    }

    pub fn set_host_task(&self, waker: Waker) {
        *self.host_task.lock() = waker;
    }

    pub fn wake_runtime(&self) {
        if self.is_in_turn.load(Relaxed) {
            return;
        }
        // A task has been waiting for a timer, a task or a socket of madsim.
        if is_woken_by_madsim() {
            self.clocks.follow_madsim();
        }
        self.host_task.lock().wake_by_ref();
    }

    /// The caller finds out afterwards what has been woken meanwhile.
    pub fn during_turn<T>(&self, turn: impl FnOnce() -> T) -> T {
        self.is_in_turn.store(true, Relaxed);
        let result = turn();
        self.is_in_turn.store(false, Relaxed);
        result
    }

    /// While `build` runs, the descriptors that a runtime opens for itself are simulated.
    pub fn lend_descriptors<T>(&self, build: impl FnOnce() -> T) -> T {
        self.is_lending_descriptors.store(true, Relaxed);
        let runtime = build();
        self.is_lending_descriptors.store(false, Relaxed);
        runtime
    }

    pub fn is_lending_descriptors(&self) -> bool {
        self.is_lending_descriptors.load(Relaxed)
    }

    pub fn push_ready(&self, fd: RawFd) {
        self.ready.lock().push_back(fd);
        self.has_events.store(true, Relaxed);
        self.wake_runtime();
    }

    pub fn pop_ready(&self) -> Option<RawFd> {
        if !self.has_events() {
            return None;
        }
        let mut ready = self.ready.lock();
        self.has_events.store(ready.len() > 1, Relaxed);
        ready.pop_front()
    }

    pub fn has_events(&self) -> bool {
        self.has_events.load(Relaxed)
    }
}
