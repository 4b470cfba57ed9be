//! The table of saved plans that were replayed before a sweep.

use explain::saved_plans::{PlanReplayReport, PlanReplayStatus};
use seed::outcome::exit;

use crate::table::{render_table, table_row, wrap_first_line};
use crate::terminal::ColourMode;

/// Renders the table, or an empty string if no plan was replayed.
pub(crate) fn render_replayed_plans(replayed: &[PlanReplayReport], colour: ColourMode) -> String {
    if replayed.is_empty() {
        return String::new();
    }
    let why = |r: &PlanReplayReport| {
        r.why.as_ref().map(|why| format!("    {}\n", why.replace('\n', "\n    ")))
    };
    let mut why: String = replayed.iter().filter_map(why).collect();
    if replayed.iter().any(|r| r.status == PlanReplayStatus::BugNotTriggered && r.code == exit::OK)
    {
        let means = "its faults no longer trigger the injected bug; run `shrink` on a seed again";
        why.push_str(&format!("    missed: {means}\n"));
    }
    let is_unanchored_pass = |r: &PlanReplayReport| {
        r.status == PlanReplayStatus::Passes && !r.stale.is_empty() && r.search.is_none()
    };
    if replayed.iter().any(is_unanchored_pass) {
        why.push_str(
            "    passes: this build runs the plan differently, so a pass alone does not prove a \
             fix\n",
        );
    }
    format!("  saved plans\n{}{why}\n", render_rows(replayed.iter(), colour))
}

/// Renders one row for each plan.
pub(crate) fn render_rows<'a>(
    replayed: impl Iterator<Item = &'a PlanReplayReport> + Clone,
    colour: ColourMode,
) -> String {
    let line = |r: &PlanReplayReport| {
        let word = r.status.word().replace('_', " ");
        let word = match (r.code, r.status) {
            (exit::OK, PlanReplayStatus::BugNotTriggered | PlanReplayStatus::TooStaleToRun) => {
                colour.warn(&word)
            }
            (exit::OK, _) => colour.good(&word),
            _ => colour.bad(&word),
        };
        let name = r.file.file_name().unwrap_or_default().to_string_lossy();
        let rerun = if r.code == exit::OK { "" } else { &r.again };
        let held = r.search.as_ref().filter(|_| is_without_failure(r));
        let other = match (r.stale.is_empty(), r.renewed) {
            _ if held.is_some() => String::new(),
            (true, _) => String::new(),
            (_, true) => "updated".to_string(),
            _ => {
                let changed: Vec<&str> =
                    r.stale.iter().map(|key| describe_plan_origin_key(key)).collect();
                format!("changed since it was saved: {}", changed.join(", "))
            }
        };
        table_row([&word, &r.check, &name, &other, rerun])
    };
    let search = |r: &PlanReplayReport| {
        let search = r.search.as_ref().filter(|_| is_without_failure(r))?;
        let name = r.file.file_name().unwrap_or_default().to_string_lossy();
        Some(wrap_first_line(&format!("{name} {search}"), 4, 120))
    };
    let searches: String = replayed.clone().filter_map(search).collect();
    render_table(replayed.map(line).collect(), 4, None) + &searches
}

fn is_without_failure(report: &PlanReplayReport) -> bool {
    matches!(report.status, PlanReplayStatus::Passes | PlanReplayStatus::BugNotTriggered)
}

/// Returns what a key of a plan's envelope stands for.
fn describe_plan_origin_key(key: &str) -> &str {
    match key {
        "tool" => "Wavetank's version",
        "nodes" => "the code under test",
        "lock" => "Cargo.lock",
        "scenario" => "the scenario",
        other => other,
    }
}
