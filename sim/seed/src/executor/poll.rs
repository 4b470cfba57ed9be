//! One poll of the engine or of a task, shared by both executor modes.

use crate::engine::{Engine, EngineReport};
use crate::ready::{CURRENT_RUN_QUEUE, RunQueue, RunnableId};
use crate::shared::RunHandle;
use crate::task;

/// Polls the runner once. Returns the report if the run has ended.
#[inline(always)]
pub(super) fn poll_runner(
    shared: RunHandle,
    engine: &mut Engine,
    runnable: RunnableId,
) -> Option<Box<EngineReport>> {
    CURRENT_RUN_QUEUE.with_borrow_mut(RunQueue::begin_poll);
    let (report, is_finished) = match runnable.task_id() {
        Some(id) => (None, task::poll_task(shared, id)),
        None => (engine.poll(), false),
    };
    CURRENT_RUN_QUEUE.with_borrow_mut(|ready| ready.end_poll(runnable, is_finished));
    report
}
