//! Turns a [`ClientHistory`] into the events of a Jepsen history. Two rules keep the result free of false
//! alarms:
//!
//! - A key that no client wrote may hold anything, so its reads are left out.
//! - A client that reports writes after the fact cannot report the one that was in flight when it failed or
//!   was killed. Each such run excuses one value that was read and never reported, by way of an `info` write.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use judge::Datum;
use judge::recorded::{Entry, Kind};
use programs::Request;

use super::{ClientHistory, Instant, Operation};

/// A history that is ready for `judge`.
pub(super) struct Prepared {
    /// The operations that are judged, followed by the writes that excuse unreported values.
    pub operations: Vec<Operation>,
    /// The events in order, each with the index of its operation. An event's `:index` is its position.
    pub entries: Vec<(usize, Entry)>,
    /// How many of the last operations are excuses.
    pub excused: usize,
    /// The first read whose unreported value exceeds the failed runs before it, and how many those are.
    pub unexcused: Option<(usize, usize)>,
}

/// The value that a write, a compare-and-set or a delete leaves in its key.
pub(super) fn written(request: &Request) -> Option<&Datum> {
    match (request.f.as_str(), &request.input) {
        ("write" | "put", value) => Some(value),
        ("delete", _) => Some(&Datum::Absent),
        ("cas", Datum::List(pair)) => pair.get(1),
        _ => None,
    }
}

pub(super) fn is_register_read(request: &Request) -> bool {
    matches!(request.f.as_str(), "read" | "get")
}

/// Whether every operation reads or writes one register.
pub(super) fn are_registers(operations: &[Operation]) -> bool {
    operations.iter().all(|op| is_register_read(&op.request) || written(&op.request).is_some())
}

impl ClientHistory {
    pub(super) fn prepare(&self) -> Prepared {
        let operations = self.operations.clone();
        let mut prepared =
            Prepared { operations, entries: Vec::new(), excused: 0, unexcused: None };
        if are_registers(&self.operations) {
            let writes = self.operations.iter().filter(|op| written(&op.request).is_some());
            let keys: BTreeSet<_> = writes.map(|op| &op.request.key).collect();
            prepared
                .operations
                .retain(|op| op.request.key.is_none() || keys.contains(&op.request.key));
            if self.operations.iter().any(|op| op.is_backdated) {
                self.excuse_unreported_values(&mut prepared);
            }
        }
        prepared.entries = self.entries(&prepared.operations);
        prepared
    }

    fn excuse_unreported_values(&self, prepared: &mut Prepared) {
        let failed_runs = self.runs.iter().enumerate().filter(|(_, run)| run.exit_code != Some(0));
        let failed_runs: Vec<_> = failed_runs.map(|(index, run)| (index, run.started)).collect();
        let mut excuses = Vec::new();
        for read in unreported_reads(&prepared.operations) {
            let operation = &prepared.operations[read];
            let available = failed_runs.partition_point(|(_, at)| Some(*at) < operation.completed);
            if available == 0 {
                continue;
            }
            if excuses.len() >= available {
                prepared.unexcused.get_or_insert((read, available));
            }
            // Which run wrote which value is unknown, so every excuse starts with the earliest.
            let (run, invoked) = failed_runs[0];
            let key = operation.request.key.clone();
            let mut request = Request::new("write", key, operation.output.clone());
            request.process = format!("excuse {}", excuses.len());
            excuses.push(Operation {
                run,
                request: Arc::new(request),
                kind: Kind::Info,
                output: Datum::Absent,
                invoked,
                completed: None,
                is_backdated: false,
            });
        }
        prepared.excused = excuses.len();
        prepared.operations.extend(excuses);
    }

    fn entries(&self, operations: &[Operation]) -> Vec<(usize, Entry)> {
        let mut events: Vec<(Instant, bool, usize)> = Vec::new();
        for (index, operation) in operations.iter().enumerate() {
            events.push((operation.invoked, false, index));
            events.extend(operation.completed.map(|completed| (completed, true, index)));
        }
        events.sort_unstable();
        let processes = processes(operations);
        // The `:index` of the latest acknowledged operation of each chain. A chain's operations are all
        // invoked at the start of their run, and the sort keeps them in the order in which they were printed.
        let mut chain_ends = BTreeMap::new();
        let mut entries = Vec::with_capacity(events.len());
        for (position, (instant, is_completion, index)) in (0..).zip(events) {
            let operation = &operations[index];
            let request = &operation.request;
            let kind = if is_completion { operation.kind } else { Kind::Invoke };
            let mut entry = Entry::new(kind, &request.f);
            entry.process = Some(processes[index].to_string());
            entry.key.clone_from(&request.key);
            let has_result = request.is_read() || operation.output != Datum::Absent;
            let value =
                if kind == Kind::Ok && has_result { &operation.output } else { &request.input };
            entry.value = value.clone();
            entry.index = Some(position);
            entry.time_ns = Some(instant.at_ns);
            entry.is_final = self.runs[operation.run].is_final;
            if let Some(chain) = operation.chain().filter(|_| !is_completion) {
                entry.after = chain_ends.get(&chain).copied();
                if operation.kind == Kind::Ok {
                    chain_ends.insert(chain, position);
                }
            }
            entries.push((index, entry));
        }
        entries
    }
}

/// The first read of each value that no client reported writing to that key, in order of completion.
fn unreported_reads(operations: &[Operation]) -> Vec<usize> {
    let reported =
        operations.iter().filter_map(|op| Some((&op.request.key, written(&op.request)?)));
    let mut known: BTreeSet<_> = reported.collect();
    let is_read = |op: &Operation| op.kind == Kind::Ok && is_register_read(&op.request);
    let mut reads: Vec<usize> =
        (0..operations.len()).filter(|i| is_read(&operations[*i])).collect();
    reads.sort_by_key(|read| operations[*read].completed);
    reads.retain(|read| {
        let read = &operations[*read];
        read.output != Datum::Absent && known.insert((&read.request.key, &read.output))
    });
    reads
}

/// The Jepsen process of each operation. A process has one operation at a time and none after an `info`,
/// and the names that clients give theirs are unique only within a run.
fn processes(operations: &[Operation]) -> Vec<usize> {
    let mut live: BTreeMap<(usize, &str), usize> = BTreeMap::new();
    let mut count = 0;
    let mut numbers = Vec::with_capacity(operations.len());
    for operation in operations {
        let name = (operation.run, operation.request.process.as_str());
        let known = if operation.is_backdated { None } else { live.remove(&name) };
        let number = known.unwrap_or(count);
        count = count.max(number + 1);
        if !operation.is_backdated && operation.kind != Kind::Info {
            live.insert(name, number);
        }
        numbers.push(number);
    }
    numbers
}
