//! The result of a search as a table.

use report::table::{row, table};
use report::text::grouped;

use super::range::RANGES;
use super::result::SearchResult;
use super::target::{SWARM, Skipped};

/// Renders the output of `plants`.
pub fn text(result: &SearchResult) -> String {
    let headings =
        ["bug", "check", "caught", "seeds p50", "p95", "cpu p50", "rate", "95% CI", "shrunk to"];
    let mut lines = vec![row(headings)];
    for bug in &result.bugs {
        let percent = |fraction: f64| format!("{:.2}%", fraction * 100.0);
        let interval =
            format!("{:.2}..{:.2}%", bug.rate_interval.0 * 100.0, bug.rate_interval.1 * 100.0);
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
                let faults = host::human::counted(size.faults, "faults");
                format!("{faults}, {}", host::human::counted(size.operations, "ops"))
            }),
        ]));
    }
    let caught = result.caught();
    let seconds = result.elapsed.as_secs_f64();
    let mut text = table(lines, 0, Some(2));
    text.push_str(&format!(
        "\n{caught} of {} caught in {seconds:.0} s; {} per range\n",
        host::human::counted(result.targets, "injected bugs"),
        host::human::counted((result.seeds.end - result.seeds.start) / RANGES, "seeds")
    ));
    if result.cut_short {
        text.push_str("incomplete: the search stopped before all ranges were finished\n");
    }
    for Skipped { node, plants } in &result.skipped {
        let count = host::human::counted(plants.len(), "bugs");
        let names = plants.join(", ");
        text.push_str(&format!(
            "skipped {count} of node `{node}`, which has no scenario named {SWARM}*: {names}\n"
        ));
    }
    text
}
