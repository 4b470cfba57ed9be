//! Describes the death of a node. JSON gives every death the class `panic` and the check `kernel`, which
//! means the simulator itself. Together they read like a kernel panic, so reports for people use neither.

use events::fatal_output::innermost_own_frame;
use kernel::evidence::{CheckEvidence, NoteKind, ViolationKind};
use kernel::internal::PROGRAM_EXIT_KIND;
use kernel::outcome::{FailureClass, Violation};

/// The check of the failures that the simulator detects by itself.
pub const BUILT_IN_CHECK: &str = "kernel";

/// The word after `FAIL`: the class, or `crash` or `exit` if a node has died without a panic.
pub fn class_label<'a>(class: &'a str, kind: Option<&ViolationKind>) -> &'a str {
    match kind.filter(|_| class == FailureClass::Panic.word()) {
        Some(kind) if fatal_signal(kind).is_some() => "crash",
        Some(kind) if kind.code == PROGRAM_EXIT_KIND || kind.code == "error" => "exit",
        _ => class,
    }
}

/// The place of a program's exit starts with its status, such as `139/SIGSEGV`.
fn fatal_signal(kind: &ViolationKind) -> Option<&str> {
    let status = kind.place.split(' ').next().filter(|_| kind.code == PROGRAM_EXIT_KIND)?;
    status.split_once('/').map(|(_, signal)| signal)
}

/// Rewords "n1 gave up: the program exited with 139/SIGSEGV" as "n1 was killed by SIGSEGV".
pub fn name_signal(text: &str, kind: &ViolationKind) -> String {
    let reworded = fatal_signal(kind).and_then(|signal| {
        let (host, rest) = text.split_once(" gave up: the program exited with ")?;
        Some(format!("{host} was killed by {}", &rest[rest.find(signal)?..]))
    });
    reworded.unwrap_or_else(|| text.to_string())
}

/// Returns a sentence such as "n1 was killed by SIGSEGV at kv.c:41, in handle", if a signal has killed
/// a server.
pub fn describe_crash(violation: &Violation, evidence: &CheckEvidence) -> Option<String> {
    let signal = fatal_signal(evidence.violation_kind.as_ref()?)?;
    let (host, _) = violation.text.split_once([' ', ':'])?;
    let mut crashes = evidence.notes.iter().filter(|note| note.kind == NoteKind::Crash);
    let note = crashes
        .rfind(|note| note.host == host && note.at_ns.abs_diff(violation.at_ns) < 10_000_000)?;
    let frames =
        note.text.lines().filter_map(|line| Some(line.strip_prefix('#')?.split_once(' ')?.1));
    let place = innermost_own_frame(frames).map(|frame| match frame.rsplit_once(" at ") {
        Some((function, path)) => {
            format!(" at {}, in {function}", path.rsplit('/').next().unwrap_or(path))
        }
        None => format!(" in {frame}"),
    });
    Some(format!("{host} was killed by {signal}{}", place.unwrap_or_default()))
}
