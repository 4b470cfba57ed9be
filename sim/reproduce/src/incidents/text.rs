//! Incidents as terminal text: a list grouped by symptom, or the details of one incident.

use report::run::text::{MetricFilter, RunReport};
use report::table::{render_table, table_row, wrap_text};
use report::terminal::ColourMode;
use runner::library::IncidentEntry;
use runner::session::Session;
use seed::outcome::Outcome;
use seed::scenario::PublishedIncident;
use util::shell::shell_quote;

use super::observed::SymptomComparison;
use super::pair::IncidentRunPair;
use super::query::{IncidentMatch, IncidentMatches};

/// The widths of the list's columns, in characters: reported, simulated, fix.
const LIST_COLUMN_WIDTHS: [usize; 3] = [50, 32, 34];
/// The width of the detail view, in characters.
const DETAIL_VIEW_WIDTH: usize = 110;

/// Renders the output of `incidents`.
pub fn render_incidents(
    session: &Session,
    matches: &IncidentMatches,
    colour: ColourMode,
) -> String {
    match &matches.entries[..] {
        [entry] if matches.matched_by_name => render_incident_details(session, entry, colour),
        entries => render_incident_list(entries, session.registry.launch_command(), colour),
    }
}

/// Returns an entry's cells: reported, simulated, fix.
fn incident_table_cells(entry: &IncidentMatch) -> Vec<String> {
    let IncidentEntry { name, report, symptoms, .. } = &entry.incident;
    let reported =
        vec![name.clone(), format!("{}: {}", report.system.0, describe_reported_incident(report))];
    let mut simulated = symptoms.clone();
    let mut fix = vec![report.remedy.0.clone()];
    match &entry.reproduction_runs {
        Some(Ok(pair)) => {
            simulated = pair.describe_symptoms(&pair.unfixed_outcome);
            fix.extend(
                pair.describe_symptoms(&pair.fixed_outcome).iter().map(|text| format!("-> {text}")),
            );
        }
        Some(Err(_)) => simulated.push("(not run; show it by name for the reason)".to_string()),
        None => {}
    }
    if let Some(SymptomComparison {
        confirmed_symptoms: holds, contradicted_symptoms: fails, ..
    }) = &entry.similarity
    {
        simulated.extend(holds.iter().map(|text| format!("matches yours: {text}")));
        simulated.extend(fails.iter().map(|text| format!("differs from yours: {text}")));
    }
    let cell = |(texts, width): (Vec<String>, usize)| {
        let lines = texts.iter().map(|text| wrap_text(text, 0, width)).collect::<String>();
        lines.lines().map(|line| format!("{line:width$}\n")).collect()
    };
    [reported, simulated, fix].into_iter().zip(LIST_COLUMN_WIDTHS).map(cell).collect()
}

/// Returns the published description of the incident, with its duration if known.
fn describe_reported_incident(report: &PublishedIncident) -> String {
    match report.lasted.0.as_str() {
        "" => report.reported.0.clone(),
        lasted => format!("{} ({lasted})", report.reported.0),
    }
}

fn render_incident_list(entries: &[IncidentMatch], program: &str, colour: ColourMode) -> String {
    let Some(first) = entries.first() else { return "no matching incidents\n".to_string() };
    let mut text = String::new();
    for group in entries.chunk_by(|a, b| a.incident.report.symptom == b.incident.report.symptom) {
        text.push_str(&format!("{}\n", colour.bold(&group[0].incident.report.symptom.0)));
        let rows = [table_row(["reported", "simulated", "fix"])]
            .into_iter()
            .chain(group.iter().map(incident_table_cells));
        text.push_str(&render_table(rows.collect(), 2, None));
    }
    let count = host::human::count_with_noun(entries.len(), "incidents");
    let name = shell_quote(&first.incident.name);
    text + &format!(
        "{count} listed. To see one with its source and timeline: {program} incidents {name}\n"
    )
}

/// Renders one incident: the published account, followed by the report of its run.
fn render_incident_details(session: &Session, entry: &IncidentMatch, colour: ColourMode) -> String {
    let incident = &entry.incident;
    let pair = entry.reproduction_runs.as_ref().and_then(|runs| runs.as_ref().ok());
    let report = &incident.report;
    let measured = |select: fn(&IncidentRunPair) -> &Outcome| {
        pair.map_or("not run".to_string(), |pair| pair.describe_symptoms(select(pair)).join(", "))
    };
    let lines = [
        ("system", report.system.0.clone()),
        ("source", report.source.0.clone()),
        ("reported", describe_reported_incident(report)),
        ("simulated", measured(|pair| &pair.unfixed_outcome)),
        ("their fix", report.remedy.0.clone()),
        ("with fix", format!("{} ({})", measured(|pair| &pair.fixed_outcome), incident.cure)),
        ("differences", report.differs.0.clone()),
    ];
    let rows = lines.iter().map(|(name, text)| {
        table_row([name, wrap_text(text, 0, DETAIL_VIEW_WIDTH - 15).trim_end()])
    });
    let head = format!(
        "{}\n\n{}\n",
        colour.bold(&report.symptom.0),
        render_table(rows.collect(), 2, None)
    );
    let Some(pair) = pair else { return head };
    let page = RunReport::new(session, &incident.name, &pair.scenario, &pair.unfixed_outcome);
    head + &RunReport {
        fix_outcome: Some(&pair.fixed_outcome),
        metric_filter: MetricFilter::Listed,
        ..page
    }
    .render()
}
