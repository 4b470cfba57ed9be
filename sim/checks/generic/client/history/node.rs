//! Records the operations that the clients of a Rust node report through [`ClientEvent`]s, by key.
//! A range read counts as a read of each key that it reports. Retries with the same operation number
//! count as one operation.

use std::collections::{BTreeMap, BTreeSet};

use record::event::{ClientEvent, OpOutcome, Phase};
use seed::check::ObservedEvent;

use super::record::{HistoryPosition, SEQUENCE_START};
use crate::common::operation::{OperationKind, is_built_in_without_key};
use crate::common::phase::starts_phase;

/// What an operation does to one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KeyAction {
    /// The value, or `None` if the key is missing.
    Read(Option<u64>),
    /// The value, or `None` for a delete.
    Write(Option<u64>),
}

/// One operation on a key.
#[derive(Clone, Debug)]
pub(crate) struct KeyOp {
    pub(super) host: usize,
    /// The client's number for the operation, or 0 for a read-back.
    pub(super) number: u64,
    pub(super) name: &'static str,
    pub action: KeyAction,
    /// The version that was read or acknowledged, or 0 if the client reported none.
    pub version: u64,
    pub(super) expected_version: Option<u64>,
    /// `Unknown` while the operation is in flight.
    pub outcome: OpOutcome,
    pub(super) invoked: HistoryPosition,
    pub(super) completed: Option<HistoryPosition>,
    pub is_read_back: bool,
}

impl KeyOp {
    pub(super) fn is_write(&self) -> bool {
        matches!(self.action, KeyAction::Write(_))
    }

    pub(crate) fn is_acked_write(&self) -> bool {
        self.is_write() && self.outcome == OpOutcome::Ok
    }

    /// Whether the operation may have stored `value`, or with `None`, deleted the key.
    pub(crate) fn may_have_written(&self, value: Option<u64>) -> bool {
        self.action == KeyAction::Write(value) && self.outcome != OpOutcome::Fail
    }

    /// Whether the operation read or stored a value without reporting its version.
    pub(crate) fn lacks_version(&self) -> bool {
        let has_value = matches!(self.action, KeyAction::Read(Some(_)) | KeyAction::Write(Some(_)));
        has_value && self.outcome == OpOutcome::Ok && self.version == 0
    }
}

/// The operations on one key.
#[derive(Default)]
pub(crate) struct KeyHistory {
    pub name: String,
    pub ops: Vec<KeyOp>,
    /// The name of an operation on this key whose effect the checks do not know.
    pub(super) unknown_name: Option<&'static str>,
}

impl KeyHistory {
    /// Whether only operations with an unknown name may have written the key.
    pub(super) fn is_opaque(&self) -> bool {
        self.unknown_name.is_some() && !self.is_written()
    }

    fn is_written(&self) -> bool {
        self.ops.iter().any(KeyOp::is_write)
    }
}

/// Identifies a [`KeyOp`] of a [`NodeHistory`].
#[derive(Clone, Copy)]
pub(crate) struct KeyOpId {
    pub key: usize,
    pub index: usize,
}

/// An operation in flight.
struct PendingOp {
    name: &'static str,
    invoked: HistoryPosition,
    write: Option<KeyOpId>,
    reads: Vec<KeyOpId>,
}

/// Everything that the clients of a Rust node reported. Needs `KernelEvent` and `ClientEvent`.
#[derive(Default)]
pub(crate) struct NodeHistory {
    event_count: u64,
    final_fault: Option<HistoryPosition>,
    key_indices: BTreeMap<String, usize>,
    pub keys: Vec<KeyHistory>,
    /// By the client's host and the operation's number.
    pending_ops: BTreeMap<(usize, u64), PendingOp>,
    /// The names of operations that no check understands.
    pub(super) unknown_names: BTreeSet<&'static str>,
    /// Whether a read of one key succeeded without a call to `Client::record_read`.
    pub(super) has_read_without_result: bool,
}

impl NodeHistory {
    /// Returns the read that the event reports, or the write that it completes.
    pub fn record(&mut self, observed: &ObservedEvent<'_>) -> Option<KeyOpId> {
        self.event_count += 1;
        let now =
            HistoryPosition { sequence: SEQUENCE_START + self.event_count, at_ns: observed.at };
        let Some(event) = observed.get::<ClientEvent>() else {
            if starts_phase(observed, Phase::FinalFault) {
                self.final_fault = Some(now);
            }
            return None;
        };
        let host = observed.host;
        let new_op = |number, name, action| KeyOp {
            host,
            number,
            name,
            action,
            version: 0,
            expected_version: None,
            outcome: OpOutcome::Unknown,
            invoked: now,
            completed: None,
            is_read_back: false,
        };
        let new_read = |number, name, found: &Option<(u64, u64)>| KeyOp {
            version: found.map_or(0, |(version, _)| version),
            completed: Some(now),
            ..new_op(number, name, KeyAction::Read(found.map(|(_, value)| value)))
        };
        match event {
            ClientEvent::Invoked { op, kind, key, value, .. } => {
                self.invoke(key, new_op(*op, kind, KeyAction::Write(Some(*value))));
                None
            }
            ClientEvent::Expects { op, version, .. } => {
                let write = self.pending_ops.get(&(host, *op))?.write?;
                self.op_mut(write).expected_version = Some(*version);
                None
            }
            ClientEvent::Read { op, key, found, .. } => {
                let PendingOp { name, invoked, .. } = *self.pending_ops.get(&(host, *op))?;
                let name = if name == "get" { name } else { "read" };
                let read = self.push(key, KeyOp { invoked, ..new_read(*op, name, found) });
                self.pending_ops.get_mut(&(host, *op))?.reads.push(read);
                Some(read)
            }
            ClientEvent::Returned { op, end, version, .. } => {
                let PendingOp { name, write, reads, .. } = self.pending_ops.remove(&(host, *op))?;
                let is_ok = *end == OpOutcome::Ok;
                self.has_read_without_result |= is_ok
                    && reads.is_empty()
                    && OperationKind::from_name(name) == Some(OperationKind::Read);
                for id in reads.into_iter().chain(write) {
                    let op = self.op_mut(id);
                    op.outcome = *end;
                    op.completed = Some(now);
                }
                self.op_mut(write?).version = if is_ok { *version } else { 0 };
                write
            }
            ClientEvent::ReadBack { key, found, .. } => {
                // A read-back reports no invocation, but it cannot precede the final fault.
                let read = KeyOp {
                    outcome: OpOutcome::Ok,
                    invoked: self.final_fault.unwrap_or(now),
                    is_read_back: true,
                    ..new_read(0, "read", found)
                };
                Some(self.push(key, read))
            }
            ClientEvent::ReadBackFailed { .. } => None,
        }
    }

    /// Starts an operation. `op` describes it as a write, and is added only if it is one.
    fn invoke(&mut self, key: &str, mut op: KeyOp) {
        let KeyOp { host, number, name, invoked, .. } = op;
        let kind = OperationKind::from_name(name);
        if kind == Some(OperationKind::Delete) {
            op.action = KeyAction::Write(None);
        }
        if let Some(pending) = self.pending_ops.get(&(host, number)) {
            let is_same = |write: KeyOpId| {
                self.keys[write.key].name == key && self.op(write).action == op.action
            };
            if pending.name == name && pending.write.is_none_or(is_same) {
                return;
            }
        }
        let write = match kind {
            Some(OperationKind::Write | OperationKind::Delete) => Some(self.push(key, op)),
            Some(OperationKind::Read | OperationKind::RangeRead) => None,
            None => {
                self.unknown_names.insert(name);
                let key = self.key_index(key);
                self.keys[key].unknown_name.get_or_insert(name);
                None
            }
        };
        let pending = PendingOp { name, invoked, write, reads: Vec::new() };
        self.pending_ops.insert((host, number), pending);
    }

    pub fn key_index(&mut self, name: &str) -> usize {
        if let Some(key) = self.key_indices.get(name) {
            return *key;
        }
        self.key_indices.insert(name.to_string(), self.keys.len());
        self.keys.push(KeyHistory { name: name.to_string(), ..KeyHistory::default() });
        self.keys.len() - 1
    }

    fn push(&mut self, key: &str, op: KeyOp) -> KeyOpId {
        let key = self.key_index(key);
        let ops = &mut self.keys[key].ops;
        // Many workloads write each key once, and a `Vec` would start with room for four.
        ops.reserve_exact(usize::from(ops.is_empty()));
        ops.push(op);
        KeyOpId { key, index: ops.len() - 1 }
    }

    pub fn op(&self, id: KeyOpId) -> &KeyOp {
        &self.keys[id.key].ops[id.index]
    }

    fn op_mut(&mut self, id: KeyOpId) -> &mut KeyOp {
        &mut self.keys[id.key].ops[id.index]
    }

    /// The name of an unknown operation that may have changed `key`. A batch or a transaction is
    /// recorded under some other key, and shows itself by a value that no known operation wrote.
    pub(super) fn possible_unknown_writer(&self, key: usize) -> Option<&'static str> {
        let KeyHistory { ops, unknown_name, .. } = &self.keys[key];
        unknown_name.or_else(|| {
            let name = self.unknown_names.iter().find(|name| !is_built_in_without_key(name))?;
            let mut read = BTreeSet::new();
            let mut written = BTreeSet::new();
            for op in ops {
                match op.action {
                    KeyAction::Read(value) => read.extend(value),
                    KeyAction::Write(value) => written.extend(value),
                }
            }
            (!read.is_subset(&written)).then_some(*name)
        })
    }

    /// Counts the successful operations on written keys that satisfy `is_counted`.
    pub(crate) fn count_ops(&self, is_counted: impl Fn(&KeyOp) -> bool) -> u64 {
        let ops = self.keys.iter().filter(|key| key.is_written()).flat_map(|key| &key.ops);
        ops.filter(|op| op.outcome == OpOutcome::Ok && is_counted(op)).count() as u64
    }
}
