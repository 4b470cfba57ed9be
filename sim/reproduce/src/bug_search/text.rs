//! The result of a search as a table.

use report::table::{row, table};
use report::text::grouped;

use super::range::RANGES;
use super::result::SearchResult;
use super::target::{SWARM, Skipped};

/// The output of `plants`.
pub fn text(result: &SearchResult) -> String {
    let heads =
        ["plant", "check", "caught", "seeds p50", "p95", "cpu p50", "rate", "95 %", "shrunk to"];
    let mut lines = vec![row(heads)];
    for bug in &result.bugs {
        let percent = |share: f64| format!("{:.2} %", share * 100.0);
        let interval =
            format!("{:.2}..{:.2} %", bug.rate_interval.0 * 100.0, bug.rate_interval.1 * 100.0);
        lines.push(row([
            bug.name,
            bug.check.as_deref().unwrap_or("-"),
            &format!("{} of {}", bug.caught, bug.ranges),
            &bug.seeds_p50.show(grouped),
            &bug.seeds_p95.show(grouped),
            &bug.cpu_s_p50.show(|s| format!("{s:.1} s")),
            &percent(bug.rate),
            &interval,
            &bug.shrunk.map_or("-".into(), |size| {
                format!("{} faults, {} ops", size.faults, size.operations)
            }),
        ]));
    }
    let caught = result.caught();
    let seconds = result.elapsed.as_secs_f64();
    let mut text = table(lines, 0, Some(2));
    text.push_str(&format!(
        "\n{caught} of {} plants caught, in {seconds:.0} s; a range has {} seeds\n",
        result.targets,
        grouped((result.seeds.end - result.seeds.start) / RANGES)
    ));
    if result.cut_short {
        text.push_str("cut short: not every plant was searched for in every range\n");
    }
    for Skipped { node, plants } in &result.skipped {
        let n = plants.len();
        let of = plants.join(", ");
        text.push_str(&format!(
            "left out: {n} of node `{node}`, which has no scenario named {SWARM}*: {of}\n"
        ));
    }
    text
}
