//! Generates `results/README.md`, which has one line per page with its title and result. Results
//! are parsed from the pages, so the index is complete even if only some pages were regenerated.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::sync::Arc;

use report::run::metrics::listed_metrics;
use report::table::truncate_line;
use runner::session::Session;
use seed::scenario::{Scenario, Symptom};

use super::markdown::markdown_table;

/// The number of metrics to list for a scenario without symptoms.
const LISTED_METRICS_MAX: usize = 3;
/// The maximum length of a study's result in the index, in characters.
const STUDY_RESULT_CHARS_MAX: usize = 200;

/// Generates the index from the pages in `dir`.
pub(super) fn render_results_index(session: &Session, all: &[Arc<Scenario>], dir: &Path) -> String {
    let read = |file: &str| fs::read_to_string(dir.join(file)).unwrap_or_default();
    let mut text = format!(
        "# Results\n\nThe simulation results for published reports, studies and scenarios. `{} \
         update-results` generates these files, including this one; do not edit them. Use `run \
         NAME` to rerun a scenario and see all of its metrics, and `explain NAME` to look up a \
         term or metric.\n",
        session.registry.launch_command()
    );
    let mut section = |title: &str, headings: [&str; 3], rows: Vec<[String; 3]>| {
        if !rows.is_empty() {
            let rows: Vec<Vec<String>> = rows.into_iter().map(Vec::from).collect();
            text.push_str(&format!("\n## {title}\n\n{}", markdown_table(&headings, &rows)));
        }
    };
    let library = &session.library;
    let report = |name: String| {
        let file = format!("{name}.md");
        let title = library.report_title(&name);
        [markdown_link(&name, &file), title.unwrap_or_default(), extract_totals_line(&read(&file))]
    };
    let reports = library.published_report_names().into_iter().map(report).collect();
    section("Published reports compared with simulation", ["file", "report", "result"], reports);
    let study = |name: String| {
        let file = format!("studies/{name}.txt");
        [
            markdown_link(&name, &file),
            library.study_title(&name).unwrap_or_default(),
            summarise_study_page(&read(&file)),
        ]
    };
    let has_study_page = |name: &String| dir.join(format!("studies/{name}.txt")).exists();
    let studies = library.study_names_for_listing().into_iter().filter(has_study_page);
    let studies = studies.map(study).collect();
    section("Studies: one question across many settings", ["file", "question", "result"], studies);
    let fix = |s: &Scenario| s.shows.as_ref().and_then(|shows| shows.cure.clone());
    let fixes: BTreeSet<String> = all.iter().filter_map(|s| fix(s)).collect();
    for node in &session.registry.nodes {
        let has_page = |s: &&Arc<Scenario>| {
            s.cluster.node.0 == node.word && dir.join(format!("{}.txt", s.name)).exists()
        };
        let listed =
            all.iter().filter(has_page).filter(|s| !fixes.contains(&s.name) || s.shows.is_some());
        let row = |s: &Arc<Scenario>| {
            let file = format!("{}.txt", s.name);
            [
                markdown_link(&s.name, &file),
                s.head.title.0.clone(),
                summarise_scenario_page(s, fix(s), &read(&file)),
            ]
        };
        let title = format!("Scenarios for the `{}` node", node.word);
        section(&title, ["file", "description", "result"], listed.map(row).collect());
    }
    text
}

fn markdown_link(name: &str, file: &str) -> String {
    format!("[{name}]({file})")
}

/// Returns the totals line of a report's page.
fn extract_totals_line(page: &str) -> String {
    let has_rows = |line: &str| line.contains(" rows, ") || line.contains(" row, ");
    let line = page.lines().find(|line| has_rows(line) && line.contains(" predicted"));
    line.unwrap_or("-").trim().to_string()
}

/// Returns the first sentence of a study's conclusions or, if it has none, its number of cells.
fn summarise_study_page(page: &str) -> String {
    let headings = ["\n  recommended\n", "\n  deciding parameters\n"];
    let conclusions: Vec<&str> =
        headings.iter().flat_map(|heading| page.split(heading).skip(1)).collect();
    let Some(first) = conclusions.first() else {
        let cells = page.lines().find(|line| line.contains(" cells, seeds "));
        let cells = cells.and_then(|line| line.split_once("   "));
        return cells.map_or("-", |(_, cells)| cells).trim().to_string();
    };
    let paragraph = first.split("\n\n").next().unwrap_or_default();
    let paragraph = paragraph.split_whitespace().collect::<Vec<_>>().join(" ");
    let sentence =
        paragraph.split_once(". ").map_or(paragraph.trim_end_matches('.'), |(first, _)| first);
    let more = if conclusions.len() > 1 {
        format!("; {} more", conclusions.len() - 1)
    } else {
        String::new()
    };
    format!("{}{more}", truncate_line(sentence, STUDY_RESULT_CHARS_MAX))
}

/// Formats the metrics of a scenario's symptoms, with and without its fix. A scenario without
/// symptoms gets its first few metrics.
fn summarise_scenario_page(scenario: &Scenario, fix: Option<String>, page: &str) -> String {
    let metrics = parse_metrics_table(page);
    let symptoms = scenario.shows.iter().flat_map(|shows| &shows.symptoms);
    let parts = symptoms.map(|(_, symptom)| match symptom {
        Symptom::Violates(check) => format!("`{check}` fails"),
        Symptom::Measured { name, .. } => match metrics.get(name.as_str()).map(Vec::as_slice) {
            Some([value, fixed]) if fix.is_some() => format!("{name} {value} (with fix: {fixed})"),
            Some([value, ..]) => format!("{name} {value}"),
            _ => name.clone(),
        },
    });
    let mut parts: Vec<String> = parts.collect();
    if parts.is_empty() {
        let metric = |name: &str| Some(format!("{name} {}", metrics.get(name)?.first()?));
        parts = listed_metrics(scenario)
            .into_iter()
            .filter_map(metric)
            .take(LISTED_METRICS_MAX)
            .collect();
    }
    let fix = fix.map_or(String::new(), |fix| {
        format!("; fix: {}", markdown_link(&fix, &format!("{fix}.txt")))
    });
    format!("{}{fix}", parts.join("; "))
}

/// Parses the metrics table of a scenario's page. Maps each name to its value, followed by its
/// value with the fix, if any.
fn parse_metrics_table(page: &str) -> BTreeMap<&str, Vec<&str>> {
    let lines = page.lines().skip_while(|line| !line.starts_with("  metrics ")).skip(1);
    let rows = lines.take_while(|line| !line.is_empty()).filter_map(|line| {
        let mut cells = line.split("  ").map(str::trim).filter(|cell| !cell.is_empty());
        Some((cells.next()?, cells.collect()))
    });
    rows.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_are_parsed_from_pages() {
        let page = "x\n\n  metrics   this run   fix\n  acks        500     510\n\
                    \x20 late   1.5 ms  0.1 ms\n\n  cost\n";
        let metrics = parse_metrics_table(page);
        assert_eq!(
            (&metrics["acks"], &metrics["late"]),
            (&vec!["500", "510"], &vec!["1.5 ms", "0.1 ms"])
        );
        assert_eq!(
            extract_totals_line("# T\n\n9 rows, 1 constants, 5 predicted  \n"),
            "9 rows, 1 constants, 5 predicted"
        );
        assert_eq!(summarise_study_page("s   3 cells, seeds 0..5\n"), "3 cells, seeds 0..5");
        let advice = "s\n\n  recommended\n    heartbeat 75 ms. The next\n    best is worse.\n\n\
                      \x20 recommended\n    b.\n";
        assert_eq!(summarise_study_page(advice), "heartbeat 75 ms; 1 more");
    }
}
