//! Findings as other programs read them. What a check or a node said is text in each: escaped for XML, for
//! Markdown, and for GitHub's commands, where a line break would begin another command.
//!
//! Sources: the schema of Ant's JUnit reports, as Jenkins and GitLab read it; GitHub's "Workflow commands".

use super::{Finding, Suite};
use crate::origin::Origin;
use crate::table::short;
use crate::terminal::grouped;

/// Seeds of a kind that are named.
const NAMED_MAX: usize = 10;
/// Kinds on a page; GitHub takes a summary of 1 MiB at most.
const KINDS_MAX: usize = 100;
/// Characters of a reason.
const REASON_MAX: usize = 300;

impl Finding {
    fn title(&self) -> String {
        let seen = if self.known { ", seen before" } else { "" };
        format!("{} ({}{seen})", self.kind.check, self.kind.class)
    }

    fn line(&self) -> String {
        short(&self.reason, REASON_MAX)
    }

    /// `3 seeds: 4, 9, 61`.
    fn named(&self) -> String {
        let seeds: Vec<String> = self.seeds.iter().take(NAMED_MAX).map(u64::to_string).collect();
        match self.seeds.len() {
            1 => format!("seed {}", seeds[0]),
            n if n > NAMED_MAX => format!("{} seeds: {}, ...", grouped(n as u64), seeds.join(", ")),
            n => format!("{n} seeds: {}", seeds.join(", ")),
        }
    }
}

/// The seeds that failed, in their order.
pub fn seeds(suite: &Suite, named: bool) -> String {
    let mut seeds: Vec<u64> = suite.findings.iter().flat_map(|f| &f.seeds).copied().collect();
    seeds.sort_unstable();
    let name = if named { format!(" {}", suite.name) } else { String::new() };
    seeds.iter().map(|seed| format!("{seed}{name}\n")).collect()
}

/// Text in XML 1.0, which has no way to say most control characters.
fn xml(text: &str) -> String {
    let one = |c: char| match c {
        '&' | '<' | '>' | '"' | '\n' | '\t' => format!("&#{};", u32::from(c)),
        '\u{fffe}' | '\u{ffff}' => " ".to_string(),
        c if c.is_control() => " ".to_string(),
        c => c.to_string(),
    };
    text.chars().map(one).collect()
}

/// Cases are named by kind and not by seed, so that a server which keeps their history knows them again.
pub fn junit(suites: &[Suite]) -> String {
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
            let reason = xml(&f.line());
            let more = xml(&format!("{}\n{}\n{}", f.title(), f.named(), f.command));
            let inside = match f.excused {
                true => format!("<skipped message=\"seen before: {reason}\">{more}</skipped>"),
                false => format!("<failure type=\"{class}\" message=\"{reason}\">{more}</failure>"),
            };
            case(&format!("{}: {}", f.kind.check, f.kind.place), inside)
        };
        let passed = xml(&format!("{}: {} did not fail", suite.asked, grouped(suite.passed)));
        let whole = suite.whole.as_deref().map_or(String::new(), |why| {
            format!(
                "<failure type=\"sweep\" message=\"{}\">{}</failure>",
                xml(&short(why, REASON_MAX)),
                xml(why)
            )
        });
        let skipped = suite.findings.iter().filter(|f| f.excused).count();
        let tests = suite.findings.len() + 1;
        let seconds = suite.seconds;
        let failures = tests - 1 - skipped + usize::from(suite.whole.is_some());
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
        text.push_str(&case("sweep", format!("{whole}<system-out>{passed}</system-out>{warning}")));
        text.push_str("  </testsuite>\n");
    }
    text + "</testsuites>\n"
}

fn properties(Origin { version, build, scenario }: &Origin) -> String {
    let property = |(name, value): (&str, &String)| {
        format!("      <property name=\"{name}\" value=\"{}\"/>\n", xml(value))
    };
    let all = [("version", version), ("build", build), ("scenario_hash", scenario)].map(property);
    format!("    <properties>\n{}    </properties>\n", all.concat())
}

/// One line of text as code, whatever backticks it has.
fn code(text: &str) -> String {
    let line = text.replace(char::is_control, " ");
    let fence = "`".repeat(line.split(|c| c != '`').map(str::len).max().unwrap_or(0) + 1);
    let pad = if fence.len() > 1 { " " } else { "" };
    format!("{fence}{pad}{line}{pad}{fence}")
}

/// A scenario's part of a page.
pub fn markdown(suite: &Suite) -> String {
    let failed: usize = suite.findings.iter().map(|f| f.seeds.len()).sum();
    let all = grouped(suite.passed + failed as u64);
    let name = code(&suite.name);
    let asked = code(&suite.asked);
    let failed = grouped(failed as u64);
    let origin = suite.origin.as_ref().map_or(String::new(), |origin| format!(" ({origin})"));
    let mut text =
        format!("## {name}: {}\n\n{asked}: {failed} of {all} failed.{origin}\n\n", suite.verdict);
    for f in suite.findings.iter().take(KINDS_MAX) {
        let title = code(&f.title());
        let reason = code(&f.line());
        let command = code(&f.command);
        text.push_str(&format!("- **{title}** in {}\\\n  {reason}\\\n  {command}\n", f.named()));
    }
    if suite.findings.len() > KINDS_MAX {
        text.push_str(&format!("- and {} more kinds\n", suite.findings.len() - KINDS_MAX));
    }
    let whole = suite.whole.iter().chain(&suite.warning).flat_map(|why| why.lines());
    text.extend(whole.map(|line| format!("- {}\n", code(line.trim()))));
    if text.ends_with("\n\n") { text } else { text + "\n" }
}

/// A line for each kind: an error, or a notice of what is excused.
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
        let text = format!("{}\n{}\n{}", f.line(), f.named(), f.command);
        line(if f.excused { "notice" } else { "error" }, &f.title(), &text)
    };
    let whole = suite.whole.iter().map(|why| line("error", suite.verdict, why.trim_end()));
    suite.findings.iter().take(KINDS_MAX).map(finding).chain(whole).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::findings::kind::Kind;

    #[test]
    fn what_a_node_said_stays_text() {
        let said = "<b>&\"``x`\u{1b}[0m\n::error::100%".to_string();
        let kind = Kind {
            scenario: said.clone(),
            class: said.clone(),
            check: said.clone(),
            place: said.clone(),
        };
        let reason = said.clone();
        let command = said.clone();
        let findings =
            vec![Finding { kind, seeds: vec![4], reason, command, known: false, excused: false }];
        let name = said.clone();
        let file = Some(said.clone());
        let asked = said.clone();
        let suite = Suite {
            name,
            file,
            asked,
            origin: None,
            warning: None,
            verdict: "FAIL",
            passed: 1,
            seconds: 0.0,
            findings,
            whole: None,
        };
        let told = annotations(&suite);
        assert!(told.lines().count() == 1 && told.ends_with("%0A::error::100%25\n"), "{told}");
        assert_eq!(code(&said), "``` <b>&\"``x` [0m ::error::100% ```");
        assert_eq!(markdown(&suite).matches("``` <b>").count(), 5);
        let xml = junit(&[suite]);
        assert!(!xml.contains("<b>") && !xml.contains('\u{1b}') && !xml.contains("&\""), "{xml}");
    }
}
