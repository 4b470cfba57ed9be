//! A thread of a host: the task that holds it, the tasks that wait for it, and its wake-up latency.
//!
//! An idle thread takes `profile.thread_wake` to start a task that another thread has woken. This
//! latency does not apply to a task that the kernel wakes (for a message, an fsync or a timer),
//! because those times are measured from task to task and already include it. A thread that ran
//! less than the median latency ago is not idle.
//!
//! Each wake-up's sample is keyed by host, thread, virtual millisecond and ordinal. Not modelled:
//! competition for cores between threads that wake at the same time.

use hardware::draw::{JitterStream, hash_pair};
use xxhash_rust::xxh3::xxh3_64;

use crate::Time;
use crate::ready::wake_task;
use crate::world::env::Env;
use crate::world::scheduler::Scheduler;

/// A simulated thread.
#[derive(Default)]
pub(super) struct Thread {
    name: &'static str,
    /// The task that holds the thread, and its number of holds.
    holder: Option<(u64, u32)>,
    /// Tasks that were woken and could not run.
    waiting_tasks: Vec<u64>,
    /// When the thread last ran, or when its current wake-up completes.
    last_active_at: Time,
    /// When the last wake-up completes. A task that the kernel wakes may run before that.
    wake_ups_end_at: Time,
    wake_jitter: JitterStream,
}

impl Thread {
    pub fn new(name: &'static str) -> Thread {
        Thread { name, ..Thread::default() }
    }

    pub fn name(&self) -> &'static str {
        self.name
    }

    /// The key of the thread's random streams.
    pub(crate) fn name_hash(&self) -> u64 {
        xxh3_64(self.name.as_bytes())
    }

    pub(crate) fn is_held_by_other(&self, task: u64) -> bool {
        self.holder.is_some_and(|(holder, _)| holder != task)
    }

    /// Whether a task is queued although no task holds the thread and no wake-up is under way.
    pub(crate) fn has_forgotten_task(&self, env: &Env) -> bool {
        // The event that ends a wake-up may be due, but not yet handled.
        let is_waking = self.wake_ups_end_at >= env.now()
            || (!env.profile.hardware.thread_wake.is_zero() && env.scheduler.has_due_event());
        let is_live = |task: &u64| !env.scheduler.task(*task).is_done();
        self.holder.is_none() && !is_waking && self.waiting_tasks.iter().any(is_live)
    }

    pub(crate) fn hold_for_task(&mut self, task: u64) {
        self.holder = Some((task, self.holder.map_or(0, |(_, holds)| holds) + 1));
    }

    /// Ends up to `count` holds of the task. Returns whether that frees the thread.
    pub fn release(&mut self, task: u64, count: u32) -> bool {
        let Some((holder, holds)) = &mut self.holder else { return false };
        if *holder != task {
            return false;
        }
        *holds = holds.saturating_sub(count);
        self.holder.take_if(|(_, holds)| *holds == 0).is_some()
    }

    /// Queues the task on this thread. Returns false if it was already queued.
    pub fn enqueue(&mut self, scheduler: &mut Scheduler, task: u64) -> bool {
        let is_new = !scheduler.task_mut(task).set_queued_on_thread(true);
        if is_new {
            self.waiting_tasks.push(task);
        }
        is_new
    }

    /// Wakes all tasks that wait for this thread.
    pub(crate) fn wake_waiting_tasks(&mut self, scheduler: &mut Scheduler) {
        for task in std::mem::take(&mut self.waiting_tasks) {
            scheduler.task_mut(task).set_queued_on_thread(false);
            wake_task(task);
        }
    }

    /// Wakes the waiting tasks that may run: only the holder, if there is one.
    pub(crate) fn wake_runnable_tasks(&mut self, scheduler: &mut Scheduler) {
        let Some((holder, _)) = self.holder else { return self.wake_waiting_tasks(scheduler) };
        self.waiting_tasks.retain(|task| *task != holder);
        if scheduler.task_mut(holder).set_queued_on_thread(false) {
            wake_task(holder);
        }
    }

    /// Returns when the thread's wake-up completes, or `None` if it can poll the task immediately.
    pub(crate) fn begin_wake_up(&mut self, env: &mut Env, host: usize, task: u64) -> Option<Time> {
        let now = env.now();
        let latency = &env.profile.hardware.thread_wake;
        let awake =
            self.last_active_at..=self.last_active_at.saturating_add(latency.at_ppm(500_000));
        let task = env.scheduler.task_mut(task);
        if task.take_woken_by_kernel() || awake.contains(&now) {
            self.last_active_at = now;
            return None;
        }
        if now > self.last_active_at {
            let key = hash_pair(env.hosts.rng_key(host), self.name_hash());
            let sample = self.wake_jitter.sample(&env.rng_streams, "wake", key, now);
            self.last_active_at = now.saturating_add(latency.sample_ns(sample));
        }
        self.wake_ups_end_at = self.wake_ups_end_at.max(self.last_active_at);
        task.set_woken_by_kernel();
        Some(self.last_active_at)
    }
}
