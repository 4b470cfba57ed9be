//! The table of all verdicts. It stores one row per history and the details of the first
//! violations, but not the histories, so a long JSONL file needs little memory.

use judge::recorded::Report;
use judge::{History, Judgement, Ruling};
use kernel::histories::{Event, Tally};
use serde_json::Value;

use super::account::{of_judgement, of_violation, plain, shown};
use crate::table::{row, table};
use crate::terminal::Paint;

/// The maximum number of violations shown in detail, and of notes.
const ACCOUNTS: usize = 20;

/// Collects the verdicts of `judge` and renders them as a table.
#[derive(Default)]
pub struct HistoryTable {
    rows: Vec<Vec<String>>,
    accounts: Vec<String>,
    notes: Vec<String>,
}

impl HistoryTable {
    /// Adds a row for a verdict. Invalid input lines are ignored.
    pub fn add(&mut self, event: Event<'_>) {
        match event {
            Event::Judged(history, judgement) => self.add_judgement(history, judgement),
            Event::Reported(id, report) => self.add_report(id, report),
            Event::BadLine(_) => {}
        }
    }

    fn wants_account(&self, ruling: Ruling) -> bool {
        ruling == Ruling::Violated && self.accounts.len() < ACCOUNTS
    }

    fn row(&mut self, id: String, verdict: &str, failure: Option<(&Value, usize)>, events: usize) {
        let (op, prefix) = failure.map(|(op, n)| (shown(&plain(op), 24), n.to_string())).unzip();
        let [op, prefix] = [op, prefix].map(|cell| cell.unwrap_or("-".to_string()));
        self.rows.push(vec![id, verdict.to_string(), op, prefix, events.to_string()]);
    }

    fn add_judgement(&mut self, history: &History, judgement: &Judgement) {
        let wanted = self.wants_account(judgement.verdict);
        let failure = judgement.op.as_ref().zip(judgement.prefix_events);
        self.row(
            shown(&plain(&history.id), 40),
            judgement.verdict.word(),
            failure,
            history.events.len(),
        );
        self.accounts.extend(wanted.then(|| of_judgement(history, judgement)));
    }

    fn add_report(&mut self, id: &Value, report: &Report) {
        let wanted = self.wants_account(report.ruling);
        // Keep the end of a long name, because that is where paths differ.
        let name = plain(id);
        let name = match name.char_indices().nth_back(37) {
            Some((at @ 3.., _)) => format!("..{}", &name[at..]),
            _ => name,
        };
        let violation = report.violation.as_ref();
        let failure = violation.map(|violation| (&violation.op, violation.prefix_events));
        self.row(shown(&name, 40), report.verdict, failure, report.events);
        self.accounts
            .extend(violation.filter(|_| wanted).map(|violation| of_violation(id, violation)));
        for (i, note) in report.notes.iter().enumerate() {
            let note = if i == 0 { note.clone() } else { format!("{}: {note}", shown(&name, 40)) };
            if !self.notes.contains(&note) && (i == 0 || self.notes.len() < ACCOUNTS) {
                self.notes.push(note);
            }
        }
    }

    /// Renders the table, the details of violations, the notes and the totals.
    pub fn render(mut self, tally: &Tally) -> String {
        let Tally { judged, valid, violated, unknown, bad, .. } = *tally;
        let mut rows = vec![row(["history", "verdict", "op", "prefix", "events"])];
        rows.append(&mut self.rows);
        let mut text = if judged > 0 { table(rows, 0, Some(3)) } else { String::new() };
        self.accounts.iter().for_each(|account| text.push_str(account));
        let hidden = violated.saturating_sub(self.accounts.len());
        if hidden > 0 {
            let hidden = host::human::counted(hidden, "more violations");
            text.push_str(&format!("\n{hidden} not shown in detail\n"));
        }
        if !self.notes.is_empty() {
            text.push_str(&format!("\n{}\n", self.notes.join("\n")));
        }
        let good = judged - violated - unknown - valid;
        let valid = if valid > 0 { format!("{valid} valid, ") } else { String::new() };
        let paint = Paint::stdout();
        let sum = format!("{good} linearizable, {valid}{violated} violated, {unknown} unknown");
        let sum = if violated > 0 { paint.bad(&sum) } else { paint.good(&sum) };
        let bad = match bad {
            0 => String::new(),
            1 => ", 1 invalid line".to_string(),
            n => format!(", {n} invalid lines"),
        };
        text.push_str(&format!("\n{sum}{bad}\n"));
        text
    }
}
