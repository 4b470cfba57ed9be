//! Stall detection. In a stall, clients are not done, no task is runnable, and the world has
//! nothing scheduled. That is a deadlock unless a task is waiting for a madsim timer, and those
//! cannot be inspected during the run. So the engine records the stall and continues, and the
//! executor decides after the run.

use crate::history::History;
use crate::outcome::{Class, Violation};
use crate::world::World;

/// The violation to report if a stall turns out to be a deadlock.
pub(crate) struct Stall {
    violation: Violation,
    /// The number of violations recorded before the stall.
    position: usize,
    /// The class of a failure that preceded the stall.
    earlier: Option<Class>,
}

impl Stall {
    pub(super) fn record(world: &World, history: &History, earlier: Option<Class>) -> Stall {
        let text = format!("all tasks are blocked: {}", world.waiters().join("; "));
        let violation =
            Violation { check: "kernel".into(), at_ns: world.now(), hosts: Vec::new(), text };
        Stall { violation, position: history.violations.len(), earlier }
    }

    /// Records the deadlock. Returns the class of the run's failure, which is that of an earlier one if any.
    pub(crate) fn confirm_as_deadlock(self, history: &mut History) -> Class {
        history.violations.insert(self.position, self.violation);
        self.earlier.unwrap_or(Class::Deadlock)
    }
}
