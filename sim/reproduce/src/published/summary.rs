//! Text and table rows that are shared by the terminal output and the Markdown page of a report.

use std::collections::BTreeSet;
use std::sync::Arc;

use report::run::text::format_ppm_as_percent;
use report::table::{table_row, truncate_line};
use report::text::format_thousands;
use runner::claims::ClaimRole;
use runner::claims::accept::ClaimAgreement;
use runner::claims::audit::ScenarioPair;
use runner::claims::layout::{ReportLayout, fill_placeholders};
use seed::run::POLL_OVERHEAD_MAX_PPM;
use sweep::batch::ScenarioRuns;

use super::score::{RunsByScenario, ScoredRow, max_poll_overhead_ppm};

/// Summarises how many predicted rows have the verdict `inside`. A second line counts the rows with
/// other roles.
pub(crate) fn format_verdict_totals(rows: &[&ScoredRow]) -> String {
    let with_role = |role: ClaimRole| rows.iter().filter(move |r| r.row.role == role);
    let good = |role: ClaimRole| with_role(role).filter(|r| r.verdict.is_good()).count();
    let close = |role: ClaimRole| match with_role(role)
        .filter(|r| r.verdict == ClaimAgreement::Close)
        .count()
    {
        0 => String::new(),
        count => format!(", {count} close"),
    };
    // Constants of different profiles are distinct, even if they have the same name.
    let mut fitted = BTreeSet::new();
    for scored in with_role(ClaimRole::Fitted) {
        fitted
            .extend(scored.profile_constants.iter().map(|c| (&scored.scenario.head.profile.0, c)));
    }
    let orders =
        with_role(ClaimRole::Predicted).filter(|r| r.verdict == ClaimAgreement::OrderHolds).count();
    let orderings = if orders == 1 { "an ordering" } else { "orderings" };
    let mut text = format!(
        "{}, {} fitted on {}, {} predicted, {} inside ({orders} of them {orderings}){}\n",
        host::human::count_with_noun(rows.len(), "rows"),
        host::human::count_with_noun(fitted.len(), "constants"),
        host::human::count_with_noun(with_role(ClaimRole::Fitted).count(), "rows"),
        with_role(ClaimRole::Predicted).count(),
        good(ClaimRole::Predicted),
        close(ClaimRole::Predicted)
    );
    let others = [ClaimRole::Fitted, ClaimRole::Charged, ClaimRole::Contradicted];
    let mut parts: Vec<String> = Vec::new();
    for role in others.into_iter().filter(|role| with_role(*role).count() > 0) {
        parts.push(format!(
            "{} {} ({} inside{})",
            with_role(role).count(),
            role.keyword(),
            good(role),
            close(role)
        ));
    }
    match with_role(ClaimRole::Input).count() {
        0 => {}
        inputs => parts.push(format!("{inputs} input")),
    }
    if !parts.is_empty() {
        text.push_str(&format!("not counted as predictions: {}\n", parts.join(", ")));
    }
    text
}

/// Returns one table row for each setting in which two sibling scenarios differ: both names, the
/// key and the two values.
pub(crate) fn sibling_diff_rows(pairs: &[ScenarioPair<'_>]) -> Vec<Vec<String>> {
    let mut rows = Vec::new();
    for pair in pairs {
        for difference in &pair.differences {
            let value = |v: &Option<String>| truncate_line(v.as_deref().unwrap_or("-"), 40);
            let change = format!("{} -> {}", value(&difference.here), value(&difference.there));
            rows.push(table_row([&pair.ill.name, &pair.other.name, &difference.key, &change]));
        }
        if pair.differences.is_empty() {
            rows.push(table_row([&pair.ill.name, &pair.other.name, "-", "no differences"]));
        }
    }
    rows
}

/// Returns one table row per scenario: its seeds, its failures and the fraction of virtual time
/// spent on task polls.
pub(crate) fn run_stats_table_rows(batch: &RunsByScenario) -> Vec<Vec<String>> {
    let line = |(name, runs): (&String, &Arc<ScenarioRuns>)| {
        let seeds = match (runs.results.keys().next(), runs.results.keys().last()) {
            (Some(first), Some(last)) => format!("seeds {first}..{}", last + 1),
            _ => "no seeds".to_string(),
        };
        let failed = match runs.tally.failed_count {
            0 => "no check failed".to_string(),
            failed => format!("{} failed", format_thousands(failed)),
        };
        let shown = runs.tally.symptomatic_seed_count;
        let seeds_run = runs.tally.seed_count;
        let failed = match shown {
            0 => failed,
            shown if shown == seeds_run => failed,
            shown => format!("{failed}; symptoms shown in {shown} of {seeds_run} seeds"),
        };
        let overhead = match max_poll_overhead_ppm(runs) {
            ppm if ppm > POLL_OVERHEAD_MAX_PPM => {
                format!("poll overhead {}: too high for a verdict", format_ppm_as_percent(ppm))
            }
            ppm => format!("poll overhead {}", format_ppm_as_percent(ppm)),
        };
        table_row([name, &seeds, &failed, &overhead])
    };
    batch.iter().map(line).collect()
}

/// Returns each explanation in the layout as its subject, the report's reason, and the mechanism
/// seen in simulation.
pub(crate) fn explanation_table_rows(
    layout: &ReportLayout,
    rows: &[ScoredRow],
) -> Vec<[String; 3]> {
    let all = layout.explanations.iter();
    all.map(|e| [&e.of, &e.document, &e.holds].map(|text| fill_row_placeholders(text, rows)))
        .collect()
}

/// Replaces each `{ROW}` placeholder in layout text with that row's [`format_comparison`].
pub(crate) fn fill_row_placeholders(text: &str, rows: &[ScoredRow]) -> String {
    fill_placeholders(text, |name: &str| {
        rows.iter().find(|scored| scored.row.row == name).map(format_comparison).unwrap_or_default()
    })
}

/// Formats the published and the simulated value, for example `353 -> 361.2 (inside)`.
fn format_comparison(scored: &ScoredRow) -> String {
    let (simulated, _) = scored.format_value_and_interval();
    let label = match (scored.row.role, scored.verdict) {
        (ClaimRole::Predicted, verdict) => verdict.keyword().to_string(),
        (role, ClaimAgreement::Nothing) => role.keyword().to_string(),
        (role, verdict) => format!("{}, {}", role.keyword(), verdict.keyword()),
    };
    let published = &scored.row.value;
    if published.contains("->") {
        format!("[{published}] -> [{simulated}] ({label})")
    } else {
        format!("{published} -> {simulated} ({label})")
    }
}
