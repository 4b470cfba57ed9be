//! A chart axis: maps values to positions from 0 to 1 and chooses round tick values. The terminal,
//! HTML and SVG charts share it.
//!
//! Values that span orders of magnitude get a logarithmic scale. It then starts with a short linear
//! segment, so that zero (for example, a cell with no needless elections) can still be plotted.
//!
//! Not supported: dates, and negative values on a logarithmic scale.

/// The scale is logarithmic if the largest value is at least this multiple of the smallest positive
/// one.
const LOG_SCALE_MIN_RATIO: f64 = 20.0;
/// The fraction of a logarithmic axis taken by the linear segment that starts at zero.
const LINEAR_SEGMENT_FRACTION: f64 = 0.1;
/// The approximate number of intervals between ticks on a linear axis.
const TARGET_AXIS_INTERVALS: f64 = 5.0;
/// A linear axis starts at zero unless its smallest value is at least this fraction of its largest.
const NONZERO_START_RATIO: f64 = 0.5;
/// The mantissas of round numbers.
const ROUND_MANTISSAS: [f64; 4] = [1.0, 2.0, 5.0, 10.0];

/// The scale of an axis.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Axis {
    min: f64,
    max: f64,
    kind: AxisKind,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum AxisKind {
    /// Linear, with this step between ticks.
    Linear(f64),
    /// Logarithmic from this value upwards.
    Log(f64),
}

impl Axis {
    /// Creates an axis for `values`. Its range also covers `interval_ends`, the bounds of their
    /// confidence intervals.
    pub(crate) fn from_values(values: &[f64], interval_ends: &[f64]) -> Axis {
        let finite = |from: &[f64]| from.iter().copied().filter(|v| v.is_finite()).collect();
        let values: Vec<f64> = finite(values);
        let interval_ends: Vec<f64> = finite(interval_ends);
        let all = || values.iter().chain(&interval_ends).copied();
        let min = all().fold(f64::MAX, f64::min);
        let max = all().fold(f64::MIN, f64::max);
        if min > max {
            return Axis { min: 0.0, max: 1.0, kind: AxisKind::Linear(0.5) };
        }
        let min_positive = values.iter().copied().filter(|v| *v > 0.0).fold(f64::MAX, f64::min);
        let max_value = values.iter().copied().fold(0.0, f64::max);
        if min >= 0.0 && max_value >= min_positive * LOG_SCALE_MIN_RATIO {
            let from = round_number_below(min_positive);
            let max = round_number_above(max);
            return Axis {
                min: if min < from { 0.0 } else { from },
                max,
                kind: AxisKind::Log(from),
            };
        }
        let begin = if min >= 0.0 && min < max * NONZERO_START_RATIO { 0.0 } else { min };
        let span = if max > begin { max - begin } else { max.abs().max(1.0) };
        let step = round_number_above(span / TARGET_AXIS_INTERVALS);
        let min = (begin / step).floor() * step;
        let max = ((max / step).ceil() * step).max(min + step);
        Axis { min, max, kind: AxisKind::Linear(step) }
    }

    /// Whether the scale is logarithmic.
    pub fn is_log(&self) -> bool {
        matches!(self.kind, AxisKind::Log(_))
    }

    /// Returns the position of `value`, from 0 to 1. Values outside the range are clamped.
    pub(crate) fn position_of(&self, value: f64) -> f64 {
        let position = match self.kind {
            AxisKind::Linear(_) => (value - self.min) / (self.max - self.min),
            AxisKind::Log(from) => {
                let linear_part = if self.min < from { LINEAR_SEGMENT_FRACTION } else { 0.0 };
                match value <= from {
                    true => linear_part * value / from,
                    false => {
                        linear_part
                            + (1.0 - linear_part) * (value / from).log10()
                                / (self.max / from).log10()
                    }
                }
            }
        };
        // The last bit of a logarithm depends on the platform. Round, so that the output does not.
        (position.clamp(0.0, 1.0) * 1e6).round() / 1e6
    }

    /// Returns at most `limit` round tick values.
    pub fn ticks(&self, limit: usize) -> Vec<f64> {
        match self.kind {
            AxisKind::Linear(step) => {
                let intervals = ((self.max - self.min) / step).round() as usize;
                let every = (intervals + 1).div_ceil(limit.max(1)).max(1);
                (0..=intervals).step_by(every).map(|i| self.min + i as f64 * step).collect()
            }
            AxisKind::Log(from) => {
                let zero = (self.min < from).then_some(0.0);
                let budget = limit.saturating_sub(usize::from(zero.is_some())).max(1);
                let within = |v: &f64| *v >= from * 0.999 && *v <= self.max * 1.001;
                let first = from.log10().floor() as i32;
                let decades = (self.max.log10().ceil() as i32 - first).max(1);
                let all = |mantissas: &[f64], every: i32| -> Vec<f64> {
                    let powers =
                        (0..=decades).filter(|d| d % every == 0).map(|d| power_of_ten(first + d));
                    powers
                        .flat_map(|p| mantissas.iter().map(move |h| h * p))
                        .filter(within)
                        .collect()
                };
                let finer = [all(&ROUND_MANTISSAS[..3], 1), all(&[1.0, 3.0], 1)].into_iter();
                let coarser = (1..=decades + 1).map(|every| all(&ROUND_MANTISSAS[..1], every));
                let fits = |ticks: &Vec<f64>| ticks.len() <= budget;
                zero.into_iter()
                    .chain(finer.chain(coarser).find(fits).unwrap_or_default())
                    .collect()
            }
        }
    }
}

/// Returns 10^`exponent`. Negative exponents use division, which gives the same result as the
/// decimal literal.
fn power_of_ten(exponent: i32) -> f64 {
    if exponent < 0 { 1.0 / 10f64.powi(-exponent) } else { 10f64.powi(exponent) }
}

/// Returns the largest round number that is at most `value`, which must be positive.
fn round_number_below(value: f64) -> f64 {
    let decade = power_of_ten(value.log10().floor() as i32);
    let mantissas = ROUND_MANTISSAS.iter().rev().map(|mantissa| mantissa * decade);
    mantissas.into_iter().find(|round| *round <= value * 1.000_001).unwrap_or(decade)
}

/// Returns the smallest round number that is at least `value`, which must be positive.
fn round_number_above(value: f64) -> f64 {
    let decade = power_of_ten(value.log10().floor() as i32);
    let mut mantissas = ROUND_MANTISSAS.iter().map(|mantissa| mantissa * decade);
    mantissas.find(|round| *round >= value * 0.999_999).unwrap_or(10.0 * decade)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn linear_axis_has_round_ends() {
        let axis = Axis::from_values(&[217.0, 391.0, 750.0], &[]);
        assert!(!axis.is_log());
        assert_eq!(axis.ticks(9), [0.0, 200.0, 400.0, 600.0, 800.0]);
        assert_eq!(
            (axis.position_of(0.0), axis.position_of(400.0), axis.position_of(900.0)),
            (0.0, 0.5, 1.0)
        );
        assert_eq!(
            Axis::from_values(&[97.0, 99.0], &[]).ticks(9).first(),
            Some(&97.0),
            "far from zero"
        );
        assert_eq!(Axis::from_values(&[], &[]).ticks(3), [0.0, 0.5, 1.0]);
    }

    #[test]
    fn wide_range_is_logarithmic_and_includes_zero() {
        let axis = Axis::from_values(&[1.0, 10.0, 100.0], &[]);
        assert!(axis.is_log());
        assert_eq!(
            (axis.position_of(1.0), axis.position_of(10.0), axis.position_of(100.0)),
            (0.0, 0.5, 1.0)
        );
        assert_eq!(axis.ticks(3), [1.0, 10.0, 100.0]);
        let axis = Axis::from_values(&[0.0, 4.0, 300.0], &[1.0]);
        assert_eq!(
            (axis.position_of(0.0), axis.position_of(2.0), axis.position_of(500.0)),
            (0.0, LINEAR_SEGMENT_FRACTION, 1.0)
        );
        assert_eq!(axis.ticks(4), [0.0, 10.0, 100.0]);
    }

    proptest! {
        /// Positions are monotonic and within 0..=1, and ticks are distinct.
        #[test]
        fn positions_are_monotonic(
            mut values in prop::collection::vec(
                prop_oneof![Just(0.0), 1e-6f64..1e12, 10.0f64..20.0, -5.0f64..5.0],
                1..20,
            ),
            limit in 2usize..12,
        ) {
            let axis = Axis::from_values(&values, &[]);
            values.sort_by(f64::total_cmp);
            let positions: Vec<f64> = values.iter().map(|v| axis.position_of(*v)).collect();
            prop_assert!(positions.is_sorted(), "{positions:?}");
            prop_assert!(positions.iter().all(|p| (0.0..=1.0).contains(p)));
            let ticks = axis.ticks(limit);
            prop_assert!(!ticks.is_empty() && ticks.len() <= limit, "{ticks:?} of {axis:?}");
            let positions: Vec<f64> = ticks.iter().map(|v| axis.position_of(*v)).collect();
            prop_assert!(positions.is_sorted_by(|a, b| a < b), "{ticks:?} at {positions:?}");
        }
    }
}
