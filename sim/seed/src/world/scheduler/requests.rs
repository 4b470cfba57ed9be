//! Requests in flight. Each has a slot, and a ticket is the slot's index and generation. Freeing a
//! slot increments its generation, so tickets from an earlier boot are stale, and operations on
//! them do nothing.

use std::io;
use std::task::{Poll, Waker};

use host::Mono;
use host::arm::{Done, Ticket};

use crate::ready::Runner;

/// The reason why a request is pending. Deadlock reports include it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WaitReason {
    Sleep(Mono),
    Disk,
    Connect,
    Accept,
    Send(usize),
    Recv(usize),
    /// Holds a thread while its work runs on a core.
    Hold(u32),
    /// Holds a thread while its task waits for something else.
    Block(u32),
    Stop,
    Join(u64),
    Collection,
}

/// A request that has not completed.
#[derive(Clone, Copy)]
pub(crate) struct PendingRequest {
    pub host: usize,
    pub task: u64,
    pub reason: WaitReason,
}

/// The state of a freed request that the caller has to clean up.
pub(crate) struct FreedRequest {
    pub host: usize,
    pub task: u64,
    /// `None` if the request had completed.
    pub reason: Option<WaitReason>,
    /// The thread that the request held.
    pub held_thread: Option<u32>,
}

#[derive(Default)]
enum State {
    #[default]
    Free,
    Waiting(WaitReason),
    Done(io::Result<Done>),
}

/// The task or waker to wake on completion. Nearly always this is the task that polled, which
/// avoids cloning a waker.
enum Waiter {
    Task(u64),
    Other(Waker),
}

#[derive(Default)]
struct Slot {
    generation: u32,
    host: usize,
    task: u64,
    waiter: Option<Waiter>,
    /// The outcome, while the completion is scheduled.
    stored: Option<Done>,
    state: State,
    /// The thread that is held until the slot is freed.
    held_thread: Option<u32>,
}

impl Slot {
    #[inline]
    fn free(&mut self) -> FreedRequest {
        self.generation = self.generation.wrapping_add(1);
        self.waiter = None;
        self.stored = None;
        let reason = if let State::Waiting(reason) = self.state { Some(reason) } else { None };
        self.state = State::Free;
        FreedRequest {
            host: self.host,
            task: self.task,
            reason,
            held_thread: self.held_thread.take(),
        }
    }
}

fn index_of(ticket: Ticket) -> usize {
    (ticket & 0xffff_ffff) as usize
}

/// The requests of all hosts.
#[derive(Default)]
pub(super) struct Requests {
    slots: Vec<Slot>,
    free: Vec<usize>,
}

impl Requests {
    pub fn open(&mut self, host: usize, task: u64, reason: WaitReason) -> Ticket {
        let held_thread = match reason {
            WaitReason::Hold(thread) | WaitReason::Block(thread) => Some(thread),
            _ => None,
        };
        self.insert(host, task, State::Waiting(reason), held_thread)
    }

    pub fn open_completed(&mut self, host: usize, task: u64, outcome: io::Result<Done>) -> Ticket {
        self.insert(host, task, State::Done(outcome), None)
    }

    #[inline]
    fn insert(&mut self, host: usize, task: u64, state: State, held_thread: Option<u32>) -> Ticket {
        let index = self.free.pop().unwrap_or_else(|| {
            self.slots.push(Slot::default());
            self.slots.len() - 1
        });
        let slot = &mut self.slots[index];
        slot.host = host;
        slot.task = task;
        slot.state = state;
        slot.held_thread = held_thread;
        self.ticket_at(index)
    }

    /// The number of slots, free or not.
    pub fn slots(&self) -> usize {
        self.slots.len()
    }

    pub fn ticket_at(&self, index: usize) -> Ticket {
        u64::from(self.slots[index].generation) << 32 | index as u64
    }

    fn slot_mut(&mut self, ticket: Ticket) -> Option<&mut Slot> {
        let slot = self.slots.get_mut(index_of(ticket))?;
        (u64::from(slot.generation) == ticket >> 32).then_some(slot)
    }

    pub fn waiting(&self, ticket: Ticket) -> Option<PendingRequest> {
        let slot = self.slots.get(index_of(ticket))?;
        match slot.state {
            State::Waiting(reason) if u64::from(slot.generation) == ticket >> 32 => {
                Some(PendingRequest { host: slot.host, task: slot.task, reason })
            }
            _ => None,
        }
    }

    /// Completes a pending request. If that wakes a waiter, returns the task that made the request.
    pub fn complete(&mut self, ticket: Ticket, outcome: io::Result<Done>) -> Option<u64> {
        let slot = self.slot_mut(ticket).filter(|slot| matches!(slot.state, State::Waiting(_)))?;
        slot.state = State::Done(outcome);
        match slot.waiter.take()? {
            Waiter::Task(id) => Runner::for_task(id).wake(),
            Waiter::Other(waker) => waker.wake(),
        }
        Some(slot.task)
    }

    pub fn store_outcome(&mut self, ticket: Ticket, done: Done) {
        self.slot_mut(ticket).expect("a new request").stored = Some(done);
    }

    pub fn take_stored_outcome(&mut self, ticket: Ticket) -> Option<Done> {
        self.slot_mut(ticket)?.stored.take()
    }

    /// Takes the outcome, or registers `waker`. `task` is set if `waker` is that task's own waker.
    #[inline]
    pub fn poll(
        &mut self,
        ticket: Ticket,
        task: Option<u64>,
        waker: &Waker,
    ) -> Poll<io::Result<Done>> {
        let Some(slot) = self.slot_mut(ticket) else { return Poll::Pending };
        if let State::Done(outcome) = &mut slot.state {
            return Poll::Ready(std::mem::replace(outcome, Ok(Done::Unit)));
        }
        match (task, &mut slot.waiter) {
            (Some(task), waiter) => *waiter = Some(Waiter::Task(task)),
            (None, Some(Waiter::Other(known))) => known.clone_from(waker),
            (None, waiter) => *waiter = Some(Waiter::Other(waker.clone())),
        }
        Poll::Pending
    }

    #[inline]
    pub fn free(&mut self, ticket: Ticket) -> Option<FreedRequest> {
        let freed = self.slot_mut(ticket)?.free();
        self.free.push(index_of(ticket));
        Some(freed)
    }

    pub fn free_all_of(&mut self, host: usize) {
        for (index, slot) in self.slots.iter_mut().enumerate() {
            if slot.host == host && !matches!(slot.state, State::Free) {
                slot.free();
                self.free.push(index);
            }
        }
    }
}
