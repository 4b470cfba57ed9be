//! `timerfd` timers. Source: timerfd_create(2).

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use crate::abi::{ClockId, Errno, SysResult};
use crate::machine::Machine;
use crate::sched::{Deadline, TaskGuard, Timer, WaitQueue};

pub struct TimerFd {
    pub waiters: Rc<WaitQueue>,
    pub clock: ClockId,
    pub timer: Timer,
    /// The expirations since the last read.
    expirations: Rc<Cell<u64>>,
    /// Whether the clock has been set since then, with `TFD_TIMER_CANCEL_ON_SET`.
    is_cancelled: Rc<Cell<bool>>,
    cancellation: RefCell<Option<TaskGuard>>,
}

impl TimerFd {
    pub fn new(clock: ClockId) -> TimerFd {
        TimerFd {
            waiters: Rc::default(),
            clock,
            timer: Timer::default(),
            expirations: Rc::default(),
            is_cancelled: Rc::default(),
            cancellation: RefCell::default(),
        }
    }

    pub fn set(&self, machine: &Machine, first: Option<Deadline>, interval: Duration) {
        self.cancellation.take();
        self.is_cancelled.set(false);
        self.expirations.set(0);
        let expirations = self.expirations.clone();
        let waiters = self.waiters.clone();
        self.timer.start(machine, first, interval, move |count| {
            expirations.update(|total| total.saturating_add(count));
            waiters.notify();
        });
    }

    /// Makes a read fail after each jump of the wall clock, until the timer is set again.
    pub fn cancel_when_clock_is_set(&self, machine: &Machine) {
        let jumps = machine.clocks.jumps();
        let is_cancelled = self.is_cancelled.clone();
        let waiters = self.waiters.clone();
        let watch = async move {
            loop {
                jumps.notified().await;
                is_cancelled.set(true);
                waiters.notify();
            }
        };
        self.cancellation.replace(Some(machine.tasks.spawn(watch)));
    }

    pub fn has_expired(&self) -> bool {
        self.expirations.get() > 0 || self.is_cancelled.get()
    }

    pub fn read(&self) -> SysResult<u64> {
        if self.is_cancelled.take() {
            self.expirations.set(0);
            return Err(Errno::ECANCELED);
        }
        if self.has_expired() { Ok(self.expirations.take()) } else { Err(Errno::EAGAIN) }
    }
}
