//! The wait queues of futexes, on which libraries build mutexes, condition variables and joins.
//! Waiters are woken in FIFO order. Source: futex(2).

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;

use super::WaitQueue;
use crate::process::Process;
use crate::tracer::HostPid;

/// Matches every waiter. `FUTEX_BITSET_MATCH_ANY`.
pub const ANY_BITSET: u32 = u32::MAX;

/// The identity of a futex word.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FutexKey {
    Private {
        address_space: u64,
        address: u64,
    },
    /// In private memory, but used without `FUTEX_PRIVATE_FLAG`. Linux keeps the two uses apart.
    Unshared {
        address_space: u64,
        address: u64,
    },
    /// In a shared mapping, which has an inode on the real machine even if it is anonymous.
    Shared {
        real_inode: u64,
        offset: u64,
    },
}

impl FutexKey {
    pub fn of(process: &Process, address: u64, is_private: bool) -> FutexKey {
        let space = process.address_space();
        if is_private {
            return FutexKey::Private { address_space: space.id, address };
        }
        match space.shared_mappings(process.host_pid).iter().find(|it| it.range.contains(&address))
        {
            Some(mapping) => {
                FutexKey::Shared { real_inode: mapping.inode, offset: mapping.offset_of(address) }
            }
            None => FutexKey::Unshared { address_space: space.id, address },
        }
    }
}

pub struct Waiter {
    /// Unlike a simulated pid, it does not repeat in another container.
    host_pid: HostPid,
    key: Cell<FutexKey>,
    bitset: u32,
    pub is_woken: Cell<bool>,
    /// The function that has woken it. See `debug::caller`.
    pub woken_by: Cell<Option<String>>,
    pub queue: Rc<WaitQueue>,
}

/// Waiters in order of arrival.
pub type Waiters = RefCell<VecDeque<Rc<Waiter>>>;

/// The futex waiters that the threads of a host can wake.
pub struct Futexes {
    /// Those on the host's private memory.
    own: Waiters,
    /// Those on shared mappings, of all containers on the kernel.
    shared: Rc<Waiters>,
}

impl Futexes {
    pub fn new(shared: Rc<Waiters>) -> Futexes {
        Futexes { own: Waiters::default(), shared }
    }

    fn waiters(&self, key: FutexKey) -> &Waiters {
        if matches!(key, FutexKey::Shared { .. }) { &self.shared } else { &self.own }
    }

    /// Queues a waiter until the result is dropped.
    pub fn enqueue(&self, process: &Process, key: FutexKey, bitset: u32) -> QueuedWaiter<'_> {
        let waiter = Rc::new(Waiter {
            host_pid: process.host_pid,
            key: Cell::new(key),
            bitset,
            is_woken: Cell::new(false),
            woken_by: Cell::new(None),
            queue: Rc::default(),
        });
        self.waiters(key).borrow_mut().push_back(waiter.clone());
        QueuedWaiter { futexes: self, waiter }
    }

    /// Wakes up to `limit` waiters, and returns their number.
    pub fn wake(&self, key: FutexKey, bitset: u32, limit: usize) -> usize {
        self.wake_from(key, bitset, limit, || None)
    }

    /// Like [`Self::wake`], and tells each woken waiter the result of `caller`.
    pub fn wake_from(
        &self,
        key: FutexKey,
        bitset: u32,
        limit: usize,
        caller: impl Fn() -> Option<String>,
    ) -> usize {
        wake_matching(self.waiters(key), limit, |waiter| {
            let matches = waiter.key.get() == key && waiter.bitset & bitset != 0;
            if matches {
                waiter.woken_by.set(caller());
            }
            matches
        })
    }

    /// Wakes a process's waiters on shared memory spuriously, as futex(2) allows.
    pub fn evict_shared_waiters(&self, process: &Process) {
        wake_matching(&self.shared, usize::MAX, |waiter| waiter.host_pid == process.host_pid);
    }

    /// Moves up to `limit` waiters to another futex, and returns their number.
    pub fn requeue(&self, from: FutexKey, to: FutexKey, limit: usize) -> usize {
        let moved = take_matching(self.waiters(from), limit, |waiter| waiter.key.get() == from);
        moved.iter().for_each(|waiter| waiter.key.set(to));
        self.waiters(to).borrow_mut().extend(moved.iter().cloned());
        moved.len()
    }

    /// Writes the address of each waiter that a private wake in `address_space` can match to
    /// `addresses`. Returns their number, or `None` if they do not fit.
    pub fn list_private_waiters(&self, address_space: u64, addresses: &mut [u64]) -> Option<usize> {
        let mut count = 0;
        for waiter in self.own.borrow().iter() {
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
        self.waiters(key).borrow().iter().any(|waiter| waiter.key.get() == key)
    }
}

fn wake_matching(waiters: &Waiters, limit: usize, is_wanted: impl Fn(&Waiter) -> bool) -> usize {
    let woken = take_matching(waiters, limit, is_wanted);
    for waiter in &woken {
        waiter.is_woken.set(true);
        waiter.queue.notify();
    }
    woken.len()
}

/// Removes the first `limit` waiters that are wanted.
fn take_matching(
    waiters: &Waiters,
    limit: usize,
    is_wanted: impl Fn(&Waiter) -> bool,
) -> Vec<Rc<Waiter>> {
    let mut taken = Vec::new();
    waiters.borrow_mut().retain(|waiter| {
        let matches = taken.len() < limit && is_wanted(waiter);
        taken.extend(matches.then(|| waiter.clone()));
        !matches
    });
    taken
}

pub struct QueuedWaiter<'a> {
    futexes: &'a Futexes,
    pub waiter: Rc<Waiter>,
}

impl Drop for QueuedWaiter<'_> {
    fn drop(&mut self) {
        if !self.waiter.is_woken.get() {
            let waiters = self.futexes.waiters(self.waiter.key.get());
            waiters.borrow_mut().retain(|other| !Rc::ptr_eq(other, &self.waiter));
        }
    }
}
