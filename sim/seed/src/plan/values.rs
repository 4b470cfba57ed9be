//! Formats the values of a plan file.

use std::time::Duration;

use host::unit::show_duration;

use crate::Time;

pub(super) fn quote_toml_string(text: &str) -> String {
    toml::Value::String(text.to_string()).to_string()
}

pub(super) fn format_duration_ns(ns: Time) -> String {
    show_duration(Duration::from_nanos(ns))
}
