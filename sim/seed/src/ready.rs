//! Who is ready for a turn: the engine, and tasks that were woken. Like the world it lies in the run's
//! thread, so that waking somebody is a look at a byte and perhaps a push.
//!
//! Whoever is woken during their own turn is ready after it; whoever is woken twice has one turn.

use std::cell::RefCell;
use std::sync::Arc;
use std::task::{Wake, Waker};

use crate::shared::Shared;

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

    /// Wakes this runner from outside the world, for as long as the run goes on.
    pub fn waker(self, shared: Shared) -> Waker {
        Waker::from(Arc::new(Bell { shared, runner: self }))
    }
}

struct Bell {
    shared: Shared,
    runner: Runner,
}

impl Wake for Bell {
    fn wake(self: Arc<Bell>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Bell>) {
        if self.shared.is_here() {
            self.runner.wake();
        }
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
}

thread_local! {
    pub(crate) static READY: RefCell<Ready> = const { RefCell::new(Ready::new()) };
}

impl Ready {
    const fn new() -> Ready {
        Ready { queue: Vec::new(), states: Vec::new() }
    }

    /// The engine has the first turn.
    pub fn begin(&mut self) {
        *self = Ready { queue: Vec::new(), states: vec![State::Runs] };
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
            }
            State::Runs => *state = State::RunsWoken,
            State::Ready | State::RunsWoken | State::Over => {}
        }
    }

    /// How many are ready.
    pub fn count(&self) -> usize {
        self.queue.len()
    }

    /// The turn of the one at that place begins.
    pub fn pick(&mut self, place: usize) -> Runner {
        let runner = self.queue.swap_remove(place);
        self.states[runner.0] = State::Runs;
        runner
    }

    /// A turn is over; it may have been the runner's last.
    pub fn ran(&mut self, runner: Runner, last: bool) {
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
        let (mut ready, task) = (Ready::new(), Runner::of(0));
        ready.begin();
        ready.admit(task);
        ready.wake(task);
        ready.ran(Runner::ENGINE, false);
        assert_eq!((ready.count(), ready.pick(0)), (1, task));
        ready.wake(task);
        assert_eq!(ready.count(), 0, "not while it runs");
        ready.ran(task, false);
        assert_eq!((ready.count(), ready.pick(0)), (1, task));
        ready.wake(task);
        ready.ran(task, true);
        ready.wake(task);
        assert_eq!(ready.count(), 0);
    }
}
