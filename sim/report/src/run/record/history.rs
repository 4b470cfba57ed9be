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

use kernel::Time;
use kernel::event::{ClientEvent, KernelEvent, OpEnd};
use kernel::json;
use kernel::observe::RunActivity;

/// An event's sequence number and virtual time.
type Moment = (u64, Time);

/// An operation on one key.
#[derive(Clone)]
struct Op {
    client: u64,
    kind: &'static str,
    key: String,
    /// The value that was written or read.
    value: Option<u64>,
    expected_version: Option<u64>,
    call: Moment,
    end: Option<(Moment, OpEnd)>,
}

/// Collects the client operations and faults of a run.
#[derive(Default)]
pub struct History {
    now: Moment,
    final_fault_at: Moment,
    /// Pending operations by (client, operation number), each with the reads that it has produced
    /// so far.
    open: BTreeMap<(u64, u64), (Op, Vec<Op>)>,
    done: Vec<Op>,
    /// The value of each (key, version).
    versions: BTreeMap<(String, u64), u64>,
    faults: Vec<(Moment, String)>,
}

impl History {
    /// Records client operations, faults and the start of the final fault. Other events are
    /// ignored.
    pub fn see(&mut self, at_ns: Time, seen: &RunActivity<'_>) {
        let RunActivity::Event { event, .. } = seen else { return };
        self.now = (self.now.0 + 1, at_ns);
        let event: &dyn std::any::Any = *event;
        match event.downcast_ref() {
            Some(KernelEvent::Phase { name: "blackout" }) => self.final_fault_at = self.now,
            Some(KernelEvent::Fault { kind, text }) => {
                let line = format!(
                    ":process :nemesis, :type :info, :f :{kind}, :value {}",
                    json::to_string(text)
                );
                self.faults.push((self.now, line));
            }
            _ => event.downcast_ref().into_iter().for_each(|event| self.client(event)),
        }
    }

    fn client(&mut self, event: &ClientEvent) {
        match event {
            ClientEvent::Invoked { client, op, kind, key, value } => {
                let value = Some(*value).filter(|_| *kind != "delete");
                let key = key.clone();
                let call = self.now;
                let invoked = Op {
                    client: *client,
                    kind,
                    key,
                    value,
                    expected_version: None,
                    call,
                    end: None,
                };
                self.open.entry((*client, *op)).or_insert((invoked, Vec::new()));
            }
            ClientEvent::Expects { client, op, version } => {
                self.open
                    .entry((*client, *op))
                    .and_modify(|(op, _)| op.expected_version = Some(*version));
            }
            ClientEvent::Read { client, op, key, found } => {
                let Some(call) = self.open.get(&(*client, *op)).map(|(op, _)| op.call) else {
                    return;
                };
                let read = self.read(*client, key, *found, call);
                self.open.entry((*client, *op)).and_modify(|(_, reads)| reads.push(read));
            }
            ClientEvent::ReadBack { client, key, found } => {
                let read = self.read(*client, key, *found, self.final_fault_at);
                self.done.push(Op { end: Some((self.now, OpEnd::Ok)), ..read });
            }
            ClientEvent::Returned { client, op, end, version, .. } => {
                let Some((op, reads)) = self.open.remove(&(*client, *op)) else { return };
                if let (OpEnd::Ok, "put" | "cas", Some(value)) = (end, op.kind, op.value) {
                    self.versions.insert((op.key.clone(), *version), value);
                }
                let ops = if is_write(&op) { vec![op] } else { reads };
                self.done
                    .extend(ops.into_iter().map(|op| Op { end: Some((self.now, *end)), ..op }));
            }
            ClientEvent::ReadBackFailed { .. } => {}
        }
    }

    fn read(&mut self, client: u64, key: &str, found: Option<(u64, u64)>, call: Moment) -> Op {
        self.versions.extend(found.map(|(version, value)| ((key.to_string(), version), value)));
        let value = found.map(|(_, value)| value);
        Op {
            client,
            kind: "get",
            key: key.to_string(),
            value,
            expected_version: None,
            call,
            end: None,
        }
    }

    /// Returns an operation's Jepsen `:f`, and its `:value` at invocation and at completion.
    fn function_and_values(&self, op: &Op) -> (&'static str, [String; 2]) {
        let edn =
            |value: Option<u64>| value.map_or("nil".to_string(), |n| n.cast_signed().to_string());
        let value = edn(op.value);
        let old = op.expected_version.and_then(|version| match version {
            0 => Some(None),
            version => self.versions.get(&(op.key.clone(), version)).map(|old| Some(*old)),
        });
        let (f, values) = match old {
            _ if !is_write(op) => ("read", [edn(None), value]),
            Some(old) => ("cas", [(); 2].map(|()| format!("[{} {value}]", edn(old)))),
            None => ("write", [value.clone(), value]),
        };
        (f, values.map(|value| format!("[{} {value}]", json::to_string(&op.key))))
    }

    /// Renders the history as EDN, or returns `None` if no client accessed a key.
    pub fn edn(mut self) -> Option<String> {
        self.done.extend(
            std::mem::take(&mut self.open).into_values().map(|(op, _)| op).filter(is_write),
        );
        let clients = self.done.iter().map(|op| op.client).max()? + 1;
        let end = |op: &Op| op.end.unwrap_or(((self.now.0 + 1, self.now.1), OpEnd::Unknown));
        let both = |(i, op): (usize, &Op)| [(op.call, false, i), (end(op).0, true, i)];
        let mut events: Vec<_> = self.done.iter().enumerate().flat_map(both).collect();
        events.sort_unstable();
        // For each client: its idle processes, and how many processes it has used.
        let mut idle: BTreeMap<u64, (BTreeSet<u64>, u64)> = BTreeMap::new();
        let mut processes = vec![0; self.done.len()];
        let mut lines = std::mem::take(&mut self.faults);
        for (moment, ends, i) in events {
            let op = &self.done[i];
            let (free, used) = idle.entry(op.client).or_default();
            let kind = match end(op).1 {
                _ if !ends => "invoke",
                OpEnd::Ok => "ok",
                OpEnd::Fail => "fail",
                OpEnd::Unknown => "info",
            };
            if !ends {
                processes[i] = free.pop_first().unwrap_or_else(|| {
                    *used += 1;
                    op.client + (*used - 1) * clients
                });
            } else if kind != "info" {
                free.insert(processes[i]);
            }
            let (f, values) = self.function_and_values(op);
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

fn is_write(op: &Op) -> bool {
    matches!(op.kind, "put" | "cas" | "delete")
}
