//! Measured costs as a table.

use report::table::{render_table, table_row};

use super::cost::MeasuredCosts;

/// Renders the output of `calibrate`.
pub fn render_calibration(costs: &MeasuredCosts) -> String {
    let MeasuredCosts { environment, rounds, kinds } = costs;
    let mut rows =
        vec![table_row(["kind", "bytes", "median", "quartiles", "base", "per MB", "per unit"])];
    for kind in kinds {
        for (i, timing) in kind.pieces.iter().enumerate() {
            let is_last = i + 1 == kind.pieces.len();
            let on_last = |text: String| if is_last { text } else { String::new() };
            rows.push(table_row([
                if i == 0 { kind.kind } else { "" },
                &timing.bytes.to_string(),
                &format_duration(timing.median_ns),
                &format!("{}..{}", format_duration(timing.p25_ns), format_duration(timing.p75_ns)),
                &on_last(format_duration(kind.base_ns)),
                &on_last(format_duration(kind.per_mb_ns)),
                &on_last(format!("{} per {}", format_duration(kind.unit_ns), kind.unit)),
            ]));
        }
    }
    format!(
        "measured {environment}; load average {} at the start\n{rounds} rounds per benchmark\n\n{}",
        environment.load,
        render_table(rows, 2, Some(1))
    )
}

/// Formats nanoseconds in a suitable unit.
pub(super) fn format_duration(ns: f64) -> String {
    match ns {
        ns if ns < 10.0 => format!("{ns:.3} ns"),
        ns if ns < 1_000.0 => format!("{ns:.1} ns"),
        ns if ns < 1e6 => format!("{:.2} us", ns / 1e3),
        ns => format!("{:.2} ms", ns / 1e6),
    }
}
