//! One event of a Jepsen history: an invocation or a completion. It is parsed from one line of JSON
//! or EDN, and printed as one line of EDN. Both syntaxes go through the same field extraction, so
//! an event means the same in either.

use util::{Invalid, invalid};

use super::edn::{EdnParser, abbreviated_edn, as_pair, collection_items, symbol_text, to_edn};
use super::picture::escape_and_truncate;
use super::{json, print};
use crate::datum::Datum;

/// Operations whose invocation needs a value. If a misspelt `value` were accepted, any history
/// would pass.
const OPS_NEEDING_INPUT: [&str; 8] =
    ["write", "put", "cas", "add", "append", "enqueue", "send", "txn"];
/// Operations whose `ok` completion needs a `value` field.
const OPS_NEEDING_OUTPUT: [&str; 8] =
    ["read", "get", "dequeue", "poll", "drain", "txn", "range", "scan"];

/// The `:type` of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JepsenEventType {
    /// The operation starts.
    Invoke,
    /// The operation took effect.
    Ok,
    /// The operation did not take effect, and never will.
    Fail,
    /// The operation may take effect at any later time, or never.
    Info,
}

impl JepsenEventType {
    /// The name in a history, without a colon.
    pub fn as_str(self) -> &'static str {
        match self {
            JepsenEventType::Invoke => "invoke",
            JepsenEventType::Ok => "ok",
            JepsenEventType::Fail => "fail",
            JepsenEventType::Info => "info",
        }
    }

    pub(crate) fn from_name(name: &str) -> Result<JepsenEventType, Invalid> {
        let all = [
            JepsenEventType::Invoke,
            JepsenEventType::Ok,
            JepsenEventType::Fail,
            JepsenEventType::Info,
        ];
        let kind = all.into_iter().find(|kind| kind.as_str() == name);
        kind.ok_or_else(|| {
            invalid!(
                "unknown type `{}`; expected invoke, ok, fail or info",
                escape_and_truncate(name, 24)
            )
        })
    }
}

/// One event of a Jepsen history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JepsenEvent {
    /// `:type`.
    pub kind: JepsenEventType,
    /// `:process`, which pairs a completion with its invocation.
    pub process: Option<String>,
    /// `:f`, the name of the operation, without a colon.
    pub f: String,
    /// `:key`, which distinguishes independent objects.
    pub key: Option<Datum>,
    /// `:value`: the argument of an invocation, or the result of a completion.
    pub value: Datum,
    /// `:index`. Reports name an operation by the index of its invocation.
    pub index: Option<i64>,
    /// `:time`, in nanoseconds. It is printed, and never used for ordering.
    pub time_ns: Option<u64>,
    /// `:final?`: the operation belongs to the read-back at the end of a test.
    pub is_final: bool,
    /// `:after`, on an invocation: the operation takes effect after the one invoked with this
    /// `:index`.
    pub predecessor_index: Option<i64>,
    /// `:seek-to-beginning?`, on an `assign`: the consumer rewinds all of its partitions.
    pub seeks_to_beginning: bool,
}

impl JepsenEvent {
    /// An event with no process, key or value.
    pub fn new(kind: JepsenEventType, f: &str) -> JepsenEvent {
        JepsenEvent {
            kind,
            process: None,
            f: f.to_string(),
            key: None,
            value: Datum::Absent,
            index: None,
            time_ns: None,
            is_final: false,
            predecessor_index: None,
            seeks_to_beginning: false,
        }
    }

    /// Parses one line of a history. An error is one sentence with the problem and the expected
    /// input.
    pub fn parse(line: &str) -> Result<Option<JepsenEvent>, Invalid> {
        let fields = EventFields::of(parse_single_map(line.trim())?);
        let has_f = fields.has("f");
        let has_value = fields.has("value");
        let Some(entry) = fields.into_event()? else { return Ok(None) };
        if !has_f {
            return Err("an operation without `f`; expected its name, such as `read`".into());
        }
        entry.require_invoke_argument()?;
        if entry.kind == JepsenEventType::Ok
            && !has_value
            && OPS_NEEDING_OUTPUT.contains(&entry.f.as_str())
        {
            return Err(invalid!(
                "a `{}` completed `ok` without `value`; expected its result, or null if it found nothing",
                entry.f
            ));
        }
        Ok(Some(entry))
    }

    /// The event as one line of EDN, without a newline.
    pub fn to_edn(&self) -> String {
        let mut fields = Vec::new();
        fields.extend(self.index.map(|index| format!(":index {index}")));
        fields.extend(self.time_ns.map(|time| format!(":time {time}")));
        fields.push(format!(":type :{}", self.kind.as_str()));
        fields.extend(
            self.process.iter().map(|name| format!(":process {}", print::format_process(name))),
        );
        fields.push(format!(":f {}", print::format_keyword(&self.f)));
        fields.extend(self.key.iter().map(|key| format!(":key {}", print::format_value(key))));
        let mut value = self.value.clone();
        keywordize_micro_ops(&self.f, &mut value);
        fields.push(format!(":value {}", print::format_value(&value)));
        fields.extend(self.is_final.then(|| ":final? true".to_string()));
        fields.extend(self.predecessor_index.map(|after| format!(":after {after}")));
        fields.extend(self.seeks_to_beginning.then(|| ":seek-to-beginning? true".to_string()));
        format!("{{{}}}", fields.join(", "))
    }

    /// Rejects an invocation that lacks its argument.
    pub(crate) fn require_invoke_argument(&self) -> Result<(), Invalid> {
        let needed =
            self.kind == JepsenEventType::Invoke && OPS_NEEDING_INPUT.contains(&self.f.as_str());
        if needed && self.value == Datum::Absent {
            let f = &self.f;
            return Err(invalid!(
                "a `{f}` without `:value`; its invocation needs one that is not nil"
            ));
        }
        Ok(())
    }
}

/// The only map in a line of JSON or EDN.
fn parse_single_map(line: &str) -> Result<Datum, Invalid> {
    const EXPECTED_INPUT_HINT: &str = "expected one JSON object or one EDN map";
    if line.strip_prefix('{').is_some_and(|rest| rest.trim_start().starts_with('"')) {
        return json::parse_json_value(line)
            .map_err(|why| invalid!("{why}; {EXPECTED_INPUT_HINT}"));
    }
    let mut parser = EdnParser::default();
    let maps = parser
        .feed_line(line)
        .map_err(|why| invalid!("not JSON or EDN: {why}; {EXPECTED_INPUT_HINT}"))?;
    match <[Datum; 1]>::try_from(maps) {
        Ok([map]) if parser.is_complete() && line.starts_with(['{', '#']) => Ok(map),
        _ => Err(invalid!(
            "`{}` is not an operation; {EXPECTED_INPUT_HINT}",
            escape_and_truncate(line, 48)
        )),
    }
}

/// The `[name value]` pairs of an event's map.
pub(crate) struct EventFields(Vec<Datum>);

impl EventFields {
    pub(crate) fn of(map: Datum) -> EventFields {
        EventFields(if let Datum::List(fields) = map { fields } else { Vec::new() })
    }

    fn index_of(&self, wanted: &str) -> Option<usize> {
        self.0.iter().position(|field| {
            as_pair(field).and_then(|(key, _)| as_keyword_or_string(key)) == Some(wanted)
        })
    }

    fn has(&self, name: &str) -> bool {
        self.index_of(name).is_some()
    }

    /// Removes a field, and returns its value unless that is nil.
    fn take(&mut self, name: &str) -> Option<Datum> {
        let at = self.index_of(name)?;
        let Datum::List(mut field) = self.0.swap_remove(at) else { return None };
        field.pop().filter(|value| *value != Datum::Absent)
    }

    /// The event, or `None` for the nemesis. A missing `f` means `txn`, as in Elle's histories.
    pub(crate) fn into_event(mut self) -> Result<Option<JepsenEvent>, Invalid> {
        let process = self.take("process");
        if process.as_ref().and_then(as_keyword_or_string) == Some("nemesis") {
            return Ok(None);
        }
        let kind = self.take("type");
        let kind = kind.ok_or("an operation without `:type`; expected invoke, ok, fail or info")?;
        let kind = as_keyword_or_string(&kind).map_or_else(
            || JepsenEventType::from_name(&to_edn(&kind)),
            JepsenEventType::from_name,
        )?;
        let f = if self.has("f") {
            let f = self.take("f").unwrap_or(Datum::Absent);
            let wrong =
                || format!("`f` is {}; expected a name, such as `read`", abbreviated_edn(&f));
            as_keyword_or_string(&f).ok_or_else(wrong)?.to_string()
        } else {
            "txn".to_string()
        };
        let mut entry = JepsenEvent::new(kind, &f);
        entry.process = process.map(|process| match process {
            Datum::Text(name) => name,
            other => to_edn(&other),
        });
        entry.key = self.take("key");
        entry.value = self.take("value").unwrap_or(Datum::Absent);
        keywordize_micro_ops(&f, &mut entry.value);
        entry.index = self.take("index").as_ref().and_then(as_integer);
        entry.time_ns = self.take("time").and_then(|time| to_edn(&time).parse().ok());
        let is_final = self.take("final?").or_else(|| self.take("final"));
        entry.is_final = is_final == Some(Datum::Bool(true));
        entry.predecessor_index = self.take("after").as_ref().and_then(as_integer);
        let seeks = self.take("seek-to-beginning?").or_else(|| self.take("seek-to-beginning"));
        entry.seeks_to_beginning = seeks == Some(Datum::Bool(true));
        Ok(Some(entry))
    }
}

fn as_integer(value: &Datum) -> Option<i64> {
    if let Datum::Int(n) = value { Some(*n) } else { None }
}

/// A keyword, symbol or string, without a leading colon.
fn as_keyword_or_string(value: &Datum) -> Option<&str> {
    symbol_text(value).map(|word| word.trim_start_matches(':'))
}

/// Turns the names of micro-operations into keywords: JSON can only spell them as strings.
pub(crate) fn keywordize_micro_ops(f: &str, value: &mut Datum) {
    let is_step = |step: &Datum| match (f, collection_items(step)) {
        ("txn" | "send" | "poll", [first, ..]) => {
            as_keyword_or_string(first).is_some_and(|first| {
                matches!(first, "r" | "w" | "read" | "write" | "append" | "send" | "poll")
            })
        }
        ("read" | "write", [first, _, _]) => as_keyword_or_string(first)
            .is_some_and(|first| matches!(first, "r" | "w" | "read" | "write")),
        _ => false,
    };
    let Datum::List(outer) = value else { return };
    let steps = match outer.as_mut_slice() {
        // The `[key steps]` of an independent object.
        [key, Datum::List(steps)] if !matches!(key, Datum::List(_)) => steps.as_mut_slice(),
        steps => steps,
    };
    if !steps.iter().all(is_step) {
        return;
    }
    for step in steps {
        if let Datum::List(parts) = step
            && let Datum::Text(text) = &parts[0]
        {
            parts[0] = Datum::Other(format!(":{}", text.trim_start_matches(':')));
        }
    }
}
