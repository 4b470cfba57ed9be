//! What the clocks of the standard library show on a host of a `Sim`.
//!
//! They are the host's own, with all its faults. But madsim's timers run on one clock for all hosts, and
//! take their deadlines from `Instant`. On the host's clock they would seem to fire early or late. So
//! once a host turns out to use madsim, its clocks run at the true rate, and clock faults miss it.

use std::time::Duration;

use crate::shared::world_if_available;

/// A clock of `clock_gettime`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum StdClock {
    /// `CLOCK_MONOTONIC`, which stops while the host is suspended.
    Monotonic,
    /// `CLOCK_BOOTTIME`, which does not.
    Boottime,
    /// `CLOCK_REALTIME`.
    Realtime,
}

/// The clocks of one host. It works only on the thread of its run.
#[derive(Clone, Copy)]
pub struct StdClocks {
    host: usize,
}

impl StdClocks {
    /// # Panics
    /// Unless the caller is a task of a run that has the host.
    pub fn of_host(name: &str) -> StdClocks {
        let host = world_if_available().and_then(|world| world.env.hosts.index_of(name));
        StdClocks { host: host.expect("the host is in this thread's run") }
    }

    /// Returns `None` inside a call of the simulator, and after the run.
    pub fn read(self, clock: StdClock) -> Option<Duration> {
        let world = &mut *world_if_available()?;
        world.env.scheduler.sync_with_madsim();
        let now = world.now();
        let own = &world.clocks[self.host];
        let usage = world.madsim_usage.clock_mut(self.host);
        let reading = match clock {
            StdClock::Realtime if usage.follows_madsim => world.clocks.true_wall_ns(now),
            StdClock::Realtime => own.read_wall(&mut world.env).0,
            // The lead keeps the clock from going back at the moment of the change.
            _ if usage.follows_madsim => {
                let madsim = madsim::time::TimeHandle::try_current()?.elapsed();
                return Some(madsim + Duration::from_nanos(usage.lead_ns));
            }
            StdClock::Monotonic => own.since_start(own.read_awake_time(&mut world.env)),
            StdClock::Boottime => own.since_start(own.read_mono(&mut world.env)),
        };
        if clock != StdClock::Realtime {
            usage.lead_ns = usage.lead_ns.max(reading.saturating_sub(now));
        }
        Some(Duration::from_nanos(reading))
    }

    /// Makes the clocks run at the rate of madsim's for the rest of the run.
    pub fn follow_madsim(self) {
        if let Some(mut world) = world_if_available() {
            world.madsim_usage.clock_mut(self.host).follows_madsim = true;
        }
    }

    /// Whether [`Self::follow_madsim`] has been called.
    pub fn follows_madsim(self) -> bool {
        world_if_available().is_some_and(|world| world.madsim_usage.follows_madsim(self.host))
    }
}

/// The true date of this thread's run, for code that belongs to no host.
pub fn true_realtime() -> Option<Duration> {
    let mut world = world_if_available()?;
    world.env.scheduler.sync_with_madsim();
    Some(Duration::from_nanos(world.clocks.true_wall_ns(world.now())))
}
