//! The HTML report of a sweep: failures grouped by class and check, each with the commands that
//! rerun and shrink it. Failed scenarios come first. The report is built from tallies, so a resumed
//! or merged sweep gives the same report as an uninterrupted one.

mod metrics;

use std::cmp::Reverse;
use std::path::{Path, PathBuf};

use host::human::format_seconds;
use runner::error::Error;
use runner::files::{check_writable, write_atomically};
use seed::outcome::{FailureClass, exit};
use seed::registry::Registry;
use sweep::SweepResult;
use sweep::tally::{CheckFailures, FailureExample};

use super::saved_plans;
use super::summary::SweepSummary;
use crate::glossary::{checked_glossary_term, require_defined_headings};
use crate::html::{
    Html, HtmlPage, VerdictSeverity, copyable_command, escaped_text, preformatted, sortable_number,
    sortable_table,
};
use crate::terminal::{ColourMode, print_stderr};
use crate::text::format_thousands;

/// The report's section for one scenario.
struct ScenarioReportSection {
    name: String,
    verdict: (VerdictSeverity, &'static str),
    seed_count: u64,
    failed_seed_count: u64,
    content: Html,
}

/// The HTML report of a sweep, to which scenarios are added one at a time.
pub struct SweepHtmlReport {
    path: PathBuf,
    registry: &'static Registry,
    /// The total number of scenarios to sweep.
    scenario_count: usize,
    sections: Vec<ScenarioReportSection>,
}

impl SweepHtmlReport {
    /// Creates an empty report. Fails immediately if `path` is not writable.
    pub fn new(
        path: &Path,
        registry: &'static Registry,
        scenario_count: usize,
    ) -> Result<SweepHtmlReport, Error> {
        check_writable(path, "html")?;
        Ok(SweepHtmlReport { path: path.into(), registry, scenario_count, sections: Vec::new() })
    }

    /// Adds a scenario and rewrites the file, so that it exists however the sweep ends.
    pub fn add_scenario(&mut self, result: &SweepResult) -> Result<(), Error> {
        let summary = &SweepSummary(result);
        let SweepResult { tally, scenario, requested_seeds: seeds, .. } = result;
        let about = [
            escaped_text(&format!("{}; seeds {seeds}", scenario.head.title.0)),
            Html::text_element("code", "", &summary.run_spec.overrides.to_shell_arguments()),
        ];
        let mut kinds: Vec<&CheckFailures> = tally.failures_by_check.values().collect();
        kinds.sort_by_key(|group| Reverse(group.seed_count));
        let mut content = vec![Html::element("p", "soft", about)];
        content.extend(kinds.iter().map(|group| self.render_failure_card(summary, group)));
        let terminal_output = preformatted(
            &(saved_plans::render_replayed_plans(&result.replayed_plans, ColourMode::Off)
                + &summary.render_body(ColourMode::Off)),
        );
        // If the sweep failed although no seed did, only the text summary has the reason, so show
        // it expanded.
        let open =
            kinds.is_empty() && (summary.exit_code() != exit::OK || self.scenario_count == 1);
        let handle =
            Html::text_element("summary", "", const { checked_glossary_term("terminal output") });
        content.push(if open {
            terminal_output
        } else {
            Html::element("details", "", [handle, terminal_output])
        });
        content.extend(metrics::render_metrics(summary, self.scenario_count == 1));
        // A signal between two scenarios adds the earlier one a second time.
        self.sections.retain(|part| part.name != scenario.name);
        self.sections.push(ScenarioReportSection {
            name: scenario.name.clone(),
            verdict: summary.verdict_label(),
            seed_count: tally.seed_count,
            failed_seed_count: tally.failed_count,
            content: content.into_iter().collect(),
        });
        self.sections.sort_by_key(|part| Reverse(part.verdict.0 as u8));
        write_atomically(&self.path, &self.render())?;
        if self.sections.len() == self.scenario_count || summary.exit_code() == exit::INTERRUPTED {
            print_stderr(&format!("report written to {}\n", self.path.display()));
        }
        Ok(())
    }

    fn render_failure_card(&self, summary: &SweepSummary<'_>, group: &CheckFailures) -> Html {
        let examples = &group.examples;
        let soonest = examples.iter().min_by_key(|example| example.at_ns);
        let failed = &soonest.expect("a failure group has at least one seed").failed_seed;
        let count_label = format!(
            "{} of {} seeds",
            format_thousands(group.seed_count),
            format_thousands(summary.tally.seed_count)
        );
        let title = [
            Html::text_element("span", "badge bad", &failed.class),
            escaped_text(failed.check.trim_matches('-')),
            Html::text_element("span", "soft", &count_label),
        ];
        let mut all = vec![Html::element("h3", "", title)];
        let check = self.registry.check(failed.check.split('(').next().unwrap_or_default());
        all.extend(check.map(|check| Html::text_element("p", "", check.about)));
        // A failure with a `text` is flaky or killed its process, so `run --report` would not show
        // it.
        if failed.unreplayable_reason.is_none() {
            let report_command =
                format!("{} --report seed-{}.html", summary.rerun_command(failed), failed.seed);
            all.push(copyable_command(&report_command));
            if FailureClass::ALL.iter().any(|class| class.word() == failed.class) {
                all.push(copyable_command(&summary.subcommand_line("shrink", failed)));
            }
        }
        let row = |example: &FailureExample| {
            let FailureExample { failed_seed: failed, at_ns, .. } = example;
            vec![
                sortable_number(failed.seed as f64, &summary.tally.search.label(failed.seed)),
                sortable_number(*at_ns as f64, &format_seconds(*at_ns)),
                escaped_text(&super::reason::describe(example, &summary.scenario)),
                copyable_command(&summary.rerun_command(failed)),
            ]
        };
        let columns =
            const { require_defined_headings(["seed", "failed at", "violation", "rerun"]) };
        all.push(sortable_table(&columns, examples.iter().map(row)));
        let more = group.seed_count - examples.len() as u64;
        if more > 0 {
            let more = format!("and {} more; see the results file", format_thousands(more));
            all.push(Html::text_element("p", "soft", &more));
        }
        Html::element("article", "", all)
    }

    fn render(&self) -> String {
        let worst = &self.sections[0];
        let done = self.sections.len();
        let sum = |of: fn(&ScenarioReportSection) -> u64| {
            format_thousands(self.sections.iter().map(of).sum::<u64>())
        };
        let mut lead =
            format!("{} of {} seeds failed", sum(|p| p.failed_seed_count), sum(|p| p.seed_count));
        let (severity, word) = match worst.verdict {
            (VerdictSeverity::Good, _) if done < self.scenario_count => {
                (VerdictSeverity::Warn, "UNFINISHED")
            }
            (VerdictSeverity::Good, _) if done > 1 => (VerdictSeverity::Good, "PASS"),
            verdict => verdict,
        };
        let name = if self.scenario_count == 1 { &worst.name } else { "all scenarios" };
        let mut page = HtmlPage::new(&format!("Sweep of {name}")).with_badge(severity, word);
        if self.scenario_count > 1 {
            let bad = sum(|part| u64::from(part.verdict.0 == VerdictSeverity::Bad));
            lead += &format!("; {done} of {} scenarios swept, {bad} failed", self.scenario_count);
            let count = |n: u64| sortable_number(n as f64, &format_thousands(n));
            let row = |p: &ScenarioReportSection| {
                let class = if p.verdict.0 == VerdictSeverity::Good { "good" } else { "bad" };
                let verdict = Html::text_element("span", class, p.verdict.1);
                vec![
                    escaped_text(&p.name),
                    verdict,
                    count(p.seed_count),
                    count(p.failed_seed_count),
                ]
            };
            let columns =
                const { require_defined_headings(["scenario", "verdict", "seeds", "failed"]) };
            page = page.with_section(
                const { checked_glossary_term("verdict") },
                sortable_table(&columns, self.sections.iter().map(row)),
            );
        }
        for part in &self.sections {
            page = page.with_section(&part.name, part.content.clone());
        }
        page.with_intro(escaped_text(&lead)).with_style(include_str!("html/sweep.css")).render()
    }
}
