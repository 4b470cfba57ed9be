//! `timerfd` timers. Source: timerfd_create(2).

use std::cell::Cell;
use std::rc::Rc;

use crate::abi::{ClockId, Errno, SysResult};
use crate::machine::Machine;
use crate::sched::{Schedule, Timer, WaitQueue};

pub struct TimerFd {
    pub waiters: Rc<WaitQueue>,
    pub clock: ClockId,
    pub timer: Timer,
    /// The expirations since the last read.
    expirations: Rc<Cell<u64>>,
}

impl TimerFd {
    pub fn new(clock: ClockId) -> TimerFd {
        TimerFd {
            waiters: Rc::default(),
            clock,
            timer: Timer::default(),
            expirations: Rc::default(),
        }
    }

    pub fn set(&self, machine: &Machine, schedule: Schedule) {
        self.expirations.set(0);
        let expirations = self.expirations.clone();
        let waiters = self.waiters.clone();
        self.timer.start(schedule, &machine.tasks, machine.clocks.host.clone(), move |count| {
            expirations.update(|total| total.saturating_add(count));
            waiters.notify();
        });
    }

    pub fn has_expired(&self) -> bool {
        self.expirations.get() > 0
    }

    pub fn read(&self) -> SysResult<u64> {
        if self.has_expired() { Ok(self.expirations.take()) } else { Err(Errno::EAGAIN) }
    }
}
