//! The output of `cause` and `run --why`: for each instant, the share of branches that fail, as a bar with its
//! 95% confidence interval; then the events between the two instants where that share climbs most.

use host::unit::show;
use kernel::cause::{CauseResult, Rung, Stopped, knee};
use kernel::changes::Changes;
use kernel::outcome::Outcome;
use serde::Serialize;

use crate::run::story;
use crate::table::{row, table};
use crate::terminal::Paint;
use crate::text::instant;

/// Characters of a full bar.
const BAR: usize = 40;
/// Lines of what happened around the knee.
const LINES: usize = 12;

/// The output of `cause`.
pub fn text(result: &CauseResult, outcome: &Outcome, changes: &Changes) -> String {
    let head = format!("{}   seed {}  {}", outcome.scenario, outcome.seed, changes.typed());
    format!("{}\n\n{}", head.trim_end(), ladder(result, outcome, Paint::stdout()))
}

/// The section that `run --why` appends to a run's report.
pub fn why(result: Option<&CauseResult>, outcome: &Outcome) -> String {
    match result {
        Some(result) => format!("\nwhy\n{}", ladder(result, outcome, Paint::stdout())),
        None => "\nwhy\n  nothing was violated\n".to_string(),
    }
}

/// The ladder, the knee, and what happened there.
fn ladder(result: &CauseResult, outcome: &Outcome, paint: Paint) -> String {
    let mut text = format!(
        "  {} is violated at {} s. Of the branches that leave the run at an \
         instant, so many fail alike:\n\n",
        result.check,
        instant(result.violated_at)
    );
    let knee = knee(&result.ladder);
    let mut rows = vec![row(["from", "fail", "95 %", &scale()])];
    for (i, rung) in result.ladder.iter().enumerate() {
        let (share, low, high) = rung.share();
        let interval = format!("{:.0}..{:.0} %", low * 100.0, high * 100.0);
        let mark =
            if knee.is_some_and(|(low, _)| low == i) { "  <- decided from here" } else { "" };
        let fails = format!("{} of {}", rung.failed, rung.runs);
        rows.push(row([&instant(rung.at), &fails, &interval, &(bar(share, low, high) + mark)]));
    }
    text.push_str(&table(rows, 4, None));
    match knee.map(|(i, j)| (result.ladder[i].at, result.ladder[j].at)) {
        None => text.push_str(&match result.stopped {
            Some(stopped) => explain(stopped, "before it found the deciding instant"),
            None => "\n  No instant decides it: the share climbs by no more than chance allows.\n"
                .to_string(),
        }),
        Some((from, to)) => {
            let a = instant(from);
            let b = instant(to);
            text.push_str(&format!("\n  Between {a} and {b} s\n"));
            text.push_str(&happened(outcome, from, to, paint));
            text.extend(result.stopped.map(|s| explain(s, "before it had narrowed this interval")));
        }
    }
    text
}

/// Why the search ended early. `consequence` says what the result lacks.
fn explain(stopped: Stopped, consequence: &str) -> String {
    match stopped {
        Stopped::Interrupted => format!("\n  The search was interrupted {consequence}.\n"),
        Stopped::OutOfTime(budget) => format!(
            "\n  The search ran out of time ({}) {consequence}.\n  \
             Run `cause` on this seed with a larger --budget.\n",
            show(budget)
        ),
        other => format!("\n  The search ended ({other:?}) {consequence}.\n"),
    }
}

fn scale() -> String {
    format!("0{:>1$}", "100 %", BAR + 3)
}

/// The share as `#`, and its interval as `-` around it.
fn bar(share: f64, low: f64, high: f64) -> String {
    let place = |x: f64| ((x * BAR as f64).round() as usize).min(BAR);
    let full = place(share);
    let low = place(low);
    let high = place(high);
    let cell = |i: usize| match i {
        i if i < full && i >= low => '+',
        i if i < full => '#',
        i if i < high => '-',
        _ => ' ',
    };
    format!("|{}|", (0..BAR).map(cell).collect::<String>())
}

/// The last lines of the story in that stretch.
fn happened(outcome: &Outcome, from: u64, to: u64, paint: Paint) -> String {
    let there: Vec<_> =
        outcome.trace.iter().filter(|l| l.at >= from && l.at <= to).cloned().collect();
    if there.is_empty() {
        return "    nothing that a story tells\n".to_string();
    }
    let most = there.len().saturating_sub(LINES);
    let left = if most > 0 { format!("    .. {most} lines before\n") } else { String::new() };
    left + &story::render_all(&there[most..], paint)
}

#[derive(Serialize)]
struct Line<'a> {
    scenario: &'a str,
    seed: u64,
    check: &'a str,
    violated_at_ns: u64,
    ladder: Vec<RungJson>,
    knee: Option<[u64; 2]>,
    complete: bool,
}

#[derive(Serialize)]
struct RungJson {
    at_ns: u64,
    failed: u64,
    runs: u64,
    share: f64,
    ci: [f64; 2],
}

/// The result as one line of JSON.
pub fn json(result: &CauseResult, outcome: &Outcome) -> String {
    let rung = |rung: &Rung| {
        let (share, low, high) = rung.share();
        RungJson { at_ns: rung.at, failed: rung.failed, runs: rung.runs, share, ci: [low, high] }
    };
    let ladder = &result.ladder;
    kernel::json::line(&Line {
        scenario: &outcome.scenario,
        seed: outcome.seed,
        check: &result.check,
        violated_at_ns: result.violated_at,
        ladder: ladder.iter().map(rung).collect(),
        knee: knee(ladder).map(|(i, j)| [ladder[i].at, ladder[j].at]),
        complete: result.stopped.is_none(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bars_show_share_and_interval() {
        assert_eq!(bar(0.0, 0.0, 0.0), format!("|{}|", " ".repeat(BAR)));
        assert_eq!(bar(1.0, 1.0, 1.0), format!("|{}|", "#".repeat(BAR)));
        assert_eq!(
            bar(0.5, 0.25, 0.75),
            format!("|{}{}{}{}|", "#".repeat(10), "+".repeat(10), "-".repeat(10), " ".repeat(10))
        );
        assert_eq!(scale().len(), BAR + 4);
    }
}
