//! The parts of a run's report that show its evidence: how much a passing run checked, why a run is
//! `vacuous` or `unknown`, and, for a violation, the client operations involved and the hosts' last
//! output. The text comes from [`kernel::evidence`] and from the trace; this module only formats
//! it.

use std::collections::BTreeSet;

use kernel::evidence::{Evidence, Operation};
use kernel::outcome::{Line, Outcome, Verdict, Violation};

use crate::run::idle;
use crate::table::{row, table, wrapped};
use crate::terminal::Paint;
use crate::text::{clipped, counted, seconds};

/// The width at which sentences wrap.
const WIDTH: usize = 100;
/// The number of output lines to quote, divided among the hosts. Each host gets at least
/// `OUTPUT_LINES_MIN`.
const OUTPUT_LINES: usize = 12;
const OUTPUT_LINES_MIN: usize = 3;
const OUTPUT_CHARS_MAX: usize = 200;

/// Renders what a run that did not fail has tested: the operations checked, the faults that had an
/// effect, and the checks that held. For any verdict, also lists the excused violations.
pub fn checked_summary(outcome: &Outcome, evidence: &Evidence, paint: Paint) -> String {
    let excuses = outcome.excused.iter().map(|excuse| format!("{}: {}", excuse.check, excuse.text));
    let excused: String = excuses.map(|text| wrapped(&text, 2, WIDTH)).collect();
    if !matches!(outcome.verdict, Verdict::Pass | Verdict::Shown | Verdict::NotShown) {
        return excused;
    }
    let counts = evidence.counts.iter().map(|count| counted(count.count, count.what));
    let checked: Vec<String> = counts.chain([faults(outcome, paint)]).collect();
    format!("  {}\n  {}\n{excused}", checked.join(", "), checks(outcome, evidence, paint))
}

fn checks(outcome: &Outcome, evidence: &Evidence, paint: Paint) -> String {
    if outcome.watched == 0 {
        return paint.warn("no check is enabled, so nothing could fail");
    }
    let violated: BTreeSet<&str> = outcome.violations.iter().map(|v| v.check.as_str()).collect();
    let idle = &evidence.not_exercised;
    let held =
        counted(outcome.watched.saturating_sub((violated.len() + idle.len()) as u64), "checks");
    match idle.as_slice() {
        [] => format!("{held} held"),
        _ => format!("{held} held; not exercised: {}", idle.join(", ")),
    }
}

fn faults(outcome: &Outcome, paint: Paint) -> String {
    let drawn: u64 = outcome.faults.iter().map(|fault| fault.drawn).sum();
    match drawn.saturating_sub(outcome.idle.len() as u64) {
        0 if drawn > 0 => {
            paint.warn(&format!("no fault had an effect: {}", idle::no_effect_reasons(outcome)))
        }
        injected => counted(injected, "faults injected"),
    }
}

/// Renders why the run is `vacuous` or `unknown`. For other verdicts, renders only a mistake in the
/// test, if there is one.
pub fn inconclusive_reasons(outcome: &Outcome, evidence: &Evidence) -> String {
    let verdict = outcome.verdict;
    if matches!(verdict, Verdict::Vacuous | Verdict::Unknown) {
        return outcome.undecided.iter().map(|why| labelled(verdict.word(), why)).collect();
    }
    evidence.mistake.iter().map(|mistake| labelled("note", &mistake.text)).collect()
}

/// Renders the client operations involved in the violation.
pub fn operations(evidence: &Evidence) -> Option<String> {
    let cells = |operation: &Operation| {
        let completed = operation.completed_ns.map_or("never".to_string(), seconds);
        let mark = if operation.blamed { "!" } else { "" };
        row([mark, &operation.host, &seconds(operation.invoked_ns), &completed, &operation.text])
    };
    let mut rows = vec![row(["", "client", "invoked", "completed", "operation"])];
    rows.extend(evidence.operations.iter().map(cells));
    (rows.len() > 1).then(|| table(rows, 2, None))
}

/// Renders the last lines that the servers, and the clients involved, printed before the violation.
pub fn last_output(outcome: &Outcome, violation: &Violation) -> Option<String> {
    let is_involved =
        |line: &Line| line.host.starts_with('n') || violation.hosts.contains(&line.host);
    let printed = outcome.trace.iter().filter(|line| line.word == "printed");
    let printed: Vec<&Line> =
        printed.filter(|line| line.at <= violation.at_ns && is_involved(line)).collect();
    let hosts: BTreeSet<&str> = printed.iter().map(|line| line.host.as_str()).collect();
    let lines_per_host = OUTPUT_LINES.checked_div(hosts.len())?.max(OUTPUT_LINES_MIN);
    let mut text = "  last output\n".to_string();
    for host in hosts {
        let host_lines: Vec<_> = printed.iter().filter(|line| line.host == host).collect();
        for line in &host_lines[host_lines.len().saturating_sub(lines_per_host)..] {
            let output = line.text.strip_prefix("prints: ").unwrap_or(&line.text);
            let output = clipped(output, OUTPUT_CHARS_MAX);
            text.push_str(&format!("    {}  {host} | {output}\n", seconds(line.at)));
        }
    }
    Some(text)
}

/// Renders `label: text`. The first line is wrapped; any further lines are a program's output, and
/// are only indented.
pub fn labelled(label: &str, text: &str) -> String {
    let mut lines = text.lines();
    let sentence = wrapped(&format!("{label}: {}", lines.next().unwrap_or_default()), 2, WIDTH);
    lines.fold(sentence, |all, line| format!("{all}    {line}\n"))
}
