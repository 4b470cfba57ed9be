//! Quantiles and rates for metrics.

use seed::Time;
use seed::check::Measure;
use util::statistics::quantile;

use super::metric;

/// Returns one metric for each (name, per mille) in `wanted`, or none if there are no samples.
/// `samples` need not be sorted.
pub fn quantile_metrics(samples: &[Time], wanted: &[(&'static str, usize)]) -> Vec<Measure> {
    let mut sorted = samples.to_vec();
    sorted.sort_unstable();
    let measure = |&(name, per_mille): &(&'static str, usize)| {
        quantile(&sorted, per_mille as u64 * 1000).map(|&value| metric::time(name, value))
    };
    wanted.iter().filter_map(measure).collect()
}

/// Returns the rate of `count` events in `span` nanoseconds, in thousandths per second.
pub fn milli_rate_per_second(count: u64, span: Time) -> u64 {
    let thousandths = u128::from(count) * 1_000_000_000_000 / u128::from(span.max(1));
    u64::try_from(thousandths).unwrap_or(u64::MAX)
}
