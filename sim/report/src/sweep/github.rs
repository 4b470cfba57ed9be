//! Findings as GitHub's workflow commands. Line breaks are escaped, because one would start another command.

use super::suite::{Finding, KINDS_MAX, Suite};

/// Renders one annotation per failure kind: an error, or a notice if the failure is excused.
pub fn annotations(suite: &Suite) -> String {
    let data = |text: &str| text.replace('%', "%25").replace('\r', "%0D").replace('\n', "%0A");
    let property = |text: &str| data(text).replace(':', "%3A").replace(',', "%2C");
    let file =
        suite.file.as_ref().map_or(String::new(), |file| format!("file={},", property(file)));
    let line = |level: &str, title: &str, text: &str| {
        let title = property(&format!("{}: {title}", suite.name));
        format!("::{level} {file}title={title}::{}\n", data(text))
    };
    let finding = |f: &Finding| {
        let text = format!("{}\n{}\n{}", f.short_reason(), f.seed_list(), f.command);
        line(if f.excused { "notice" } else { "error" }, &f.title(), &text)
    };
    let sweep_failure =
        suite.sweep_failure.iter().map(|why| line("error", suite.verdict, why.trim_end()));
    suite.findings.iter().take(KINDS_MAX).map(finding).chain(sweep_failure).collect()
}
