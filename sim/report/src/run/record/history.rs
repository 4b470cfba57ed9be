//! What clients asked and were told of keys, as Jepsen writes a history of independent registers: a map of
//! EDN for each event. This file covers the clients of built-in nodes; the history of clients that talk to
//! programs comes with a run's evidence.
//!
//! A value is the number by which its client knows it, and `nil` is no value. A range is a read of each key
//! that it told of, and what is read back after the blackout a read that began with it. A compare-and-set
//! expects a version here; it is written with the value that this version was, or as a write if nobody told.
//! A process has one operation at a time and none after `:info`, so a client may be several. Faults are the
//! nemesis. Left out: records of brokers; changes of members.

use std::collections::{BTreeMap, BTreeSet};

use kernel::Time;
use kernel::event::{ClientEvent, KernelEvent, OpEnd};
use kernel::json;
use kernel::observe::Seen;

/// The how manieth event, and when.
type Moment = (u64, Time);

/// An operation on one key.
#[derive(Clone)]
struct Op {
    client: u64,
    kind: &'static str,
    key: String,
    /// What is written, or was found.
    value: Option<u64>,
    expects: Option<u64>,
    call: Moment,
    end: Option<(Moment, OpEnd)>,
}

/// The history so far.
#[derive(Default)]
pub struct History {
    now: Moment,
    dark: Moment,
    /// By client and number, with the reads that they have become.
    open: BTreeMap<(u64, u64), (Op, Vec<Op>)>,
    done: Vec<Op>,
    /// Which value each version of a key is.
    versions: BTreeMap<(String, u64), u64>,
    faults: Vec<(Moment, String)>,
}

impl History {
    /// Takes in what concerns it.
    pub fn see(&mut self, at_ns: Time, seen: &Seen<'_>) {
        let Seen::Event { event, .. } = seen else { return };
        self.now = (self.now.0 + 1, at_ns);
        let event: &dyn std::any::Any = *event;
        match event.downcast_ref() {
            Some(KernelEvent::Phase { name: "blackout" }) => self.dark = self.now,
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
                let asked =
                    Op { client: *client, kind, key, value, expects: None, call, end: None };
                self.open.entry((*client, *op)).or_insert((asked, Vec::new()));
            }
            ClientEvent::Expects { client, op, version } => {
                self.open.entry((*client, *op)).and_modify(|(op, _)| op.expects = Some(*version));
            }
            ClientEvent::Read { client, op, key, found } => {
                let Some(call) = self.open.get(&(*client, *op)).map(|(op, _)| op.call) else {
                    return;
                };
                let read = self.read(*client, key, *found, call);
                self.open.entry((*client, *op)).and_modify(|(_, reads)| reads.push(read));
            }
            ClientEvent::ReadBack { client, key, found } => {
                let read = self.read(*client, key, *found, self.dark);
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
        Op { client, kind: "get", key: key.to_string(), value, expects: None, call, end: None }
    }

    /// The function of an operation, and its value at the call and at the end.
    fn said(&self, op: &Op) -> (&'static str, [String; 2]) {
        let edn =
            |value: Option<u64>| value.map_or("nil".to_string(), |n| n.cast_signed().to_string());
        let value = edn(op.value);
        let old = op.expects.and_then(|version| match version {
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

    /// The whole history; `None` if nobody asked anything of a key.
    pub fn edn(mut self) -> Option<String> {
        self.done.extend(
            std::mem::take(&mut self.open).into_values().map(|(op, _)| op).filter(is_write),
        );
        let clients = self.done.iter().map(|op| op.client).max()? + 1;
        let end = |op: &Op| op.end.unwrap_or(((self.now.0 + 1, self.now.1), OpEnd::Unknown));
        let both = |(i, op): (usize, &Op)| [(op.call, false, i), (end(op).0, true, i)];
        let mut events: Vec<_> = self.done.iter().enumerate().flat_map(both).collect();
        events.sort_unstable();
        // Of each client the processes that have nothing to do, and how many it has had.
        let mut idle: BTreeMap<u64, (BTreeSet<u64>, u64)> = BTreeMap::new();
        let mut processes = vec![0; self.done.len()];
        let mut lines = std::mem::take(&mut self.faults);
        for (moment, ends, i) in events {
            let op = &self.done[i];
            let (free, had) = idle.entry(op.client).or_default();
            let kind = match end(op).1 {
                _ if !ends => "invoke",
                OpEnd::Ok => "ok",
                OpEnd::Fail => "fail",
                OpEnd::Unknown => "info",
            };
            if !ends {
                processes[i] = free.pop_first().unwrap_or_else(|| {
                    *had += 1;
                    op.client + (*had - 1) * clients
                });
            } else if kind != "info" {
                free.insert(processes[i]);
            }
            let (f, values) = self.said(op);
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
