//! The system clocks, derived from the host's simulated clocks, which drift and step.
//!
//! `CLOCK_MONOTONIC` and `CLOCK_BOOTTIME` restart when the host powers on, and keep running when a
//! process restarts. Only `CLOCK_BOOTTIME` counts the time that the host was suspended.
//!
//! Not supported: setting a clock. Not modelled: a pending timer that follows a step of its clock.

use std::time::Duration;

use host::{Clock, Mono};

use crate::abi::{ClockId, Errno, SysResult};

/// The uptime at which the first program starts.
const UPTIME_AT_START: Duration = Duration::from_secs(30);

/// The host's clocks when its first program started after it was powered on.
#[derive(Clone, Copy)]
pub struct BootTime {
    now: Mono,
    awake: Mono,
}

impl BootTime {
    pub fn now(clock: &Clock) -> BootTime {
        BootTime { now: clock.now(), awake: clock.awake() }
    }
}

#[derive(Clone)]
pub struct Clocks {
    pub host: Clock,
    pub boot_time: BootTime,
}

impl Clocks {
    /// The time in which deadlines are expressed.
    pub fn now(&self) -> Mono {
        self.host.now()
    }

    /// The deadline for a relative timeout.
    pub fn after(&self, timeout: Duration) -> Mono {
        self.now() + timeout
    }

    pub fn realtime(&self) -> Duration {
        Duration::from_nanos(self.host.wall().0)
    }

    pub fn monotonic(&self) -> Duration {
        self.host.awake().since(self.boot_time.awake) + UPTIME_AT_START
    }

    pub fn uptime(&self) -> Duration {
        self.now().since(self.boot_time.now) + UPTIME_AT_START
    }

    /// Reads a clock other than a CPU clock.
    pub fn read(&self, clock: ClockId) -> SysResult<Duration> {
        match clock {
            ClockId::CLOCK_REALTIME | ClockId::CLOCK_REALTIME_COARSE | ClockId::CLOCK_TAI => {
                Ok(self.realtime())
            }
            ClockId::CLOCK_MONOTONIC
            | ClockId::CLOCK_MONOTONIC_RAW
            | ClockId::CLOCK_MONOTONIC_COARSE => Ok(self.monotonic()),
            ClockId::CLOCK_BOOTTIME => Ok(self.uptime()),
            _ => Err(Errno::EINVAL),
        }
    }

    /// The deadline for an absolute time on `clock`.
    pub fn deadline_at(&self, clock: ClockId, time: Duration) -> SysResult<Mono> {
        Ok(self.after(time.saturating_sub(self.read(clock)?)))
    }

    /// The clocks with the ids 0 to 7 in nanoseconds, with 0 for the two CPU clocks.
    pub fn by_id(&self) -> [u64; 8] {
        let [realtime, monotonic, uptime] =
            [self.realtime(), self.monotonic(), self.uptime()].map(|time| time.as_nanos() as u64);
        [realtime, monotonic, 0, 0, monotonic, realtime, monotonic, uptime]
    }
}
