//! One turn of the engine or of a task, the same in both modes.

use crate::engine::{Engine, Report};
use crate::ready::{READY, Ready, Runner};
use crate::shared::Shared;
use crate::task;

/// Gives the runner its turn. Returns the report if that turn ends the run.
#[inline(always)]
pub(super) fn turn(shared: Shared, engine: &mut Engine, runner: Runner) -> Option<Box<Report>> {
    READY.with_borrow_mut(Ready::begin_turn);
    let (report, last) = match runner.task() {
        Some(id) => (None, task::turn(shared, id)),
        None => (engine.turn(), false),
    };
    READY.with_borrow_mut(|ready| ready.ran(runner, last));
    report
}
