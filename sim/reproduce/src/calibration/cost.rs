//! The result of a calibration: quartiles for each size, and a linear cost for each kind of work.

use host::Microbenchmark;
use serde::Serialize;
use util::statistics::quantile;

use super::environment::CalibrationEnvironment;

/// The measured costs. They serialise to the output of `calibrate --format json`.
#[derive(Serialize)]
pub struct MeasuredCosts {
    #[serde(flatten)]
    pub(super) environment: CalibrationEnvironment,
    pub(super) rounds: u64,
    pub(super) kinds: Vec<WorkKindCost>,
}

/// The cost of one kind of work: `base_ns + bytes * per_mb_ns / 1 MB`.
#[derive(Serialize)]
pub(super) struct WorkKindCost {
    pub kind: &'static str,
    pub about: &'static str,
    pub base_ns: f64,
    pub per_mb_ns: f64,
    pub unit: &'static str,
    #[serde(skip)]
    pub unit_bytes: u64,
    /// The cost of one more `unit`, such as a record, or the base cost if `unit_bytes` is 0.
    pub unit_ns: f64,
    pub pieces: Vec<BenchmarkTiming>,
}

impl WorkKindCost {
    pub fn new(work: &Microbenchmark, timings: Vec<BenchmarkTiming>) -> WorkKindCost {
        let points: Vec<(f64, f64)> =
            timings.iter().map(|p| (p.bytes as f64, p.median_ns)).collect();
        let line = LinearCost::fit(&points);
        WorkKindCost {
            kind: work.kind,
            about: work.about,
            base_ns: line.base_ns,
            per_mb_ns: line.per_mb_ns,
            unit: work.unit,
            unit_bytes: work.unit_bytes,
            unit_ns: match work.unit_bytes {
                0 => line.base_ns,
                bytes => line.per_mb_ns * bytes as f64 / 1e6,
            },
            pieces: timings,
        }
    }
}

/// The timing of one kind of work at one input size.
#[derive(Serialize)]
pub(super) struct BenchmarkTiming {
    pub bytes: u64,
    /// Repetitions in each round.
    pub times: u64,
    pub p25_ns: f64,
    pub median_ns: f64,
    pub p75_ns: f64,
}

impl BenchmarkTiming {
    /// Computes the quartiles of `samples_ns`, which has one entry per round and must not be empty.
    pub fn new(bytes: u64, times: u64, samples_ns: Vec<f64>) -> BenchmarkTiming {
        let [p25_ns, median_ns, p75_ns] = quartiles(samples_ns);
        BenchmarkTiming { bytes, times, p25_ns, median_ns, p75_ns }
    }
}

fn quartiles(mut values: Vec<f64>) -> [f64; 3] {
    values.sort_by(f64::total_cmp);
    [1, 2, 3].map(|q| *quantile(&values, q * 250_000).expect("there is at least one sample"))
}

/// A linear cost: `base + bytes * per_mb / 1 MB`, in nanoseconds.
#[derive(Clone, Copy, Debug, PartialEq)]
struct LinearCost {
    base_ns: f64,
    per_mb_ns: f64,
}

impl LinearCost {
    /// Fits a non-negative least-squares line. It minimises relative errors, because absolute
    /// errors would let the largest size dominate the fit.
    fn fit(points: &[(f64, f64)]) -> LinearCost {
        if let [(_, ns)] = points {
            return LinearCost { base_ns: *ns, per_mb_ns: 0.0 };
        }
        let mut sums = [0.0; 5];
        for (x, y) in points {
            let weight = 1.0 / (y * y).max(f64::MIN_POSITIVE);
            for (sum, term) in sums.iter_mut().zip([1.0, *x, x * x, *y, x * y]) {
                *sum += weight * term;
            }
        }
        let [n, x, xx, y, xy] = sums;
        let slope = (n * xy - x * y) / (n * xx - x * x);
        let base = (y - slope * x) / n;
        let (base_ns, slope) = if base < 0.0 {
            (0.0, xy / xx)
        } else if slope < 0.0 {
            (y / n, 0.0)
        } else {
            (base, slope)
        };
        LinearCost { base_ns, per_mb_ns: slope * 1e6 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fitted_line_is_accurate_and_non_negative() {
        let exact: Vec<(f64, f64)> = [256.0, 4e3, 6e4].map(|x| (x, 400.0 + x * 0.5)).to_vec();
        let line = LinearCost::fit(&exact);
        assert!(
            (line.base_ns - 400.0).abs() < 1e-6 && (line.per_mb_ns - 5e5).abs() < 1e-3,
            "{line:?}"
        );
        assert_eq!(LinearCost::fit(&[(0.0, 123.0)]), LinearCost { base_ns: 123.0, per_mb_ns: 0.0 });
        let below = LinearCost::fit(&[(100.0, 10.0), (1_000.0, 900.0)]);
        assert!(below.base_ns == 0.0 && below.per_mb_ns > 0.0, "{below:?}");
        let falling = LinearCost::fit(&[(100.0, 10.0), (1_000.0, 9.0)]);
        assert!(falling.per_mb_ns == 0.0 && (9.0..10.0).contains(&falling.base_ns), "{falling:?}");
    }

    #[test]
    fn largest_size_does_not_dominate_the_fit() {
        // A 1% error at the largest size is many times the whole cost of the smallest.
        let points = [(256.0, 520.0), (4_096.0, 2_448.0), (1e6, 505_500.0)];
        let line = LinearCost::fit(&points);
        assert!((380.0..420.0).contains(&line.base_ns), "{line:?}");
    }
}
