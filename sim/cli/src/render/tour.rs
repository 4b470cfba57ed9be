//! The output of `tour`: the curves of each failure, a table with each above its fix, the timeline
//! of the first failure, and the commands to try next. No scenario is hard-coded: the settings that a fix
//! changes come from comparing both files, and every value is a metric of the runs.

use report::run::curves::{SparklineRun, choose_charts, render_sparklines};
use report::run::text::{RunReport, verdict_label};
use report::table::{render_table, truncate_line, wrap_text};
use runner::session::Session;
use runner::tour::{TourResult, TourStop};
use seed::outcome::Verdict;
use seed::run::format_metric;
use seed::scenario::Scenario;
use seed::scenario::sibling::{Difference, differences};
use util::shell::shell_quote;

/// The metrics in the table, if any run has them.
const PREFERRED_METRICS: [&str; 5] =
    ["leader_changes", "no_leader_total", "lease_gap_max", "wal_bytes_max", "write_p99"];
const CHARTS_PER_FAILURE: usize = 2;
/// The lines of the timeline that are left, if the tour is to fit one screen.
const TIMELINE_LINES_MAX: usize = 7;
/// The maximum number of settings listed per row.
const SETTINGS_PER_ROW_MAX: usize = 2;
/// The width at which text wraps, in characters.
const WRAP_WIDTH: usize = 110;

/// One line of JSON per failure.
pub fn render_json(result: &TourResult) -> String {
    let line = |s: &TourStop| {
        format!("{}\n", s.failing_run.outcome.json(s.fixed_run.as_ref().map(|fix| &fix.outcome)))
    };
    result.stops.iter().map(line).collect()
}

/// The tour as text.
pub(crate) fn render_tour(session: &Session, result: &TourResult) -> String {
    let seed = result.seed;
    let stops = &result.stops;
    let first = &stops[0].failing_run.scenario;
    let columns = select_metric_columns(stops);
    let about = format!(
        "Wavetank runs real node code in virtual time, on simulated disks, networks and clocks. Each \
         failure below is reproduced with seed {seed}, and then run again with the setting that fixes it."
    );
    let introduce = |(number, stop): (usize, &TourStop)| {
        format!("{number}. {}\n{}", stop.failing_run.scenario.head.title.0, render_curves(stop))
    };
    let failures: String = (1..).zip(stops).map(introduce).collect();
    let timeline = RunReport::new(session, &first.name, first, &stops[0].failing_run.outcome);
    let mut text = wrap_text(&about, 0, WRAP_WIDTH);
    text.push_str(&format!("\n{failures}\n{}", render_tour_table(stops, &columns)));
    if let Some(timeline) = timeline.render_timeline(TIMELINE_LINES_MAX) {
        text.push_str(&format!("\nFailure 1 in detail\n{timeline}"));
    }
    text.push_str(&format!("\nNext\n{}", render_next_commands(session, stops, &columns, seed)));
    text
}

/// Draws the curves of a failure's symptoms, beside those of its fix.
fn render_curves(stop: &TourStop) -> String {
    let failure = &stop.failing_run;
    let mut charts = choose_charts(&failure.scenario, &failure.series);
    charts.truncate(CHARTS_PER_FAILURE);
    let fix = stop.fixed_run.as_ref().map(|fix| ("fixed", fix));
    let runs = std::iter::once(("reproduced", failure)).chain(fix);
    let runs = runs.map(|(heading, run)| SparklineRun {
        heading,
        outcome: &run.outcome,
        series: &run.series,
    });
    render_sparklines(&charts, &runs.collect::<Vec<_>>())
}

/// Returns the metrics for the table: those in `PREFERRED_METRICS` that some run has, or else the
/// scenarios' own columns.
fn select_metric_columns(stops: &[TourStop]) -> Vec<String> {
    let has = |name: &str| stops.iter().any(|s| s.failing_run.outcome.measure(name).is_some());
    let mut columns: Vec<String> =
        PREFERRED_METRICS.iter().filter(|c| has(c)).map(|c| (*c).to_string()).collect();
    if columns.is_empty() {
        for name in stops.iter().flat_map(|s| &s.failing_run.scenario.columns) {
            if has(name) && !columns.contains(name) && columns.len() < PREFERRED_METRICS.len() {
                columns.push(name.clone());
            }
        }
    }
    columns
}

/// Renders the table. Each run has a line of metrics, and a line with the settings in which it
/// differs from its counterpart.
fn render_tour_table(stops: &[TourStop], columns: &[String]) -> String {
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
    for (number, TourStop { failing_run, fixed_run, .. }) in (1..).zip(stops) {
        let (failure_settings, fix_settings) =
            differing_settings(&failing_run.scenario, fixed_run.as_ref().map(|fix| &*fix.scenario));
        let failure = (format!("{number}."), "reproduced", &failing_run.outcome, failure_settings);
        let fix =
            fixed_run.as_ref().map(|fix| (String::new(), "fixed", &fix.outcome, fix_settings));
        for (number, expected, outcome, settings) in std::iter::once(failure).chain(fix) {
            let metric =
                |name: &String| outcome.measure(name).map_or("-".to_string(), format_metric);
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
    render_table(rows, 2, Some(3))
}

/// Returns the settings in which a scenario and its fix differ, as (the scenario's values, the
/// fix's values).
fn differing_settings(failure: &Scenario, fix: Option<&Scenario>) -> (String, String) {
    let differences = fix.map_or_else(Vec::new, |fix| differences(failure, fix));
    let of = |value: fn(&Difference) -> &Option<String>| {
        let one = |d: &Difference| {
            let name = d.key.strip_prefix("cluster.config.").unwrap_or(&d.key);
            let value = value(d).as_ref().map_or("-".to_string(), |v| truncate_line(v, 24));
            format!("{} {value}", name.strip_suffix(".value").unwrap_or(name))
        };
        let named: Vec<String> = differences.iter().take(SETTINGS_PER_ROW_MAX).map(one).collect();
        match differences.len().saturating_sub(SETTINGS_PER_ROW_MAX) {
            0 => named.join(", "),
            more => format!("{} and {more} more", named.join(", ")),
        }
    };
    (of(|d| &d.here), of(|d| &d.there))
}

/// Renders the suggested next commands, each with its purpose.
fn render_next_commands(
    session: &Session,
    stops: &[TourStop],
    columns: &[String],
    seed: u64,
) -> String {
    let first = &stops[0].failing_run.scenario.name;
    let last = &stops[stops.len() - 1].failing_run.scenario;
    let metrics = &session.registry.measures;
    let known = columns.iter().find(|c| metrics.iter().any(|(name, _)| name == c));
    let (word, what) = match known {
        Some(column) => (column, "describe a metric"),
        None => (first, "describe failure 1"),
    };
    let program = session.registry.launch_command();
    let seeds = last.ci.seeds.min(20);
    let mut lines = vec![
        (format!("run {} --seed {seed} --why", shell_quote(first)), "what causes failure 1"),
        (format!("explain {}", shell_quote(word)), what),
        (format!("sweep {} --seeds 0..{seeds}", shell_quote(&last.name)), "try more seeds"),
    ];
    if session.registry.node("program").is_some() {
        lines.push(("storm -- ./my-server".into(), "test your own program"));
    }
    let row = |(command, what): &(String, &str)| {
        vec![format!("{program} {command}"), format!("# {what}")]
    };
    render_table(lines.iter().map(row).collect(), 2, None)
}
