//! What threads leave in futex words when they give up their address space, by exit or by `execve`:
//! robust mutexes learn that their owner died, and the word of set_tid_address(2) is cleared.
//!
//! Source: the kernel's Documentation/locking/robust-futexes.rst, `exit_robust_list`, and
//! `mm_release` in kernel/fork.c.

use std::rc::Rc;

use super::{Process, Thread};
use crate::abi::{Pid, Ptr};
use crate::machine::Machine;
use crate::sched::futex::{ANY_BITSET, FutexKey};

/// The most entries of a robust list that are followed. Source: `ROBUST_LIST_LIMIT` in futex.h.
const ROBUST_LIST_LIMIT: usize = 2048;

/// Words that are already written, and whose waiters are not woken yet. The steps are separate
/// because the memory is gone once a real `execve` is known to succeed.
#[must_use]
pub(super) struct FutexRelease<'a> {
    machine: &'a Machine,
    process: &'a Process,
    old_values: Vec<(Ptr<u32>, u32)>,
    keys: Vec<FutexKey>,
    ends_all_threads: bool,
}

impl<'a> FutexRelease<'a> {
    fn new(machine: &'a Machine, process: &'a Process, ends_all_threads: bool) -> Self {
        Self { machine, process, old_values: Vec::new(), keys: Vec::new(), ends_all_threads }
    }

    /// For a thread that exits while others remain.
    pub fn of_thread(machine: &'a Machine, thread: &'a Thread) -> Self {
        let mut release = Self::new(machine, &thread.process, false);
        release.mark_robust_list(thread, thread.tid);
        release.clear_tid(thread);
        release
    }

    /// For all threads of a process that exits, or in which `exec_caller` calls `execve`.
    pub fn of_process(
        machine: &'a Machine,
        process: &'a Process,
        exec_caller: Option<Pid>,
    ) -> Self {
        let mut release = Self::new(machine, process, true);
        let threads = process.threads();
        let last_user = exec_caller.or(threads.last().map(|thread| thread.tid));
        for thread in &threads {
            // By now the caller has the leader's tid, so Linux misses what it locked under another.
            let tid = if exec_caller == Some(thread.tid) { process.pid } else { thread.tid };
            release.mark_robust_list(thread, tid);
            // The last user of an address space leaves its word, even in a shared mapping.
            if last_user != Some(thread.tid) || release.is_address_space_shared() {
                release.clear_tid(thread);
            }
        }
        release
    }

    /// Wakes one waiter of each word.
    pub fn wake(self) {
        if self.ends_all_threads && !self.keys.is_empty() {
            // A thread that is about to end must not use up the wakeup of another process.
            self.machine.futexes.evict_shared_waiters(self.process);
        }
        for key in self.keys {
            self.machine.futexes.wake(key, ANY_BITSET, 1);
        }
    }

    /// Restores the words after a failed `execve`. No thread of the host has run in between.
    pub fn undo(self) {
        for (word, value) in self.old_values.into_iter().rev() {
            let _ = self.process.memory().write(word, value);
        }
    }

    /// Whether another process has the same memory, by `CLONE_VM`.
    fn is_address_space_shared(&self) -> bool {
        let space = self.process.address_space();
        let others = self.machine.live_processes();
        others
            .iter()
            .any(|it| it.pid != self.process.pid && Rc::ptr_eq(&it.address_space(), &space))
    }

    fn replace(&mut self, word: Ptr<u32>, old: u32, new: u32) {
        if self.process.memory().write(word, new).is_ok() {
            self.old_values.push((word, old));
            self.keys.push(FutexKey::of(self.process, word.address, false));
        }
    }

    fn clear_tid(&mut self, thread: &Thread) {
        let word = thread.clear_child_tid.get();
        if let Ok(Some(value)) = self.process.memory().read_if_not_null(word) {
            self.replace(word, value, 0);
        }
    }

    /// Marks the mutexes on the list of `thread` whose owner is `tid`.
    fn mark_robust_list(&mut self, thread: &Thread, tid: Pid) {
        let memory = self.process.memory();
        let head_address = thread.robust_list.get();
        let Ok(Some(head)) = memory.read_if_not_null(head_address) else { return };
        // The lowest bit of a link marks a mutex with priority inheritance.
        let untagged = |link: u64| link & !1;
        let entries = std::iter::successors(Some(untagged(head.list.next as u64)), |entry| {
            memory.read(Ptr::new(*entry)).ok().map(untagged)
        });
        let entries = entries.take_while(|entry| ![0, head_address.address].contains(entry));
        let pending = Some(untagged(head.list_op_pending as u64)).filter(|entry| *entry != 0);
        for entry in entries.take(ROBUST_LIST_LIMIT).chain(pending) {
            let word = Ptr::<u32>::new(entry.wrapping_add_signed(head.futex_offset));
            let Ok(value) = memory.read(word) else { continue };
            let owner = value & libc::FUTEX_TID_MASK;
            if owner == tid {
                self.replace(word, value, value & libc::FUTEX_WAITERS | libc::FUTEX_OWNER_DIED);
                self.keys.push(FutexKey::of(self.process, word.address, true));
            } else if owner == 0 && pending == Some(entry) {
                // The thread has unlocked the mutex or was woken for it, and cannot pass that on.
                self.keys.push(FutexKey::of(self.process, word.address, false));
            }
        }
    }
}
