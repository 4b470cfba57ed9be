//! One poll of the engine or of a task, shared by both executor modes.

use crate::engine::{Engine, Report};
use crate::ready::{READY, Ready, Runner};
use crate::shared::Shared;
use crate::task;

/// Polls the runner once. Returns the report if the run has ended.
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
