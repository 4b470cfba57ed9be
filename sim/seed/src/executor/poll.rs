//! One poll of the engine or of a task, shared by both executor modes.

use crate::engine::{Engine, Report};
use crate::ready::{READY, RunQueue, Runner};
use crate::shared::Shared;
use crate::task;

/// Polls the runner once. Returns the report if the run has ended.
#[inline(always)]
pub(super) fn poll_runner(
    shared: Shared,
    engine: &mut Engine,
    runner: Runner,
) -> Option<Box<Report>> {
    READY.with_borrow_mut(RunQueue::begin_poll);
    let (report, is_finished) = match runner.task() {
        Some(id) => (None, task::poll_task(shared, id)),
        None => (engine.poll(), false),
    };
    READY.with_borrow_mut(|ready| ready.end_poll(runner, is_finished));
    report
}
