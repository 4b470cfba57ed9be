//! Assertions inside programs, in the protocol of the Antithesis SDKs: JSON objects that a program
//! appends to a file, one per line.
//!
//! The SDKs write to the file in `ANTITHESIS_SDK_LOCAL_OUTPUT`. Other programs write to `sdk.jsonl`
//! in `ANTITHESIS_OUTPUT_DIR`. Here both are one ordinary file on a tmpfs, so it can be opened,
//! truncated and fsynced in any way, and no disk fault affects it. Each write is parsed as it
//! happens. The SDKs take their random numbers from the language's generator, which the seed
//! already determines.
//!
//! Ignored: guidance and custom events. Sources: antithesis.com/docs/using_antithesis/sdk/fallback,
//! and version 0.4.0 of the Python and Rust SDKs (protocol 1.1.0).

mod lenient;

use std::path::Path;

use events::{Assertion, AssertionEvent, AssertionKind};
use host::program::ReadinessEvent;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value;

use crate::context::Context;
use crate::vfs::Location;
use lenient::to_strict_json;

pub const DIRECTORY: &str = "/run/antithesis";
const FILE: &str = "/run/antithesis/sdk.jsonl";
/// A longer line is rejected.
const LINE_BYTES_MAX: usize = 16 << 20;
/// How much of an assertion's details, or of an invalid line, is quoted.
const QUOTED_CHARS_MAX: usize = 500;

pub fn environment() -> [String; 2] {
    [format!("ANTITHESIS_OUTPUT_DIR={DIRECTORY}"), format!("ANTITHESIS_SDK_LOCAL_OUTPUT={FILE}")]
}

/// One object of the protocol.
#[derive(Deserialize)]
struct Record {
    antithesis_assert: Option<AssertRecord>,
    antithesis_setup: Option<SetupRecord>,
    /// Custom events, which may have any name.
    #[serde(flatten)]
    others: serde_json::Map<String, Value>,
}

impl Record {
    /// Whether it has an assertion whose key is missing or misspelt.
    fn has_stray_assertion(&self) -> bool {
        // A custom event may have some of these names too.
        let is_assertion = |value: &Value| {
            ["assert_type", "must_hit"].iter().all(|field| value.get(field).is_some())
        };
        self.others
            .iter()
            .any(|(key, value)| key == "assert_type" && value.is_string() || is_assertion(value))
    }
}

#[derive(Deserialize)]
struct SetupRecord {
    status: String,
}

#[derive(Deserialize)]
struct AssertRecord {
    assert_type: AssertType,
    /// False for a declaration.
    hit: bool,
    must_hit: bool,
    /// The SDKs for dynamic languages pass on whatever the program gives them.
    condition: Value,
    message: Value,
    #[serde(default)]
    location: Value,
    #[serde(default)]
    details: Value,
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
enum AssertType {
    Always,
    Sometimes,
    Reachability,
}

impl AssertRecord {
    fn into_event(self) -> AssertionEvent {
        let holds = is_truthy(&self.condition);
        let message = self.message.as_str().map_or_else(|| self.message.to_string(), String::from);
        let (kind, is_violated) = match (self.assert_type, self.must_hit) {
            (AssertType::Always, true) => (AssertionKind::Always, !holds),
            (AssertType::Always, false) => (AssertionKind::AlwaysOrUnreachable, !holds),
            (AssertType::Sometimes, _) => (AssertionKind::Sometimes, false),
            (AssertType::Reachability, true) => (AssertionKind::Reachable, false),
            (AssertType::Reachability, false) => (AssertionKind::Unreachable, true),
        };
        let location = describe_location(&self.location);
        let assertion = Assertion::new(kind, message, location);
        if !self.hit || (kind == AssertionKind::Sometimes && !holds) {
            AssertionEvent::Declared { assertion }
        } else if is_violated {
            let is_empty =
                self.details.is_null() || self.details == Value::Object(Default::default());
            let details = if is_empty { String::new() } else { quote(&self.details.to_string()) };
            AssertionEvent::Violated { assertion, details }
        } else {
            AssertionEvent::Held { assertion }
        }
    }
}

/// As in Python. The text `false` is an exception, because a script that quotes it means it.
fn is_truthy(value: &Value) -> bool {
    match value {
        Value::Null => false,
        Value::Bool(holds) => *holds,
        Value::Number(number) => number.as_f64() != Some(0.0),
        Value::String(text) => !text.is_empty() && !text.eq_ignore_ascii_case("false"),
        Value::Array(items) => !items.is_empty(),
        Value::Object(fields) => !fields.is_empty(),
    }
}

fn describe_location(location: &Value) -> String {
    let text = |key| location.get(key)?.as_str().filter(|text| !text.is_empty());
    let line = location.get("begin_line").and_then(Value::as_u64);
    let line = line.map_or(String::new(), |line| format!(":{line}"));
    let function = text("function").map_or(String::new(), |name| format!(" in {name}"));
    text("file").map_or(String::new(), |file| format!("{file}{line}{function}"))
}

fn quote(text: &str) -> String {
    text.trim_end().chars().take(QUOTED_CHARS_MAX).collect()
}

#[derive(Debug, PartialEq)]
enum Report {
    Assertion(AssertionEvent),
    SetupComplete,
}

/// What a process has written to the file since its last newline.
#[derive(Default)]
pub struct AssertionOutput(Vec<u8>);

impl AssertionOutput {
    fn write(&mut self, data: &[u8]) -> Vec<Report> {
        let mut reports = Vec::new();
        for part in data.split_inclusive(|byte| *byte == b'\n') {
            self.0.extend_from_slice(part);
            if part.ends_with(b"\n") || self.0.len() > LINE_BYTES_MAX {
                parse_line(&std::mem::take(&mut self.0), &mut reports);
            }
        }
        // The newline may never come.
        if self.0.trim_ascii_end().ends_with(b"}") && !is_cut_off(&self.0) {
            parse_line(&std::mem::take(&mut self.0), &mut reports);
        }
        reports
    }
}

fn is_cut_off(text: &[u8]) -> bool {
    let json = to_strict_json(text);
    let mut values = serde_json::Deserializer::from_str(&json).into_iter::<IgnoredAny>();
    values.any(|value| value.is_err_and(|error| error.is_eof()))
}

/// A line may have several objects, if threads write the newline separately.
fn parse_line(line: &[u8], reports: &mut Vec<Report>) {
    let reject = |why| {
        let line = quote(&String::from_utf8_lossy(line));
        Report::Assertion(AssertionEvent::Rejected { why, line })
    };
    for record in serde_json::Deserializer::from_str(&to_strict_json(line)).into_iter() {
        match record {
            Ok(Record { antithesis_assert: Some(record), .. }) => {
                reports.push(Report::Assertion(record.into_event()))
            }
            Ok(Record { antithesis_setup: Some(setup), .. }) if setup.status == "complete" => {
                reports.push(Report::SetupComplete)
            }
            Ok(record) if record.has_stray_assertion() => {
                return reports
                    .push(reject("an assertion needs the key `antithesis_assert`".into()));
            }
            Ok(_) => {}
            Err(error) => return reports.push(reject(error.to_string())),
        }
    }
}

/// Emits the events that a write to a regular file reports, if it is the SDKs' file.
pub fn on_file_write(ctx: &Context, file: &Location, data: &[u8]) {
    if file.first_path == Path::new(FILE) {
        let reports = ctx.process().assertion_output.borrow_mut().write(data);
        for report in reports {
            match report {
                Report::Assertion(
                    AssertionEvent::Declared { assertion }
                    | AssertionEvent::Held { assertion }
                    | AssertionEvent::Violated { assertion, .. },
                ) if ctx.machine.ignored_assertions.matches(&assertion.message) => {}
                Report::Assertion(event) => ctx.machine.host.emit(event),
                Report::SetupComplete => ctx.machine.host.emit(ReadinessEvent::SetupComplete),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use host::Event;
    use proptest::prelude::*;

    use super::*;

    fn record(assert_type: &str, must_hit: bool, hit: bool, condition: bool) -> String {
        let fields = serde_json::json!({
            "assert_type": assert_type, "must_hit": must_hit, "hit": hit, "condition": condition,
            "message": "m",
        });
        format!("{{\"antithesis_assert\": {fields}}}\n")
    }

    fn texts(output: &str) -> Vec<String> {
        let text = |report| match report {
            Report::Assertion(event) => event.text(),
            Report::SetupComplete => "setup".to_string(),
        };
        AssertionOutput::default().write(output.as_bytes()).into_iter().map(text).collect()
    }

    #[test]
    fn each_record_has_the_meaning_of_its_function_in_the_sdks() {
        for (line, expected) in [
            (record("always", true, false, false), "declares always"),
            (record("always", true, true, true), "satisfies always"),
            (record("always", true, true, false), "violates always"),
            (record("always", false, true, false), "violates always_or_unreachable"),
            (record("sometimes", true, true, false), "declares sometimes"),
            (record("sometimes", true, true, true), "satisfies sometimes"),
            (record("reachability", true, false, true), "declares reachable"),
            (record("reachability", true, true, true), "satisfies reachable"),
            (record("reachability", false, false, false), "declares unreachable"),
            (record("reachability", false, true, false), "violates unreachable"),
        ] {
            assert_eq!(texts(&line), [format!("{expected} \"m\"")], "{line}");
        }
    }

    #[test]
    fn other_records_are_ignored_and_invalid_ones_are_rejected() {
        let setup = r#"{"antithesis_setup": {"status": "complete"}}"#;
        assert_eq!(texts(&format!("{{\"custom\": 1}}{setup}\r\n\n")), ["setup"]);
        assert!(texts("{\"antithesis_assert\": {}}\n")[0].contains("missing field"));
        assert!(texts(&record("never", true, true, true))[0].contains("unknown variant `never`"));
        let misspelt = record("always", true, true, false).replace("antithesis_", "antithesis-");
        for stray in [&misspelt, "{\"assert_type\": \"always\"}\n"] {
            assert!(texts(stray)[0].contains("needs the key `antithesis_assert`"), "{stray}");
        }
    }

    #[test]
    fn no_details_cost_an_assertion_its_verdict() {
        let deep = "[".repeat(500) + &"]".repeat(500);
        for details in [r#""caf\udce9 \ud83d\ude00""#, "[NaN, -Infinity, 1e999]", "\"\t\"", &deep] {
            for (holds, verb) in [(true, "satisfies"), (false, "violates")] {
                let line = record("always", true, true, holds)
                    .replace("}}", &format!(", \"details\": {details}}}}}"));
                assert!(texts(&line)[0].starts_with(verb), "{line}");
            }
        }
    }

    #[test]
    fn a_condition_need_not_be_a_boolean() {
        for (condition, verb) in [("[1]", "satisfies"), ("null", "violates"), ("0", "violates")] {
            let line = record("always", true, true, false).replace("false", condition);
            assert!(texts(&line)[0].starts_with(verb), "{line}");
        }
    }

    proptest! {
        #[test]
        fn junk_does_not_hide_the_next_line(junk in ".{0,40}") {
            let texts = texts(&format!("{junk}\n{}", record("always", true, true, false)));
            prop_assert_eq!(texts.last().unwrap(), "violates always \"m\"");
        }

        #[test]
        fn the_division_into_writes_does_not_matter(at in 0usize..300) {
            let output = record("always", true, true, false) + record("sometimes", true, true, true).trim_end();
            let (first, second) = output.as_bytes().split_at(at.min(output.len()));
            let mut split = AssertionOutput::default();
            let mut reports = split.write(first);
            reports.extend(split.write(second));
            prop_assert_eq!(reports, AssertionOutput::default().write(output.as_bytes()));
        }
    }
}
