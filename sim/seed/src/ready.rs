//! The executor's run queue, which holds the engine and the woken tasks. Like the world, it is
//! thread-local to the run, so a wake-up only checks one byte and at most pushes to a vector.
//!
//! A runner woken during its own poll is queued again afterwards. Several wake-ups result in one
//! poll.

use std::cell::RefCell;
use std::task::Waker;

use madsim::rand::{Rng, RngCore, SeedableRng};
use rand_xoshiro::Xoshiro256PlusPlus;

use crate::Time;

/// The range of virtual time that one poll takes.
const POLL_DURATION_RANGE_NS: std::ops::Range<Time> = 50..100;

/// The id of something that the executor polls: the engine or a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RunnableId(usize);

impl RunnableId {
    pub const ENGINE: RunnableId = RunnableId(0);

    pub fn for_task(task: u64) -> RunnableId {
        RunnableId(task as usize + 1)
    }

    /// The task id, or `None` for the engine.
    pub fn task_id(self) -> Option<u64> {
        (self.0 as u64).checked_sub(1)
    }

    pub fn wake(self) {
        CURRENT_RUN_QUEUE.with_borrow_mut(|ready| ready.wake(self));
    }

    /// Wakes this runner through its `Waker`. madsim's timers and tasks may call this between two
    /// polls.
    pub fn wake_from_waker(self) {
        CURRENT_RUN_QUEUE.with_borrow_mut(|ready| {
            ready.was_ever_woken_by_madsim |= !ready.is_polling;
            ready.wake(self);
        });
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum PollState {
    Waiting,
    Ready,
    Running,
    RunningAndWoken,
    Finished,
}

/// The run queue and the state of every runner.
pub(crate) struct RunQueue {
    ready_runnables: Vec<RunnableId>,
    poll_states: Vec<PollState>,
    /// Decides the schedule. It is separate from madsim's generator, which node code also uses.
    schedule_rng: Option<Xoshiro256PlusPlus>,
    /// Set while the executor has yielded to madsim.
    executor_waker: Option<Waker>,
    is_polling: bool,
    /// Whether a task was ever woken between two polls, which only madsim's timers and tasks can
    /// do.
    was_ever_woken_by_madsim: bool,
}

thread_local! {
    pub(crate) static CURRENT_RUN_QUEUE: RefCell<RunQueue> = const { RefCell::new(RunQueue::new()) };
}

impl RunQueue {
    const fn new() -> RunQueue {
        RunQueue {
            ready_runnables: Vec::new(),
            poll_states: Vec::new(),
            schedule_rng: None,
            executor_waker: None,
            is_polling: false,
            was_ever_woken_by_madsim: false,
        }
    }

    /// Resets the queue for a new run, in which the engine is polled first.
    pub fn reset_for_run(&mut self, seed: u64) {
        let mut rng = Xoshiro256PlusPlus::seed_from_u64(seed);
        // To reproduce madsim's schedule for this seed, consume the two values that madsim samples
        // first: a start date and the choice of its main task.
        rng.gen_range(0..365 * 24 * 3600_u64);
        rng.gen_range(0..1_usize);
        *self = RunQueue {
            poll_states: vec![PollState::Running],
            schedule_rng: Some(rng),
            ..RunQueue::new()
        };
    }

    fn schedule_rng(&mut self) -> &mut Xoshiro256PlusPlus {
        self.schedule_rng.as_mut().expect("the run has started")
    }

    /// Samples the virtual duration of one poll.
    #[inline(always)]
    pub fn sample_poll_ns(&mut self) -> Time {
        self.schedule_rng().gen_range(POLL_DURATION_RANGE_NS)
    }

    /// Discards one random number, so that the rest of the run is scheduled differently.
    pub fn perturb_schedule(&mut self) {
        self.schedule_rng().next_u64();
    }

    /// Wakes `executor` when the next runner becomes ready.
    pub fn register_executor_waker(&mut self, executor: &Waker) {
        self.executor_waker = Some(executor.clone());
    }

    /// Clears the executor's waker, because the executor is running and needs no notification.
    pub fn clear_executor_waker(&mut self) {
        self.executor_waker = None;
    }

    /// Wakes the executor if it has yielded to madsim.
    #[inline]
    pub fn wake_executor(&mut self) {
        if let Some(executor) = self.executor_waker.take() {
            executor.wake();
        }
    }

    pub fn was_ever_woken_by_madsim(&self) -> bool {
        self.was_ever_woken_by_madsim
    }

    /// Registers a new task and queues it.
    pub fn add_task(&mut self, runnable: RunnableId) {
        assert_eq!(runnable.0, self.poll_states.len(), "task ids must be consecutive");
        self.poll_states.push(PollState::Waiting);
        self.wake(runnable);
    }

    fn wake(&mut self, runnable: RunnableId) {
        let state = &mut self.poll_states[runnable.0];
        match *state {
            PollState::Waiting => {
                *state = PollState::Ready;
                self.ready_runnables.push(runnable);
                self.wake_executor();
            }
            PollState::Running => *state = PollState::RunningAndWoken,
            PollState::Ready | PollState::RunningAndWoken | PollState::Finished => {}
        }
    }

    /// Whether no runner is ready.
    pub fn is_empty(&self) -> bool {
        self.ready_runnables.is_empty()
    }

    /// Removes a random runner from the queue and marks it as running.
    #[inline(always)]
    pub fn pop_random(&mut self) -> RunnableId {
        let count = self.ready_runnables.len();
        let index = self.schedule_rng().gen_range(0..count);
        let runnable = self.ready_runnables.swap_remove(index);
        self.poll_states[runnable.0] = PollState::Running;
        runnable
    }

    /// Records that the picked runner is about to be polled.
    pub fn begin_poll(&mut self) {
        self.is_polling = true;
    }

    /// Records the end of a poll. `finished` means that the runner will not be polled again.
    pub fn end_poll(&mut self, runnable: RunnableId, finished: bool) {
        self.is_polling = false;
        let next_state = if finished { PollState::Finished } else { PollState::Waiting };
        if std::mem::replace(&mut self.poll_states[runnable.0], next_state)
            == PollState::RunningAndWoken
        {
            self.wake(runnable);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wakeups_coalesce_and_finished_task_is_not_queued() {
        let mut ready = RunQueue::new();
        let task = RunnableId::for_task(0);
        ready.reset_for_run(0);
        ready.add_task(task);
        ready.wake(task);
        ready.end_poll(RunnableId::ENGINE, false);
        assert_eq!((ready.ready_runnables.len(), ready.pop_random()), (1, task));
        ready.wake(task);
        assert!(ready.is_empty(), "a running task must not be queued");
        ready.end_poll(task, false);
        assert_eq!((ready.ready_runnables.len(), ready.pop_random()), (1, task));
        ready.wake(task);
        ready.end_poll(task, true);
        ready.wake(task);
        assert!(ready.is_empty());
    }
}
