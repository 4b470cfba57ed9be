//! Quantiles and rates for metrics.

use seed::Time;
use seed::check::{Measure, Unit};

/// The nearest-rank quantile of sorted samples, or `None` if there are none.
fn quantile(sorted: &[Time], per_mille: usize) -> Option<Time> {
    let rank = (sorted.len() * per_mille).div_ceil(1000).max(1);
    sorted.get(rank - 1).copied()
}

/// One metric for each (name, per mille) in `wanted`, or none without samples. `samples` need not be sorted.
pub(crate) fn quantiles(samples: &[Time], wanted: &[(&'static str, usize)]) -> Vec<Measure> {
    let mut sorted = samples.to_vec();
    sorted.sort_unstable();
    let one = |(name, per_mille): &(&'static str, usize)| {
        quantile(&sorted, *per_mille).map(|value| Measure { name, value, unit: Unit::Time })
    };
    wanted.iter().filter_map(one).collect()
}

/// The rate of `count` events in `span` nanoseconds, in thousandths per second.
pub(crate) fn rate(count: u64, span: Time) -> u64 {
    let thousandths = u128::from(count) * 1_000_000_000_000 / u128::from(span.max(1));
    u64::try_from(thousandths).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantiles_are_samples() {
        let sorted: Vec<Time> = (1..=200).collect();
        let at = |per_mille| quantile(&sorted, per_mille);
        assert_eq!((at(500), at(990), at(1000)), (Some(100), Some(198), Some(200)));
        assert_eq!(quantile(&[7], 500), Some(7));
        assert_eq!(quantile(&[], 500), None);
    }
}
