//! Each key behaves as if its operations took effect one at a time, each at some instant between
//! its request and its response. Puts, deletes, compare-and-sets and reads are checked per key at
//! the end of the run. A range query counts as a read of each key that it reports, and the
//! read-back after the final fault also counts as reads. An operation with unknown outcome may take
//! effect at any later time, or never. Retries with the same operation number count as one
//! operation.
//!
//! A compare-and-set expects a version. The value of that version is taken from the reads and
//! writes that reported it; if there are none, the compare-and-set is checked as a plain write. One
//! that did not match is recorded as failed, so it constrains nothing. The search has a budget,
//! which is spent on the keys with the fewest operations first. If it runs out, the run is
//! `unknown`. Not checked: atomicity across the keys of one range query, and versions (see
//! `read_fresh`). Source: Herlihy and Wing, Linearizability (1990). The search is implemented in
//! `judge`.
//!
//! This file covers the clients of built-in nodes. For the clients of unmodified programs, see
//! `history`.

use std::collections::BTreeMap;

use judge::{Action, Datum, Op, Ruling, Status, Subhistory};
use seed::check::{Check, CheckView, Conclusion, Finding, ObservedEvent};
use seed::event::{ClientEvent, KernelEvent, OpOutcome};
use seed::evidence::CheckEvidence;
use seed::registry::CheckDefinition;

use crate::common::entry::define_invariant;
use crate::generic::client::history::{ClientKindDispatch, RequiredGuarantee};

pub const CHECK_DEFINITION: CheckDefinition = define_invariant(
    "for each key, some sequential order of its operations respects real time and explains \
     every response",
    |argument| {
        ClientKindDispatch::<Linearizable>::make_check(argument, RequiredGuarantee::Linearizable)
    },
);

/// The maximum number of search steps for one run, which take about half a second.
const SEARCH_STEPS_MAX: u64 = 5_000_000;

/// The result of a read: (version, value), or `None` if the key is missing.
type ReadResult = Option<(u64, u64)>;

/// An operation in flight.
struct PendingOp {
    kind: &'static str,
    key_index: usize,
    value: u64,
    invoked_at: i64,
    expected_version: Option<u64>,
    read_results: Vec<(usize, ReadResult)>,
}

/// An operation's effect on one key. The version in a `Cas` is resolved to a value at the end of
/// the run.
#[derive(Clone, Copy)]
enum KeyAction {
    Read(Option<u64>),
    Put(u64),
    Delete,
    /// The expected version and the new value.
    Cas(u64, u64),
}

/// One operation on a key.
struct KeyOp {
    host: usize,
    op_number: u64,
    action: KeyAction,
    invoked_at: i64,
    /// The logical time of the response, or `None` if the outcome is unknown.
    returned_at: Option<i64>,
}

#[derive(Default)]
struct Linearizable {
    /// The logical clock, which advances with every client event.
    logical_clock: i64,
    /// The logical time at which the final fault began.
    final_fault_at: i64,
    pending_ops: BTreeMap<(usize, u64), PendingOp>,
    /// The index of each key, by which the other fields refer to it.
    key_indices: BTreeMap<String, usize>,
    ops_by_key: Vec<Vec<KeyOp>>,
    /// The value of each (key, version).
    value_by_version: BTreeMap<(usize, u64), u64>,
}

impl Linearizable {
    fn count_ops(&self, is_counted: fn(KeyAction) -> bool) -> u64 {
        self.ops_by_key.iter().flatten().filter(|op| is_counted(op.action)).count() as u64
    }

    fn key_index(&mut self, name: &str) -> usize {
        if let Some(key) = self.key_indices.get(name) {
            return *key;
        }
        self.key_indices.insert(name.to_string(), self.ops_by_key.len());
        self.ops_by_key.push(Vec::new());
        self.ops_by_key.len() - 1
    }

    fn on_invoke(&mut self, id: (usize, u64), kind: &'static str, key: &str, value: u64) {
        let invoked_at = self.logical_clock;
        let key_index = self.key_index(key);
        let expects = None;
        let read_results = Vec::new();
        self.pending_ops.entry(id).or_insert(PendingOp {
            kind,
            key_index,
            value,
            invoked_at,
            expected_version: expects,
            read_results,
        });
    }

    fn on_return(&mut self, id: (usize, u64), outcome: OpOutcome, version: u64) {
        let Some(pending) = self.pending_ops.remove(&id) else { return };
        match outcome {
            OpOutcome::Fail => {}
            OpOutcome::Ok => {
                if version > 0 && matches!(pending.kind, "put" | "cas") {
                    self.value_by_version.insert((pending.key_index, version), pending.value);
                }
                self.record_operation(id, pending, Some(self.logical_clock));
            }
            OpOutcome::Unknown => self.record_operation(id, pending, None),
        }
    }

    /// Records an operation that took effect, or may have.
    fn record_operation(
        &mut self,
        (host, op_number): (usize, u64),
        pending: PendingOp,
        returned_at: Option<i64>,
    ) {
        let action = match (pending.kind, pending.expected_version) {
            ("put", _) | ("cas", None) => KeyAction::Put(pending.value),
            ("cas", Some(version)) => KeyAction::Cas(version, pending.value),
            ("delete", _) => KeyAction::Delete,
            _ => {
                for (key, found) in
                    pending.read_results.into_iter().filter(|_| returned_at.is_some())
                {
                    self.record_read(
                        key,
                        found,
                        (host, op_number),
                        pending.invoked_at,
                        returned_at,
                    );
                }
                return;
            }
        };
        let key_op = KeyOp { host, op_number, action, invoked_at: pending.invoked_at, returned_at };
        self.ops_by_key[pending.key_index].push(key_op);
    }

    fn record_read(
        &mut self,
        key: usize,
        found: ReadResult,
        id: (usize, u64),
        invoked_at: i64,
        returned_at: Option<i64>,
    ) {
        let action = KeyAction::Read(found.map(|(_, value)| value));
        self.ops_by_key[key].push(KeyOp {
            host: id.0,
            op_number: id.1,
            action,
            invoked_at,
            returned_at,
        });
        if let Some((version, value)) = found {
            self.value_by_version.insert((key, version), value);
        }
    }

    /// Converts the operations on one key to the input format of `judge`.
    fn key_history(&self, name: &str, key: usize) -> Subhistory {
        let action = |key_action: KeyAction| match key_action {
            KeyAction::Read(found) => Action::Read(Some(found.map_or(Datum::Absent, value_label))),
            KeyAction::Put(put) => Action::Write(value_label(put)),
            KeyAction::Delete => Action::Write(Datum::Absent),
            KeyAction::Cas(0, new) => Action::Cas(Datum::Absent, value_label(new), Some(true)),
            KeyAction::Cas(version, new) => match self.value_by_version.get(&(key, version)) {
                Some(old) => Action::Cas(value_label(*old), value_label(new), Some(true)),
                None => Action::Write(value_label(new)),
            },
        };
        let op = |key_op: &KeyOp| Op {
            id: key_op.op_number.into(),
            client: Some(key_op.host.to_string()),
            action: action(key_op.action),
            call: key_op.invoked_at,
            ret: key_op.returned_at,
            status: if key_op.returned_at.is_some() { Status::Ok } else { Status::Unknown },
        };
        let ops = self.ops_by_key[key].iter().map(op).collect();
        Subhistory { key: Some(name.to_string()), init: Datum::Absent, ops }
    }

    fn check_all_keys(&mut self, budget: u64, name: impl Fn(usize) -> String) -> Conclusion {
        for (id, pending) in std::mem::take(&mut self.pending_ops) {
            self.record_operation(id, pending, None);
        }
        // Check short histories first, so that a long one cannot use up their budget.
        let mut keys: Vec<(&String, usize)> =
            self.key_indices.iter().map(|(n, k)| (n, *k)).collect();
        keys.sort_by_key(|(_, key)| self.ops_by_key[*key].len());
        let mut remaining = budget;
        let mut undecided = None;
        for (key, number) in keys {
            let part = self.key_history(key, number);
            match judge::decide(&part, &mut remaining) {
                Ruling::Linearizable => {}
                Ruling::Violated => return Conclusion::Violated(violation_finding(&part, &name)),
                Ruling::Unknown => {
                    remaining = 0;
                    let why = format!(
                        "{key}: {} operations are too many to order; the linearizability search \
                         ran out of budget",
                        part.ops.len()
                    );
                    undecided.get_or_insert(why);
                }
            }
        }
        undecided.map_or(Conclusion::Holds, Conclusion::Undecided)
    }
}

/// Converts a value to its name in messages: the client and the operation that wrote it.
fn value_label(id: u64) -> Datum {
    match id {
        u64::MAX => Datum::Text("damaged".to_string()),
        id => Datum::Text(format!("{}:{}", id >> 32, id & 0xffff_ffff)),
    }
}

/// Describes why the history of one key is not linearizable.
fn violation_finding(part: &Subhistory, name: &impl Fn(usize) -> String) -> Finding {
    let key = part.key.as_deref().unwrap_or("");
    let Some(failure) = judge::decide_all(std::slice::from_ref(part), SEARCH_STEPS_MAX).failure
    else {
        return Finding {
            hosts: Vec::new(),
            text: format!("the history of {key} is not linearizable"),
        };
    };
    let op = &part.ops[failure.op];
    let host = op.client.as_deref().and_then(|c| c.parse().ok()).unwrap_or(0);
    let possible = judge::explain_violation(part, &failure).possible;
    let possible = match possible.as_slice() {
        [] => "not linearizable in any order of the operations".to_string(),
        some => format!("not linearizable, expected {}", some[..some.len().min(4)].join(" or ")),
    };
    let text = format!("{key}, op {} of {}: {}; {possible}", op.id, name(host), op.action);
    Finding::on_host(host, text)
}

impl Check for Linearizable {
    hears!(KernelEvent, ClientEvent);
    compares!(
        |check| check.count_ops(|action| matches!(action, KeyAction::Read(_) | KeyAction::Cas(..)))
    );
    violation_code!("not_linearizable");

    fn observe(&mut self, observed: &ObservedEvent<'_>, _: &CheckView<'_>) -> Result<(), Finding> {
        if let Some(KernelEvent::Phase { name: "blackout" }) = observed.get() {
            self.logical_clock += 1;
            self.final_fault_at = self.logical_clock;
        }
        let Some(event) = observed.get::<ClientEvent>() else { return Ok(()) };
        self.logical_clock += 1;
        match event {
            ClientEvent::Invoked { op, kind, key, value, .. } => {
                self.on_invoke((observed.host, *op), kind, key, *value);
            }
            ClientEvent::Expects { op, version, .. } => {
                if let Some(pending) = self.pending_ops.get_mut(&(observed.host, *op)) {
                    pending.expected_version = Some(*version);
                }
            }
            ClientEvent::Read { op, key, found, .. } => {
                let key = self.key_index(key);
                if let Some(pending) = self.pending_ops.get_mut(&(observed.host, *op)) {
                    pending.read_results.push((key, *found));
                }
            }
            ClientEvent::Returned { op, end, version, .. } => {
                self.on_return((observed.host, *op), *end, *version);
            }
            ClientEvent::ReadBack { key, found, .. } => {
                let call = self.final_fault_at;
                let ret = Some(self.logical_clock);
                let key = self.key_index(key);
                self.record_read(key, *found, (observed.host, 0), call, ret);
            }
            ClientEvent::ReadBackFailed { .. } => {}
        }
        Ok(())
    }

    fn conclude(&mut self, view: &CheckView<'_>) -> Conclusion {
        self.check_all_keys(SEARCH_STEPS_MAX, |host| view.host_name(host).to_string())
    }

    fn evidence(&self, _: &CheckView<'_>) -> CheckEvidence {
        let reads = self.count_ops(|action| matches!(action, KeyAction::Read(_)));
        CheckEvidence::default().with_count(reads, "reads linearizable")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Builds a history step by step and checks it.
    #[derive(Default)]
    struct LinearizabilityScript(Linearizable);

    impl LinearizabilityScript {
        fn invoke(
            &mut self,
            client: usize,
            op: u64,
            kind: &'static str,
        ) -> &mut LinearizabilityScript {
            self.invoke_on_key("k", client, op, kind)
        }

        fn invoke_on_key(
            &mut self,
            key: &str,
            client: usize,
            op: u64,
            kind: &'static str,
        ) -> &mut LinearizabilityScript {
            self.0.logical_clock += 1;
            let value = (client as u64) << 32 | op;
            self.0.on_invoke((client, op), kind, key, value);
            self
        }

        fn set_cas_version(
            &mut self,
            client: usize,
            op: u64,
            version: u64,
        ) -> &mut LinearizabilityScript {
            self.0
                .pending_ops
                .get_mut(&(client, op))
                .expect("the operation was invoked")
                .expected_version = Some(version);
            self
        }

        fn complete(
            &mut self,
            client: usize,
            op: u64,
            outcome: OpOutcome,
            version: u64,
        ) -> &mut LinearizabilityScript {
            self.0.logical_clock += 1;
            self.0.on_return((client, op), outcome, version);
            self
        }

        fn complete_read(
            &mut self,
            client: usize,
            op: u64,
            found: ReadResult,
        ) -> &mut LinearizabilityScript {
            let pending =
                self.0.pending_ops.get_mut(&(client, op)).expect("the operation was invoked");
            pending.read_results.push((pending.key_index, found));
            self.complete(client, op, OpOutcome::Ok, 0)
        }

        fn check(&mut self) -> Result<(), String> {
            match self.check_with_budget(SEARCH_STEPS_MAX) {
                Conclusion::Holds => Ok(()),
                Conclusion::Violated(finding) => Err(finding.text),
                Conclusion::Undecided(why) => Err(why),
            }
        }

        fn check_with_budget(&mut self, budget: u64) -> Conclusion {
            self.0.check_all_keys(budget, |host| format!("c{host}"))
        }
    }

    const CLIENT_1_OP_1_VALUE: u64 = 1 << 32 | 1;

    #[test]
    fn read_must_return_last_write() {
        let mut script = LinearizabilityScript::default();
        script.invoke(1, 1, "put").complete(1, 1, OpOutcome::Ok, 5);
        script.invoke(2, 1, "get").complete_read(2, 1, Some((5, CLIENT_1_OP_1_VALUE)));
        script.invoke(1, 2, "delete").complete(1, 2, OpOutcome::Ok, 6);
        script.invoke(2, 2, "get").complete_read(2, 2, None);
        assert_eq!(script.check(), Ok(()));
        let mut script = LinearizabilityScript::default();
        script.invoke(1, 1, "put").complete(1, 1, OpOutcome::Ok, 5);
        script.invoke(1, 2, "delete").complete(1, 2, OpOutcome::Ok, 6);
        script.invoke(2, 2, "get").complete_read(2, 2, Some((5, CLIENT_1_OP_1_VALUE)));
        let text = "k, op 2 of c2: read -> \"1:1\"; not linearizable, expected read -> absent";
        assert_eq!(script.check(), Err(text.to_string()));
    }

    #[test]
    fn unknown_write_may_take_effect_late_but_only_once() {
        let mut script = LinearizabilityScript::default();
        script.invoke(1, 1, "put").complete(1, 1, OpOutcome::Unknown, 0);
        script.invoke(2, 1, "put").complete(2, 1, OpOutcome::Ok, 3);
        script.invoke(3, 1, "get").complete_read(3, 1, Some((3, 2 << 32 | 1)));
        script.invoke(3, 2, "get").complete_read(3, 2, Some((4, CLIENT_1_OP_1_VALUE)));
        assert_eq!(script.check(), Ok(()));
        script.invoke(2, 2, "put").complete(2, 2, OpOutcome::Ok, 5);
        script.invoke(3, 3, "get").complete_read(3, 3, Some((6, CLIENT_1_OP_1_VALUE)));
        assert!(script.check().is_err());
    }

    #[test]
    fn cas_succeeds_only_on_expected_version() {
        let run = |expected: u64| {
            let mut script = LinearizabilityScript::default();
            script.invoke(1, 1, "put").complete(1, 1, OpOutcome::Ok, 5);
            script.invoke(2, 1, "put").complete(2, 1, OpOutcome::Ok, 6);
            script.invoke(1, 2, "cas").set_cas_version(1, 2, expected).complete(
                1,
                2,
                OpOutcome::Ok,
                7,
            );
            script.check()
        };
        assert_eq!(run(6), Ok(()));
        assert!(run(5).unwrap_err().contains("cas \"1:1\" \"1:2\" -> true"));
        assert!(run(0).is_err());
    }

    #[test]
    fn retried_operation_counts_once() {
        let mut script = LinearizabilityScript::default();
        script.invoke(1, 1, "put").invoke(1, 1, "put").complete(1, 1, OpOutcome::Ok, 5).complete(
            1,
            1,
            OpOutcome::Ok,
            5,
        );
        script.invoke(2, 1, "get").complete_read(2, 1, Some((5, CLIENT_1_OP_1_VALUE)));
        assert_eq!(script.check(), Ok(()));
        assert_eq!(script.0.ops_by_key[0].len(), 2);
    }

    #[test]
    fn exhausted_budget_leaves_long_histories_undecided() {
        let long = || {
            let mut script = LinearizabilityScript::default();
            for op in 1..=40 {
                script.invoke(1, op, "put").complete(1, op, OpOutcome::Ok, op);
                script.invoke(2, op, "get").complete_read(2, op, Some((op, 1 << 32 | op)));
            }
            script
        };
        assert_eq!(long().check_with_budget(SEARCH_STEPS_MAX), Conclusion::Holds);
        let why =
            "k: 80 operations are too many to order; the linearizability search ran out of budget"
                .to_string();
        assert_eq!(long().check_with_budget(400), Conclusion::Undecided(why));
        // A key with a short history is still checked, wherever its name sorts.
        for small in ["a", "z"] {
            let mut script = long();
            script.invoke_on_key(small, 1, 41, "put").complete(1, 41, OpOutcome::Ok, 50);
            script.invoke_on_key(small, 1, 42, "get").complete_read(1, 42, None);
            assert!(matches!(script.check_with_budget(400), Conclusion::Violated(_)), "{small}");
        }
    }
}
