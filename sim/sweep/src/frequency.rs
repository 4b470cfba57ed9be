//! Decides whether a known failure has become much more frequent, which is how a new bug shows if
//! it has the kind of an old one.

use serde::{Deserialize, Serialize};
use statistics::proportion::fisher_p_value;

/// The probability of a false alarm, over all kinds of a file.
const FALSE_ALARM_RATE_MAX: f64 = 0.01;
/// With very many seeds any increase is significant, so the odds must also grow by this factor.
const ODDS_RATIO_MIN: f64 = 2.0;

/// In how many seeds of a sweep a failure occurred.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Frequency {
    /// The seeds that had the failure.
    pub failed: u64,
    /// All seeds.
    pub seeds: u64,
}

impl Frequency {
    /// Whether the failure is much more frequent than `before`. `test_count` is the number of such
    /// tests that may be made, among which the false alarms are divided (Bonferroni).
    pub(super) fn is_much_higher_than(self, before: Frequency, test_count: u64) -> bool {
        let passed = |it: Frequency| (it.seeds - it.failed) as f64;
        let has_grown = self.failed as f64 * passed(before)
            >= ODDS_RATIO_MIN * before.failed as f64 * passed(self);
        has_grown && self.p_value(before) <= FALSE_ALARM_RATE_MAX / test_count.max(1) as f64
    }

    /// The probability of such a rise from `before` by chance.
    pub(crate) fn p_value(self, before: Frequency) -> f64 {
        fisher_p_value((before.failed, before.seeds), (self.failed, self.seeds))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn binomial_probability(Frequency { failed, seeds }: Frequency, rate: f64) -> f64 {
        let ln = statrs::function::factorial::ln_binomial(seeds, failed)
            + failed as f64 * rate.ln()
            + (seeds - failed) as f64 * (1.0 - rate).ln();
        ln.exp()
    }

    /// The exact probability of an alarm, given that the first sweep had the failure at all.
    fn alarm_rate(seeds: [u64; 2], rates: [f64; 2]) -> f64 {
        let mut alarms = 0.0;
        for before in (1..=seeds[0]).map(|failed| Frequency { failed, seeds: seeds[0] }) {
            for now in (0..=seeds[1]).map(|failed| Frequency { failed, seeds: seeds[1] }) {
                let probability =
                    binomial_probability(before, rates[0]) * binomial_probability(now, rates[1]);
                if probability > 1e-9 && now.is_much_higher_than(before, 1) {
                    alarms += probability;
                }
            }
        }
        alarms / (1.0 - (1.0 - rates[0]).powi(seeds[0] as i32))
    }

    /// The lady tasting tea: 1/70 for four of four, and 17/70 for three.
    #[test]
    fn p_value_is_that_of_fishers_exact_test() {
        let of_four = |failed| Frequency { failed, seeds: 4 };
        assert!((of_four(4).p_value(of_four(0)) - 1.0 / 70.0).abs() < 1e-12);
        assert!((of_four(3).p_value(of_four(1)) - 17.0 / 70.0).abs() < 1e-12);
    }

    #[test]
    fn an_unchanged_rate_raises_at_most_one_percent_false_alarms() {
        for seeds in [[5, 5], [20, 20], [20, 100], [100, 20], [100, 100]] {
            for rate in [0.002, 0.02, 0.1, 0.3, 0.5, 0.9] {
                let alarms = alarm_rate(seeds, [rate, rate]);
                assert!(alarms <= FALSE_ALARM_RATE_MAX, "{seeds:?} at {rate}: {alarms}");
            }
        }
    }

    #[test]
    fn a_much_higher_rate_is_noticed() {
        assert!(alarm_rate([100, 100], [0.05, 0.3]) > 0.95);
        assert!(alarm_rate([20, 20], [0.1, 0.8]) > 0.95);
    }
}
