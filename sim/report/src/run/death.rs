//! Describes the death of a node. JSON gives every death the class `panic` and the check `kernel`, which
//! means the simulator itself. Together they read like a kernel panic, so reports for people use neither.

use events::fatal_output::innermost_own_frame;
use host::program::StackFrame;
use record::death::{Death, DeathCause};

/// The check of the failures that the simulator detects by itself.
pub const BUILT_IN_CHECK: &str = "kernel";

/// The word after `FAIL`: the class, or `crash` or `exit` if a node has died without a panic.
pub(crate) fn class_label<'a>(class: &'a str, death: Option<&Death>) -> &'a str {
    match death.map(|death| &death.cause) {
        Some(DeathCause::Signal { .. }) => "crash",
        Some(DeathCause::Exit { .. } | DeathCause::Error) => "exit",
        Some(DeathCause::Panic) | None => class,
    }
}

/// Returns a sentence such as "n1 was killed by SIGSEGV at kv.c:41, in handle" if a program has
/// crashed, and otherwise the violation's own `text`.
pub fn describe(text: &str, death: Option<&Death>) -> String {
    let Some(death) = death else { return text.to_string() };
    let DeathCause::Signal { signal, is_crash: true } = &death.cause else {
        return text.to_string();
    };
    let helper = death.helper.as_ref().map_or(String::new(), |helper| format!(": {helper}"));
    let detail = match innermost_own_frame(&death.frames) {
        Some(StackFrame::Source { function, file, line }) => {
            format!(" at {}:{line}, in {function}", file.rsplit('/').next().unwrap_or(file))
        }
        Some(frame) => format!(" in {frame}"),
        None if death.frames.is_empty() && !death.last_line.is_empty() => {
            format!(": {}", death.last_line)
        }
        None => String::new(),
    };
    format!("{}{helper} was killed by {signal}{detail}", death.host)
}
