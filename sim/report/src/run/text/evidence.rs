//! The parts of a run's report that show its evidence: how much a passing run checked, why a run is
//! `vacuous` or `unknown`, and, for a violation, the client operations involved. The text comes from
//! [`record::evidence`]; this module only formats it.

use std::collections::BTreeSet;

use host::human::format_seconds;
use record::evidence::{CheckEvidence, ViolationOperation};
use seed::outcome::{Outcome, Verdict};

use super::RunReport;
use crate::run::idle;
use crate::table::{render_table, table_row, wrap_first_line, wrap_text};
use crate::terminal::ColourMode;
use crate::text::count_with_noun;

/// The width at which sentences wrap.
const WRAP_WIDTH: usize = 100;
/// The number of operations that a short report lists.
const OPERATIONS_MAX: usize = 8;

impl RunReport<'_> {
    /// Renders what a run that did not fail has tested: the operations checked, the faults that had
    /// an effect, and the checks that held. For any verdict, also lists the excused violations.
    pub(crate) fn render_checked_summary(&self) -> String {
        let RunReport { outcome, colour_mode: colour, .. } = *self;
        let evidence = &outcome.evidence;
        let excuses =
            outcome.excused.iter().map(|excuse| format!("{}: {}", excuse.check, excuse.text));
        let excused: String = excuses.map(|text| wrap_text(&text, 2, WRAP_WIDTH)).collect();
        if !matches!(outcome.verdict, Verdict::Pass | Verdict::Shown | Verdict::NotShown) {
            return excused;
        }
        let counts =
            evidence.checked_counts.iter().map(|count| count_with_noun(count.count, count.what));
        let checked: Vec<String> =
            counts.chain([describe_faults_injected(outcome, colour)]).collect();
        let unmet = match (evidence.sometimes_met_count, evidence.sometimes_count) {
            (0, count @ 1..) => {
                format!("; {}", colour.warn(&format!("0 of {count} `sometimes` met")))
            }
            _ => String::new(),
        };
        format!(
            "  {}\n  {}{unmet}\n{excused}",
            checked.join(", "),
            describe_checks_held(outcome, colour)
        )
    }

    /// Renders why the run is `vacuous` or `unknown`. For other verdicts, renders only a mistake in
    /// the test, if there is one.
    pub(crate) fn render_why_inconclusive(&self) -> String {
        let outcome = self.outcome;
        let evidence = &outcome.evidence;
        let verdict = outcome.verdict;
        if matches!(verdict, Verdict::Vacuous | Verdict::Unknown) {
            return outcome
                .undecided
                .iter()
                .map(|why| format_labelled(verdict.word(), why))
                .collect();
        }
        evidence.test_mistake.iter().map(|mistake| format_labelled("note", &mistake.text)).collect()
    }
}

fn describe_checks_held(outcome: &Outcome, colour: ColourMode) -> String {
    let evidence = &outcome.evidence;
    if outcome.watched == 0 {
        return colour.warn("no check is enabled, so nothing could fail");
    }
    let violated: BTreeSet<&str> = outcome.violations.iter().map(|v| v.check.as_str()).collect();
    let idle = &evidence.unexercised_checks;
    let held = count_with_noun(
        outcome.watched.saturating_sub((violated.len() + idle.len()) as u64),
        "checks",
    );
    match idle.as_slice() {
        [] => format!("{held} held"),
        _ => {
            let text = format!("{held} held; not exercised: {}", idle.join(", "));
            wrap_text(&text, 2, WRAP_WIDTH).trim().to_string()
        }
    }
}

fn describe_faults_injected(outcome: &Outcome, colour: ColourMode) -> String {
    let sampled: u64 = outcome.faults.iter().map(|fault| fault.drawn).sum();
    match sampled.saturating_sub(outcome.idle.len() as u64) {
        0 if sampled > 0 => colour.warn(&format!(
            "no fault had an effect: {}",
            idle::describe_no_effect_reasons(outcome)
        )),
        injected => count_with_noun(injected, "faults injected"),
    }
}

/// Renders the client operations involved in the violation.
pub(crate) fn render_involved_ops(evidence: &CheckEvidence, is_complete: bool) -> Option<String> {
    let cells = |operation: &ViolationOperation| {
        let completed = operation.completed_ns.map_or("never".to_string(), format_seconds);
        let mark = if operation.blamed { "!" } else { "" };
        table_row([
            mark,
            &operation.host,
            &format_seconds(operation.invoked_ns),
            &completed,
            &operation.text,
        ])
    };
    let mut rows = vec![table_row(["", "client", "invoked", "completed", "operation"])];
    let all = &evidence.violation_operations;
    let blamed = all.iter().position(|it| it.blamed).unwrap_or(all.len());
    let count = if is_complete { all.len() } else { OPERATIONS_MAX.min(all.len()) };
    let start = (blamed + 2).clamp(count, all.len()) - count;
    rows.extend(all[start..start + count].iter().map(cells));
    if count < all.len() {
        let more = count_with_noun((all.len() - count) as u64, "more operations");
        rows.push(table_row(["", "", "", "", &format!("... and {more}")]));
    }
    (rows.len() > 1).then(|| render_table(rows, 2, None))
}

/// Renders `label: text`. The first line is wrapped; any further lines are a program's output, and
/// are only indented.
pub fn format_labelled(label: &str, text: &str) -> String {
    wrap_first_line(&format!("{label}: {text}"), 2, WRAP_WIDTH)
}
