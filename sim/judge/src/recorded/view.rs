//! The input and output of a model. A model sees the operations on one object as of some event, so
//! an operation that returned later is indeterminate. It returns findings. A permanent finding
//! holds whatever is recorded later. Others, such as a lost element, hold only because the history
//! ends where it does.

use std::collections::BTreeMap;

use util::Invalid;

use super::edn::{abbreviated_edn, as_pair};
use super::options::{Consistency, Model, Options};
use super::picture::escape_and_truncate;
use super::recording::{RecordedOp, Recording};
use crate::datum::Datum;
use crate::history::{Op, Status};

/// The violation text used when no more specific explanation exists.
pub(crate) const NO_LINEARIZATION_TEXT: &str =
    "no linearization exists once this operation is included";

/// An operation as of some event in the history.
#[derive(Clone, Copy)]
pub(crate) struct OpView<'a> {
    /// The operation's index in `Recording::ops`.
    pub op_index: usize,
    pub op: &'a RecordedOp,
    pub key: Option<&'a Datum>,
    pub input: &'a Datum,
    /// The result, if the operation had completed `ok` by that event.
    pub output: Option<&'a Datum>,
    pub return_position: Option<i64>,
    pub status: Status,
    /// Whether it counts as a write that does not depend on what it found; see `crate::proof`.
    pub is_effect_only: bool,
}

impl<'a> OpView<'a> {
    pub(crate) fn of(
        op_index: usize,
        op: &'a RecordedOp,
        tupled: bool,
        last: i64,
    ) -> Result<OpView<'a>, Invalid> {
        let return_position = op.return_position.filter(|ret| *ret <= last);
        let status = if return_position.is_some() || op.return_position.is_none() {
            op.status
        } else {
            Status::Unknown
        };
        let output = (status == Status::Ok).then_some(&op.output);
        let mut view = OpView {
            op_index,
            op,
            key: op.key.as_ref(),
            input: &op.input,
            output,
            return_position,
            status,
            is_effect_only: false,
        };
        if let Some((key, input)) = as_pair(&op.input).filter(|_| tupled && !view.is_range_read()) {
            (view.key, view.input) = (Some(key), input);
            view.output = match output.map(as_pair) {
                Some(Some((same, output))) if same == key => Some(output),
                Some(_) if view.function_name() == "read" && op.output != Datum::Absent => {
                    return Err(op
                        .invalid_op_error(
                            "the response must be a [key value] pair with the requested key",
                        )
                        .into());
                }
                _ => output,
            };
        }
        Ok(view)
    }

    pub(crate) fn function_name(&self) -> &'a str {
        &self.op.f
    }

    pub(crate) fn is_range_read(&self) -> bool {
        matches!(self.function_name(), "range" | "scan")
    }

    /// The return position of an `ok` operation. Otherwise `i64::MAX`, as it may take effect at any
    /// later time.
    pub(crate) fn latest_effect_position(&self) -> i64 {
        self.return_position.filter(|_| self.status == Status::Ok).unwrap_or(i64::MAX)
    }

    /// Converts to the [`Op`] that the crate's other checkers use, with `op_index` as its id.
    pub(crate) fn as_op<A>(&self, action: A) -> Op<A> {
        let call = self.op.invoke_position;
        let ret = self.return_position;
        let status = self.status;
        Op { id: self.op_index.into(), client: None, action, call, ret, status }
    }

    /// Creates a permanent finding at this operation's return.
    pub(crate) fn make_finding(&self, anomaly_name: &'static str, text: String) -> Finding {
        let estimated_onset_event = self.return_position.unwrap_or(self.op.invoke_position);
        Finding {
            anomaly_name,
            op_index: self.op_index,
            estimated_onset_event,
            is_permanent: true,
            message_lines: vec![text],
            related_ops: Vec::new(),
        }
    }

    pub(crate) fn unsupported_op_error<T>(&self, known: &str) -> Result<T, Invalid> {
        Err(self
            .op
            .invalid_op_error(&format!("no such operation in this model; expected one of: {known}"))
            .into())
    }

    /// A short description of the request and its response.
    pub(crate) fn label(&self) -> String {
        let f = escape_and_truncate(self.function_name(), 16);
        let is_read = matches!(self.function_name(), "read" | "get" | "dequeue" | "drain");
        let text = match (self.input, self.output) {
            (_, Some(output)) if is_read => format!("{f} -> {}", abbreviated_edn(output)),
            (input, Some(output)) if self.is_range_read() => {
                format!("{f} {} -> {}", abbreviated_edn(input), abbreviated_edn(output))
            }
            (_, Some(steps @ Datum::List(_))) => format!("{f} {}", super::edn::to_edn(steps)),
            (Datum::Absent, _) if self.function_name() != "write" => f,
            _ if is_read => f,
            (input, _) => format!("{f} {}", abbreviated_edn(input)),
        };
        if self.status == Status::Fail { format!("{text} (failed)") } else { text }
    }
}

/// An anomaly found by a model.
#[derive(Clone, Debug)]
pub(crate) struct Finding {
    /// The anomaly's name, or empty if the only finding is that no linearization exists.
    pub anomaly_name: &'static str,
    /// The offending operation. `related_ops` lists the other operations involved.
    pub op_index: usize,
    pub related_ops: Vec<usize>,
    /// An estimate of the first event at which the anomaly appears.
    pub estimated_onset_event: i64,
    pub is_permanent: bool,
    pub message_lines: Vec<String>,
}

impl Finding {
    /// Names the other operations that are involved, by index.
    pub(crate) fn involving(self, ops: impl IntoIterator<Item = usize>) -> Finding {
        Finding { related_ops: ops.into_iter().collect(), ..self }
    }
}

/// The status of an acknowledged write according to the final reads. With several keys or reads,
/// the greatest variant wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum WriteStatus {
    ReadBack,
    Unverified,
    Lost,
}

/// The result of a model's check.
#[derive(Debug, Default)]
pub(crate) struct ConsistencyOutcome {
    pub findings: Vec<Finding>,
    /// Whether the caller needs only to know if there are findings.
    pub skips_details: bool,
    /// Whether the search budget was exhausted.
    pub budget_exhausted: bool,
    /// Whether part of the history could not be checked.
    pub is_inconclusive: bool,
    /// Observations that are not violations, with their counts.
    pub remark_counts: BTreeMap<&'static str, usize>,
    /// How many `ok` reads the model did not judge.
    pub skipped_reads: u64,
    /// For a durability check, the status of each acknowledged write, by its index among the calls.
    pub write_statuses: BTreeMap<usize, WriteStatus>,
}

impl ConsistencyOutcome {
    /// Adds a finding, keeping only the earliest of each name.
    pub(crate) fn add_finding(&mut self, finding: Finding) {
        let same = |known: &&mut Finding| {
            (known.anomaly_name, known.is_permanent) == (finding.anomaly_name, finding.is_permanent)
        };
        match self.findings.iter_mut().find(same) {
            Some(known) if finding.estimated_onset_event < known.estimated_onset_event => {
                *known = finding
            }
            Some(_) => {}
            None => self.findings.push(finding),
        }
    }

    pub(crate) fn add_remark(&mut self, what: &'static str) {
        *self.remark_counts.entry(what).or_default() += 1;
    }
}

/// A history with its resolved model and options, ready to check.
pub(crate) struct ResolvedHistory<'a> {
    pub recording: &'a Recording,
    pub options: &'a Options,
    pub model: Model,
    pub has_key_value_tuples: bool,
    /// Whether keys are read in ranges, and so are not independent.
    pub has_range_reads: bool,
    pub default_value: Datum,
}

impl<'a> ResolvedHistory<'a> {
    /// Whether only durability is checked.
    pub(crate) fn is_durability_only(&self) -> bool {
        self.options.consistency == Some(Consistency::Durable)
    }

    /// Whether reads may return states of any age.
    pub(crate) fn allows_stale_reads(&self) -> bool {
        self.options.consistency == Some(Consistency::StaleReads)
    }

    /// The initial value of a key.
    pub(crate) fn initial_value(&self, key: Option<&Datum>) -> &Datum {
        key.and_then(|key| self.recording.initial_values.get(key)).unwrap_or(&self.default_value)
    }

    /// Returns the operations up to event `last`, grouped by object.
    pub(crate) fn ops_by_object(&self, last: i64) -> Result<Vec<Vec<OpView<'a>>>, Invalid> {
        let mut objects: BTreeMap<Option<&Datum>, Vec<OpView<'a>>> = BTreeMap::new();
        let calls = self.recording.ops.iter().take_while(|op| op.invoke_position <= last);
        for (n, op) in calls.enumerate() {
            let view = OpView::of(n, op, self.has_key_value_tuples, last)?;
            let apart = !self.has_range_reads && self.model != Model::Kafka;
            objects.entry(view.key.filter(|_| apart)).or_default().push(view);
        }
        Ok(objects.into_values().collect())
    }
}
