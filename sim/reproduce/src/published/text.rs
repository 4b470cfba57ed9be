//! The result of `reproduce` as terminal text.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use host::text::quoted;
use kernel::claims::accept::Verdict;
use kernel::claims::layout::Layout;
use kernel::claims::{Role, Row};
use report::glossary::heads;
use report::table::{row, table, truncated, with_row_notes, wrapped};
use report::terminal::Paint;

use super::fit::{Fit, FittedConstant};
use super::run::Reproduction;
use super::score::ScoredRow;
use super::selection::Selection;
use super::sensitivity::{ConstantId, Sensitivity};
use super::summary::{explanations, run_rows, sibling_rows, totals};

/// How many failing seeds are listed for each scenario.
const FAILURES_MAX: usize = 3;
/// The cost of a scenario is reported if one of its runs takes at least this long.
const SLOW_RUN: Duration = Duration::from_secs(1);
/// A smaller elasticity would be printed as 0.00.
const ELASTICITY_MIN: f64 = 0.005;

/// Renders the tables for stdout. They depend only on the build and the seeds.
pub fn text(result: &Reproduction<'_>, paint: Paint) -> String {
    let Reproduction { selection, scores, .. } = result;
    let mut text = String::new();
    let reports: BTreeSet<[&str; 2]> =
        scores.rows.iter().map(|r| [r.row.document.as_str(), &r.row.report]).collect();
    for [_, report] in reports {
        let title = selection.session.library.document_title(report).unwrap_or_default();
        let rows: Vec<&ScoredRow> = scores.rows.iter().filter(|r| r.row.report == report).collect();
        text.push_str(&format!("{}   {title}\n\n", paint.bold(report)));
        text.push_str(&row_table(&rows, paint));
        let notes = notes(&rows);
        if !notes.is_empty() {
            text.push_str(&format!("\nNotes\n{notes}"));
        }
        text.push_str(&explanation_list(selection, report, &scores.rows));
        text.push_str(&format!("\n{}\n", totals(&rows)));
    }
    let siblings = sibling_rows(&selection.siblings());
    if !siblings.is_empty() {
        text.push_str(&format!(
            "Differences between sibling scenarios\n{}\n",
            table(siblings, 2, None)
        ));
    }
    text.push_str(&format!("Runs\n{}", table(run_rows(&scores.batch), 2, None)));
    if let Some(sensitivity) = &result.sensitivity {
        text.push_str(&elasticity_table(sensitivity, &scores.rows));
    }
    text
}

/// Renders the text for stderr: fitted constants, commands that rerun failed seeds, and the time
/// and memory used.
pub fn diagnostics(result: &Reproduction<'_>) -> String {
    let batch = &result.scores.batch;
    let program = result.selection.session.registry.program();
    let mut text = result.fit.as_ref().map(fitted_constants).unwrap_or_default();
    for (name, runs) in batch {
        let scenario = quoted(result.selection.name_or_path(name));
        for failed in runs.tally.failures.iter().take(FAILURES_MAX) {
            text.push_str(&format!(
                "failed: {program} run {scenario} --seed {}   # {}, {}\n",
                failed.seed, failed.class, failed.check
            ));
        }
    }
    for (name, runs) in batch.iter().filter(|(_, runs)| runs.peak_usage.wall >= SLOW_RUN) {
        let seconds = runs.peak_usage.wall.as_secs_f64();
        let memory = host::human::bytes(runs.peak_usage.memory);
        text.push_str(&format!("{name}: a run takes up to {seconds:.1} s and {memory}\n"));
    }
    let runs: usize = batch.values().map(|runs| runs.results.len()).sum();
    let seconds = result.elapsed.as_secs_f64();
    let scenarios = host::human::counted(batch.len(), "scenarios");
    text + &format!("{scenarios}, {}, {seconds:.1} s\n", host::human::counted(runs, "runs"))
}

fn fitted_constants(fit: &Fit) -> String {
    let Fit { profile, scenario, trials, .. } = fit;
    let rows = host::human::counted(fit.rows.len(), "rows");
    let trials = host::human::counted(trials, "trials");
    let mut text = format!("fitted on {rows} of {scenario} in {trials}:\n");
    for FittedConstant { name, before, after } in &fit.constants {
        text.push_str(&format!("  {name} = {after}   # was {before} in {profile}\n"));
    }
    text
}

/// Renders the table of a report's rows. Each row is followed by its claim, because the name alone
/// is not descriptive.
fn row_table(rows: &[&ScoredRow], paint: Paint) -> String {
    let mut cells =
        vec![row(const { heads(["row", "report", "simulated", "p5..p95", "role", "verdict"]) })];
    for scored in rows {
        let (simulated, interval) = scored.formatted();
        let label = scored.verdict.word();
        let verdict = match (scored.row.role, scored.verdict) {
            (_, Verdict::Nothing) => label.to_string(),
            (_, good) if good.is_good() => paint.good(label),
            (Role::Contradicted, _) | (_, Verdict::Close) => paint.warn(label),
            _ => paint.bad(label),
        };
        let Row { row: name, value, role, .. } = &scored.row;
        cells.push(row([
            name,
            value,
            &truncated(&simulated, 44),
            &interval,
            role.word(),
            &verdict,
        ]));
    }
    let claims = rows.iter().map(|scored| wrapped(&scored.row.claim, 6, 108));
    with_row_notes(&table(cells, 2, None), std::iter::once(String::new()).chain(claims))
}

fn notes(rows: &[&ScoredRow]) -> String {
    let mut text = String::new();
    for scored in rows.iter().filter(|r| !r.row.note.is_empty()) {
        text.push_str(&format!("  {}\n{}", scored.row.row, wrapped(&scored.row.note, 4, 108)));
    }
    text
}

/// Renders the report's explanations, or nothing unless all of its rows were selected.
fn explanation_list(selection: &Selection<'_>, report: &str, rows: &[ScoredRow]) -> String {
    let claimed: Vec<&Row> = selection.all.iter().flat_map(|s| &s.claims.rows).collect();
    let claimed: Vec<&Row> = claimed.into_iter().filter(|r| r.report == report).collect();
    let selected = rows.iter().filter(|r| r.row.report == report).count();
    let layout =
        selection.session.library.document(report).ok().filter(|_| selected == claimed.len());
    let layout = layout.and_then(|(file, text)| Layout::read(&file, &text, &claimed).ok());
    let Some(layout) = layout.filter(|l| !l.explanations.is_empty()) else {
        return String::new();
    };
    let mut text = "\nExplanations\n".to_string();
    for [subject, reason, mechanism] in explanations(&layout, rows) {
        text.push_str(&format!("  {subject}\n"));
        text.push_str(&wrapped(&format!("the report's reason: {reason}"), 4, 108));
        text.push_str(&wrapped(&format!("cause in simulation: {mechanism}"), 4, 108));
    }
    text
}

/// Renders a legend of constants, and a table of rows by constants. A dot marks a row that did not
/// change. A dash marks a row without a numeric value: an input, or a metric that is 0 or missing.
fn elasticity_table(sensitivity: &Sensitivity, rows: &[ScoredRow]) -> String {
    let Range { start, end } = sensitivity.seeds;
    let mut text = format!(
        "\nElasticity: % change of the median per 1% change of the constant (measured at -20% \
         and +20%, seeds {start}..{end})\n"
    );
    let legend = |(i, ConstantId { profile, name }): (usize, &ConstantId)| {
        row([&format!("c{}", i + 1), name, &format!("in {profile}")])
    };
    text.push_str(&table(sensitivity.constants.iter().enumerate().map(legend).collect(), 2, None));
    let headings = (1..=sensitivity.constants.len()).map(|i| format!("c{i}"));
    let mut cells = vec![std::iter::once("row".to_string()).chain(headings).collect::<Vec<_>>()];
    for scored in rows {
        let cell = |c: &ConstantId| match sensitivity.elasticity(c, scored) {
            None => "-".to_string(),
            Some(e) if e.abs() < ELASTICITY_MIN => ".".to_string(),
            Some(e) => format!("{e:+.2}"),
        };
        let line = std::iter::once(scored.row.row.clone());
        cells.push(line.chain(sensitivity.constants.iter().map(cell)).collect());
    }
    text.push_str(&format!("\n{}", table(cells, 2, Some(1))));
    text
}
