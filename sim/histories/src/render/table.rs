//! The table of all verdicts. It stores one row per history and the details of the first
//! violations, but not the histories, so a long JSONL file needs little memory.

use judge::recorded::Report;
use judge::{History, Judgement, Ruling};
use report::table::{render_table, table_row};
use report::terminal::ColourMode;
use serde_json::Value;

use super::details::{format_id, render_judgement, render_violation, truncate_and_sanitize};
use crate::{HistoryCheckOutcome, HistoryVerdictTally};

/// The maximum number of violations shown in detail, and of notes.
const DETAILED_VIOLATIONS_MAX: usize = 20;

/// Collects the verdicts of `judge` and renders them as a table.
#[derive(Default)]
pub struct HistoryVerdictTable {
    rows: Vec<Vec<String>>,
    violation_details: Vec<String>,
    notes: Vec<String>,
}

impl HistoryVerdictTable {
    /// Adds a row for a verdict. Invalid input lines are ignored.
    pub fn add(&mut self, event: HistoryCheckOutcome<'_>) {
        match event {
            HistoryCheckOutcome::JsonlVerdict(history, judgement) => {
                self.add_judgement(history, judgement)
            }
            HistoryCheckOutcome::GeneralVerdict(id, report) => self.add_report(id, report),
            HistoryCheckOutcome::BadLine(_) => {}
        }
    }

    fn should_keep_details(&self, ruling: Ruling) -> bool {
        ruling == Ruling::Violated && self.violation_details.len() < DETAILED_VIOLATIONS_MAX
    }

    fn add_row(
        &mut self,
        id: String,
        verdict: &str,
        failure: Option<(&Value, usize)>,
        events: usize,
    ) {
        let (op, prefix) = failure
            .map(|(op, n)| (truncate_and_sanitize(&format_id(op), 24), n.to_string()))
            .unzip();
        let [op, prefix] = [op, prefix].map(|cell| cell.unwrap_or("-".to_string()));
        self.rows.push(vec![id, verdict.to_string(), op, prefix, events.to_string()]);
    }

    fn add_judgement(&mut self, history: &History, judgement: &Judgement) {
        let wanted = self.should_keep_details(judgement.verdict);
        let failure = judgement.op.as_ref().zip(judgement.prefix_events);
        self.add_row(
            truncate_and_sanitize(&format_id(&history.id), 40),
            judgement.verdict.as_str(),
            failure,
            history.events.len(),
        );
        self.violation_details.extend(wanted.then(|| render_judgement(history, judgement)));
    }

    fn add_report(&mut self, id: &Value, report: &Report) {
        let wanted = self.should_keep_details(report.ruling);
        // Keep the end of a long name, because that is where paths differ.
        let name = format_id(id);
        let name = match name.char_indices().nth_back(37) {
            Some((at @ 3.., _)) => format!("..{}", &name[at..]),
            _ => name,
        };
        let violation = report.violation.as_ref();
        let failure = violation.map(|violation| (&violation.op, violation.prefix_events));
        self.add_row(truncate_and_sanitize(&name, 40), report.verdict, failure, report.events);
        self.violation_details
            .extend(violation.filter(|_| wanted).map(|violation| render_violation(id, violation)));
        for (i, note) in report.notes.iter().enumerate() {
            let note = if i == 0 {
                note.clone()
            } else {
                format!("{}: {note}", truncate_and_sanitize(&name, 40))
            };
            if !self.notes.contains(&note) && (i == 0 || self.notes.len() < DETAILED_VIOLATIONS_MAX)
            {
                self.notes.push(note);
            }
        }
    }

    /// Renders the table, the details of violations, the notes and the totals.
    pub fn render(mut self, tally: &HistoryVerdictTally) -> String {
        let HistoryVerdictTally {
            checked,
            weakly_valid: valid,
            violated,
            inconclusive: unknown,
            bad_lines: bad,
            ..
        } = *tally;
        let mut rows = vec![table_row(["history", "verdict", "op", "prefix", "events"])];
        rows.append(&mut self.rows);
        let mut text = if checked > 0 { render_table(rows, 0, Some(3)) } else { String::new() };
        self.violation_details.iter().for_each(|details| text.push_str(details));
        let hidden = violated.saturating_sub(self.violation_details.len());
        if hidden > 0 {
            let hidden = host::human::count_with_noun(hidden, "more violations");
            text.push_str(&format!("\n{hidden} not shown in detail\n"));
        }
        if !self.notes.is_empty() {
            text.push_str(&format!("\n{}\n", self.notes.join("\n")));
        }
        let linearizable = checked - violated - unknown - valid;
        let valid = if valid > 0 { format!("{valid} valid, ") } else { String::new() };
        let colour = ColourMode::for_stdout();
        let sum =
            format!("{linearizable} linearizable, {valid}{violated} violated, {unknown} unknown");
        let sum = if violated > 0 { colour.bad(&sum) } else { colour.good(&sum) };
        let bad = match bad {
            0 => String::new(),
            1 => ", 1 invalid line".to_string(),
            n => format!(", {n} invalid lines"),
        };
        text.push_str(&format!("\n{sum}{bad}\n"));
        text
    }
}
