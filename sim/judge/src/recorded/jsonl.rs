//! Parses a line of Wavetank's own JSONL, for any model. Models that `crate::parse` supports are
//! delegated to it. The others, and `kv` with ranges or deletes, become a `Recording`. `in` is the
//! invocation's value (a list for `cas`, `range` and `txn`, otherwise its single item), and `out`
//! is the completion's value. Positions are renumbered, with invocations first on ties. The fields
//! and their limits are those of `crate::parse`.

use std::collections::BTreeMap;

use serde_json::{Map, Value};
use util::{Invalid, invalid};

use super::dialect::Dialect;
use super::options::{Consistency, Model, Options};
use super::recording::{RecordedOp, Recording};
use super::report::Report;
use crate::datum::Datum;
use crate::history::{Action, Op, Status};
use crate::judgement::{History, HistoryOps};
use crate::kafka::{self, KafkaOp};
use crate::line::{
    check_version_and_fields, get_ops_array, parse_history, parse_id, parse_nil_is_absent,
    parse_raw_op,
};

/// A parsed JSONL line.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "one line exists at a time")]
pub enum Line {
    /// A history parsed by `crate::parse`, not yet checked.
    History(History),
    /// The id and the verdict of any other history, or of one in which no operation succeeded.
    Judged(Value, Report),
}

/// Parses a line. The line specifies its own model and initial value, so only the consistency level
/// and budget of `options` apply.
///
/// # Errors
/// Returns a one-sentence message if the line is not a valid history.
pub fn parse_line(text: &str, options: &Options) -> Result<Line, Invalid> {
    let why = match parse_history(text) {
        Ok(history) => return classify_history(text, history, options),
        Err(error) => error.describe(&Model::ALL.iter().map(|(name, _)| *name).collect::<Vec<_>>()),
    };
    let Ok(Value::Object(line)) = crate::exact_json::parse_json(text) else {
        return Err(why.into());
    };
    let named = Model::ALL.iter().find(|(word, _)| line.get("model").is_some_and(|m| m == word));
    let is_range_or_delete = |op: &Value| op["f"] == "range" || op["f"] == "delete";
    let model = match named.map(|(_, model)| *model) {
        Some(Model::Kv)
            if get_ops_array(&line).is_ok_and(|ops| ops.iter().any(is_range_or_delete)) =>
        {
            Model::Kv
        }
        Some(Model::Register | Model::CasRegister | Model::Kv | Model::Log | Model::Kafka) => {
            return Err(why.into());
        }
        Some(model) => model,
        None => return Err(why.into()),
    };
    check_version_and_fields(&line)?;
    let mut recording = parse_recording(&line)?;
    let init = match line.get("init") {
        Some(Value::Object(keys)) => {
            for (key, value) in keys {
                // JSON object keys are always strings, so a numeric key appears as one.
                let number = key.parse().ok().map(Datum::Int);
                let text = Datum::Text(key.clone());
                let key = number.filter(|_| !keys_have_type_of(&recording, &text)).unwrap_or(text);
                recording.initial_values.insert(key, Datum::of(value));
            }
            Datum::Absent
        }
        init => init.map_or(Datum::Absent, Datum::of),
    };
    let model = Some(model);
    let init = Some(init);
    let nil_reads_any = !parse_nil_is_absent(&line)?;
    let options =
        Options { model, init, nil_reads_any, failed_cas_compared: false, ..options.clone() };
    Ok(Line::Judged(parse_id(&line)?.clone(), recording.judge(&options)?))
}

/// Judges a history of `crate::parse` if `History::judge` would give the wrong verdict.
fn classify_history(text: &str, history: History, options: &Options) -> Result<Line, Invalid> {
    let has_success = any_op_succeeded(&history);
    if has_success && options.consistency != Some(Consistency::StaleReads) {
        return Ok(Line::History(history));
    }
    let line: Value = crate::exact_json::parse_json(text).map_err(|error| error.to_string())?;
    let named = Model::ALL.iter().find(|(word, _)| line["model"] == *word);
    let model = named.map_or(Model::Register, |(_, model)| *model);
    if !has_success {
        let report = Report::for_no_successful_ops(model, history.events.len());
        return Ok(Line::Judged(history.id, report));
    }
    let init = match &history.content {
        HistoryOps::Parts(parts) => parts[0].init.clone(),
        HistoryOps::Kafka(_) => Datum::Absent,
    };
    let options = Options {
        model: Some(model),
        init: Some(init),
        nil_reads_any: false,
        failed_cas_compared: false,
        ..options.clone()
    };
    Ok(Line::Judged(history.id.clone(), convert_history(history).judge(&options)?))
}

fn any_op_succeeded(history: &History) -> bool {
    match &history.content {
        HistoryOps::Parts(parts) => {
            parts.iter().flat_map(|part| &part.ops).any(|op| op.end().is_some())
        }
        HistoryOps::Kafka(ops) => ops.iter().any(|op| op.end().is_some()),
    }
}

/// Whether the recording's keys have the same type as `like`.
fn keys_have_type_of(recording: &Recording, like: &Datum) -> bool {
    use super::edn::collection_items;
    let key = recording.ops.iter().find_map(|op| match op.f.as_str() {
        "txn" => collection_items(collection_items(&op.input).first()?).get(1),
        _ => op.key.as_ref(),
    });
    key.is_none_or(|key| std::mem::discriminant(key) == std::mem::discriminant(like))
}

fn parse_recording(line: &Map<String, Value>) -> Result<Recording, Invalid> {
    let mut ops = Vec::new();
    for (i, json) in get_ops_array(line)?.iter().enumerate() {
        let op = parse_raw_op(json).map_err(|why| invalid!("op {}: {why}", i + 1))?;
        let input = match (op.f, op.input) {
            ("cas" | "range" | "txn", all) => Datum::List(all.iter().map(Datum::of).collect()),
            (_, []) => Datum::Absent,
            (_, [one]) => Datum::of(one),
            _ => return Err(invalid!("op {}: more than one value in `in`", i + 1)),
        };
        let recorded = recorded_op(&op.as_op(()), op.f, input, Some(Datum::of(op.output)));
        ops.push(RecordedOp { key: op.key.map(|_| Datum::of(&json["key"])), ..recorded });
    }
    Ok(to_recording(ops))
}

/// Converts a history of `crate::parse`, for a level that `History::judge` does not check.
fn convert_history(history: History) -> Recording {
    let mut ops = Vec::new();
    let mut initial_values = BTreeMap::new();
    match history.content {
        HistoryOps::Parts(parts) => {
            for part in parts {
                let key = part.key.map(Datum::Text);
                initial_values.extend(key.clone().map(|key| (key, part.init)));
                ops.extend(
                    part.ops.iter().map(|op| RecordedOp { key: key.clone(), ..convert_op(op) }),
                );
            }
        }
        HistoryOps::Kafka(all) => ops.extend(all.iter().map(convert_kafka_op)),
    }
    let mut recording = to_recording(ops);
    recording.initial_values = initial_values;
    recording
}

fn convert_op(op: &Op) -> RecordedOp {
    let (f, input, output) = match op.action.clone() {
        Action::Read(found) => ("read", Datum::Absent, found),
        Action::Write(value) => ("write", value, Some(Datum::Absent)),
        Action::Append(item, _) => ("append", item, Some(Datum::Absent)),
        Action::Cas(old, new, done) => ("cas", Datum::List(vec![old, new]), done.map(Datum::Bool)),
    };
    recorded_op(op, f, input, output)
}

fn convert_kafka_op(op: &KafkaOp) -> RecordedOp {
    let list = |items: &[Datum]| Datum::List(items.to_vec());
    let text = |text: &str| Datum::Text(text.to_string());
    let (f, request, response) = match &op.action {
        kafka::Action::Send(partition, value, offset) => {
            let sent = list(&[offset.map_or(Datum::Absent, Datum::Int), value.clone()]);
            ("send", vec![text(partition), value.clone()], vec![text(partition), sent])
        }
        kafka::Action::Poll(records) => {
            let record = |(partition, offset, value): &(String, i64, Datum)| {
                list(&[text(partition), list(&[list(&[Datum::Int(*offset), value.clone()])])])
            };
            ("poll", Vec::new(), vec![Datum::List(records.iter().map(record).collect())])
        }
    };
    let [input, output] =
        [request, response].map(|rest| list(&[Datum::List([vec![text(f)], rest].concat())]));
    recorded_op(op, f, input, Some(output))
}

/// An `ok` operation whose `output` is `None` has an unconstrained result, so it is indeterminate.
fn recorded_op<A>(op: &Op<A>, f: &str, input: Datum, output: Option<Datum>) -> RecordedOp {
    let is_unconstrained = op.status == Status::Ok && output.is_none();
    RecordedOp {
        id: op.id.clone(),
        process: op.client.clone().unwrap_or_else(|| "-".to_string()),
        f: f.to_string(),
        key: None,
        input,
        output: output.filter(|_| op.status == Status::Ok).unwrap_or(Datum::Absent),
        invoke_position: op.call,
        return_position: op.ret,
        status: if is_unconstrained { Status::Unknown } else { op.status },
        is_final: false,
        jepsen_index: None,
        predecessor_index: None,
        seeks_to_beginning: false,
    }
}

/// Renumbers the positions of `ops`.
fn to_recording(mut ops: Vec<RecordedOp>) -> Recording {
    ops.sort_by_key(|call| call.invoke_position);
    let ends = |(n, call): (usize, &RecordedOp)| {
        [Some((call.invoke_position, false, n)), call.return_position.map(|at| (at, true, n))]
    };
    let mut events: Vec<_> = ops.iter().enumerate().flat_map(ends).flatten().collect();
    events.sort_unstable();
    let mut recording = Recording::new(Dialect::Jsonl);
    for (at, (_, returns, n)) in (1..).zip(events) {
        match returns {
            true => ops[n].return_position = Some(at),
            false => ops[n].invoke_position = at,
        }
        recording.op_and_line_by_event.push((n, 0));
    }
    recording.ops = ops;
    recording
}
