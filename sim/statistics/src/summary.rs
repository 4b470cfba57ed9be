//! Summary statistics over the seeds of a cell, and differences between two cells.
//!
//! Quantiles use the nearest-rank method: the p-quantile of n values is the value of rank ceil(p
//! n). With 20 seeds, p99 and p999 are therefore the maximum.
//!
//! Means have 95% confidence intervals (`interval`). There is none for fewer than
//! [`INTERVAL_SEEDS_MIN`] seeds, or if all seeds have the same value. The bounds are then infinite.
//!
//! All cells run the same seeds, and so see the same workload and jitter. Cells are therefore
//! compared by the differences between their values for each seed.
//!
//! Not supported: confidence intervals of quantiles.

use util::statistics::quantile;

pub use super::interval::INTERVAL_SEEDS_MIN;
use super::interval::{NO_INTERVAL, bounded_interval, metric_interval, signed_interval};

/// Summary statistics of a metric over the seeds of a cell, in the metric's unit.
#[derive(Clone, Debug, PartialEq)]
pub struct SummaryStatistics {
    /// The number of seeds.
    pub seeds: usize,
    /// The mean.
    pub mean: f64,
    /// The 10th percentile.
    pub p10: f64,
    /// The median.
    pub p50: f64,
    /// The 90th percentile.
    pub p90: f64,
    /// The 99th percentile.
    pub p99: f64,
    /// The 99.9th percentile.
    pub p999: f64,
    /// The maximum.
    pub max: f64,
    /// The 95% confidence interval of the mean. Both bounds are infinite if there is none.
    pub ci: [f64; 2],
}

/// A point estimate and its 95% confidence interval. Both bounds are infinite if there is none.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Estimate {
    /// The point estimate, computed from all seeds.
    pub value: f64,
    /// The lower bound of the interval.
    pub low: f64,
    /// The upper bound of the interval.
    pub high: f64,
    /// The number of seeds.
    pub seeds: usize,
}

impl Estimate {
    /// Returns whether the confidence interval contains 0.
    pub fn may_be_zero(&self) -> bool {
        self.low <= 0.0 && self.high >= 0.0
    }

    /// Returns whether there is a confidence interval.
    pub fn has_interval(&self) -> bool {
        self.seeds >= INTERVAL_SEEDS_MIN && self.low.is_finite() && self.high.is_finite()
    }

    /// Returns the negated estimate.
    pub fn negated(self) -> Estimate {
        Estimate { value: -self.value, low: -self.high, high: -self.low, ..self }
    }
}

impl SummaryStatistics {
    /// Summarises `values`, one per seed. Returns `None` if there are none.
    pub fn of(values: &[f64]) -> Option<SummaryStatistics> {
        SummaryStatistics::with_interval(values, metric_interval(values))
    }

    /// Summarises values that are known to lie between 0 and `limit` in every possible seed. Such a
    /// mean always has a confidence interval, even if the values are few or all 0.
    pub fn of_bounded(values: &[f64], limit: f64) -> Option<SummaryStatistics> {
        SummaryStatistics::with_interval(values, bounded_interval(values, [0.0, limit]))
    }

    /// Returns the 95% confidence interval of the mean, if there is one.
    pub fn interval(&self) -> Option<[f64; 2]> {
        self.ci.iter().all(|bound| bound.is_finite()).then_some(self.ci)
    }

    /// Returns the mean with its confidence interval.
    pub fn estimate(&self) -> Estimate {
        Estimate { value: self.mean, low: self.ci[0], high: self.ci[1], seeds: self.seeds }
    }

    fn with_interval(values: &[f64], ci: [f64; 2]) -> Option<SummaryStatistics> {
        let mut sorted = values.to_vec();
        sorted.sort_by(f64::total_cmp);
        let max = *sorted.last()?;
        let rank = |ppm| *quantile(&sorted, ppm).expect("values is not empty");
        Some(SummaryStatistics {
            seeds: values.len(),
            mean: values.iter().sum::<f64>() / values.len() as f64,
            p10: rank(100_000),
            p50: rank(500_000),
            p90: rank(900_000),
            p99: rank(990_000),
            p999: rank(999_000),
            max,
            ci,
        })
    }
}

/// The middle of `sorted`, or the mean of the two middle values.
pub fn median(sorted: &[f64]) -> f64 {
    sorted[(sorted.len() - 1) / 2].midpoint(sorted[sorted.len() / 2])
}

/// Estimates the mean paired difference, second minus first. Returns `None` if there are no pairs.
pub fn paired_mean_difference(pairs: &[(f64, f64)]) -> Option<Estimate> {
    let differences: Vec<f64> = pairs.iter().map(|(a, b)| b - a).collect();
    Some(SummaryStatistics::with_interval(&differences, signed_interval(&differences))?.estimate())
}

/// Estimates by how many percent the mean of the pairs' second values is below the mean of their
/// first values. Returns `None` if the mean of the first values may be 0.
///
/// The interval covers every ratio between the interval of the paired difference and that of the
/// first mean, so it is wider than necessary.
pub fn percent_reduction(pairs: &[(f64, f64)]) -> Option<Estimate> {
    let firsts: Vec<f64> = pairs.iter().map(|pair| pair.0).collect();
    let baseline = SummaryStatistics::of(&firsts)?;
    let [least, greatest] = baseline.interval().unwrap_or([baseline.mean; 2]);
    if least <= 0.0 {
        return None;
    }
    let fall = paired_mean_difference(pairs)?.negated();
    let [low, high] = if fall.has_interval() {
        let low = (fall.low / least).min(fall.low / greatest);
        let high = (fall.high / least).max(fall.high / greatest);
        [100.0 * low, 100.0 * high.min(1.0)]
    } else {
        NO_INTERVAL
    };
    Some(Estimate { value: 100.0 * (fall.value / baseline.mean), low, high, seeds: pairs.len() })
}

/// Returns the 95% upper confidence bound on the percentage of runs with an event that occurred in
/// none of `runs` runs.
pub fn unseen_percent_max(runs: usize) -> f64 {
    (100.0 * (1.0 - 0.05_f64.powf(1.0 / runs as f64))).ceil()
}
