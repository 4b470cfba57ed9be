//! All writes to stdout and stderr. An output that cannot be written never ends a command, which would
//! lose its verdict; see [`defer_error`]. It is no error if the reader closes stdout early, as `head`
//! does, because the exit code would depend on the pipe's buffer size. Colours are basic ANSI colours,
//! used only on a terminal and never when `NO_COLOR` is set.
//!
//! The output quotes text from users' programs, so all of it is escaped by [`escape_controls`].

use std::borrow::Cow;
use std::io::{self, ErrorKind, IsTerminal, Write};
use std::sync::atomic::{AtomicBool, AtomicI32, Ordering};

use runner::error::{Error, worst_exit_code};
use seed::outcome::exit;

/// The exit code of the last error that [`defer_error`] has printed.
static DEFERRED_EXIT_CODE: AtomicI32 = AtomicI32::new(exit::OK);
static HAS_STDOUT_FAILED: AtomicBool = AtomicBool::new(false);

/// Prints the error of an output, such as a report on a full disk, and lets the command continue to its
/// verdict. The command still cannot pass; see [`final_exit_code`].
pub fn defer_error(result: Result<(), Error>) {
    if let Err(error) = result {
        print_stderr(&format!("error: {error}\n"));
        DEFERRED_EXIT_CODE.store(error.exit_code, Ordering::Relaxed);
    }
}

/// The exit code of a command that has returned `code`. A failure comes before a deferred error.
pub fn final_exit_code(code: i32) -> i32 {
    worst_exit_code([code, DEFERRED_EXIT_CODE.load(Ordering::Relaxed)])
}

/// Writes a part of a stream that may last for hours. Once its reader has gone, as in `--logs | head`,
/// the command ends without a verdict, and with the exit code that a shell shows for SIGPIPE.
pub(crate) fn stream_to_stdout(text: &str) {
    const KILLED_BY_SIGPIPE: i32 = 128 + 13;
    print_stdout(text);
    if HAS_STDOUT_FAILED.load(Ordering::Relaxed) && final_exit_code(exit::OK) == exit::OK {
        seed::panics::exit_process(KILLED_BY_SIGPIPE);
    }
}

/// Writes results to stdout, unless an earlier write has failed.
pub fn print_stdout(text: &str) {
    let mut stdout = io::stdout().lock();
    if HAS_STDOUT_FAILED.load(Ordering::Relaxed) {
        return;
    }
    let written = stdout
        .write_all(escape_controls(text, ColourMode::for_stdout()).as_bytes())
        .and_then(|()| stdout.flush());
    if let Err(error) = written {
        HAS_STDOUT_FAILED.store(true, Ordering::Relaxed);
        if error.kind() != ErrorKind::BrokenPipe {
            defer_error(Err(Error::new(exit::IO, format!("cannot write to stdout: {error}"))));
        }
    }
}

/// Writes errors and progress to stderr. Write errors are ignored, because there is nowhere to
/// report them.
pub fn print_stderr(text: &str) {
    print_stderr_unescaped(&escape_controls(text, ColourMode::Off));
}

/// Writes to stderr without escaping, for the program's own terminal controls and workflow
/// commands.
pub(crate) fn print_stderr_unescaped(text: &str) {
    let mut stderr = io::stderr().lock();
    let _ = stderr.write_all(text.as_bytes()).and_then(|()| stderr.flush());
}

/// The escape sequences of [`ColourMode`].
const COLOUR_ESCAPES: [&str; 6] =
    ["\x1b[0m", "\x1b[1m", "\x1b[2m", "\x1b[32m", "\x1b[33m", "\x1b[1;31m"];

/// Escapes text so that neither a terminal nor a CI runner interprets it. Control characters become
/// escapes such as `\u001b`, except for newlines, tabs and the colours of [`ColourMode`]. So does
/// the first character of a workflow command: `::` at the start of a line, or `##[` and `##vso[`
/// anywhere. Inside a JSON string, these escapes decode to the original text.
pub(crate) fn escape_controls(text: &str, paint: ColourMode) -> Cow<'_, str> {
    let mut escaped = String::new();
    let mut copied = 0;
    let mut is_line_start = true;
    for (at, c) in text.char_indices() {
        let rest = &text[at..];
        let is_active = match c {
            '\n' | '\t' => false,
            '\x1b' => {
                paint == ColourMode::Off
                    || !COLOUR_ESCAPES.iter().any(|colour| rest.starts_with(colour))
            }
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

/// Whether output is coloured.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ColourMode {
    /// Plain text.
    Off,
    /// ANSI colours.
    On,
}

impl ColourMode {
    /// Returns `On` if stdout is a terminal and `NO_COLOR` is unset or empty.
    pub fn for_stdout() -> ColourMode {
        let no_color = std::env::var_os("NO_COLOR").is_some_and(|v| !v.is_empty());
        if !no_color && io::stdout().is_terminal() { ColourMode::On } else { ColourMode::Off }
    }

    fn wrap_in_ansi(self, code: &str, text: &str) -> String {
        match self {
            ColourMode::Off => text.to_string(),
            ColourMode::On => format!("\x1b[{code}m{text}\x1b[0m"),
        }
    }

    /// Colours text green, for a success.
    pub fn good(self, text: &str) -> String {
        self.wrap_in_ansi("32", text)
    }

    /// Colours text bold red, for a failure.
    pub fn bad(self, text: &str) -> String {
        self.wrap_in_ansi("1;31", text)
    }

    /// Colours text yellow, for a warning.
    pub fn warn(self, text: &str) -> String {
        self.wrap_in_ansi("33", text)
    }

    /// Dims text, for legends and hints.
    pub(crate) fn dim(self, text: &str) -> String {
        self.wrap_in_ansi("2", text)
    }

    /// Makes text bold, for headings.
    pub fn bold(self, text: &str) -> String {
        self.wrap_in_ansi("1", text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn controls_and_workflow_commands_are_escaped() {
        let text = "a\x1b[2J\r\x07\u{9b}\n  ::error::x ##[error] std::io\n";
        let escaped =
            "a\\u001b[2J\\u000d\\u0007\\u009b\n  \\u003a:error::x \\u0023#[error] std::io\n";
        assert_eq!(escape_controls(text, ColourMode::On), escaped);
        let coloured = ColourMode::On.bad("FAIL");
        assert_eq!(escape_controls(&coloured, ColourMode::On), coloured);
        assert!(!escape_controls(&coloured, ColourMode::Off).contains('\x1b'));
        let json = serde_json::json!(text);
        let read: serde_json::Value =
            serde_json::from_str(&escape_controls(&json.to_string(), ColourMode::Off)).unwrap();
        assert_eq!(read, json);
    }
}
