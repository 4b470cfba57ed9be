//! Direct mode: a single madsim task polls every task, and yields to madsim only to wait for a
//! distant timer. `madsim::time` and `madsim::rand` already work here.
//!
//! The mode ends after the first poll that creates a madsim task, socket or file. Everything on this
//! madsim node then comes from that one poll, so the node can be assigned to the polled task's host.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;

use madsim::runtime::{Handle, NodeHandle, Runtime};
use util::model_bug;

use super::madsim_net::MadsimNet;
use crate::Time;
use crate::engine::{Engine, EngineReport};
use crate::madsim_clock::MadsimClock;
use crate::panics::set_in_madsim_timers;
use crate::ready::{RunQueue, waker_call_count, with_run_queue};
use crate::shared::RunHandle;
use crate::task::poll_task;

/// An idle clock jumps this far past the next event, as madsim's does.
const JUMP_OVERSHOOT_NS: Time = 50;
/// The most that madsim's clock advances at a time, while no task is known to use its timers. The
/// first timer of a run can be late by this much, which is less than madsim's resolution of 1 ms.
const MADSIM_STEP_NS: Time = 400_000;
/// Yielding to madsim costs about as much as this many steps.
const MADSIM_STEPS_MAX: Time = 16;
/// The longest jump that does not yield to madsim, once a task has used its timers.
const EXACT_JUMP_MAX_NS: Time = 100;

/// Why direct mode ended.
pub(super) enum DirectModeExit {
    RunFinished(Box<EngineReport>),
    NeedsNodePerHost(PerHostModeHandover),
}

/// A run that has just created its first madsim task, socket or file.
pub(super) struct PerHostModeHandover {
    pub engine: Box<Engine>,
    pub clock: MadsimClock,
    /// The task that created it, or `None` if a `Drop` did while the engine ran.
    pub last_task: Option<u64>,
}

/// Polls tasks on `node` until direct mode ends, and leaves that node paused.
pub(super) fn run_direct_mode(
    runtime: &Runtime,
    node: &NodeHandle,
    net: Arc<MadsimNet>,
    shared: RunHandle,
    engine: Engine,
) -> DirectModeExit {
    let id = node.id();
    let task = node.spawn(async move {
        let exit = direct_mode_loop(&net, shared, engine).await;
        // Otherwise `block_on` would run the spawned tasks before it returns.
        Handle::current().pause(id);
        exit
    });
    runtime.block_on(task).expect("nothing cancels the executor")
}

async fn direct_mode_loop(
    net: &MadsimNet,
    shared: RunHandle,
    mut engine: Engine,
) -> DirectModeExit {
    let metrics = Handle::current().metrics();
    let mut madsim = MadsimTimers { clock: MadsimClock::starting_now(), now: 0, are_used: false };
    let first_fs_use_at = shared.world().madsim_usage.fs_enabled_at().unwrap_or(Time::MAX);
    let mut now = 0;
    let mut needs_engine = true;
    let last_task = loop {
        if needs_engine {
            if let Some(mut report) = engine.poll() {
                report.suspected_deadlock.take_if(|_| madsim.are_used);
                return DirectModeExit::RunFinished(report);
            }
            // The engine runs node code only when it drops tasks.
            if shared.world().env.hosts.take_needs_madsim_sync() && metrics.num_tasks() > 1 {
                break None;
            }
        }
        if let Some(turn) = with_run_queue(RunQueue::pop_random) {
            madsim.advance_to(now);
            poll_task(shared, turn.task);
            now = now.saturating_add(turn.duration_ns);
            let mut world = shared.world();
            world.env.scheduler.advance_to(now);
            needs_engine = world.needs_engine() || engine.must_end(&world);
            let needs_nodes = now > first_fs_use_at || world.madsim_usage.allows_created_nodes;
            if metrics.num_tasks() > 1 || net.has_sockets() || needs_nodes {
                break Some(turn.task);
            }
            continue;
        }
        let next_event_at = engine.on_idle();
        if !madsim.step_towards(&mut now, next_event_at) {
            madsim.wait_until(next_event_at).await;
            now = now.max(madsim.now);
        }
        if model_bug!("idle_uses_stale_time") {
            shared.world().env.scheduler.advance_to(madsim.now);
        }
        shared.world().env.scheduler.advance_to(now);
        needs_engine = next_event_at <= now;
    };
    engine.forget_suspected_deadlock();
    let engine = Box::new(engine);
    DirectModeExit::NeedsNodePerHost(PerHostModeHandover { engine, clock: madsim.clock, last_task })
}

/// Moves madsim's clock along with the world's, which fires madsim's timers. They cannot be
/// inspected, and only madsim's executor can jump to exactly the next one.
struct MadsimTimers {
    clock: MadsimClock,
    /// The reading of `clock`.
    now: Time,
    /// Whether a timer has woken a task.
    are_used: bool,
}

impl MadsimTimers {
    #[inline(always)]
    fn advance_to(&mut self, now: Time) {
        let waker_calls = waker_call_count();
        set_in_madsim_timers(true);
        self.clock.advance(now - self.now);
        set_in_madsim_timers(false);
        self.now = now;
        self.are_used |= waker_call_count() != waker_calls;
    }

    /// Moves `now` to the event at `event_at`, or as far as a timer needs. Returns `false`, and does
    /// nothing, if that is left to [`Self::wait_until`].
    #[inline]
    fn step_towards(&mut self, now: &mut Time, event_at: Time) -> bool {
        let jump_max =
            if self.are_used { EXACT_JUMP_MAX_NS } else { MADSIM_STEPS_MAX * MADSIM_STEP_NS };
        if event_at.saturating_sub(*now) > jump_max {
            return false;
        }
        while event_at.saturating_sub(self.now) > MADSIM_STEP_NS {
            *now = (*now).max(self.now + MADSIM_STEP_NS);
            self.advance_to(*now);
            if self.are_used {
                return true;
            }
        }
        *now = (*now).max(event_at.saturating_add(JUMP_OVERSHOOT_NS));
        true
    }

    /// Yields to madsim until `deadline`, or until one of its timers wakes a task.
    async fn wait_until(&mut self, deadline: Time) {
        let waker_calls = waker_call_count();
        let mut is_armed = false;
        set_in_madsim_timers(true);
        poll_fn(|cx| {
            if std::mem::replace(&mut is_armed, true) {
                with_run_queue(RunQueue::clear_executor_waker);
                return Poll::Ready(());
            }
            self.clock.wake_at(deadline, cx.waker());
            with_run_queue(|queue| queue.register_executor_waker(cx.waker()));
            Poll::Pending
        })
        .await;
        set_in_madsim_timers(false);
        self.now = self.clock.now();
        self.are_used |= waker_call_count() != waker_calls;
    }
}
