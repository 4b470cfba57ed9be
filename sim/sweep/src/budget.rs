//! The arithmetic of a time budget: how sweeps share it, and how many seeds run regardless of it.

use std::ops::Range;
use std::time::Duration;

/// The default seeds of a sweep with a budget: more than it can run.
pub(super) const DEFAULT_SEEDS: Range<u64> = 0..1_000_000_000;

/// The number of seeds that run even if no time is left, unless `ci.seeds` is lower.
pub(super) const SEEDS_MIN: u64 = 4;

/// The time for a sweep of `weight`, if sweeps of `later_weights` follow it. It is a share of the
/// time that is left, so the later sweeps gain what one leaves unused, and lose what it overruns.
pub fn share_of_budget(time_left: Duration, weight: u64, later_weights: &[u64]) -> Duration {
    let total = weight + later_weights.iter().sum::<u64>();
    time_left.mul_f64(weight as f64 / total.max(1) as f64)
}

/// How many seeds to add to `finished` ones whose verdict may be due to chance. The sample doubles
/// up to twice `ci_seeds`, because that number was chosen for the seeds from 0, not for any range.
pub(super) fn extra_seed_count(finished: u64, ci_seeds: u64, requested: u64) -> u64 {
    requested.min(2 * ci_seeds).saturating_sub(finished).min(finished)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The shares of 80 s for the weights 4, 1 and 3, if the first sweep takes `first_seconds` and
    /// the others take their shares.
    fn shares_in_seconds(first_seconds: u64) -> [u64; 3] {
        let budget = Duration::from_secs(80);
        let left = budget.saturating_sub(Duration::from_secs(first_seconds));
        let second = share_of_budget(left, 1, &[3]);
        let third = share_of_budget(left.saturating_sub(second), 3, &[]);
        [share_of_budget(budget, 4, &[1, 3]), second, third].map(|share| share.as_secs())
    }

    #[test]
    fn time_is_shared_by_weight() {
        assert_eq!(shares_in_seconds(40), [40, 10, 30]);
    }

    #[test]
    fn unused_and_overrun_time_is_passed_on() {
        assert_eq!(shares_in_seconds(20), [40, 15, 45]);
        assert_eq!(shares_in_seconds(60), [40, 5, 15]);
        assert_eq!(shares_in_seconds(90), [40, 0, 0]);
    }

    #[test]
    fn sample_doubles_up_to_twice_ci_seeds_and_stays_in_the_range() {
        let extra = [4, 8, 16, 20, 50].map(|finished| extra_seed_count(finished, 10, 1_000));
        assert_eq!(extra, [4, 8, 4, 0, 0]);
        assert_eq!(extra_seed_count(4, 10, 5), 1);
    }
}
