//! The details of a violation in a history: the operations around the failure, as a table and as a
//! diagram, and the results that the failing operation could have returned. Text from the input
//! file is truncated, and its control characters are escaped.

use judge::recorded::{self, Bar, Violation, escape_and_truncate, render_diagram};
use judge::{History, HistoryOps, Judgement, Op, ViolationDetails, explain_violation};
use report::table::{render_table, truncate_line};
use report::terminal::ColourMode;
use serde_json::Value;

/// The maximum number of anomalies listed per history.
const LISTED_ANOMALIES_MAX: usize = 8;

/// Formats a JSON id, without quotes if it is a string.
pub(super) fn format_id(id: &Value) -> String {
    id.as_str().map_or_else(|| id.to_string(), str::to_string)
}

fn render_heading(id: &Value) -> String {
    let id = escape_and_truncate(&format_id(id), usize::MAX);
    format!("\n{}\n", ColourMode::for_stdout().bold(&id))
}

/// Renders the details of the violation that `judgement` found in `history`.
pub(super) fn render_judgement(history: &History, judgement: &Judgement) -> String {
    let mut text = render_heading(&history.id);
    match (&history.content, &judgement.failure) {
        (HistoryOps::Parts(parts), Some(failure)) => {
            let part = &parts[failure.part];
            let ViolationDetails { around, more, possible } = explain_violation(part, failure);
            let failing = &part.ops[failure.op];
            let bars: Vec<Bar> =
                around.iter().map(|op| operation_bar(op, std::ptr::eq(*op, failing))).collect();
            text.push_str(&render_operation_table(part.key.as_deref(), &bars, more));
            let possible: Vec<String> =
                possible.iter().map(|p| truncate_and_sanitize(p, 60)).collect();
            text.push_str(&match possible.as_slice() {
                [] => "  the history is linearizable up to this operation, but not with it\n"
                    .to_string(),
                [one] => format!("  expected: {one}\n"),
                many => format!("  expected one of: {}\n", many.join(" | ")),
            });
            text.push_str(&render_op_timeline(&bars));
        }
        (content, _) => {
            for anomaly in judgement.anomalies.iter().take(LISTED_ANOMALIES_MAX) {
                let op = format_id(&anomaly.op);
                let line = format!("{} by {op}: {}", anomaly.name, anomaly.text);
                text.push_str(&format!("  {}\n", truncate_and_sanitize(&line, 110)));
            }
            if let Some(more) = judgement.anomalies.len().checked_sub(LISTED_ANOMALIES_MAX + 1) {
                text.push_str(&format!("  and {} more\n", more + 1));
            }
            if let (HistoryOps::Kafka(ops), Some(first)) = (content, judgement.anomalies.first()) {
                text.push_str(&render_op_timeline(&recorded::anomaly_bars(ops, first)));
            }
        }
    }
    text
}

/// Renders the details of a violation in a recorded history.
pub(super) fn render_violation(id: &Value, violation: &Violation) -> String {
    let Violation { prefix_events, line, key, around, more, lines, .. } = violation;
    let mut text = render_heading(id);
    let line = line.map_or(String::new(), |line| format!(", up to line {line}"));
    text.push_str(&format!("  the violation is in the first {prefix_events} events{line}\n"));
    text.push_str(&render_operation_table(key.as_deref(), around, *more));
    lines.iter().for_each(|line| text.push_str(&format!("  {line}\n")));
    text + &render_op_timeline(around)
}

/// Truncates untrusted text to `limit` characters and escapes its control characters.
pub(super) fn truncate_and_sanitize(text: &str, limit: usize) -> String {
    escape_and_truncate(&truncate_line(text, limit), limit)
}

fn operation_bar(op: &Op, failing: bool) -> Bar {
    let process = op.client.as_deref().unwrap_or("-").to_string();
    Bar {
        process,
        id: format_id(&op.id),
        label: op.action.to_string(),
        call: op.call,
        end: op.end(),
        failing,
    }
}

/// Renders the operations around a failure, one per row.
fn render_operation_table(key: Option<&str>, bars: &[Bar], more: usize) -> String {
    let row = |bar: &Bar| {
        vec![
            if bar.failing { "!" } else { "" }.to_string(),
            format!("{}..{}", bar.call, bar.end.map_or("?".to_string(), |end| end.to_string())),
            truncate_and_sanitize(&bar.process, 16),
            truncate_and_sanitize(&bar.id, 16),
            truncate_and_sanitize(&bar.label, 70),
        ]
    };
    let mut text =
        key.map_or(String::new(), |key| format!("  key {}\n", truncate_and_sanitize(key, 80)));
    text.push_str(&render_table(bars.iter().map(row).collect(), 2, None));
    if more > 0 {
        text.push_str(&format!(
            "  and {more} more that overlap the failing operation or lead up to it\n"
        ));
    }
    text
}

fn render_op_timeline(bars: &[Bar]) -> String {
    render_diagram(bars).iter().fold("\n".to_string(), |text, line| text + "  " + line + "\n")
}

#[cfg(test)]
mod tests {
    use crate::HistoryCheckOutcome;

    use super::*;
    use crate::render::json::render_verdict_json;

    fn judge_to_json_and_details(line: &str) -> (String, String) {
        let history = judge::parse(line).expect("a history");
        let judgement = history.judge(judge::BUDGET);
        (
            render_verdict_json(HistoryCheckOutcome::JsonlVerdict(&history, &judgement)),
            render_judgement(&history, &judgement),
        )
    }

    const STALE_READ_HISTORY: &str = r#"{"id": "stale", "model": "register", "init": 1, "nil_read": "absent", "ops": [
        {"id": "a", "client": 1, "f": "write", "in": [2], "call": 0, "ret": 1, "status": "ok"},
        {"id": "b", "client": 2, "f": "read", "in": [], "out": 1, "call": 2, "ret": 3, "status": "ok"},
        {"id": "c", "client": 2, "f": "read", "in": [], "out": 2, "call": 4, "ret": 5, "status": "ok"}]}"#;

    #[test]
    fn stale_read_is_shown_with_the_expected_value() {
        let (json_line, details) = judge_to_json_and_details(STALE_READ_HISTORY);
        let expected = r#"{"anomalies":[],"id":"stale","op":"b","operations":["a","b"],"prefix_events":4,"verdict":"violated"}"#;
        assert_eq!(json_line.trim_end(), expected);
        assert!(details.contains("!  2..3  2  b  read -> 1"), "{details}");
        assert!(details.contains("expected: read -> 2"), "{details}");
        assert!(details.contains("= read -> 1 ="), "{details}");
    }
}
