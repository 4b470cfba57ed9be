//! The hosts' notes in a run's report: crashes with their backtraces, refused syscalls, hints and
//! warnings.

use std::collections::BTreeMap;

use host::human::format_seconds;
use record::evidence::{NoteKind, RunNote};
use seed::outcome::Violation;

use super::evidence::format_labelled;
use crate::run::labels::HostLabels;
use crate::table::{render_table, table_row};
use crate::text::count_with_noun;

/// A program that restarts may crash many times in the same way.
const CRASHES_MAX: usize = 3;
/// The lines that a short report shows of a backtrace, a sanitizer's report or the blocked threads.
const NOTE_LINES_MAX: usize = 16;
/// A refusal this shortly before a failure may have caused it.
const REFUSAL_AGE_MAX_NS: u64 = 100_000_000;
/// The errors of refusals, and how programs print them.
const REFUSAL_ERRORS: [(&str, &str); 11] = [
    ("EAFNOSUPPORT", "not supported"),
    ("EAGAIN", "temporarily unavailable"),
    ("EINVAL", "invalid argument"),
    ("ENETUNREACH", "unreachable"),
    ("ENOPROTOOPT", "protocol not available"),
    ("ENOSYS", "not implemented"),
    ("ENOTTY", "inappropriate ioctl"),
    ("EOPNOTSUPP", "not supported"),
    ("EPERM", "not permitted"),
    ("EPROTONOSUPPORT", "not supported"),
    ("EROFS", "read-only"),
];
/// The width of a line of refused syscalls.
const REFUSALS_WIDTH: usize = 84;

/// Renders the crashes with their backtraces, or with the sanitizer's report.
pub(crate) fn render_crashes(
    notes: &[&RunNote],
    labels: &HostLabels,
    is_complete: bool,
) -> Vec<String> {
    let render = |note: &&RunNote| {
        let text =
            abridge(&note.text, is_complete).replace('\n', "\n    ").replace("\n    \n", "\n\n");
        format!(
            "  crash on {} at {}: {text}\n",
            labels.label(&note.host),
            format_seconds(note.at_ns)
        )
    };
    let crashes = notes.iter().filter(|note| note.kind == NoteKind::Crash);
    crashes.take(CRASHES_MAX).map(render).collect()
}

/// Keeps the start of each paragraph, such as each stack of a sanitizer's report.
fn abridge(text: &str, is_complete: bool) -> String {
    let total = text.lines().count();
    if is_complete || total <= NOTE_LINES_MAX {
        return text.to_string();
    }
    let mut ranked: Vec<(usize, usize, &str)> = Vec::new();
    // AddressSanitizer ends with a dump of its shadow memory.
    for paragraph in text.split("\nSUMMARY: ").next().unwrap_or(text).split("\n\n") {
        for (rank, line) in paragraph.lines().enumerate() {
            let is_frame = line.trim_start().starts_with('#');
            let frames_before = ranked.iter().rev().take(rank).filter(|it| it.0 > 0).count();
            ranked.push((if is_frame { frames_before + 1 } else { 0 }, ranked.len(), line));
        }
    }
    ranked.sort_unstable();
    ranked.truncate(NOTE_LINES_MAX);
    ranked.sort_unstable_by_key(|it| it.1);
    let mut lines: Vec<String> = ranked.iter().map(|it| it.2.to_string()).collect();
    if lines.len() < total {
        lines.push(format!("... {}", count_with_noun((total - lines.len()) as u64, "more lines")));
    }
    lines.join("\n")
}

/// Whether a refusal may have caused the violation: it lost a write, it came just before, or its error
/// appears in `report`. Most programs merely probe for features, and do without them.
pub(crate) fn may_explain(note: &RunNote, violation: &Violation, report: &str) -> bool {
    let is_quoted = |(errno, message): &(&str, &str)| {
        note.refusal.as_ref().is_some_and(|it| it.errno == *errno)
            && (report.contains(errno) || report.to_lowercase().contains(message))
    };
    note.refusal.as_ref().is_some_and(|it| it.changes_real_file)
        || violation.at_ns.checked_sub(note.at_ns).is_some_and(|age| age <= REFUSAL_AGE_MAX_NS)
        || REFUSAL_ERRORS.iter().any(is_quoted)
}

/// Renders what the power losses dropped that made the run fail.
pub(crate) fn render_power_losses(notes: &[&RunNote], labels: &HostLabels) -> Vec<String> {
    let render = |note: &&RunNote| {
        let label =
            format!("power loss on {} at {}", labels.label(&note.host), format_seconds(note.at_ns));
        format_labelled(&label, &note.text)
    };
    notes.iter().filter(|note| note.kind == NoteKind::PowerLoss).map(render).collect()
}

/// Renders the threads that were blocked when the run gave up waiting.
pub(crate) fn render_blocked_threads(
    notes: &[&RunNote],
    labels: &HostLabels,
    is_complete: bool,
) -> Option<String> {
    let note = notes.iter().find(|note| note.kind == NoteKind::Blocked)?;
    let lines: Vec<String> = note.text.lines().map(|line| labels.label_sentence(line)).collect();
    Some(format_labelled(
        &format!("at {}", format_seconds(note.at_ns)),
        &abridge(&lines.join("\n"), is_complete),
    ))
}

/// Renders the refused syscalls and flags, grouped by program.
pub(crate) fn render_refusals(notes: &[&RunNote]) -> Option<String> {
    let mut lines_by_program = BTreeMap::<&str, Vec<String>>::new();
    for note in notes.iter().filter(|note| note.kind == NoteKind::Refusal) {
        let (program, call) = match &note.refusal {
            Some(refusal) => (refusal.program.as_str(), &refusal.call),
            None => ("", &note.text),
        };
        let lines = lines_by_program.entry(program).or_default();
        match lines.last_mut().filter(|line| line.len() + call.len() < REFUSALS_WIDTH) {
            Some(line) => *line += &format!("; {call}"),
            None => lines.push(call.to_string()),
        }
    }
    let mut rows = Vec::new();
    for (program, lines) in &lines_by_program {
        let labels = std::iter::once(*program).chain(std::iter::repeat(""));
        rows.extend(labels.zip(lines).map(|(label, line)| table_row([label, line])));
    }
    (!rows.is_empty()).then(|| format!("  refused syscalls\n{}", render_table(rows, 4, None)))
}

/// Renders the notes that are one sentence each.
pub(crate) fn render_remarks(notes: &[&RunNote], hosts: &HostLabels) -> Option<String> {
    let labels = [
        (NoteKind::Warning, "warning"),
        (NoteKind::Hint, "hint"),
        (NoteKind::ReplayRisk, "may not replay"),
        (NoteKind::Unchecked, "not checked"),
    ];
    let mut text = String::new();
    for (kind, label) in labels {
        let of_kind = notes.iter().filter(|note| note.kind == kind);
        text.extend(of_kind.map(|note| format_labelled(label, &hosts.label_sentence(&note.text))));
    }
    (!text.is_empty()).then_some(text)
}
