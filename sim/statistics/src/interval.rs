//! Confidence intervals of a mean that hold for rare events, skewed metrics and few seeds.
//!
//! The method is Gaffke's bound, as described by Learned-Miller and Thomas (arXiv:1905.06208). The
//! sample gets one more value, the largest possible for the upper bound and the smallest possible
//! for the lower. Each bound is a percentile of the means under uniformly random weights. For
//! values of 0 or 1, this is the Clopper-Pearson interval. An ordinary bootstrap lacks the extra
//! value, and so assumes that the seeds have shown everything that can happen.
//!
//! Most metrics have no known limits, so [`assumed_limits`] extrapolates them from the sample. That
//! step is a heuristic, whose coverage is measured in `results/measured/interval_coverage.md`.
//!
//! The weights depend only on the number of values and the number of the resample, and use no
//! random stream of a run. An interval is thus a pure function of its values.

use hardware::draw::hash_pair;
use util::statistics::quantile;

/// The minimum number of seeds for a confidence interval. With fewer, the seeds say too little
/// about the spread.
pub const INTERVAL_SEEDS_MIN: usize = 5;
/// The number of random weightings per confidence interval.
pub(crate) const RESAMPLES: u64 = 1_000;
/// The bounds of a mean that has no confidence interval.
pub const NO_INTERVAL: [f64; 2] = [f64::NEG_INFINITY, f64::INFINITY];
/// The assumed limits are this many sample ranges beyond the sample, divided by the square root of
/// the number of nonzero values.
const MARGIN_RANGES: f64 = 3.0;
/// With up to this many seeds, another seed may exceed the maximum by as much again, however close
/// the values are: few seeds can all miss a split vote or a retry. With more, this margin falls with
/// the square of their number.
const DOUBLING_SEEDS_MAX: f64 = 10.0;
/// An event that occurred in at most this many seeds may be arbitrarily rare.
const RARE_EVENT_SEEDS_MAX: usize = 2;

/// Returns the interval for values that may have either sign.
pub(super) fn signed_interval(values: &[f64]) -> [f64; 2] {
    assumed_limits(values).map_or(NO_INTERVAL, |limits| bounded_interval(values, limits))
}

/// Returns the interval for the values of a metric, which cannot be negative.
pub(super) fn metric_interval(values: &[f64]) -> [f64; 2] {
    if values.iter().any(|value| *value < 0.0) {
        return signed_interval(values);
    }
    let Some([least, greatest]) = assumed_limits(values) else { return NO_INTERVAL };
    let max = values.iter().copied().fold(0.0, f64::max);
    let share = (DOUBLING_SEEDS_MAX / values.len() as f64).min(1.0);
    let greatest = greatest.max(max + max * share * share);
    let [low, high] = bounded_interval(values, [least.max(0.0), greatest]);
    // Samples of only zeros get no interval. Without this rule, the few intervals that a very rare
    // event does get would all be too high.
    [if count_nonzero(values) <= RARE_EVENT_SEEDS_MAX { 0.0 } else { low }, high]
}

/// Returns the smallest and largest value that another seed is assumed to have. Returns `None` for
/// too few values, or for equal ones: those say nothing about the size of an exception.
fn assumed_limits(values: &[f64]) -> Option<[f64; 2]> {
    let min = values.iter().copied().reduce(f64::min)?;
    let max = values.iter().copied().reduce(f64::max)?;
    if values.len() < INTERVAL_SEEDS_MIN || min == max {
        return None;
    }
    let margin = MARGIN_RANGES * (max - min) / (count_nonzero(values) as f64).sqrt();
    Some([min - margin, max + margin])
}

fn count_nonzero(values: &[f64]) -> usize {
    values.iter().filter(|value| **value != 0.0).count()
}

/// Returns the interval for values that are always within `limits`.
pub(super) fn bounded_interval(values: &[f64], limits: [f64; 2]) -> [f64; 2] {
    let mut sorted = values.to_vec();
    sorted.sort_by(f64::total_cmp);
    let mut lows = Vec::new();
    let mut highs = Vec::new();
    for resample in 0..RESAMPLES {
        // The n + 1 gaps between n sorted uniform numbers are uniformly random weights.
        let mut sum = 0.0;
        let mut weight_used = 0.0;
        for (cut, value) in sorted_uniforms(values.len(), resample).zip(&sorted) {
            sum += (cut - weight_used) * value;
            weight_used = cut;
        }
        lows.push(sum + (1.0 - weight_used) * limits[0]);
        highs.push(sum + (1.0 - weight_used) * limits[1]);
    }
    [percentile(lows, 25_000).max(limits[0]), percentile(highs, 975_000).min(limits[1])]
}

fn percentile(mut values: Vec<f64>, ppm: u64) -> f64 {
    values.sort_by(f64::total_cmp);
    *quantile(&values, ppm).expect("there are resamples")
}

/// Returns `count` uniform numbers below 1 in ascending order.
fn sorted_uniforms(count: usize, resample: u64) -> impl Iterator<Item = f64> {
    let key = hash_pair(hash_pair(0x626f_6f74, count as u64), resample);
    let mut numbers: Vec<u64> =
        (0..count as u64).map(|index| hash_pair(key, index) >> 11).collect();
    numbers.sort_unstable();
    numbers.into_iter().map(|number| number as f64 / (1_u64 << 53) as f64)
}
