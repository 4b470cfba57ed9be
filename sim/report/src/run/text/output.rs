//! Quotes the output that identifies a program's error. Hosts that the violation does not blame are
//! left out; the timeline has those of their lines that concern it.

use std::collections::BTreeSet;

use events::fatal_output::{is_fatal_message, is_rust_panic, is_trailer};
use host::human::format_seconds;
use host::program::PRINTED_PREFIX;
use record::death::Death;
use record::evidence::RunNote;
use seed::Time;
use seed::outcome::{FailureClass, Outcome, RunTraceLine, Violation};

use crate::run::labels::HostLabels;
use crate::run::relevance::looks_like_error;
use crate::text::truncate_with_ellipsis;

/// The number of lines to quote, divided among the hosts.
const LINES_MAX: usize = 8;
const HOSTS_MAX: usize = 3;
const LINE_CHARS_MAX: usize = 200;
/// A stack trace is printed within this time.
const TRACE_TIME_MAX_NS: Time = 100_000_000;

/// Returns the lines to quote, as indexes into the trace.
pub(crate) fn select_last_output(
    outcome: &Outcome,
    violation: &Violation,
    death: Option<&Death>,
    notes: &[&RunNote],
) -> BTreeSet<usize> {
    let trace = &outcome.trace;
    // The notes have a sanitizer's report, and a violation may quote output itself.
    let texts = notes.iter().map(|note| &note.text).chain([&violation.text]);
    let shown: BTreeSet<&str> = texts.flat_map(|text| text.lines().skip(1)).chain([""]).collect();
    let is_candidate = |index: &usize| {
        let line = &trace[*index];
        line.word == "printed" && line.at <= violation.at_ns && !shown.contains(printed_text(line))
    };
    // The error of the host that died may name its peers.
    let hosts =
        BTreeSet::from_iter(death.map_or_else(|| violation.blamed_hosts(), |it| vec![&it.host]));
    let lines_of = |host: &&str| -> Vec<usize> {
        (0..trace.len()).filter(|index| trace[*index].host == *host).filter(is_candidate).collect()
    };
    let by_host: Vec<_> =
        hosts.iter().rev().map(lines_of).filter(|it| !it.is_empty()).take(HOSTS_MAX).collect();
    let count = LINES_MAX / by_host.len().max(1);
    let parts = by_host.iter().map(|lines| identifying_part(trace, lines, count));
    // A client that merely saw a wrong result is healthy.
    let is_telling = |part: &&[usize]| {
        outcome.class != Some(FailureClass::Safety)
            || part
                .iter()
                .any(|at| trace[*at].host.starts_with('n') || looks_like_error(&trace[*at].text))
    };
    parts.filter(is_telling).flatten().copied().collect()
}

/// Go, Rust, Java and Node.js print the error and then the stack, so this is the top of their trace.
/// Python does the reverse, so otherwise it is the end of the output.
fn identifying_part<'a>(trace: &[RunTraceLine], lines: &'a [usize], count: usize) -> &'a [usize] {
    let last_at = lines.last().map_or(0, |index| trace[*index].at);
    let text_at = |at: usize| lines.get(at).map_or("", |index| printed_text(&trace[*index]));
    let recent =
        lines.partition_point(|index| trace[*index].at + TRACE_TIME_MAX_NS < last_at)..lines.len();
    let is_top = |at: &usize| is_fatal_message(text_at(*at)) || is_rust_panic(text_at(*at));
    let root_cause = recent.clone().rfind(|at| text_at(*at).starts_with("Caused by: "));
    // A trace that other lines follow is of an error that was handled.
    let last_message = recent.clone().rfind(|at| !is_trailer(text_at(*at), true));
    let before_trace = last_message.filter(|at| is_trailer(text_at(at + 1), false));
    let top = root_cause.or_else(|| recent.clone().find(is_top)).or(before_trace);
    let start = top.unwrap_or(lines.len().saturating_sub(count));
    &lines[start..lines.len().min(start + count)]
}

pub(crate) fn render_last_output(
    trace: &[RunTraceLine],
    quoted: &BTreeSet<usize>,
    labels: &HostLabels,
) -> Option<String> {
    let mut lines: Vec<&RunTraceLine> = quoted.iter().map(|index| &trace[*index]).collect();
    lines.sort_by_key(|line| &line.host);
    let render = |line: &&RunTraceLine| {
        let output = truncate_with_ellipsis(printed_text(line), LINE_CHARS_MAX);
        format!("    {}  {} | {output}\n", format_seconds(line.at), labels.label(&line.host))
    };
    (!lines.is_empty())
        .then(|| format!("  last output\n{}", lines.iter().map(render).collect::<String>()))
}

fn printed_text(line: &RunTraceLine) -> &str {
    line.text.strip_prefix(PRINTED_PREFIX).unwrap_or(&line.text)
}
