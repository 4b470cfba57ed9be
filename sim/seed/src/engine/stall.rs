//! A stall: clients are not done, no task is runnable, and the world has nothing scheduled. That is a
//! deadlock unless a task waits for one of madsim's timers, which cannot be inspected while the run
//! goes on. So the engine records the stall and continues, and the executor decides after the run.

use super::Report;
use crate::history::History;
use crate::outcome::{Class, Violation};
use crate::world::World;

/// What the verdict says if a stall turns out to be a deadlock.
pub(crate) struct Stall {
    violation: Violation,
    /// The number of violations that came before it.
    position: usize,
    /// The class of a failure that came before it.
    earlier: Option<Class>,
}

impl Stall {
    pub(super) fn record(world: &World, history: &History, earlier: Option<Class>) -> Stall {
        let text = format!("nothing is to come: {}", world.waiters().join("; "));
        let violation =
            Violation { check: "kernel".into(), at_ns: world.now(), hosts: Vec::new(), text };
        Stall { violation, position: history.violations.len(), earlier }
    }

    /// Makes the deadlock the run's failure, unless one came before it.
    pub(crate) fn confirm_as_deadlock(self, report: &mut Report, history: &mut History) {
        report.class = self.earlier.or(Some(Class::Deadlock));
        history.violations.insert(self.position, self.violation);
    }
}
