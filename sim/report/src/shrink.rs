//! The output of `shrink`: a table with one row per step, and then the smallest plan.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use host::text::quoted;
use kernel::error::Error;
use kernel::outcome::{Class, Outcome};
use kernel::plan::{Fired, LatencyMode, When};
use kernel::replay::SavedPlan;
use kernel::shrink::{ShrinkResult, Size};
use serde::Serialize;

use crate::run::text::{fault_cells, verdict_label};
use crate::table::{table, wrapped};
use crate::text::{grouped, seconds};

/// The error for a seed that does not fail.
pub fn no_failure(outcome: &Outcome) -> Error {
    let seed = outcome.seed;
    let verdict = verdict_label(outcome.verdict);
    let scenario = &outcome.scenario;
    Error::usage(format!(
        "nothing to shrink: seed {seed} of {scenario} does not fail (verdict {verdict})"
    ))
}

/// Renders the table's header, and the row of the original failing run.
pub fn header(result: &ShrinkResult, elapsed: Duration) -> String {
    let header = format!(
        "\n  {:<18}{:>8}{:>12}{:>14}{:>8}{:>11}\n",
        "", "faults", "operations", "virtual time", "runs", "elapsed"
    );
    header + &row("original", result.original, result.runs, elapsed)
}

/// The row of the latest step.
pub fn last_step(result: &ShrinkResult, elapsed: Duration) -> String {
    let step = result.steps.last();
    step.map_or_else(String::new, |step| row(step.name, step.size, step.runs, elapsed))
}

fn row(step: &str, size: Size, runs: u64, elapsed: Duration) -> String {
    // The name of the step is also a value in JSON.
    let step = if step == "calm weather" { "no latency jitter" } else { step };
    let Size { faults, ops, .. } = size;
    let time = seconds(size.virtual_ns);
    let runs = grouped(runs);
    let elapsed = elapsed.as_secs_f64();
    format!("  {step:<18}{faults:>8}{ops:>12}{time:>14}{runs:>8}{elapsed:>9.1} s\n")
}

/// The command that replays the saved plan. `scenario` is the name or path that the user gave.
pub fn replay_command(program: &str, scenario: &str, saved: &SavedPlan) -> String {
    format!("{program} run {}{}", quoted(scenario), saved.changes.shell_arguments())
}

/// The smallest plan, its client operations, and the `command` that replays it.
pub fn summary(result: &ShrinkResult, command: &str) -> String {
    let plan = &result.best.case.plan;
    let mut text = String::from("\n");
    if result.cut_short {
        text.push_str(
            "  the search reached its limit; raise --budget or --runs to search further\n\n",
        );
    }
    let count = |n: usize, noun: &str| format!("{n} {noun}{}", if n == 1 { "" } else { "s" });
    let (faults, ops) = result.best.size();
    let faults = count(faults, "fault");
    let ops = count(ops, "operation");
    let jitter = match plan.sky {
        LatencyMode::Calm => ", without latency jitter",
        LatencyMode::Drawn => "",
    };
    text.push_str(&format!("  smallest   {faults}, {ops}{jitter}\n"));
    let boot = host::unit::nanos(result.scenario.head.boot);
    let rows: Vec<Vec<String>> = plan.exact.iter().map(|line| cells(line, boot)).collect();
    if !rows.is_empty() {
        text.push_str(&table(rows, 4, None));
    }
    let mut clients: BTreeMap<u64, Vec<String>> = BTreeMap::new();
    for (client, op) in &result.best.asked {
        clients.entry(*client).or_default().push(op.to_string());
    }
    let clients: Vec<String> = clients
        .iter()
        .map(|(client, ops)| format!("client c{}: operation IDs {}", client + 1, ops.join(", ")))
        .collect();
    text.push_str(&wrapped(&clients.join("; "), 4, 100));
    text.push_str(&format!("\n  rerun      {command}\n"));
    text
}

/// Returns the table cells of one fault of the plan.
fn cells(fault: &Fired, boot: u64) -> Vec<String> {
    let mut cells = fault_cells(fault);
    if fault.trigger.is_empty() {
        cells[3] = When::At(fault.at.saturating_sub(boot)).show();
    }
    if let Some(when) = &fault.when {
        cells[0] = String::new();
        cells[3] = when.show();
    }
    cells
}

#[derive(Serialize)]
struct ShrinkJson<'a> {
    scenario: &'a str,
    seed: u64,
    check: &'a str,
    class: Class,
    original: Original,
    smallest: Smallest<'a>,
    steps: Vec<Step>,
    runs: u64,
    seconds: f64,
    cut_short: bool,
    plan: &'a Path,
    again: &'a str,
}

#[derive(Serialize)]
struct Original {
    faults: usize,
    ops: usize,
    virtual_ns: u64,
}

#[derive(Serialize)]
struct Smallest<'a> {
    faults: usize,
    ops: usize,
    virtual_ns: u64,
    weave: u64,
    digest: &'a str,
}

#[derive(Serialize)]
struct Step {
    step: &'static str,
    faults: usize,
    ops: usize,
    runs: u64,
}

/// The result as one line of JSON.
pub fn json(result: &ShrinkResult, saved: &SavedPlan, command: &str, elapsed: Duration) -> String {
    let Size { faults, ops, virtual_ns, .. } = result.original;
    let original = Original { faults, ops, virtual_ns };
    let best = &result.best;
    let Size { faults, ops, virtual_ns, .. } = Size::of(best);
    let smallest =
        Smallest { faults, ops, virtual_ns, weave: best.case.weave, digest: &best.digest };
    let steps = result.steps.iter().map(|step| Step {
        step: step.name,
        faults: step.size.faults,
        ops: step.size.ops,
        runs: step.runs,
    });
    kernel::json::line(&ShrinkJson {
        scenario: &result.scenario.name,
        seed: result.seed,
        check: &result.failure.check,
        class: result.failure.class,
        original,
        smallest,
        steps: steps.collect(),
        runs: result.runs,
        seconds: elapsed.as_secs_f64(),
        cut_short: result.cut_short,
        plan: &saved.path,
        again: command,
    })
}
