//! The verdict on a history as JSON. The ids of histories and operations are whatever JSON the
//! input has.

use judge::{HistoryOps, explaining_ops, kafka};
use serde::Serialize;
use serde_json::Value;

use crate::HistoryCheckOutcome;

#[derive(Serialize)]
struct VerdictJson<'a> {
    id: &'a Value,
    verdict: &'a str,
    prefix_events: Option<usize>,
    op: Option<&'a Value>,
    anomalies: Vec<&'a str>,
    /// The ids of the operations that the text output shows.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    operations: Vec<&'a Value>,
    #[serde(flatten)]
    details: Option<VerdictDetailsJson<'a>>,
}

/// The fields that only an [`HistoryCheckOutcome::GeneralVerdict`] has.
#[derive(Serialize)]
struct VerdictDetailsJson<'a> {
    model: &'a str,
    line: Option<u64>,
    notes: &'a [String],
}

/// Returns one line of JSON for a verdict, or an empty string for an invalid input line.
pub fn render_verdict_json(event: HistoryCheckOutcome<'_>) -> String {
    let line = match event {
        HistoryCheckOutcome::JsonlVerdict(history, judgement) => VerdictJson {
            id: &history.id,
            verdict: judgement.verdict.as_str(),
            prefix_events: judgement.prefix_events,
            op: judgement.op.as_ref(),
            anomalies: kafka::anomaly_types(&judgement.anomalies),
            operations: match (&history.content, &judgement.failure) {
                (HistoryOps::Parts(parts), Some(failure)) => {
                    let (ops, _) = explaining_ops(&parts[failure.part], failure);
                    ops.into_iter().map(|op| &op.id).collect()
                }
                _ => Vec::new(),
            },
            details: None,
        },
        HistoryCheckOutcome::GeneralVerdict(id, report) => {
            let violation = report.violation.as_ref();
            VerdictJson {
                id,
                verdict: report.verdict,
                prefix_events: violation.map(|v| v.prefix_events),
                op: violation.map(|v| &v.op),
                anomalies: violation.map_or_else(Vec::new, |v| v.anomalies.clone()),
                operations: violation.iter().flat_map(|v| &v.around_ids).collect(),
                details: Some(VerdictDetailsJson {
                    model: report.model.as_str(),
                    line: violation.and_then(|v| v.line),
                    notes: &report.notes,
                }),
            }
        }
        HistoryCheckOutcome::BadLine(_) => return String::new(),
    };
    runner::json::to_json_line(&line)
}
