//! The HTML report of one run: the verdict, the interactive diagram with the timeline beside it,
//! and below them the commands, the metrics and the terminal output. Everything except the
//! recording has a fixed size limit; the recording is trimmed to the space that is left.

use kernel::evidence::Operation;
use kernel::outcome::Verdict;
use kernel::run::show;
use serde::Serialize;

use crate::glossary::{head, heads};
use crate::html::{Html, HtmlPage, Tone, command, number, preformatted, table, text};
use crate::run::record::{Recording, faults};
use crate::run::text::{RunReport, fault_cells, listed_metrics, verdict_label};
use crate::run::timeline;
use crate::text::{clipped, seconds};
use host::text::quoted;

/// The maximum size of the HTML file.
const BYTES_MAX: usize = 1_990_000;
/// The maximum number of faults drawn above the lanes. If there are more, the first and the last
/// ones are kept.
const FAULTS_MAX: usize = 400;
/// The length limits of one message, and of the embedded terminal output.
const MESSAGE_CHARS_MAX: usize = 1_000;
const OUTPUT_CHARS_MAX: usize = 20_000;

/// Renders the complete HTML document.
pub fn render(page: &RunReport<'_>, mut recording: Recording) -> String {
    let terminal_output = preformatted(&clipped(&page.render(), OUTPUT_CHARS_MAX));
    let sheet = header(page)
        .section("", Html::placeholder("picture"))
        .section(const { head("rerun") }, commands(page))
        .section(const { head("metrics") }, metrics(page))
        .section(const { head("terminal output") }, terminal_output)
        .data("run", &outline(page))
        .style(include_str!("html/run.css"))
        .script(include_str!("html/run_model.js"))
        .script(include_str!("html/run_lanes.js"))
        .script(include_str!("html/run.js"));
    let free_bytes = BYTES_MAX.saturating_sub(sheet.render().len());
    sheet.data("film", &recording.trim_to_fit(free_bytes, &page.outcome.violations)).render()
}

fn header(page: &RunReport<'_>) -> HtmlPage {
    let o = page.outcome;
    let tone = match o.verdict {
        Verdict::Pass | Verdict::Shown => Tone::Good,
        Verdict::NotShown | Verdict::Vacuous | Verdict::Unknown => Tone::Warn,
        Verdict::Fail | Verdict::Flaky => Tone::Bad,
    };
    let class = o.class.map(|class| format!("  {}", class.word())).unwrap_or_default();
    let sentence = |message: &str| text(&clipped(message, MESSAGE_CHARS_MAX));
    let changes = Html::element("code", "", [sentence(&page.change_args)]);
    let explanation = match page.deciding_violation() {
        Some(v) => Html::from_iter([
            Html::element("strong", "bad", [text(&v.check)]),
            sentence(&format!(" violated at {}: {}", seconds(v.at_ns), v.text)),
        ]),
        None => sentence(&(page.checked_summary() + &page.inconclusive_reasons())),
    };
    HtmlPage::new(&format!("{}, seed {}", o.scenario, o.seed))
        .badge(tone, &format!("{}{class}", verdict_label(o.verdict)))
        .intro(Html::element("span", "soft", [sentence(&page.scenario.head.title.0), changes]))
        .intro(explanation)
}

fn commands(page: &RunReport<'_>) -> Html {
    let o = page.outcome;
    let program = page.registry.program();
    let scenario_arg = quoted(page.scenario_arg);
    let verbs: &[&str] = if o.class.is_some() { &["run", "shrink", "cause"] } else { &["run"] };
    let command_for = |verb| {
        command(&format!("{program} {verb} {scenario_arg} --seed {}{}", o.seed, page.change_args))
    };
    verbs.iter().map(command_for).collect()
}

/// Renders the metrics that the scenario lists, beside those of its fix.
fn metrics(page: &RunReport<'_>) -> Html {
    let mut columns = const { heads(["metrics", "this run"]) }.to_vec();
    columns.extend(page.fix.map(|cure| cure.scenario.as_str()));
    let row = |name: &str| {
        let values = [page.outcome].into_iter().chain(page.fix).map(|o| o.measure(name));
        let cells = values.map(|m| m.map_or(text("-"), |m| number(m.number(), &show(m))));
        [text(name)].into_iter().chain(cells).collect()
    };
    let mut names = listed_metrics(page.scenario);
    if names.is_empty() {
        names.extend(page.outcome.measures.iter().filter(|m| m.value > 0).map(|m| m.name));
    }
    table(&columns, names.into_iter().map(row))
}

/// The diagram's data other than the recording. `html/run_model.js` reads it.
#[derive(Serialize)]
struct Outline<'a> {
    end: u64,
    story: Vec<TimelineEntry<'a>>,
    faults: Vec<Fault<'a>>,
    operations: &'a [Operation],
    faults_left_out: usize,
    violations: Vec<Violation<'a>>,
}

#[derive(Serialize)]
struct TimelineEntry<'a> {
    at: u64,
    host: &'a str,
    source: &'a str,
    word: &'a str,
    text: String,
    loud: bool,
}

#[derive(Serialize)]
struct Fault<'a> {
    at: u64,
    until: u64,
    word: &'a str,
    hosts: &'a [String],
    about: String,
}

#[derive(Serialize)]
struct Violation<'a> {
    at: u64,
    word: &'a str,
    hosts: &'a [String],
    claim: Option<&'a str>,
    about: String,
}

fn outline<'a>(page: &RunReport<'a>) -> Outline<'a> {
    let o = page.outcome;
    let selection = page.select_events(timeline::LINES_MAX);
    let timeline = selection.lines.iter().map(|at| {
        let line = &o.trace[*at];
        TimelineEntry {
            at: line.at,
            host: &line.host,
            source: line.source,
            word: line.word,
            text: Recording::text(line.source, &line.text),
            loud: selection.highlighted.contains(at),
        }
    });
    let mut faults: Vec<_> = faults(o).collect();
    let omitted = faults.len().saturating_sub(FAULTS_MAX);
    if omitted > 0 {
        faults.drain(FAULTS_MAX / 2..FAULTS_MAX / 2 + omitted);
    }
    let faults = faults.into_iter().map(|(fault, to_ns)| {
        let about =
            Recording::text("fault", fault_cells(fault)[3..].join("; ").trim_matches([';', ' ']));
        Fault { at: fault.at, until: to_ns, word: &fault.kind, hosts: &fault.hosts, about }
    });
    let violations = o.violations.iter().map(|v| {
        let check = page.registry.check(v.check.split('(').next().unwrap_or_default());
        Violation {
            at: v.at_ns,
            word: &v.check,
            hosts: &v.hosts,
            claim: check.map(|c| c.about),
            about: clipped(&v.text, MESSAGE_CHARS_MAX),
        }
    });
    Outline {
        end: o.virtual_ns,
        story: timeline.collect(),
        faults: faults.collect(),
        operations: &page.evidence.operations,
        faults_left_out: omitted,
        violations: violations.collect(),
    }
}
