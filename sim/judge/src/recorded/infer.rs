//! Infers a history's model from the names of its operations and the shapes of their values. Also
//! detects whether values are Jepsen's `[key value]` tuples for independent objects. That requires
//! a pair in every invocation, including reads, so a register that holds pairs is not mistaken for
//! many registers.
//!
//! Initial values are not inferred, except for porcupine's keys, which start as the empty string.

use std::collections::BTreeSet;

use util::{Invalid, invalid};

use super::edn::{as_pair, collection_items, symbol_text};
use super::options::Model;
use super::picture::escape_and_truncate;
use super::recording::RecordedOp;
use crate::datum::Datum;
use crate::history::Status;

/// Returns the micro-operations of `value`, if it is a transaction.
pub(crate) fn txn_micro_ops(value: &Datum) -> impl Iterator<Item = (&str, &Datum)> {
    collection_items(value).iter().filter_map(|step| match collection_items(step) {
        [f @ Datum::Other(_), _, value] => Some((symbol_text(f)?, value)),
        _ => None,
    })
}

/// Whether values are `[key value]`.
pub(crate) fn has_key_value_tuples(ops: &[RecordedOp]) -> bool {
    let fits = |op: &RecordedOp| match (op.f.as_str(), as_pair(&op.input)) {
        _ if op.key.is_some() => false,
        ("range" | "scan", _) => true,
        ("assign" | "subscribe", _) | (_, None | Some((Datum::List(_), _))) => false,
        ("cas", Some((_, value))) => as_pair(value).is_some(),
        _ => true,
    };
    ops.iter().all(fits)
}

/// Returns an operation's value without its key.
pub(crate) fn value_without_key(value: &Datum, tupled: bool) -> &Datum {
    as_pair(value).filter(|_| tupled).map_or(value, |(_, value)| value)
}

/// Infers the model of `ops`. Rejects a workload that no model covers completely.
pub(crate) fn infer_model(
    ops: &[RecordedOp],
    tupled: bool,
    has_init: bool,
) -> Result<Model, Invalid> {
    let model = guess_model(ops, tupled)?;
    let has_steps =
        |op: &RecordedOp| txn_micro_ops(value_without_key(&op.input, tupled)).next().is_some();
    let transactional =
        matches!(model, Model::MultiRegister | Model::ListAppend | Model::RwRegister);
    let known = |op: &&RecordedOp| {
        model_op_names(model).contains(&op.f.as_str()) || transactional && has_steps(op)
    };
    if let Some(op) = ops.iter().find(|op| !known(op)) {
        return Err(op
            .invalid_op_error(&format!(
                "no model for this workload; the closest is {}, which supports {}; `judge --help` \
             lists all models",
                model.as_str(),
                model_op_names(model).join(", ")
            ))
            .into());
    }
    let collection =
        |op: &&RecordedOp| matches!(value_without_key(&op.output, tupled), Datum::List(_));
    let only_reads = model == Model::Register && ops.iter().all(|op| op.f == "read");
    match ops.iter().find(collection).filter(|_| only_reads && !has_init) {
        Some(op) => Err(op
            .invalid_op_error(
                "no model for this workload, which only reads collections; name one with `--model`",
            )
            .into()),
        None => Ok(model),
    }
}

/// The names of a model's operations.
fn model_op_names(model: Model) -> &'static [&'static str] {
    match model {
        Model::Register => &["read", "write"],
        Model::CasRegister => &["read", "write", "cas"],
        Model::MultiRegister | Model::ListAppend | Model::RwRegister => &["txn", "read", "write"],
        Model::Set => &["add", "read", "broadcast"],
        Model::Counter => &["add", "read"],
        Model::Queue => &["enqueue", "dequeue", "drain"],
        Model::Mutex => &["acquire", "release"],
        Model::Log => &["append", "read"],
        Model::Kafka => {
            &["send", "poll", "txn", "assign", "subscribe", "crash", "debug-topic-partitions"]
        }
        Model::Kv => &["get", "put", "append", "delete", "cas", "read", "write", "range", "scan"],
    }
}

/// The model that the operations' names and values suggest.
fn guess_model(ops: &[RecordedOp], tupled: bool) -> Result<Model, Invalid> {
    let names: BTreeSet<&str> = ops.iter().map(|op| op.f.as_str()).collect();
    let any = |some: &[&str]| some.iter().any(|name| names.contains(name));
    let values = || ops.iter().flat_map(|op| [&op.input, &op.output]);
    let mut steps =
        values().flat_map(|value| txn_micro_ops(value_without_key(value, tupled))).peekable();
    Ok(if any(&["send", "poll", "assign", "subscribe"]) {
        Model::Kafka
    } else if any(&["txn"]) || steps.peek().is_some() {
        let implied_model = |(f, value): (&str, &Datum)| match (f, value) {
            ("append", _) => Some(Model::ListAppend),
            ("w", _) => Some(Model::RwRegister),
            ("read" | "write", _) => Some(Model::MultiRegister),
            ("send" | "poll", _) => Some(Model::Kafka),
            _ => None,
        };
        let lists = |(_, value): (&str, &Datum)| matches!(value, Datum::List(_));
        let mut read =
            values().flat_map(|value| self::txn_micro_ops(value_without_key(value, tupled)));
        let by_reads = || if read.any(lists) { Model::ListAppend } else { Model::RwRegister };
        steps.find_map(implied_model).unwrap_or_else(by_reads)
    } else if any(&["enqueue", "dequeue", "drain"]) {
        Model::Queue
    } else if any(&["acquire", "release"]) {
        Model::Mutex
    } else if any(&["get", "put", "delete", "range", "scan"]) {
        Model::Kv
    } else if any(&["add", "broadcast"]) {
        infer_set_or_counter(ops, tupled)
    } else if any(&["append"]) {
        Model::Log
    } else if any(&["cas"]) {
        Model::CasRegister
    } else if any(&["read", "write"]) || ops.is_empty() {
        Model::Register
    } else {
        let names = escape_and_truncate(&names.into_iter().collect::<Vec<_>>().join(", "), 80);
        return Err(invalid!(
            "no model supports the operations {names}; `judge --help` lists all models"
        ));
    })
}

/// Chooses between set and counter. Reads of a set return a collection, and reads of a counter
/// return a number. Without read results, adding the same number twice implies a counter.
fn infer_set_or_counter(ops: &[RecordedOp], tupled: bool) -> Model {
    let (reads, adds): (Vec<&RecordedOp>, Vec<&RecordedOp>) =
        ops.iter().partition(|op| op.f == "read");
    let mut found = reads.iter().map(|op| value_without_key(&op.output, tupled));
    let distinct: BTreeSet<&Datum> = adds.iter().map(|op| &op.input).collect();
    let numbers =
        adds.iter().all(|op| matches!(value_without_key(&op.input, tupled), Datum::Int(_)));
    match found.find(|value| **value != Datum::Absent) {
        Some(Datum::Int(_)) => Model::Counter,
        None if numbers && distinct.len() < adds.len() => Model::Counter,
        _ => Model::Set,
    }
}

/// Whether keys start as the empty string: some `get` returns it, and no operation or result
/// implies absent keys.
pub(crate) fn keys_start_empty(ops: &[RecordedOp], tupled: bool) -> bool {
    let empty = Datum::Text(String::new());
    let gets = ops.iter().filter(|op| op.f == "get" && op.status == Status::Ok);
    let found =
        |value: &Datum| gets.clone().any(|op| value_without_key(&op.output, tupled) == value);
    let implies_absence = ops.iter().any(|op| matches!(op.f.as_str(), "cas" | "delete" | "read"));
    !implies_absence && found(&empty) && !found(&Datum::Absent)
}
