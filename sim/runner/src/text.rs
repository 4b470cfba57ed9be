//! Text helpers for diagnostics and generated files.

use toml_writer::{ToTomlValue, TomlStringBuilder};

/// Truncates `text` to `chars_max` characters, and appends an ellipsis if it was longer.
pub fn truncate_with_ellipsis(text: &str, chars_max: usize) -> String {
    match text.char_indices().nth(chars_max) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_string(),
    }
}

/// Quotes `text` as a TOML string on one line.
pub fn quote_toml_string(text: &str) -> String {
    TomlStringBuilder::new(text).as_basic().to_toml_value()
}
