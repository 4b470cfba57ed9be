//! Direct mode: a single madsim task polls every runner, and yields to madsim only to wait for a
//! distant timer. `madsim::time` and `madsim::rand` already work here.
//!
//! The mode ends after the first poll that spawns a madsim task. All tasks on this madsim node then
//! come from that one poll, so the node can be assigned to the polled task's host.

use std::future::poll_fn;
use std::task::Poll;

use madsim::runtime::{Handle, NodeHandle, Runtime};

use super::poll::poll_runner;
use crate::Time;
use crate::engine::{Engine, EngineReport};
use crate::madsim_clock::MadsimClock;
use crate::ready::{CURRENT_RUN_QUEUE, RunQueue, RunnableId};
use crate::shared::RunHandle;

const ALARM_OVERSHOOT_NS: Time = 50;

/// Why direct mode ended.
pub(super) enum DirectModeExit {
    RunFinished(Box<EngineReport>),
    MadsimTaskSpawned(PerHostModeHandover),
}

/// A run in which a madsim task has been spawned and not yet polled.
pub(super) struct PerHostModeHandover {
    pub engine: Box<Engine>,
    pub clock: MadsimClock,
    /// The runner that spawned the madsim task.
    pub spawning_runner: RunnableId,
}

/// Polls runners on `node` until direct mode ends, and leaves that node paused.
pub(super) fn run_direct_mode(
    runtime: &Runtime,
    node: &NodeHandle,
    shared: RunHandle,
    engine: Engine,
) -> DirectModeExit {
    let id = node.id();
    let task = node.spawn(async move {
        let exit = direct_mode_loop(shared, engine).await;
        // Otherwise `block_on` would run the spawned tasks before it returns.
        Handle::current().pause(id);
        exit
    });
    runtime.block_on(task).expect("nothing cancels the executor")
}

async fn direct_mode_loop(shared: RunHandle, mut engine: Engine) -> DirectModeExit {
    let metrics = Handle::current().metrics();
    let clock = MadsimClock::starting_now();
    let mut madsim_now = 0;
    let mut runnable = RunnableId::ENGINE;
    loop {
        if let Some(report) = poll_runner(shared, &mut engine, runnable) {
            return DirectModeExit::RunFinished(report);
        }
        let poll_ns = CURRENT_RUN_QUEUE.with_borrow_mut(RunQueue::sample_poll_ns);
        let slack = CURRENT_RUN_QUEUE.with_borrow(max_clock_lead_ns);
        let (mut now, lifecycle_changed) = {
            let mut world = shared.world();
            let now = world.now().saturating_add(poll_ns);
            world.env.scheduler.advance_to(now);
            (now, world.env.hosts.take_needs_madsim_sync())
        };
        // The engine runs node code only when it drops tasks.
        if (runnable != RunnableId::ENGINE || lifecycle_changed) && metrics.num_tasks() > 1 {
            return DirectModeExit::MadsimTaskSpawned(PerHostModeHandover {
                engine: Box::new(engine),
                clock,
                spawning_runner: runnable,
            });
        }
        while CURRENT_RUN_QUEUE.with_borrow(RunQueue::is_empty) {
            let alarm = shared
                .world()
                .env
                .scheduler
                .next_engine_alarm()
                .expect("every phase has a deadline");
            if alarm - now <= slack {
                now = alarm.saturating_add(ALARM_OVERSHOOT_NS);
            } else {
                wait_for_alarm(&clock, alarm).await;
                madsim_now = clock.now();
                now = now.max(madsim_now);
            }
            shared.world().env.scheduler.advance_to(now);
        }
        runnable = CURRENT_RUN_QUEUE.with_borrow_mut(RunQueue::pop_random);
        if runnable != RunnableId::ENGINE || now - madsim_now > slack {
            clock.advance(now - madsim_now);
            madsim_now = now;
        }
    }
}

/// How far the world's time may run ahead without consulting madsim's timers, which is slow. Only
/// the first timer of a run can be noticeably late, and by less than madsim's resolution of 1 ms.
fn max_clock_lead_ns(ready: &RunQueue) -> Time {
    if ready.was_ever_woken_by_madsim() { 100 } else { 400_000 }
}

/// Yields to madsim until `alarm`, or until a madsim timer wakes a host task.
async fn wait_for_alarm(clock: &MadsimClock, alarm: Time) {
    let mut armed = false;
    poll_fn(|cx| {
        if std::mem::replace(&mut armed, true) {
            CURRENT_RUN_QUEUE.with_borrow_mut(RunQueue::clear_executor_waker);
            return Poll::Ready(());
        }
        clock.wake_at(alarm, cx.waker());
        CURRENT_RUN_QUEUE.with_borrow_mut(|ready| ready.register_executor_waker(cx.waker()));
        Poll::Pending
    })
    .await;
}
