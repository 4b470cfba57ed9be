//! Parses one line of a client's output. A line is one of three things: an operation, ordinary output, or
//! something that looks like an operation and is not valid. The last is an error, because ignoring it would
//! leave the operation unchecked.
//!
//! Two forms are operations. An *event* is Jepsen's, in JSON or EDN: `{"type": "invoke", "f": "read", ..}`.
//! The *short form* reports a whole operation after the fact: `{"f": "write", "key": "a", "in": 1}`.

use host::settings::nearest;
use judge::Datum;
use judge::recorded::{Entry, Kind};
use programs::Request;
use serde_json::{Map, Value};

/// An operation as a client printed it.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Printed {
    /// An invocation or a completion.
    Event(Entry),
    /// A whole operation in the short form.
    Short { request: Request, kind: Kind, output: Datum },
}

const EXPECTED: &str = concat!(
    "expected one JSON object or EDN map on a line of its own, such as ",
    r#"{"type": "invoke", "process": 0, "f": "write", "key": "a", "value": 1}"#
);
const EVENT_TYPES: [&str; 4] = ["invoke", "ok", "fail", "info"];
/// Field names that a short-form read may use by mistake instead of `out`. If it has none of them,
/// a missing `out` means null.
const RESULT_FIELDS: [&str; 9] =
    ["in", "value", "val", "v", "result", "res", "output", "got", "data"];

/// Parses a line. Returns its operation, `None` for ordinary output, or an error if the operation
/// is invalid.
pub(super) fn parse(line: &str, is_stdout: bool) -> Result<Option<Printed>, String> {
    let line = line.trim_start_matches('\u{feff}').trim();
    if let Some(object) = json_object(line) {
        if is_operation(&object) {
            return json_operation(line, &object);
        }
        // Go's encoding/json keeps the capitals of a struct's fields.
        let lowercase =
            object.into_iter().map(|(name, value)| (name.to_lowercase(), value)).collect();
        let why = "field names are in lower case: `type`, `process`, `f`, `key`, `value`";
        return if is_operation(&lowercase) { Err(why.to_string()) } else { Ok(None) };
    }
    let marks = [":f ", ":type :invoke", ":type :ok"];
    let is_edn = line.starts_with(['{', '#']) && marks.iter().any(|mark| line.contains(mark));
    if is_edn {
        return event(line);
    }
    // stderr has tracebacks and shell traces, which quote the code that prints operations.
    if (line.starts_with('{') && has_f_field(line)) || (is_stdout && is_misplaced(line)) {
        return Err(format!("the line is not valid JSON; {EXPECTED}"));
    }
    Ok(None)
}

fn json_object(text: &str) -> Option<Map<String, Value>> {
    text.starts_with('{').then(|| serde_json::from_str(text).ok())?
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
fn has_f_field(text: &str) -> bool {
    let spellings = ["\"f\"", "'f'", "{f:", " f: ", ",f:", ":f=>"];
    spellings.iter().any(|spelling| text.contains(spelling))
}

/// Whether a line is part of a pretty-printed operation, or contains an operation after a prefix or
/// in an array.
fn is_misplaced(line: &str) -> bool {
    let is_field =
        ["\"f\":", "\"f\" :", "'f':", "f: '"].iter().any(|field| line.starts_with(field));
    let rest = line.find('{').map_or("", |start| &line[start..]);
    let is_list = line.starts_with('[') && line.ends_with("}]") && has_f_field(line);
    is_field
        || is_list
        || json_object(rest).is_some_and(|o| o.contains_key("f") && is_operation(&o))
}

fn json_operation(line: &str, object: &Map<String, Value>) -> Result<Option<Printed>, String> {
    let is_short = object.contains_key("in") || object.contains_key("out");
    if event_type(object).is_none() && (is_short || !object.contains_key("type")) {
        return short_form(object).map(Some);
    }
    // If a misspelt `key` were ignored, all operations would be checked against the same register.
    let is_like_key = |name: &&String| nearest(name, ["key"]).is_some();
    if let Some(name) = object.keys().find(is_like_key).filter(|_| !object.contains_key("key")) {
        return Err(format!("there is no field `{name}`; the key goes into `key`"));
    }
    event(line)
}

fn event(line: &str) -> Result<Option<Printed>, String> {
    let Some(mut entry) = Entry::parse(line)? else { return Ok(None) };
    entry.key = entry.key.map(normalise_numbers);
    entry.value = normalise_numbers(entry.value);
    Ok(Some(Printed::Event(entry)))
}

fn short_form(object: &Map<String, Value>) -> Result<Printed, String> {
    let field = |name: &str| object.get(name).filter(|value| !value.is_null()).map(short_value);
    let f = object.get("f").and_then(Value::as_str);
    let f = f.ok_or("`f` is missing; expected \"write\", \"read\", \"cas\" or \"delete\"")?;
    let kind = status(object.get("status"))?;
    let key = field("key").ok_or("`key` is missing")?;
    let (f, input, output) = match f {
        "write" | "put" => {
            let input = field("in").ok_or("a write has no `in`, the value that was written")?;
            ("write", input, Datum::Absent)
        }
        "read" | "get" => {
            let stray = object.keys().find(|name| {
                let name = name.to_lowercase();
                RESULT_FIELDS.contains(&name.as_str())
                    || (name.len() > 2 && nearest(&name, ["out"]).is_some())
            });
            if let Some(name) = stray.filter(|_| kind == Kind::Ok && !object.contains_key("out")) {
                return Err(format!(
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
                return Err("`out` of a cas is true or false: whether it swapped".to_string());
            }
            ("cas", Datum::List(pair.iter().map(short_value).collect()), swapped)
        }
        "delete" => ("delete", Datum::Absent, Datum::Absent),
        other => {
            return Err(format!(
                "`f` is {other:?}; without `type` it is \"write\", \"read\", \"cas\" or \"delete\", and \
                 other operations need an \"invoke\" line and a completion"
            ));
        }
    };
    let mut request = Request::new(f, Some(key), input);
    request.process =
        field("process").or(field("client")).map(|p| p.to_string()).unwrap_or_default();
    Ok(Printed::Short { request, kind, output })
}

fn status(status: Option<&Value>) -> Result<Kind, String> {
    let Some(status) = status.filter(|status| !status.is_null()) else { return Ok(Kind::Ok) };
    // Any other status means an unknown outcome. That is safe unless the client meant success.
    let success = ["ok", "okay", "success", "succeeded", "done", "acked"];
    match status.as_str() {
        Some("ok") => Ok(Kind::Ok),
        Some("fail") => Ok(Kind::Fail),
        Some(word) if !success.contains(&word.to_lowercase().as_str()) => Ok(Kind::Info),
        None if *status == true || matches!(status.as_u64(), Some(200..=299)) => Ok(Kind::Ok),
        _ => Err(format!("`status` is {status}; expected \"ok\", \"fail\" or \"info\"")),
    }
}

/// In the short form a value equals its own JSON text, because many servers return every value as a string.
fn short_value(value: &Value) -> Datum {
    let spelled = value.as_str().and_then(|text| {
        let parsed: Value = serde_json::from_str(text).ok()?;
        let canonical = parsed.to_string();
        (canonical == text && !parsed.is_string() && !parsed.is_null()).then_some(parsed)
    });
    normalise_numbers(Datum::of(spelled.as_ref().unwrap_or(value)))
}

/// Converts strings that spell an integer to integers, at any depth, so that `"7"` equals `7`.
fn normalise_numbers(value: Datum) -> Datum {
    match value {
        Datum::Text(text) => match text.parse::<i64>() {
            Ok(number) if number.to_string() == text => Datum::Int(number),
            _ => Datum::Text(text),
        },
        Datum::List(items) => Datum::List(items.into_iter().map(normalise_numbers).collect()),
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn short(line: &str) -> (String, Kind) {
        match parse(line, true) {
            Ok(Some(Printed::Short { request, kind, output })) => {
                (request.describe_result(kind, &output), kind)
            }
            other => panic!("{line}: {other:?}"),
        }
    }

    #[test]
    fn the_short_form_is_a_whole_operation() {
        assert_eq!(
            short(r#"{"f": "put", "key": "a", "in": 1}"#),
            (r#"write "a" = 1"#.into(), Kind::Ok)
        );
        assert_eq!(short("\u{feff}{\"f\":\"read\",\"key\":7,\"ts\":1}\r").0, "read 7 -> null");
        assert_eq!(
            short(r#"{"f":"write","key":"a","in":1,"status":"indeterminate"}"#).1,
            Kind::Info
        );
        assert!(short(r#"{"f":"cas","key":"a","in":[1,2],"out":false}"#).0.ends_with("-> false"));
    }

    #[test]
    fn a_number_equals_its_text() {
        let read =
            |out: &str| parse(&format!(r#"{{"f": "read", "key": "a", "out": {out}}}"#), true);
        assert_eq!(read("7"), read(r#""7""#));
        assert_eq!(read("[1.5]"), read(r#""[1.5]""#));
        assert_ne!(read("7"), read(r#""07""#));
        assert_ne!(read("null"), read(r#""null""#));
    }

    #[test]
    fn json_and_edn_events_are_the_same() {
        let json = r#"{"type": "invoke", "process": 0, "f": "cas", "key": "k", "value": [1, "2"]}"#;
        let edn = r#"{:type :invoke, :process 0, :f :cas, :key "k", :value [1 2]}"#;
        assert!(matches!(parse(json, true), Ok(Some(Printed::Event(_)))));
        assert_eq!(parse(json, true), parse(edn, true));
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
            assert_eq!(parse(line, true), Ok(None), "{line}");
        }
        assert_eq!(parse(r#""f": "write","#, false), Ok(None));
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
            let error = parse(line, true).expect_err(line);
            assert!(error.contains(why), "{line}: {error}");
        }
    }

    proptest! {
        /// A line that starts like an operation is never silently ignored, whatever follows.
        #[test]
        fn corrupt_operation_is_parsed_or_rejected(tail in "[ -~]{0,30}", cut in 28usize..36) {
            let line = format!("{}{tail}", &r#"{"f": "write", "key": "a", "in": 12}"#[..cut]);
            prop_assert_ne!(parse(&line, true), Ok(None));
        }

        #[test]
        fn no_line_panics(line in r#"[{}\[\]":,# a-f0-9\\é]{0,40}"#) {
            let _ = parse(&line, true);
        }
    }
}
