//! The share of a run's time that polls took, and how a metric is displayed.

use host::unit;

use crate::check::{Measure, Unit};

/// What a poll costs the clock on average, in nanoseconds (drawn from 50 to 100).
const POLL_NS: u64 = 75;

/// The share of virtual time that so many polls took, in parts per million.
pub fn tax(polls: u64, virtual_ns: u64) -> u64 {
    polls.saturating_mul(POLL_NS * 1_000_000) / virtual_ns.max(1)
}
/// Above this share of virtual time polls distort what is measured.
pub const TAX_WARN_PPM: u64 = 10_000;
/// Above this share the run is not a claim.
pub const TAX_MAX_PPM: u64 = 30_000;

/// A measure for people.
pub fn show(measure: &Measure) -> String {
    match measure.unit {
        Unit::Time => format!("{} ms", unit::millis(measure.value)),
        Unit::Bytes => format!("{:.1} MB", measure.value as f64 / 1e6),
        Unit::Rate => format!("{:.1} /s", measure.value as f64 / 1e3),
        Unit::Count => measure.value.to_string(),
        Unit::Ratio => format!("{:.2}", measure.value as f64 / 1e3),
    }
}
