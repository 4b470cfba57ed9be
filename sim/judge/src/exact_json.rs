//! Parses JSON without rounding integers. `serde_json` reads one beyond 64 bits as a float, so that two
//! 128-bit ids could be equal. Such a number becomes the string of its digits instead.

use serde_json::Value;

/// No shorter number is beyond 64 bits.
const DIGITS_MIN: usize = 19;

/// Like [`serde_json::from_str`].
pub fn parse_json(text: &str) -> serde_json::Result<Value> {
    let value = serde_json::from_str(text)?;
    let has_long_number =
        text.as_bytes().split(|it| !it.is_ascii_digit()).any(|it| it.len() >= DIGITS_MIN);
    if has_long_number { serde_json::from_str(&quote_large_integers(text)) } else { Ok(value) }
}

/// `text` must be valid JSON.
fn quote_large_integers(mut text: &str) -> String {
    let mut result = String::new();
    while let Some(first) = text.chars().next() {
        let len = if first == '"' {
            let mut is_escaped = false;
            let is_end = |c: char| {
                let was_escaped = is_escaped;
                is_escaped = c == '\\' && !was_escaped;
                c == '"' && !was_escaped
            };
            text[1..].find(is_end).map_or(text.len(), |end| end + 2)
        } else {
            let is_in_token = |c: char| c.is_ascii_alphanumeric() || "+-.".contains(c);
            text.find(|c| !is_in_token(c)).unwrap_or(text.len()).max(first.len_utf8())
        };
        let (token, rest) = text.split_at(len);
        let is_integer = token.trim_start_matches('-').bytes().all(|it| it.is_ascii_digit());
        let is_large = is_integer && token.parse::<i64>().is_err() && token.parse::<u64>().is_err();
        result.extend(if is_large { ["\"", token, "\""] } else { ["", token, ""] });
        text = rest;
    }
    result
}

#[test]
fn only_integers_beyond_64_bits_become_strings() {
    let text = r#"{"a\\": [36893488147419103233, -9223372036854775809, 18446744073709551615,
        0.12345678901234567890, 1e2, "\" 36893488147419103233", true]}"#;
    let expected = serde_json::json!({"a\\": ["36893488147419103233", "-9223372036854775809", u64::MAX,
        0.123_456_789_012_345_68, 100.0, "\" 36893488147419103233", true]});
    assert_eq!(parse_json(text).unwrap(), expected);
}
