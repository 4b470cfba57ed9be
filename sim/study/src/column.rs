//! A column of a study: a metric, optionally divided by the virtual time of the load phase to give
//! a rate per hour or per second. Columns are named separately from metrics, so a study can use one
//! metric twice.
//!
//! Numbers are shown with three significant digits, because more would overstate their precision.
//!
//! Not supported: arithmetic between metrics. Define a new metric instead.

use seed::Time;
use seed::check::MetricUnit;
use util::{Invalid, invalid};

/// A second in nanoseconds.
const NANOS_PER_SECOND: f64 = 1e9;

/// The time unit of a rate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RateUnit {
    /// Per hour of virtual time in the load phase.
    Hour,
    /// Per second of virtual time in the load phase.
    Second,
}

/// A column of a study's table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Column {
    /// The column's heading.
    pub name: String,
    /// The name of the metric.
    pub word: String,
    /// The time unit, if the column is a rate.
    pub per: Option<RateUnit>,
}

/// A metric's raw value in one run, and its unit. The value is an integer such as nanoseconds or
/// bytes, as in [`seed::check::Measure`].
pub type RawMetric = (u64, MetricUnit);

impl Column {
    /// Parses `METRIC`, `METRIC / hour` or `METRIC / second`.
    pub fn parse(name: &str, text: &str) -> Result<Column, Invalid> {
        let (metric, per) = match text.split_once('/') {
            None => (text.trim(), None),
            Some((metric, per)) => match per.trim() {
                "hour" => (metric.trim(), Some(RateUnit::Hour)),
                "second" => (metric.trim(), Some(RateUnit::Second)),
                other => {
                    return Err(invalid!("unknown rate `/ {other}`; use `/ hour` or `/ second`"));
                }
            },
        };
        Ok(Column { name: name.to_string(), word: metric.to_string(), per })
    }

    /// Converts a raw value to the column's unit. Returns `None` for a rate if the `load` duration
    /// is zero.
    pub(crate) fn convert_raw_value(&self, (value, unit): RawMetric, load: Time) -> Option<f64> {
        let number = seed::check::Measure { name: "", value, unit }.number();
        match self.per {
            None => Some(number),
            Some(_) if load == 0 => None,
            Some(RateUnit::Second) => Some(number * NANOS_PER_SECOND / load as f64),
            Some(RateUnit::Hour) => Some(number * (3_600.0 * NANOS_PER_SECOND) / load as f64),
        }
    }

    /// The name of the column's unit in JSON output, such as `ms` or `1/h`.
    pub fn unit(&self, unit: MetricUnit) -> String {
        let per = match self.per {
            None => return unit.as_str().to_string(),
            Some(RateUnit::Hour) => "h",
            Some(RateUnit::Second) => "s",
        };
        let numerator = if unit == MetricUnit::Count { "1" } else { unit.as_str() };
        format!("{numerator}/{per}")
    }

    /// The column's name with spaces instead of underscores, for use in a sentence.
    pub(crate) fn prose_name(&self) -> String {
        self.name.replace('_', " ")
    }
}

/// Chooses a display unit for values up to `greatest` in the given JSON `unit`. Returns the unit's
/// name and the divisor that converts to it.
pub fn choose_display_unit(unit: &str, greatest: f64) -> (String, f64) {
    if unit.starts_with("ms/") && greatest >= 1e3 {
        return (unit.replacen("ms", "s", 1), 1e3);
    }
    let Some(rest) = unit.strip_prefix("bytes") else {
        let is_unitless = ["count", "ratio"].contains(&unit);
        return (if is_unitless { String::new() } else { unit.replace("1/", "/") }, 1.0);
    };
    let scales = [("GB", 1e9), ("MB", 1e6), ("kB", 1e3)];
    let (symbol, scale) = scales.into_iter().find(|s| greatest >= s.1).unwrap_or(("B", 1.0));
    (format!("{symbol}{rest}"), scale)
}
