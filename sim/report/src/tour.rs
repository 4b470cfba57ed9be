//! The output of `tour`: a table with each failure scenario above its fix, the timeline of the
//! first failure, and the commands to try next. No scenario is hard-coded: the settings that a fix
//! changes come from comparing both files, and every value is a metric of the runs.

use host::text::quoted;
use kernel::outcome::Verdict;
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

/// One line of JSON per failure.
pub fn json(result: &TourResult) -> String {
    let line = |s: &TourStop| {
        format!("{}\n", s.failure.outcome.json(s.fix.as_ref().map(|fix| &fix.outcome)))
    };
    result.stops.iter().map(line).collect()
}

/// The tour as text.
pub fn text(session: &Session, result: &TourResult) -> String {
    let seed = result.seed;
    let stops = &result.stops;
    let first = &stops[0].failure.scenario;
    let columns = columns(stops);
    let about = format!(
        "Wavetank runs real node code in virtual time, on simulated disks, networks and clocks. Each \
         failure below is reproduced with seed {seed}, and then run again with the setting that fixes it."
    );
    let title = |(number, stop): (usize, &TourStop)| {
        format!("  {number}. {}\n", stop.failure.scenario.head.title.0)
    };
    let titles: String = (1..).zip(stops).map(title).collect();
    let timeline = RunReport::new(session, &first.name, first, &stops[0].failure.outcome);
    let mut text = wrapped(&about, 0, WIDTH);
    text.push_str(&format!("\n{titles}\n{}", rows(stops, &columns)));
    if let Some(timeline) = timeline.timeline(TIMELINE_LINES) {
        text.push_str(&format!("\nFailure 1 in detail\n{timeline}"));
    }
    text.push_str(&format!("\nNext\n{}", next_commands(session, stops, &columns, seed)));
    text
}

/// Returns the metrics for the table: those in `COLUMNS` that some run has, or else the scenarios'
/// own columns.
fn columns(stops: &[TourStop]) -> Vec<String> {
    let has = |name: &str| stops.iter().any(|s| s.failure.outcome.measure(name).is_some());
    let mut columns: Vec<String> =
        COLUMNS.iter().filter(|c| has(c)).map(|c| (*c).to_string()).collect();
    if columns.is_empty() {
        for name in stops.iter().flat_map(|s| &s.failure.scenario.columns) {
            if has(name) && !columns.contains(name) && columns.len() < COLUMNS.len() {
                columns.push(name.clone());
            }
        }
    }
    columns
}

/// Renders the table. Each run has a line of metrics, and a line with the settings in which it
/// differs from its counterpart.
fn rows(stops: &[TourStop], columns: &[String]) -> String {
    let split = |name: &String| match name.rsplit_once('_') {
        Some((head, tail)) => (format!("{head}_"), tail.to_string()),
        None => (String::new(), name.clone()),
    };
    let heads = columns.iter().map(split);
    let (upper, lower): (Vec<String>, Vec<String>) = heads.unzip();
    let line = |cells: [&str; 3], rest: Vec<String>| {
        cells.iter().map(|c| (*c).to_string()).chain(rest).collect::<Vec<String>>()
    };
    let mut rows = vec![line(["", "", ""], upper), line(["", "scenario", "result"], lower)];
    for (number, TourStop { failure, fix, .. }) in (1..).zip(stops) {
        let (failure_settings, fix_settings) =
            settings(&failure.scenario, fix.as_ref().map(|fix| &*fix.scenario));
        let failure = (format!("{number}."), "reproduced", &failure.outcome, failure_settings);
        let fix = fix.as_ref().map(|fix| (String::new(), "fixed", &fix.outcome, fix_settings));
        for (number, expected, outcome, settings) in std::iter::once(failure).chain(fix) {
            let metric = |name: &String| outcome.measure(name).map_or("-".to_string(), show);
            let metrics = columns.iter().map(metric).collect();
            let result = match outcome.verdict {
                Verdict::Shown | Verdict::Pass => expected.to_string(),
                Verdict::NotShown => format!("NOT {}", expected.to_uppercase()),
                other => verdict_label(other),
            };
            rows.push(line([&number, &outcome.scenario, &result], metrics));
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
fn settings(failure: &Scenario, fix: Option<&Scenario>) -> (String, String) {
    let differences = fix.map_or_else(Vec::new, |fix| differences(failure, fix));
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
fn next_commands(session: &Session, stops: &[TourStop], columns: &[String], seed: u64) -> String {
    let first = &stops[0].failure.scenario.name;
    let last = &stops[stops.len() - 1].failure.scenario;
    let measures = &session.registry.measures;
    let known = columns.iter().find(|c| measures.iter().any(|(name, _)| name == c));
    let (word, what) = match known {
        Some(column) => (column, "describe a metric"),
        None => (first, "describe failure 1"),
    };
    let program = session.registry.program();
    let seeds = last.ci.seeds.min(20);
    let mut lines = vec![
        (format!("run {} --seed {seed}", quoted(first)), "the full report of failure 1"),
        (format!("explain {}", quoted(word)), what),
        (format!("sweep {} --seeds 0..{seeds}", quoted(&last.name)), "try more seeds"),
    ];
    if session.registry.node("program").is_some() {
        lines.push(("storm -- ./my-server".into(), "test your own program"));
    }
    let row = |(command, what): &(String, &str)| {
        vec![format!("{program} {command}"), format!("# {what}")]
    };
    table(lines.iter().map(row).collect(), 2, None)
}
