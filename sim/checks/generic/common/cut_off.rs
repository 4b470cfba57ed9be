//! Decides whether a wait that is still in progress when a measurement ends is an outage of
//! unknown length. Under load some request is nearly always in flight, so being unfinished is not
//! enough. Each group reports its answer as a `*_cut_off` metric, from which a study learns which
//! other metrics of the run are lower bounds.

use record::event::KernelEvent;
use seed::Time;
use seed::check::{Measure, ObservedEvent};

use super::metric;

/// A fault or an outage that begins within this time of the end of the load belongs to the phases
/// after it. Scenarios use this to measure a failover separately from the load.
pub const LAST_INSTANT_NS: Time = 1_000;
/// A wait is a stall only if it lasts this long, and `STALL_MEDIANS_MIN` times the median latency.
const STALL_NS_MIN: Time = 100_000_000;
const STALL_MEDIANS_MIN: u64 = 10;
/// A stall is routine, like one for each snapshot, if this many earlier ones were as long and ended.
const ROUTINE_STALLS_MIN: usize = 3;

/// Returns a metric that is 1 if `is_cut_off`, and 0 otherwise.
pub fn cut_off_metric(name: &'static str, is_cut_off: bool) -> Measure {
    metric::count(name, u64::from(is_cut_off))
}

/// The waits of one kind that have ended.
#[derive(Default)]
pub(crate) struct FinishedWaits {
    longest: Time,
    /// The start and end of each wait of at least `STALL_NS_MIN`, in order of their ends.
    long_waits: Vec<(Time, Time)>,
}

impl FinishedWaits {
    pub fn record(&mut self, start: Time, end: Time) {
        self.longest = self.longest.max(end - start);
        if end - start >= STALL_NS_MIN {
            self.long_waits.push((start, end));
        }
    }

    /// Whether a wait that has lasted for `age` is the longest so far, or a stall that is not
    /// routine.
    pub(crate) fn is_unusual(&self, age: Time, median_latency: Time) -> bool {
        let is_stall = age >= STALL_NS_MIN.max(STALL_MEDIANS_MIN.saturating_mul(median_latency));
        age > self.longest || (is_stall && self.count_stalls(age) < ROUTINE_STALLS_MIN)
    }

    /// Counts the stalls of at least `duration`. Overlapping waits belong to the same stall.
    fn count_stalls(&self, duration: Time) -> usize {
        let mut count = 0;
        let mut previous_end = 0;
        for &(start, end) in &self.long_waits {
            if end - start >= duration && start >= previous_end {
                count += 1;
                previous_end = end;
            }
        }
        count
    }
}

/// The faults after which the service has not yet been seen to work. Their outage may not even have
/// begun.
#[derive(Default)]
pub struct UnresolvedFaults {
    first_at: Option<Time>,
    latest_at: Time,
}

impl UnresolvedFaults {
    pub fn observe(&mut self, observed: &ObservedEvent<'_>) {
        if let Some(KernelEvent::Fault { .. }) = observed.get() {
            self.first_at.get_or_insert(observed.at);
            self.latest_at = observed.at;
        }
    }

    /// Records that a request succeeded. One from before a fault proves nothing, because its
    /// response may already have been on its way.
    pub fn on_success(&mut self, requested_at: Time) {
        if requested_at >= self.latest_at {
            self.first_at = None;
        }
    }

    /// Whether there is such a fault when the load ends at `end`.
    pub fn remain_at(&self, end: Time) -> bool {
        self.first_at.is_some_and(|at| end.saturating_sub(at) > LAST_INSTANT_NS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Time = 1_000_000;

    #[test]
    fn stall_is_unusual_until_three_separate_ones_have_ended() {
        let mut waits = FinishedWaits::default();
        for client in 0..5 {
            waits.record(client * MS, 700 * MS);
        }
        assert!(waits.is_unusual(500 * MS, MS), "five clients waited, but in one stall");
        assert!(!waits.is_unusual(20 * MS, MS));
        assert!(!waits.is_unusual(500 * MS, 200 * MS), "all requests are slow");
        waits.record(1_000 * MS, 1_700 * MS);
        waits.record(2_000 * MS, 2_700 * MS);
        assert!(!waits.is_unusual(500 * MS, MS));
        assert!(waits.is_unusual(701 * MS, MS));
    }
}
