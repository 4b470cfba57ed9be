//! The poll overhead of a run, and the display format of metrics.

use host::unit;

use crate::check::{Measure, MetricUnit};

/// The average virtual time of one poll, in nanoseconds (sampled from 50 to 100).
const MEAN_POLL_NS: u64 = 75;

/// Returns the fraction of virtual time spent on `polls` polls, in parts per million.
pub fn poll_overhead_ppm(polls: u64, virtual_ns: u64) -> u64 {
    polls.saturating_mul(MEAN_POLL_NS * 1_000_000) / virtual_ns.max(1)
}
/// The poll overhead above which metrics are distorted.
pub const POLL_OVERHEAD_WARN_PPM: u64 = 10_000;
/// The poll overhead above which a run cannot support a published claim.
pub const POLL_OVERHEAD_MAX_PPM: u64 = 30_000;

/// Formats a metric's value with its unit.
pub fn format_metric(metric: &Measure) -> String {
    match metric.unit {
        MetricUnit::Time => format!("{} ms", unit::show_millis(metric.value)),
        MetricUnit::Bytes => host::human::format_bytes(metric.value),
        MetricUnit::Rate => format!("{:.1} /s", metric.value as f64 / 1e3),
        MetricUnit::Count => metric.value.to_string(),
        MetricUnit::Ratio => format!("{:.2}", metric.value as f64 / 1e3),
    }
}
