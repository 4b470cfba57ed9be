//! A program's output as a terminal shows it. Many loggers colour their output even into a pipe, and a
//! user writes patterns for what they see.

use std::borrow::Cow;

/// Removes the escape sequences, such as those of colours and hyperlinks.
pub fn without_escapes(text: &str) -> Cow<'_, str> {
    // The library also removes other control characters, which may be part of a client's value.
    if text.contains('\x1b') {
        anstream::adapter::strip_str(text).to_string().into()
    } else {
        text.into()
    }
}

/// What a terminal shows of `line`, without trailing white space. It shows the parts between carriage
/// returns one after the other, as when a log line replaces a progress bar, so each is a line.
pub fn displayed_lines(line: &str) -> Vec<String> {
    let text = without_escapes(line);
    text.trim_end().split('\r').map(|part| part.trim_end().to_string()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_is_visible_remains() {
        for (line, expected) in [
            ("\x1b[2m12:00\x1b[0m \x1b[31mERROR\x1b[0m\tgröße \x1b[0m\r\n", "12:00 ERROR\tgröße"),
            ("\x1b[38;5;196mred\x1b(B\x1b[m", "red"),
            ("see \x1b]8;;file:///a\x1b\\a.rs\x1b]8;;\x1b\\ \x1b]0;title\x07now", "see a.rs now"),
            ("10%\r\x1b[2KERROR full", "10%|ERROR full"),
            ("a\x01b [31m", "a\x01b [31m"),
            ("\n", ""),
        ] {
            assert_eq!(displayed_lines(line).join("|"), expected);
        }
    }
}
