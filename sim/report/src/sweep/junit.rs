//! Findings as JUnit XML, in the schema of Ant's reports, which Jenkins and GitLab read.

use kernel::origin::Origin;

use super::suite::{Finding, REASON_MAX, Suite};
use crate::table::truncated;
use crate::text::grouped;

/// Escapes text for XML 1.0. Control characters that it cannot represent become spaces.
fn xml(text: &str) -> String {
    let one = |c: char| match c {
        '&' | '<' | '>' | '"' | '\n' | '\t' => format!("&#{};", u32::from(c)),
        '\u{fffe}' | '\u{ffff}' => " ".to_string(),
        c if c.is_control() => " ".to_string(),
        c => c.to_string(),
    };
    text.chars().map(one).collect()
}

/// Renders the suites as JUnit XML. Test cases are named by failure kind, not by seed, so that a CI
/// server can track them across builds.
pub fn render(suites: &[Suite]) -> String {
    let mut text =
        "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<testsuites name=\"wavetank\">\n".to_string();
    for suite in suites {
        let name = xml(&suite.name);
        let case = |title: &str, inside: String| {
            format!(
                "    <testcase classname=\"{name}\" name=\"{}\">{inside}</testcase>\n",
                xml(title)
            )
        };
        let finding = |f: &Finding| {
            let class = xml(&f.kind.class);
            let reason = xml(&f.short_reason());
            let more = xml(&format!("{}\n{}\n{}", f.title(), f.seed_list(), f.command));
            let inside = match f.excused {
                true => format!("<skipped message=\"seen before: {reason}\">{more}</skipped>"),
                false => format!("<failure type=\"{class}\" message=\"{reason}\">{more}</failure>"),
            };
            case(&format!("{}: {}", f.kind.check, f.kind.place), inside)
        };
        let passed =
            xml(&format!("{}: {} did not fail", suite.seeds_and_options, grouped(suite.passed)));
        let sweep_failure = suite.sweep_failure.as_deref().map_or(String::new(), |why| {
            format!(
                "<failure type=\"sweep\" message=\"{}\">{}</failure>",
                xml(&truncated(why, REASON_MAX)),
                xml(why)
            )
        });
        let skipped = suite.findings.iter().filter(|f| f.excused).count();
        let tests = suite.findings.len() + 1;
        let seconds = suite.seconds;
        let failures = tests - 1 - skipped + usize::from(suite.sweep_failure.is_some());
        text.push_str(&format!(
            "  <testsuite name=\"{name}\" tests=\"{tests}\" failures=\"{failures}\" errors=\"0\" \
             skipped=\"{skipped}\" time=\"{seconds:.3}\">\n"
        ));
        text.extend(suite.origin.iter().map(properties));
        text.extend(suite.findings.iter().map(finding));
        let warning = suite
            .warning
            .as_deref()
            .map_or(String::new(), |warning| format!("<system-err>{}</system-err>", xml(warning)));
        text.push_str(&case(
            "sweep",
            format!("{sweep_failure}<system-out>{passed}</system-out>{warning}"),
        ));
        text.push_str("  </testsuite>\n");
    }
    text + "</testsuites>\n"
}

fn properties(Origin { version, build, scenario, .. }: &Origin) -> String {
    let property = |(name, value): (&str, &String)| {
        format!("      <property name=\"{name}\" value=\"{}\"/>\n", xml(value))
    };
    let all = [("version", version), ("build", build), ("scenario_hash", scenario)].map(property);
    format!("    <properties>\n{}    </properties>\n", all.concat())
}
