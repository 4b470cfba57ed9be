//! The poll overhead of a run, and the display format of metrics.

use host::unit;

use crate::check::{Measure, Unit};

/// The average virtual time of one poll, in nanoseconds (sampled from 50 to 100).
const POLL_NS: u64 = 75;

/// Returns the fraction of virtual time spent on `polls` polls, in parts per million.
pub fn poll_overhead_ppm(polls: u64, virtual_ns: u64) -> u64 {
    polls.saturating_mul(POLL_NS * 1_000_000) / virtual_ns.max(1)
}
/// The poll overhead above which metrics are distorted.
pub const POLL_OVERHEAD_WARN_PPM: u64 = 10_000;
/// The poll overhead above which a run cannot support a published claim.
pub const POLL_OVERHEAD_MAX_PPM: u64 = 30_000;

/// Formats a metric's value with its unit.
pub fn show(metric: &Measure) -> String {
    match metric.unit {
        Unit::Time => format!("{} ms", unit::millis(metric.value)),
        Unit::Bytes => host::human::bytes(metric.value),
        Unit::Rate => format!("{:.1} /s", metric.value as f64 / 1e3),
        Unit::Count => metric.value.to_string(),
        Unit::Ratio => format!("{:.2}", metric.value as f64 / 1e3),
    }
}
