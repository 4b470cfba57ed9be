//! Requests in flight. Each has a slot, and a ticket is the slot's index and generation. Freeing a
//! slot increments its generation, so tickets from an earlier boot are stale, and operations on
//! them do nothing.

use std::io;
use std::task::{Poll, Waker};

use host::Mono;
use host::backend::{OpOutput, Ticket};
use performance::critical_path::{RequestKind, Wait};

use crate::ready::wake_task;

/// The reason why a request is pending. Deadlock reports include it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WaitReason {
    Sleep(Mono),
    Delay,
    ClockJump,
    Disk,
    Connect,
    Accept,
    Send(usize),
    Recv(usize),
    /// Holds a thread while its work runs on a core.
    CpuWork(u32),
    /// A core for the thread of a program, which has this lane.
    Computation(u16),
    /// Holds a thread while its task waits for something else.
    BlockedThread(u32),
    StopRequest,
    Join(u64),
    GarbageCollection,
}

impl WaitReason {
    /// The component that serves the request may add details.
    pub(super) fn traced_as(self) -> RequestKind {
        match self {
            WaitReason::Sleep(_) => RequestKind::Sleep,
            WaitReason::Delay => RequestKind::Queued(Wait::Computing),
            WaitReason::Disk => RequestKind::Queued(Wait::DiskQueue),
            WaitReason::Connect => RequestKind::Queued(Wait::Network),
            WaitReason::CpuWork(_) | WaitReason::Computation(_) => {
                RequestKind::Queued(Wait::CoreQueue)
            }
            WaitReason::GarbageCollection => RequestKind::Queued(Wait::GarbageCollection),
            WaitReason::Recv(_) => RequestKind::Receive,
            _ => RequestKind::Other,
        }
    }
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
    pub wait_reason: Option<WaitReason>,
    /// The thread that the request held.
    pub held_thread_id: Option<u32>,
}

/// The outcome of a request that has completed and been freed.
pub(crate) struct CompletedRequest {
    pub outcome: io::Result<OpOutput>,
    pub freed: FreedRequest,
}

#[derive(Default)]
pub(super) enum RequestState {
    #[default]
    Free,
    Pending(WaitReason),
    Done(io::Result<OpOutput>),
}

/// The task or waker to wake on completion. Nearly always this is the task that polled, which
/// avoids cloning a waker.
enum RequestWaiter {
    Task(u64),
    Waker(Waker),
}

#[derive(Default)]
struct RequestSlot {
    generation: u32,
    host: usize,
    task: u64,
    waiter: Option<RequestWaiter>,
    /// The outcome, while the completion is scheduled.
    scheduled_outcome: Option<OpOutput>,
    state: RequestState,
    /// The thread that is held until the slot is freed.
    occupied_thread: Option<u32>,
}

impl RequestSlot {
    /// Frees the slot, and returns its last state.
    #[inline(always)]
    fn free(&mut self) -> (RequestState, FreedRequest) {
        self.generation = self.generation.wrapping_add(1);
        let state = std::mem::take(&mut self.state);
        let wait_reason =
            if let RequestState::Pending(reason) = state { Some(reason) } else { None };
        let held_thread_id = self.occupied_thread.take();
        (state, FreedRequest { host: self.host, task: self.task, wait_reason, held_thread_id })
    }

    /// Frees the slot of a request whose outcome is not needed.
    fn abandon(&mut self) -> FreedRequest {
        self.waiter = None;
        self.scheduled_outcome = None;
        self.free().1
    }
}

fn slot_index(ticket: Ticket) -> usize {
    (ticket & 0xffff_ffff) as usize
}

/// The requests of all hosts.
#[derive(Default)]
pub(super) struct RequestTable {
    slots: Vec<RequestSlot>,
    free_slots: Vec<usize>,
}

impl RequestTable {
    #[inline(always)]
    pub fn insert(&mut self, host: usize, task: u64, state: RequestState) -> Ticket {
        let index = self.free_slots.pop().unwrap_or_else(|| self.add_slot());
        let slot = &mut self.slots[index];
        assert!(
            matches!(slot.state, RequestState::Free),
            "the free list has a slot that is in use"
        );
        slot.host = host;
        slot.task = task;
        slot.occupied_thread = match state {
            RequestState::Pending(WaitReason::CpuWork(id) | WaitReason::BlockedThread(id)) => {
                Some(id)
            }
            _ => None,
        };
        slot.state = state;
        self.ticket_at(index)
    }

    #[cold]
    fn add_slot(&mut self) -> usize {
        self.slots.push(RequestSlot::default());
        self.slots.len() - 1
    }

    /// The number of slots, free or not.
    pub fn slot_count(&self) -> usize {
        self.slots.len()
    }

    #[inline]
    pub(crate) fn ticket_at(&self, index: usize) -> Ticket {
        u64::from(self.slots[index].generation) << 32 | index as u64
    }

    #[inline]
    fn slot_mut(&mut self, ticket: Ticket) -> Option<&mut RequestSlot> {
        let slot = self.slots.get_mut(slot_index(ticket))?;
        (u64::from(slot.generation) == ticket >> 32).then_some(slot)
    }

    #[inline]
    pub(crate) fn get_pending(&self, ticket: Ticket) -> Option<PendingRequest> {
        let slot = self.slots.get(slot_index(ticket))?;
        match slot.state {
            RequestState::Pending(reason) if u64::from(slot.generation) == ticket >> 32 => {
                Some(PendingRequest { host: slot.host, task: slot.task, reason })
            }
            _ => None,
        }
    }

    /// Completes a pending request. If that wakes a waiter, returns the task that made the request.
    #[inline]
    pub fn complete(&mut self, ticket: Ticket, outcome: io::Result<OpOutput>) -> Option<u64> {
        let slot =
            self.slot_mut(ticket).filter(|slot| matches!(slot.state, RequestState::Pending(_)))?;
        slot.state = RequestState::Done(outcome);
        match slot.waiter.take()? {
            RequestWaiter::Task(id) => wake_task(id),
            RequestWaiter::Waker(waker) => waker.wake(),
        }
        Some(slot.task)
    }

    pub(crate) fn set_scheduled_outcome(&mut self, ticket: Ticket, done: OpOutput) {
        self.slot_mut(ticket).expect("a new request").scheduled_outcome = Some(done);
    }

    pub(crate) fn take_scheduled_outcome(&mut self, ticket: Ticket) -> Option<OpOutput> {
        self.slot_mut(ticket)?.scheduled_outcome.take()
    }

    /// Frees a completed request, or registers `waker`. `task` is set if `waker` is that task's own
    /// waker.
    #[inline(always)]
    pub fn poll(
        &mut self,
        ticket: Ticket,
        task: Option<u64>,
        waker: &Waker,
    ) -> Poll<CompletedRequest> {
        let Some(slot) = self.slot_mut(ticket) else { return Poll::Pending };
        if matches!(slot.state, RequestState::Done(_))
            && let (RequestState::Done(outcome), freed) = slot.free()
        {
            self.free_slots.push(slot_index(ticket));
            return Poll::Ready(CompletedRequest { outcome, freed });
        }
        match (task, &mut slot.waiter) {
            (Some(task), waiter) => *waiter = Some(RequestWaiter::Task(task)),
            (None, Some(RequestWaiter::Waker(known))) => known.clone_from(waker),
            (None, waiter) => *waiter = Some(RequestWaiter::Waker(waker.clone())),
        }
        Poll::Pending
    }

    #[inline]
    pub fn free(&mut self, ticket: Ticket) -> Option<FreedRequest> {
        let freed = self.slot_mut(ticket)?.abandon();
        self.free_slots.push(slot_index(ticket));
        Some(freed)
    }

    pub(crate) fn free_all_of_host(&mut self, host: usize) {
        for (index, slot) in self.slots.iter_mut().enumerate() {
            if slot.host == host && !matches!(slot.state, RequestState::Free) {
                slot.abandon();
                self.free_slots.push(index);
            }
        }
    }
}
