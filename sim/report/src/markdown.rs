//! Keeps users' text from becoming markup in CommonMark, or in GitHub's extensions of it.

/// Formats text as a one-line code span, with a fence longer than any run of backticks in it.
pub(crate) fn format_code_span(text: &str) -> String {
    let line = text.replace(char::is_control, " ");
    let fence = "`".repeat(line.split(|c| c != '`').map(str::len).max().unwrap_or(0) + 1);
    let pad = if fence.len() > 1 { " " } else { "" };
    format!("{fence}{pad}{line}{pad}{fence}")
}

/// Escapes text for a table cell, or for a line that has already begun. What cannot be markup there,
/// such as `write_p99 <= 1s`, stays readable.
pub fn escape_inline(text: &str) -> String {
    let mut escaped = String::new();
    for (at, c) in text.char_indices() {
        let rest = &text[at + c.len_utf8()..];
        match c {
            '<' if rest.starts_with(' ') || rest.starts_with("= ") => escaped.push(c),
            '_' if escaped.ends_with(char::is_alphanumeric)
                && rest.starts_with(char::is_alphanumeric) =>
            {
                escaped.push(c);
            }
            '<' => escaped.push_str("&lt;"),
            '&' => escaped.push_str("&amp;"),
            '\\' | '`' | '*' | '_' | '[' | ']' | '|' | '~' | '$' => escaped.extend(['\\', c]),
            _ => escaped.push(if c.is_control() { ' ' } else { c }),
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_could_be_markup_is_escaped() {
        let plain = "write_p99 <= 1s, 3 < 4 > 2 (max 5%)";
        assert_eq!(escape_inline(plain), plain);
        assert_eq!(
            escape_inline("<b>&lt;![a](b) _c_ *d* `e` a\\|b\n# ~f~"),
            r"&lt;b>&amp;lt;!\[a\](b) \_c\_ \*d\* \`e\` a\\\|b # \~f\~"
        );
    }
}
