//! Text helpers for diagnostics and generated files.

/// Truncates `text` to `chars_max` characters, and appends an ellipsis if it was longer.
pub fn truncate_with_ellipsis(text: &str, chars_max: usize) -> String {
    match text.char_indices().nth(chars_max) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_string(),
    }
}

/// Quotes `text` as a TOML string, which is a JSON string except that DEL is escaped too.
pub fn quote_toml_string(text: &str) -> String {
    serde_json::Value::from(text).to_string().replace('\u{7f}', "\\u007f")
}
