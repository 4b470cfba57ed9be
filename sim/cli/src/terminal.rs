//! Where text leaves the program. A reader who closes stdout early, as `head` does, has seen enough: the
//! program ends quietly and with 0, whatever it was doing; else the code would hang on how much a pipe
//! holds. A full disk behind stdout is an error of input/output. Colours are the few of a plain terminal
//! and appear only there, and never when `NO_COLOR` is set.
//!
//! Output quotes what users' programs print, so all of it goes through [`inert`].

use std::borrow::Cow;
use std::io::{self, ErrorKind, IsTerminal, Write};

use kernel::outcome::exit;

/// Writes results to stdout.
pub fn out(text: &str) {
    let mut stdout = io::stdout().lock();
    let written =
        stdout.write_all(inert(text, Paint::stdout()).as_bytes()).and_then(|()| stdout.flush());
    match written {
        Ok(()) => {}
        Err(error) if error.kind() == ErrorKind::BrokenPipe => std::process::exit(exit::OK),
        Err(error) => {
            err(&format!("error: stdout: {error}\n"));
            std::process::exit(exit::IO);
        }
    }
}

/// Text with its long exact quantities as people read them: times from 1 ms up in milliseconds to three
/// places, shorter ones in microseconds, sizes from 1 000 bytes up in kilobytes. Only what is shown goes
/// through here, never what replays.
pub fn legible(text: &str) -> String {
    let word = |word: &str| {
        let (head, comma) = word.strip_suffix(',').map_or((word, ""), |head| (head, ","));
        let number = |unit: &str| head.strip_suffix(unit)?.parse::<u64>().ok();
        let time = number("ns").or_else(|| number("us")?.checked_mul(1_000));
        match (time, number("B")) {
            (Some(ns), _) if ns >= 1_000_000 => format!("{} ms{comma}", host::unit::millis(ns)),
            (Some(ns), _) if ns >= 1_000 && head.ends_with("ns") => {
                format!("{}.{:03} us{comma}", ns / 1_000, ns % 1_000)
            }
            (_, Some(bytes)) if bytes >= 1_000 => {
                format!("{}.{:03} kB{comma}", bytes / 1_000, bytes % 1_000)
            }
            _ => word.to_string(),
        }
    };
    text.split(' ').map(word).collect::<Vec<_>>().join(" ")
}

/// Writes errors and progress to stderr; if that is gone there is nobody left to tell.
pub fn err(text: &str) {
    err_raw(&inert(text, Paint::Off));
}

/// Writes the program's own terminal controls and workflow commands to stderr, unescaped.
pub fn err_raw(text: &str) {
    let mut stderr = io::stderr().lock();
    let _ = stderr.write_all(text.as_bytes()).and_then(|()| stderr.flush());
}

/// The escape sequences of [`Paint`].
const COLOURS: [&str; 6] = ["\x1b[0m", "\x1b[1m", "\x1b[2m", "\x1b[32m", "\x1b[33m", "\x1b[1;31m"];

/// Text that neither a terminal nor a CI runner acts on. Control characters become `\u001b`, except for
/// newlines, tabs and our own colours. So does the first character of a workflow command: `::` at the start
/// of a line, or `##[` and `##vso[` anywhere. Inside a JSON string these escapes mean the same text.
fn inert(text: &str, paint: Paint) -> Cow<'_, str> {
    let mut escaped = String::new();
    let mut copied = 0;
    let mut is_line_start = true;
    for (at, c) in text.char_indices() {
        let rest = &text[at..];
        let is_active = match c {
            '\n' | '\t' => false,
            '\x1b' => paint == Paint::Off || !COLOURS.iter().any(|colour| rest.starts_with(colour)),
            ':' => is_line_start && rest.starts_with("::"),
            '#' => rest.starts_with("##[") || rest.starts_with("##vso["),
            _ => c.is_control(),
        };
        is_line_start = c == '\n' || (is_line_start && c.is_whitespace());
        if is_active {
            escaped.push_str(&format!("{}\\u{:04x}", &text[copied..at], u32::from(c)));
            copied = at + c.len_utf8();
        }
    }
    if copied == 0 { Cow::Borrowed(text) } else { Cow::Owned(escaped + &text[copied..]) }
}

/// Whether to colour.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Paint {
    /// Plain text.
    Off,
    /// ANSI colours.
    On,
}

impl Paint {
    /// As stdout wants it.
    pub fn stdout() -> Paint {
        let refused = std::env::var_os("NO_COLOR").is_some_and(|v| !v.is_empty());
        if !refused && io::stdout().is_terminal() { Paint::On } else { Paint::Off }
    }

    fn code(self, code: &str, text: &str) -> String {
        match self {
            Paint::Off => text.to_string(),
            Paint::On => format!("\x1b[{code}m{text}\x1b[0m"),
        }
    }

    /// Good news.
    pub fn good(self, text: &str) -> String {
        self.code("32", text)
    }

    /// Bad news.
    pub fn bad(self, text: &str) -> String {
        self.code("1;31", text)
    }

    /// To be noticed.
    pub fn warn(self, text: &str) -> String {
        self.code("33", text)
    }

    /// Beside the point.
    pub fn dim(self, text: &str) -> String {
        self.code("2", text)
    }

    /// Headings.
    pub fn bold(self, text: &str) -> String {
        self.code("1", text)
    }
}

/// The first so many characters of a text, and an ellipsis if it has more.
pub fn clipped(text: &str, chars_max: usize) -> String {
    match text.char_indices().nth(chars_max) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_string(),
    }
}

/// `1234567` as `1 234 567`.
pub fn grouped(n: u64) -> String {
    let digits = n.to_string();
    let mut out = String::new();
    for (i, digit) in digits.chars().enumerate() {
        if i > 0 && (digits.len() - i).is_multiple_of(3) {
            out.push(' ');
        }
        out.push(digit);
    }
    out
}

/// A number with a plural phrase, whose first plural noun is made singular for 1: "1 write acknowledged".
pub fn counted(count: u64, what: &str) -> String {
    let mut words: Vec<&str> = what.split(' ').collect();
    if let Some(noun) = words.iter_mut().find(|word| word.ends_with('s')).filter(|_| count == 1) {
        *noun = &noun[..noun.len() - 1];
    }
    format!("{} {}", grouped(count), words.join(" "))
}

/// Nanoseconds as `61.234 s`.
pub fn seconds(ns: u64) -> String {
    format!("{}.{:03} s", ns / 1_000_000_000, ns / 1_000_000 % 1_000)
}

/// Nanoseconds as `20.301 305`: seconds, milliseconds, microseconds.
pub fn instant(ns: u64) -> String {
    let us = ns / 1_000;
    format!("{}.{:03} {:03}", us / 1_000_000, us / 1_000 % 1_000, us % 1_000)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_quantities_become_legible_and_words_stay() {
        assert_eq!(legible("n3, 67101609ns more"), "n3, 67.101 ms more");
        assert_eq!(legible("1500us, 24987B"), "1.500 ms, 24.987 kB");
        assert_eq!(legible("12345ns 999B 50ms 900us"), "12.345 us 999B 50ms 900us");
        assert_eq!(legible("n1,n3 both 0B"), "n1,n3 both 0B");
    }

    #[test]
    fn a_programs_text_stays_text() {
        let text = "a\x1b[2J\r\x07\u{9b}\n  ::error::x ##[error] std::io\n";
        let escaped =
            "a\\u001b[2J\\u000d\\u0007\\u009b\n  \\u003a:error::x \\u0023#[error] std::io\n";
        assert_eq!(inert(text, Paint::On), escaped);
        let coloured = Paint::On.bad("FAIL");
        assert_eq!(inert(&coloured, Paint::On), coloured);
        assert!(!inert(&coloured, Paint::Off).contains('\x1b'));
        let json = serde_json::json!(text);
        let read: serde_json::Value =
            serde_json::from_str(&inert(&json.to_string(), Paint::Off)).unwrap();
        assert_eq!(read, json);
    }

    #[test]
    fn numbers_for_people() {
        assert_eq!(counted(1, "client runs failed"), "1 client run failed");
        assert_eq!(counted(1_000, "writes"), "1 000 writes");
        assert_eq!(grouped(7), "7");
        assert_eq!(grouped(1_234_567), "1 234 567");
        assert_eq!(seconds(61_234_567_890), "61.234 s");
        assert_eq!(instant(20_301_305_999), "20.301 305");
    }
}
