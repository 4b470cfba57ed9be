//! A chart axis: maps values to positions from 0 to 1 and chooses round tick values. The terminal,
//! HTML and SVG charts share it.
//!
//! Values that span orders of magnitude get a logarithmic scale. It then starts with a short linear
//! segment, so that zero (for example, a cell with no needless elections) can still be plotted.
//!
//! Not supported: dates, and negative values on a logarithmic scale.

/// The scale is logarithmic if the largest value is at least this multiple of the smallest positive
/// one.
const DECADES: f64 = 20.0;
/// The fraction of a logarithmic axis taken by the linear segment that starts at zero.
const FOOT: f64 = 0.1;
/// The approximate number of intervals between ticks on a linear axis.
const PARTS: f64 = 5.0;
/// A linear axis starts at zero unless its smallest value is at least this fraction of its largest.
const FAR: f64 = 0.5;
/// The mantissas of round numbers.
const ROUND: [f64; 4] = [1.0, 2.0, 5.0, 10.0];

/// The scale of an axis.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Axis {
    least: f64,
    most: f64,
    kind: Kind,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Kind {
    /// Linear, with this step between ticks.
    Even(f64),
    /// Logarithmic from this value upwards.
    Log(f64),
}

impl Axis {
    /// Creates an axis for `values`. Its range also covers `interval_ends`, the bounds of their
    /// confidence intervals.
    pub fn of(values: &[f64], beside: &[f64]) -> Axis {
        let finite = |from: &[f64]| from.iter().copied().filter(|v| v.is_finite()).collect();
        let values: Vec<f64> = finite(values);
        let beside: Vec<f64> = finite(beside);
        let all = || values.iter().chain(&beside).copied();
        let least = all().fold(f64::MAX, f64::min);
        let most = all().fold(f64::MIN, f64::max);
        if least > most {
            return Axis { least: 0.0, most: 1.0, kind: Kind::Even(0.5) };
        }
        let positive = values.iter().copied().filter(|v| *v > 0.0).fold(f64::MAX, f64::min);
        let greatest = values.iter().copied().fold(0.0, f64::max);
        if least >= 0.0 && greatest >= positive * DECADES {
            let from = round_below(positive);
            let most = round_above(most);
            return Axis {
                least: if least < from { 0.0 } else { from },
                most,
                kind: Kind::Log(from),
            };
        }
        let begin = if least >= 0.0 && least < most * FAR { 0.0 } else { least };
        let span = if most > begin { most - begin } else { most.abs().max(1.0) };
        let step = round_above(span / PARTS);
        let least = (begin / step).floor() * step;
        let most = ((most / step).ceil() * step).max(least + step);
        Axis { least, most, kind: Kind::Even(step) }
    }

    /// Whether the scale is logarithmic.
    pub fn is_log(&self) -> bool {
        matches!(self.kind, Kind::Log(_))
    }

    /// Returns the position of `value`, from 0 to 1. Values outside the range are clamped.
    pub fn at(&self, value: f64) -> f64 {
        let place = match self.kind {
            Kind::Even(_) => (value - self.least) / (self.most - self.least),
            Kind::Log(from) => {
                let foot = if self.least < from { FOOT } else { 0.0 };
                match value <= from {
                    true => foot * value / from,
                    false => {
                        foot + (1.0 - foot) * (value / from).log10() / (self.most / from).log10()
                    }
                }
            }
        };
        // The last bit of a logarithm depends on the platform. Round, so that the output does not.
        (place.clamp(0.0, 1.0) * 1e6).round() / 1e6
    }

    /// Returns at most `limit` round tick values.
    pub fn ticks(&self, most: usize) -> Vec<f64> {
        match self.kind {
            Kind::Even(step) => {
                let parts = ((self.most - self.least) / step).round() as usize;
                let every = (parts + 1).div_ceil(most.max(1)).max(1);
                (0..=parts).step_by(every).map(|i| self.least + i as f64 * step).collect()
            }
            Kind::Log(from) => {
                let zero = (self.least < from).then_some(0.0);
                let room = most.saturating_sub(usize::from(zero.is_some())).max(1);
                let within = |v: &f64| *v >= from * 0.999 && *v <= self.most * 1.001;
                let first = from.log10().floor() as i32;
                let decades = (self.most.log10().ceil() as i32 - first).max(1);
                let all = |heads: &[f64], every: i32| -> Vec<f64> {
                    let powers = (0..=decades).filter(|d| d % every == 0).map(|d| power(first + d));
                    powers.flat_map(|p| heads.iter().map(move |h| h * p)).filter(within).collect()
                };
                let finer = [all(&ROUND[..3], 1), all(&[1.0, 3.0], 1)].into_iter();
                let coarser = (1..=decades + 1).map(|every| all(&ROUND[..1], every));
                let fits = |ticks: &Vec<f64>| ticks.len() <= room;
                zero.into_iter()
                    .chain(finer.chain(coarser).find(fits).unwrap_or_default())
                    .collect()
            }
        }
    }
}

/// Returns 10^`exponent`. Negative exponents use division, which gives the same result as the
/// decimal literal.
fn power(exponent: i32) -> f64 {
    if exponent < 0 { 1.0 / 10f64.powi(-exponent) } else { 10f64.powi(exponent) }
}

/// Returns the largest round number that is at most `value`, which must be positive.
fn round_below(value: f64) -> f64 {
    let decade = power(value.log10().floor() as i32);
    let heads = ROUND.iter().rev().map(|head| head * decade);
    heads.into_iter().find(|round| *round <= value * 1.000_001).unwrap_or(decade)
}

/// Returns the smallest round number that is at least `value`, which must be positive.
fn round_above(value: f64) -> f64 {
    let decade = power(value.log10().floor() as i32);
    let mut heads = ROUND.iter().map(|head| head * decade);
    heads.find(|round| *round >= value * 0.999_999).unwrap_or(10.0 * decade)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn linear_axis_has_round_ends() {
        let axis = Axis::of(&[217.0, 391.0, 750.0], &[]);
        assert!(!axis.is_log());
        assert_eq!(axis.ticks(9), [0.0, 200.0, 400.0, 600.0, 800.0]);
        assert_eq!((axis.at(0.0), axis.at(400.0), axis.at(900.0)), (0.0, 0.5, 1.0));
        assert_eq!(Axis::of(&[97.0, 99.0], &[]).ticks(9).first(), Some(&97.0), "far from zero");
        assert_eq!(Axis::of(&[], &[]).ticks(3), [0.0, 0.5, 1.0]);
    }

    #[test]
    fn wide_range_is_logarithmic_and_includes_zero() {
        let axis = Axis::of(&[1.0, 10.0, 100.0], &[]);
        assert!(axis.is_log());
        assert_eq!((axis.at(1.0), axis.at(10.0), axis.at(100.0)), (0.0, 0.5, 1.0));
        assert_eq!(axis.ticks(3), [1.0, 10.0, 100.0]);
        let axis = Axis::of(&[0.0, 4.0, 300.0], &[1.0]);
        assert_eq!((axis.at(0.0), axis.at(2.0), axis.at(500.0)), (0.0, FOOT, 1.0));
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
            most in 2usize..12,
        ) {
            let axis = Axis::of(&values, &[]);
            values.sort_by(f64::total_cmp);
            let places: Vec<f64> = values.iter().map(|v| axis.at(*v)).collect();
            prop_assert!(places.is_sorted(), "{places:?}");
            prop_assert!(places.iter().all(|p| (0.0..=1.0).contains(p)));
            let ticks = axis.ticks(most);
            prop_assert!(!ticks.is_empty() && ticks.len() <= most, "{ticks:?} of {axis:?}");
            let places: Vec<f64> = ticks.iter().map(|v| axis.at(*v)).collect();
            prop_assert!(places.is_sorted_by(|a, b| a < b), "{ticks:?} at {places:?}");
        }
    }
}
