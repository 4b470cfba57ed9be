//! The values of a setting: durations, sizes and numbers, or ranges of them. A search tries only
//! round values, ten to a decade, so whatever it recommends is a value that it has run and that a
//! person would type.

use std::fmt;
use std::time::Duration;

use host::human::format_significant;
use host::unit::{Size, nanos, parse_duration, parse_size, show_duration, show_size};

/// The round values of a decade. Each is 20% to 33% above the previous one.
const MANTISSAS: [f64; 10] = [1.0, 1.2, 1.5, 2.0, 2.5, 3.0, 4.0, 5.0, 6.0, 8.0];
/// The decades that have round values. The largest still fits a `u64`.
const EXPONENTS: std::ops::RangeInclusive<i32> = -6..=17;

/// What a quantity counts.
#[derive(Clone, Debug, PartialEq)]
pub enum Unit {
    Nanoseconds,
    Bytes,
    /// A number that only the program or the node interprets, such as `500`, `0.4` or `16kb`.
    Number {
        suffix: String,
        is_integer: bool,
    },
}

/// A value with its unit, or a range of them.
#[derive(Clone, Debug, PartialEq)]
pub struct Quantity {
    /// The value, or the lower end of a range.
    pub amount: f64,
    /// The upper end of a range.
    upper: Option<f64>,
    pub unit: Unit,
}

impl Quantity {
    /// Parses `1s`, `4MB`, `1000`, `0.4`, `16kb` or `150ms..300ms`.
    pub fn parse(text: &str) -> Option<Quantity> {
        let Some((lower, upper)) = text.split_once("..") else { return Quantity::parse_one(text) };
        let lower = Quantity::parse_one(lower)?;
        let upper = Quantity::parse_one(upper)?;
        let is_range = lower.is_comparable_with(&upper) && lower.amount <= upper.amount;
        is_range.then_some(Quantity { upper: Some(upper.amount), ..lower })
    }

    fn parse_one(text: &str) -> Option<Quantity> {
        let text = text.trim();
        let single = |amount, unit| Some(Quantity { amount, upper: None, unit });
        if let Ok(time) = parse_duration(text) {
            return single(nanos(time) as f64, Unit::Nanoseconds);
        }
        if let Ok(size) = parse_size(text) {
            return single(size.0 as f64, Unit::Bytes);
        }
        let digits_end = text.find(|c: char| !c.is_ascii_digit() && c != '.' && c != '_');
        let (digits, suffix) = text.split_at(digits_end.unwrap_or(text.len()));
        let amount = digits.replace('_', "").parse().ok().filter(|it: &f64| *it < 1e18)?;
        if !suffix.chars().all(|c| c.is_ascii_alphabetic() || c == '%' || c == '/') {
            return None;
        }
        single(amount, Unit::Number { suffix: suffix.into(), is_integer: !digits.contains('.') })
    }

    /// Whether both have the same unit.
    pub(crate) fn is_comparable_with(&self, other: &Quantity) -> bool {
        match (&self.unit, &other.unit) {
            (Unit::Number { suffix, .. }, Unit::Number { suffix: other, .. }) => suffix == other,
            (unit, other) => unit == other,
        }
    }

    /// Whether this is a number without any unit.
    pub(crate) fn is_plain_number(&self) -> bool {
        matches!(&self.unit, Unit::Number { suffix, .. } if suffix.is_empty())
    }

    pub(crate) fn is_range(&self) -> bool {
        self.upper.is_some()
    }

    /// The lower end of a range, or the value itself.
    pub(crate) fn lower_end(&self) -> Quantity {
        Quantity { upper: None, ..self.clone() }
    }

    /// This quantity with another `amount`. A range keeps the ratio of its ends.
    pub(crate) fn with_amount(&self, amount: f64) -> Quantity {
        assert!(self.amount > 0.0, "zero has no ratio");
        let upper = self.upper.map(|upper| self.round(upper * amount / self.amount).max(amount));
        Quantity { amount, upper, unit: self.unit.clone() }
    }

    /// This quantity times `factor`, to three significant digits. It never rounds to zero, which
    /// often turns a setting off.
    pub fn scaled(&self, factor: f64) -> Quantity {
        self.with_amount(self.round(self.amount * factor))
    }

    /// The sum with a single value, if that has the same unit.
    pub fn plus(&self, offset: &Quantity) -> Option<Quantity> {
        self.is_comparable_with(offset).then(|| Quantity {
            amount: self.amount + offset.amount,
            upper: self.upper.map(|upper| upper + offset.amount),
            unit: self.unit.clone(),
        })
    }

    fn round(&self, amount: f64) -> f64 {
        let rounded: f64 = format!("{amount:.2e}").parse().expect("a formatted number parses");
        if self.has_fractions() { rounded } else { rounded.floor().max(1.0) }
    }

    fn has_fractions(&self) -> bool {
        matches!(self.unit, Unit::Number { is_integer: false, .. })
    }

    /// The round amounts from `low` to `high` that this unit can express, in ascending order.
    pub(crate) fn round_amounts(&self, low: f64, high: f64) -> Vec<f64> {
        all_round_amounts()
            .filter(|amount: &f64| (low..=high).contains(amount))
            .filter(|amount| self.has_fractions() || amount.fract() == 0.0)
            .collect()
    }

    /// The amount and its unit as in other JSON output: times in ms, sizes in bytes.
    pub(crate) fn in_output_unit(&self) -> (f64, &str) {
        match &self.unit {
            Unit::Nanoseconds => (self.amount / 1e6, "ms"),
            Unit::Bytes => (self.amount, "bytes"),
            Unit::Number { suffix, .. } => (self.amount, suffix),
        }
    }

    fn format_amount(&self, amount: f64) -> String {
        match &self.unit {
            Unit::Nanoseconds => show_duration(Duration::from_nanos(amount as u64)),
            Unit::Bytes => show_size(Size(amount as u64)),
            Unit::Number { suffix, .. } => format!("{}{suffix}", format_significant(amount, 9)),
        }
    }
}

/// In ascending order.
fn all_round_amounts() -> impl Iterator<Item = f64> {
    // Parsing gives the nearest `f64`, which multiplying does not.
    let parse = |mantissa: f64, exponent: i32| format!("{mantissa}e{exponent}").parse().ok();
    EXPONENTS
        .flat_map(move |exponent| MANTISSAS.map(|mantissa| parse(mantissa, exponent)))
        .flatten()
}

/// The largest round amount up to `amount`, or 0.
pub fn round_down(amount: f64) -> f64 {
    all_round_amounts().take_while(|round| *round <= amount).last().unwrap_or(0.0)
}

impl fmt::Display for Quantity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.format_amount(self.amount))?;
        self.upper.map_or(Ok(()), |upper| write!(f, "..{}", self.format_amount(upper)))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// The round values from `start` to twice that.
    fn next_values(start: &str) -> String {
        let start = Quantity::parse(start).unwrap();
        let amounts = start.round_amounts(start.amount, 2.0 * start.amount).into_iter();
        amounts.map(|it| start.with_amount(it).to_string()).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn round_values_keep_the_unit_and_the_shape_of_the_start() {
        assert_eq!(
            next_values("150ms..300ms"),
            "150ms..300ms 200ms..400ms 250ms..500ms 300ms..600ms"
        );
        assert_eq!(next_values("700"), "800 1000 1200");
        assert_eq!(next_values("0.4"), "0.4 0.5 0.6 0.8");
        assert_eq!(next_values("1"), "1 2");
        assert_eq!(next_values("16kb"), "20kb 25kb 30kb");
        assert_eq!(next_values("4MiB"), "5MB 6MB 8MB");
    }

    #[test]
    fn text_and_mixed_ranges_are_not_quantities() {
        for text in ["", "raft", "1s..5MB", "2s..1s", "1,2", "-5", "p50 2ms", "1.2.3", "5 | 6"] {
            assert_eq!(Quantity::parse(text), None, "{text}");
        }
    }

    #[test]
    fn scaling_rounds_down_to_an_integer_but_not_to_zero() {
        let scaled = |text, factor| Quantity::parse(text).unwrap().scaled(factor).to_string();
        assert_eq!(scaled("25", 0.1), "2");
        assert_eq!(scaled("5", 0.1), "1");
        assert_eq!(scaled("1s", 1.0 / 3.0), "333ms");
    }

    proptest! {
        #[test]
        fn round_values_parse_back(text in "[1-9][0-9]{0,3}(MiB|(\\.[0-9])?(ms|s|KB|kb|%|))") {
            let start = Quantity::parse(&text).unwrap();
            for amount in start.round_amounts(start.amount / 1e3, start.amount * 1e3) {
                let parsed = Quantity::parse(&start.with_amount(amount).to_string()).unwrap();
                prop_assert_eq!(parsed.amount, amount);
                prop_assert!(parsed.is_comparable_with(&start));
            }
        }
    }
}
