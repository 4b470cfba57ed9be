//! The hosts' notes in a run's report: crashes with their backtraces, refused syscalls, hints and
//! warnings.

use std::collections::BTreeMap;

use kernel::evidence::{NoteKind, RunNote};

use super::evidence::format_labelled;
use crate::table::{render_table, table_row};
use crate::text::{count_with_noun, format_seconds};

/// A program that restarts may crash many times in the same way.
const CRASHES_MAX: usize = 3;
/// The lines shown of a backtrace or of a sanitizer's report.
const CRASH_LINES_MAX: usize = 80;
/// The width of a line of refused syscalls.
const REFUSALS_WIDTH: usize = 84;

/// Renders each crash with its backtrace, or with the sanitizer's report.
pub fn render_crashes(notes: &[&RunNote]) -> Vec<String> {
    let crashes = notes.iter().filter(|note| note.kind == NoteKind::Crash);
    crashes.take(CRASHES_MAX).map(|note| render_crash(note)).collect()
}

fn render_crash(note: &RunNote) -> String {
    let mut lines = note.text.lines();
    let sentence = lines.next().unwrap_or_default();
    let mut text =
        format!("  crash on {} at {}: {sentence}\n", note.host, format_seconds(note.at_ns));
    for line in lines.by_ref().take(CRASH_LINES_MAX) {
        text += format!("    {line}").trim_end();
        text += "\n";
    }
    match lines.count() {
        0 => text,
        omitted => {
            let more = count_with_noun(omitted as u64, "more lines");
            format!("{text}    ... {more}; use --format json to see them\n")
        }
    }
}

/// Renders what the power losses dropped that made the run fail.
pub fn render_power_losses(notes: &[&RunNote]) -> Vec<String> {
    let render = |note: &&RunNote| {
        let label = format!("power loss on {} at {}", note.host, format_seconds(note.at_ns));
        format_labelled(&label, &note.text)
    };
    notes.iter().filter(|note| note.kind == NoteKind::PowerLoss).map(render).collect()
}

/// Renders the threads that were blocked when the run gave up waiting.
pub fn render_blocked_threads(notes: &[&RunNote]) -> Option<String> {
    let note = notes.iter().find(|note| note.kind == NoteKind::Blocked)?;
    Some(format_labelled(&format!("at {}", format_seconds(note.at_ns)), &note.text))
}

/// Renders the refused syscalls and flags, grouped by program.
pub fn render_refusals(notes: &[&RunNote]) -> Option<String> {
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
pub fn render_remarks(notes: &[&RunNote]) -> Option<String> {
    let labels = [
        (NoteKind::Warning, "warning"),
        (NoteKind::Hint, "hint"),
        (NoteKind::ReplayRisk, "may not replay"),
        (NoteKind::Unchecked, "not checked"),
    ];
    let mut text = String::new();
    for (kind, label) in labels {
        let of_kind = notes.iter().filter(|note| note.kind == kind);
        text.extend(of_kind.map(|note| format_labelled(label, &note.text)));
    }
    (!text.is_empty()).then_some(text)
}
