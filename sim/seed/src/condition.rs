//! Conditions on metrics that are evaluated during a run, such as `write_p99 > 100ms`. A fault can
//! wait for a condition as it can for an event. The metric has the value that the run would report
//! if it ended at that moment, so it covers everything since the start of the load phase.
//!
//! Not supported: sliding windows, `and` and `or`.

use std::cmp::Ordering::{self, Equal, Greater, Less};

use host::unit::{parse_duration, parse_size};
use util::{Invalid, invalid};

use crate::check::{Measure, MetricUnit};

/// The comparison operators, longest first, and the orderings that satisfy each.
const COMPARISON_OPERATORS: [(&str, &[Ordering]); 5] = [
    (">=", &[Greater, Equal]),
    ("<=", &[Less, Equal]),
    ("==", &[Equal]),
    (">", &[Greater]),
    ("<", &[Less]),
];

/// A parsed `METRIC OPERATOR VALUE` expression.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MetricCondition {
    /// The expression as written.
    pub(crate) text: String,
    pub(crate) metric: String,
    accepted_orderings: &'static [Ordering],
    /// The value as written. Its unit is known only once the metric has been reported.
    threshold: String,
}

impl MetricCondition {
    /// Parses a condition. Returns `None` if the text contains no comparison operator.
    pub(crate) fn parse(text: &str) -> Option<MetricCondition> {
        COMPARISON_OPERATORS.into_iter().find_map(|(operator, accepted_orderings)| {
            let (metric, value) = text.split_once(operator)?;
            Some(MetricCondition {
                text: text.trim().to_string(),
                metric: metric.trim().to_string(),
                accepted_orderings,
                threshold: value.trim().to_string(),
            })
        })
    }

    /// Evaluates the condition. It is false if the metric has no value yet. Fails if the units do
    /// not match.
    pub(crate) fn holds(&self, metrics: &[Measure]) -> Result<bool, Invalid> {
        let Some(metric) = metrics.iter().find(|m| m.name == self.metric) else {
            return Ok(false);
        };
        let Some(value) = parse_quantity(&self.threshold, metric.unit) else {
            let value = &self.threshold;
            let unit = metric.unit.as_str();
            return Err(invalid!(
                "`{value}` is not a valid value in {unit}; times and sizes need a unit suffix"
            ));
        };
        Ok(self.accepted_orderings.contains(&metric.value.cmp(&value)))
    }

    /// Rejects a value that is not valid for any metric.
    pub(crate) fn validate(&self) -> Result<(), Invalid> {
        validate_quantity(&self.threshold)
    }
}

/// Rejects a value that is not valid for any metric.
pub(crate) fn validate_quantity(value: &str) -> Result<(), Invalid> {
    match MetricUnit::ALL.iter().any(|unit| parse_quantity(value, *unit).is_some()) {
        true => Ok(()),
        false => Err(invalid!("`{value}` is neither a number nor a quantity")),
    }
}

/// Parses a value into the integer representation that metrics of `unit` use.
pub(crate) fn parse_quantity(value: &str, unit: MetricUnit) -> Option<u64> {
    match unit {
        MetricUnit::Time => parse_duration(value).ok().map(host::unit::nanos),
        MetricUnit::Bytes => parse_size(value).ok().map(|s| s.0),
        MetricUnit::Count => value.parse().ok(),
        MetricUnit::Rate => parse_thousandths(value.strip_suffix("/s").unwrap_or(value)),
        MetricUnit::Ratio => parse_thousandths(value),
    }
}

/// Parses a decimal into thousandths, so `2.5` is 2500. Rejects more than three decimal places.
fn parse_thousandths(text: &str) -> Option<u64> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, "0"));
    let digits = |text: &str| !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit());
    if !digits(whole) || !digits(fraction) || fraction.len() > 3 {
        return None;
    }
    let fraction = fraction.parse::<u64>().ok()? * 10_u64.pow(3 - fraction.len() as u32);
    whole.parse::<u64>().ok()?.checked_mul(1000)?.checked_add(fraction)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_operator_compares_correctly() {
        let metrics = [Measure { name: "write_p99", value: 100_000_000, unit: MetricUnit::Time }];
        let holds = |text| MetricCondition::parse(text).unwrap().holds(&metrics);
        for text in ["write_p99 >= 100ms", "write_p99>99ms", "write_p99 == 0.1s", "write_p99 < 1s"]
        {
            assert_eq!(holds(text), Ok(true), "{text}");
        }
        for text in ["write_p99 > 100ms", "write_p99 <= 99ms", "read_p99 < 1s"] {
            assert_eq!(holds(text), Ok(false), "{text}");
        }
        assert!(holds("write_p99 > 100").unwrap_err().contains("not a valid value in ms"));
        assert!(MetricCondition::parse("1s..2s").is_none());
    }
}
