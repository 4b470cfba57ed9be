//! Parses one line of a JSONL file of histories. The input is untrusted: any line yields either a
//! history or a one-sentence error that identifies the invalid operation and the problem. JSON may
//! nest 128 levels deep, and a history may have a million operations. Unknown fields are rejected,
//! because they may be misspellings.
//!
//! - `format` is the format version, 1 by default. Any other version is rejected first.
//! - `key` distinguishes independent objects in any model. For kafka it is the topic, and an
//!   operation without a key uses full names (`topic/partition`), as a poll of several topics must.
//!   If operations with and without a key use the same partition name, keys are treated as record
//!   keys and ignored.
//! - `call` and `ret` are integers that order events. At equal positions invocations come first, so
//!   a tie never causes a false violation.
//! - An operation that never returned (`ret` missing or null) may have taken effect, unless its
//!   status is `fail`.
//! - `out` defaults to null, and is ignored unless the operation is `ok`.
//! - `init` is the initial value of every key or, if operations have keys, an object with a value
//!   per key. For `log` it is a list.
//! - A `write` or `put` of null makes the value absent.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value};
use util::{Invalid, invalid};

use crate::datum::Datum;
use crate::history::{Action, Op, Status, Subhistory};
use crate::judgement::{History, HistoryOps};
use crate::kafka::{self, KafkaOp};

/// The maximum number of operations in a history.
const MAX_HISTORY_OPS: usize = 1_000_000;

/// The supported format version.
const FORMAT_VERSION: u64 = 1;

/// The fields allowed in a history and in an operation.
const TOP_LEVEL_FIELDS: [&str; 6] = ["id", "model", "init", "nil_read", "ops", "format"];
const OP_FIELDS: [&str; 9] = ["id", "client", "key", "f", "in", "out", "call", "ret", "status"];

/// The data type that defines the semantics of the operations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum JsonlModel {
    Register,
    CasRegister,
    Kv,
    Log,
    Kafka,
}

const MODELS_BY_NAME: [(&str, JsonlModel); 5] = [
    ("register", JsonlModel::Register),
    ("cas-register", JsonlModel::CasRegister),
    ("kv", JsonlModel::Kv),
    ("log", JsonlModel::Log),
    ("kafka", JsonlModel::Kafka),
];

impl JsonlModel {
    fn op_names(self) -> &'static [&'static str] {
        match self {
            JsonlModel::Register => &["read", "write"],
            JsonlModel::CasRegister => &["read", "write", "cas"],
            JsonlModel::Kv => &["get", "put", "append"],
            JsonlModel::Log => &["append", "read"],
            JsonlModel::Kafka => &["send", "poll"],
        }
    }
}

/// Parses a line as a history.
///
/// # Errors
/// Returns a one-sentence message if the line is not a valid history.
pub fn parse(line: &str) -> Result<History, Invalid> {
    Ok(parse_history(line)
        .map_err(|error| error.describe(&MODELS_BY_NAME.map(|(name, _)| name)))?)
}

/// Why a line is not a history of `parse`.
pub(crate) enum LineError {
    MissingModel,
    UnknownModel(String),
    Invalid(String),
}

impl<T: Into<Invalid>> From<T> for LineError {
    fn from(why: T) -> LineError {
        LineError::Invalid(why.into().into())
    }
}

impl LineError {
    /// Returns a one-sentence message. `models` names the models that the caller supports.
    pub(crate) fn describe(self, models: &[&str]) -> String {
        let all = models.join(", ");
        match self {
            LineError::MissingModel => format!("`model` is missing; expected one of {all}"),
            LineError::UnknownModel(name) => {
                format!("unknown model `{name}`; expected one of {all}")
            }
            LineError::Invalid(why) => why,
        }
    }
}

pub(crate) fn parse_history(line: &str) -> Result<History, LineError> {
    let value: Value = crate::exact_json::parse_json(line).map_err(|e| format!("not JSON: {e}"))?;
    let Value::Object(line) = value else { return Err("not a JSON object".to_string().into()) };
    check_version_and_fields(&line)?;
    let id = parse_id(&line)?.clone();
    let data_model = parse_model(&line)?;
    let nil_is_absent = parse_nil_is_absent(&line)?;
    let ops = get_ops_array(&line)?;
    let reader = OpInterpreter { data_model, nil_is_absent };
    let mut events = Vec::new();
    let mut read = Vec::new();
    for (i, op) in ops.iter().enumerate() {
        let raw = parse_raw_op(op).map_err(|why| format!("op {}: {why}", i + 1))?;
        events.push(raw.call_position);
        events.extend(raw.return_position);
        read.push(raw);
    }
    let keyed = data_model == JsonlModel::Kv || read.iter().any(|op| op.key.is_some());
    let keyed = keyed && data_model != JsonlModel::Kafka;
    if let Some(at) = read.iter().position(|op| keyed && op.key.is_none()) {
        return Err(format!(
            "op {}: `key` is missing, but this model or the other operations use keys",
            at + 1
        )
        .into());
    }
    events.sort_unstable();
    let init = line.get("init").unwrap_or(&Value::Null);
    let content = reader.build_history_ops(init, &read)?;
    Ok(History { id, events, content })
}

pub(crate) fn parse_id(object: &Map<String, Value>) -> Result<&Value, Invalid> {
    Ok(match object.get("id") {
        Some(id @ (Value::String(_) | Value::Number(_))) => id,
        Some(_) => return Err("`id` is neither a string nor a number".into()),
        None => return Err("`id` is missing".into()),
    })
}

pub(crate) fn parse_nil_is_absent(line: &Map<String, Value>) -> Result<bool, Invalid> {
    Ok(match line.get("nil_read") {
        None | Some(Value::Null) => true,
        Some(Value::String(word)) if word == "absent" => true,
        Some(Value::String(word)) if word == "any" => false,
        Some(other) => {
            return Err(invalid!("`nil_read` is {other}; expected \"absent\" or \"any\""));
        }
    })
}

pub(crate) fn get_ops_array(line: &Map<String, Value>) -> Result<&[Value], Invalid> {
    Ok(match line.get("ops") {
        Some(Value::Array(ops)) if ops.len() <= MAX_HISTORY_OPS => ops,
        Some(Value::Array(ops)) => {
            return Err(invalid!("{} ops; the maximum is {MAX_HISTORY_OPS}", ops.len()));
        }
        Some(_) => return Err("`ops` is not a list".into()),
        None => return Err("`ops` is missing".into()),
    })
}

/// Checks that the line has the supported format version and no unknown fields.
pub(crate) fn check_version_and_fields(line: &Map<String, Value>) -> Result<(), Invalid> {
    match line.get("format") {
        None => {}
        Some(format) if format.as_u64() == Some(FORMAT_VERSION) => {}
        Some(format) => {
            return Err(invalid!(
                "the history has format {format}, but this version reads format {FORMAT_VERSION}; judge \
                 it with the version that wrote it, or a later one"
            ));
        }
    }
    reject_unknown_fields(line, &TOP_LEVEL_FIELDS)
}

fn reject_unknown_fields(object: &Map<String, Value>, fields: &[&str]) -> Result<(), Invalid> {
    match object.keys().find(|name| !fields.contains(&name.as_str())) {
        Some(name) => {
            Err(invalid!("unknown field `{name}`; expected one of {}", fields.join(", ")))
        }
        None => Ok(()),
    }
}

fn parse_model(line: &Map<String, Value>) -> Result<JsonlModel, LineError> {
    match line.get("model") {
        Some(Value::String(text)) => {
            let known = MODELS_BY_NAME.iter().find(|(word, _)| word == text);
            known.map(|m| m.1).ok_or_else(|| LineError::UnknownModel(text.clone()))
        }
        Some(_) => Err("`model` is not a string".to_string().into()),
        None => Err(LineError::MissingModel),
    }
}

/// A parsed operation that a model has not yet interpreted.
pub(crate) struct RawOp<'a> {
    pub id: &'a Value,
    pub client: Option<String>,
    pub key: Option<String>,
    pub f: &'a str,
    pub input: &'a [Value],
    pub output: &'a Value,
    pub call_position: i64,
    pub return_position: Option<i64>,
    pub status: Status,
}

impl RawOp<'_> {
    /// Whether the operation completed `ok`, so that its result is valid.
    fn is_ok(&self) -> bool {
        self.status == Status::Ok
    }

    /// Builds the operation from its interpreted action.
    pub(crate) fn as_op<A>(&self, action: A) -> Op<A> {
        let id = self.id.clone();
        let client = self.client.clone();
        Op {
            id,
            client,
            action,
            call: self.call_position,
            ret: self.return_position,
            status: self.status,
        }
    }
}

pub(crate) fn parse_raw_op(op: &Value) -> Result<RawOp<'_>, Invalid> {
    let Value::Object(op) = op else { return Err("not an object".into()) };
    reject_unknown_fields(op, &OP_FIELDS)?;
    let string_field = |name: &str| match op.get(name) {
        None | Some(Value::Null) => Ok(None),
        Some(Value::String(text)) => Ok(Some(text.clone())),
        Some(value @ (Value::Number(_) | Value::Bool(_))) => Ok(Some(value.to_string())),
        Some(_) => Err(invalid!("`{name}` is neither a string nor a number")),
    };
    let id = parse_id(op)?;
    let position = |name: &str| match op.get(name) {
        None | Some(Value::Null) => Ok(None),
        Some(value) => {
            let whole = value.as_i64().or_else(|| match Datum::of(value) {
                Datum::Int(n) => Some(n),
                _ => None,
            });
            whole.map(Some).ok_or(format!("`{name}` is {value}; expected an integer position"))
        }
    };
    let call = position("call")?.ok_or("`call` is missing")?;
    let ret = position("ret")?;
    if let Some(ret) = ret.filter(|ret| *ret <= call) {
        return Err(invalid!("`ret` ({ret}) must be greater than `call` ({call})"));
    }
    let status = match (op.get("status").and_then(Value::as_str), ret) {
        (Some("ok"), Some(_)) => Status::Ok,
        (Some("fail"), _) => Status::Fail,
        (Some("ok" | "unknown"), _) => Status::Unknown,
        (Some(other), _) => {
            return Err(invalid!("unknown status `{other}`; expected ok, fail or unknown"));
        }
        (None, _) => return Err("`status` is missing or not a string".into()),
    };
    let f = op.get("f").and_then(Value::as_str).ok_or("`f` is missing or not a string")?;
    let input = match op.get("in") {
        None | Some(Value::Null) => &[][..],
        Some(Value::Array(input)) => &input[..],
        Some(_) => return Err("`in` is not a list".into()),
    };
    let output = op.get("out").unwrap_or(&Value::Null);
    let client = string_field("client")?;
    let key = string_field("key")?;
    Ok(RawOp {
        id,
        client,
        key,
        f,
        input,
        output,
        call_position: call,
        return_position: ret,
        status,
    })
}

struct OpInterpreter {
    data_model: JsonlModel,
    nil_is_absent: bool,
}

impl OpInterpreter {
    fn build_history_ops(&self, init: &Value, ops: &[RawOp<'_>]) -> Result<HistoryOps, Invalid> {
        if self.data_model == JsonlModel::Kafka {
            return Ok(HistoryOps::Kafka(self.parse_kafka_ops(ops)?));
        }
        let at = |i: usize| move |why| format!("op {}: {why}", i + 1);
        let mut parts: BTreeMap<Option<&str>, Subhistory> = BTreeMap::new();
        for (i, op) in ops.iter().enumerate() {
            let action = self.parse_action(op).map_err(at(i))?;
            let key = op.key.as_deref();
            let init = self.initial_value(init, key)?;
            let empty = || Subhistory { key: key.map(str::to_string), init, ops: Vec::new() };
            let part = parts.entry(key).or_insert_with(empty);
            part.ops.push(op.as_op(action));
        }
        if parts.is_empty() {
            self.initial_value(init, None)?;
        }
        Ok(HistoryOps::Parts(parts.into_values().collect()))
    }

    fn initial_value(&self, init: &Value, key: Option<&str>) -> Result<Datum, Invalid> {
        let init = match (init, key) {
            (Value::Object(keys), Some(key)) => keys.get(key).unwrap_or(&Value::Null),
            (init, _) => init,
        };
        match (self.data_model, init) {
            (JsonlModel::Log, Value::Null) => Ok(Datum::List(Vec::new())),
            (JsonlModel::Log, Value::Array(_)) => Ok(Datum::of(init)),
            (JsonlModel::Log, other) => {
                Err(invalid!("`init` is {other}; the initial value of a log must be a list"))
            }
            (_, init) => Ok(Datum::of(init)),
        }
    }

    /// Returns the operation's arguments, or an error unless there are exactly `N`.
    fn exact_arguments<'a, const N: usize>(
        &self,
        op: &RawOp<'a>,
    ) -> Result<&'a [Value; N], String> {
        let count = op.input.len();
        op.input.try_into().map_err(|_| format!("`{}` takes {N} values in `in`, not {count}", op.f))
    }

    fn unknown_op_error<T>(&self, f: &str) -> Result<T, Invalid> {
        let all = self.data_model.op_names().join(", ");
        Err(invalid!("unknown operation `{f}` for this model; expected one of {all}"))
    }

    fn parse_action(&self, op: &RawOp<'_>) -> Result<Action, Invalid> {
        if !self.data_model.op_names().contains(&op.f) {
            return self.unknown_op_error(op.f);
        }
        match op.f {
            "read" | "get" => {
                self.exact_arguments::<0>(op)?;
                self.parse_read(op)
            }
            "write" | "put" => {
                let [value] = self.exact_arguments(op)?;
                Ok(Action::Write(Datum::of(value)))
            }
            "append" => {
                let [item] = self.exact_arguments(op)?;
                Ok(Action::Append(Datum::of(item), self.parse_append_position(op)?))
            }
            _ => {
                let [old, new] = self.exact_arguments(op)?;
                let done = match op.output {
                    Value::Bool(done) => Some(*done),
                    Value::Null => None,
                    _ if !op.is_ok() => None,
                    other => return Err(invalid!("a cas must return true or false, not {other}")),
                };
                Ok(Action::Cas(Datum::of(old), Datum::of(new), done))
            }
        }
    }

    fn parse_read(&self, op: &RawOp<'_>) -> Result<Action, Invalid> {
        let found = match (self.data_model, op.output) {
            _ if !op.is_ok() => None,
            (_, Value::Null) if !self.nil_is_absent => None,
            (JsonlModel::Log, Value::Null) => Some(Datum::List(Vec::new())),
            (JsonlModel::Log, Value::Array(_)) => Some(Datum::of(op.output)),
            (JsonlModel::Log, other) => {
                return Err(invalid!("a log read must return a list, not {other}"));
            }
            (_, out) => Some(Datum::of(out)),
        };
        Ok(Action::Read(found))
    }

    fn parse_append_position(&self, op: &RawOp<'_>) -> Result<Option<u64>, Invalid> {
        if self.data_model != JsonlModel::Log || !op.is_ok() || op.output.is_null() {
            return Ok(None);
        }
        let position = op.output.as_u64().map(Some);
        position.ok_or(invalid!("an append must return a non-negative position, not {}", op.output))
    }

    /// Parses Kafka operations. If keys are topics, each partition name is prefixed with its topic.
    fn parse_kafka_ops(&self, ops: &[RawOp<'_>]) -> Result<Vec<KafkaOp>, Invalid> {
        let read = |(i, op)| self.parse_kafka_op(op).map_err(|why| invalid!("op {}: {why}", i + 1));
        let mut read: Vec<KafkaOp> = ops.iter().enumerate().map(read).collect::<Result<_, _>>()?;
        let named = |keyed: bool| {
            let those = ops.iter().zip(&read).filter(|(op, _)| op.key.is_some() == keyed);
            those.flat_map(|(_, op)| op.action.partitions()).collect::<BTreeSet<&str>>()
        };
        if named(true).is_disjoint(&named(false)) {
            for (op, raw) in read.iter_mut().zip(ops) {
                raw.key.iter().for_each(|topic| op.action.prefix_with_topic(topic));
            }
        }
        Ok(read)
    }

    fn parse_kafka_op(&self, op: &RawOp<'_>) -> Result<KafkaOp, Invalid> {
        let action = match op.f {
            "send" => {
                let [partition, value] = self.exact_arguments(op)?;
                // Clients report -1 or -1001 when the broker returned no offset, as with acks=0.
                let none =
                    op.output.is_null() || op.output.as_i64().is_some_and(|offset| offset < 0);
                let has_offset = op.is_ok() && !none;
                let offset = has_offset.then(|| parse_offset(op.output)).transpose()?;
                kafka::Action::Send(parse_kafka_partition(partition)?, Datum::of(value), offset)
            }
            "poll" => {
                self.exact_arguments::<0>(op)?;
                kafka::Action::Poll(if op.is_ok() { parse_polled_records(op)? } else { Vec::new() })
            }
            other => return self.unknown_op_error(other),
        };
        Ok(op.as_op(action))
    }
}

fn parse_kafka_partition(value: &Value) -> Result<String, Invalid> {
    match value {
        Value::String(text) => Ok(text.clone()),
        Value::Number(n) => Ok(n.to_string()),
        other => Err(invalid!("invalid partition {other}; expected a string or a number")),
    }
}

/// Parses a non-negative integer offset.
fn parse_offset(value: &Value) -> Result<i64, Invalid> {
    let offset = value.as_i64().filter(|offset| *offset >= 0);
    offset.ok_or(invalid!(
        "invalid offset {value}; expected a non-negative integer, or null for none"
    ))
}

fn parse_polled_records(op: &RawOp<'_>) -> Result<Vec<(String, i64, Datum)>, Invalid> {
    let wrong = || "a poll must return a list of [partition, offset, value]".into();
    match op.output {
        Value::Null => Ok(Vec::new()),
        Value::Array(records) => {
            let record = |record: &Value| {
                let Some([partition, at, value]) = record.as_array().map(Vec::as_slice) else {
                    return Err(wrong());
                };
                Ok((parse_kafka_partition(partition)?, parse_offset(at)?, Datum::of(value)))
            };
            records.iter().map(record).collect()
        }
        _ => Err(wrong()),
    }
}
