//! Formats the benchmark table, which is printed and saved in `results/`, and compares new results
//! with the saved ones. Only instruction counts are compared, because CPU time varies with the host
//! and its load.

use std::time::Duration;

/// A row is reported only if its instruction count changes by more than this percentage.
const QUIET_PERCENT: f64 = 3.0;

/// The table's header.
pub const HEAD: &str = "\
| a seed of | processor time | budget | thousand instructions | per frame | per sync | per poll |
| --- | ---: | ---: | ---: | ---: | ---: | ---: |";

/// The cost of one seed.
pub struct Figures {
    pub time: Duration,
    pub instructions: Option<u64>,
    /// The seed's numbers of messages, fsyncs and polls.
    pub counts: [u64; 3],
}

/// Formats one row of the table.
pub fn line(what: &str, budget: &str, figures: &Figures) -> String {
    let per = |count: u64| {
        let each = figures.instructions.and_then(|all| all.checked_div(count));
        each.map_or("-".to_string(), |each| each.to_string())
    };
    let time = figures.time;
    let all = per(1000);
    let parts = figures.counts.map(per).join(" | ");
    format!("| {what} | {time:.2?} | {budget} | {all} | {parts} |")
}

/// Describes how `instructions` differs from the named row of the saved table. Returns `None` if
/// the difference is within the threshold.
pub fn change(kept: &str, what: &str, instructions: u64) -> Option<String> {
    let cells = kept.lines().map(|line| line.split('|').map(str::trim).collect::<Vec<_>>());
    let row = cells.into_iter().find(|cells| cells.get(1) == Some(&what));
    let Some(before) = row.and_then(|cells| cells.get(4)?.parse::<u64>().ok()) else {
        return Some(format!("{what}: the saved table has no instruction count for this row"));
    };
    let now = instructions / 1000;
    let percent = 100.0 * (now as f64 / before as f64 - 1.0);
    let way = if percent > 0.0 { "more" } else { "fewer" };
    (percent.abs() > QUIET_PERCENT).then(|| {
        let percent = percent.abs();
        format!("{what}: {percent:.1}% {way} instructions ({now} thousand, was {before} thousand)")
    })
}
