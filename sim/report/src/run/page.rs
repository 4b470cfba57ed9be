//! The terminal report of one run: the verdict, the violated check, the injected faults, the
//! timeline, the metrics, and the command that reruns it. If the scenario has a fix, its metrics
//! appear alongside. Rendering is pure, so golden files hold exactly what users see, apart from the
//! masked digest.

mod evidence;

use std::collections::BTreeSet;
use std::sync::LazyLock;

use kernel::check::{FinalFault, Measure};
use kernel::claims::Simulated;
use kernel::diagnosis::Diagnosis;
use kernel::evidence::Evidence;
use kernel::outcome::{Class, Outcome, SymptomSeen, Verdict, Violation, exit};
use kernel::plan::Fired;
use kernel::registry::Registry;
use kernel::run::{TAX_MAX_PPM, TAX_WARN_PPM, show};
use kernel::scenario::{Scenario, Symptom};

use crate::glossary::{head, heads};
use crate::run::idle;
use crate::run::story;
use crate::table::{explained, row, table, wrapped};
use crate::terminal::Paint;
use crate::text::{grouped, legible, seconds};
use host::text::quoted;
use kernel::origin::Origin;
use kernel::session::Session;

pub(crate) use evidence::quoting;

/// The default for runs whose evidence was not kept.
static NO_EVIDENCE: LazyLock<Evidence> = LazyLock::new(Evidence::default);

/// The column at which the verdict starts in the first line.
const VERDICT_AT: usize = 82;

/// A run's outcome, with the context needed to render it.
#[derive(Clone)]
pub struct Page<'a> {
    /// The scenario as the user named it: a name or a path.
    pub asked: &'a str,
    /// The parsed scenario.
    pub scenario: &'a Scenario,
    /// The registry, for the descriptions of checks and the program's name.
    pub registry: &'a Registry,
    /// The command-line options that modified the scenario.
    pub typed: String,
    /// The result of the run.
    pub outcome: &'a Outcome,
    /// The evidence for the verdict.
    pub evidence: &'a Evidence,
    /// The result of rerunning the seed without the final fault.
    pub diagnosis: Option<Diagnosis>,
    /// The result of the scenario's fix (`shows.cure`) with the same seed.
    pub cure: Option<&'a Outcome>,
    /// Whether to use colours.
    pub paint: Paint,
    /// Whether to print the digest. Golden files mask it.
    pub digest: Digest,
    /// Whether the trace is printed after the report.
    pub traced: bool,
    /// Which metrics to print.
    pub figures: Figures,
}

/// Which of a run's metrics are printed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Figures {
    /// The metrics that the scenario lists, followed by all other nonzero ones.
    All,
    /// Only the metrics that the scenario lists.
    Asked,
}

/// Returns the metrics that a scenario lists: its columns, and those used by its symptoms and
/// claims.
pub fn asked_for(scenario: &Scenario) -> Vec<&str> {
    let mut names: Vec<&str> = scenario.columns.iter().map(String::as_str).collect();
    for (_, symptom) in scenario.shows.iter().flat_map(|shows| &shows.symptoms) {
        if let Symptom::Measured { name, .. } = symptom {
            names.push(name);
        }
    }
    for row in &scenario.claims.rows {
        match &row.simulated {
            Simulated::Measure(name, _) => names.push(name),
            Simulated::Order(of, _) => {
                names.extend(
                    of.iter().filter(|(other, _)| other.is_none()).map(|(_, n)| n.as_str()),
                );
            }
            Simulated::Setting(_) => {}
        }
    }
    let mut seen = BTreeSet::new();
    names.retain(|name| seen.insert(*name));
    names
}

/// Whether the digest is shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Digest {
    /// Print the first 12 digits.
    Shown,
    /// Omit the digest and the build, which change with every code change.
    Masked,
}

impl<'a> Page<'a> {
    /// Creates the default terminal report for a run of an unmodified scenario.
    pub fn new(
        session: &Session,
        asked: &'a str,
        scenario: &'a Scenario,
        outcome: &'a Outcome,
    ) -> Page<'a> {
        Page {
            asked,
            scenario,
            registry: session.registry,
            typed: String::new(),
            outcome,
            evidence: &NO_EVIDENCE,
            diagnosis: None,
            cure: None,
            paint: Paint::stdout(),
            digest: Digest::Shown,
            traced: false,
            figures: Figures::All,
        }
    }

    /// Renders the report.
    pub fn render(&self) -> String {
        let mut parts = vec![self.head()];
        if let Some(violation) = self.deciding() {
            parts.push(self.violation(violation));
        }
        parts.extend(self.symptoms());
        parts.extend(evidence::operations(self.evidence));
        parts.extend(self.plan());
        parts.extend(self.story(story::LINES_MAX).map(|story| story + &self.untold()));
        parts.extend(
            self.deciding().and_then(|violation| evidence::last_output(self.outcome, violation)),
        );
        parts.extend(self.measures());
        parts.push(self.foot());
        parts.join("\n")
    }

    /// Renders the report, followed by the trace if `with_trace` is set.
    pub fn render_with_trace(&self) -> String {
        let page = self.render();
        if !self.traced {
            return page;
        }
        format!("{page}\n{}", story::render_all(&self.outcome.trace, self.paint))
    }

    /// Renders how much was checked, and which violations were excused.
    pub(crate) fn ground(&self) -> String {
        evidence::ground(self.outcome, self.evidence, self.paint)
    }

    /// Renders why the run is `vacuous` or `unknown`.
    pub(crate) fn doubts(&self) -> String {
        evidence::doubts(self.outcome, self.evidence)
    }

    /// Renders only the start of the report: the verdict, and the violation that decided it.
    pub fn opening(&self) -> String {
        let violation = self.deciding().map(|v| self.violation(v));
        std::iter::once(self.head()).chain(violation).collect::<Vec<_>>().join("\n")
    }

    fn head(&self) -> String {
        let o = self.outcome;
        let left = format!("{}   seed {}  {}", o.scenario, o.seed, self.typed);
        let left = left.trim_end();
        let verdict = verdict(o, self.paint);
        let title = &self.scenario.head.title.0;
        let ground = self.ground();
        let mut head = format!("{left:<VERDICT_AT$}  {verdict}\n{ground}\n  {title}\n");
        let scale = self.scenario.head.scale;
        if scale > 1 {
            head.push_str(&format!(
                "  hardware and load are scaled down 1:{scale}, including sizes and rates; \
                 use --set scale=1 for full size\n"
            ));
        }
        match self.doubts().as_str() {
            "" => head,
            doubts => format!("{head}\n{doubts}"),
        }
    }

    /// Returns the violation that decides the verdict: the first that is not an expected symptom.
    pub(crate) fn deciding(&self) -> Option<&Violation> {
        self.outcome.class?;
        let expected = |check: &str| {
            let symptoms = self.scenario.shows.iter().flat_map(|s| &s.symptoms);
            symptoms.into_iter().any(|(_, s)| *s == Symptom::Violates(check.to_string()))
        };
        self.outcome.violations.iter().find(|v| !expected(&v.check))
    }

    fn violation(&self, v: &Violation) -> String {
        let word = v.check.split('(').next().unwrap_or_default();
        let claim = match self.registry.check(word) {
            Some(check) => format!("  {}: {}\n", self.paint.bold(&v.check), check.about),
            None => String::new(),
        };
        let others = self.outcome.violations.iter().filter(|o| o.check != v.check);
        let others: Vec<&str> = others.map(|o| o.check.as_str()).collect();
        let also = match others.as_slice() {
            [] => String::new(),
            many => format!("  also violated: {}\n", many.join(", ")),
        };
        let diagnosis =
            self.diagnosis.as_ref().map_or(String::new(), |d| wrapped(&diagnosed(d), 2, 100));
        format!("{claim}{}{also}{diagnosis}", happened(v, 2))
    }

    /// Returns the violation that a symptom expects, if it occurred.
    fn violated(&self, seen: &SymptomSeen) -> Option<&Violation> {
        let mut symptoms = self.scenario.shows.iter().flat_map(|s| &s.symptoms);
        let (_, symptom) = symptoms.find(|(text, _)| *text == seen.symptom)?;
        let violations = &self.outcome.violations;
        violations.iter().find(|v| *symptom == Symptom::Violates(v.check.clone()))
    }

    fn symptoms(&self) -> Option<String> {
        let seen = &self.outcome.shown;
        let mut rows = Vec::new();
        for s in seen {
            let holds =
                if s.holds { self.paint.warn("present") } else { self.paint.dim("missing") };
            rows.push(row([&s.symptom, &s.value, &holds]));
        }
        let sentence = |s| self.violated(s).map_or(String::new(), |v| happened(v, 6));
        let text = explained(&table(rows, 4, None), seen.iter().map(sentence));
        (!seen.is_empty()).then(|| format!("  {}\n{text}", const { head("symptoms") }))
    }

    fn plan(&self) -> Option<String> {
        let o = self.outcome;
        let drawn: u64 = o.faults.iter().map(|f| f.drawn).sum();
        if drawn == 0 {
            return None;
        }
        let noun = if drawn == 1 { "fault" } else { "faults" };
        let acted = o.fired.iter().enumerate().filter(|(_, f)| !f.hosts.is_empty());
        let rows: Vec<Vec<String>> = acted.map(|(at, line)| self.line(at, line)).collect();
        let mut text = format!("  plan   {drawn} {noun}, {} fired", rows.len());
        match o.idle.iter().filter(|idle| !idle.hosts.is_empty()).count() {
            0 => {}
            vain => text.push_str(&format!(" ({vain} with no effect)")),
        }
        text.push('\n');
        if let Some(idle) = idle::unfired(o) {
            text.push_str(&format!("    {}\n", self.paint.warn(&idle)));
        }
        if !rows.is_empty() {
            text.push_str(&table(rows, 4, None));
        }
        Some(text)
    }

    /// Returns the table row of a fired fault, with a note if it had no effect or was healed early.
    fn line(&self, at: usize, line: &Fired) -> Vec<String> {
        let mut cells = fired(line);
        let idle = self.outcome.idle.iter().find(|idle| idle.fired == Some(at));
        let vain = idle.map(|idle| format!("no effect: {}", idle.text));
        let held = idle::cut_short(self.outcome, line).map(host::unit::millis);
        let short = held.map(|ms| format!("healed after {ms} ms, when the load ended"));
        if let Some(note) = vain.or(short) {
            let last = cells.last_mut().expect("a fault's row is not empty");
            *last = [last.as_str(), &self.paint.warn(&note)].join("   ").trim_start().to_string();
        }
        cells
    }

    /// Renders the timeline with at most `max_lines` events, or returns `None` if there is no
    /// trace.
    pub(crate) fn story(&self, most: usize) -> Option<String> {
        let trace = &self.outcome.trace;
        (!trace.is_empty()).then(|| story::render(trace, &self.choice(most), self.paint))
    }

    /// Selects the events of the trace that form the timeline.
    pub(crate) fn choice(&self, most: usize) -> story::Choice {
        let trace = &self.outcome.trace;
        match self.deciding() {
            _ if !self.evidence.operations.is_empty() => {
                story::around_operations(trace, &self.evidence.operations, most)
            }
            Some(violation) => story::before(trace, violation, most),
            None if self.scenario.shows.is_some() => story::around_election(trace, most),
            None => story::around_fault(trace, most),
        }
    }

    /// Renders a hint about the events that the timeline omits.
    fn untold(&self) -> String {
        let told = self.choice(story::LINES_MAX).lines.len();
        match self.outcome.trace.len() - told {
            left if left > 0 && !self.traced => {
                let more = host::human::counted(left, "more events");
                let line = format!("... {more}; use --trace short to see them");
                format!("{:2$}{}\n", "", self.paint.dim(&line), story::LEGEND_AT)
            }
            _ => String::new(),
        }
    }

    /// Renders the metrics that the scenario lists, followed by all other nonzero ones.
    fn measures(&self) -> Option<String> {
        let o = self.outcome;
        let asked = asked_for(self.scenario);
        let first = asked.iter().filter_map(|name| o.measure(name));
        let cured = |name: &str| self.cure.and_then(|c| c.measure(name));
        let zero = |m: &Measure| m.value == 0 && cured(m.name).is_none_or(|c| c.value == 0);
        let all = self.figures == Figures::All;
        let rest = o.measures.iter().filter(|m| all && !asked.contains(&m.name) && !zero(m));
        let mut rows = vec![row(const { heads(["metrics", "this run"]) })];
        if let Some(cure) = self.cure {
            rows[0].push(cure.scenario.clone());
        }
        for m in first.chain(rest) {
            let mut cells = row([m.name, &show(m)]);
            if self.cure.is_some() {
                cells.push(cured(m.name).map_or("-".to_string(), show));
            }
            rows.push(cells);
        }
        if let Some(cure) = self.cure {
            rows.push(row([const { head("verdict") }, &plain(self.outcome), &plain(cure)]));
        }
        (rows.len() > 1).then(|| table(rows, 2, Some(1)))
    }

    fn foot(&self) -> String {
        let o = self.outcome;
        let mut text = String::new();
        let sometimes: Vec<String> =
            o.sometimes.iter().map(|(name, count)| format!("{name} {count}")).collect();
        if !sometimes.is_empty() {
            text.push_str(&format!("  sometimes  {}\n", sometimes.join(", ")));
        }
        let digest = match self.digest {
            Digest::Shown => &o.digest[..12.min(o.digest.len())],
            Digest::Masked => "(masked)",
        };
        text.push_str(&format!(
            "  cost       {} virtual time, {} events, {} polls ({} of virtual time); digest \
             {digest}\n",
            seconds(o.virtual_ns),
            grouped(o.events),
            grouped(o.polls),
            percent(o.poll_tax_ppm),
        ));
        text.push_str(&self.tax());
        if o.exit_code() != exit::OK && self.digest == Digest::Shown {
            text.push_str(&format!("  origin     {}\n", Origin::here(self.scenario)));
        }
        let program = self.registry.program();
        let asked = quoted(self.asked);
        let seed = o.seed;
        let typed = &self.typed;
        text.push_str(&format!(
            "  rerun      {program} run {asked} --seed {seed}{typed} --trace full\n"
        ));
        if o.class.is_some() {
            text.push_str(&format!("  shrink     {program} shrink {asked} --seed {seed}{typed}\n"));
        }
        text
    }

    fn tax(&self) -> String {
        let tax = percent(self.outcome.poll_tax_ppm);
        let line = match self.outcome.poll_tax_ppm {
            ppm if ppm > TAX_MAX_PPM => self.paint.bad(&format!(
                "polls took {tax} of virtual time: the measured times are not valid"
            )),
            ppm if ppm > TAX_WARN_PPM => self.paint.warn(&format!(
                "polls took {tax} of virtual time: the measured times are inflated"
            )),
            _ => return String::new(),
        };
        format!("  warning    {line}\n")
    }
}

/// Formats parts per million as a percentage with two decimals.
pub fn percent(ppm: u64) -> String {
    format!("{}.{:02}%", ppm / 10_000, ppm / 100 % 100)
}

/// Renders the time and the message of a violation.
fn happened(v: &Violation, indent: usize) -> String {
    wrapped(&format!("violated at {}: {}", seconds(v.at_ns), v.text), indent, 100)
}

/// Describes the result of rerunning the seed without the final fault.
fn diagnosed(diagnosis: &Diagnosis) -> String {
    let is_crash = matches!(diagnosis.final_fault, FinalFault::Crash);
    let fault = if is_crash { "crash" } else { "power loss" };
    match &diagnosis.violation {
        Some(violation) => {
            let kind = violation.text.split(';').next().unwrap_or_default();
            format!(
                "The seed also fails without the final {fault}. With `--final-fault none`: {kind}."
            )
        }
        None if diagnosis.verdict == Verdict::Pass => {
            format!(
                "The final {fault} of all hosts causes the failure: with `--final-fault none` \
                 the seed passes."
            )
        }
        None => format!("With `--final-fault none` the verdict is `{}`.", diagnosis.verdict.word()),
    }
}

/// Returns a verdict in upper case, such as `NOT SHOWN`.
pub(crate) fn capitals(verdict: Verdict) -> String {
    verdict.word().replace('_', " ").to_uppercase()
}

fn plain(outcome: &Outcome) -> String {
    capitals(outcome.verdict)
}

fn verdict(outcome: &Outcome, paint: Paint) -> String {
    let word = capitals(outcome.verdict);
    let class = outcome.class.map(Class::word);
    let text = class.map_or(word.clone(), |class| format!("{word}  {class}"));
    match outcome.verdict {
        Verdict::Pass | Verdict::Shown => paint.good(&text),
        Verdict::NotShown | Verdict::Vacuous | Verdict::Unknown => paint.warn(&text),
        Verdict::Fail | Verdict::Flaky => paint.bad(&text),
    }
}

/// Returns the table cells of a fired fault: time, kind, hosts, trigger and details.
pub(crate) fn fired(f: &Fired) -> Vec<String> {
    let params: Vec<String> = f.params.iter().map(|(k, v)| format!("{k} {}", legible(v))).collect();
    let mut last = params.join(", ");
    if f.lasts > 0 {
        let lasts = format!("for {} ms", host::unit::millis(f.lasts));
        last = if last.is_empty() { lasts } else { format!("{lasts}, {last}") };
    }
    let survivors = survivors(f);
    if !survivors.is_empty() {
        last = [last, survivors].join("   ").trim_start().to_string();
    }
    row([&seconds(f.at), &f.kind, &f.hosts.join(","), &f.trigger, &last])
}

/// Describes the unsynced file data that a power loss discarded. Empty if nothing was unsynced.
fn survivors(f: &Fired) -> String {
    let files: Vec<_> = f.survivors.iter().flat_map(|(_, files)| files).collect();
    if files.is_empty() {
        return String::new();
    }
    let lost: Vec<String> = files
        .iter()
        .filter(|s| s.kept_bytes < s.dirty_bytes && !s.path.is_empty())
        .map(|s| {
            let bytes = host::human::counted(s.dirty_bytes - s.kept_bytes, "bytes");
            format!("{bytes} of {}", s.path)
        })
        .collect();
    match lost.as_slice() {
        [] => "no file data lost".to_string(),
        [one] => format!("lost {one}"),
        [one, rest @ ..] => {
            format!("lost {one}, and data of {}", host::human::counted(rest.len(), "other files"))
        }
    }
}
