//! The time after an injected error in which a node's exit is attributed to that error.

use std::ops::Range;

use crate::Time;

const GRACE_NS: Time = 1_000_000_000;

pub(super) struct ErrorGrace {
    error_at: Time,
    extension_ns: Time,
    /// The end of the latest delay, so that overlapping delays count once.
    delayed_until: Time,
    /// The part of the extension that stalled threads account for.
    stall_ns: Time,
}

impl ErrorGrace {
    pub fn new(error_at: Time) -> ErrorGrace {
        ErrorGrace { error_at, extension_ns: 0, delayed_until: error_at, stall_ns: 0 }
    }

    pub fn covers(&self, time: Time) -> bool {
        time <= self.error_at + GRACE_NS + self.extension_ns
    }

    /// Whether only the stall of a thread has kept it from ending.
    pub(crate) fn covers_only_by_stall(&self, time: Time) -> bool {
        self.covers(time) && !self.covers(time + self.stall_ns)
    }

    /// Adds a period in which a thread was stalled, which the exit may have been waiting for.
    pub(crate) fn extend_by_stall(&mut self, stall: Range<Time>) {
        let before_ns = self.extension_ns;
        self.extend(stall, Time::MAX);
        self.stall_ns += self.extension_ns - before_ns;
    }

    /// Adds a period in which a fault may have kept the node from exiting, as long as all extensions
    /// together stay below `total_max_ns`.
    pub fn extend(&mut self, delay: Range<Time>, total_max_ns: Time) {
        if self.covers(delay.start) {
            let new_ns = delay.end.saturating_sub(delay.start.max(self.delayed_until));
            self.extension_ns += new_ns.min(total_max_ns.saturating_sub(self.extension_ns));
            self.delayed_until = self.delayed_until.max(delay.end);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The extension of the grace period of an error at time 100.
    fn extension_ns(delays: &[Range<Time>], total_max_ns: Time) -> Time {
        let mut grace = ErrorGrace::new(100);
        for delay in delays {
            grace.extend(delay.clone(), total_max_ns);
        }
        (0..).take_while(|ns| grace.covers(101 + GRACE_NS + ns)).count() as Time
    }

    #[test]
    fn only_delays_within_the_grace_period_count_and_overlaps_count_once() {
        assert_eq!(extension_ns(&[], Time::MAX), 0);
        assert_eq!(extension_ns(&[50..110, 200..220, 200..220, 210..230], Time::MAX), 40);
        assert_eq!(extension_ns(&[200..210, 2 * GRACE_NS..3 * GRACE_NS], Time::MAX), 10);
        assert_eq!(extension_ns(&[200..220, 300..320], 25), 25);
    }
}
