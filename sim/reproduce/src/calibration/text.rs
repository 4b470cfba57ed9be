//! Measured costs as a table.

use report::table::{row, table};

use super::cost::Costs;

/// Renders the output of `calibrate`.
pub fn text(costs: &Costs) -> String {
    let Costs { environment, rounds, kinds } = costs;
    let mut rows =
        vec![row(["kind", "bytes", "median", "quartiles", "base", "per MB", "per unit"])];
    for kind in kinds {
        for (i, timing) in kind.pieces.iter().enumerate() {
            let is_last = i + 1 == kind.pieces.len();
            let on_last = |text: String| if is_last { text } else { String::new() };
            rows.push(row([
                if i == 0 { kind.kind } else { "" },
                &timing.bytes.to_string(),
                &time(timing.median_ns),
                &format!("{}..{}", time(timing.p25_ns), time(timing.p75_ns)),
                &on_last(time(kind.base_ns)),
                &on_last(time(kind.per_mb_ns)),
                &on_last(format!("{} per {}", time(kind.unit_ns), kind.unit)),
            ]));
        }
    }
    format!(
        "measured {environment}; load average {} at the start\n{rounds} rounds per benchmark\n\n{}",
        environment.load,
        table(rows, 2, Some(1))
    )
}

/// Formats nanoseconds in a suitable unit.
pub(super) fn time(ns: f64) -> String {
    match ns {
        ns if ns < 10.0 => format!("{ns:.3} ns"),
        ns if ns < 1_000.0 => format!("{ns:.1} ns"),
        ns if ns < 1e6 => format!("{:.2} us", ns / 1e3),
        ns => format!("{:.2} ms", ns / 1e6),
    }
}
