//! Limits on metrics. The runs compare them too, but a search also needs to know which one is
//! exceeded, and by how much.

use std::fmt;

use host::human::{format_bytes, format_significant};
use seed::check::{Measure, MetricUnit};
use seed::scenario::{Compare, Symptom};
use util::Invalid;

use super::quantity::Quantity;
use super::search::{Breach, Requirement};
use crate::machine::format_ns;

/// A limit on a metric, as in `check.bounds`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bound {
    pub(super) metric: String,
    pub(super) compare: Compare,
    /// As written, because its unit is that of the metric.
    value: String,
}

impl Bound {
    /// Parses `METRIC <= VALUE`, or the same with `>=` or `==`.
    pub fn parse(text: &str) -> Result<Bound, Invalid> {
        let is_valid = |(metric, _, value): &(&str, Compare, &str)| {
            !metric.is_empty() && Quantity::parse(value).is_some_and(|it| !it.is_range())
        };
        let (metric, compare, value) = Compare::split(text).filter(is_valid).ok_or(
            "expected a metric, `<=`, `>=` or `==`, and a value, as in 'write_p99 <= 50ms'",
        )?;
        Ok(Bound { metric: metric.into(), compare, value: value.into() })
    }

    /// The bound that allows no event of the kind that `metric` counts.
    pub(super) fn none_of(metric: &str) -> Bound {
        Bound { metric: metric.into(), compare: Compare::AtMost, value: "0".into() }
    }

    /// Whether both limit the same metric from the same side.
    pub(super) fn replaces(&self, other: &Bound) -> bool {
        self.metric == other.metric
            && (self.compare == Compare::AtLeast) == (other.compare == Compare::AtLeast)
    }

    /// How `measure` violates this bound, if it does.
    pub(super) fn breach(&self, measure: &Measure) -> Option<Breach> {
        // A value with the wrong unit is an error in every run that gets as far as its bounds.
        if Symptom::holds(self.compare, &self.value, measure).unwrap_or(true) {
            return None;
        }
        let (excess, operator) = match self.compare {
            Compare::AtMost => (measure.number(), ">"),
            Compare::AtLeast => (-measure.number(), "<"),
            Compare::Equal => (measure.number(), "!="),
        };
        let text = format!("{} {} {operator} {}", self.metric, format_measure(measure), self.value);
        Some(Breach { requirement: Requirement::Bound(self.to_string()), excess, text })
    }
}

impl fmt::Display for Bound {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let operator = match self.compare {
            Compare::AtMost => "<=",
            Compare::AtLeast => ">=",
            Compare::Equal => "==",
        };
        write!(f, "{} {operator} {}", self.metric, self.value)
    }
}

fn format_measure(measure: &Measure) -> String {
    match measure.unit {
        MetricUnit::Time => format_ns(measure.value),
        MetricUnit::Bytes => format_bytes(measure.value),
        MetricUnit::Rate => format!("{}/s", format_significant(measure.number(), 3)),
        MetricUnit::Count | MetricUnit::Ratio => format_significant(measure.number(), 3),
    }
}
