//! Threads that sleep. One that has had nothing to do takes `profile.thread_wake` to begin what another
//! thread hands to it. What the machine answers (a frame, a sync, a timer) does not wait for that: those
//! times are measured from task to task, and have it in them. Nor has a thread fallen asleep that ran less
//! than one usual waking ago.
//!
//! Each waking is drawn by host, thread, virtual millisecond and order; without the constant nothing is
//! drawn. Left out: that threads which wake at once compete for cores.

use xxhash_rust::xxh3::xxh3_64;

use super::{Due, World};
use crate::Time;
use crate::draw::{Weather, mix};

/// How a thread sleeps.
#[derive(Default)]
pub(crate) struct Sleep {
    /// When it ran last, or will have woken.
    awake_at: Time,
    weather: Weather,
}

impl World {
    /// Whether the task's thread has yet to wake; if so the task waits for it.
    pub(super) fn is_asleep(&mut self, id: u64) -> bool {
        let host = self.tasks[id as usize].host;
        let number = self.tasks[id as usize].thread;
        let now = self.now();
        let who = self.identity(host);
        let boot = self.hosts[host].boot;
        let task = &mut self.tasks[id as usize];
        let wake = &self.profile.hardware.thread_wake;
        let thread = &mut self.hosts[host].threads[number as usize];
        let sleep = &mut thread.sleep;
        let awake = sleep.awake_at..=sleep.awake_at.saturating_add(wake.at_ppm(500_000));
        if std::mem::take(&mut task.answered) || awake.contains(&now) {
            sleep.awake_at = now;
            return false;
        }
        if now > sleep.awake_at {
            let key = mix(who, xxh3_64(thread.name.as_bytes()));
            sleep.awake_at =
                now.saturating_add(wake.at(sleep.weather.draw(&self.draws, "wake", key, now)));
        }
        let at = sleep.awake_at;
        task.answered = true;
        if !std::mem::replace(&mut task.gated, true) {
            thread.gated.push(id);
        }
        self.schedule(at, Due::CoreBack { host, boot, thread: number });
        true
    }
}
