//! Jepsen events in JSON: objects one after another or in one array, with any layout. The splitter takes a
//! line at a time and returns each object when it closes, so a file that is still being written can be read.
//! An object becomes a sorted list of `[key value]` pairs, as an EDN map does.

use serde_json::Value;

use super::picture::tame;
use crate::datum::Datum;

/// The deepest nesting. The EDN reader has the same limit, so every event can be printed and read back.
const DEPTH: usize = 64;

/// Parses one JSON value.
pub(crate) fn parse(text: &str) -> Result<Datum, String> {
    let value = serde_json::from_str(text).map_err(|error| format!("not JSON: {error}"))?;
    convert(&value, 0)
}

fn convert(value: &Value, depth: usize) -> Result<Datum, String> {
    match value {
        Value::Array(_) | Value::Object(_) if depth >= DEPTH => {
            Err(format!("nested more than {DEPTH} levels deep"))
        }
        Value::Array(items) => {
            let items = items.iter().map(|item| convert(item, depth + 1));
            Ok(Datum::List(items.collect::<Result<_, _>>()?))
        }
        Value::Object(fields) => {
            // Below the event itself, an object is printed as two levels of vectors.
            let depth = if depth == 0 { 1 } else { depth + 2 };
            let mut pairs = Vec::new();
            for (key, value) in fields {
                pairs.push(Datum::List(vec![Datum::Text(key.clone()), convert(value, depth)?]));
            }
            pairs.sort();
            Ok(Datum::List(pairs))
        }
        scalar => Ok(Datum::of(scalar)),
    }
}

/// Tracks strings and braces in JSON text.
#[derive(Default)]
struct Nesting {
    braces: usize,
    in_string: bool,
    escaped: bool,
}

impl Nesting {
    fn advance(&mut self, c: char) {
        match c {
            _ if self.escaped => self.escaped = false,
            '\\' if self.in_string => self.escaped = true,
            '"' => self.in_string = !self.in_string,
            '{' if !self.in_string => self.braces += 1,
            '}' if !self.in_string => self.braces = self.braces.saturating_sub(1),
            _ => {}
        }
    }
}

/// Whether a line has one of these keys outside nested objects. The line may be a fragment of an object.
pub(crate) fn has_key(line: &str, keys: &[&str]) -> bool {
    let mut nesting = Nesting { braces: usize::from(line.starts_with('"')), ..Nesting::default() };
    line.char_indices().any(|(at, c)| {
        let starts_string = c == '"' && !nesting.in_string && nesting.braces == 1;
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
pub(crate) struct Splitter {
    nesting: Nesting,
    /// The text of the object that is not closed yet.
    object: String,
    in_array: bool,
    /// Whether an array around the events has ended.
    pub closed: bool,
}

impl Splitter {
    /// The objects that end in this line.
    pub(crate) fn line(&mut self, line: &str) -> Result<Vec<Datum>, String> {
        let mut objects = Vec::new();
        for (at, c) in line.char_indices() {
            if self.nesting.braces > 0 || c == '{' {
                self.closed = false;
                self.nesting.advance(c);
                self.object.push(c);
                if self.nesting.braces == 0 {
                    objects.push(parse(&std::mem::take(&mut self.object))?);
                }
            } else if c == if self.in_array { ']' } else { '[' } {
                self.closed = self.in_array;
                self.in_array = !self.in_array;
            } else if c != ',' && !c.is_whitespace() {
                let found = tame(line[at..].trim_end(), 24);
                return Err(format!("found `{found}`; expected the JSON object of an event"));
            }
        }
        Ok(objects)
    }

    /// Whether every object and array has ended.
    pub(crate) fn is_complete(&self) -> bool {
        self.nesting.braces == 0 && !self.in_array
    }
}
