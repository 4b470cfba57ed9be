//! Findings as GitHub's workflow commands. Line breaks are escaped, because one would start another
//! command.

use super::suite::{FAILURE_KINDS_MAX, FailureGroup, ScenarioSweepReport};
use crate::terminal::{ColourMode, escape_controls};

/// Renders one annotation per failure kind: an error, or a notice if the failure is excused.
pub(crate) fn render_github_annotations(suite: &ScenarioSweepReport) -> String {
    let data = |text: &str| {
        let line = text.replace('%', "%25").replace('\r', "%0D").replace('\n', "%0A");
        escape_controls(&line, ColourMode::Off).into_owned()
    };
    let property = |text: &str| data(text).replace(':', "%3A").replace(',', "%2C");
    let file = suite
        .scenario_file
        .as_ref()
        .map_or(String::new(), |file| format!("file={},", property(file)));
    let line = |level: &str, title: &str, text: &str| {
        let title = property(&format!("{}: {title}", suite.name));
        format!("::{level} {file}title={title}::{}\n", data(text))
    };
    let finding = |f: &FailureGroup| {
        let text = format!("{}\n{}", f.short_reason(), f.details());
        line(if f.is_excused { "notice" } else { "error" }, &f.title(), &text)
    };
    let sweep_failure =
        suite.other_failure_reason.iter().map(|why| line("error", suite.verdict, why.trim_end()));
    suite.failure_groups.iter().take(FAILURE_KINDS_MAX).map(finding).chain(sweep_failure).collect()
}
