//! A task's turn.
//!
//! It asks the world whether the task may run (boot alive, not paused, thread free), counts the poll,
//! contains a panic as the end of that node's boot, and drops the future when the boot ends. The world keeps
//! the future between turns, so a paused host can be crashed; nothing is dropped while the world is lent.

use std::task::{Context, Poll};

use host::arm::BoxFuture;

use crate::panics::contained;
use crate::ready::{READY, Runner};
use crate::shared::Shared;
use crate::world::{Body, Due, Gate, Tap, World};

/// Starts a task of a host.
pub(crate) fn spawn(
    shared: Shared,
    world: &mut World,
    host: usize,
    thread: u32,
    what: &'static str,
    future: BoxFuture,
) -> u64 {
    let runner = Runner::of(world.tasks.len() as u64);
    let tap = world.observed.is_some().then(|| Tap::new(host));
    READY.with_borrow_mut(|ready| ready.admit(runner));
    world.add_task(host, thread, what, Body { future, waker: runner.waker(shared), tap })
}

/// Gives a task its turn. Whether that was its last.
#[inline(always)]
pub(crate) fn turn(shared: Shared, id: u64) -> bool {
    let mut world = shared.world();
    let doomed = match world.enter(id) {
        Gate::Dead => {
            let dead = world.tasks[id as usize].body.take();
            drop(world);
            let _ = contained(|| drop(dead));
            return true;
        }
        Gate::Wait => return false,
        Gate::Run => false,
        Gate::Panic => true,
    };
    let task = &mut world.tasks[id as usize];
    let host = task.host;
    let mut body = task.body.take().expect("a task that lives has its future");
    let boot = world.hosts[host].boot;
    world.current_waker = body.waker.data().addr();
    drop(world);
    let polled = contained(|| {
        assert!(!doomed, "a fault made this task panic");
        match &body.tap {
            None => body.future.as_mut().poll(&mut Context::from_waker(&body.waker)),
            Some(tap) => tap.poll(&mut body.future, &body.waker),
        }
    });
    let panicked = |text| {
        let mut world = shared.world();
        let now = world.now();
        world.schedule(now, Due::Panicked { host, boot, text });
    };
    match polled {
        Ok(Poll::Pending) => {
            let mut world = shared.world();
            (world.current, world.current_waker) = (None, 0);
            world.tasks[id as usize].body = Some(body);
            return false;
        }
        Ok(Poll::Ready(())) => {}
        Err(text) => panicked(text),
    }
    // A panic in Drop must not take the process down either.
    contained(|| drop(body)).unwrap_or_else(panicked);
    let mut world = shared.world();
    (world.current, world.current_waker) = (None, 0);
    if !world.tasks[id as usize].done {
        world.finish_task(id);
    }
    true
}
