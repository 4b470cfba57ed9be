//! Jepsen events in JSON: objects one after another or in one array, with any layout. The splitter
//! takes a line at a time and returns each object when it closes, so a file that is still being
//! written can be read. An object becomes a sorted list of `[key value]` pairs, as an EDN map does.

use serde_json::Value;
use util::{Invalid, invalid};

use super::picture::escape_and_truncate;
use crate::datum::Datum;

/// The deepest nesting. The EDN reader has the same limit, so every event can be printed and read
/// back.
const MAX_NESTING_DEPTH: usize = 64;

/// Parses one JSON value.
pub(crate) fn parse_json_value(text: &str) -> Result<Datum, Invalid> {
    let value =
        crate::exact_json::parse_json(text).map_err(|error| invalid!("not JSON: {error}"))?;
    json_to_datum(&value, 0)
}

fn json_to_datum(value: &Value, depth: usize) -> Result<Datum, Invalid> {
    match value {
        Value::Array(_) | Value::Object(_) if depth >= MAX_NESTING_DEPTH => {
            Err(invalid!("nested more than {MAX_NESTING_DEPTH} levels deep"))
        }
        Value::Array(items) => {
            let items = items.iter().map(|item| json_to_datum(item, depth + 1));
            Ok(Datum::List(items.collect::<Result<_, _>>()?))
        }
        Value::Object(fields) => {
            // Below the event itself, an object is printed as two levels of vectors.
            let depth = if depth == 0 { 1 } else { depth + 2 };
            let mut pairs = Vec::new();
            for (key, value) in fields {
                pairs.push(Datum::List(vec![
                    Datum::Text(key.clone()),
                    json_to_datum(value, depth)?,
                ]));
            }
            pairs.sort();
            Ok(Datum::List(pairs))
        }
        scalar => Ok(Datum::of(scalar)),
    }
}

/// Tracks strings and braces in JSON text.
#[derive(Default)]
struct JsonNesting {
    brace_depth: usize,
    in_string: bool,
    after_backslash: bool,
}

impl JsonNesting {
    fn advance(&mut self, c: char) {
        match c {
            _ if self.after_backslash => self.after_backslash = false,
            '\\' if self.in_string => self.after_backslash = true,
            '"' => self.in_string = !self.in_string,
            '{' if !self.in_string => self.brace_depth += 1,
            '}' if !self.in_string => self.brace_depth = self.brace_depth.saturating_sub(1),
            _ => {}
        }
    }
}

/// Whether a line has one of these keys outside nested objects. The line may be a fragment of an
/// object.
pub(crate) fn has_top_level_key(line: &str, keys: &[&str]) -> bool {
    let mut nesting =
        JsonNesting { brace_depth: usize::from(line.starts_with('"')), ..JsonNesting::default() };
    line.char_indices().any(|(at, c)| {
        let starts_string = c == '"' && !nesting.in_string && nesting.brace_depth == 1;
        nesting.advance(c);
        let is_key = |key: &&str| {
            let rest = line[at + 1..].strip_prefix(key).and_then(|rest| rest.strip_prefix('"'));
            rest.is_some_and(|rest| rest.trim_start().starts_with(':'))
        };
        starts_string && keys.iter().any(is_key)
    })
}

/// Splits a stream of JSON text into events.
#[derive(Default)]
pub(crate) struct JsonEventSplitter {
    nesting: JsonNesting,
    /// The text of the object that is not closed yet.
    partial_object: String,
    in_array: bool,
    /// Whether an array around the events has ended.
    pub outer_array_closed: bool,
}

impl JsonEventSplitter {
    /// The objects that end in this line.
    pub(crate) fn feed_line(&mut self, line: &str) -> Result<Vec<Datum>, Invalid> {
        let mut objects = Vec::new();
        for (at, c) in line.char_indices() {
            if self.nesting.brace_depth > 0 || c == '{' {
                self.outer_array_closed = false;
                self.nesting.advance(c);
                self.partial_object.push(c);
                if self.nesting.brace_depth == 0 {
                    objects.push(parse_json_value(&std::mem::take(&mut self.partial_object))?);
                }
            } else if c == if self.in_array { ']' } else { '[' } {
                self.outer_array_closed = self.in_array;
                self.in_array = !self.in_array;
            } else if c != ',' && !c.is_whitespace() {
                let found = escape_and_truncate(line[at..].trim_end(), 24);
                return Err(invalid!("found `{found}`; expected the JSON object of an event"));
            }
        }
        Ok(objects)
    }

    /// Whether every object and array has ended.
    pub(crate) fn is_complete(&self) -> bool {
        self.nesting.brace_depth == 0 && !self.in_array
    }
}
