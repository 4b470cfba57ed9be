//! The verdict on a [`NodeHistory`]. Each key becomes a [`ClientHistory`], and is judged and
//! explained like the history of a program. Two fast paths skip that conversion for a key that
//! passes. They never report a violation, and `node_tests` compares them with `judge`.

use std::collections::BTreeMap;
use std::sync::Arc;

use events::Request;
use host::NoteKind;
use judge::recorded::JepsenEventType;
use judge::{Action, Datum, Op, Ruling, Status, Subhistory};
use record::event::OpOutcome;
use record::evidence::{
    CheckEvidence, RunNote, TestMistakeKind, ViolationKind, ViolationOperation,
};
use seed::check::{CheckView, Conclusion, Finding};

use super::explain::ViolationExplainer;
use super::level::RequiredGuarantee;
use super::node::{KeyAction, KeyHistory, KeyOp, KeyOpId, NodeHistory};
use super::record::{ClientCommandRun, ClientHistory, RecordedOperation};
use super::verdict::HistoryVerdict;
use crate::common::operation::{OperationKind, is_built_in_without_key};
use crate::common::rule::BrokenRule;

/// The search steps of the fast path for one run, which take about half a second.
pub(super) const FAST_SEARCH_STEPS_MAX: u64 = 5_000_000;

/// Returns the name of the host with this index.
pub(crate) type HostName<'a> = &'a dyn Fn(usize) -> String;

fn to_datum(value: Option<u64>) -> Datum {
    let Some(value) = value else { return Datum::Absent };
    i64::try_from(value).map_or_else(|_| Datum::Other(value.to_string()), Datum::Int)
}

impl KeyHistory {
    /// Returns each operation's action for `judge`. A compare-and-set expects a version, whose value
    /// comes from the operations that reported it. If there are none, it is a plain write.
    fn actions(&self) -> impl Iterator<Item = Action> {
        let mut values = BTreeMap::from([(0, None)]);
        if self.ops.iter().any(|op| op.expected_version.is_some()) {
            for op in self.ops.iter().filter(|op| op.version > 0) {
                let (KeyAction::Read(value) | KeyAction::Write(value)) = op.action;
                values.insert(op.version, value);
            }
        }
        self.ops.iter().map(move |op| {
            match (op.action, op.expected_version.and_then(|version| values.get(&version))) {
                (KeyAction::Read(found), _) => Action::Read(Some(to_datum(found))),
                (KeyAction::Write(new), Some(old)) => {
                    Action::Cas(to_datum(*old), to_datum(new), Some(true))
                }
                (KeyAction::Write(new), None) => Action::Write(to_datum(new)),
            }
        })
    }

    /// Converts the operations, in the same order. Each is a separate client run.
    fn to_client_history(&self) -> ClientHistory {
        let mut history = ClientHistory::default();
        history.is_of_rust_node = true;
        for (op, action) in self.ops.iter().zip(self.actions()) {
            let (f, input, output) = match action {
                Action::Read(found) => (op.name, Datum::Absent, found),
                Action::Cas(old, new, _) => ("cas", Datum::List(vec![old, new]), None),
                Action::Write(new) | Action::Append(new, _) => {
                    (if op.name == "cas" { "write" } else { op.name }, new, None)
                }
            };
            history.operations.push(RecordedOperation {
                client_run_index: history.command_runs.len(),
                request: Arc::new(Request::new(f, Some(Datum::Text(self.name.clone())), input)),
                outcome: match op.outcome {
                    OpOutcome::Ok => JepsenEventType::Ok,
                    OpOutcome::Fail => JepsenEventType::Fail,
                    OpOutcome::Unknown => JepsenEventType::Info,
                },
                output: output.unwrap_or(Datum::Absent),
                invocation_position: op.invoked,
                completion_position: op.completed,
                is_invoke_backdated: false,
            });
            history.command_runs.push(ClientCommandRun {
                host: op.host,
                start_position: op.invoked,
                is_read_back_phase: op.is_read_back,
                is_probe: false,
                exit_code: Some(0),
            });
        }
        history
    }

    pub(super) fn judge(
        &self,
        level: RequiredGuarantee,
        host_name: HostName<'_>,
    ) -> (Conclusion, HistoryVerdict) {
        let mut verdict = HistoryVerdict::new(level);
        verdict.history = self.to_client_history();
        (verdict.check_history(host_name, false), verdict)
    }

    /// The fast path for durability: whether `read` found the value of a write that no acknowledged
    /// write came after.
    pub(super) fn is_current_value(&self, read: &KeyOp) -> bool {
        let KeyAction::Read(found) = read.action else { return false };
        let acked = self.ops.iter().filter(|op| op.is_acked_write());
        let last_invoked = acked.map(|op| op.invoked).max();
        let is_current = |op: &KeyOp| op.outcome != OpOutcome::Ok || op.completed > last_invoked;
        (found.is_none() && last_invoked.is_none())
            || self.ops.iter().any(|op| op.may_have_written(found) && is_current(op))
    }

    /// The fast path for linearizability: `judge`'s search, without building a recording.
    pub(super) fn has_linearization(&self, budget: &mut u64) -> bool {
        let may_have_effect = |(op, _): &(&KeyOp, Action)| {
            op.outcome == OpOutcome::Ok || (op.is_write() && op.outcome == OpOutcome::Unknown)
        };
        let to_op = |(op, action): (&KeyOp, Action)| {
            let completed = op.completed.filter(|_| op.outcome == OpOutcome::Ok);
            Op {
                id: op.number.into(),
                client: None,
                action,
                call: op.invoked.sequence as i64,
                ret: completed.map(|at| at.sequence as i64),
                status: if completed.is_some() { Status::Ok } else { Status::Unknown },
            }
        };
        let ops = self.ops.iter().zip(self.actions()).filter(may_have_effect).map(to_op).collect();
        judge::decide(&Subhistory { key: None, init: Datum::Absent, ops }, budget)
            == Ruling::Linearizable
    }
}

/// The history of a Rust node's clients, and what one check found in it.
#[derive(Default)]
pub(crate) struct NodeVerdict {
    pub history: NodeHistory,
    pub kind: Option<ViolationKind>,
    violation_operations: Vec<ViolationOperation>,
    /// Why the history cannot be checked.
    mistake: Option<String>,
}

impl NodeVerdict {
    /// Judges the keys that satisfy `is_checked`. The message starts with the blamed
    /// operation, by which files in the format known 1 identify the failure.
    pub(crate) fn check_keys(
        &mut self,
        level: RequiredGuarantee,
        is_checked: fn(&KeyHistory) -> bool,
        host_name: HostName<'_>,
    ) -> Conclusion {
        let keys = &self.history.keys;
        let mut indices: Vec<usize> =
            (0..keys.len()).filter(|i| is_checked(&keys[*i]) && !keys[*i].is_opaque()).collect();
        // Short histories come first, so that a long one cannot use up their budget.
        indices.sort_by_key(|i| (keys[*i].ops.len(), &keys[*i].name));
        let mut budget = FAST_SEARCH_STEPS_MAX;
        for index in indices {
            let key = &self.history.keys[index];
            // A linearizable history satisfies every weaker level.
            if key.has_linearization(&mut budget) {
                continue;
            }
            match key.judge(level, host_name) {
                (Conclusion::Violated(mut finding), verdict) => {
                    let blamed = key.ops.iter().zip(key.actions()).nth(verdict.blamed_operation);
                    let (op, action) = blamed.expect("the conversion keeps every operation");
                    finding.text = format!(
                        "{}, op {} of {}: {action}; {}",
                        key.name,
                        op.number,
                        host_name(op.host),
                        finding.text
                    );
                    if self.accept(index, verdict.kind, verdict.evidence.violation_operations) {
                        return Conclusion::Violated(finding);
                    }
                }
                (Conclusion::Undecided(why), _) => {
                    return Conclusion::Undecided(format!("{}: {why}", key.name));
                }
                (Conclusion::Holds, verdict) => self.keep_mistake(verdict),
            }
        }
        Conclusion::Holds
    }

    /// Judges the durability of a key that has just been read back. `headline` provides the code and
    /// the start of the message.
    pub(crate) fn check_read_back(
        &mut self,
        read: KeyOpId,
        headline: impl FnOnce(&KeyHistory) -> BrokenRule,
        host_name: HostName<'_>,
    ) -> Result<(), Finding> {
        let key = &self.history.keys[read.key];
        if key.is_opaque() || key.is_current_value(&key.ops[read.index]) {
            return Ok(());
        }
        let (conclusion, verdict) = key.judge(RequiredGuarantee::Durable, host_name);
        let Conclusion::Violated(Finding { hosts, text }) = conclusion else {
            self.keep_mistake(verdict);
            return Ok(());
        };
        let BrokenRule { code, text: headline } = headline(key);
        let kind = Some(ViolationKind::new(code));
        if self.accept(read.key, kind, verdict.evidence.violation_operations) {
            return Err(Finding { hosts, text: format!("{headline}; {text}") });
        }
        Ok(())
    }

    /// Reports a broken rule about versions, which `judge` does not see. The table shows `blamed`,
    /// and for each of `versions` the operation that first reported it.
    pub(crate) fn report_versions(
        &mut self,
        rule: BrokenRule,
        blamed: KeyOpId,
        versions: &[u64],
        host_name: HostName<'_>,
    ) -> Result<(), Finding> {
        let key = &self.history.keys[blamed.key];
        let mut history = key.to_client_history();
        // A read has its result just before its operation returns.
        history.operations[blamed.index].outcome = JepsenEventType::Ok;
        let first_with = |version: &u64| key.ops.iter().position(|op| op.version == *version);
        let mut shown: Vec<usize> =
            versions.iter().filter(|version| **version > 0).filter_map(first_with).collect();
        shown.push(blamed.index);
        shown.sort_by_key(|index| (key.ops[*index].invoked, *index));
        shown.dedup();
        let prepared_history = &history.unprepared();
        let kind = ViolationKind::new(rule.code);
        let mut explanation = ViolationExplainer { history: &history, prepared_history, host_name }
            .build_explanation(rule.text, kind, blamed.index, &shown, false);
        for (row, index) in explanation.operations.iter_mut().zip(shown) {
            if let version @ 1.. = key.ops[index].version {
                row.text = format!("{} (version {version})", row.text);
            }
        }
        // An unknown operation may delete a key or write its value again, but versions never go back.
        let is_missing = key.ops[blamed.index].action == KeyAction::Read(None);
        if !is_missing && rule.code != "wrong_version" {
            self.kind = Some(explanation.kind);
            self.violation_operations = explanation.operations;
        } else if !self.accept(blamed.key, Some(explanation.kind), explanation.operations) {
            return Ok(());
        }
        Err(Finding { hosts: explanation.hosts, text: explanation.text })
    }

    /// Stores a violation on `key` and returns true, unless an unknown operation may explain it.
    fn accept(
        &mut self,
        key: usize,
        kind: Option<ViolationKind>,
        operations: Vec<ViolationOperation>,
    ) -> bool {
        let name = &self.history.keys[key].name;
        if let Some(unknown) = self.history.possible_unknown_writer(key) {
            self.mistake.get_or_insert(format!(
                "the history of {name:?} is a violation unless an operation named `{unknown}` changed the \
                 key; the checks understand {}",
                OperationKind::NAMES
            ));
            return false;
        }
        self.kind = kind;
        self.violation_operations = operations;
        true
    }

    /// Keeps the reason why `judge` rejected a history, if it did.
    fn keep_mistake(&mut self, verdict: HistoryVerdict) {
        let mistake = verdict.evidence.test_mistake;
        if let Some(mistake) = mistake.filter(|it| it.kind == TestMistakeKind::ClientOutput) {
            self.mistake.get_or_insert(mistake.text);
        }
    }

    /// The number of reads that could have shown a violation.
    pub(crate) fn read_count(&self) -> u64 {
        self.history.count_ops(|op| !op.is_write())
    }

    /// The number of reads and compare-and-sets that could have shown a violation.
    pub fn compared_count(&self) -> u64 {
        self.history.count_ops(|op| !op.is_write() || op.expected_version.is_some())
    }

    /// Returns the operations behind a violation, and what the check named `check` had to ignore.
    pub fn evidence(&self, check: &str, view: &CheckView<'_>) -> CheckEvidence {
        let history = &self.history;
        let is_on_data = |name: &str| {
            history.keys.iter().any(|key| key.unknown_name == Some(name) && !key.ops.is_empty())
        };
        let ignored = history.unknown_names.iter();
        let ignored = ignored.filter(|name| !is_built_in_without_key(name) || is_on_data(name));
        let describe = |name| {
            let known = OperationKind::NAMES;
            format!("`{check}` ignores operations named `{name}`; it understands {known}")
        };
        let mut gaps: Vec<String> = ignored.map(describe).collect();
        if history.has_read_without_result {
            gaps.push(format!(
                "`{check}` ignores reads without a result; call `Client::record_read` before \
                 `Client::record_return`"
            ));
        }
        let mut evidence = CheckEvidence::default();
        evidence.violation_operations.clone_from(&self.violation_operations);
        if !gaps.is_empty() && self.compared_count() == 0 {
            evidence.vacuity_reasons = gaps;
        } else {
            let note =
                |text| RunNote::new(NoteKind::Unchecked, view.now(), view.host_name(0), text);
            evidence.notes = gaps.into_iter().map(note).collect();
        }
        match &self.mistake {
            Some(text) => evidence.with_test_mistake(TestMistakeKind::ClientOutput, text),
            None => evidence,
        }
    }
}
