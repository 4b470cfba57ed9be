//! Findings as Markdown. Text from checks and nodes is put in code spans, so it cannot inject
//! markup.

use super::suite::{KINDS_MAX, Suite};
use crate::text::grouped;

/// Formats text as a one-line code span, with a fence longer than any run of backticks in it.
fn code(text: &str) -> String {
    let line = text.replace(char::is_control, " ");
    let fence = "`".repeat(line.split(|c| c != '`').map(str::len).max().unwrap_or(0) + 1);
    let pad = if fence.len() > 1 { " " } else { "" };
    format!("{fence}{pad}{line}{pad}{fence}")
}

/// Renders the section for one scenario.
pub fn render(suite: &Suite) -> String {
    let failed: usize = suite.findings.iter().map(|f| f.seeds.len()).sum();
    let all = grouped(suite.passed + failed as u64);
    let name = code(&suite.name);
    let seed_args = code(&suite.seeds_and_options);
    let failed = grouped(failed as u64);
    let origin = suite.origin.as_ref().map_or(String::new(), |origin| format!(" ({origin})"));
    let mut text = format!(
        "## {name}: {}\n\n{seed_args}: {failed} of {all} failed.{origin}\n\n",
        suite.verdict
    );
    for f in suite.findings.iter().take(KINDS_MAX) {
        let title = code(&f.title());
        let reason = code(&f.short_reason());
        let command = code(&f.command);
        text.push_str(&format!(
            "- **{title}** in {}\\\n  {reason}\\\n  {command}\n",
            f.seed_list()
        ));
    }
    if suite.findings.len() > KINDS_MAX {
        let more = host::human::counted(suite.findings.len() - KINDS_MAX, "more kinds");
        text.push_str(&format!("- and {more} of failure\n"));
    }
    let notes = suite.sweep_failure.iter().chain(&suite.warning).flat_map(|why| why.lines());
    text.extend(notes.map(|line| format!("- {}\n", code(line.trim()))));
    if text.ends_with("\n\n") { text } else { text + "\n" }
}
