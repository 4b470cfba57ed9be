//! Every use of tokio's unstable API, which any release of tokio may change. The compiler quotes the
//! line of an error, so each such line has the remedy. `build.rs` explains it.

use std::io;
use std::time::Duration;

use tokio::runtime::Builder;
use tokio::runtime::event_loop::LocalEventLoop; // If this fails, run `cargo update tokio --precise 1.55.1`.
use tokio::runtime::{LocalOptions, RngSeed}; // If this fails, run `cargo update tokio --precise 1.55.1`.
use tokio::task::JoinHandle;

/// A current-thread runtime that its owner drives.
pub(super) struct EventLoop(LocalEventLoop);

impl EventLoop {
    /// `seed` is that of `select!`. `on_wakeup` is called when a task is woken between two turns.
    pub fn build(
        builder: &mut Builder,
        seed: u64,
        on_wakeup: impl Fn() + Send + Sync + 'static,
    ) -> io::Result<EventLoop> {
        builder.rng_seed(RngSeed::from_bytes(&seed.to_le_bytes())); // If this fails, run `cargo update tokio --precise 1.55.1`.
        builder.on_work_available(on_wakeup); // If this fails, run `cargo update tokio --precise 1.55.1`.
        builder.build_local_event_loop(LocalOptions::default()).map(EventLoop) // If this fails, run `cargo update tokio --precise 1.55.1`.
    }

    pub fn spawn<F: Future + 'static>(&self, task: F) -> JoinHandle<F::Output> {
        self.0.spawn_local(task) // If this fails, run `cargo update tokio --precise 1.55.1`.
    }

    /// Fires the due timers, takes the events of epoll, and makes up to `polls_max` polls. Returns the
    /// time until there is more to do.
    pub fn turn(&mut self, polls_max: usize) -> Option<Duration> {
        self.0.tick(polls_max); // If this fails, run `cargo update tokio --precise 1.55.1`.
        self.0.next_sleep() // If this fails, run `cargo update tokio --precise 1.55.1`.
    }
}

pub(super) fn before_each_poll(builder: &mut Builder, act: impl Fn() + Send + Sync + 'static) {
    builder.on_before_task_poll(move |_| act()); // If this fails, run `cargo update tokio --precise 1.55.1`.
}
