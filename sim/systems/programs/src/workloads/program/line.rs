//! Parses one line of a client's output. A line is one of three things: an operation, ordinary
//! output, or something that looks like an operation and is not valid. The last is an error,
//! because ignoring it would leave the operation unchecked.
//!
//! Two forms are operations. An *event* is Jepsen's, in JSON or EDN: `{"type": "invoke", "f":
//! "read", ..}`. The *short form* reports a whole operation after the fact: `{"f": "write", "key":
//! "a", "in": 1}`.

use host::settings::suggest_spelling;
use judge::Datum;
use judge::recorded::{JepsenEvent, JepsenEventType};
use programs::Request;
use serde_json::{Map, Value};
use util::{Invalid, invalid};

/// An operation as a client printed it.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum PrintedOperation {
    /// An invocation or a completion.
    Event(JepsenEvent),
    /// A whole operation in the short form.
    ShortForm { request: Request, status: JepsenEventType, output: Datum },
}

const EXPECTED_FORMAT_HINT: &str = concat!(
    "expected one JSON object or EDN map on a line of its own, such as ",
    r#"{"type": "invoke", "process": 0, "f": "write", "key": "a", "value": 1}"#
);
const EVENT_TYPES: [&str; 4] = ["invoke", "ok", "fail", "info"];
/// Field names that a short-form read may use by mistake instead of `out`. If it has none of them,
/// a missing `out` means null.
const MISTAKEN_RESULT_FIELDS: [&str; 9] =
    ["in", "value", "val", "v", "result", "res", "output", "got", "data"];

/// Parses a line. Returns its operation, `None` for ordinary output, or an error if the operation
/// is invalid.
pub(super) fn parse_operation_line(
    line: &str,
    is_stdout: bool,
) -> Result<Option<PrintedOperation>, Invalid> {
    let line = line.trim_start_matches('\u{feff}').trim();
    if let Some(object) = parse_json_object(line) {
        if is_operation(&object) {
            return parse_json_operation(line, &object);
        }
        // Go's encoding/json keeps the capitals of a struct's fields.
        let lowercase =
            object.into_iter().map(|(name, value)| (name.to_lowercase(), value)).collect();
        let why = "field names are in lower case: `type`, `process`, `f`, `key`, `value`";
        return if is_operation(&lowercase) { Err(why.to_string().into()) } else { Ok(None) };
    }
    let marks = [":f ", ":type :invoke", ":type :ok"];
    let is_edn = line.starts_with(['{', '#']) && marks.iter().any(|mark| line.contains(mark));
    if is_edn {
        return parse_event_line(line);
    }
    // stderr has tracebacks and shell traces, which quote the code that prints operations.
    if (line.starts_with('{') && has_function_field(line))
        || (is_stdout && is_wrapped_or_split_op(line))
    {
        return Err(invalid!("the line is not valid JSON; {EXPECTED_FORMAT_HINT}"));
    }
    Ok(None)
}

fn parse_json_object(text: &str) -> Option<Map<String, Value>> {
    text.starts_with('{').then(|| serde_json::from_value(judge::parse_json(text).ok()?).ok())?
}

/// Distinguishes an operation, valid or not, from a structured log line.
fn is_operation(object: &Map<String, Value>) -> bool {
    let has_any = |names: &[&str]| names.iter().any(|name| object.contains_key(*name));
    let has_argument = has_any(&["in", "out", "value"]);
    if has_any(&["f"]) {
        return has_argument || has_any(&["key", "type"]);
    }
    let is_log = has_any(&["level", "msg", "message"]);
    let has_subject = has_any(&["key"]) || event_type(object).is_some();
    let is_invocation = event_type(object) == Some("invoke");
    !is_log && (is_invocation || (has_subject && (has_argument || has_any(&["process"]))))
}

fn event_type(object: &Map<String, Value>) -> Option<&str> {
    object.get("type")?.as_str().filter(|word| EVENT_TYPES.contains(&word.trim_start_matches(':')))
}

/// Whether `text` has a field `f`, in the syntax of JSON, Python, JavaScript or Ruby.
fn has_function_field(text: &str) -> bool {
    let spellings = ["\"f\"", "'f'", "{f:", " f: ", ",f:", ":f=>"];
    spellings.iter().any(|spelling| text.contains(spelling))
}

/// Whether a line is part of a pretty-printed operation, or contains an operation after a prefix or
/// in an array.
fn is_wrapped_or_split_op(line: &str) -> bool {
    let is_field =
        ["\"f\":", "\"f\" :", "'f':", "f: '"].iter().any(|field| line.starts_with(field));
    let rest = line.find('{').map_or("", |start| &line[start..]);
    let is_list = line.starts_with('[') && line.ends_with("}]") && has_function_field(line);
    is_field
        || is_list
        || parse_json_object(rest).is_some_and(|o| o.contains_key("f") && is_operation(&o))
}

fn parse_json_operation(
    line: &str,
    object: &Map<String, Value>,
) -> Result<Option<PrintedOperation>, Invalid> {
    let is_short = object.contains_key("in") || object.contains_key("out");
    if event_type(object).is_none() && (is_short || !object.contains_key("type")) {
        return parse_short_form_op(object).map(Some);
    }
    // If a misspelt `key` were ignored, all operations would be checked against the same register.
    let is_like_key = |name: &&String| suggest_spelling(name, ["key"]).is_some();
    if let Some(name) = object.keys().find(is_like_key).filter(|_| !object.contains_key("key")) {
        return Err(invalid!("there is no field `{name}`; the key goes into `key`"));
    }
    parse_event_line(line)
}

fn parse_event_line(line: &str) -> Result<Option<PrintedOperation>, Invalid> {
    let Some(mut entry) = JepsenEvent::parse(line)? else { return Ok(None) };
    entry.key = entry.key.map(coerce_integer_strings);
    entry.value = coerce_integer_strings(entry.value);
    Ok(Some(PrintedOperation::Event(entry)))
}

fn parse_short_form_op(object: &Map<String, Value>) -> Result<PrintedOperation, Invalid> {
    let field =
        |name: &str| object.get(name).filter(|value| !value.is_null()).map(short_form_datum);
    let f = object.get("f").and_then(Value::as_str);
    let f = f.ok_or("`f` is missing; expected \"write\", \"read\", \"cas\" or \"delete\"")?;
    let kind = parse_op_status(object.get("status"))?;
    let key = field("key").ok_or("`key` is missing")?;
    let (f, input, output) = match f {
        "write" | "put" => {
            let input = field("in").ok_or("a write has no `in`, the value that was written")?;
            ("write", input, Datum::Absent)
        }
        "read" | "get" => {
            let stray = object.keys().find(|name| {
                let name = name.to_lowercase();
                MISTAKEN_RESULT_FIELDS.contains(&name.as_str())
                    || (name.len() > 2 && suggest_spelling(&name, ["out"]).is_some())
            });
            if let Some(name) =
                stray.filter(|_| kind == JepsenEventType::Ok && !object.contains_key("out"))
            {
                return Err(invalid!(
                    "a read has `{name}` but no `out`, the value that was read or null"
                ));
            }
            ("read", Datum::Absent, field("out").unwrap_or(Datum::Absent))
        }
        "cas" => {
            let pair = object.get("in").and_then(Value::as_array).filter(|pair| pair.len() == 2);
            let pair = pair.ok_or("a cas has no `in`, which is [expected, new]")?;
            let swapped = field("out").unwrap_or(Datum::Bool(true));
            if !matches!(swapped, Datum::Bool(_)) {
                return Err("`out` of a cas is true or false: whether it swapped".into());
            }
            ("cas", Datum::List(pair.iter().map(short_form_datum).collect()), swapped)
        }
        "delete" => ("delete", Datum::Absent, Datum::Absent),
        other => {
            return Err(invalid!(
                "`f` is {other:?}; without `type` it is \"write\", \"read\", \"cas\" or \"delete\", and \
                 other operations need an \"invoke\" line and a completion"
            ));
        }
    };
    let mut request = Request::new(f, Some(key), input);
    request.process =
        field("process").or(field("client")).map(|p| p.to_string()).unwrap_or_default();
    Ok(PrintedOperation::ShortForm { request, status: kind, output })
}

fn parse_op_status(status: Option<&Value>) -> Result<JepsenEventType, Invalid> {
    let Some(status) = status.filter(|status| !status.is_null()) else {
        return Ok(JepsenEventType::Ok);
    };
    // Any other status means an unknown outcome. That is safe unless the client meant success.
    let success = ["ok", "okay", "success", "succeeded", "done", "acked"];
    match status.as_str() {
        Some("ok") => Ok(JepsenEventType::Ok),
        Some("fail") => Ok(JepsenEventType::Fail),
        Some(word) if !success.contains(&word.to_lowercase().as_str()) => Ok(JepsenEventType::Info),
        None if *status == true || matches!(status.as_u64(), Some(200..=299)) => {
            Ok(JepsenEventType::Ok)
        }
        _ => Err(invalid!("`status` is {status}; expected \"ok\", \"fail\" or \"info\"")),
    }
}

/// In the short form a value equals its own JSON text, because many servers return every value as a
/// string.
fn short_form_datum(value: &Value) -> Datum {
    let spelled = value.as_str().and_then(|text| {
        let parsed: Value = serde_json::from_str(text).ok()?;
        let canonical = parsed.to_string();
        (canonical == text && !parsed.is_string() && !parsed.is_null()).then_some(parsed)
    });
    coerce_integer_strings(Datum::of(spelled.as_ref().unwrap_or(value)))
}

/// Converts strings that spell an integer to integers, at any depth, so that `"7"` equals `7`.
fn coerce_integer_strings(value: Datum) -> Datum {
    match value {
        Datum::Text(text) => match text.parse::<i64>() {
            Ok(number) if number.to_string() == text => Datum::Int(number),
            _ => Datum::Text(text),
        },
        Datum::List(items) => Datum::List(items.into_iter().map(coerce_integer_strings).collect()),
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn parse_and_describe_op(line: &str) -> (String, JepsenEventType) {
        match parse_operation_line(line, true) {
            Ok(Some(PrintedOperation::ShortForm { request, status, output })) => {
                (request.describe_result(status, &output), status)
            }
            other => panic!("{line}: {other:?}"),
        }
    }

    #[test]
    fn the_short_form_is_a_whole_operation() {
        assert_eq!(
            parse_and_describe_op(r#"{"f": "put", "key": "a", "in": 1}"#),
            (r#"write "a" = 1"#.into(), JepsenEventType::Ok)
        );
        assert_eq!(
            parse_and_describe_op("\u{feff}{\"f\":\"read\",\"key\":7,\"ts\":1}\r").0,
            "read 7 -> null"
        );
        assert_eq!(
            parse_and_describe_op(r#"{"f":"write","key":"a","in":1,"status":"indeterminate"}"#).1,
            JepsenEventType::Info
        );
        assert!(
            parse_and_describe_op(r#"{"f":"cas","key":"a","in":[1,2],"out":false}"#)
                .0
                .ends_with("-> false")
        );
    }

    #[test]
    fn a_number_equals_its_text() {
        let read = |out: &str| {
            parse_operation_line(&format!(r#"{{"f": "read", "key": "a", "out": {out}}}"#), true)
        };
        assert_eq!(read("7"), read(r#""7""#));
        assert_eq!(read("[1.5]"), read(r#""[1.5]""#));
        assert_ne!(read("7"), read(r#""07""#));
        assert_ne!(read("null"), read(r#""null""#));
    }

    #[test]
    fn json_and_edn_events_are_the_same() {
        let json = r#"{"type": "invoke", "process": 0, "f": "cas", "key": "k", "value": [1, "2"]}"#;
        let edn = r#"{:type :invoke, :process 0, :f :cas, :key "k", :value [1 2]}"#;
        assert!(matches!(parse_operation_line(json, true), Ok(Some(PrintedOperation::Event(_)))));
        assert_eq!(parse_operation_line(json, true), parse_operation_line(edn, true));
    }

    #[test]
    fn logs_and_tracebacks_are_ordinary_output() {
        for line in [
            "",
            "hello",
            "{:type :connected}",
            "{",
            r#"{"level": "info", "f": "main.go", "msg": "up"}"#,
            r#"{"type": "info", "message": "connected"}"#,
            r#"{"level": "debug", "key": "a", "value": 1}"#,
            r#"print(json.dumps({"f": "write", "key": "a", "in": 1}))"#,
            r#"+ echo '{"f": "write", "key": "a", "in": 1}'"#,
        ] {
            assert_eq!(parse_operation_line(line, true), Ok(None), "{line}");
        }
        assert_eq!(parse_operation_line(r#""f": "write","#, false), Ok(None));
    }

    #[test]
    fn invalid_operation_error_names_the_expected_form() {
        for (line, why) in [
            ("{'f': 'write', 'key': 'a', 'in': 1}", "not valid JSON"),
            ("{ f: 'write', key: 'a', in: 1 }", "not valid JSON"),
            (r#"{"f": "read", "key": "a", "out": }"#, "not valid JSON"),
            (r#"  "f": "write","#, "a line of its own"),
            (r#"INFO {"f": "write", "key": "a", "in": 1}"#, "a line of its own"),
            (r#"[{"f": "write", "key": "a", "in": 1}]"#, "a line of its own"),
            (r#"{"f": "wrote", "key": "a", "in": 1}"#, r#"`f` is "wrote""#),
            (r#"{"f": "write", "key": "a", "value": 1}"#, "no `in`"),
            (r#"{"f": "read", "key": "a", "value": 1}"#, "has `value` but no `out`"),
            (r#"{"op": "write", "key": "a", "in": 1}"#, "`f` is missing"),
            (r#"{"F": "write", "Key": "a", "In": 1}"#, "lower case"),
            (r#"{"f": "write", "in": 1}"#, "`key` is missing"),
            (r#"{"f": "write", "key": "a", "in": 1, "status": "OK"}"#, "`status` is \"OK\""),
            (r#"{"f": "cas", "key": "a", "in": 1}"#, "[expected, new]"),
            (r#"{"type": "invoke", "f": "read", "Key": "a"}"#, "no field `Key`"),
            (r#"{"type": "start", "f": "read", "key": "a"}"#, "start"),
        ] {
            let error = parse_operation_line(line, true).expect_err(line);
            assert!(error.contains(why), "{line}: {error}");
        }
    }

    proptest! {
        /// A line that starts like an operation is never silently ignored, whatever follows.
        #[test]
        fn corrupt_operation_is_parsed_or_rejected(tail in "[ -~]{0,30}", cut in 28usize..36) {
            let line = format!("{}{tail}", &r#"{"f": "write", "key": "a", "in": 12}"#[..cut]);
            prop_assert_ne!(parse_operation_line(&line, true), Ok(None));
        }

        #[test]
        fn no_line_panics(line in r#"[{}\[\]":,# a-f0-9\\é]{0,40}"#) {
            let _ = parse_operation_line(&line, true);
        }
    }
}
