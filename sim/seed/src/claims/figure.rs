//! Figures from published reports, parsed with the precision to which they are printed: `4.9`
//! covers 4.85 to 4.95, and `942MB` covers 941.5 MB to 942.5 MB. `60K` is precise to a thousand and
//! `56%` to a hundredth. The grades `Poor`, `Good` and `Excellent` count as 1, 2 and 3.
//!
//! A report may also print a range (`8MB..12MB`, widened by half of the last digit at both ends), a
//! bound (`> 10s`, `< 12MB`), or several figures for which only the order is claimed
//! (`22ms -> 128ms -> 611ms`).
//!
//! Figures are compared in the units of a run's JSON output: milliseconds, bytes or plain numbers.
//! Trailing zeros always count as significant: `500ms` is precise to the millisecond, although its
//! author may have rounded to hundreds.

use host::unit::{nanos, parse_duration, parse_size};
use util::{Invalid, invalid};

/// What kind of quantity a figure is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dimension {
    /// Compared in milliseconds.
    Time,
    /// Compared in bytes.
    Bytes,
    /// A count, a rate per second or a ratio.
    Number,
}

impl Dimension {
    /// Whether a metric with this unit, as named in JSON, can be compared with a figure of this
    /// dimension.
    pub fn matches_unit(self, unit: &str) -> bool {
        match self {
            Dimension::Time => unit == "ms",
            Dimension::Bytes => unit == "bytes",
            Dimension::Number => !matches!(unit, "ms" | "bytes"),
        }
    }
}

/// The grades, in order of their values 1, 2 and 3.
const GRADE_NAMES: [&str; 3] = ["Poor", "Good", "Excellent"];
/// The unit of a figure that is a grade.
const GRADE_UNIT_NAME: &str = "grade";

/// One printed figure.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PrintedFigure {
    /// All digits, without the decimal point.
    mantissa: u64,
    /// The number of digits after the decimal point.
    decimal_places: u32,
    /// The unit as printed.
    unit: String,
    /// The size of `unit` in nanoseconds, in bytes or as a plain factor.
    unit_multiplier: u64,
    /// The kind of quantity.
    pub dimension: Dimension,
}

impl PrintedFigure {
    /// Parses a number with its unit.
    pub fn parse(text: &str) -> Result<PrintedFigure, Invalid> {
        let invalid = || {
            format!(
                "`{text}` is not a figure; write it as printed, for example 4.9, 942MB or 268ms"
            )
        };
        let text = text.trim();
        if let Some(at) = GRADE_NAMES.iter().position(|grade| *grade == text) {
            let mantissa = at as u64 + 1;
            let unit = GRADE_UNIT_NAME.to_string();
            let dimension = Dimension::Number;
            return Ok(PrintedFigure {
                mantissa,
                decimal_places: 0,
                unit,
                unit_multiplier: 1,
                dimension,
            });
        }
        let end = text.find(|c: char| !(c.is_ascii_digit() || c == '.')).unwrap_or(text.len());
        let number = &text[..end];
        let unit = text[end..].trim();
        let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
        if whole.is_empty() || fraction.contains('.') || number.ends_with('.') || number.len() > 16
        {
            return Err(invalid().into());
        }
        let mantissa = format!("{whole}{fraction}").parse().map_err(|_| invalid())?;
        let one_unit = format!("1{unit}");
        let (unit_multiplier, dimension) = match (parse_duration(&one_unit), parse_size(&one_unit))
        {
            _ if matches!(unit, "" | "x" | "/s") => (1, Dimension::Number),
            _ if unit == "K" => (1000, Dimension::Number),
            _ if unit == "%" => (1, Dimension::Number),
            (Ok(time), _) => (nanos(time), Dimension::Time),
            (_, Ok(size)) => (size.0, Dimension::Bytes),
            _ => return Err(invalid!("{} (unknown unit `{unit}`)", invalid())),
        };
        let decimal_places = fraction.len() as u32 + if unit == "%" { 2 } else { 0 };
        Ok(PrintedFigure {
            mantissa,
            decimal_places,
            unit: unit.to_string(),
            unit_multiplier,
            dimension,
        })
    }

    /// Converts a count of half-steps of the last printed digit to the unit of comparison.
    fn half_steps_to_value(&self, half_steps: i128) -> f64 {
        let divisor = if self.dimension == Dimension::Time { 1_000_000 } else { 1 };
        let denominator = 2 * 10_i128.pow(self.decimal_places) * divisor;
        (half_steps * i128::from(self.unit_multiplier)) as f64 / denominator as f64
    }

    /// The figure's value in milliseconds, in bytes or as a plain number.
    pub fn value(&self) -> f64 {
        self.half_steps_to_value(2 * i128::from(self.mantissa))
    }

    /// The lowest value that rounds to this figure.
    pub fn low(&self) -> f64 {
        self.half_steps_to_value(2 * i128::from(self.mantissa) - 1)
    }

    /// The highest value that rounds to this figure.
    pub fn high(&self) -> f64 {
        self.half_steps_to_value(2 * i128::from(self.mantissa) + 1)
    }

    /// Returns the value of a plain number, or an error for a time or a size.
    fn into_plain_number(self) -> Result<f64, Invalid> {
        match self.dimension {
            Dimension::Number => Ok(self.value()),
            _ => Err("expected a number without a unit, but the figure is a time or a size".into()),
        }
    }

    /// Formats `value` in this figure's unit, with one more decimal place and at least three
    /// significant digits.
    pub fn format_in_same_unit(&self, value: f64) -> String {
        if self.unit == GRADE_UNIT_NAME {
            let at = (value.round() as usize).clamp(1, GRADE_NAMES.len()) - 1;
            return GRADE_NAMES[at].to_string();
        }
        let factor = if self.dimension == Dimension::Time { 1e6 } else { 1.0 };
        let percent = self.unit == "%";
        let value =
            value * factor / self.unit_multiplier as f64 * if percent { 100.0 } else { 1.0 };
        let is_count = self.dimension == Dimension::Number && self.unit_multiplier == 1 && !percent;
        let whole = is_count && self.decimal_places == 0 && value.fract() == 0.0;
        if value == 0.0 || whole {
            return format!("{value:.0}{}", self.unit);
        }
        let leading = value.abs().log10().floor() as i32;
        let printed = self.decimal_places as i32 - if percent { 2 } else { 0 };
        let decimals = (printed + 1).max(2 - leading).clamp(0, 6) as usize;
        format!("{value:.decimals$}{}", self.unit)
    }
}

/// A published value: a single figure, a range, a bound or an ordering.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PublishedValue {
    /// A single figure, such as `4.9`.
    One(PrintedFigure),
    /// A range, such as `17GB..29GB`.
    Range(PrintedFigure, PrintedFigure),
    /// A lower bound, such as `> 10s`.
    MoreThan(PrintedFigure),
    /// An upper bound, such as `< 12MB`.
    LessThan(PrintedFigure),
    /// An ordering, such as `22ms -> 128ms`.
    Order(Vec<PrintedFigure>),
}

impl PublishedValue {
    /// Parses a value as a report prints it.
    pub fn parse(text: &str) -> Result<PublishedValue, Invalid> {
        let text = text.trim();
        if text.contains("->") {
            let figures: Vec<PrintedFigure> =
                text.split("->").map(PrintedFigure::parse).collect::<Result<_, _>>()?;
            let same_dimension = figures.iter().all(|f| f.dimension == figures[0].dimension);
            if !same_dimension {
                return Err(invalid!(
                    "`{text}`: all figures of an ordering must have one kind of unit"
                ));
            }
            if figures.windows(2).any(|pair| pair[0].value() == pair[1].value()) {
                return Err(invalid!("`{text}`: adjacent figures of an ordering must differ"));
            }
            return Ok(PublishedValue::Order(figures));
        }
        if let Some(rest) = text.strip_prefix('>') {
            return Ok(PublishedValue::MoreThan(PrintedFigure::parse(rest)?));
        }
        if let Some(rest) = text.strip_prefix('<') {
            return Ok(PublishedValue::LessThan(PrintedFigure::parse(rest)?));
        }
        let Some((from, to)) = text.split_once("..") else {
            return Ok(PublishedValue::One(PrintedFigure::parse(text)?));
        };
        let to = PrintedFigure::parse(to)?;
        let lacks_unit = from.trim().ends_with(|c: char| c.is_ascii_digit());
        let from =
            if lacks_unit { format!("{}{}", from.trim(), to.unit) } else { from.to_string() };
        let from = PrintedFigure::parse(&from)?;
        if from.dimension != to.dimension || from.value() >= to.value() {
            return Err(invalid!("`{text}`: a range must be ascending and have one kind of unit"));
        }
        Ok(PublishedValue::Range(from, to))
    }

    /// The figure whose unit and precision are used to format values for comparison.
    pub fn figure_for_formatting(&self) -> &PrintedFigure {
        match self {
            PublishedValue::One(f) | PublishedValue::MoreThan(f) | PublishedValue::LessThan(f) => f,
            PublishedValue::Range(_, to) => to,
            PublishedValue::Order(figures) => &figures[0],
        }
    }

    /// The interval that contains the published value, or `None` for a bound or an ordering.
    pub fn interval(&self) -> Option<(f64, f64)> {
        match self {
            PublishedValue::One(f) => Some((f.low(), f.high())),
            PublishedValue::Range(from, to) => Some((from.low(), to.high())),
            PublishedValue::MoreThan(_)
            | PublishedValue::LessThan(_)
            | PublishedValue::Order(_) => None,
        }
    }
}

/// Whether a report's value and a scenario's effective value are the same quantity, possibly in
/// different units.
pub fn is_same_quantity(published: &str, effective: &str) -> bool {
    fn are_equal_when_parsed<T: PartialEq>(
        a: &str,
        b: &str,
        parse: impl Fn(&str) -> Result<T, Invalid>,
    ) -> bool {
        matches!((parse(a), parse(b)), (Ok(a), Ok(b)) if a == b)
    }
    published.trim() == effective.trim()
        || are_equal_when_parsed(published, effective, host::unit::parse_duration_range)
        || are_equal_when_parsed(published, effective, parse_size)
        || are_equal_when_parsed(published, effective, host::unit::parse_rate)
        || are_equal_when_parsed(published, effective, |text| {
            PrintedFigure::parse(text)?.into_plain_number()
        })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn rounding_interval_of(text: &str) -> (f64, f64) {
        PublishedValue::parse(text).unwrap().interval().unwrap()
    }

    #[test]
    fn figure_interval_follows_printed_precision() {
        assert_eq!(rounding_interval_of("4.9"), (4.85, 4.95));
        assert_eq!(rounding_interval_of("353"), (352.5, 353.5));
        assert_eq!(rounding_interval_of("942MB"), (941.5e6, 942.5e6));
        assert_eq!(rounding_interval_of("1.3GB"), (1.25e9, 1.35e9));
        assert_eq!(rounding_interval_of("268ms"), (267.5, 268.5));
        assert_eq!(rounding_interval_of("2s"), (1_500.0, 2_500.0));
        assert_eq!(rounding_interval_of("56%"), (0.555, 0.565));
        assert_eq!(PrintedFigure::parse("56%").unwrap().format_in_same_unit(0.4321), "43.2%");
        assert_eq!(rounding_interval_of("60K"), (59_500.0, 60_500.0));
        assert_eq!(PrintedFigure::parse("60K").unwrap().format_in_same_unit(61_234.0), "61.2K");
        assert_eq!(rounding_interval_of("0.94x"), (0.935, 0.945));
        assert_eq!(rounding_interval_of("Good"), (1.5, 2.5));
        assert_eq!(PrintedFigure::parse("Good").unwrap().format_in_same_unit(3.0), "Excellent");
        assert_eq!(rounding_interval_of("8MB..12MB"), (7.5e6, 12.5e6));
        assert_eq!(rounding_interval_of("17..29GB"), (16.5e9, 29.5e9));
        for bound in ["> 10s", "< 12MB", "1 -> 2"] {
            assert_eq!(PublishedValue::parse(bound).unwrap().interval(), None);
        }
    }

    #[test]
    fn invalid_figure_is_rejected() {
        for text in ["", "fast", "4,9", "4.", ".5", "5 parsecs", "1..", "9MB..8MB", "1ms..2MB"] {
            assert!(PublishedValue::parse(text).is_err(), "{text}");
        }
        assert!(PublishedValue::parse("1ms -> 2MB").unwrap_err().contains("one kind"));
        assert!(PublishedValue::parse("2ms -> 2ms").unwrap_err().contains("differ"));
        assert!(PublishedValue::parse("99999999999999999").is_err());
    }

    #[test]
    fn value_is_formatted_like_the_published_figure() {
        let show =
            |like: &str, value: f64| PrintedFigure::parse(like).unwrap().format_in_same_unit(value);
        assert_eq!(show("4.9", 5.0312), "5.03");
        assert_eq!(show("942MB", 938_219_000.0), "938.2MB");
        assert_eq!(show("1.3GB", 12_300_000.0), "0.0123GB");
        assert_eq!(show("10", 12.0), "12");
        assert_eq!(show("353", 361.27), "361.3");
        assert_eq!(show("268ms", 271.46), "271.5ms");
        assert_eq!(show("10s", 0.0), "0s");
    }

    #[test]
    fn same_quantity_matches_across_units() {
        assert!(
            is_same_quantity("1000ms..3000ms", "1s..3s")
                && is_same_quantity("8MB", "8000kB")
                && is_same_quantity("100", "100")
        );
        assert!(
            !is_same_quantity("8MB", "8MiB")
                && !is_same_quantity("100", "1000")
                && is_same_quantity("json", "json")
        );
    }

    proptest! {
        #[test]
        fn parse_never_panics(text in "[0-9.a-zA-Z<> -]{0,20}|.{0,20}") {
            let _ = PublishedValue::parse(&text);
        }

        /// The interval contains exactly the values that are printed with the same digits.
        #[test]
        fn interval_contains_the_values_that_round_to_the_figure(
            thousandths in 0u64..10_000_000, decimals in 0usize..3,
        ) {
            let value = thousandths as f64 / 1000.0;
            let printed = format!("{value:.decimals$}");
            let (low, high) = rounding_interval_of(&printed);
            prop_assert!(low <= value + 1e-9 && value <= high + 1e-9, "{printed}: {low}..{high}");
            let step = 10f64.powi(-(decimals as i32));
            prop_assert!((high - low - step).abs() < 1e-6);
            let other = format!("{:.decimals$}", high + step);
            prop_assert_ne!(other, printed);
        }
    }
}
