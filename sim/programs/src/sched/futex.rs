//! The wait queues of futexes, on which libraries build mutexes, condition variables and joins.
//! Waiters are woken in FIFO order. Source: futex(2).

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;

use super::WaitQueue;
use crate::vfs::NodeId;

/// Matches every waiter. `FUTEX_BITSET_MATCH_ANY`.
pub const ANY_BITSET: u32 = u32::MAX;

/// The identity of a futex word.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FutexKey {
    Private {
        address_space: u64,
        address: u64,
    },
    /// In shared anonymous memory, which has the same address in a parent and its children.
    Shared {
        address: u64,
    },
    /// In a shared mapping of a file.
    File {
        file: NodeId,
        offset: u64,
    },
}

pub struct Waiter {
    key: Cell<FutexKey>,
    bitset: u32,
    pub is_woken: Cell<bool>,
    pub queue: Rc<WaitQueue>,
}

/// All futex waiters of a host.
#[derive(Default)]
pub struct Futexes(RefCell<VecDeque<Rc<Waiter>>>);

impl Futexes {
    /// Queues a waiter until the result is dropped.
    pub fn enqueue(&self, key: FutexKey, bitset: u32) -> QueuedWaiter<'_> {
        let waiter = Rc::new(Waiter {
            key: Cell::new(key),
            bitset,
            is_woken: Cell::new(false),
            queue: Rc::default(),
        });
        self.0.borrow_mut().push_back(waiter.clone());
        QueuedWaiter { futexes: self, waiter }
    }

    /// Wakes up to `limit` waiters, and returns their number.
    pub fn wake(&self, key: FutexKey, bitset: u32, limit: usize) -> usize {
        let mut woken = 0;
        self.0.borrow_mut().retain(|waiter| {
            let matches = woken < limit && waiter.key.get() == key && waiter.bitset & bitset != 0;
            if matches {
                woken += 1;
                waiter.is_woken.set(true);
                waiter.queue.notify();
            }
            !matches
        });
        woken
    }

    /// Moves up to `limit` waiters to another futex, and returns their number.
    pub fn requeue(&self, from: FutexKey, to: FutexKey, limit: usize) -> usize {
        let waiters = self.0.borrow();
        let moved = waiters.iter().filter(|waiter| waiter.key.get() == from).take(limit);
        moved.inspect(|waiter| waiter.key.set(to)).count()
    }

    /// Writes the address of each waiter that a private wake in `address_space` can match to
    /// `addresses`. Returns their number, or `None` if they do not fit.
    pub fn list_private_waiters(&self, address_space: u64, addresses: &mut [u64]) -> Option<usize> {
        let mut count = 0;
        for waiter in self.0.borrow().iter() {
            if let FutexKey::Private { address_space: space, address } = waiter.key.get()
                && space == address_space
            {
                *addresses.get_mut(count)? = address;
                count += 1;
            }
        }
        Some(count)
    }

    pub fn has_waiters(&self, key: FutexKey) -> bool {
        self.0.borrow().iter().any(|waiter| waiter.key.get() == key)
    }
}

pub struct QueuedWaiter<'a> {
    futexes: &'a Futexes,
    pub waiter: Rc<Waiter>,
}

impl Drop for QueuedWaiter<'_> {
    fn drop(&mut self) {
        if !self.waiter.is_woken.get() {
            self.futexes.0.borrow_mut().retain(|other| !Rc::ptr_eq(other, &self.waiter));
        }
    }
}
