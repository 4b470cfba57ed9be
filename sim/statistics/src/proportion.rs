//! The share of seeds in which something happens.

use statrs::distribution::{DiscreteCDF, Hypergeometric};

/// Returns the 95% Wilson score interval for `hits` successes in `total` trials.
pub fn wilson(hits: u64, total: u64) -> (f64, f64) {
    if total == 0 {
        return (0.0, 1.0);
    }
    let n = total as f64;
    let z = 1.96;
    let p = hits as f64 / n;
    let centre = p + z * z / (2.0 * n);
    let half_width = z * (p * (1.0 - p) / n + z * z / (4.0 * n * n)).sqrt();
    let denominator = 1.0 + z * z / n;
    // The bounds are exactly 0 and 1 in the extreme cases, regardless of rounding errors.
    let low = if hits == 0 { 0.0 } else { (centre - half_width) / denominator };
    let high = if hits == total { 1.0 } else { (centre + half_width) / denominator };
    (low, high)
}

/// Fisher's exact test, one-sided: the probability that the sample `after` gets at least as many of the
/// hits of both samples, if they fall on trials at random. Each sample is `(hits, trials)`.
pub fn fisher_p_value(before: (u64, u64), after: (u64, u64)) -> f64 {
    let hits = before.0.saturating_add(after.0);
    let trials = before.1.saturating_add(after.1);
    let distribution =
        Hypergeometric::new(trials, hits, after.1).expect("hits are among the trials");
    let p = after.0.checked_sub(1).map_or(1.0, |fewer| distribution.sf(fewer));
    // Small samples give exactly 1% or 5%, and rounding errors must not decide such a tie.
    (p * 1e12).round() / 1e12
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn wilson_interval_matches_reference_values() {
        let (low, high) = wilson(5, 10);
        assert!((low - 0.2366).abs() < 1e-3 && (high - 0.7634).abs() < 1e-3, "{low} {high}");
        assert_eq!((wilson(0, 0), wilson(7, 7).1, wilson(0, 7).0), ((0.0, 1.0), 1.0, 0.0));
    }

    #[test]
    fn ties_with_the_usual_levels_are_exact() {
        assert_eq!(fisher_p_value((0, 3), (3, 3)), 0.05);
        assert_eq!(fisher_p_value((0, 22), (2, 3)), 0.01);
        assert_eq!(fisher_p_value((0, 99), (1, 1)), 0.01);
    }

    proptest! {
        #[test]
        fn wilson_interval_contains_the_observed_fraction(all in 1u64..10_000, part in 0.0f64..=1.0) {
            let hits = (all as f64 * part) as u64;
            let (low, high) = wilson(hits, all);
            let share = hits as f64 / all as f64;
            prop_assert!(low <= share + 1e-9 && share <= high + 1e-9 && low >= 0.0 && high <= 1.0);
        }
    }
}
