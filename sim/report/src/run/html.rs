//! The HTML report of one run: the verdict, the curves, the interactive diagram with the timeline and the
//! programs' logs beside it, and below them the commands, the metrics and the terminal output. Everything except the
//! recording has a fixed size limit; the recording is trimmed to the space that is left.

mod curves;

use host::human::format_seconds;
use record::evidence::ViolationOperation;
use seed::run::format_metric;
use serde::Serialize;

use super::death;
use super::labels::HostLabels;
use super::why::Why;
use crate::glossary::{checked_glossary_term, require_defined_headings};
use crate::html::{
    Html, HtmlPage, VerdictSeverity, copyable_command, escaped_text, preformatted, sortable_number,
    sortable_table,
};
use crate::run::faults::faults_with_end_times;
use crate::run::metrics::listed_metrics;
use crate::run::record::RunRecording;
use crate::run::text::{RunReport, fault_table_cells};
use crate::run::timeline;
use crate::text::truncate_with_ellipsis;

/// The maximum size of the HTML file, excluding the programs' logs.
const HTML_BYTES_MAX: usize = 1_990_000;
/// The maximum number of faults drawn above the lanes. If there are more, the first and the last
/// ones are kept.
const DISPLAYED_FAULTS_MAX: usize = 400;
/// The maximum length of one message, in characters.
const MESSAGE_CHARS_MAX: usize = 1_000;
/// The maximum length of the embedded terminal output, in characters.
const OUTPUT_CHARS_MAX: usize = 20_000;

/// Renders the complete HTML document.
pub(crate) fn render_html_report(report: &RunReport<'_>, mut recording: RunRecording) -> String {
    let terminal_output = preformatted(&truncate_with_ellipsis(&report.render(), OUTPUT_CHARS_MAX));
    // A violation is found in the lanes, and anything else in the curves.
    let mut diagrams = [Html::empty_div("plots"), Html::empty_div("picture")];
    if report.outcome.class.is_some() {
        diagrams.reverse();
    }
    let mut html_page = page_with_header(report).with_section("", diagrams.into_iter().collect());
    if let Some((breakdown, series)) = report.breakdown.zip(report.series) {
        let labels = &HostLabels::of(report.scenario);
        let why = Why { breakdown, series, outcome: report.outcome, labels }.render();
        let why = Html::element("div", "why", [preformatted(&why)]);
        html_page = html_page.with_section(const { checked_glossary_term("why") }, why);
    }
    let html_page = html_page
        .with_section(const { checked_glossary_term("rerun") }, render_rerun_commands(report))
        .with_section(const { checked_glossary_term("metrics") }, render_metrics_table(report))
        .with_section(const { checked_glossary_term("terminal output") }, terminal_output)
        .with_json_data("run", &build_diagram_data(report))
        .with_json_data("curves", &curves::build_curves_data(report))
        .with_style(include_str!("html/run.css"))
        .with_script(include_str!("html/run_model.js"))
        .with_script(include_str!("html/run_lanes.js"))
        .with_script(include_str!("html/run_curves.js"))
        .with_script(include_str!("html/run_logs.js"))
        .with_script(include_str!("html/run.js"));
    let free_bytes = HTML_BYTES_MAX.saturating_sub(html_page.render().len());
    html_page
        .with_json_data("film", &recording.trim_to_fit(free_bytes, &report.outcome.violations))
        .render()
}

fn page_with_header(report: &RunReport<'_>) -> HtmlPage {
    let o = report.outcome;
    let death = report.outcome.evidence.death.as_ref();
    let sentence =
        |message: &str| escaped_text(&truncate_with_ellipsis(message, MESSAGE_CHARS_MAX));
    let changes = Html::element("code", "", [sentence(&report.override_args)]);
    let labels = HostLabels::of(report.scenario);
    let first = report.outcome.evidence.first_failure.iter().map(|it| {
        let text = labels.label_sentence(&it.text);
        sentence(&format!("first, at {}: {text}; then ", format_seconds(it.at_ns)))
    });
    let explanation = match report.deciding_violation() {
        Some(v) if v.check == death::BUILT_IN_CHECK => {
            let text = labels.label_sentence(&death::describe(&v.text, death));
            sentence(&format!("failed at {}: {text}", format_seconds(v.at_ns)))
        }
        Some(v) => Html::from_iter([
            Html::text_element("strong", "bad", &v.check),
            sentence(&format!(
                " violated at {}: {}",
                format_seconds(v.at_ns),
                labels.label_sentence(&v.text)
            )),
        ]),
        None => {
            let checked = report.render_checked_summary().replacen('\n', ";\n", 1);
            sentence((checked + &report.render_why_inconclusive()).trim_end_matches([';', '\n']))
        }
    };
    let explanation = Html::from_iter(first.chain([explanation]));
    HtmlPage::new(&format!("{}, seed {}", o.scenario, o.seed))
        .with_badge(VerdictSeverity::of(o.verdict), &report.verdict_and_class())
        .with_intro(Html::element(
            "span",
            "soft",
            [sentence(&report.scenario.head.title.0), changes],
        ))
        .with_intro(explanation)
}

fn render_rerun_commands(report: &RunReport<'_>) -> Html {
    if let Some(command) = report.test_command {
        return copyable_command(command);
    }
    let verbs: &[&str] =
        if report.outcome.class.is_some() { &["run", "shrink", "cause"] } else { &["run"] };
    verbs.iter().map(|verb| copyable_command(&report.subcommand_line(verb))).collect()
}

/// Renders the metrics that the scenario lists, beside those of its fix.
fn render_metrics_table(report: &RunReport<'_>) -> Html {
    let mut columns = const { require_defined_headings(["metrics", "this run"]) }.to_vec();
    columns.extend(report.fix_outcome.map(|fix_outcome| fix_outcome.scenario.as_str()));
    let row = |name: &str| {
        let values =
            [report.outcome].into_iter().chain(report.fix_outcome).map(|o| o.measure(name));
        let cells = values.map(|m| {
            m.map_or(escaped_text("-"), |m| sortable_number(m.number(), &format_metric(m)))
        });
        [escaped_text(name)].into_iter().chain(cells).collect()
    };
    let mut names = listed_metrics(report.scenario);
    if names.is_empty() {
        names.extend(report.outcome.measures.iter().filter(|m| m.value > 0).map(|m| m.name));
    }
    sortable_table(&columns, names.into_iter().map(row))
}

/// The diagram's data other than the recording. `html/run_model.js` reads it.
#[derive(Serialize)]
struct DiagramData<'a> {
    end: u64,
    groups: HostLabels,
    story: Vec<DiagramTimelineEntry<'a>>,
    faults: Vec<DiagramFault<'a>>,
    operations: &'a [ViolationOperation],
    faults_left_out: usize,
    violations: Vec<DiagramViolation<'a>>,
}

#[derive(Serialize)]
struct DiagramTimelineEntry<'a> {
    at: u64,
    host: String,
    source: &'a str,
    word: &'a str,
    text: String,
    loud: bool,
}

#[derive(Serialize)]
struct DiagramFault<'a> {
    at: u64,
    until: u64,
    word: &'a str,
    hosts: &'a [String],
    about: String,
}

#[derive(Serialize)]
struct DiagramViolation<'a> {
    at: u64,
    word: &'a str,
    hosts: &'a [String],
    claim: Option<&'a str>,
    about: String,
}

fn build_diagram_data<'a>(report: &RunReport<'a>) -> DiagramData<'a> {
    let o = report.outcome;
    let (trace, selection) = report.select_timeline_events(timeline::TIMELINE_LINES_MAX);
    let timeline = selection.event_indexes.iter().map(|at| {
        let line = &trace[*at];
        DiagramTimelineEntry {
            at: line.at,
            host: line.host.clone(),
            source: line.source,
            word: line.word,
            text: RunRecording::format_event_text(line.source, &line.text),
            loud: selection.highlighted.contains(at),
        }
    });
    let mut faults: Vec<_> = faults_with_end_times(o).collect();
    let omitted = faults.len().saturating_sub(DISPLAYED_FAULTS_MAX);
    if omitted > 0 {
        faults.drain(DISPLAYED_FAULTS_MAX / 2..DISPLAYED_FAULTS_MAX / 2 + omitted);
    }
    let faults = faults.into_iter().map(|(fault, to_ns)| {
        let about = RunRecording::format_event_text(
            "fault",
            fault_table_cells(fault)[3..].join("; ").trim_matches([';', ' ']),
        );
        DiagramFault { at: fault.at, until: to_ns, word: &fault.kind, hosts: &fault.hosts, about }
    });
    let violations = o.violations.iter().map(|v| DiagramViolation {
        at: v.at_ns,
        word: &v.check,
        hosts: &v.hosts,
        claim: report.invariant_of(v),
        about: truncate_with_ellipsis(&v.text, MESSAGE_CHARS_MAX),
    });
    DiagramData {
        end: o.virtual_ns,
        groups: HostLabels::of(report.scenario),
        story: timeline.collect(),
        faults: faults.collect(),
        operations: &report.outcome.evidence.violation_operations,
        faults_left_out: omitted,
        violations: violations.collect(),
    }
}
