//! Converts a [`ClientHistory`] to the events of a Jepsen history. Two rules prevent false
//! positives:
//!
//! - A program's key that no client wrote may hold anything, so its reads are omitted. Other keys start empty,
//!   unless the history has their initial writes.
//! - A client that reports writes only on completion cannot report the write that was in flight
//!   when it failed or was killed. Each such client run excuses one value that was read but never
//!   reported, by adding a synthetic `info` write.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use events::Request;
use judge::Datum;
use judge::recorded::{JepsenEvent, JepsenEventType};
use seed::Time;

use super::record::{ClientHistory, HistoryPosition, RecordedOperation};

/// A history that is ready for `judge`.
pub(super) struct PreparedHistory {
    /// The operations to check, followed by the synthetic writes that excuse unreported values.
    pub operations: Vec<RecordedOperation>,
    /// The events in order, each with the index of its operation. An event's `:index` is its
    /// position.
    pub events: Vec<(usize, JepsenEvent)>,
    /// The number of synthetic writes at the end of `operations`.
    pub synthetic_write_count: usize,
    /// The first read of an unreported value that earlier failed client runs do not account for.
    pub first_unexplained_read: Option<usize>,
}

/// Returns the value that a write, compare-and-set or delete stores in its key.
pub(super) fn written_value(request: &Request) -> Option<&Datum> {
    match (request.f.as_str(), &request.input) {
        ("write" | "put", value) => Some(value),
        ("delete", _) => Some(&Datum::Absent),
        ("cas", Datum::List(pair)) => pair.get(1),
        _ => None,
    }
}

/// Returns the value that an operation found in its key: a read's result, or a successful cas's
/// expected value.
pub(super) fn observed_value(operation: &RecordedOperation) -> Option<&Datum> {
    match (&operation.request.input, operation.outcome) {
        (_, JepsenEventType::Ok) if is_register_read(&operation.request) => Some(&operation.output),
        (Datum::List(pair), JepsenEventType::Ok)
            if operation.request.f == "cas" && may_have_written(operation) =>
        {
            pair.first()
        }
        _ => None,
    }
}

/// Whether the operation is a write, delete or cas that may have changed its key.
pub(super) fn may_have_written(operation: &RecordedOperation) -> bool {
    let has_failed =
        operation.outcome == JepsenEventType::Fail || operation.output == Datum::Bool(false);
    written_value(&operation.request).is_some() && !has_failed
}

/// Whether `value` is a string that clients commonly print by mistake for a missing key.
pub(super) fn looks_like_null(value: &Datum) -> bool {
    let spellings = ["", "nil", "(nil)", "None", "null", "undefined"];
    matches!(value, Datum::Text(text) if spellings.contains(&text.as_str()))
}

pub(super) fn is_register_read(request: &Request) -> bool {
    matches!(request.f.as_str(), "read" | "get")
}

/// Whether every operation reads or writes one register.
pub(super) fn are_all_register_ops(operations: &[RecordedOperation]) -> bool {
    operations
        .iter()
        .all(|op| is_register_read(&op.request) || written_value(&op.request).is_some())
}

impl ClientHistory {
    /// Returns the history as it is checked: one EDN map per event, with the event's time.
    pub fn to_edn_lines(&self) -> Vec<(Time, String)> {
        let entries = self.prepare_for_judge(false).events;
        entries
            .iter()
            .map(|(_, entry)| (entry.time_ns.unwrap_or_default(), entry.to_edn()))
            .collect()
    }

    /// Returns all operations, without events.
    pub(super) fn unprepared(&self) -> PreparedHistory {
        PreparedHistory {
            operations: [&self.initial_writes[..], &self.operations[..]].concat(),
            events: Vec::new(),
            synthetic_write_count: 0,
            first_unexplained_read: None,
        }
    }

    /// Builds the history for `judge`. With `for_durability`, it also omits final reads that follow
    /// a final write, because they do not show what survived the final fault.
    pub(super) fn prepare_for_judge(&self, for_durability: bool) -> PreparedHistory {
        let mut prepared = self.unprepared();
        if are_all_register_ops(&self.operations) {
            let writes = self.operations.iter().filter(|op| written_value(&op.request).is_some());
            let keys: BTreeSet<_> = writes.map(|op| &op.request.key).collect();
            // The keys of a Rust node start empty, unless a workload records their first writes.
            prepared.operations.retain(|op| {
                self.is_of_rust_node || op.request.key.is_none() || keys.contains(&op.request.key)
            });
            if for_durability {
                self.drop_reads_after_late_write(&mut prepared.operations);
            }
            if self.operations.iter().any(|op| op.is_invoke_backdated) {
                self.add_synthetic_writes(&mut prepared);
            }
        }
        prepared.events = self.build_events(&prepared.operations);
        prepared
    }

    fn drop_reads_after_late_write(&self, operations: &mut Vec<RecordedOperation>) {
        let mut rewritten: BTreeMap<&Option<Datum>, HistoryPosition> = BTreeMap::new();
        for write in self.operations.iter().filter(|op| {
            self.command_runs[op.client_run_index].is_read_back_phase && may_have_written(op)
        }) {
            rewritten.entry(&write.request.key).or_insert(write.printed_position());
        }
        operations.retain(|op| {
            let is_late =
                rewritten.get(&op.request.key).is_some_and(|at| Some(*at) < op.completion_position);
            !(is_late && is_register_read(&op.request))
        });
    }

    /// Returns the index and start of each client run that failed or was killed during the load
    /// phase.
    fn failed_client_runs(&self) -> Vec<(usize, HistoryPosition)> {
        let failed = self
            .command_runs
            .iter()
            .enumerate()
            .filter(|(_, run)| !run.is_read_back_phase && run.exit_code != Some(0));
        failed.map(|(index, run)| (index, run.start_position)).collect()
    }

    /// Whether an unreported write from a failed client run could explain the operation's result
    /// without showing up as an unknown value. That is possible if the key's values repeat, the key
    /// may have been deleted, or a cas did not swap.
    pub(super) fn may_reflect_unreported_write(&self, operation: &RecordedOperation) -> bool {
        let is_earlier = |(run, at): &(usize, HistoryPosition)| {
            *run != operation.client_run_index && Some(*at) < operation.completion_position
        };
        if !operation.is_invoke_backdated || !self.failed_client_runs().iter().any(is_earlier) {
            return false;
        }
        let writes = self
            .operations
            .iter()
            .filter_map(|op| Some((&op.request.key, written_value(&op.request)?)));
        match observed_value(operation) {
            None => operation.request.f == "cas",
            Some(Datum::Absent) => writes.into_iter().any(|(_, value)| *value == Datum::Absent),
            Some(found) => {
                let values: Vec<_> = writes
                    .filter(|(key, _)| **key == operation.request.key)
                    .map(|(_, v)| v)
                    .collect();
                values.contains(&found)
                    && values.iter().collect::<BTreeSet<_>>().len() < values.len()
            }
        }
    }

    fn add_synthetic_writes(&self, prepared: &mut PreparedHistory) {
        let failed_runs = self.failed_client_runs();
        let mut excuses = Vec::new();
        for (read, value) in values_without_writer(&prepared.operations) {
            let operation = &prepared.operations[read];
            let available =
                failed_runs.partition_point(|(_, at)| Some(*at) < operation.completion_position);
            if available == 0 {
                continue;
            }
            if excuses.len() >= available || looks_like_null(value) {
                prepared.first_unexplained_read.get_or_insert(read);
            }
            // It is unknown which run wrote which value, so every synthetic write starts with the
            // earliest failed run.
            let (client_run_index, invocation_position) = failed_runs[0];
            let key = operation.request.key.clone();
            let mut request = Request::new("write", key, value.clone());
            request.process = format!("excuse {}", excuses.len());
            excuses.push(RecordedOperation {
                client_run_index,
                request: Arc::new(request),
                outcome: JepsenEventType::Info,
                output: Datum::Absent,
                invocation_position,
                completion_position: None,
                is_invoke_backdated: false,
            });
        }
        prepared.synthetic_write_count = excuses.len();
        prepared.operations.extend(excuses);
    }

    fn build_events(&self, operations: &[RecordedOperation]) -> Vec<(usize, JepsenEvent)> {
        let mut events: Vec<(HistoryPosition, bool, usize)> = Vec::new();
        for (index, operation) in operations.iter().enumerate() {
            events.push((operation.invocation_position, false, index));
            events.extend(operation.completion_position.map(|completed| (completed, true, index)));
        }
        events.sort_unstable();
        let processes = assign_process_numbers(operations);
        // The `:index` of the latest acknowledged operation of each chain. A chain's operations are
        // all invoked at the start of their run, and the sort keeps them in the order in which they
        // were printed.
        let mut chain_ends = BTreeMap::new();
        let mut entries = Vec::with_capacity(events.len());
        for (position, (instant, is_completion, index)) in (0..).zip(events) {
            let operation = &operations[index];
            let request = &operation.request;
            let kind = if is_completion { operation.outcome } else { JepsenEventType::Invoke };
            let mut entry = JepsenEvent::new(kind, &request.f);
            entry.process = Some(processes[index].to_string());
            entry.key.clone_from(&request.key);
            entry.seeks_to_beginning = request.seeks_to_beginning;
            let has_result = request.is_read() || operation.output != Datum::Absent;
            let value = if kind == JepsenEventType::Ok && has_result {
                &operation.output
            } else {
                &request.input
            };
            entry.value = value.clone();
            entry.index = Some(position);
            entry.time_ns = Some(instant.at_ns);
            entry.is_final = !operation.is_initial()
                && self.command_runs[operation.client_run_index].is_read_back_phase;
            if let Some(chain) = operation.ordering_chain_key().filter(|_| !is_completion) {
                entry.predecessor_index = chain_ends.get(&chain).copied();
                if operation.outcome == JepsenEventType::Ok {
                    chain_ends.insert(chain, position);
                }
            }
            entries.push((index, entry));
        }
        entries
    }
}

/// Returns each value that was observed in a key without any client reporting a write of it, with
/// the first operation that observed it, in order of completion.
fn values_without_writer(operations: &[RecordedOperation]) -> Vec<(usize, &Datum)> {
    let writes = operations.iter().filter(|op| may_have_written(op));
    let mut known: BTreeSet<_> =
        writes.filter_map(|op| Some((&op.request.key, written_value(&op.request)?))).collect();
    let mut found: Vec<_> = operations
        .iter()
        .enumerate()
        .filter_map(|(i, op)| Some((i, observed_value(op)?)))
        .collect();
    found.sort_by_key(|(read, _)| operations[*read].completion_position);
    found.retain(|(read, value)| {
        **value != Datum::Absent && known.insert((&operations[*read].request.key, value))
    });
    found
}

/// Assigns a Jepsen process number to each operation. A process has one operation at a time and
/// none after an `info`. The process names that clients print are unique only within a client run.
fn assign_process_numbers(operations: &[RecordedOperation]) -> Vec<usize> {
    let mut live: BTreeMap<(usize, &str), usize> = BTreeMap::new();
    let mut count = 0;
    let mut numbers = Vec::with_capacity(operations.len());
    for operation in operations {
        let name = (operation.client_run_index, operation.request.process.as_str());
        let known = if operation.is_invoke_backdated { None } else { live.remove(&name) };
        let number = known.unwrap_or(count);
        count = count.max(number + 1);
        if !operation.is_invoke_backdated && operation.outcome != JepsenEventType::Info {
            live.insert(name, number);
        }
        numbers.push(number);
    }
    numbers
}
