//! Findings as Markdown. Text from checks and nodes is put in code spans, so it cannot inject
//! markup.

use super::suite::{FAILURE_KINDS_MAX, ScenarioSweepReport};
use crate::markdown::{escape_inline, format_code_span};
use crate::text::format_thousands;

/// Renders the section for one scenario.
pub(crate) fn render_scenario_markdown(suite: &ScenarioSweepReport) -> String {
    let failed: usize = suite.failure_groups.iter().map(|f| f.seeds.len()).sum();
    let all = format_thousands(suite.passed_seed_count + failed as u64);
    let name = format_code_span(&suite.name);
    let seed_args = format_code_span(&suite.seeds_and_options_text);
    let failed = format_thousands(failed as u64);
    let origin = suite
        .build_origin
        .as_ref()
        .map_or(String::new(), |origin| escape_inline(&format!(" ({origin})")));
    let mut text = format!(
        "## {name}: {}\n\n{seed_args}: {failed} of {all} failed.{origin}\n\n",
        suite.verdict
    );
    for f in suite.failure_groups.iter().take(FAILURE_KINDS_MAX) {
        let title = format_code_span(&f.title());
        let reason = format_code_span(&f.short_reason());
        let command = format_code_span(&f.rerun_command);
        let cause = f.cause.iter().map(|cause| format!("  {}\\\n", format_code_span(cause)));
        let cause: String = cause.collect();
        text.push_str(&format!(
            "- **{title}** in {}\\\n  {reason}\\\n{cause}  {command}\n",
            f.format_seeds()
        ));
    }
    if suite.failure_groups.len() > FAILURE_KINDS_MAX {
        let more = host::human::count_with_noun(
            suite.failure_groups.len() - FAILURE_KINDS_MAX,
            "more kinds",
        );
        text.push_str(&format!("- and {more} of failure\n"));
    }
    let notes =
        suite.other_failure_reason.iter().chain(&suite.warnings).flat_map(|why| why.lines());
    text.extend(notes.map(|line| format!("- {}\n", format_code_span(line.trim()))));
    if text.ends_with("\n\n") { text } else { text + "\n" }
}
