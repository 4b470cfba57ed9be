//! The bench's table, as it is printed and as it is kept in `results/`, and what is said where a row has
//! come to cost more than the kept one says.
//! Only instructions are compared: time is that of a machine and a minute.

use std::time::Duration;

/// What a row may cost more, or less, without a word.
const QUIET_PERCENT: f64 = 3.0;

/// The table's first lines.
pub const HEAD: &str = "\
| a seed of | processor time | budget | thousand instructions | per frame | per sync | per poll |
| --- | ---: | ---: | ---: | ---: | ---: | ---: |";

/// What a seed takes and does.
pub struct Figures {
    pub time: Duration,
    pub instructions: Option<u64>,
    /// Its frames, syncs and polls.
    pub counts: [u64; 3],
}

/// A row.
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

/// How so many instructions compare with the kept table, if that is worth a line.
pub fn change(kept: &str, what: &str, instructions: u64) -> Option<String> {
    let cells = kept.lines().map(|line| line.split('|').map(str::trim).collect::<Vec<_>>());
    let row = cells.into_iter().find(|cells| cells.get(1) == Some(&what));
    let Some(before) = row.and_then(|cells| cells.get(4)?.parse::<u64>().ok()) else {
        return Some(format!("{what}: no figure is kept"));
    };
    let now = instructions / 1000;
    let percent = 100.0 * (now as f64 / before as f64 - 1.0);
    let way = if percent > 0.0 { "more" } else { "fewer" };
    (percent.abs() > QUIET_PERCENT).then(|| {
        let percent = percent.abs();
        format!("{what}: {percent:.1} % {way} instructions, {now} thousand for {before}")
    })
}
