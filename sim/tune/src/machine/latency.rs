//! Reads and formats a profile's latencies.

use std::time::Duration;

use hardware::profile::Hardware;
use host::unit::nanos;

use super::shape::{self, P50_PPM, P99_PPM, P100_PPM};

/// Returns the round-trip time between two hosts at quantile `p`, in parts per million.
pub(crate) fn round_trip_at_quantile(machine: &Hardware, p: u32) -> Duration {
    Duration::from_nanos(shape::round_trip_ns(&machine.link_latency, p))
}

/// Returns the fsync latency at quantile `p`, in parts per million.
pub(crate) fn fsync_latency_at_quantile(machine: &Hardware, p: u32) -> Duration {
    Duration::from_nanos(machine.disk_sync.at_ppm(u64::from(p)))
}

/// Summarises the round-trip time and the fsync latency in one line.
pub(crate) fn describe_latencies(machine: &Hardware) -> String {
    let percentiles = |latency: fn(&Hardware, u32) -> Duration| {
        let [p50, p99, max] =
            [P50_PPM, P99_PPM, P100_PPM].map(|p| format_ns(nanos(latency(machine, p))));
        format!("{p50} (p99 {p99}, max {max})")
    };
    format!(
        "round trip {}, fsync {}",
        percentiles(round_trip_at_quantile),
        percentiles(fsync_latency_at_quantile)
    )
}

/// Formats nanoseconds in a suitable unit, to three significant digits.
pub fn format_ns(ns: u64) -> String {
    let (number, unit) = match ns {
        0..1_000 => return format!("{ns} ns"),
        1_000..1_000_000 => (ns as f64 / 1e3, "us"),
        1_000_000..1_000_000_000 => (ns as f64 / 1e6, "ms"),
        _ => (ns as f64 / 1e9, "s"),
    };
    let decimals = if number < 10.0 { 2 } else { usize::from(number < 100.0) };
    let text = format!("{number:.decimals$}");
    let text = if decimals > 0 { text.trim_end_matches('0').trim_end_matches('.') } else { &text };
    format!("{text} {unit}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_have_three_significant_digits() {
        let inputs = [999, 60_000, 1_234_000, 30_040_000, 123_456_789, 100_000_000, 2_000_000_000];
        let expected = ["999 ns", "60 us", "1.23 ms", "30 ms", "123 ms", "100 ms", "2 s"];
        assert_eq!(inputs.map(format_ns), expected);
    }
}
