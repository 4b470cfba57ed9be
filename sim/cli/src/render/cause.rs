//! The output of `cause` and `run --why`. For each branch time, a bar shows the fraction of
//! branches that fail, with its 95% confidence interval. The events of the interval in which that
//! fraction rises most are listed below.

use explain::cause::{BranchPoint, CauseSearchResult, EarlyStopReason, knee};
use host::unit::show_duration;
use report::run::death::BUILT_IN_CHECK;
use report::run::timeline;
use report::table::{render_table, table_row};
use report::terminal::ColourMode;
use report::text::format_virtual_time;
use runner::changes::RunOverrides;
use seed::outcome::{Outcome, RunTraceLine};
use serde::Serialize;

/// The width of a full bar, in characters.
const BAR_WIDTH: usize = 40;
/// The maximum number of events listed for the deciding interval.
const LISTED_EVENTS_MAX: usize = 12;

/// The output of `cause`.
pub fn render_text(
    result: &CauseSearchResult,
    outcome: &Outcome,
    overrides: &RunOverrides,
) -> String {
    let head =
        format!("{}   seed {}  {}", outcome.scenario, outcome.seed, overrides.to_shell_arguments());
    format!(
        "{}\n\n{}",
        head.trim_end(),
        render_failure_rates(result, outcome, ColourMode::for_stdout())
    )
}

/// The section that `run --why` appends to a failed run's report.
pub fn render_why_section(result: &CauseSearchResult, outcome: &Outcome) -> String {
    format!("\nwhy\n{}", render_failure_rates(result, outcome, ColourMode::for_stdout()))
}

/// Renders the failure rate at each branch time, followed by the events in the deciding interval.
fn render_failure_rates(
    result: &CauseSearchResult,
    outcome: &Outcome,
    colour: ColourMode,
) -> String {
    let failure = match result.violated_check.as_str() {
        BUILT_IN_CHECK => "The run fails".to_string(),
        check => format!("{check} is violated"),
    };
    let faults = if result.follows_plan { " and no further faults" } else { "" };
    let mut text = format!(
        "  {failure} at {} s. Each row reruns the seed with different random choices{faults}\n  \
         from that time on, and counts the branches that fail in the same way:\n\n",
        format_virtual_time(result.violated_at)
    );
    let knee = knee(&result.measured_instants);
    let mut rows = vec![table_row(["branch at", "failed", "95% CI", &render_bar_scale()])];
    for (i, point) in result.measured_instants.iter().enumerate() {
        let (fraction, low, high) = point.failure_rate();
        let interval = format!("{:.0}..{:.0}%", low * 100.0, high * 100.0);
        let mark = if knee.is_some_and(|(low, _)| low == i) {
            "  <- deciding interval starts"
        } else {
            ""
        };
        let fails = format!("{} of {}", point.failed, point.runs);
        rows.push(table_row([
            &format_virtual_time(point.at),
            &fails,
            &interval,
            &(render_rate_bar(fraction, low, high) + mark),
        ]));
    }
    text.push_str(&render_table(rows, 4, None));
    match knee.map(|(i, j)| (result.measured_instants[i].at, result.measured_instants[j].at)) {
        None => text.push_str(&match result.early_stop {
            Some(stopped) => early_stop_note(stopped, "before it found the deciding interval"),
            None if result.measured_instants.first().is_some_and(|it| it.failed == it.runs) => {
                "\n  No deciding interval: every branch fails from the start of the load phase, so the \
                 failure\n  depends neither on the faults of that phase nor on its timing.\n"
                    .to_string()
            }
            None => {
                "\n  No deciding interval: the failure rate does not rise significantly at any \
                 time.\n"
                    .to_string()
            }
        }),
        Some((from, to)) => {
            let a = format_virtual_time(from);
            let b = format_virtual_time(to);
            text.push_str(&format!("\n  Events between {a} and {b} s\n"));
            text.push_str(&render_events_between(outcome, from, to, colour));
            if result.follows_plan {
                text.push_str(&render_faults_before(outcome, from, colour));
            }
            text.extend(
                result
                    .early_stop
                    .map(|s| early_stop_note(s, "before it had narrowed this interval")),
            );
        }
    }
    text
}

/// Explains why the search ended early. `consequence` completes the sentence.
fn early_stop_note(stopped: EarlyStopReason, consequence: &str) -> String {
    match stopped {
        EarlyStopReason::Interrupted => format!("\n  The search was interrupted {consequence}.\n"),
        EarlyStopReason::OutOfTime(budget) => format!(
            "\n  The search ran out of time ({}) {consequence}.\n  \
             Run `cause` on this seed with a larger --budget.\n",
            show_duration(budget)
        ),
    }
}

fn render_bar_scale() -> String {
    format!("0{:>1$}", "100%", BAR_WIDTH + 3)
}

/// Draws the fraction as a bar of `#`. The confidence interval is `+` inside the bar and `-` beyond
/// it.
fn render_rate_bar(fraction: f64, low: f64, high: f64) -> String {
    let column = |x: f64| ((x * BAR_WIDTH as f64).round() as usize).min(BAR_WIDTH);
    let full = column(fraction);
    let low = column(low);
    let high = column(high);
    let cell = |i: usize| match i {
        i if i < full && i >= low => '+',
        i if i < full => '#',
        i if i < high => '-',
        _ => ' ',
    };
    format!("|{}|", (0..BAR_WIDTH).map(cell).collect::<String>())
}

/// A shrunk plan needs all of its faults, so the last one decides. The damage may come from any.
fn render_faults_before(outcome: &Outcome, until: u64, colour: ColourMode) -> String {
    let faults: Vec<_> = outcome
        .trace
        .iter()
        .filter(|line| line.at < until && starts_fault(line))
        .cloned()
        .collect();
    if faults.is_empty() {
        return String::new();
    }
    let trace = timeline::render_full_trace(&faults, colour);
    format!("\n  The plan's earlier faults, which may have done the damage\n{trace}")
}

fn starts_fault(line: &RunTraceLine) -> bool {
    line.source == "fault" && line.word == "fault"
}

/// Renders the faults and the last events between `from` and `to`.
fn render_events_between(outcome: &Outcome, from: u64, to: u64, colour: ColourMode) -> String {
    let events: Vec<_> =
        outcome.trace.iter().filter(|l| l.at >= from && l.at <= to).cloned().collect();
    if events.is_empty() {
        return "    no events were recorded in this interval\n".to_string();
    }
    let (earlier, last) = events.split_at(events.len().saturating_sub(LISTED_EVENTS_MAX));
    let listed: Vec<_> =
        earlier.iter().filter(|line| starts_fault(line)).chain(last).cloned().collect();
    let omitted = events.len() - listed.len();
    let omitted_note = if omitted > 0 {
        format!("    ... {}\n", host::human::count_with_noun(omitted, "earlier events"))
    } else {
        String::new()
    };
    omitted_note + &timeline::render_full_trace(&listed, colour)
}

#[derive(Serialize)]
pub(crate) struct CauseReportJson<'a> {
    scenario: &'a str,
    seed: u64,
    check: &'a str,
    violated_at_ns: u64,
    ladder: Vec<BranchPointJson>,
    knee: Option<[u64; 2]>,
    complete: bool,
}

#[derive(Serialize)]
struct BranchPointJson {
    at_ns: u64,
    failed: u64,
    runs: u64,
    share: f64,
    ci: [f64; 2],
}

/// The result as one line of JSON.
pub fn render_json(result: &CauseSearchResult, outcome: &Outcome) -> String {
    runner::json::to_json_line(&to_json(result, outcome))
}

pub(crate) fn to_json<'a>(
    result: &'a CauseSearchResult,
    outcome: &'a Outcome,
) -> CauseReportJson<'a> {
    let to_point = |point: &BranchPoint| {
        let (fraction, low, high) = point.failure_rate();
        BranchPointJson {
            at_ns: point.at,
            failed: point.failed,
            runs: point.runs,
            share: fraction,
            ci: [low, high],
        }
    };
    let points = &result.measured_instants;
    CauseReportJson {
        scenario: &outcome.scenario,
        seed: outcome.seed,
        check: &result.violated_check,
        violated_at_ns: result.violated_at,
        ladder: points.iter().map(to_point).collect(),
        knee: knee(points).map(|(i, j)| [points[i].at, points[j].at]),
        complete: result.early_stop.is_none(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bars_show_fraction_and_interval() {
        assert_eq!(render_rate_bar(0.0, 0.0, 0.0), format!("|{}|", " ".repeat(BAR_WIDTH)));
        assert_eq!(render_rate_bar(1.0, 1.0, 1.0), format!("|{}|", "#".repeat(BAR_WIDTH)));
        assert_eq!(
            render_rate_bar(0.5, 0.25, 0.75),
            format!("|{}{}{}{}|", "#".repeat(10), "+".repeat(10), "-".repeat(10), " ".repeat(10))
        );
        assert_eq!(render_bar_scale().len(), BAR_WIDTH + 4);
    }
}
