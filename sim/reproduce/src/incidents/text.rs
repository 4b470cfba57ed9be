//! Incidents as terminal text: a list grouped by symptom, or the details of one incident.

use host::text::quoted;
use kernel::library::IncidentEntry;
use kernel::outcome::Outcome;
use kernel::scenario::Incident;
use kernel::session::Session;
use report::run::text::{MetricFilter, RunReport};
use report::table::{row, table, wrapped};
use report::terminal::Paint;

use super::observed::Similarity;
use super::pair::RunPair;
use super::query::{Entry, Matches};

/// The widths of the list's columns, in characters: reported, simulated, fix.
const WIDTHS: [usize; 3] = [50, 32, 34];
/// The width of the detail view, in characters.
const WIDTH: usize = 110;

/// Renders the output of `incidents`.
pub fn text(session: &Session, matches: &Matches, paint: Paint) -> String {
    match &matches.entries[..] {
        [entry] if matches.by_name => details(session, entry, paint),
        entries => list(entries, session.registry.program(), paint),
    }
}

/// Returns an entry's cells: reported, simulated, fix.
fn cells(entry: &Entry) -> Vec<String> {
    let IncidentEntry { name, report, symptoms, .. } = &entry.incident;
    let reported =
        vec![name.clone(), format!("{}: {}", report.system.0, reported_with_duration(report))];
    let mut simulated = symptoms.clone();
    let mut fix = vec![report.remedy.0.clone()];
    match &entry.runs {
        Some(Ok(pair)) => {
            simulated = pair.symptom_values(&pair.unfixed);
            fix.extend(pair.symptom_values(&pair.fixed).iter().map(|text| format!("-> {text}")));
        }
        Some(Err(_)) => simulated.push("(not run; show it by name for the reason)".to_string()),
        None => {}
    }
    if let Some(Similarity { confirmed: holds, contradicted: fails, .. }) = &entry.similarity {
        simulated.extend(holds.iter().map(|text| format!("matches yours: {text}")));
        simulated.extend(fails.iter().map(|text| format!("differs from yours: {text}")));
    }
    let cell = |(texts, width): (Vec<String>, usize)| {
        let lines = texts.iter().map(|text| wrapped(text, 0, width)).collect::<String>();
        lines.lines().map(|line| format!("{line:width$}\n")).collect()
    };
    [reported, simulated, fix].into_iter().zip(WIDTHS).map(cell).collect()
}

/// Returns the published description of the incident, with its duration if known.
fn reported_with_duration(report: &Incident) -> String {
    match report.lasted.0.as_str() {
        "" => report.reported.0.clone(),
        lasted => format!("{} ({lasted})", report.reported.0),
    }
}

fn list(entries: &[Entry], program: &str, paint: Paint) -> String {
    let Some(first) = entries.first() else { return "no matching incidents\n".to_string() };
    let mut text = String::new();
    for group in entries.chunk_by(|a, b| a.incident.report.symptom == b.incident.report.symptom) {
        text.push_str(&format!("{}\n", paint.bold(&group[0].incident.report.symptom.0)));
        let rows =
            [row(["reported", "simulated", "fix"])].into_iter().chain(group.iter().map(cells));
        text.push_str(&table(rows.collect(), 2, None));
    }
    let count = host::human::counted(entries.len(), "incidents");
    let name = quoted(&first.incident.name);
    text + &format!(
        "{count} listed. To see one with its source and timeline: {program} incidents {name}\n"
    )
}

/// Renders one incident: the published account, followed by the report of its run.
fn details(session: &Session, entry: &Entry, paint: Paint) -> String {
    let incident = &entry.incident;
    let pair = entry.runs.as_ref().and_then(|runs| runs.as_ref().ok());
    let report = &incident.report;
    let measured = |select: fn(&RunPair) -> &Outcome| {
        pair.map_or("not run".to_string(), |pair| pair.symptom_values(select(pair)).join(", "))
    };
    let lines = [
        ("system", report.system.0.clone()),
        ("source", report.source.0.clone()),
        ("reported", reported_with_duration(report)),
        ("simulated", measured(|pair| &pair.unfixed)),
        ("their fix", report.remedy.0.clone()),
        ("with fix", format!("{} ({})", measured(|pair| &pair.fixed), incident.cure)),
        ("differences", report.differs.0.clone()),
    ];
    let rows =
        lines.iter().map(|(name, text)| row([name, wrapped(text, 0, WIDTH - 15).trim_end()]));
    let head = format!("{}\n\n{}\n", paint.bold(&report.symptom.0), table(rows.collect(), 2, None));
    let Some(pair) = pair else { return head };
    let page = RunReport::new(session, &incident.name, &pair.scenario, &pair.unfixed);
    head + &RunReport { fix: Some(&pair.fixed), metrics: MetricFilter::Listed, ..page }.render()
}
