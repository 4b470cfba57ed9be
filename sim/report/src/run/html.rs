//! The HTML report of one run: the verdict, the interactive diagram with the timeline beside it,
//! and below them the commands, the metrics and the terminal output. Everything except the
//! recording has a fixed size limit; the recording is trimmed to the space that is left.

use kernel::evidence::Operation;
use kernel::outcome::Verdict;
use kernel::run::show;
use serde::Serialize;

use crate::glossary::{head, heads};
use crate::html::{Html, Sheet, Tone, command, number, preformatted, table, text};
use crate::run::page::{Page, asked_for, capitals, fired};
use crate::run::record::{Film, faults};
use crate::run::story;
use crate::text::{clipped, seconds};
use host::text::quoted;

/// The maximum size of the HTML file.
const BYTES_MAX: usize = 1_990_000;
/// The maximum number of faults drawn above the lanes. If there are more, the first and the last
/// ones are kept.
const FAULTS_MAX: usize = 400;
/// The length limits of one message, and of the embedded terminal output.
const SENTENCE_CHARS_MAX: usize = 1_000;
const TOLD_CHARS_MAX: usize = 20_000;

/// Renders the complete HTML document.
pub fn page(page: &Page<'_>, mut film: Film) -> String {
    let told = preformatted(&clipped(&page.render(), TOLD_CHARS_MAX));
    let sheet = top(page)
        .section("", Html::place("picture"))
        .section(const { head("rerun") }, commands(page))
        .section(const { head("metrics") }, measures(page))
        .section(const { head("terminal output") }, told)
        .data("run", &outline(page))
        .style(include_str!("html/run.css"))
        .script(include_str!("html/run_model.js"))
        .script(include_str!("html/run_lanes.js"))
        .script(include_str!("html/run.js"));
    let room_bytes = BYTES_MAX.saturating_sub(sheet.render().len());
    sheet.data("film", &film.cut(room_bytes, &page.outcome.violations)).render()
}

fn top(page: &Page<'_>) -> Sheet {
    let o = page.outcome;
    let tone = match o.verdict {
        Verdict::Pass | Verdict::Shown => Tone::Good,
        Verdict::NotShown | Verdict::Vacuous | Verdict::Unknown => Tone::Warn,
        Verdict::Fail | Verdict::Flaky => Tone::Bad,
    };
    let class = o.class.map(|class| format!("  {}", class.word())).unwrap_or_default();
    let sentence = |said: &str| text(&clipped(said, SENTENCE_CHARS_MAX));
    let typed = Html::element("code", "", [sentence(&page.typed)]);
    let ground = match page.deciding() {
        Some(v) => Html::from_iter([
            Html::element("strong", "bad", [text(&v.check)]),
            sentence(&format!(" violated at {}: {}", seconds(v.at_ns), v.text)),
        ]),
        None => sentence(&(page.ground() + &page.doubts())),
    };
    Sheet::new(&format!("{}, seed {}", o.scenario, o.seed))
        .badge(tone, &format!("{}{class}", capitals(o.verdict)))
        .lead(Html::element("span", "soft", [sentence(&page.scenario.head.title.0), typed]))
        .lead(ground)
}

fn commands(page: &Page<'_>) -> Html {
    let o = page.outcome;
    let program = page.registry.program();
    let asked = quoted(page.asked);
    let verbs: &[&str] = if o.class.is_some() { &["run", "shrink", "cause"] } else { &["run"] };
    let typed =
        |verb| command(&format!("{program} {verb} {asked} --seed {}{}", o.seed, page.typed));
    verbs.iter().map(typed).collect()
}

/// Renders the metrics that the scenario lists, beside those of its fix.
fn measures(page: &Page<'_>) -> Html {
    let mut columns = const { heads(["metrics", "this run"]) }.to_vec();
    columns.extend(page.cure.map(|cure| cure.scenario.as_str()));
    let row = |name: &str| {
        let values = [page.outcome].into_iter().chain(page.cure).map(|o| o.measure(name));
        let cells = values.map(|m| m.map_or(text("-"), |m| number(m.number(), &show(m))));
        [text(name)].into_iter().chain(cells).collect()
    };
    let mut names = asked_for(page.scenario);
    if names.is_empty() {
        names.extend(page.outcome.measures.iter().filter(|m| m.value > 0).map(|m| m.name));
    }
    table(&columns, names.into_iter().map(row))
}

/// The diagram's data other than the recording. `html/run_model.js` reads it.
#[derive(Serialize)]
struct Outline<'a> {
    end: u64,
    story: Vec<StoryLine<'a>>,
    faults: Vec<Fault<'a>>,
    operations: &'a [Operation],
    faults_left_out: usize,
    violations: Vec<Violation<'a>>,
}

#[derive(Serialize)]
struct StoryLine<'a> {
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

fn outline<'a>(page: &Page<'a>) -> Outline<'a> {
    let o = page.outcome;
    let choice = page.choice(story::LINES_MAX);
    let story = choice.lines.iter().map(|at| {
        let line = &o.trace[*at];
        StoryLine {
            at: line.at,
            host: &line.host,
            source: line.source,
            word: line.word,
            text: Film::text(line.source, &line.text),
            loud: choice.loud.contains(at),
        }
    });
    let mut faults: Vec<_> = faults(o).collect();
    let left_out = faults.len().saturating_sub(FAULTS_MAX);
    if left_out > 0 {
        faults.drain(FAULTS_MAX / 2..FAULTS_MAX / 2 + left_out);
    }
    let faults = faults.into_iter().map(|(fault, to_ns)| {
        let about = Film::text("fault", fired(fault)[3..].join("; ").trim_matches([';', ' ']));
        Fault { at: fault.at, until: to_ns, word: &fault.kind, hosts: &fault.hosts, about }
    });
    let violations = o.violations.iter().map(|v| {
        let check = page.registry.check(v.check.split('(').next().unwrap_or_default());
        Violation {
            at: v.at_ns,
            word: &v.check,
            hosts: &v.hosts,
            claim: check.map(|c| c.about),
            about: clipped(&v.text, SENTENCE_CHARS_MAX),
        }
    });
    Outline {
        end: o.virtual_ns,
        story: story.collect(),
        faults: faults.collect(),
        operations: &page.evidence.operations,
        faults_left_out: left_out,
        violations: violations.collect(),
    }
}
