//! The initial state: data that clients read although none of them wrote it, because a setup command
//! stored it or a missing key stands for a default. A control run in which the clients only read
//! back shows that state. It enters the history as writes that precede all operations.
//!
//! A read-back may cover only the keys that its client has written. For other keys, a control run
//! without faults shows which values a read before the first write may return.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use events::Request;
use judge::Datum;
use judge::recorded::JepsenEventType;

use super::prepare::{is_register_read, observed_value, written_value};
use super::record::{ClientHistory, HistoryPosition, RecordedOperation};

/// A value or an element, with its key.
pub(super) type Item = (Option<Datum>, Datum);

/// The reads of a control run that precede any write to their keys.
pub(super) struct InitialReads(Vec<RecordedOperation>);

/// What the control runs have read.
#[derive(Default)]
pub(super) struct InitialState {
    pub without_load: Option<InitialReads>,
    pub without_faults: Option<InitialReads>,
}

/// Splits a step of a transaction into its function, key and value.
fn step_parts(step: &Datum) -> Option<(&Datum, &Datum, &Datum)> {
    match step {
        Datum::List(parts) => Some((parts.first()?, parts.get(1)?, parts.get(2)?)),
        _ => None,
    }
}

fn elements(list: &Datum) -> &[Datum] {
    if let Datum::List(elements) = list { elements } else { &[] }
}

fn is_read_step(f: &Datum) -> bool {
    matches!(f.to_string().trim_matches(['"', ':']), "r" | "read")
}

/// Whether the request adds to a set, counter, log or queue.
fn is_addition(request: &Request) -> bool {
    matches!(request.f.as_str(), "add" | "append" | "enqueue")
}

/// The items that a request writes.
pub(super) fn written_items(request: &Request) -> Vec<Item> {
    if request.f == "txn" {
        let steps = elements(&request.input).iter().filter_map(step_parts);
        let writes = steps.filter(|(f, ..)| !is_read_step(f));
        return writes.map(|(_, key, value)| (Some(key.clone()), value.clone())).collect();
    }
    let value = if is_addition(request) { Some(&request.input) } else { written_value(request) };
    value.map(|value| (request.key.clone(), value.clone())).into_iter().collect()
}

/// The items that an operation found. With `has_elements`, a list is a collection and not one value.
fn found_items(operation: &RecordedOperation, has_elements: bool) -> Vec<Item> {
    let RecordedOperation { request, output, outcome, .. } = operation;
    let found: Vec<(Option<&Datum>, &Datum)> = match request.f.as_str() {
        _ if *outcome != JepsenEventType::Ok => Vec::new(),
        "txn" => {
            let steps = elements(output).iter().filter_map(step_parts);
            steps
                .filter(|(f, ..)| is_read_step(f))
                .map(|(_, key, value)| (Some(key), value))
                .collect()
        }
        "dequeue" | "drain" => vec![(request.key.as_ref(), output)],
        _ => observed_value(operation)
            .map(|value| (request.key.as_ref(), value))
            .into_iter()
            .collect(),
    };
    let mut items = Vec::new();
    for (key, value) in found {
        let values = match value {
            Datum::Absent => &[],
            Datum::List(elements) if has_elements && request.f != "dequeue" => &elements[..],
            value => std::slice::from_ref(value),
        };
        items.extend(values.iter().map(|value| (key.cloned(), value.clone())));
    }
    items
}

/// The transactions on registers that read a value which none of `operations` wrote, each with the
/// key. `judge` takes any such value for an initial one.
pub(super) fn unwritten_register_reads(operations: &[RecordedOperation]) -> Vec<(usize, Datum)> {
    // In the short form, a write may be unreported.
    if operations.iter().any(|op| op.is_invoke_backdated) {
        return Vec::new();
    }
    let steps = |op: &'_ RecordedOperation| {
        let steps = elements(&op.request.input).iter().chain(elements(&op.output));
        let writes = steps.filter_map(step_parts).filter(|(f, ..)| !is_read_step(f));
        writes.map(|(_, key, value)| (key.clone(), value.clone())).collect::<Vec<_>>()
    };
    let written: BTreeSet<_> = operations.iter().flat_map(steps).collect();
    let found = operations.iter().enumerate().flat_map(|(index, op)| {
        let items = found_items(op, false).into_iter();
        items.filter_map(move |(key, value)| Some((index, (key?, value))))
    });
    found
        .filter(|(_, item)| !written.contains(item))
        .map(|(index, (key, _))| (index, key))
        .collect()
}

impl ClientHistory {
    /// The function of the first step of a transaction that writes.
    fn write_step(&self) -> Option<&Datum> {
        let transactions = self.operations.iter().filter(|op| op.request.f == "txn");
        let steps = transactions.flat_map(|op| elements(&op.request.input)).filter_map(step_parts);
        steps.map(|(f, ..)| f).find(|f| !is_read_step(f))
    }

    fn first_addition(&self) -> Option<&Request> {
        self.operations.iter().map(|op| &*op.request).find(|request| is_addition(request))
    }

    /// Whether reads return collections.
    pub(super) fn has_elements(&self) -> bool {
        self.first_addition().is_some()
            || self.write_step().is_some_and(|f| f.to_string().contains("append"))
    }

    /// The items that were found before any client printed a write of them, each with the operation
    /// that found it.
    fn unwritten_items(&self) -> impl Iterator<Item = (Item, &RecordedOperation)> {
        let mut first_writes = BTreeMap::new();
        for operation in &self.operations {
            for item in written_items(&operation.request) {
                first_writes.entry(item).or_insert(operation.printed_position());
            }
        }
        let has_elements = self.has_elements();
        let found = self.operations.iter().flat_map(move |operation| {
            found_items(operation, has_elements).into_iter().map(move |item| (item, operation))
        });
        found.filter(move |(item, operation)| {
            first_writes.get(item).is_none_or(|at| Some(*at) > operation.completion_position)
        })
    }

    /// Whether an initial state could explain a result that the clients' writes do not.
    pub(super) fn may_have_initial_state(&self) -> bool {
        // A counter's value is no item, but may equal one.
        let is_count = |op: &RecordedOperation| {
            is_register_read(&op.request) && matches!(op.output, Datum::Int(_))
        };
        self.unwritten_items().next().is_some()
            || (self.first_addition().is_some() && self.operations.iter().any(is_count))
    }

    /// For each key that is written, when that is first printed. A transaction has the key `None`.
    fn first_write_by_key(&self) -> BTreeMap<&Option<Datum>, HistoryPosition> {
        let mut positions = BTreeMap::new();
        for write in self.operations.iter().filter(|op| !op.request.is_read()) {
            positions.entry(&write.request.key).or_insert(write.printed_position());
        }
        positions
    }

    /// The reads that precede any write to their keys.
    pub(super) fn initial_reads(&self) -> InitialReads {
        let first_writes = self.first_write_by_key();
        let is_initial = |op: &&RecordedOperation| {
            let first_write = first_writes.get(&op.request.key);
            op.request.is_read()
                && op.outcome == JepsenEventType::Ok
                && first_write.is_none_or(|at| Some(*at) > op.completion_position)
        };
        InitialReads(self.operations.iter().filter(is_initial).cloned().collect())
    }

    /// Whether a value was found under a key that the control run without load did not read.
    pub(super) fn has_key_missing_from(&self, control: &InitialReads) -> bool {
        let keys: BTreeSet<_> = control.0.iter().map(|op| &op.request.key).collect();
        !self.has_elements()
            && self.unwritten_items().any(|(_, read)| !keys.contains(&read.request.key))
    }

    /// Adds the initial state that the control runs have read.
    pub(super) fn set_initial_state(&mut self, state: &InitialState) {
        let Some(control) = &state.without_load else { return };
        let transactions = control.0.iter().filter(|op| op.request.f == "txn");
        let steps = transactions.flat_map(|op| elements(&op.output)).filter_map(step_parts);
        self.initial_transaction_keys = steps.map(|(_, key, _)| key.clone()).collect();
        let has_elements = self.has_elements();
        let mut items: Vec<Item> =
            control.0.iter().flat_map(|op| found_items(op, has_elements)).collect();
        if !has_elements {
            items = self.initial_values(control, items, state.without_faults.as_ref());
        }
        let mut seen = BTreeSet::new();
        items.retain(|item| seen.insert(item.clone()));
        let write_of = self.write_maker();
        let writes = (0..).zip(items).map(|(index, item)| {
            let position = |sequence| HistoryPosition { sequence, at_ns: 0 };
            RecordedOperation {
                client_run_index: 0,
                request: Arc::new(write_of(item)),
                outcome: JepsenEventType::Ok,
                output: Datum::Absent,
                invocation_position: position(2 * index),
                completion_position: Some(position(2 * index + 1)),
                is_invoke_backdated: false,
            }
        });
        self.initial_writes = writes.collect();
    }

    /// The initial values of registers, as far as clients read them. For a key that `control` lacks,
    /// a read before the first write counts if such a read returns that value without faults too,
    /// and it is not another key's value.
    fn initial_values(
        &self,
        control: &InitialReads,
        control_items: Vec<Item>,
        without_faults: Option<&InitialReads>,
    ) -> Vec<Item> {
        let reads = without_faults.into_iter().flat_map(|reads| &reads.0);
        let defaults: BTreeSet<Datum> =
            reads.flat_map(|op| found_items(op, false)).map(|(_, value)| value).collect();
        let control_items: BTreeSet<Item> = control_items.into_iter().collect();
        let control_keys: BTreeSet<_> = control.0.iter().map(|op| &op.request.key).collect();
        let first_writes = self.first_write_by_key();
        let mut first_write_by_value = BTreeMap::new();
        for operation in &self.operations {
            for (_, value) in written_items(&operation.request) {
                first_write_by_value.entry(value).or_insert(operation.printed_position());
            }
        }
        let mut values = BTreeMap::new();
        for (item, read) in self.unwritten_items() {
            let is_before = |at: Option<&HistoryPosition>| {
                at.is_none_or(|at| Some(*at) > read.completion_position)
            };
            let is_untouched = !control_keys.contains(&read.request.key)
                && defaults.contains(&item.1)
                && is_before(first_writes.get(&read.request.key))
                && is_before(first_write_by_value.get(&item.1));
            if is_untouched || control_items.contains(&item) {
                values.entry(item.0).or_insert(item.1);
            }
        }
        values.into_iter().collect()
    }

    /// Returns a function that makes the write of an item, in the style of the clients' own.
    fn write_maker(&self) -> impl Fn(Item) -> Request + use<> {
        let step = self.write_step().cloned();
        let uses_put = self.operations.iter().any(|op| op.request.f == "put");
        let plain = if uses_put { "put" } else { "write" };
        let f = self.first_addition().map_or(plain.to_string(), |addition| addition.f.clone());
        move |(key, value)| {
            let mut request = match &step {
                Some(step) => {
                    let step = Datum::List(vec![step.clone(), key.unwrap_or(Datum::Absent), value]);
                    Request::new("txn", None, Datum::List(vec![step]))
                }
                None => Request::new(&f, key, value),
            };
            request.process = "initial state".to_string();
            request
        }
    }
}
