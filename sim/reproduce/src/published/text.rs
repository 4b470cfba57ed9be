//! The result of `reproduce` as terminal text.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use report::glossary::require_defined_headings;
use report::table::{render_table, table_row, truncate_line, with_row_notes, wrap_text};
use report::terminal::ColourMode;
use runner::claims::accept::ClaimAgreement;
use runner::claims::layout::ReportLayout;
use runner::claims::{ClaimRole, ClaimRow};
use util::shell::shell_quote;

use super::fit::{FittedConstant, ProfileFit};
use super::run::ClaimReproductionResult;
use super::score::ScoredRow;
use super::selection::ClaimSelection;
use super::sensitivity::{ProfileConstantId, Sensitivity};
use super::summary::{
    explanation_table_rows, format_verdict_totals, run_stats_table_rows, sibling_diff_rows,
};

/// How many failing seeds are listed for each scenario.
const LISTED_FAILURES_MAX: usize = 3;
/// The cost of a scenario is reported if one of its runs takes at least this long.
const SLOW_RUN_THRESHOLD: Duration = Duration::from_secs(1);
/// A smaller elasticity would be printed as 0.00.
const PRINTED_ELASTICITY_MIN: f64 = 0.005;

/// Renders the tables for stdout. They depend only on the build and the seeds.
pub fn render_text(result: &ClaimReproductionResult<'_>, colour: ColourMode) -> String {
    let ClaimReproductionResult { selection, claim_scores, .. } = result;
    let mut text = String::new();
    let reports: BTreeSet<[&str; 2]> =
        claim_scores.rows.iter().map(|r| [r.row.document.as_str(), &r.row.report]).collect();
    for [_, report] in reports {
        let title = selection.session.library.report_title(report).unwrap_or_default();
        let rows: Vec<&ScoredRow> =
            claim_scores.rows.iter().filter(|r| r.row.report == report).collect();
        text.push_str(&format!("{}   {title}\n\n", colour.bold(report)));
        text.push_str(&render_row_table(&rows, colour));
        let notes = render_row_notes(&rows);
        if !notes.is_empty() {
            text.push_str(&format!("\nNotes\n{notes}"));
        }
        text.push_str(&render_explanations(selection, report, &claim_scores.rows));
        text.push_str(&format!("\n{}\n", format_verdict_totals(&rows)));
    }
    let siblings = sibling_diff_rows(&selection.sibling_scenario_pairs());
    if !siblings.is_empty() {
        text.push_str(&format!(
            "Differences between sibling scenarios\n{}\n",
            render_table(siblings, 2, None)
        ));
    }
    text.push_str(&format!(
        "Runs\n{}",
        render_table(run_stats_table_rows(&claim_scores.runs_by_scenario), 2, None)
    ));
    if let Some(sensitivity) = &result.sensitivity {
        text.push_str(&render_elasticity_table(sensitivity, &claim_scores.rows));
    }
    text
}

/// Renders the text for stderr: fitted constants, commands that rerun failed seeds, and the time
/// and memory used.
pub fn render_diagnostics(result: &ClaimReproductionResult<'_>) -> String {
    let batch = &result.claim_scores.runs_by_scenario;
    let program = result.selection.session.registry.launch_command();
    let mut text = result.fit.as_ref().map(render_fitted_constants).unwrap_or_default();
    for (name, runs) in batch {
        let scenario = shell_quote(result.selection.name_or_path(name));
        for failed in runs.tally.listed_failures.iter().take(LISTED_FAILURES_MAX) {
            text.push_str(&format!(
                "failed: {program} run {scenario} --seed {}   # {}, {}\n",
                failed.seed, failed.class, failed.check
            ));
        }
    }
    for (name, runs) in
        batch.iter().filter(|(_, runs)| runs.peak_usage.wall_time >= SLOW_RUN_THRESHOLD)
    {
        let seconds = runs.peak_usage.wall_time.as_secs_f64();
        let memory = host::human::format_bytes(runs.peak_usage.resident_bytes);
        text.push_str(&format!("{name}: a run takes up to {seconds:.1} s and {memory}\n"));
    }
    let runs: usize = batch.values().map(|runs| runs.results.len()).sum();
    let seconds = result.elapsed.as_secs_f64();
    let scenarios = host::human::count_with_noun(batch.len(), "scenarios");
    text + &format!("{scenarios}, {}, {seconds:.1} s\n", host::human::count_with_noun(runs, "runs"))
}

fn render_fitted_constants(fit: &ProfileFit) -> String {
    let ProfileFit { profile_name: profile, scenario_name: scenario, trial_count: trials, .. } =
        fit;
    let rows = host::human::count_with_noun(fit.fitted_row_names.len(), "rows");
    let trials = host::human::count_with_noun(trials, "trials");
    let mut text = format!("fitted on {rows} of {scenario} in {trials}:\n");
    for FittedConstant { name, original_value: before, fitted_value: after } in &fit.constants {
        text.push_str(&format!("  {name} = {after}   # was {before} in {profile}\n"));
    }
    text
}

/// Renders the table that compares a published report's figures with the simulated ones. Each row
/// is followed by its claim, because the name alone is not descriptive.
fn render_row_table(rows: &[&ScoredRow], colour: ColourMode) -> String {
    let mut cells = vec![table_row(
        const { require_defined_headings(["row", "report", "simulated", "p5..p95", "role", "verdict"]) },
    )];
    for scored in rows {
        let (simulated, interval) = scored.format_value_and_interval();
        let label = scored.verdict.keyword();
        let verdict = match (scored.row.role, scored.verdict) {
            (_, ClaimAgreement::Nothing) => label.to_string(),
            (_, good) if good.is_good() => colour.good(label),
            (ClaimRole::Contradicted, _) | (_, ClaimAgreement::Close) => colour.warn(label),
            _ => colour.bad(label),
        };
        let ClaimRow { row: name, value, role, .. } = &scored.row;
        cells.push(table_row([
            name,
            value,
            &truncate_line(&simulated, 44),
            &interval,
            role.keyword(),
            &verdict,
        ]));
    }
    let claims = rows.iter().map(|scored| wrap_text(&scored.row.claim, 6, 108));
    with_row_notes(&render_table(cells, 2, None), std::iter::once(String::new()).chain(claims))
}

fn render_row_notes(rows: &[&ScoredRow]) -> String {
    let mut text = String::new();
    for scored in rows.iter().filter(|r| !r.row.note.is_empty()) {
        text.push_str(&format!("  {}\n{}", scored.row.row, wrap_text(&scored.row.note, 4, 108)));
    }
    text
}

/// Renders the report's explanations, or nothing unless all of its rows were selected.
fn render_explanations(selection: &ClaimSelection<'_>, report: &str, rows: &[ScoredRow]) -> String {
    let claimed: Vec<&ClaimRow> =
        selection.all_scenarios.iter().flat_map(|s| &s.claims.rows).collect();
    let claimed: Vec<&ClaimRow> = claimed.into_iter().filter(|r| r.report == report).collect();
    let selected = rows.iter().filter(|r| r.row.report == report).count();
    let layout = selection
        .session
        .library
        .report_layout_text(report)
        .ok()
        .filter(|_| selected == claimed.len());
    let layout = layout.and_then(|(file, text)| ReportLayout::read(&file, &text, &claimed).ok());
    let Some(layout) = layout.filter(|l| !l.explanations.is_empty()) else {
        return String::new();
    };
    let mut text = "\nExplanations\n".to_string();
    for [subject, reason, mechanism] in explanation_table_rows(&layout, rows) {
        text.push_str(&format!("  {subject}\n"));
        text.push_str(&wrap_text(&format!("the report's reason: {reason}"), 4, 108));
        text.push_str(&wrap_text(&format!("cause in simulation: {mechanism}"), 4, 108));
    }
    text
}

/// Renders a legend of constants, and a table of rows by constants. A dot marks a row that did not
/// change. A dash marks a row without a numeric value: an input, or a metric that is 0 or missing.
fn render_elasticity_table(sensitivity: &Sensitivity, rows: &[ScoredRow]) -> String {
    let Range { start, end } = sensitivity.seed_range;
    let mut text = format!(
        "\nElasticity: % change of the median per 1% change of the constant (measured at -20% \
         and +20%, seeds {start}..{end})\n"
    );
    let legend = |(i, ProfileConstantId { profile, name }): (usize, &ProfileConstantId)| {
        table_row([&format!("c{}", i + 1), name, &format!("in {profile}")])
    };
    text.push_str(&render_table(
        sensitivity.constants.iter().enumerate().map(legend).collect(),
        2,
        None,
    ));
    let headings = (1..=sensitivity.constants.len()).map(|i| format!("c{i}"));
    let mut cells = vec![std::iter::once("row".to_string()).chain(headings).collect::<Vec<_>>()];
    for scored in rows {
        let cell = |c: &ProfileConstantId| match sensitivity.elasticity(c, scored) {
            None => "-".to_string(),
            Some(e) if e.abs() < PRINTED_ELASTICITY_MIN => ".".to_string(),
            Some(e) => format!("{e:+.2}"),
        };
        let line = std::iter::once(scored.row.row.clone());
        cells.push(line.chain(sensitivity.constants.iter().map(cell)).collect());
    }
    text.push_str(&format!("\n{}", render_table(cells, 2, Some(1))));
    text
}
