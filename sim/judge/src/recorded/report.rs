//! The verdict on a recorded history, and its shortest failing prefix.
//!
//! A permanent finding also appears in every longer prefix, so its first event is found by
//! bisection, starting at the model's estimate. For a finding that holds only because the history
//! ends, the model supplies the event. If the budget runs out, the result is the shortest prefix
//! known to fail.
//!
//! A growing history is rechecked for permanent findings each time it grows by half, which costs
//! three times as much as one check. Search state is not reused between checks.

use serde_json::Value;
use util::Invalid;

use super::counts::{self, CheckedOpCounts};
use super::edn::abbreviated_edn;
use super::error::JudgeError;
use super::options::{Model, Options};
use super::picture::{Bar, escape_and_truncate};
use super::recording::{RecordedOp, Recording};
use super::view::{Finding, OpView, ResolvedHistory};
use super::{infer, models};
use crate::datum::Datum;
use crate::history::Status;
use crate::judgement::Ruling;

/// The note on a history that offers nothing to check.
const NOTHING_SUCCEEDED_NOTE: &str = "no operation succeeded, so nothing was checked";
/// The maximum number of operations shown that precede the failing one. `MAX_CONCURRENT_SHOWN`
/// limits those that overlap it.
const MAX_PRECEDING_SHOWN: usize = 4;
const MAX_CONCURRENT_SHOWN: usize = 12;

/// The result of checking a history.
#[derive(Clone, Debug)]
pub struct Report {
    /// The model that the history was checked against.
    pub model: Model,
    /// `Linearizable` if no violation was found, at any consistency level.
    pub ruling: Ruling,
    /// `linearizable`, `valid` (passed a weaker check), `violated` or `unknown`.
    pub verdict: &'static str,
    /// What was checked, and what was not.
    pub notes: Vec<String>,
    /// The number of events in the history.
    pub events: usize,
    /// The location and cause of the violation, if any.
    pub violation: Option<Violation>,
    /// How many writes and reads were checked.
    pub counts: CheckedOpCounts,
}

impl Report {
    /// The report on a history in which no operation succeeded.
    pub(crate) fn for_no_successful_ops(model: Model, events: usize) -> Report {
        Report {
            model,
            ruling: Ruling::Unknown,
            verdict: Ruling::Unknown.as_str(),
            notes: vec![format!("{}: {NOTHING_SUCCEEDED_NOTE}", model.as_str())],
            events,
            violation: None,
            counts: CheckedOpCounts::default(),
        }
    }
}

/// The first point at which a history violates its model.
#[derive(Clone, Debug)]
pub struct Violation {
    /// How many events the shortest failing prefix has.
    pub prefix_events: usize,
    /// The line number of the prefix's last event, if events have line numbers.
    pub line: Option<u64>,
    /// The operation whose return ends the prefix.
    pub op: Value,
    /// The names of all anomalies in the history.
    pub anomalies: Vec<&'static str>,
    /// The affected key, if the history has several.
    pub key: Option<String>,
    /// The failing operation and others, in invocation order. If linearizability was checked, they
    /// are not linearizable by themselves.
    pub around: Vec<Bar>,
    /// The ids of the operations in `around`, as the history has them.
    pub around_ids: Vec<Value>,
    /// The number of operations omitted from `around` that are concurrent with the failing one, or
    /// that belong to a long proof.
    pub more: usize,
    /// The lines that describe the violation.
    pub lines: Vec<String>,
}

impl Recording {
    /// Checks the recording as a complete history.
    ///
    /// # Errors
    /// Fails if an operation or option is invalid for the model.
    pub fn judge(&self, options: &Options) -> Result<Report, JudgeError> {
        self.resolve_history(options)?.build_report(true)
    }

    /// Whether the history has grown enough to call `watch` again. This bounds the total cost at
    /// any input rate.
    pub fn is_incremental_check_due(&self) -> bool {
        2 * self.event_count() > 3 * self.events_at_last_watch
    }

    /// Returns a report if the history has a violation that no later event can undo.
    ///
    /// # Errors
    /// The same as for `judge`.
    pub fn watch(&mut self, options: &Options) -> Result<Option<Report>, Invalid> {
        if std::mem::replace(&mut self.events_at_last_watch, self.op_and_line_by_event.len())
            == self.op_and_line_by_event.len()
        {
            return Ok(None);
        }
        // Reads alone may be those of a register, a set, a counter or a log.
        let plain =
            |op: &RecordedOp| op.f == "read" && infer::txn_micro_ops(&op.input).next().is_none();
        if options.model.is_none() && self.ops.iter().all(plain) {
            return Ok(None);
        }
        let history = self.resolve_history(options).map_err(JudgeError::Invalid);
        match history.and_then(|history| history.build_report(false)) {
            Ok(report) => Ok(report.violation.is_some().then_some(report)),
            // Later operations may still imply a different model.
            Err(_) if options.model.is_none() && self.event_count() < 1_000 => Ok(None),
            Err(error) => Err(error.to_string().into()),
        }
    }

    fn resolve_history<'a>(&'a self, options: &'a Options) -> Result<ResolvedHistory<'a>, Invalid> {
        let has_key_value_tuples =
            self.dialect != super::Dialect::Jsonl && infer::has_key_value_tuples(&self.ops);
        let model = options.model.map_or_else(
            || infer::infer_model(&self.ops, has_key_value_tuples, options.init.is_some()),
            Ok,
        )?;
        let has_range_reads = self.ops.iter().any(|op| matches!(op.f.as_str(), "range" | "scan"));
        let empty = model == Model::Kv
            && !has_range_reads
            && infer::keys_start_empty(&self.ops, has_key_value_tuples);
        let default_init = if empty { Datum::Text(String::new()) } else { Datum::Absent };
        let default_value = options.init.clone().unwrap_or(default_init);
        Ok(ResolvedHistory {
            recording: self,
            options,
            model,
            has_key_value_tuples,
            has_range_reads,
            default_value,
        })
    }
}

impl ResolvedHistory<'_> {
    fn build_report(&self, ended: bool) -> Result<Report, JudgeError> {
        let events = self.recording.event_count();
        let (linearizable, note) = models::describe_check_scope(self)?;
        let mut outcome = models::check_history_prefix(self, events as i64)?;
        if !self.recording.ops.iter().any(|op| self.has_checkable_result(op)) {
            return Ok(Report::for_no_successful_ops(self.model, events));
        }
        outcome.findings.retain(|finding| ended || finding.is_permanent);
        let mut notes = vec![format!("{}: {note}", self.model.as_str())];
        notes.extend(outcome.remark_counts.iter().map(|(what, count)| format!("{what}: {count}")));
        let counts = counts::count_ops(self, &outcome)?;
        let violation = self.first_violation(outcome.findings, linearizable)?;
        let ruling = match (&violation, outcome.is_inconclusive || outcome.budget_exhausted) {
            (Some(_), _) => Ruling::Violated,
            (None, true) => Ruling::Unknown,
            (None, false) => Ruling::Linearizable,
        };
        let verdict =
            if ruling == Ruling::Linearizable && !linearizable { "valid" } else { ruling.as_str() };
        Ok(Report { model: self.model, ruling, verdict, notes, events, violation, counts })
    }

    /// Whether an operation returned a result that the model can check.
    fn has_checkable_result(&self, op: &RecordedOp) -> bool {
        match op.f.as_str() {
            "assign" | "subscribe" | "crash" | "debug-topic-partitions" => false,
            "cas" if self.options.failed_cas_compared => op.status != Status::Unknown,
            _ => op.status == Status::Ok,
        }
    }

    /// Returns the first event at which a permanent finding appears, and the findings there.
    fn first_failing_prefix(
        &self,
        mut found: Vec<Finding>,
    ) -> Result<(i64, Vec<Finding>), Invalid> {
        // The prefix up to `good` passes. The prefix up to `bad` has the findings in `found`.
        let mut good = 0;
        let mut bad = self.recording.event_count() as i64;
        let suspect =
            found.iter().map(|finding| finding.estimated_onset_event).min().unwrap_or(bad);
        let mut suspects = [suspect, suspect - 1].into_iter();
        while good + 1 < bad {
            let probe = suspects.find(|at| good < *at && *at < bad).unwrap_or((good + bad) / 2);
            let mut outcome = models::check_history_prefix(self, probe)?;
            outcome.findings.retain(|finding| finding.is_permanent);
            if !outcome.findings.is_empty() {
                (bad, found) = (probe, outcome.findings);
            } else if outcome.budget_exhausted {
                break;
            } else {
                good = probe;
            }
        }
        Ok((bad, found))
    }

    fn first_violation(
        &self,
        mut all: Vec<Finding>,
        linearizable: bool,
    ) -> Result<Option<Violation>, Invalid> {
        all.sort_by_key(|finding| (finding.estimated_onset_event, finding.anomaly_name));
        let lasting: Vec<Finding> =
            all.iter().filter(|finding| finding.is_permanent).cloned().collect();
        let permanent =
            (!lasting.is_empty()).then(|| self.first_failing_prefix(lasting)).transpose()?;
        let by_end = all
            .iter()
            .find(|finding| !finding.is_permanent)
            .map(|one| (one.estimated_onset_event, vec![one.clone()]));
        let first = permanent.into_iter().chain(by_end).min_by_key(|(at, _)| *at);
        let Some((at, mut found)) = first else { return Ok(None) };
        let early = found.len();
        for finding in all {
            if found.iter().all(|known| known.anomaly_name != finding.anomaly_name) {
                found.push(finding);
            }
        }
        let mut lines = Vec::new();
        for (i, finding) in
            found.iter().enumerate().filter(|(i, f)| *i == 0 || !f.anomaly_name.is_empty())
        {
            let name = finding.anomaly_name;
            let op = self.recording.ops[finding.op_index].display_id();
            let later = if i < early { "" } else { "later, " };
            let head =
                if name.is_empty() { String::new() } else { format!("{later}{name} by {op}: ") };
            let prefixes = std::iter::once(head.as_str()).chain(std::iter::repeat("  "));
            lines.extend(
                prefixes
                    .zip(&finding.message_lines)
                    .map(|(lead, line)| escape_and_truncate(&format!("{lead}{line}"), 160)),
            );
        }
        let objects = self.ops_by_object(at)?;
        let blamed = |view: &&OpView<'_>| view.op_index == found[0].op_index;
        let object = objects.iter().find_map(|views| Some((views, views.iter().find(blamed)?)));
        // A set's anomalies name the operations that prove them.
        let needs_proof =
            linearizable && (self.model != Model::Set || found[0].anomaly_name.is_empty());
        let (shown, more) = match object {
            Some((views, one)) => self.ops_to_show(views, one, &found[0], needs_proof)?,
            None => (Vec::new(), 0),
        };
        let (last, line) = self.recording.op_and_line_by_event[at as usize - 1];
        Ok(Some(Violation {
            prefix_events: at as usize,
            line: (line > 0).then_some(line),
            op: self.recording.ops[last].id.clone(),
            anomalies: found
                .iter()
                .map(|f| f.anomaly_name)
                .filter(|name| !name.is_empty())
                .collect(),
            key: object
                .and_then(|(_, one)| one.key)
                .filter(|_| !self.has_range_reads)
                .map(abbreviated_edn),
            around: shown.iter().map(|view| self.bar(view, &shown, &found[0])).collect(),
            around_ids: shown.iter().map(|view| view.op.id.clone()).collect(),
            more,
            lines,
        }))
    }

    /// Returns the operations that a finding names, or else those just before and concurrent with
    /// the failing one, and with `needs_proof` those that prove the violation. Also returns the
    /// number of operations omitted.
    fn ops_to_show<'a>(
        &self,
        views: &[OpView<'a>],
        failing: &OpView<'_>,
        finding: &Finding,
        needs_proof: bool,
    ) -> Result<(Vec<OpView<'a>>, usize), Invalid> {
        let call = failing.op.invoke_position;
        let ret = failing.return_position.unwrap_or(i64::MAX);
        let failing = views.partition_point(|view| view.op_index < failing.op_index);
        let is_named = |i: &usize| finding.related_ops.contains(&views[*i].op_index);
        let is_near = |i: &usize| {
            let view = &views[*i];
            let compared = self.options.failed_cas_compared && view.function_name() == "cas";
            finding.related_ops.is_empty()
                && view.op.invoke_position < ret
                && (view.status != Status::Fail || compared || view.return_position > Some(ret))
        };
        let others = (0..views.len()).filter(|i| *i != failing);
        let has_ended = |i: &usize| bar_end(&views[*i]).is_some_and(|end| end < call);
        let (mut context, concurrent): (Vec<usize>, Vec<usize>) =
            others.clone().filter(is_near).partition(has_ended);
        context.sort_by_key(|i| std::cmp::Reverse(views[*i].return_position));
        context.truncate(MAX_PRECEDING_SHOWN);
        // The concurrent operations invoked last are the most informative.
        context.extend(concurrent.iter().rev().take(MAX_CONCURRENT_SHOWN));
        context.extend(others.filter(is_named).take(MAX_CONCURRENT_SHOWN));
        context.push(failing);
        context.sort_unstable();
        let mut more = concurrent.len().saturating_sub(MAX_CONCURRENT_SHOWN);
        if needs_proof {
            let proof = models::prove_violation(self, views, failing, &context)?;
            more = proof.count_omitted(concurrent);
            context = proof.shown.into_iter().collect();
        }
        Ok((context.into_iter().map(|i| views[i]).collect(), more))
    }

    fn bar(&self, view: &OpView<'_>, shown: &[OpView<'_>], finding: &Finding) -> Bar {
        let mut label = match view.key.filter(|_| self.has_range_reads) {
            Some(key) => format!("{}: {}", abbreviated_edn(key), view.label()),
            None => view.label(),
        };
        // The diagram cannot show the order of operations that overlap.
        if let Some(index) = view.op.predecessor_index
            && let Some(earlier) = shown.iter().find(|other| other.op.jepsen_index == Some(index))
            && earlier.latest_effect_position() > view.op.invoke_position
        {
            label += &format!(" (after {index})");
        }
        Bar {
            process: escape_and_truncate(&view.op.process, 16),
            id: view.op.display_id(),
            label: escape_and_truncate(&label, 90),
            call: view.op.invoke_position,
            end: bar_end(view),
            failing: view.op_index == finding.op_index,
        }
    }
}

fn bar_end(view: &OpView<'_>) -> Option<i64> {
    view.return_position.filter(|_| view.status != Status::Unknown)
}
