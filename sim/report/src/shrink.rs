//! The output of `shrink`: a table with one row per step, and then the smallest plan.

use std::path::Path;
use std::time::Duration;

use explain::replay::SavedPlan;
use explain::shrink::{ClientActivity, FailingRunSize, ShrinkResult};
use host::human::{count_with_noun, format_seconds};
use runner::error::Error;
use seed::check::FinalFault;
use seed::outcome::{FailureClass, Outcome};
use seed::plan::{FiredFault, LatencyJitterMode, Timing};
use serde::Serialize;
use util::shell::shell_quote;

use crate::run::labels::HostLabels;
use crate::run::text::{fault_table_cells, verdict_label};
use crate::table::{render_table, wrap_text};
use crate::text::{format_thousands, truncate_with_ellipsis};

/// If a client uses more keys than this, they are counted instead of listed.
const LISTED_KEYS_MAX: usize = 4;
/// The maximum length of a listed key, in characters.
const KEY_CHARS_MAX: usize = 40;

/// The error for a seed that does not fail.
pub fn no_failure_error(outcome: &Outcome) -> Error {
    let seed = outcome.seed;
    let verdict = verdict_label(outcome.verdict);
    let scenario = &outcome.scenario;
    Error::usage(format!(
        "nothing to shrink: seed {seed} of {scenario} does not fail (verdict {verdict})"
    ))
}

/// Renders the table's header, and the row of the original failing run.
pub fn render_header_and_first_row(result: &ShrinkResult, elapsed: Duration) -> String {
    let header = format!(
        "\n  {:<18}{:>8}{:>12}{:>14}{:>8}{:>11}\n",
        "", "faults", "operations", "virtual time", "runs", "elapsed"
    );
    header + &format_step_row("original", result.original_size, result.runs, elapsed)
}

/// The row of the latest step.
pub fn render_latest_step_row(result: &ShrinkResult, elapsed: Duration) -> String {
    let step = result.steps.last();
    step.map_or_else(String::new, |step| {
        format_step_row(step.name, step.size_after, step.runs_so_far, elapsed)
    })
}

fn format_step_row(step: &str, size: FailingRunSize, runs: u64, elapsed: Duration) -> String {
    // The name of the step is also a value in JSON.
    let step = if step == "calm weather" { "no latency jitter" } else { step };
    let FailingRunSize { faults, ops, .. } = size;
    let time = format_seconds(size.virtual_ns);
    let runs = format_thousands(runs);
    let elapsed = elapsed.as_secs_f64();
    format!("  {step:<18}{faults:>8}{ops:>12}{time:>14}{runs:>8}{elapsed:>9.1} s\n")
}

/// The command that replays the saved plan. `scenario` is the name or path that the user gave.
pub fn replay_command(program: &str, scenario: &str, saved: &SavedPlan) -> String {
    format!("{program} run {}{}", shell_quote(scenario), saved.replay_options.to_shell_arguments())
}

/// The smallest plan, its client operations, and the `command` that replays it.
pub fn render_smallest_plan(result: &ShrinkResult, command: &str, is_interrupted: bool) -> String {
    let mut text = String::from("\n");
    if is_interrupted {
        text.push_str("  the search was interrupted, so a smaller plan may exist\n\n");
    } else if result.stopped_early {
        text.push_str(
            "  the search reached its limit; raise --budget or --runs to search further\n\n",
        );
    }
    text + &render_plan(result, command)
}

/// Renders the smallest plan and the `command` that replays it.
pub fn render_plan(result: &ShrinkResult, command: &str) -> String {
    let plan = &result.smallest_case.case.plan;
    let mut text = String::new();
    let count = |n: usize, noun: &str| format!("{n} {noun}{}", if n == 1 { "" } else { "s" });
    let (faults, ops) = result.smallest_case.size();
    let faults = count(faults, "fault");
    let ops = count(ops, "operation");
    let jitter = match plan.sky {
        LatencyJitterMode::Calm => ", without latency jitter",
        LatencyJitterMode::Drawn => "",
    };
    text.push_str(&format!("  smallest   {faults}, {ops}{jitter}\n"));
    let boot = host::unit::nanos(result.scenario.head.boot);
    let rows: Vec<Vec<String>> = plan
        .exact
        .iter()
        .map(|line| shrunk_fault_cells(line, boot, &HostLabels::of(&result.scenario)))
        .collect();
    if !rows.is_empty() {
        text.push_str(&render_table(rows, 4, None));
    }
    if let Some(load_ns) = plan.load {
        text.push_str(&format!("    the load phase ends after {}\n", format_seconds(load_ns)));
    }
    let final_fault = match result.final_fault() {
        FinalFault::PowerLoss => Some("a power loss"),
        FinalFault::Crash => Some("a crash"),
        _ => None,
    };
    if let Some(fault) = final_fault.filter(|_| result.failure.check == "acked_durable") {
        text.push_str(&format!("    the final fault follows: {fault} of every host\n"));
    }
    if result.clients.is_empty()
        && result.original_size.ops > 0
        && result.failure.check == "acked_durable"
    {
        text.push_str("    the writes of the new clients, just before the final fault, suffice\n");
    }
    for client in &result.clients {
        text.push_str(&wrap_text(&describe_client(client), 4, 100));
    }
    text.push_str(&format!("\n  rerun      {command}\n"));
    text
}

/// Describes what a client does, such as `client c1: 2 writes and 1 read of "k"`.
fn describe_client(client: &ClientActivity) -> String {
    let operations = describe_operations(client);
    let mut parts = Vec::new();
    if client.command_runs > 0 {
        let runs = count_with_noun(client.command_runs, "runs");
        let printed = operations.map(|text| format!(", with {text}")).unwrap_or_default();
        parts.push(format!("{runs}{printed}"));
    } else {
        parts.extend(operations);
    }
    if client.has_read_back_run {
        parts.push("1 run to read back".to_string());
    }
    format!("client {}: {}", client.host, parts.join("; "))
}

/// Counts a client's operations by kind and names their keys. Returns `None` if there are none.
fn describe_operations(client: &ClientActivity) -> Option<String> {
    let count_kind = |(kind, count): (&&str, &usize)| match *kind {
        "put" | "write" => count_with_noun(count, "writes"),
        "get" | "read" => count_with_noun(count, "reads"),
        _ => format!("{} `{kind}`", format_thousands(*count as u64)),
    };
    // In reverse alphabetical order, writes come before reads.
    let counts: Vec<String> = client.operations_by_kind.iter().rev().map(count_kind).collect();
    let counts = match counts.split_last()? {
        (only, []) => only.clone(),
        (last, others) => format!("{} and {last}", others.join(", ")),
    };
    let quote = |key: &String| format!("{:?}", truncate_with_ellipsis(key, KEY_CHARS_MAX));
    let keys = match client.keys.len() {
        0 => return Some(counts),
        1..=LISTED_KEYS_MAX => client.keys.iter().map(quote).collect::<Vec<_>>().join(", "),
        many => count_with_noun(many, "keys"),
    };
    Some(format!("{counts} of {keys}"))
}

/// Returns the table cells of one fault of the plan.
fn shrunk_fault_cells(fault: &FiredFault, boot: u64, labels: &HostLabels) -> Vec<String> {
    let mut cells = fault_table_cells(fault);
    cells[2] = labels.label_all(&cells[2]);
    if fault.trigger.is_empty() {
        cells[3] = Timing::<u64>::At(fault.at.saturating_sub(boot)).to_string();
    }
    if let Some(when) = &fault.when {
        cells[0] = String::new();
        cells[3] = when.to_string();
    }
    cells
}

#[derive(Serialize)]
struct ShrinkJson<'a> {
    scenario: &'a str,
    seed: u64,
    check: &'a str,
    class: FailureClass,
    original: UnshrunkRunJson,
    smallest: SmallestRunJson<'a>,
    steps: Vec<ShrinkStepJson>,
    runs: u64,
    seconds: f64,
    cut_short: bool,
    plan: &'a Path,
    again: &'a str,
}

#[derive(Serialize)]
struct UnshrunkRunJson {
    faults: usize,
    ops: usize,
    virtual_ns: u64,
}

#[derive(Serialize)]
struct SmallestRunJson<'a> {
    faults: usize,
    ops: usize,
    virtual_ns: u64,
    weave: u64,
    digest: &'a str,
}

#[derive(Serialize)]
struct ShrinkStepJson {
    step: &'static str,
    faults: usize,
    ops: usize,
    runs: u64,
}

/// The result as one line of JSON.
pub fn render_json(
    result: &ShrinkResult,
    saved: &SavedPlan,
    command: &str,
    elapsed: Duration,
) -> String {
    let FailingRunSize { faults, ops, virtual_ns, .. } = result.original_size;
    let original = UnshrunkRunJson { faults, ops, virtual_ns };
    let best = &result.smallest_case;
    let FailingRunSize { faults, ops, virtual_ns, .. } = FailingRunSize::of(best);
    let smallest =
        SmallestRunJson { faults, ops, virtual_ns, weave: best.case.weave, digest: &best.digest };
    let steps = result.steps.iter().map(|step| ShrinkStepJson {
        step: step.name,
        faults: step.size_after.faults,
        ops: step.size_after.ops,
        runs: step.runs_so_far,
    });
    runner::json::to_json_line(&ShrinkJson {
        scenario: &result.scenario.name,
        seed: result.seed,
        check: &result.failure.check,
        class: result.failure.class,
        original,
        smallest,
        steps: steps.collect(),
        runs: result.runs,
        seconds: elapsed.as_secs_f64(),
        cut_short: result.stopped_early,
        plan: &saved.path,
        again: command,
    })
}
