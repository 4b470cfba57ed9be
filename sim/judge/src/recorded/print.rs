//! Prints values as EDN that both this crate and Clojure's reader accept. A `Datum` does not record
//! which kind of collection it was, so sets and maps are printed as vectors, except for the result
//! of a kafka poll, which Jepsen expects to be a map.

use super::edn::{self, as_pair};
use super::json;
use crate::datum::Datum;

/// A value on one line.
pub(crate) fn format_value(datum: &Datum) -> String {
    match datum {
        Datum::Absent => "nil".to_string(),
        Datum::Bool(_) | Datum::Int(_) => datum.to_string(),
        Datum::Text(text) => quote_string(text),
        Datum::List(items) => match items.as_slice() {
            [Datum::Other(f), Datum::List(polled)] if f == ":poll" && are_map_entries(polled) => {
                let entries = polled.iter().filter_map(as_pair);
                let entries =
                    entries.map(|(key, records)| format_value(key) + " " + &format_value(records));
                format!("[:poll {{{}}}]", entries.collect::<Vec<_>>().join(", "))
            }
            _ => format!("[{}]", items.iter().map(format_value).collect::<Vec<_>>().join(" ")),
        },
        Datum::Other(text) if is_atom(text) => text.clone(),
        // `Datum::of` keeps a JSON object as text.
        Datum::Other(text) => match json::parse_json_value(text) {
            Ok(map @ Datum::List(_)) => format_value(&map),
            _ => quote_string(text),
        },
    }
}

/// A name as a keyword, or as a string if it is not a valid keyword.
pub(crate) fn format_keyword(name: &str) -> String {
    let valid = |c: char| c.is_ascii_alphanumeric() || "-_?!".contains(c);
    if name.starts_with(|c: char| c.is_ascii_alphabetic()) && name.chars().all(valid) {
        format!(":{name}")
    } else {
        quote_string(name)
    }
}

/// A process as an integer if it is one, or else as a string.
pub(crate) fn format_process(name: &str) -> String {
    if name.parse::<i64>().is_ok_and(|n| n.to_string() == name) {
        name.to_string()
    } else {
        quote_string(name)
    }
}

/// Whether the items are pairs with strictly ascending keys, as a parsed map is.
fn are_map_entries(items: &[Datum]) -> bool {
    let keys: Option<Vec<&Datum>> = items.iter().map(|item| Some(as_pair(item)?.0)).collect();
    keys.is_some_and(|keys| keys.is_sorted_by(|a, b| a < b))
}

/// Whether the text is one keyword, symbol, character or number.
fn is_atom(text: &str) -> bool {
    let same = |read: Datum| matches!(read, Datum::Other(read) if read == text);
    text != "\\" && !text.contains(char::is_control) && edn::parse_value(text).is_ok_and(same)
}

fn quote_string(text: &str) -> String {
    let mut quoted = String::from('"');
    for c in text.chars() {
        match c {
            '"' | '\\' => quoted.extend(['\\', c]),
            '\n' => quoted.push_str("\\n"),
            '\r' => quoted.push_str("\\r"),
            '\t' => quoted.push_str("\\t"),
            c if c.is_control() || matches!(c, '\u{2028}' | '\u{2029}') => {
                quoted.push_str(&format!("\\u{:04x}", u32::from(c)));
            }
            c => quoted.push(c),
        }
    }
    quoted + "\""
}
