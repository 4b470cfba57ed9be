//! Describes a violation in the clients' terms: their keys and values, their hosts, and virtual
//! times.
//!
//! Each text starts with the kind of violation and has its details after a semicolon.

use host::human::format_seconds;
use judge::Datum;
use judge::recorded::{Report, Violation};
use record::evidence::{self, ViolationKind};

use super::level::RequiredGuarantee;
use super::prepare::{
    PreparedHistory, are_all_register_ops, is_register_read, looks_like_null, may_have_written,
    written_value,
};
use super::record::{ClientHistory, RecordedOperation};

/// What is wrong with a read of a register.
#[derive(Clone, Copy)]
enum ReadAnomaly {
    Stale,
    FailedWrite,
    Unwritten,
}

/// Describes the operations of one history.
pub(super) struct ViolationExplainer<'a> {
    pub history: &'a ClientHistory,
    pub prepared_history: &'a PreparedHistory,
    pub host_name: &'a dyn Fn(usize) -> String,
}

/// A human-readable description of a violation.
pub(super) struct ViolationExplanation {
    pub text: String,
    pub kind: ViolationKind,
    /// The hosts involved, starting with the host of the blamed operation.
    pub hosts: Vec<usize>,
    pub operations: Vec<evidence::ViolationOperation>,
}

impl ViolationExplainer<'_> {
    /// Describes an operation with its completion time, as in `c1's write "k" = 1 at 2.301 s`.
    pub(super) fn describe_operation(&self, index: usize) -> String {
        let operation = &self.prepared_history.operations[index];
        if operation.is_initial() {
            return format!("the initial {}", operation.request.describe());
        }
        let at = operation.completion_position.unwrap_or(operation.invocation_position);
        let text = operation.request.describe_result(operation.outcome, &operation.output);
        format!(
            "{}'s {text} at {}",
            (self.host_name)(self.host_of_operation(index)),
            format_seconds(at.at_ns)
        )
    }

    /// Returns the operation whose event has the given `:index`.
    pub(super) fn operation_of_event(&self, index: i64) -> Option<usize> {
        Some(self.prepared_history.events.get(usize::try_from(index).ok()?)?.0)
    }

    /// Returns the operation whose result cannot be explained.
    pub(super) fn blamed_operation(&self, violation: &Violation) -> usize {
        let failing =
            violation.around.iter().find(|bar| bar.failing).map(|bar| bar.id.parse().ok());
        let index = failing.flatten().or(violation.op.as_i64());
        index.and_then(|index| self.operation_of_event(index)).unwrap_or_default()
    }

    fn host_of_operation(&self, index: usize) -> usize {
        self.history.command_runs[self.prepared_history.operations[index].client_run_index].host
    }

    pub(super) fn explain(
        &self,
        level: RequiredGuarantee,
        report: &Report,
        violation: &Violation,
    ) -> ViolationExplanation {
        let named = |id: &str| self.operation_of_event(id.parse().ok()?);
        let blamed = self.blamed_operation(violation);
        let counts = &report.counts;
        let headline = |otherwise: &str, kind: ViolationKind| match level {
            RequiredGuarantee::Durable if counts.writes_lost > 0 => (
                format!(
                    "acknowledged writes lost: {} of {}",
                    counts.writes_lost, counts.writes_acknowledged
                ),
                ViolationKind::new("lost_write"),
            ),
            _ => (otherwise.to_string(), kind),
        };
        if let Some((anomaly, details, related)) = self.diagnose_register_read(blamed) {
            let (label, kind) = match anomaly {
                ReadAnomaly::Stale => {
                    let (label, mut kind) =
                        headline("stale read", ViolationKind::new("stale_read"));
                    let missed = related.first().map(|it| &self.prepared_history.operations[*it]);
                    kind.lost_operation = missed.map(|write| match written_value(&write.request) {
                        Some(Datum::Absent) => "delete".to_string(),
                        _ => write.request.f.clone(),
                    });
                    (label, kind)
                }
                ReadAnomaly::FailedWrite => (
                    "a failed write took effect".into(),
                    ViolationKind::new("failed_write_applied"),
                ),
                ReadAnomaly::Unwritten => (
                    "a read returned an unwritten value".into(),
                    ViolationKind::new("unwritten_value"),
                ),
            };
            return self.build_explanation(
                format!("{label}; {details}"),
                kind,
                blamed,
                &related,
                false,
            );
        }
        let anomalies = match violation.anomalies.as_slice() {
            [] => String::new(),
            names => format!(" ({})", names.join(", ")),
        };
        let label =
            format!("the {} history is not {}{anomalies}", report.model.as_str(), level.name());
        let first_anomaly = violation.anomalies.first().copied().unwrap_or_default();
        let (label, kind) = headline(&label, ViolationKind::new("inconsistent").at(first_anomaly));
        let name_operation = |line: &String| {
            let rename = |line: String, name: &&str| {
                line.replace(&format!("{name} by "), &format!("{name} in operation "))
            };
            violation.anomalies.iter().fold(line.trim().to_string(), rename)
        };
        let mut lines: Vec<String> = violation.lines.iter().map(name_operation).collect();
        if violation.more > 0 {
            lines.push(format!("related operations that are not shown: {}", violation.more));
        }
        let operation = self.describe_operation(blamed);
        let text = match lines.as_slice() {
            // The read of a whole set is long, so the offending element comes first.
            [_, element]
                if kind.code == "lost_write"
                    && report.model.as_str() == "set"
                    && violation.more == 0 =>
            {
                format!("{label}; {element}; {operation}")
            }
            _ if report.model.as_str() == "set" => {
                format!("{label}; {}; {operation}", lines.join("; "))
            }
            _ => format!("{label}; {operation}: {}", lines.join("; ")),
        };
        let around: Vec<usize> = violation.around.iter().filter_map(|bar| named(&bar.id)).collect();
        // The lines from `judge` refer to operations by their `:index`.
        self.build_explanation(text, kind, blamed, &around, !violation.anomalies.is_empty())
    }

    /// Explains a transaction that read a value of `key` that no client wrote.
    pub(super) fn explain_unwritten_read(&self, read: usize, key: &Datum) -> ViolationExplanation {
        let text = format!(
            "a read returned an unwritten value; {}: no client wrote that value of the key {key}",
            self.describe_operation(read)
        );
        self.build_explanation(text, ViolationKind::new("unwritten_value"), read, &[], false)
    }

    /// If a single register read proves the violation, returns the kind of violation, its details
    /// and the writes involved.
    fn diagnose_register_read(&self, blamed: usize) -> Option<(ReadAnomaly, String, Vec<usize>)> {
        let operations = &self.prepared_history.operations;
        let read = &operations[blamed];
        if !is_register_read(&read.request) || !are_all_register_ops(operations) {
            return None;
        }
        let writes = || {
            let on_key = |op: &RecordedOperation| op.request.key == read.request.key;
            operations
                .iter()
                .enumerate()
                .filter(move |(_, op)| on_key(op) && written_value(&op.request).is_some())
        };
        let wrote_it = |op: &RecordedOperation| written_value(&op.request) == Some(&read.output);
        let earlier =
            |op: &RecordedOperation| Some(op.invocation_position) < read.completion_position;
        let sources: Vec<_> = writes()
            .filter(|(_, op)| wrote_it(op) && earlier(op) && may_have_written(op))
            .collect();
        let newer =
            writes().filter(|(_, op)| may_have_written(op) && !wrote_it(op) && op.precedes(read));
        let newer = newer.max_by_key(|(_, op)| op.completion_position);
        let read_phrase = self.describe_operation(blamed);
        if sources.is_empty() && read.output != Datum::Absent {
            let failed = writes().find(|(_, op)| wrote_it(op) && !may_have_written(op));
            let related = newer.iter().chain(&failed).map(|(index, _)| *index).collect();
            if let Some((write, _)) = failed {
                let advice = if self.history.is_of_rust_node {
                    "record `OpOutcome::Unknown`, not `Fail`"
                } else {
                    "print \"info\", not \"fail\"; built-in clients do so if the error says \"timeout\""
                };
                let details = format!(
                    "{read_phrase} returned the value of {} (after a timeout a client must {advice})",
                    self.describe_operation(write)
                );
                return Some((ReadAnomaly::FailedWrite, details, related));
            }
            let why = match writes().find(|(_, op)| wrote_it(op)) {
                Some(_) if self.history.is_of_rust_node => {
                    "before any client invoked a write of it"
                }
                Some(_) => {
                    "before any client invoked a write of it (print \"invoke\" before the request)"
                }
                None => "which no client wrote",
            };
            let details = format!("{read_phrase}, {why}{}", absent_value_hint(&read.output));
            return Some((ReadAnomaly::Unwritten, details, related));
        }
        let (write, newer) = newer?;
        if !sources.iter().all(|(_, source)| source.precedes(newer)) {
            return None;
        }
        let details =
            format!("{} was acknowledged before {read_phrase}", self.describe_operation(write));
        let related = [write].into_iter().chain(sources.last().map(|(index, _)| *index)).collect();
        Some((ReadAnomaly::Stale, details, related))
    }

    /// Combines `text` with the operations involved. If `numbered` is set, each operation is
    /// prefixed with its `:index`.
    pub(super) fn build_explanation(
        &self,
        text: String,
        kind: ViolationKind,
        blamed: usize,
        related: &[usize],
        numbered: bool,
    ) -> ViolationExplanation {
        let operations = &self.prepared_history.operations;
        let first_excuse = operations.len() - self.prepared_history.synthetic_write_count;
        let mut involved: Vec<usize> =
            related.iter().copied().filter(|op| *op < first_excuse).collect();
        involved.push(blamed);
        involved.sort_by_key(|op| (operations[*op].invocation_position, *op));
        involved.dedup();
        let mut hosts = vec![self.host_of_operation(blamed)];
        for host in involved.iter().map(|op| self.host_of_operation(*op)) {
            if !hosts.contains(&host) {
                hosts.push(host);
            }
        }
        let show = |index: &usize| {
            let operation = &operations[*index];
            let mut shown = evidence::ViolationOperation {
                host: (self.host_name)(self.host_of_operation(*index)),
                ..Default::default()
            };
            if operation.is_initial() {
                shown.host = "initial".to_string();
            }
            shown.invoked_ns = operation.invocation_position.at_ns;
            shown.completed_ns = operation.completion_position.map(|instant| instant.at_ns);
            shown.text = operation.request.describe_result(operation.outcome, &operation.output);
            let position = self.prepared_history.events.iter().position(|(op, _)| op == index);
            if let Some(position) = position.filter(|_| numbered) {
                shown.text = format!("{position}: {}", shown.text);
            }
            shown.blamed = *index == blamed;
            shown.is_final =
                self.history.command_runs[operation.client_run_index].is_read_back_phase;
            shown
        };
        ViolationExplanation { text, kind, hosts, operations: involved.iter().map(show).collect() }
    }
}

/// Returns advice if `value` probably stands for a missing key, and an empty string otherwise.
pub(super) fn absent_value_hint(value: &Datum) -> &'static str {
    if looks_like_null(value) {
        " (for a missing key, a client command must print null)"
    } else {
        ""
    }
}
