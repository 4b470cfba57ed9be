//! The output of `tour`: a table with each failure scenario above its fix, the timeline of the
//! first failure, and the commands to try next. No scenario is hard-coded: the settings that a fix
//! changes come from comparing both files, and every value is a metric of the runs.

use host::text::quoted;
use kernel::run::show;
use kernel::scenario::Scenario;
use kernel::scenario::sibling::{Difference, differences};
use kernel::session::Session;
use kernel::tour::{TourResult, TourStop};

use crate::run::text::{RunReport, verdict_label};
use crate::table::{table, truncated, wrapped};

/// The metrics in the table, if any run has them.
const COLUMNS: [&str; 5] =
    ["leader_changes", "no_leader_total", "lease_gap_max", "wal_bytes_max", "write_p99"];
/// The maximum number of lines in the timeline.
const TIMELINE_LINES: usize = 15;
/// The maximum number of settings listed per row.
const SETTINGS_MAX: usize = 2;
/// The width at which text wraps, in characters.
const WIDTH: usize = 110;

/// One line of JSON per storm.
pub fn json(result: &TourResult) -> String {
    let line = |s: &TourStop| {
        format!("{}\n", s.failure.outcome.json(s.fix.as_ref().map(|fix| &fix.outcome)))
    };
    result.stops.iter().map(line).collect()
}

/// The tour as text.
pub fn text(session: &Session, result: &TourResult) -> String {
    let seed = result.seed;
    let storms = &result.stops;
    let first = &storms[0].failure.scenario;
    let columns = columns(storms);
    let about = format!(
        "Real node code runs here in virtual time, on modelled disks, links, cores and clocks: one seed, one \
         storm, the same every time. Each storm below stands above its cure, under the same seed {seed}: the \
         same cluster and load but for the settings named. SHOWN: what the scenario says it shows was there, \
         and no other check failed."
    );
    let timeline = RunReport::new(session, &first.name, first, &storms[0].failure.outcome);
    let mut text = wrapped(&about, 0, WIDTH);
    text.push_str(&format!("\n{}", rows(storms, &columns)));
    if let Some(timeline) = timeline.timeline(TIMELINE_LINES) {
        text.push_str(&format!("\n{}\n{timeline}", first.head.title.0));
    }
    text.push_str(&format!("\nNext\n{}", next_commands(session, storms, &columns, seed)));
    text
}

/// Returns the metrics for the table: those in `COLUMNS` that some run has, or else the scenarios'
/// own columns.
fn columns(storms: &[TourStop]) -> Vec<String> {
    let has = |name: &str| storms.iter().any(|s| s.failure.outcome.measure(name).is_some());
    let mut columns: Vec<String> =
        COLUMNS.iter().filter(|c| has(c)).map(|c| (*c).to_string()).collect();
    if columns.is_empty() {
        for name in storms.iter().flat_map(|s| &s.failure.scenario.columns) {
            if has(name) && !columns.contains(name) && columns.len() < COLUMNS.len() {
                columns.push(name.clone());
            }
        }
    }
    columns
}

/// Renders the table. Each run has a line of metrics, and a line with the settings in which it
/// differs from its counterpart.
fn rows(storms: &[TourStop], columns: &[String]) -> String {
    let split = |name: &String| match name.rsplit_once('_') {
        Some((head, tail)) => (format!("{head}_"), tail.to_string()),
        None => (String::new(), name.clone()),
    };
    let heads = columns.iter().map(split);
    let (upper, lower): (Vec<String>, Vec<String>) = heads.unzip();
    let line = |cells: [&str; 3], rest: Vec<String>| {
        cells.iter().map(|c| (*c).to_string()).chain(rest).collect::<Vec<String>>()
    };
    let mut rows = vec![line(["", "", ""], upper), line(["", "scenario", "verdict"], lower)];
    for TourStop { failure: storm, fix, .. } in storms {
        let (failure_settings, fix_settings) =
            settings(&storm.scenario, fix.as_ref().map(|fix| &*fix.scenario));
        let storm = ("storm", &storm.outcome, failure_settings);
        let fix = fix.as_ref().map(|fix| ("cure", &fix.outcome, fix_settings));
        for (kind, outcome, settings) in std::iter::once(storm).chain(fix) {
            let metric = |name: &String| outcome.measure(name).map_or("-".to_string(), show);
            let metrics = columns.iter().map(metric).collect();
            rows.push(line([kind, &outcome.scenario, &verdict_label(outcome.verdict)], metrics));
            rows.push(line(["", &format!("  {settings}"), ""], Vec::new()));
        }
    }
    for row in &mut rows {
        row.resize(3 + columns.len(), String::new());
    }
    table(rows, 2, Some(3))
}

/// Returns the settings in which a scenario and its fix differ, as (the scenario's values, the
/// fix's values).
fn settings(storm: &Scenario, fix: Option<&Scenario>) -> (String, String) {
    let differences = fix.map_or_else(Vec::new, |fix| differences(storm, fix));
    let of = |value: fn(&Difference) -> &Option<String>| {
        let one = |d: &Difference| {
            let name = d.key.strip_prefix("cluster.config.").unwrap_or(&d.key);
            let value = value(d).as_ref().map_or("-".to_string(), |v| truncated(v, 24));
            format!("{} {value}", name.strip_suffix(".value").unwrap_or(name))
        };
        let named: Vec<String> = differences.iter().take(SETTINGS_MAX).map(one).collect();
        match differences.len().saturating_sub(SETTINGS_MAX) {
            0 => named.join(", "),
            more => format!("{} and {more} more", named.join(", ")),
        }
    };
    (of(|d| &d.here), of(|d| &d.there))
}

/// Renders the suggested next commands, each with its purpose.
fn next_commands(session: &Session, storms: &[TourStop], columns: &[String], seed: u64) -> String {
    let first = &storms[0].failure.scenario.name;
    let last = &storms[storms.len() - 1].failure.scenario;
    let measures = &session.registry.measures;
    let known = columns.iter().find(|c| measures.iter().any(|(name, _)| name == c));
    let (word, what) = match known {
        Some(column) => (column, "what a column means"),
        None => (first, "what the first storm is about"),
    };
    let program = session.registry.program();
    let seeds = last.ci.seeds.min(20);
    let mut lines = vec![
        (
            format!("run {} --seed {seed}", quoted(first)),
            "its whole page: plan, story, every figure",
        ),
        (format!("explain {}", quoted(word)), what),
        (
            format!("sweep {} --seeds 0..{seeds}", quoted(&last.name)),
            "the last storm under other seeds",
        ),
    ];
    if session.registry.node("program").is_some() {
        lines.push(("storm -- ./my-server".into(), "a program of your own in one"));
    }
    let row = |(command, what): &(String, &str)| {
        vec![format!("{program} {command}"), format!("# {what}")]
    };
    table(lines.iter().map(row).collect(), 2, None)
}
