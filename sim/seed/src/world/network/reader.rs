//! Slow readers: a process that reads all its connections at one combined rate, in order of
//! arrival, or does not read at all.

use hardware::overlaps::ActiveFaultValues;
use hardware::transfer_ns;
use host::unit::Rate;

use crate::Time;
use crate::world::env::Env;
use crate::world::scheduled_event::NetworkEvent;

/// The read rate limit of one host's process.
#[derive(Default)]
pub(super) struct SocketReadThrottle {
    /// The active rate limits. The lowest applies, and zero stops all reading.
    rate_limits: ActiveFaultValues<Rate>,
    /// When the process will have read all scheduled messages.
    busy_until: Time,
    /// Incremented on each change of `rate_limits`, which invalidates the scheduled reads.
    rate_generation: u64,
}

impl SocketReadThrottle {
    pub fn is_limited(&self) -> bool {
        !self.rate_limits.is_empty()
    }

    /// The most recent plan entry that slows this reader.
    pub(crate) fn limiting_plan_entry(&self) -> Option<usize> {
        self.rate_limits.latest_plan_entry()
    }

    pub(crate) fn rate_generation(&self) -> u64 {
        self.rate_generation
    }

    /// Sets a plan entry's rate limit, or removes it if `rate` is `None`.
    pub(crate) fn set_rate(&mut self, now: Time, plan_entry: usize, rate: Option<Rate>) {
        match rate {
            Some(rate) => self.rate_limits.put(plan_entry, rate),
            None => _ = self.rate_limits.take(plan_entry),
        }
        self.rate_generation += 1;
        self.busy_until = now;
    }

    /// Schedules the time at which a message of `bytes` bytes becomes readable at endpoint `end`.
    pub(crate) fn schedule_read(&mut self, env: &mut Env, end: usize, bytes: u64) {
        let Some(rate) = self.rate_limits.all().min().filter(|rate| rate.0 > 0) else { return };
        self.busy_until = self.busy_until.max(env.now()).saturating_add(transfer_ns(bytes, rate));
        env.scheduler.schedule(
            self.busy_until,
            NetworkEvent::ThrottledReadDue { endpoint: end, rate_generation: self.rate_generation },
        );
    }
}
