//! The times in which no fault is active. Only in these can a replica be expected to catch up.

use std::ops::Range;

use seed::Time;
use seed::check::CheckView;

/// When the last fault ended. `None` before the first, and while one is active.
pub fn last_fault_end_ns(view: &CheckView<'_>) -> Option<Time> {
    view.fault_periods().last().map(|period| period.end).filter(|end| *end != Time::MAX)
}

/// The longest time without a fault between `since_ns` and now.
pub fn longest_fault_free_ns(since_ns: Time, view: &CheckView<'_>) -> Time {
    longest_gap(since_ns..view.now(), view.fault_periods())
}

/// `periods` are in order, and begin before the end of `span`.
fn longest_gap(span: Range<Time>, periods: &[Range<Time>]) -> Time {
    let periods = &periods[periods.partition_point(|period| period.end <= span.start)..];
    let starts = [span.start].into_iter().chain(periods.iter().map(|period| period.end));
    let ends = periods.iter().map(|period| period.start).chain([span.end]);
    starts.zip(ends).map(|(start, end)| end.saturating_sub(start)).max().unwrap_or(0)
}

#[test]
fn only_the_longest_gap_within_the_span_counts() {
    let periods = [10..20, 50..60, 65..Time::MAX];
    assert_eq!(longest_gap(3..9, &[]), 6);
    assert_eq!(longest_gap(15..30, &periods[..1]), 10, "from the end of a fault");
    assert_eq!(longest_gap(40..42, &periods[..1]), 2, "long after a fault");
    assert_eq!(longest_gap(15..99, &periods), 30, "until the next fault");
    assert_eq!(longest_gap(70..99, &periods), 0, "during a fault");
}
