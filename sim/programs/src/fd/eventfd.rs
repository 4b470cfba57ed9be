//! `eventfd` counters. Source: eventfd(2).

use std::cell::Cell;
use std::rc::Rc;

use crate::abi::{Errno, Events, SysResult};
use crate::sched::WaitQueue;

const COUNT_MAX: u64 = u64::MAX - 1;

#[derive(Default)]
pub struct EventFd {
    pub waiters: Rc<WaitQueue>,
    count: Cell<u64>,
    /// Whether a read takes 1 and not the whole count.
    is_semaphore: bool,
    /// Whether a writer has found no room since the last read.
    has_blocked_writer: Cell<bool>,
}

impl EventFd {
    pub fn new(count: u64, is_semaphore: bool) -> EventFd {
        EventFd { count: Cell::new(count), is_semaphore, ..EventFd::default() }
    }

    pub fn read(&self) -> SysResult<u64> {
        let count = self.count.get();
        if count == 0 {
            return Err(Errno::EAGAIN);
        }
        let taken = if self.is_semaphore { 1 } else { count };
        self.count.set(count - taken);
        if self.has_blocked_writer.take() || count == COUNT_MAX {
            self.waiters.notify();
        }
        Ok(taken)
    }

    pub fn write(&self, value: u64) -> SysResult {
        if value > COUNT_MAX {
            return Err(Errno::EINVAL);
        }
        if value > COUNT_MAX - self.count.get() {
            self.has_blocked_writer.set(true);
            return Err(Errno::EAGAIN);
        }
        self.count.update(|count| count + value);
        self.waiters.notify_of_input();
        Ok(())
    }

    pub fn readiness(&self) -> Events {
        Events::EPOLLIN.when(self.count.get() > 0)
            | Events::EPOLLOUT.when(self.count.get() < COUNT_MAX)
    }
}
