//! Formats the benchmark table, which is printed and saved in `results/`, and compares new results
//! with the saved ones. Only instruction counts are compared, because CPU time varies with the host
//! and its load.

use std::time::Duration;

/// A row is reported only if its instruction count changes by more than this percentage.
const CHANGE_THRESHOLD_PERCENT: f64 = 3.0;

/// The table's header.
pub const TABLE_HEADER: &str = "\
| one seed of | CPU time | instructions (thousands) | per message | per fsync | per poll |
| --- | ---: | ---: | ---: | ---: | ---: |";

/// The cost of one seed.
pub struct SeedCost {
    pub cpu_time: Duration,
    pub instructions: Option<u64>,
    /// The seed's numbers of messages, fsyncs and polls.
    pub messages_fsyncs_polls: [u64; 3],
}

/// Formats one row of the table.
pub fn format_row(name: &str, cost: &SeedCost) -> String {
    let per = |count: u64| {
        let each = cost.instructions.and_then(|thousands| thousands.checked_div(count));
        each.map_or("-".to_string(), |each| each.to_string())
    };
    let time = cost.cpu_time;
    let thousands = per(1000);
    let parts = cost.messages_fsyncs_polls.map(per).join(" | ");
    format!("| {name} | {time:.2?} | {thousands} | {parts} |")
}

/// Describes how `instructions` differs from the named row of the saved table. Returns `None` if
/// the difference is within the threshold.
pub fn describe_change(saved: &str, name: &str, instructions: u64) -> Option<String> {
    let cells = saved.lines().map(|line| line.split('|').map(str::trim).collect::<Vec<_>>());
    let row = cells.into_iter().find(|cells| cells.get(1) == Some(&name));
    let Some(before) = row.and_then(|cells| cells.get(3)?.parse::<u64>().ok()) else {
        return Some(format!("{name}: the saved table has no instruction count for this row"));
    };
    let now = instructions / 1000;
    let percent = 100.0 * (now as f64 / before as f64 - 1.0);
    let direction = if percent > 0.0 { "more" } else { "fewer" };
    (percent.abs() > CHANGE_THRESHOLD_PERCENT).then(|| {
        let percent = percent.abs();
        format!(
            "{name}: {percent:.1}% {direction} instructions ({now} thousand, was {before} thousand)"
        )
    })
}
