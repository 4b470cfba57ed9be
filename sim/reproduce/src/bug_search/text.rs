//! The result of a search as a table.

use report::table::{render_table, table_row};
use report::text::format_thousands;

use super::range::SEED_RANGE_COUNT;
use super::result::BugSearchResult;
use super::target::{SWARM_SCENARIO_PREFIX, SkippedBugs};

/// Renders the output of `plants`.
pub fn render_text(result: &BugSearchResult) -> String {
    let headings =
        ["bug", "check", "caught", "seeds p50", "p95", "cpu p50", "rate", "95% CI", "shrunk to"];
    let mut lines = vec![table_row(headings)];
    for bug in &result.bugs {
        let percent = |fraction: f64| format!("{:.2}%", fraction * 100.0);
        let interval = format!(
            "{:.2}..{:.2}%",
            bug.catch_rate_interval.0 * 100.0,
            bug.catch_rate_interval.1 * 100.0
        );
        lines.push(table_row([
            bug.bug_name,
            bug.top_catching_check.as_deref().unwrap_or("-"),
            &format!("{} of {}", bug.ranges_with_catch, bug.finished_range_count),
            &bug.seeds_p50.format_with(format_thousands),
            &bug.seeds_p95.format_with(format_thousands),
            &bug.cpu_s_p50.format_with(|s| format!("{s:.1} s")),
            &percent(bug.catch_rate),
            &interval,
            &bug.shrunk_size.map_or("-".into(), |size| {
                let faults = host::human::count_with_noun(size.fault_count, "faults");
                format!("{faults}, {}", host::human::count_with_noun(size.operation_count, "ops"))
            }),
        ]));
    }
    let caught = result.caught_bug_count();
    let seconds = result.elapsed.as_secs_f64();
    let mut text = render_table(lines, 0, Some(2));
    text.push_str(&format!(
        "\n{caught} of {} caught in {seconds:.0} s; {} per range\n",
        host::human::count_with_noun(result.selected_bug_count, "injected bugs"),
        host::human::count_with_noun(
            (result.seed_range.end - result.seed_range.start) / SEED_RANGE_COUNT,
            "seeds"
        )
    ));
    if result.stopped_early {
        text.push_str("incomplete: the search stopped before all ranges were finished\n");
    }
    for SkippedBugs { node, plants } in &result.skipped_bugs {
        let count = host::human::count_with_noun(plants.len(), "bugs");
        let names = plants.join(", ");
        text.push_str(&format!(
            "skipped {count} of node `{node}`, which has no scenario named {SWARM_SCENARIO_PREFIX}*: {names}\n"
        ));
    }
    text
}
