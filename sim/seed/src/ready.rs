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
const TURN_NS: std::ops::Range<Time> = 50..100;

/// The id of something that the executor polls: the engine or a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Runner(usize);

impl Runner {
    pub const ENGINE: Runner = Runner(0);

    pub fn of(task: u64) -> Runner {
        Runner(task as usize + 1)
    }

    /// The task id, or `None` for the engine.
    pub fn task(self) -> Option<u64> {
        (self.0 as u64).checked_sub(1)
    }

    pub fn wake(self) {
        READY.with_borrow_mut(|ready| ready.wake(self));
    }

    /// Wakes this runner through its `Waker`. madsim's timers and tasks may call this between two
    /// polls.
    pub fn wake_from_waker(self) {
        READY.with_borrow_mut(|ready| {
            ready.woken_by_madsim |= !ready.in_turn;
            ready.wake(self);
        });
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Waits,
    Ready,
    Runs,
    RunsWoken,
    Over,
}

/// The run queue and the state of every runner.
pub(crate) struct Ready {
    queue: Vec<Runner>,
    states: Vec<State>,
    /// Decides the schedule. It is separate from madsim's generator, which node code also uses.
    rng: Option<Xoshiro256PlusPlus>,
    /// Set while the executor has yielded to madsim.
    executor: Option<Waker>,
    in_turn: bool,
    /// Whether a task was ever woken between two polls, which only madsim's timers and tasks can
    /// do.
    woken_by_madsim: bool,
}

thread_local! {
    pub(crate) static READY: RefCell<Ready> = const { RefCell::new(Ready::new()) };
}

impl Ready {
    const fn new() -> Ready {
        Ready {
            queue: Vec::new(),
            states: Vec::new(),
            rng: None,
            executor: None,
            in_turn: false,
            woken_by_madsim: false,
        }
    }

    /// Resets the queue for a new run, in which the engine is polled first.
    pub fn begin(&mut self, seed: u64) {
        let mut rng = Xoshiro256PlusPlus::seed_from_u64(seed);
        // To reproduce madsim's schedule for this seed, consume the two values that madsim samples
        // first: a start date and the choice of its main task.
        rng.gen_range(0..365 * 24 * 3600_u64);
        rng.gen_range(0..1_usize);
        *self = Ready { states: vec![State::Runs], rng: Some(rng), ..Ready::new() };
    }

    fn rng(&mut self) -> &mut Xoshiro256PlusPlus {
        self.rng.as_mut().expect("the run has started")
    }

    /// Samples the virtual duration of one poll.
    #[inline(always)]
    pub fn turn_ns(&mut self) -> Time {
        self.rng().gen_range(TURN_NS)
    }

    /// Discards one random number, so that the rest of the run is scheduled differently.
    pub fn reshuffle(&mut self) {
        self.rng().next_u64();
    }

    /// Wakes `executor` when the next runner becomes ready.
    pub fn notify_executor(&mut self, executor: &Waker) {
        self.executor = Some(executor.clone());
    }

    /// Clears the executor's waker, because the executor is running and needs no notification.
    pub fn forget_executor(&mut self) {
        self.executor = None;
    }

    /// Wakes the executor if it has yielded to madsim.
    #[inline]
    pub fn wake_executor(&mut self) {
        if let Some(executor) = self.executor.take() {
            executor.wake();
        }
    }

    pub fn woken_by_madsim(&self) -> bool {
        self.woken_by_madsim
    }

    /// Registers a new task and queues it.
    pub fn admit(&mut self, runner: Runner) {
        assert_eq!(runner.0, self.states.len(), "task ids must be consecutive");
        self.states.push(State::Waits);
        self.wake(runner);
    }

    fn wake(&mut self, runner: Runner) {
        let state = &mut self.states[runner.0];
        match *state {
            State::Waits => {
                *state = State::Ready;
                self.queue.push(runner);
                self.wake_executor();
            }
            State::Runs => *state = State::RunsWoken,
            State::Ready | State::RunsWoken | State::Over => {}
        }
    }

    /// Whether no runner is ready.
    pub fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    /// Removes a random runner from the queue and marks it as running.
    #[inline(always)]
    pub fn pick(&mut self) -> Runner {
        let count = self.queue.len();
        let place = self.rng().gen_range(0..count);
        let runner = self.queue.swap_remove(place);
        self.states[runner.0] = State::Runs;
        runner
    }

    /// Records that the picked runner is about to be polled.
    pub fn begin_turn(&mut self) {
        self.in_turn = true;
    }

    /// Records the end of a poll. `finished` means that the runner will not be polled again.
    pub fn ran(&mut self, runner: Runner, last: bool) {
        self.in_turn = false;
        let after = if last { State::Over } else { State::Waits };
        if std::mem::replace(&mut self.states[runner.0], after) == State::RunsWoken {
            self.wake(runner);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wakeups_coalesce_and_finished_task_is_not_queued() {
        let mut ready = Ready::new();
        let task = Runner::of(0);
        ready.begin(0);
        ready.admit(task);
        ready.wake(task);
        ready.ran(Runner::ENGINE, false);
        assert_eq!((ready.queue.len(), ready.pick()), (1, task));
        ready.wake(task);
        assert!(ready.is_empty(), "a running task must not be queued");
        ready.ran(task, false);
        assert_eq!((ready.queue.len(), ready.pick()), (1, task));
        ready.wake(task);
        ready.ran(task, true);
        ready.wake(task);
        assert!(ready.is_empty());
    }
}
