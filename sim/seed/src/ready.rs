//! The executor's run queue, which holds the woken tasks. Like the world, it is thread-local to the
//! run, so a wake-up only checks one byte and at most pushes to a vector.
//!
//! A task that is woken during its own poll is queued again afterwards. Several wake-ups result in
//! one poll.

use std::cell::{Cell, RefCell};
use std::task::Waker;

use hardware::draw::SplitMix64;
use util::{invariant, model_bug};

use crate::Time;

/// The range of virtual time that one poll takes.
const POLL_DURATION_RANGE_NS: std::ops::Range<Time> = 50..100;

/// Borrows this thread's run queue. Unlike `LocalKey::with_borrow_mut`, this is inlined.
#[inline(always)]
pub(crate) fn with_run_queue<T>(act: impl FnOnce(&mut RunQueue) -> T) -> T {
    let result = CURRENT_RUN_QUEUE.try_with(
        #[inline(always)]
        |queue| act(&mut queue.borrow_mut()),
    );
    result.expect("the run's thread is not exiting")
}

/// Queues a task, unless it is queued already or has finished.
#[inline]
pub(crate) fn wake_task(task: u64) {
    with_run_queue(|queue| queue.wake(task));
}

/// Like [`wake_task`], for a task's `Waker`. madsim's timers and tasks may call this between polls.
#[inline]
pub(crate) fn wake_task_from_waker(task: u64) {
    WAKER_CALLS.set(WAKER_CALLS.get() + 1);
    wake_task(task);
}

/// How often a task's `Waker` has been called on this thread. A change while only madsim runs shows
/// that a task uses madsim's timers.
#[inline(always)]
pub(crate) fn waker_call_count() -> u64 {
    WAKER_CALLS.get()
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum PollState {
    Waiting,
    Ready,
    Running,
    RunningAndWoken,
    Finished,
}

/// A task that has been taken from the queue to be polled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Turn {
    pub task: u64,
    /// The virtual time that the poll takes.
    pub duration_ns: Time,
}

/// The run queue and the state of every task.
pub(crate) struct RunQueue {
    ready_tasks: Vec<u64>,
    /// Indexed by task id.
    poll_states: Vec<PollState>,
    /// Decides the schedule. It is separate from madsim's generator, which node code also uses.
    schedule_rng: SplitMix64,
    /// Set while the executor has yielded to madsim.
    executor_waker: Option<Waker>,
}

thread_local! {
    pub(crate) static CURRENT_RUN_QUEUE: RefCell<RunQueue> = const { RefCell::new(RunQueue::new(0)) };
    /// Not in the queue, because it is read twice per poll and a `Cell` needs no borrow.
    static WAKER_CALLS: Cell<u64> = const { Cell::new(0) };
}

impl RunQueue {
    /// Creates an empty queue whose schedule is determined by `seed`.
    pub const fn new(seed: u64) -> RunQueue {
        RunQueue {
            ready_tasks: Vec::new(),
            poll_states: Vec::new(),
            schedule_rng: SplitMix64::new(seed),
            executor_waker: None,
        }
    }

    /// Discards one random number, so that the rest of the run is scheduled differently.
    pub(crate) fn perturb_schedule(&mut self) {
        self.schedule_rng.next_u64();
    }

    /// Wakes `executor` when the next task becomes ready.
    pub(crate) fn register_executor_waker(&mut self, executor: &Waker) {
        self.executor_waker = Some(executor.clone());
    }

    /// Clears the executor's waker, because the executor is running and needs no notification.
    pub(crate) fn clear_executor_waker(&mut self) {
        self.executor_waker = None;
    }

    /// Wakes the executor if it has yielded to madsim.
    #[inline]
    pub(crate) fn wake_executor(&mut self) {
        if let Some(executor) = self.executor_waker.take() {
            executor.wake();
        }
    }

    /// Checks that every woken task is going to be polled. Returns the number of tasks.
    pub fn check_invariants(&self) -> usize {
        let woken = self.poll_states.iter().filter(|state| **state == PollState::Ready).count();
        let queued = self.ready_tasks.len();
        invariant!(woken == queued, "{woken} tasks are woken, but {queued} are in the run queue");
        self.poll_states.len()
    }

    /// Registers a new task and queues it.
    pub(crate) fn add_task(&mut self, task: u64) {
        assert_eq!(task as usize, self.poll_states.len(), "task ids must be consecutive");
        self.poll_states.push(PollState::Waiting);
        self.wake(task);
    }

    #[inline]
    fn wake(&mut self, task: u64) {
        let state = &mut self.poll_states[task as usize];
        match *state {
            PollState::Waiting => {
                *state = PollState::Ready;
                if !(model_bug!("wake_is_dropped") && task > 0) {
                    self.ready_tasks.push(task);
                }
                self.wake_executor();
            }
            PollState::Running => *state = PollState::RunningAndWoken,
            PollState::Ready | PollState::RunningAndWoken | PollState::Finished => {}
        }
    }

    /// Removes a random task from the queue and marks it as running.
    #[inline(always)]
    pub(crate) fn pop_random(&mut self) -> Option<Turn> {
        if self.ready_tasks.is_empty() {
            return None;
        }
        // Each half of the bits is scaled to its range. The bias is below `count / 2^32`.
        let scale = |half: u64, count: u64| half.wrapping_mul(count) >> 32;
        let bits = self.schedule_rng.next_u64();
        let index = scale(bits >> 32, self.ready_tasks.len() as u64);
        let task = self.ready_tasks.swap_remove(index as usize);
        self.poll_states[task as usize] = PollState::Running;
        let std::ops::Range { start, end } = POLL_DURATION_RANGE_NS;
        Some(Turn { task, duration_ns: start + scale(bits & 0xffff_ffff, end - start) })
    }

    /// Records the end of a poll. `finished` means that the task will not be polled again.
    #[inline(always)]
    pub fn end_poll(&mut self, task: u64, finished: bool) {
        let next_state = if finished { PollState::Finished } else { PollState::Waiting };
        if std::mem::replace(&mut self.poll_states[task as usize], next_state)
            == PollState::RunningAndWoken
        {
            self.wake(task);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wakeups_coalesce_and_finished_task_is_not_queued() {
        let mut queue = RunQueue::new(0);
        let pop = |queue: &mut RunQueue| queue.pop_random().map(|turn| turn.task);
        queue.add_task(0);
        queue.wake(0);
        assert_eq!([pop(&mut queue), pop(&mut queue)], [Some(0), None]);
        queue.wake(0);
        assert_eq!(pop(&mut queue), None, "a running task must not be queued");
        queue.end_poll(0, false);
        assert_eq!([pop(&mut queue), pop(&mut queue)], [Some(0), None]);
        queue.wake(0);
        queue.end_poll(0, true);
        queue.wake(0);
        assert_eq!(pop(&mut queue), None);
    }

    #[test]
    fn every_order_of_three_tasks_is_equally_likely() {
        let mut counts = std::collections::BTreeMap::<Vec<u64>, u32>::new();
        for seed in 0..6000 {
            let mut queue = RunQueue::new(seed);
            (0..3).for_each(|task| queue.add_task(task));
            let turns: Vec<Turn> = std::iter::from_fn(|| queue.pop_random()).collect();
            assert!(turns.iter().all(|turn| POLL_DURATION_RANGE_NS.contains(&turn.duration_ns)));
            *counts.entry(turns.iter().map(|turn| turn.task).collect()).or_default() += 1;
        }
        // The standard deviation is 29.
        assert!(counts.len() == 6 && counts.values().all(|n| n.abs_diff(1000) < 120), "{counts:?}");
    }
}
