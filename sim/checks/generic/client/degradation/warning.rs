//! The text of a warning, with its curve.

use std::fmt::{self, Display};
use std::ops::Range;

use host::human::{format_seconds, format_significant};
use performance::series::SPARKLINE_LEVELS;
use seed::Time;

use super::calm::split;

pub(super) const COLUMNS: usize = 40;

pub(super) struct Warning {
    pub at_ns: Time,
    /// The same for all seeds that have it, because a sweep groups warnings by their first clause.
    pub subject: String,
    pub detail: String,
    /// A sentence on how sure it is, without the full stop.
    pub certainty: String,
    pub curve: String,
    /// The bound that would fail this run.
    pub bound: String,
}

impl Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Warning { subject, detail, certainty, curve, bound, .. } = self;
        write!(
            f,
            "{subject}; {detail}. {certainty}.\n{curve}\nto make it a failure: --set 'check.bounds={bound}'"
        )
    }
}

/// Draws values on a scale from zero to their peak. A column without a value is blank.
pub(super) fn curve(label: &str, period: &Range<Time>, values: &[Option<f64>]) -> String {
    let peak = values.iter().flatten().copied().fold(f64::MIN_POSITIVE, f64::max);
    let top = SPARKLINE_LEVELS.len() - 1;
    let level = |value: f64| SPARKLINE_LEVELS[(value / peak * top as f64).round() as usize];
    let line: String = values.iter().map(|value| value.map_or(' ', level)).collect();
    format!("{label}  {line}  {} to {}", format_seconds(period.start), format_seconds(period.end))
}

/// Draws what `value_in` gives for each column's time.
pub(super) fn curve_over(
    label: &str,
    period: &Range<Time>,
    value_in: impl Fn(&Range<Time>) -> Option<f64>,
) -> String {
    curve(label, period, &split::<COLUMNS>(period).each_ref().map(value_in))
}

pub(super) fn curve_of_events(label: &str, period: &Range<Time>, times: &[Time]) -> String {
    curve_over(label, period, |column| {
        Some(times.iter().filter(|at| column.contains(at)).count() as f64)
    })
}

pub(super) fn format_latency(ns: Time) -> String {
    format!("{} ms", format_significant(ns as f64 / 1e6, 3))
}
