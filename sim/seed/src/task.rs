//! Spawns and polls the tasks of simulated hosts.
//!
//! A task is polled only if its process is alive and not paused and its thread is free. A panic
//! kills the node's process, whose futures are then dropped. The world owns each future between
//! polls, so a paused host can be crashed. Nothing is dropped while the world is borrowed.

use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};

use host::backend::BoxFuture;
use performance::critical_path::Tracer;

use crate::panics::catch_node_panic;
use crate::ready::{wake_task_from_waker, with_run_queue};
use crate::shared::RunHandle;
use crate::world::{EngineEvent, Env, TaskFuture, TracingWaker, World};

/// A task polled more often than this within one virtual second is considered livelocked.
const POLLS_PER_SECOND_MAX: u64 = 1_000_000;

/// Wakes a task, unless its run has ended.
struct TaskWaker {
    run_handle: RunHandle,
    task: u64,
}

impl Wake for TaskWaker {
    fn wake(self: Arc<TaskWaker>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<TaskWaker>) {
        if self.run_handle.is_current() {
            wake_task_from_waker(self.task);
        }
    }
}

/// Spawns a task on a host and returns its id.
pub(crate) fn spawn_task(
    run_handle: RunHandle,
    world: &mut World,
    host: usize,
    thread: u32,
    name: &'static str,
    future: BoxFuture,
) -> u64 {
    let thread = (thread, world.cpus.thread_name(host, thread));
    let mut tracing_waker = None;
    world.env.trace(|tracer| {
        tracing_waker = Some(TracingWaker::new(host, tracer.on_spawn(host, thread.1, name)));
    });
    world.env.scheduler.spawn(host, thread, name, |task| TaskFuture {
        future,
        waker: Waker::from(Arc::new(TaskWaker { run_handle, task })),
        tracing_waker,
    })
}

/// Ends the run because a task wakes itself forever.
#[cold]
fn report_livelock(env: &mut Env, id: u64, polls: u64) {
    let task = env.scheduler.task(id);
    env.termination.set_livelock(format!(
        "task `{}` of {} wakes itself: {polls} polls within one virtual second",
        task.name(),
        env.hosts[task.host()].name()
    ));
    env.termination.request_stop();
    env.scheduler.wake_engine();
}

/// Polls a task that was taken from the run queue, if it may run.
#[inline(always)]
pub(crate) fn poll_task(shared: RunHandle, id: u64) {
    let has_finished = poll_if_admitted(shared, id);
    with_run_queue(|queue| queue.end_poll(id, has_finished));
}

/// Returns whether the task has finished.
#[inline(always)]
fn poll_if_admitted(shared: RunHandle, id: u64) -> bool {
    let mut world = shared.world();
    let World { env, cpus, .. } = &mut *world;
    if env.scheduler.task(id).is_done() {
        let dead = env.scheduler.task_mut(id).take_future();
        drop(world);
        let _ = catch_node_panic(|| drop(dead));
        return true;
    }
    if !cpus.admit_or_enqueue_task(env, id) {
        return false;
    }
    let now = env.now();
    env.stats.count_poll();
    let task = env.scheduler.task_mut(id);
    let polls = task.count_poll(now);
    if polls > POLLS_PER_SECOND_MAX && !env.termination.has_livelock() {
        report_livelock(env, id, polls);
        return false;
    }
    let host = task.host();
    let injected_panic = task.take_injected_panic();
    let boot = env.hosts[host].boot_number();
    if let Some(fault) = injected_panic {
        env.hosts[host].note_injected_panic();
        env.faults.add_effects(fault, 1);
    }
    let mut body = env.scheduler.begin_poll(id);
    drop(world);
    let polled = catch_node_panic(|| {
        assert!(injected_panic.is_none(), "a fault made this task panic");
        match &body.tracing_waker {
            None => body.future.as_mut().poll(&mut Context::from_waker(&body.waker)),
            Some(tracing_waker) => tracing_waker.poll((id, now), &mut body.future, &body.waker),
        }
    });
    let panicked = |panic| {
        shared.world().env.scheduler.schedule_in(0, EngineEvent::Panicked { host, boot, panic });
    };
    match polled {
        Ok(Poll::Pending) => {
            let scheduler = &mut shared.world().env.scheduler;
            scheduler.end_poll();
            scheduler.trace(Tracer::end_poll);
            scheduler.task_mut(id).restore_future(body);
            return false;
        }
        Ok(Poll::Ready(())) => {}
        Err(panic) => panicked(panic),
    }
    // A panic in Drop must not take the process down either.
    catch_node_panic(|| drop(body)).unwrap_or_else(panicked);
    let mut world = shared.world();
    world.env.scheduler.end_poll();
    world.finish_task(id);
    // Only now, because the task is the cause of those that have been joining it.
    world.env.trace(Tracer::end_poll);
    true
}
