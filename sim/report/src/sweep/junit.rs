//! Findings as JUnit XML, in the schema of Ant's reports, which Jenkins and GitLab read.

use runner::origin::RunProvenance;

use super::suite::{FailureGroup, REASON_CHARS_MAX, ScenarioSweepReport};
use crate::table::truncate_line;
use crate::text::format_thousands;

/// Escapes text for XML 1.0. Control characters that it cannot represent become spaces.
fn escape_xml(text: &str) -> String {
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
pub fn render_junit(suites: &[ScenarioSweepReport]) -> String {
    let mut text =
        "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<testsuites name=\"wavetank\">\n".to_string();
    for suite in suites {
        let name = escape_xml(&suite.name);
        let case = |title: &str, inside: String| {
            format!(
                "    <testcase classname=\"{name}\" name=\"{}\">{inside}</testcase>\n",
                escape_xml(title)
            )
        };
        let finding = |(index, f): (usize, &FailureGroup)| {
            let class = escape_xml(&f.kind.class);
            let reason = escape_xml(&f.short_reason());
            let more = escape_xml(&format!("{}\n{}", f.title(), f.details()));
            let inside = match f.is_excused {
                true => format!("<skipped message=\"seen before: {reason}\">{more}</skipped>"),
                false => format!("<failure type=\"{class}\" message=\"{reason}\">{more}</failure>"),
            };
            // A CI server would take two cases of one name for one.
            let earlier =
                suite.failure_groups[..index].iter().filter(|it| it.kind == f.kind).count();
            let number =
                if earlier > 0 { format!(" (cause {})", earlier + 1) } else { String::new() };
            case(&format!("{}: {}{number}", f.kind.check, f.kind.place), inside)
        };
        let passed = escape_xml(&format!(
            "{}: {} did not fail",
            suite.seeds_and_options_text,
            format_thousands(suite.passed_seed_count)
        ));
        let sweep_failure = suite.other_failure_reason.as_deref().map_or(String::new(), |why| {
            format!(
                "<failure type=\"sweep\" message=\"{}\">{}</failure>",
                escape_xml(&truncate_line(why, REASON_CHARS_MAX)),
                escape_xml(why)
            )
        });
        let skipped = suite.failure_groups.iter().filter(|f| f.is_excused).count();
        let tests = suite.failure_groups.len() + 1;
        let seconds = suite.elapsed_seconds;
        let failures = tests - 1 - skipped + usize::from(suite.other_failure_reason.is_some());
        text.push_str(&format!(
            "  <testsuite name=\"{name}\" tests=\"{tests}\" failures=\"{failures}\" errors=\"0\" \
             skipped=\"{skipped}\" time=\"{seconds:.3}\">\n"
        ));
        text.extend(suite.build_origin.iter().map(render_provenance_xml));
        text.extend(suite.failure_groups.iter().enumerate().map(finding));
        let warning = if suite.warnings.is_empty() {
            String::new()
        } else {
            format!("<system-err>{}</system-err>", escape_xml(&suite.warnings.concat()))
        };
        text.push_str(&case(
            "sweep",
            format!("{sweep_failure}<system-out>{passed}</system-out>{warning}"),
        ));
        text.push_str("  </testsuite>\n");
    }
    text + "</testsuites>\n"
}

fn render_provenance_xml(RunProvenance { version, build, scenario, .. }: &RunProvenance) -> String {
    let property = |(name, value): (&str, &String)| {
        format!("      <property name=\"{name}\" value=\"{}\"/>\n", escape_xml(value))
    };
    let all = [("version", version), ("build", build), ("scenario_hash", scenario)].map(property);
    format!("    <properties>\n{}    </properties>\n", all.concat())
}
