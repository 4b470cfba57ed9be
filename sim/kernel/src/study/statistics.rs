//! Summary statistics over the seeds of a cell, and differences between two cells.
//!
//! Quantiles use the nearest-rank method: the p-quantile of n values is the value of rank ceil(p
//! n). With 20 seeds, p99 and p999 are therefore the maximum. Confidence intervals are 95%
//! percentile bootstrap intervals of the mean: the 25th and 975th smallest means of [`RESAMPLES`]
//! resamples with replacement.
//!
//! All cells run the same seeds, and so see the same workload and jitter. Differences are therefore
//! resampled in pairs: each sample is a seed with its values in both cells. The sampled indices
//! depend only on the number of values and the number of the resample. An interval is thus a pure
//! function of its values, and all cells are resampled identically.
//!
//! Not supported: bias correction, and confidence intervals of quantiles. If all seeds have the
//! same value, the bootstrap interval has zero width, however few seeds there are. Intervals of
//! fewer than [`INTERVAL_SEEDS_MIN`] seeds are not shown.

use host::statistics::quantile;
use seed::draw::hash_pair;

/// The minimum number of seeds for a confidence interval. With fewer, it would only be the range of
/// the values.
pub const INTERVAL_SEEDS_MIN: usize = 3;
/// The number of bootstrap resamples per confidence interval.
pub const RESAMPLES: u64 = 1_000;
/// The maximum number of resamples in which a percentage may be undefined. With more, it gets no
/// interval.
const UNDEFINED_RESAMPLES_MAX: usize = 24;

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
    /// The 95% confidence interval of the mean.
    pub ci: [f64; 2],
}

/// A point estimate and its 95% confidence interval.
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

    /// Returns whether there are enough seeds to show the confidence interval.
    pub fn has_interval(&self) -> bool {
        self.seeds >= INTERVAL_SEEDS_MIN
    }

    /// Returns the negated estimate.
    pub fn negated(self) -> Estimate {
        Estimate { value: -self.value, low: -self.high, high: -self.low, ..self }
    }

    /// The released name of [`Self::negated`].
    #[doc(hidden)]
    pub fn reversed(self) -> Estimate {
        self.negated()
    }
}

impl SummaryStatistics {
    /// Summarises `values`, one per seed. Returns `None` if there are none.
    pub fn of(values: &[f64]) -> Option<SummaryStatistics> {
        let mut sorted = values.to_vec();
        sorted.sort_by(f64::total_cmp);
        let max = *sorted.last()?;
        let rank = |ppm| *quantile(&sorted, ppm).expect("values is not empty");
        let means =
            bootstrap(values.len(), |sampler| mean(values.len(), || values[sampler.next_index()]));
        let ci = confidence_bounds(means);
        let mut next = values.iter().copied();
        Some(SummaryStatistics {
            seeds: values.len(),
            mean: mean(values.len(), || next.next().unwrap_or_default()),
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

/// Estimates the mean paired difference, second minus first. Returns `None` if there are no pairs.
pub fn paired_mean_difference(pairs: &[(f64, f64)]) -> Option<Estimate> {
    let differences: Vec<f64> = pairs.iter().map(|(a, b)| b - a).collect();
    let SummaryStatistics { mean, ci: [low, high], seeds, .. } =
        SummaryStatistics::of(&differences)?;
    Some(Estimate { value: mean, low, high, seeds })
}

/// Estimates by how many percent the mean of the pairs' second values is below the mean of their
/// first values. Returns `None` if the first values are all 0, or so rarely nonzero that too many
/// resamples contain only zeros.
pub fn percent_reduction(pairs: &[(f64, f64)]) -> Option<Estimate> {
    let reduction = |a: f64, b: f64| (a > 0.0).then_some(100.0 * (1.0 - b / a));
    let (a, b) = pairs.iter().fold((0.0, 0.0), |(a, b), pair| (a + pair.0, b + pair.1));
    let value = reduction(a, b)?;
    let n = pairs.len();
    let reductions = bootstrap(n, |sampler| {
        let mut a = 0.0;
        let mut b = 0.0;
        for _ in 0..n {
            let pair = pairs[sampler.next_index()];
            (a, b) = (a + pair.0, b + pair.1);
        }
        reduction(a, b)
    });
    let defined: Vec<f64> = reductions.into_iter().flatten().collect();
    if defined.len() + UNDEFINED_RESAMPLES_MAX < RESAMPLES as usize {
        return None;
    }
    let [low, high] = confidence_bounds(defined);
    Some(Estimate { value, low, high, seeds: n })
}

fn mean(n: usize, mut next: impl FnMut() -> f64) -> f64 {
    let mut sum = 0.0;
    for _ in 0..n {
        sum += next();
    }
    sum / n as f64
}

/// Returns the 2.5th and 97.5th percentiles.
fn confidence_bounds(mut resamples: Vec<f64>) -> [f64; 2] {
    resamples.sort_by(f64::total_cmp);
    [25_000, 975_000].map(|ppm| *quantile(&resamples, ppm).expect("resamples is not empty"))
}

/// Samples indices below `population_size` with replacement.
struct IndexSampler {
    rng_state: u64,
    population_size: u64,
}

impl IndexSampler {
    /// Returns the next index, using SplitMix64.
    fn next_index(&mut self) -> usize {
        self.rng_state = self.rng_state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let bits = self.rng_state;
        let bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((u128::from(bits ^ (bits >> 31)) * u128::from(self.population_size)) >> 64) as usize
    }
}

/// Computes a statistic for each resample of `n` values.
fn bootstrap<T>(n: usize, mut statistic: impl FnMut(&mut IndexSampler) -> T) -> Vec<T> {
    let n = n as u64;
    let state = |number| hash_pair(hash_pair(0x626f_6f74, n), number);
    (0..RESAMPLES)
        .map(|number| statistic(&mut IndexSampler { rng_state: state(number), population_size: n }))
        .collect()
}

/// Returns the indices of all resamples of `n` values, so that tests can recompute an interval.
#[cfg(test)]
pub fn resample_indices(n: usize) -> Vec<Vec<usize>> {
    bootstrap(n, |sampler| (0..n).map(|_| sampler.next_index()).collect())
}

// Released names.
#[doc(hidden)]
pub use self::INTERVAL_SEEDS_MIN as INTERVAL_SEEDS;
#[doc(hidden)]
pub use self::SummaryStatistics as Summary;
#[doc(hidden)]
pub use self::paired_mean_difference as difference;
#[doc(hidden)]
pub use self::percent_reduction as removed;
