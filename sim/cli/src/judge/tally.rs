//! What all histories came to. In JSON each is answered at once; for people rows and the first accounts are
//! kept until the end, and then printed with what was checked and a sum. Left out: the histories themselves,
//! so that of a long file of JSONL no more than a line is held.

use ::judge::recorded::Report;
use ::judge::{History, Judgement, Verdict};
use kernel::outcome::exit;
use serde_json::Value;

use super::told::{answer, plain, reported, shown, told, violated};
use crate::args::Format;
use report::table::{row, table};
use report::terminal::{Paint, out};

/// Accounts that are printed, and notes.
const ACCOUNTS: usize = 20;

/// The verdicts so far.
#[derive(Default)]
pub(super) struct Tally {
    json: bool,
    rows: Vec<Vec<String>>,
    accounts: Vec<String>,
    notes: Vec<String>,
    judged: usize,
    /// Those in which nothing is wrong, and less than linearizability was looked for.
    valid: usize,
    pub violated: usize,
    unknown: usize,
    pub bad: usize,
}

impl Tally {
    pub(super) fn new(format: Format) -> Tally {
        Tally { json: format == Format::Json, ..Tally::default() }
    }

    /// Whether the verdict needs an account.
    fn count(&mut self, verdict: Verdict) -> bool {
        self.judged += 1;
        self.violated += usize::from(verdict == Verdict::Violated);
        self.unknown += usize::from(verdict == Verdict::Unknown);
        verdict == Verdict::Violated && self.accounts.len() < ACCOUNTS
    }

    fn row(&mut self, id: String, verdict: &str, failure: Option<(&Value, usize)>, events: usize) {
        let (op, prefix) = failure.map(|(op, n)| (shown(&plain(op), 24), n.to_string())).unzip();
        let [op, prefix] = [op, prefix].map(|cell| cell.unwrap_or("-".to_string()));
        self.rows.push(vec![id, verdict.to_string(), op, prefix, events.to_string()]);
    }

    pub(super) fn add(&mut self, history: &History, judgement: &Judgement) {
        let wanted = self.count(judgement.verdict);
        if self.json {
            return out(&format!("{}\n", answer(history, judgement)));
        }
        let failure = judgement.op.as_ref().zip(judgement.prefix_events);
        self.row(
            shown(&plain(&history.id), 40),
            judgement.verdict.word(),
            failure,
            history.events.len(),
        );
        self.accounts.extend(wanted.then(|| told(history, judgement)));
    }

    pub(super) fn report(&mut self, id: &Value, report: &Report) {
        let wanted = self.count(report.ruling);
        self.valid += usize::from(report.verdict != report.ruling.word());
        if self.json {
            return out(&format!("{}\n", reported(id, report)));
        }
        // Paths differ at their ends.
        let name = plain(id);
        let name = match name.char_indices().nth_back(37) {
            Some((at @ 3.., _)) => format!("..{}", &name[at..]),
            _ => name,
        };
        let violation = report.violation.as_ref();
        let failure = violation.map(|violation| (&violation.op, violation.prefix_events));
        self.row(shown(&name, 40), report.verdict, failure, report.events);
        self.accounts.extend(violation.filter(|_| wanted).map(|violation| violated(id, violation)));
        for (i, note) in report.notes.iter().enumerate() {
            let note = if i == 0 { note.clone() } else { format!("{}: {note}", shown(&name, 40)) };
            if !self.notes.contains(&note) && (i == 0 || self.notes.len() < ACCOUNTS) {
                self.notes.push(note);
            }
        }
    }

    pub(super) fn text(mut self) -> String {
        let judged = self.judged;
        let mut rows = vec![row(["history", "verdict", "op", "prefix", "events"])];
        rows.append(&mut self.rows);
        let mut text = if judged > 0 { table(rows, 0, Some(3)) } else { String::new() };
        self.accounts.iter().for_each(|account| text.push_str(account));
        let hidden = self.violated.saturating_sub(self.accounts.len());
        if hidden > 0 {
            text.push_str(&format!("\n{hidden} more violated without an account\n"));
        }
        if !self.notes.is_empty() {
            text.push_str(&format!("\n{}\n", self.notes.join("\n")));
        }
        let violated = self.violated;
        let unknown = self.unknown;
        let bad = self.bad;
        let good = judged - violated - unknown - self.valid;
        let valid = if self.valid > 0 { format!("{} valid, ", self.valid) } else { String::new() };
        let paint = Paint::stdout();
        let sum = format!("{good} linearizable, {valid}{violated} violated, {unknown} unknown");
        let sum = if violated > 0 { paint.bad(&sum) } else { paint.good(&sum) };
        let bad = match bad {
            0 => String::new(),
            1 => ", 1 bad line".to_string(),
            n => format!(", {n} bad lines"),
        };
        text.push_str(&format!("\n{sum}{bad}\n"));
        text
    }

    /// Among several codes the lowest that is not zero wins.
    pub(super) fn code(&self) -> i32 {
        match (self.violated, self.unknown, self.bad) {
            (1.., ..) => exit::SAFETY,
            (_, 1.., _) => exit::VACUOUS,
            (.., 1..) => exit::DATA,
            _ => exit::OK,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_code_wins() {
        let code =
            |violated, unknown, bad| Tally { violated, unknown, bad, ..Tally::default() }.code();
        assert_eq!([code(0, 0, 0), code(0, 0, 2), code(0, 1, 2), code(1, 1, 2)], [0, 65, 6, 1]);
    }
}
