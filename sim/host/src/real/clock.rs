//! The clocks of a real machine. The monotonic clock is Linux's `CLOCK_BOOTTIME`, which keeps
//! running while the machine is suspended. Otherwise a lease would outlast its expiry time.
//!
//! `Instant`, tokio's timers and system timers all pause during suspension.

use std::time::{Duration, Instant};

use rustix::time::{ClockId, clock_gettime};

use crate::Mono;

/// The monotonic and awake clocks of one boot. Both start at zero.
#[derive(Clone, Copy)]
pub(super) struct SinceBootClocks {
    boottime_origin: Duration,
    awake_origin: Instant,
}

fn read_boottime() -> Duration {
    Duration::try_from(clock_gettime(ClockId::Boottime)).unwrap_or_default()
}

impl SinceBootClocks {
    pub(super) fn start() -> SinceBootClocks {
        let boottime_origin = read_boottime();
        SinceBootClocks { boottime_origin, awake_origin: Instant::now() }
    }

    /// The time since this boot started.
    pub(super) fn now(&self) -> Mono {
        Mono(crate::unit::nanos(read_boottime().saturating_sub(self.boottime_origin)))
    }

    /// The time since this boot started, excluding time spent suspended.
    pub(super) fn awake_time(&self) -> Mono {
        Mono(crate::unit::nanos(self.awake_origin.elapsed()))
    }
}
