//! The results of `crash`, as text and as JSON. `sim/docs/output.md` describes every field.

use std::time::Duration;

use host::human::format_seconds;
use report::table::wrap_text;
use report::terminal::ColourMode;
use report::text::{count_with_noun, format_thousands};
use runner::json::to_json_line;
use seed::outcome::Verdict;
use serde_json::{Value, json};
use storm::crash::command::{CommandResult, CommandTest, Finding};
use storm::crash::scenario::ScenarioResult;
use storm::crash::{Call, Ending};

const WIDTH: usize = 100;
/// Where the verdict starts in the first line.
const VERDICT_COLUMN: usize = 78;

fn render_header(title: &str, verdict: Verdict) -> String {
    let colours = ColourMode::for_stdout();
    let word = match verdict {
        Verdict::Pass => colours.good("PASS"),
        Verdict::Fail => colours.bad("FAIL"),
        Verdict::Vacuous => colours.warn("VACUOUS"),
        _ => colours.warn("UNKNOWN"),
    };
    format!("{title:<VERDICT_COLUMN$}  {word}\n")
}

/// Says how many of the possible power losses were tried.
fn describe_sample(tried: u64, possible: u64, seed: u64, is_interrupted: bool) -> String {
    let all = count_with_noun(possible, "possible power losses");
    match (tried == possible, is_interrupted) {
        (true, _) => format!("{all}, all tried"),
        (false, true) => format!("interrupted after {} of {all}", format_thousands(tried)),
        (false, false) => {
            format!("{all}, of which seed {seed} sampled {} (--limit)", format_thousands(tried))
        }
    }
}

fn describe_rate(count: u64, elapsed: Duration) -> String {
    let rate = count as f64 / elapsed.as_secs_f64().max(1e-3);
    let digits = usize::from(rate < 10.0);
    format!("in {:.1} s ({rate:.digits$} per second)", elapsed.as_secs_f64())
}

fn render_finding(number: usize, Finding { explanation, check, .. }: &Finding) -> String {
    let sentence = wrap_text(&explanation.sentence(), 5, WIDTH);
    let mut text = format!("  {number}. {}", sentence.trim_start());
    for line in explanation.cause.calls().iter().filter_map(Call::attribution) {
        text += &format!("       {line}\n");
    }
    let colon = if check.last_lines.is_empty() { "" } else { ":" };
    text += &format!("     the check {}{colon}\n", check.ending);
    text.extend(check.last_lines.iter().map(|line| format!("       {line}\n")));
    text
}

/// Renders the result for a command.
pub(crate) fn render_command_text(test: &CommandTest, result: &CommandResult) -> String {
    let title = format!("{}   under {}", test.command.join(" "), test.model.word());
    let mut text = render_header(&title, result.verdict());
    text += &format!(
        "  {}; {}\n  checked {} {}: {} failed\n",
        count_with_noun(result.operation_count, "file operations"),
        describe_sample(
            result.tried_count,
            result.power_loss_count,
            test.seed,
            result.is_interrupted
        ),
        count_with_noun(result.state_count, "distinct states"),
        describe_rate(result.state_count, result.elapsed),
        format_thousands(result.failed_count),
    );
    for (finding, number) in result.findings.iter().zip(1..) {
        text += &format!("\n{}", render_finding(number, finding));
    }
    if result.is_interrupted && result.failed_count > 0 {
        text +=
            "\n  To have the failures explained, let it finish; a lower --limit takes less time.\n";
    }
    let remarks = (result.vacuity.iter().map(|why| ("nothing was tested", why)))
        .chain(result.unsupported.iter().map(|line| ("unknown", line)))
        .chain(result.notes.iter().map(|note| ("note", note)));
    text.extend(remarks.map(|(label, remark)| {
        format!("\n{}", wrap_text(&format!("{label}: {remark}"), 2, WIDTH))
    }));
    text
}

fn finding_json(Finding { explanation, check, .. }: &Finding) -> Value {
    let call =
        |call: Call| json!({"syscall": call.syscall, "text": call.text, "caller": call.caller});
    json!({
        "kind": explanation.cause.kind(),
        "models": explanation.models.iter().map(|model| model.word()).collect::<Vec<_>>(),
        "text": explanation.cause.description(),
        "fix": explanation.cause.fix(),
        "operations": explanation.cause.calls().into_iter().map(call).collect::<Vec<_>>(),
        "check_exit_code": if let Ending::Exited(code) = check.ending { Some(code) } else { None },
        "check_output": check.last_lines,
    })
}

/// The result for a command as one line of JSON.
pub(crate) fn render_command_json(test: &CommandTest, result: &CommandResult) -> String {
    to_json_line(&json!({
        "command": test.command,
        "crash_model": test.model.word(),
        "seed": test.seed,
        "verdict": result.verdict(),
        "file_operations": result.operation_count,
        "power_losses": result.power_loss_count,
        "tried": result.tried_count,
        "states": result.state_count,
        "failed": result.failed_count,
        "seconds": result.elapsed.as_secs_f64(),
        "interrupted": result.is_interrupted,
        "findings": result.findings.iter().map(finding_json).collect::<Vec<_>>(),
        "undecided": result.vacuity.iter().chain(&result.unsupported).collect::<Vec<_>>(),
        "notes": result.notes,
    }))
}

/// What a search of a scenario has not tested.
fn scenario_remarks(result: &ScenarioResult) -> Vec<String> {
    let baseline = &result.baseline.1;
    let mut remarks = baseline.undecided.clone();
    if baseline.class.is_some() {
        remarks.push(
            "the seed fails with only its final fault, so no other power loss was tried".into(),
        );
    } else if result.power_loss_count == 0 && remarks.is_empty() {
        remarks.push("no node makes an fsync or a rename during the load".into());
    }
    if result.power_loss_count > 0
        && !baseline.moments.iter().any(|(.., event)| *event == "renamed")
    {
        remarks.push(
            "no node renamed a file, so this load may not reach a compaction or a snapshot; try another \
             --seed, or `sweep --search`"
                .into(),
        );
    }
    if result.early_count > 0 {
        let count = count_with_noun(result.early_count, "fsyncs or renames");
        remarks.push(format!(
            "not tried: {count} before the load starts; `--set boot=0s` includes them"
        ));
    }
    if result.inconclusive_count > 0 {
        remarks
            .push(format!("{} tested nothing", count_with_noun(result.inconclusive_count, "runs")));
    }
    remarks
}

/// Renders the result for a scenario, without the reports of the failed runs.
pub(crate) fn render_scenario_text(result: &ScenarioResult) -> String {
    let baseline = &result.baseline.1;
    let title =
        format!("{}   seed {}   at every fsync and rename", baseline.scenario, baseline.seed);
    let mut text = render_header(&title, result.verdict());
    text += &format!(
        "  {}\n  {} {}: {} failed\n",
        describe_sample(
            result.tried_count,
            result.power_loss_count,
            baseline.seed,
            result.is_interrupted
        ),
        count_with_noun(result.tried_count, "runs"),
        describe_rate(result.tried_count, result.elapsed),
        format_thousands(result.failed_count()),
    );
    for (check, group) in &result.failures {
        text += &format!(
            "  {check}: {}; the first cuts the power of {} {}, at {}\n",
            count_with_noun(group.count, "runs"),
            group.first.host,
            group.first.moment,
            format_seconds(group.first.at_ns)
        );
    }
    text.extend(scenario_remarks(result).iter().map(|remark| wrap_text(remark, 2, WIDTH)));
    text
}

/// The result for a scenario as one line of JSON. `plans` has a file for each of its failed runs.
pub(crate) fn render_scenario_json(result: &ScenarioResult, plans: &[String]) -> String {
    let failure = |((_, outcome), plan): (&&(_, seed::outcome::Outcome), &String)| {
        let violation = outcome.violations.first();
        let group = violation.and_then(|violation| result.failures.get(&violation.check));
        json!({
            "violation": violation,
            "count": group.map_or(1, |group| group.count),
            "host": group.map(|group| &group.first.host),
            "moment": group.map(|group| &group.first.moment),
            "plan": plan,
        })
    };
    to_json_line(&json!({
        "scenario": result.baseline.1.scenario,
        "seed": result.baseline.1.seed,
        "verdict": result.verdict(),
        "power_losses": result.power_loss_count,
        "tried": result.tried_count,
        "failed": result.failed_count(),
        "seconds": result.elapsed.as_secs_f64(),
        "interrupted": result.is_interrupted,
        "failures": result.failed_runs().iter().zip(plans).map(failure).collect::<Vec<_>>(),
        "notes": scenario_remarks(result),
    }))
}
