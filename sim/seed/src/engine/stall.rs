//! Stall detection. In a stall, clients are not done, no task is runnable, and the world has
//! nothing scheduled. That is a deadlock unless a task is waiting for a madsim timer, and those
//! cannot be inspected during the run. So the engine records the stall and continues, and the
//! executor decides after the run.

use crate::history::History;
use crate::outcome::{FailureClass, Violation};
use crate::world::World;

/// The violation to report if a stall turns out to be a deadlock.
pub(crate) struct SuspectedDeadlock {
    violation: Violation,
    /// The number of violations recorded before the stall.
    prior_violation_count: usize,
    /// The class of a failure that preceded the stall.
    earlier_failure_class: Option<FailureClass>,
}

impl SuspectedDeadlock {
    pub(super) fn capture(
        world: &World,
        history: &History,
        earlier_failure_class: Option<FailureClass>,
    ) -> SuspectedDeadlock {
        let text = format!("all tasks are blocked: {}", world.describe_blocked_tasks().join("; "));
        let violation =
            Violation { check: "kernel".into(), at_ns: world.now(), hosts: Vec::new(), text };
        SuspectedDeadlock {
            violation,
            prior_violation_count: history.violations.len(),
            earlier_failure_class,
        }
    }

    /// Records the deadlock. Returns the class of the run's failure, which is that of an earlier
    /// one if any.
    pub(crate) fn confirm_as_deadlock(self, history: &mut History) -> FailureClass {
        history.violations.insert(self.prior_violation_count, self.violation);
        self.earlier_failure_class.unwrap_or(FailureClass::Deadlock)
    }
}
