//! The project's JSON output format: one line, with the keys of every object in alphabetical order.

use serde::Serialize;

/// The value as JSON.
pub fn to_json_string(value: &impl Serialize) -> String {
    // A derived `Serialize` writes fields in the order of their declaration; a `Value` sorts them.
    serde_json::to_value(value).expect("results have only strings as keys").to_string()
}

/// The value as JSON, followed by a newline.
pub fn to_json_line(value: &impl Serialize) -> String {
    to_json_string(value) + "\n"
}
