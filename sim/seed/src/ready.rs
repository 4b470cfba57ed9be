//! Who is ready for a turn: the engine, and tasks that were woken. Like the world it lies in the run's
//! thread, so that waking somebody is a look at a byte and perhaps a push.
//!
//! Whoever is woken during their own turn is ready after it; whoever is woken twice has one turn.

use std::cell::RefCell;
use std::task::Waker;

use madsim::rand::{Rng, RngCore, SeedableRng};
use rand_xoshiro::Xoshiro256PlusPlus;

use crate::Time;

/// The virtual time that a turn takes.
const TURN_NS: std::ops::Range<Time> = 50..100;

/// Who has turns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Runner(usize);

impl Runner {
    pub const ENGINE: Runner = Runner(0);

    pub fn of(task: u64) -> Runner {
        Runner(task as usize + 1)
    }

    /// Which task it is, if it is not the engine.
    pub fn task(self) -> Option<u64> {
        (self.0 as u64).checked_sub(1)
    }

    pub fn wake(self) {
        READY.with_borrow_mut(|ready| ready.wake(self));
    }

    /// Wakes this runner through its waker, which madsim's timers and tasks may do between two turns.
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

/// All runners of a run.
pub(crate) struct Ready {
    queue: Vec<Runner>,
    states: Vec<State>,
    /// Decides the schedule. It is separate from madsim's generator, which node code also draws from.
    rng: Option<Xoshiro256PlusPlus>,
    /// Set while the executor has yielded to madsim.
    executor: Option<Waker>,
    in_turn: bool,
    /// Whether a task was ever woken between two turns, which only madsim's timers and tasks can do.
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

    /// The engine has the first turn.
    pub fn begin(&mut self, seed: u64) {
        let mut rng = Xoshiro256PlusPlus::seed_from_u64(seed);
        // The schedule is the one that madsim's executor gives this seed, and madsim first draws a date and
        // picks its main task.
        rng.gen_range(0..365 * 24 * 3600_u64);
        rng.gen_range(0..1_usize);
        *self = Ready { states: vec![State::Runs], rng: Some(rng), ..Ready::new() };
    }

    fn rng(&mut self) -> &mut Xoshiro256PlusPlus {
        self.rng.as_mut().expect("the run has begun")
    }

    /// Samples the duration of a turn.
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

    /// The executor is running and needs no notification.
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

    /// One more task, which is ready.
    pub fn admit(&mut self, runner: Runner) {
        assert_eq!(runner.0, self.states.len(), "tasks are counted as they come");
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

    /// Samples one of the ready runners for the next turn.
    #[inline(always)]
    pub fn pick(&mut self) -> Runner {
        let count = self.queue.len();
        let place = self.rng().gen_range(0..count);
        let runner = self.queue.swap_remove(place);
        self.states[runner.0] = State::Runs;
        runner
    }

    /// The runner that was picked is about to be polled.
    pub fn begin_turn(&mut self) {
        self.in_turn = true;
    }

    /// A turn is over; it may have been the runner's last.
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
    fn wakes_come_to_one_turn_and_none_after_the_last() {
        let mut ready = Ready::new();
        let task = Runner::of(0);
        ready.begin(0);
        ready.admit(task);
        ready.wake(task);
        ready.ran(Runner::ENGINE, false);
        assert_eq!((ready.queue.len(), ready.pick()), (1, task));
        ready.wake(task);
        assert!(ready.is_empty(), "not while it runs");
        ready.ran(task, false);
        assert_eq!((ready.queue.len(), ready.pick()), (1, task));
        ready.wake(task);
        ready.ran(task, true);
        ready.wake(task);
        assert!(ready.is_empty());
    }
}
