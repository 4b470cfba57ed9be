//! Decides whether a simulation reproduces a figure of a published report.
//!
//! A metric is measured over many seeds, and [p5, p95] is the interval that the simulation
//! predicts.
//!
//! - A value is `inside` if it overlaps that interval, and p95 is at most four times p5.
//! - Otherwise it is `close` if the median is within 10% of it, and the seeds vary less than two
//!   real measurements would. The published figure is no more precise than that.
//! - A bound (`> 10s`) is a weaker statement, so the test is stricter: 95% of seeds must satisfy
//!   it.
//! - An ordering holds if each pair of adjacent medians is ordered like the report's figures, and
//!   neither median is in the other's interval. This excludes orderings that arise by chance.
//!
//! Elasticity measures how much a row depends on a constant: the percentage change of its median
//! for a 1% change of the constant. It is estimated from runs with a lower and a higher value.
//!
//! Quantiles use the nearest-rank method. Not modelled: the sampling error of the medians.

use std::time::Duration;

use seed::claims::figure::PublishedValue;

use host::unit::{
    Rate, Size, nanos, parse_duration, parse_duration_range, parse_quantiles, parse_rate,
    parse_size, show_duration, show_duration_range, show_quantiles, show_rate, show_size,
};

/// The maximum ratio of p95 to p5 for a useful prediction.
const P95_TO_P5_RATIO_MAX: f64 = 4.0;
/// The assumed relative difference between two real measurements of the same quantity on the same
/// machine.
const MEASUREMENT_NOISE: f64 = 0.1;

/// Returns the smallest of the sorted values that at least `percent`% of them do not exceed.
pub fn quantile<T>(sorted: &[T], percent: usize) -> Option<&T> {
    util::statistics::quantile(sorted, percent as u64 * 10_000)
}

/// The distribution of a metric over many seeds.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Spread {
    /// The 5th percentile.
    pub p5: f64,
    /// The median.
    pub p50: f64,
    /// The 95th percentile.
    pub p95: f64,
}

impl Spread {
    /// Computes the percentiles of one value per seed. Returns `None` if there are no values.
    pub fn of(mut values: Vec<f64>) -> Option<Spread> {
        values.sort_by(f64::total_cmp);
        let at = |percent| quantile(&values, percent).copied();
        Some(Spread { p5: at(5)?, p50: at(50)?, p95: at(95)? })
    }

    /// Multiplies each percentile by `factor`.
    pub fn times(self, factor: f64) -> Spread {
        let Spread { p5, p50, p95 } = self;
        Spread { p5: p5 * factor, p50: p50 * factor, p95: p95 * factor }
    }

    /// Whether `value` is in [p5, p95].
    fn covers(&self, value: f64) -> bool {
        (self.p5..=self.p95).contains(&value)
    }

    /// Whether the interval is narrow enough to be a prediction: p95 is at most four times p5.
    pub(crate) fn is_narrow(&self) -> bool {
        self.p95 <= P95_TO_P5_RATIO_MAX * self.p5
    }

    /// Whether p95 is within measurement noise of p5, and the median within measurement noise of
    /// the published range.
    fn is_near_published_value(&self, (low, high): (f64, f64)) -> bool {
        let agree = self.p95 <= (1.0 + MEASUREMENT_NOISE) * self.p5;
        let tolerance =
            (low - MEASUREMENT_NOISE * low.abs())..=(high + MEASUREMENT_NOISE * high.abs());
        agree && tolerance.contains(&self.p50)
    }
}

/// The result of comparing a published figure with the simulation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClaimAgreement {
    /// The published value overlaps [p5, p95] of the seeds.
    Inside,
    /// The published value misses [p5, p95] by no more than measurement noise, and the seeds agree
    /// closely.
    Close,
    /// The published value misses [p5, p95], or the seeds vary too much to predict anything.
    Outside,
    /// The medians are in the published order, and clearly separated.
    OrderHolds,
    /// The medians are in a different order, or not clearly separated.
    OrderBroken,
    /// There is nothing to compare: the row is an input, or some seed lacks the metric.
    Nothing,
}

impl ClaimAgreement {
    /// The keyword and description of each variant.
    pub const WORDS: [(&'static str, &'static str); 6] = [
        (
            "inside",
            "The report's value, at its printed precision, overlaps [p5, p95] of the simulated \
             values, and p95 is at most 4 times p5. A bound (`> 10s`) must hold for 95% of seeds.",
        ),
        (
            "close",
            "The report's value is outside [p5, p95], but the median is within 10% of it, and \
             p95 is within 10% of p5. A second real measurement might differ by as much.",
        ),
        (
            "outside",
            "The report's value is outside [p5, p95] of the simulated values, or p95 is more \
             than 4 times p5.",
        ),
        (
            "order_holds",
            "The medians of the named metrics are in the same order as the report's figures, and \
             no median is within [p5, p95] of an adjacent metric.",
        ),
        (
            "order_broken",
            "Two adjacent medians are in a different order than the report's figures, or one is \
             within [p5, p95] of the other metric.",
        ),
        ("n/a", "There is nothing to compare: the row is an input, or some seed lacks the metric."),
    ];

    /// The keyword that appears in output.
    pub fn keyword(self) -> &'static str {
        ClaimAgreement::WORDS[self as usize].0
    }

    /// Whether the simulation confirms the report.
    pub fn is_good(self) -> bool {
        matches!(self, ClaimAgreement::Inside | ClaimAgreement::OrderHolds)
    }
}

/// Compares the range of a published value with the interval that the seeds predict.
pub(crate) fn compare_range_with_spread(
    (low, high): (f64, f64),
    spread: &Spread,
) -> ClaimAgreement {
    let overlaps = low <= spread.p95 && spread.p5 <= high;
    match spread.is_narrow() {
        true if overlaps => ClaimAgreement::Inside,
        true if spread.is_near_published_value((low, high)) => ClaimAgreement::Close,
        _ => ClaimAgreement::Outside,
    }
}

/// Compares one metric with a published value or bound. For an ordering of several metrics, use
/// [`compare_ordering`].
pub fn compare_with_published(printed: &PublishedValue, spread: &Spread) -> ClaimAgreement {
    let inside_if =
        |holds: bool| if holds { ClaimAgreement::Inside } else { ClaimAgreement::Outside };
    match printed {
        PublishedValue::MoreThan(bound) => inside_if(spread.p5 > bound.value()),
        PublishedValue::LessThan(bound) => inside_if(spread.p95 < bound.value()),
        _ => printed.interval().map_or(ClaimAgreement::Nothing, |interval| {
            compare_range_with_spread(interval, spread)
        }),
    }
}

/// Checks whether the metrics are in the same order as the published figures. The slices must have
/// equal lengths.
pub fn compare_ordering(published: &[f64], metrics: &[Spread]) -> ClaimAgreement {
    let is_ordered = |(figures, pair): (&[f64], &[Spread])| {
        let a = &pair[0];
        let b = &pair[1];
        let separated = !a.covers(b.p50) && !b.covers(a.p50);
        let ordering = a.p50.total_cmp(&b.p50);
        ordering == figures[0].total_cmp(&figures[1]) && (separated || ordering.is_eq())
    };
    let mut pairs = published.windows(2).zip(metrics.windows(2));
    if published.len() == metrics.len() && pairs.all(is_ordered) {
        ClaimAgreement::OrderHolds
    } else {
        ClaimAgreement::OrderBroken
    }
}

/// Returns the percentage change of a value per 1% change of a constant. `values` were measured
/// with the constant multiplied by `factors`; both pairs are (lower, higher). Returns `None` if a
/// logarithm is undefined.
pub fn elasticity(values: (f64, f64), factors: (f64, f64)) -> Option<f64> {
    let all = [values.0, values.1, factors.0, factors.1];
    if all.iter().any(|x| !x.is_finite() || *x <= 0.0) || factors.0 == factors.1 {
        return None;
    }
    Some((values.1 / values.0).ln() / (factors.1 / factors.0).ln())
}

/// Multiplies the text of a constant by `percent / 100`. Returns the new text and the actual
/// factor, which can differ because integers are rounded. Returns `None` if the text is not a
/// quantity or does not change.
pub fn scale_constant(text: &str, percent: u64) -> Option<(String, f64)> {
    let times = |n: u64| {
        let n = (u128::from(n) * u128::from(percent) + 50) / 100;
        u64::try_from(n).unwrap_or(u64::MAX)
    };
    let time = |d: Duration| Duration::from_nanos(times(nanos(d)));
    let factor = percent as f64 / 100.0;
    let (new, factor) = if let Ok(d) = parse_duration(text) {
        (show_duration(time(d)), factor)
    } else if let Ok(mut span) = parse_duration_range(text) {
        (span.min, span.max) = (time(span.min), time(span.max));
        (show_duration_range(span), factor)
    } else if let Ok(q) = parse_quantiles(text) {
        (show_quantiles(&q.map(times)), factor)
    } else if let Ok(Size(n)) = parse_size(text) {
        (show_size(Size(times(n))), factor)
    } else if let Ok(Rate(n)) = parse_rate(text) {
        (show_rate(Rate(times(n))), factor)
    } else {
        let n: u64 = text.trim().parse().ok()?;
        (times(n).to_string(), times(n) as f64 / n.max(1) as f64)
    };
    (new != text.trim() && factor > 0.0).then_some((new, factor))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn quantiles_use_the_nearest_rank() {
        let spread = Spread::of((1..=20).rev().map(f64::from).collect()).unwrap();
        assert_eq!(spread, Spread { p5: 1.0, p50: 10.0, p95: 19.0 });
        assert_eq!(Spread::of(Vec::new()), None);
        assert_eq!(Spread::of(vec![3.0]), Some(Spread { p5: 3.0, p50: 3.0, p95: 3.0 }));
    }

    #[test]
    fn wide_spread_is_outside() {
        let vague = Spread { p5: 1.0, p50: 3.0, p95: 4.1 };
        assert_eq!(compare_range_with_spread((2.0, 2.1), &vague), ClaimAgreement::Outside);
        assert_eq!(
            compare_range_with_spread((2.0, 2.1), &Spread { p95: 4.0, ..vague }),
            ClaimAgreement::Inside
        );
        assert_eq!(
            compare_range_with_spread((4.01, 9.0), &Spread { p95: 4.0, ..vague }),
            ClaimAgreement::Outside
        );
        let never = Spread { p5: 0.0, p50: 0.0, p95: 0.0 };
        assert_eq!(compare_range_with_spread((-0.5, 0.5), &never), ClaimAgreement::Inside);
        assert_eq!(
            compare_range_with_spread((0.5, 1.5), &Spread { p95: 2.0, ..never }),
            ClaimAgreement::Outside
        );
    }

    #[test]
    fn miss_within_measurement_noise_is_close() {
        let seeds = |p5, p95| Spread { p5, p50: p5, p95 };
        assert_eq!(
            compare_range_with_spread((0.235, 0.245), &seeds(0.234, 0.234)),
            ClaimAgreement::Close
        );
        assert_eq!(
            compare_range_with_spread((0.235, 0.245), &seeds(0.27, 0.28)),
            ClaimAgreement::Outside
        );
        assert_eq!(
            compare_range_with_spread((0.235, 0.245), &seeds(0.2, 0.234)),
            ClaimAgreement::Outside,
            "the seeds vary too much"
        );
        assert_eq!(
            compare_range_with_spread((0.235, 0.245), &seeds(0.24, 0.3)),
            ClaimAgreement::Inside
        );
        assert_eq!(
            compare_range_with_spread((-0.5, 0.5), &seeds(1.0, 1.0)),
            ClaimAgreement::Outside,
            "a nonzero median is not close to zero"
        );
    }

    #[test]
    fn bound_must_hold_for_95_percent_of_seeds() {
        let spread = Spread { p5: 11.0, p50: 50.0, p95: 90.0 };
        let verdict =
            |text: &str| compare_with_published(&PublishedValue::parse(text).unwrap(), &spread);
        assert_eq!(
            [verdict("> 10"), verdict("> 11")],
            [ClaimAgreement::Inside, ClaimAgreement::Outside]
        );
        assert_eq!(
            [verdict("< 91"), verdict("< 60")],
            [ClaimAgreement::Inside, ClaimAgreement::Outside]
        );
        assert_eq!(verdict("50"), ClaimAgreement::Outside, "the seeds vary too much");
    }

    fn zero_width_spreads(medians: &[f64]) -> Vec<Spread> {
        medians.iter().map(|m| Spread { p5: *m, p50: *m, p95: *m }).collect()
    }

    #[test]
    fn order_with_overlapping_spreads_is_broken() {
        let few = Spread { p5: 0.0, p50: 3.0, p95: 4.0 };
        let more = Spread { p5: 0.0, p50: 4.0, p95: 23.0 };
        assert_eq!(compare_ordering(&[0.0, 10.0], &[few, more]), ClaimAgreement::OrderBroken);
        let many = Spread { p5: 5.0, p50: 9.0, p95: 23.0 };
        assert_eq!(compare_ordering(&[0.0, 10.0], &[few, many]), ClaimAgreement::OrderHolds);
        let wide = Spread { p5: 2.0, p50: 9.0, p95: 23.0 };
        assert_eq!(compare_ordering(&[0.0, 10.0], &[few, wide]), ClaimAgreement::OrderBroken);
    }

    #[test]
    fn constants_of_every_kind_can_be_scaled() {
        let up = |text: &str| scale_constant(text, 120).map(|s| s.0);
        assert_eq!(up("300ms").as_deref(), Some("360ms"));
        assert_eq!(up("810us").as_deref(), Some("972us"));
        assert_eq!(up("400MB/s").as_deref(), Some("480MB/s"));
        assert_eq!(up("1MiB").as_deref(), Some("1258291B"));
        assert_eq!(up("5ms..20ms").as_deref(), Some("6ms..24ms"));
        assert_eq!(up("p0 10us, p100 1ms").as_deref(), Some("p0 12us, p100 1200us"));
        assert_eq!(scale_constant("8", 80), Some(("6".to_string(), 0.75)));
        assert_eq!(scale_constant("own", 120), None);
        assert_eq!(scale_constant("0ns", 120), None);
        assert_eq!(scale_constant("1", 120), None);
    }

    #[test]
    fn elasticity_is_the_exponent() {
        let square = elasticity((0.64, 1.44), (0.8, 1.2)).unwrap();
        assert!((square - 2.0).abs() < 1e-9, "{square}");
        assert_eq!(elasticity((3.0, 3.0), (0.8, 1.2)), Some(0.0));
        assert_eq!(elasticity((0.0, 3.0), (0.8, 1.2)), None);
        assert_eq!(elasticity((1.0, 3.0), (1.0, 1.0)), None);
    }

    proptest! {
        /// For any values, their median is `Inside` unless they vary too much. Widening the
        /// published range never makes the result worse.
        #[test]
        fn acceptance_is_monotone(
            values in prop::collection::vec(1u32..1_000, 1..60),
            (low, width, more) in (0u32..1_200, 0u32..300, 0u32..300),
        ) {
            let spread = Spread::of(values.iter().map(|v| f64::from(*v)).collect()).unwrap();
            prop_assert!(spread.p5 <= spread.p50 && spread.p50 <= spread.p95);
            let at_median = compare_range_with_spread((spread.p50, spread.p50), &spread);
            prop_assert_eq!(at_median == ClaimAgreement::Inside, spread.is_narrow());
            let (low, high) = (f64::from(low), f64::from(low + width));
            let narrow = compare_range_with_spread((low, high), &spread);
            let wide = compare_range_with_spread((low - f64::from(more), high + f64::from(more)), &spread);
            let rank = |agreement: ClaimAgreement| match agreement {
                ClaimAgreement::Inside => 2,
                ClaimAgreement::Close => 1,
                _ => 0,
            };
            prop_assert!(rank(narrow) <= rank(wide));
        }

        /// The result for an ordering depends neither on the unit nor on whether the figures rise
        /// or fall. Reversing only the metrics breaks it.
        #[test]
        fn order_is_independent_of_unit_and_direction(medians in prop::collection::vec(1u32..9, 2..6)) {
            let published: Vec<f64> = (1..=medians.len()).map(|i| i as f64).collect();
            let of = |scale: f64| -> Vec<Spread> {
                zero_width_spreads(&medians.iter().map(|m| f64::from(*m) * scale).collect::<Vec<_>>())
            };
            let verdict = compare_ordering(&published, &of(1.0));
            prop_assert_eq!(verdict, compare_ordering(&published, &of(1e-3)));
            let rises = medians.windows(2).all(|pair| pair[0] < pair[1]);
            prop_assert_eq!(verdict == ClaimAgreement::OrderHolds, rises);
            let reversed: Vec<Spread> = of(1.0).into_iter().rev().collect();
            prop_assert!(!rises || compare_ordering(&published, &reversed) == ClaimAgreement::OrderBroken);
            let falling: Vec<f64> = published.into_iter().rev().collect();
            prop_assert_eq!(compare_ordering(&falling, &reversed), verdict);
        }
    }
}
