//! Rewrites what the SDKs' encoders produce into JSON that `serde_json` accepts. An assertion's
//! details may hold anything, and must not cost it its verdict.

/// Deeper values are replaced. `serde_json` refuses more than 128 levels.
const DEPTH_MAX: usize = 100;
const DELIMITERS: [char; 7] = ['{', '}', '[', ']', ',', ':', '"'];

/// Replaces invalid UTF-8 and lone surrogates, escapes control characters, quotes numbers that are
/// not finite, and cuts off deep nesting. Anything else stays as valid or invalid as it is.
pub fn to_strict_json(line: &[u8]) -> String {
    let line = String::from_utf8_lossy(line);
    let mut rest = &*line;
    let mut json = String::with_capacity(line.len());
    let mut depth = 0_usize;
    while let Some(first) = rest.chars().next() {
        let start = json.len();
        let was_too_deep = depth > DEPTH_MAX;
        if first == '"' {
            rest = copy_string(rest, &mut json);
        } else {
            let (token, after) = rest.split_at(rest.find(DELIMITERS).unwrap_or(rest.len()).max(1));
            rest = after;
            match first {
                '{' | '[' => depth += 1,
                '}' | ']' => depth = depth.saturating_sub(1),
                _ => {}
            }
            if depth > DEPTH_MAX {
                json.push_str("\"...\"");
            } else if token.trim().parse::<f64>().is_ok_and(|number| !number.is_finite()) {
                json.extend(["\"", token.trim(), "\""]);
            } else {
                json.push_str(token);
            }
        }
        if was_too_deep {
            json.truncate(start);
        }
    }
    json
}

/// Copies the string with which `text` starts, and returns what follows it.
fn copy_string<'a>(text: &'a str, json: &mut String) -> &'a str {
    let code_unit = |text: &str| u16::from_str_radix(text.strip_prefix("\\u")?.get(..4)?, 16).ok();
    let mut rest = &text[1..];
    json.push('"');
    while let Some(first) = rest.chars().next() {
        let (len, replacement) = match code_unit(rest) {
            Some(0xd800..0xdc00) if matches!(code_unit(&rest[6..]), Some(0xdc00..0xe000)) => {
                (12, None)
            }
            Some(0xd800..0xe000) => (6, Some(char::REPLACEMENT_CHARACTER)),
            _ if rest.starts_with("\\\\") || rest.starts_with("\\\"") => (2, None),
            _ => (first.len_utf8(), Some(first).filter(char::is_ascii_control)),
        };
        match replacement {
            Some(character) => json.push_str(&format!("\\u{:04x}", u32::from(character))),
            None => json.push_str(&rest[..len]),
        }
        rest = &rest[len..];
        if first == '"' {
            break;
        }
    }
    rest
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn strict_json_keeps_its_meaning(text in any::<String>(), number in any::<i64>()) {
            let value = serde_json::json!({ &text: [&text, number, "\\ud800", null] });
            let json = to_strict_json(value.to_string().as_bytes());
            prop_assert_eq!(serde_json::from_str::<serde_json::Value>(&json).unwrap(), value);
        }

        #[test]
        fn a_second_pass_changes_nothing(text in r#"([\[\]{}",é ]|\\ud8|\\udc|00|\\\\|NaN){0,20}"#) {
            let json = to_strict_json(text.as_bytes());
            prop_assert_eq!(to_strict_json(json.as_bytes()), json);
        }
    }
}
