//! The times in which any fault was active.

use std::ops::Range;

use crate::Time;

#[derive(Default)]
pub(crate) struct FaultPeriods {
    periods: Vec<Range<Time>>,
    active_count: u64,
}

impl FaultPeriods {
    pub(crate) fn on_begin(&mut self, now: Time) {
        if self.active_count == 0 {
            self.periods.push(now..Time::MAX);
        }
        self.active_count += 1;
    }

    pub fn on_end(&mut self, now: Time) {
        self.active_count = self.active_count.checked_sub(1).expect("a fault ends only once");
        if self.active_count == 0 {
            self.periods.last_mut().expect("the fault has begun").end = now;
        }
    }

    pub(crate) fn first_began_at(&self) -> Option<Time> {
        self.periods.first().map(|period| period.start)
    }

    /// Whether any fault has been active at or after `time`.
    pub(crate) fn has_any_since(&self, time: Time) -> bool {
        self.periods.last().is_some_and(|period| period.end >= time)
    }

    /// In order, with overlapping faults joined. The last ends at `Time::MAX` while a fault is active.
    pub fn as_slice(&self) -> &[Range<Time>] {
        &self.periods
    }
}

#[test]
fn overlapping_faults_are_one_period() {
    let mut periods = FaultPeriods::default();
    periods.on_begin(1);
    periods.on_begin(2);
    periods.on_end(3);
    periods.on_end(4);
    periods.on_begin(7);
    assert_eq!(periods.as_slice(), [1..4, 7..Time::MAX]);
}
