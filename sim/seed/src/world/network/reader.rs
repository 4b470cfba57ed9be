//! A process that reads its connections slowly: at one rate over all of them, in the order of arrival, or not
//! at all.

use host::unit::Rate;

use crate::Time;
use crate::model::overlaps::Overlaps;
use crate::model::transfer_ns;
use crate::world::due::NetworkEvent;
use crate::world::env::Env;

/// How fast the process of one host reads.
#[derive(Default)]
pub(super) struct Reader {
    /// The lowest counts, and zero reads nothing.
    rates: Overlaps<Rate>,
    /// When it has read all messages that are scheduled.
    busy_until: Time,
    /// Counts the changes of `rates`, each of which voids what is scheduled.
    epoch: u64,
}

impl Reader {
    pub fn is_slow(&self) -> bool {
        !self.rates.is_empty()
    }

    /// The latest line of the plan that slows it.
    pub fn slowed_by(&self) -> Option<usize> {
        self.rates.latest()
    }

    pub fn epoch(&self) -> u64 {
        self.epoch
    }

    /// Sets the rate of a line, or removes it with `None`.
    pub fn set_rate(&mut self, now: Time, line: usize, rate: Option<Rate>) {
        match rate {
            Some(rate) => self.rates.put(line, rate),
            None => _ = self.rates.take(line),
        }
        self.epoch += 1;
        self.busy_until = now;
    }

    /// Schedules the time at which it has read a message of this size at an endpoint.
    pub fn schedule_read(&mut self, env: &mut Env, end: usize, bytes: u64) {
        let Some(rate) = self.rates.all().min().filter(|rate| rate.0 > 0) else { return };
        self.busy_until = self.busy_until.max(env.now()).saturating_add(transfer_ns(bytes, rate));
        env.scheduler.schedule(self.busy_until, NetworkEvent::Readable { end, epoch: self.epoch });
    }
}
