//! madsim's clock, converted to the world's time. It drives `madsim::time` and the clocks of the
//! standard library. It is the same on all hosts, and no clock fault changes it. The executor keeps
//! it equal to the world's time whenever node code runs.

use std::pin::pin;
use std::task::{Context, Waker};
use std::time::{Duration, Instant};

use host::unit::nanos;
use madsim::time::TimeHandle;

use crate::Time;

/// A duration longer than any timer.
pub(crate) const FOREVER: Duration = Duration::from_secs(1 << 60);

/// A handle to madsim's clock and timers.
#[derive(Clone)]
pub(crate) struct MadsimClock {
    time_handle: TimeHandle,
    /// The reading of madsim's clock at the world's time 0.
    start_instant: Instant,
}

impl MadsimClock {
    /// Makes the present instant the world's time 0.
    pub(crate) fn starting_now() -> MadsimClock {
        let time_handle = TimeHandle::current();
        let start_instant = time_handle.now_instant();
        MadsimClock { time_handle, start_instant }
    }

    pub(crate) fn now(&self) -> Time {
        nanos(self.time_handle.now_instant() - self.start_instant)
    }

    /// Moves the clock forward and fires the timers that expire.
    #[inline(always)]
    pub(crate) fn advance(&self, ns: Time) {
        self.time_handle.advance(Duration::from_nanos(ns));
    }

    /// Wakes `waker` at `deadline`, or immediately if that has passed.
    pub(crate) fn wake_at(&self, deadline: Time, waker: &Waker) {
        let deadline = self.start_instant + Duration::from_nanos(deadline);
        let mut sleep = pin!(self.time_handle.sleep_until(deadline));
        // Unlike `sleep_until`, `reset` has no minimum of 1 ms.
        sleep.as_mut().reset(deadline);
        // The poll registers the timer, and madsim never cancels one.
        if sleep.poll(&mut Context::from_waker(waker)).is_ready() {
            waker.wake_by_ref();
        }
    }
}
