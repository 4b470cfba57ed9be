//! Records client operations on keys as a Jepsen history of independent registers, with one EDN map
//! per event. This module covers the clients of built-in nodes; for clients of external programs,
//! the history is part of the run's evidence.
//!
//! - A value is the number that its client gave it; `nil` means absent.
//! - A range read becomes one read per key returned.
//! - A read-back becomes a read that was invoked at the final power loss.
//! - A compare-and-set expects a version. It is written with that version's value, or as a plain
//!   write if the value was never observed.
//! - A Jepsen process has one operation at a time and none after `:info`, so one client may become
//!   several processes.
//! - Faults become `:nemesis` operations.
//!
//! Not recorded: broker records and membership changes.

use std::collections::{BTreeMap, BTreeSet};

use record::event::{ClientEvent, KernelEvent, OpOutcome, Phase};
use runner::json;
use seed::Time;
use seed::observe::ObservedActivity;

/// An event's sequence number and virtual time.
type SequenceAndTime = (u64, Time);

/// An operation on one key.
#[derive(Clone)]
struct KeyOperation {
    client: u64,
    kind: &'static str,
    key: String,
    /// The value that was written or read.
    value: Option<u64>,
    expected_version: Option<u64>,
    invoke_sequence_and_time: SequenceAndTime,
    completion: Option<(SequenceAndTime, OpOutcome)>,
}

/// Collects the client operations and faults of a run.
#[derive(Default)]
pub struct JepsenHistory {
    last_event_seq_and_time: SequenceAndTime,
    final_power_loss_at: SequenceAndTime,
    /// Pending operations by (client, operation number), each with the reads that it has produced
    /// so far.
    pending_ops: BTreeMap<(u64, u64), (KeyOperation, Vec<KeyOperation>)>,
    completed_ops: Vec<KeyOperation>,
    /// The value of each (key, version).
    values_by_version: BTreeMap<(String, u64), u64>,
    nemesis_lines: Vec<(SequenceAndTime, String)>,
}

impl JepsenHistory {
    /// Records client operations, faults and the start of the final fault. Other events are
    /// ignored.
    pub(crate) fn record_op_or_fault(&mut self, at_ns: Time, activity: &ObservedActivity<'_>) {
        let ObservedActivity::Event { event, .. } = activity else { return };
        self.last_event_seq_and_time = (self.last_event_seq_and_time.0 + 1, at_ns);
        let event: &dyn std::any::Any = *event;
        match event.downcast_ref() {
            Some(KernelEvent::Phase(Phase::FinalFault)) => {
                self.final_power_loss_at = self.last_event_seq_and_time
            }
            Some(KernelEvent::Fault { kind, text }) => {
                let line = format!(
                    ":process :nemesis, :type :info, :f :{kind}, :value {}",
                    json::to_json_string(text)
                );
                self.nemesis_lines.push((self.last_event_seq_and_time, line));
            }
            _ => event.downcast_ref().into_iter().for_each(|event| self.on_client_event(event)),
        }
    }

    fn on_client_event(&mut self, event: &ClientEvent) {
        match event {
            ClientEvent::Invoked { client, op, kind, key, value } => {
                let value = (*kind != "delete").then_some(*value);
                let key = key.clone();
                let invoke_sequence_and_time = self.last_event_seq_and_time;
                let invoked = KeyOperation {
                    client: *client,
                    kind,
                    key,
                    value,
                    expected_version: None,
                    invoke_sequence_and_time,
                    completion: None,
                };
                self.pending_ops.entry((*client, *op)).or_insert((invoked, Vec::new()));
            }
            ClientEvent::Expects { client, op, version } => {
                self.pending_ops
                    .entry((*client, *op))
                    .and_modify(|(op, _)| op.expected_version = Some(*version));
            }
            ClientEvent::Read { client, op, key, found } => {
                let Some(call) = self
                    .pending_ops
                    .get(&(*client, *op))
                    .map(|(op, _)| op.invoke_sequence_and_time)
                else {
                    return;
                };
                let read = self.make_read_op(*client, key, *found, call);
                self.pending_ops.entry((*client, *op)).and_modify(|(_, reads)| reads.push(read));
            }
            ClientEvent::ReadBack { client, key, found } => {
                let read = self.make_read_op(*client, key, *found, self.final_power_loss_at);
                self.completed_ops.push(KeyOperation {
                    completion: Some((self.last_event_seq_and_time, OpOutcome::Ok)),
                    ..read
                });
            }
            ClientEvent::Returned { client, op, end, version, .. } => {
                let Some((op, reads)) = self.pending_ops.remove(&(*client, *op)) else { return };
                if let (OpOutcome::Ok, "put" | "write" | "cas", Some(value)) =
                    (end, op.kind, op.value)
                {
                    self.values_by_version.insert((op.key.clone(), *version), value);
                }
                let ops = if is_write(&op) { vec![op] } else { reads };
                self.completed_ops.extend(ops.into_iter().map(|op| KeyOperation {
                    completion: Some((self.last_event_seq_and_time, *end)),
                    ..op
                }));
            }
            ClientEvent::ReadBackFailed { .. } => {}
        }
    }

    fn make_read_op(
        &mut self,
        client: u64,
        key: &str,
        found: Option<(u64, u64)>,
        invoke_sequence_and_time: SequenceAndTime,
    ) -> KeyOperation {
        self.values_by_version
            .extend(found.map(|(version, value)| ((key.to_string(), version), value)));
        let value = found.map(|(_, value)| value);
        KeyOperation {
            client,
            kind: "get",
            key: key.to_string(),
            value,
            expected_version: None,
            invoke_sequence_and_time,
            completion: None,
        }
    }

    /// Returns an operation's Jepsen `:f`, and its `:value` at invocation and at completion.
    fn jepsen_f_and_values(&self, op: &KeyOperation) -> (&'static str, [String; 2]) {
        let edn =
            |value: Option<u64>| value.map_or("nil".to_string(), |n| n.cast_signed().to_string());
        let value = edn(op.value);
        let old = op.expected_version.and_then(|version| match version {
            0 => Some(None),
            version => self.values_by_version.get(&(op.key.clone(), version)).map(|old| Some(*old)),
        });
        let (f, values) = match old {
            _ if !is_write(op) => ("read", [edn(None), value]),
            Some(old) => ("cas", [(); 2].map(|()| format!("[{} {value}]", edn(old)))),
            None => ("write", [value.clone(), value]),
        };
        (f, values.map(|value| format!("[{} {value}]", json::to_json_string(&op.key))))
    }

    /// Renders the history as EDN, or returns `None` if no client accessed a key.
    pub(crate) fn into_edn(mut self) -> Option<String> {
        self.completed_ops.extend(
            std::mem::take(&mut self.pending_ops).into_values().map(|(op, _)| op).filter(is_write),
        );
        let clients = self.completed_ops.iter().map(|op| op.client).max()? + 1;
        let end = |op: &KeyOperation| {
            op.completion.unwrap_or((
                (self.last_event_seq_and_time.0 + 1, self.last_event_seq_and_time.1),
                OpOutcome::Unknown,
            ))
        };
        let both = |(i, op): (usize, &KeyOperation)| {
            [(op.invoke_sequence_and_time, false, i), (end(op).0, true, i)]
        };
        let mut events: Vec<_> = self.completed_ops.iter().enumerate().flat_map(both).collect();
        events.sort_unstable();
        // For each client: its idle processes, and how many processes it has used.
        let mut idle: BTreeMap<u64, (BTreeSet<u64>, u64)> = BTreeMap::new();
        let mut processes = vec![0; self.completed_ops.len()];
        let mut lines = std::mem::take(&mut self.nemesis_lines);
        for (moment, ends, i) in events {
            let op = &self.completed_ops[i];
            let (free, used) = idle.entry(op.client).or_default();
            let kind = match end(op).1 {
                _ if !ends => "invoke",
                OpOutcome::Ok => "ok",
                OpOutcome::Fail => "fail",
                OpOutcome::Unknown => "info",
            };
            if !ends {
                processes[i] = free.pop_first().unwrap_or_else(|| {
                    *used += 1;
                    op.client + (*used - 1) * clients
                });
            } else if kind != "info" {
                free.insert(processes[i]);
            }
            let (f, values) = self.jepsen_f_and_values(op);
            let process = processes[i];
            let value = &values[usize::from(kind == "ok")];
            lines.push((
                moment,
                format!(":process {process}, :type :{kind}, :f :{f}, :value {value}"),
            ));
        }
        lines.sort_by_key(|(moment, _)| *moment);
        let line = |(index, ((_, at), text))| format!("{{:index {index}, :time {at}, {text}}}\n");
        Some(lines.into_iter().enumerate().map(line).collect())
    }
}

fn is_write(op: &KeyOperation) -> bool {
    matches!(op.kind, "put" | "write" | "cas" | "delete")
}
