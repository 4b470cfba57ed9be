//! Finds latency or throughput that gets worse under a steady load, or stays worse after the faults.

use std::ops::Range;

use performance::series::OperationClass;
use seed::Time;
use util::statistics::quantile;

use super::calm::{Operations, Timeline, split};
use super::warning::{Warning, curve_over, format_latency};

/// The fewest operations that are compared with those at another time. The ratio is high enough for so few.
const COMPARED_OPERATIONS_MIN: usize = 10;
/// The fewest in each quarter of a drift.
const OPERATIONS_MIN: usize = 20;
/// In a shorter time, a few slow fsyncs look like a trend.
const DRIFT_NS_MIN: Time = 2_000_000_000;
/// A smaller difference is not worth a warning, whatever the ratio.
const DIFFERENCE_NS_MIN: Time = 1_000_000;
/// Latency that grows with all work done so far rises by less than twofold in the second half of a run.
const DRIFT_PERCENT_MIN: Time = 150;
/// Higher, because another leader may be further away, or may need requests to be forwarded.
const AFTER_FAULTS_PERCENT_MIN: Time = 300;
/// The time without faults that a service gets to catch up, and for which it must then be slow.
const CATCH_UP_NS_MIN: Time = 750_000_000;
const CLASSES: [(OperationClass, &str); 3] = [
    (OperationClass::Write, "write"),
    (OperationClass::Read, "read"),
    (OperationClass::Other, "command"),
];
const BOUND: &str = "slowdowns <= 0";

/// The latencies of each of `CLASSES` without faults, if it has enough operations.
#[derive(Clone, Copy)]
pub(super) struct NormalLatencies([Option<Quartiles>; 3]);

impl NormalLatencies {
    pub fn of(operations: &Operations, period: &Range<Time>) -> NormalLatencies {
        NormalLatencies(
            CLASSES.map(|(class, _)| {
                Quartiles::of(operations, class, period, COMPARED_OPERATIONS_MIN)
            }),
        )
    }

    /// Those before the first fault.
    pub fn before_faults(timeline: &Timeline<'_>) -> Option<NormalLatencies> {
        Some(NormalLatencies::of(
            timeline.operations,
            &(timeline.load.start..timeline.disturbances.first()?.start),
        ))
    }
}

#[derive(Clone, Copy)]
struct Quartiles {
    lower: Time,
    median: Time,
    upper: Time,
}

impl Quartiles {
    fn of(
        operations: &Operations,
        class: OperationClass,
        period: &Range<Time>,
        count_min: usize,
    ) -> Option<Quartiles> {
        let mut sorted: Vec<Time> =
            operations.ending_in(period).iter().filter_map(|it| it.latency_of(class)).collect();
        sorted.sort_unstable();
        let at = |ppm| quantile(&sorted, ppm).copied().filter(|_| sorted.len() >= count_min);
        Some(Quartiles { lower: at(250_000)?, median: at(500_000)?, upper: at(750_000)? })
    }

    /// The middle halves must not overlap, or the median of a mix of fast and slow operations could jump by
    /// chance.
    fn is_slower_than(self, other: Quartiles, percent: Time) -> bool {
        self.median >= (other.median * percent / 100).max(other.median + DIFFERENCE_NS_MIN)
            && self.lower > other.upper
    }
}

fn latency_curve(
    operations: &Operations,
    (class, name): (OperationClass, &str),
    period: &Range<Time>,
) -> String {
    curve_over(&format!("{name} p50"), period, |column| {
        Some(Quartiles::of(operations, class, column, 1)?.median as f64)
    })
}

fn latency_drift(
    operations: &Operations,
    (class, name): (OperationClass, &str),
    stretch: &Range<Time>,
) -> Option<Warning> {
    let quarters =
        split::<4>(stretch).map(|it| Quartiles::of(operations, class, &it, OPERATIONS_MIN));
    let [Some(first), Some(second), Some(third), Some(last)] = quarters else { return None };
    let never_falls =
        [first, second, third, last].windows(2).all(|it| it[1].median * 5 >= it[0].median * 4);
    // A slow last quarter alone may be a background job that would have ended.
    let is_lasting = third.median * 4 >= first.median * 5;
    (never_falls && is_lasting && last.is_slower_than(first, DRIFT_PERCENT_MIN)).then(|| Warning {
        at_ns: stretch.end,
        subject: format!("{name} latency rises under a steady load"),
        detail: format!(
            "its median goes from {} in the first quarter of a time without faults to {} in the last",
            format_latency(first.median),
            format_latency(last.median)
        ),
        certainty: "The rise is certain, but it may be due to more data, and may level off".into(),
        curve: latency_curve(operations, (class, name), stretch),
        bound: BOUND.into(),
    })
}

/// Finds what a median hides, such as stalls that get longer.
fn throughput_drift(operations: &Operations, stretch: &Range<Time>) -> Option<Warning> {
    let count_in = |period: &Range<Time>| {
        operations.ending_in(period).iter().filter(|it| it.is_answered()).count()
    };
    let waited_in = |period| {
        operations.ending_in(period).iter().map(|it| it.ended_ns - it.invoked_ns).sum::<Time>()
    };
    let quarters = split::<4>(stretch);
    let counts = quarters.each_ref().map(count_in);
    let has_fallen = counts.is_sorted_by(|a, b| a > b)
        && counts[3] >= OPERATIONS_MIN
        && counts[0] >= 2 * counts[3];
    // Clients that finish or pause lower the throughput too, but they wait less.
    let is_held_up = waited_in(&quarters[3])
        > waited_in(&quarters[0]).max((quarters[3].end - quarters[3].start) / 2);
    (has_fallen && is_held_up).then(|| Warning {
        at_ns: stretch.end,
        subject: "throughput falls under a steady load".into(),
        detail: format!(
            "{} operations succeed in the first quarter of a time without faults, and {} in the last",
            counts[0] as u64 * operations.stride(),
            counts[3] as u64 * operations.stride()
        ),
        certainty: "The fall is certain, but it may be due to more data, and may level off".into(),
        curve: curve_over("throughput", stretch, |column| Some(count_in(column) as f64)),
        bound: BOUND.into(),
    })
}

pub(super) fn drift(operations: &Operations, stretch: &Range<Time>) -> Option<Warning> {
    if stretch.end - stretch.start < DRIFT_NS_MIN {
        return None;
    }
    let latency = CLASSES.into_iter().find_map(|class| latency_drift(operations, class, stretch));
    latency.or_else(|| throughput_drift(operations, stretch))
}

/// Compares the second half of the time between the last fault and `end` with `normal`.
pub(super) fn after_faults(
    timeline: &Timeline<'_>,
    normal: NormalLatencies,
    end: Time,
) -> Option<Warning> {
    let Timeline { load, disturbances, operations } = timeline;

    let quiet_from = disturbances.iter().filter(|it| it.start < end).map(|it| it.end).max()?;
    if end.checked_sub(quiet_from)? < 2 * CATCH_UP_NS_MIN {
        return None;
    }
    let [_, after] = split(&(quiet_from..end));
    CLASSES.into_iter().zip(normal.0).find_map(|((class, name), before)| {
 let before = before?;
 let after = Quartiles::of(operations, class, &after, COMPARED_OPERATIONS_MIN)?;
        after.is_slower_than(before, AFTER_FAULTS_PERCENT_MIN).then(|| Warning {
            at_ns: end,
            subject: format!("{name} latency does not come back after a fault"),
            detail: format!(
                "its median is {} without faults, and {} after the last",
                format_latency(before.median),
                format_latency(after.median)
            ),
            certainty: format!(
                "This is not certain: the load went on for only {:.1} s after it, and the service may still be catching up",
                (end - quiet_from) as f64 / 1e9
            ),
            curve: latency_curve(operations, (class, name), &(load.start..end)),
            bound: BOUND.into(),
        })
    })
}

#[cfg(test)]
mod tests {
    use super::super::calm::tests::{MS, steady_writes};
    use super::*;

    const SECOND: Time = 1_000 * MS;

    #[test]
    fn only_a_lasting_rise_is_a_drift() {
        let drifts = |latency_at: fn(Time) -> Time| {
            drift(&steady_writes(8, latency_at), &(0..8 * SECOND)).is_some()
        };
        assert!(drifts(|at| MS + at / 1_000));
        assert!(!drifts(|_| 5 * MS));
        assert!(!drifts(|at| 10_000 + at / 100_000), "a rise of microseconds");
        assert!(!drifts(|at| if at > 6 * SECOND { 9 * MS } else { MS }), "a background job");
        assert!(!drifts(|at| if at < 2 * SECOND { 9 * MS } else { MS }), "a warm-up");
    }

    #[test]
    fn latency_may_take_a_while_to_come_back() {
        let stays_slow = |slow: Range<Time>| {
            let operations = steady_writes(8, |at| if slow.contains(&at) { 9 * MS } else { MS });
            let fault = 2 * SECOND..3 * SECOND;
            let timeline = Timeline::new(0..8 * SECOND, &[fault], &[], &operations);
            after_faults(&timeline, NormalLatencies::before_faults(&timeline).unwrap(), 8 * SECOND)
                .is_some()
        };
        assert!(stays_slow(2 * SECOND..8 * SECOND));
        assert!(!stays_slow(2 * SECOND..6 * SECOND) && !stays_slow(0..8 * SECOND));
    }
}
