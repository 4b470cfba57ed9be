//! Quantiles of measured times, by the nearest-rank method, and their confidence intervals. An
//! interval is bounded by two ranks, so it is valid for any distribution. It assumes independent
//! samples, but slow fsyncs are correlated, so the output also compares the two halves of the
//! measurement.
//!
//! Nothing is extrapolated beyond the largest sample.

use crate::machine::shape::{KnownQuantiles, P100_PPM};

/// The quantiles that are written to a profile, in parts per million. They are close enough for
/// linear interpolation, which overstates a steep tail between distant quantiles.
const PROFILE_QUANTILES: [u32; 19] = [
    0, 10_000, 100_000, 250_000, 500_000, 750_000, 900_000, 950_000, 980_000, 990_000, 995_000,
    997_000, 998_000, 998_500, 999_000, 999_500, 999_900, 999_990, P100_PPM,
];

/// A sorted, non-empty list of times in nanoseconds.
#[derive(Clone, Debug)]
pub struct LatencySamples(Vec<u64>);

impl LatencySamples {
    /// Sorts a copy of `ns`. Returns `None` if it is empty.
    pub fn new(ns: &[u64]) -> Option<LatencySamples> {
        let mut sorted = ns.to_vec();
        sorted.sort_unstable();
        (!sorted.is_empty()).then_some(LatencySamples(sorted))
    }

    /// The number of samples, at least 1.
    pub fn count(&self) -> u64 {
        self.0.len() as u64
    }

    /// Returns quantile `p`, which is in parts per million.
    pub fn quantile(&self, p: u32) -> u64 {
        *util::statistics::quantile(&self.0, p.into()).expect("there is a sample")
    }

    /// Returns the 95% confidence interval of quantile `p`, or `None` if there are too few samples
    /// beyond it.
    pub(crate) fn quantile_interval(&self, p: u32) -> Option<[u64; 2]> {
        let n = self.0.len() as f64;
        let p = f64::from(p) / f64::from(P100_PPM);
        let margin = 1.96 * (n * p * (1.0 - p)).sqrt();
        let low = ((n * p - margin) as usize).checked_sub(1)?;
        Some([self.0[low], *self.0.get((n * p + margin).ceil() as usize)?])
    }

    /// Returns the quantiles for a profile, each reduced by `ns` and rounded to three significant
    /// digits.
    pub(crate) fn quantiles_minus(&self, ns: u64) -> KnownQuantiles {
        KnownQuantiles::from_points(
            PROFILE_QUANTILES
                .map(|p| (p, round_to_three_digits(self.quantile(p).saturating_sub(ns)))),
        )
    }
}

/// Rounds to three significant digits. More would overstate the precision of a measurement.
pub(crate) fn round_to_three_digits(n: u64) -> u64 {
    let unit = 10u64.pow(n.max(1).ilog10().saturating_sub(2));
    n.saturating_add(unit / 2) / unit * unit
}

#[cfg(test)]
mod tests {
    use host::Rng;

    use super::*;
    use crate::machine::shape::{P50_PPM, P99_PPM};

    #[test]
    fn quantiles_are_observed_values() {
        let samples = LatencySamples::new(&(1..=200).rev().collect::<Vec<_>>()).unwrap();
        assert_eq!(
            [0, P50_PPM, P99_PPM, P100_PPM].map(|p| samples.quantile(p)),
            [1, 100, 198, 200]
        );
        assert_eq!(
            samples.quantile_interval(P99_PPM),
            None,
            "two samples above p99 are too few for an interval"
        );
        assert_eq!([0, 999, 1_235, 99_960].map(round_to_three_digits), [0, 999, 1_240, 100_000]);
    }

    #[test]
    fn interval_contains_the_true_quantile_95_percent_of_the_time() {
        let mut rng = Rng::from_key([7; 32]);
        let covers = |_: &u32| {
            let values: Vec<u64> = (0..2_000).map(|_| rng.below(1_000_000)).collect();
            let [low, high] =
                LatencySamples::new(&values).unwrap().quantile_interval(P99_PPM).unwrap();
            (low..=high).contains(&990_000)
        };
        let covered = (0..400).filter(covers).count();
        assert!((376..=396).contains(&covered), "{covered} of 400");
    }
}
