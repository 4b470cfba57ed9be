//! The HTML report of a sweep: failures grouped by class and check, each with the commands that
//! rerun and shrink it. Failed scenarios come first. The report is built from tallies, so a resumed
//! or merged sweep gives the same report as an uninterrupted one.

use std::cmp::Reverse;
use std::path::{Path, PathBuf};

use kernel::outcome::{Class, exit};
use kernel::registry::Registry;
use kernel::sweep::SweepResult;

use super::saved_plans;
use super::summary::Summary;
use crate::glossary::{head, heads};
use crate::html::{Html, HtmlPage, Tone, command, number, preformatted, table, text};
use crate::terminal::{Paint, err};
use crate::text::{grouped, seconds};
use kernel::error::Error;
use kernel::files::{check_writable, write_atomically};
use kernel::sweep::tally::{CheckFailures, FailureExample};

/// The report's section for one scenario.
struct ScenarioSection {
    name: String,
    verdict: (Tone, &'static str),
    seeds: u64,
    failed: u64,
    content: Html,
}

/// The HTML report of a sweep, to which scenarios are added one at a time.
pub struct SweepPage {
    path: PathBuf,
    registry: &'static Registry,
    /// The total number of scenarios to sweep.
    scenarios: usize,
    sections: Vec<ScenarioSection>,
}

impl SweepPage {
    /// Creates an empty report. Fails immediately if `path` is not writable.
    pub fn new(
        path: &Path,
        registry: &'static Registry,
        scenarios: usize,
    ) -> Result<SweepPage, Error> {
        check_writable(path, "html")?;
        Ok(SweepPage { path: path.into(), registry, scenarios, sections: Vec::new() })
    }

    /// Adds a scenario and rewrites the file, so that it exists however the sweep ends.
    pub fn add(&mut self, result: &SweepResult) -> Result<(), Error> {
        let summary = &Summary(result);
        let SweepResult { tally, scenario, seeds, .. } = result;
        let about = [
            text(&format!("{}; seeds {seeds}", scenario.head.title.0)),
            Html::element("code", "", [text(&summary.spec.changes.shell_arguments())]),
        ];
        let mut kinds: Vec<&CheckFailures> = tally.by_check.values().collect();
        kinds.sort_by_key(|group| Reverse(group.seeds));
        let mut content = vec![Html::element("p", "soft", about)];
        content.extend(kinds.iter().map(|group| self.failure_card(summary, group)));
        let terminal_output = preformatted(
            &(saved_plans::render(&result.replayed_plans, Paint::Off) + &summary.body(Paint::Off)),
        );
        // If the sweep failed although no seed did, only the text summary has the reason, so show
        // it expanded.
        let open = kinds.is_empty() && (summary.exit_code() != exit::OK || self.scenarios == 1);
        let handle = Html::element("summary", "", [text(const { head("terminal output") })]);
        content.push(if open {
            terminal_output
        } else {
            Html::element("details", "", [handle, terminal_output])
        });
        // A signal between two scenarios adds the earlier one a second time.
        self.sections.retain(|part| part.name != scenario.name);
        self.sections.push(ScenarioSection {
            name: scenario.name.clone(),
            verdict: summary.verdict_label(),
            seeds: tally.seeds,
            failed: tally.failed,
            content: content.into_iter().collect(),
        });
        self.sections.sort_by_key(|part| Reverse(part.verdict.0 as u8));
        write_atomically(&self.path, &self.render())?;
        if self.sections.len() == self.scenarios || summary.exit_code() == exit::INTERRUPTED {
            err(&format!("report written to {}\n", self.path.display()));
        }
        Ok(())
    }

    fn failure_card(&self, summary: &Summary<'_>, group: &CheckFailures) -> Html {
        let examples = &group.examples;
        let soonest = examples.iter().min_by_key(|example| example.at_ns);
        let failed = &soonest.expect("a failure group has at least one seed").failed;
        let count_label =
            format!("{} of {} seeds", grouped(group.seeds), grouped(summary.tally.seeds));
        let title = [
            Html::element("span", "badge bad", [text(&failed.class)]),
            text(failed.check.trim_matches('-')),
            Html::element("span", "soft", [text(&count_label)]),
        ];
        let mut all = vec![Html::element("h3", "", title)];
        let check = self.registry.check(failed.check.split('(').next().unwrap_or_default());
        all.extend(check.map(|check| Html::element("p", "", [text(check.about)])));
        // A failure with a `text` is flaky or killed its process, so `run --report` would not show
        // it.
        if failed.text.is_none() {
            let report_command =
                format!("{} --report seed-{}.html", summary.rerun_command(failed), failed.seed);
            all.push(command(&report_command));
            if Class::ALL.iter().any(|class| class.word() == failed.class) {
                all.push(command(&summary.command("shrink", failed)));
            }
        }
        let row = |FailureExample { failed, at_ns, text: message, .. }: &FailureExample| {
            vec![
                number(failed.seed as f64, &failed.seed.to_string()),
                number(*at_ns as f64, &seconds(*at_ns)),
                text(message),
                command(&summary.rerun_command(failed)),
            ]
        };
        let columns = const { heads(["seed", "failed at", "violation", "rerun"]) };
        all.push(table(&columns, examples.iter().map(row)));
        let more = group.seeds - examples.len() as u64;
        if more > 0 {
            let more = format!("and {} more; see the results file", grouped(more));
            all.push(Html::element("p", "soft", [text(&more)]));
        }
        Html::element("article", "", all)
    }

    fn render(&self) -> String {
        let worst = &self.sections[0];
        let done = self.sections.len();
        let sum =
            |of: fn(&ScenarioSection) -> u64| grouped(self.sections.iter().map(of).sum::<u64>());
        let mut lead = format!("{} of {} seeds failed", sum(|p| p.failed), sum(|p| p.seeds));
        let (tone, word) = match worst.verdict {
            (Tone::Good, _) if done < self.scenarios => (Tone::Warn, "UNFINISHED"),
            (Tone::Good, _) if done > 1 => (Tone::Good, "PASS"),
            verdict => verdict,
        };
        let name = if self.scenarios == 1 { &worst.name } else { "all scenarios" };
        let mut sheet = HtmlPage::new(&format!("Sweep of {name}")).badge(tone, word);
        if self.scenarios > 1 {
            let bad = sum(|part| u64::from(part.verdict.0 == Tone::Bad));
            lead += &format!("; {done} of {} scenarios swept, {bad} failed", self.scenarios);
            let count = |n: u64| number(n as f64, &grouped(n));
            let row = |p: &ScenarioSection| {
                let class = if p.verdict.0 == Tone::Good { "good" } else { "bad" };
                let verdict = Html::element("span", class, [text(p.verdict.1)]);
                vec![text(&p.name), verdict, count(p.seeds), count(p.failed)]
            };
            let columns = const { heads(["scenario", "verdict", "seeds", "failed"]) };
            sheet = sheet
                .section(const { head("verdict") }, table(&columns, self.sections.iter().map(row)));
        }
        for part in &self.sections {
            sheet = sheet.section(&part.name, part.content.clone());
        }
        sheet.intro(text(&lead)).style(include_str!("html/sweep.css")).render()
    }
}
