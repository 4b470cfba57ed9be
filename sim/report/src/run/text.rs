//! The terminal report of one run: the verdict, the violated check, the injected faults, the
//! timeline, the metrics, and the command that reruns it. If the scenario has a fix, its metrics
//! appear alongside. Rendering is pure, so golden files hold exactly what users see, apart from the
//! masked digest.

mod diagnosis;
mod evidence;
mod failure;
mod footer;
mod notes;
mod output;
mod overview;

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::LazyLock;

use explain::explanation::Findings;
use explain::result::reported_notes;
use host::human::format_seconds;
use performance::critical_path::TimeBreakdown;
use performance::series::RunSeries;
use record::evidence::NoteKind;
use runner::session::Session;
use seed::outcome::{Outcome, RunTraceLine, Verdict, Violation};
use seed::plan::FiredFault;
use seed::registry::Registry;
use seed::run::drawn::drawn_settings;
use seed::scenario::{Scenario, Symptom};
use util::shell::shell_quote;

use super::labels::HostLabels;
use super::metrics::symptom_metrics;
use crate::html::VerdictSeverity;
use crate::run::{death, idle, timeline};
use crate::table::{render_table, table_row, wrap_first_line, wrap_text};
use crate::terminal::ColourMode;
use crate::text::humanise_units;

pub use evidence::format_labelled;

/// The default for runs that were not replayed.
static NO_FINDINGS: LazyLock<Findings> = LazyLock::new(Findings::default);

/// The column at which the verdict starts in the first line.
const VERDICT_COLUMN: usize = 82;

/// A run's outcome, with the context needed to render it.
#[derive(Clone)]
pub struct RunReport<'a> {
    /// The scenario as the user named it: a name or a path.
    pub scenario_arg: &'a str,
    /// The parsed scenario.
    pub scenario: &'a Scenario,
    /// The registry, for the descriptions of checks and the program's name.
    pub registry: &'a Registry,
    /// The command-line options that modified the scenario.
    pub override_args: String,
    /// The result of the run.
    pub outcome: &'a Outcome,
    /// What replays of a failing run have found.
    pub findings: &'a Findings,
    /// The result of the scenario's fix (`shows.cure`) with the same seed.
    pub fix_outcome: Option<&'a Outcome>,
    /// The series of the run, and those of its fix.
    pub series: Option<&'a RunSeries>,
    /// See `series`.
    pub fix_series: Option<&'a RunSeries>,
    /// Where the time went, if the run was observed.
    pub breakdown: Option<&'a TimeBreakdown>,
    /// Whether to draw every curve, instead of those that matter most.
    pub with_all_curves: bool,
    /// Whether to use colours.
    pub colour_mode: ColourMode,
    /// Whether to print the digest. Golden files mask it.
    pub digest_visibility: DigestVisibility,
    /// Whether the trace is printed after the report.
    pub with_trace: bool,
    /// Which metrics to print.
    pub metric_filter: MetricFilter,
    /// The command that replays the run, if it belongs to a `#[test]`. The report then suggests none
    /// of the simulator's commands and flags.
    pub test_command: Option<&'a str>,
}

/// Which of a run's metrics are printed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MetricFilter {
    /// The metrics that the scenario lists, followed by all other nonzero ones.
    All,
    /// Only the metrics that the scenario lists.
    Listed,
    /// As many of those as let the report fit one screen. The plan and the timeline are cut too.
    OneScreen,
}

/// Whether the digest is shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DigestVisibility {
    /// Print the first 12 digits.
    Shown,
    /// Omit the digest, the build and the counts of events, which most code changes move.
    Masked,
}

impl<'a> RunReport<'a> {
    /// Creates the default terminal report for a run of an unmodified scenario.
    pub fn new(
        session: &Session,
        scenario_arg: &'a str,
        scenario: &'a Scenario,
        outcome: &'a Outcome,
    ) -> RunReport<'a> {
        RunReport {
            scenario_arg,
            scenario,
            registry: session.registry,
            override_args: String::new(),
            outcome,
            findings: &NO_FINDINGS,
            fix_outcome: None,
            series: None,
            fix_series: None,
            breakdown: None,
            with_all_curves: false,
            colour_mode: ColourMode::for_stdout(),
            digest_visibility: DigestVisibility::Shown,
            with_trace: false,
            metric_filter: MetricFilter::All,
            test_command: None,
        }
    }

    /// Renders the report.
    pub fn render(&self) -> String {
        self.render_opening() + &self.render_body()
    }

    /// Renders the start of a failure's report, which needs no replay: the verdict, the violation and
    /// the command that reruns it. It is empty for a run that has not failed.
    pub fn render_opening(&self) -> String {
        let Some(violation) = self.deciding_violation() else { return String::new() };
        let violation = self.render_violation(violation) + &self.render_rerun_command();
        format!("{}\n{violation}\n", self.render_header())
    }

    fn render_body(&self) -> String {
        let notes = reported_notes(self.outcome);
        match self.deciding_violation() {
            Some(violation) => self.render_failure(violation, &notes),
            None => self.render_overview(&notes),
        }
    }

    /// Renders what follows the opening: the rest of the report, and the trace if `with_trace` is set.
    pub fn render_after_opening(&self) -> String {
        let page = self.render_body();
        if !self.with_trace {
            return page;
        }
        format!("{page}\n{}", timeline::render_full_trace(&self.outcome.trace, self.colour_mode))
    }

    /// Renders only the hosts' notes: crashes, hints and refused syscalls. Replay risks are omitted,
    /// because this follows the summary of a sweep, which has them.
    pub fn render_notes(&self) -> String {
        let mut notes = reported_notes(self.outcome);
        notes.retain(|note| note.kind != NoteKind::ReplayRisk);
        let labels = HostLabels::of(self.scenario);
        let mut parts = notes::render_crashes(&notes, &labels, true);
        parts.extend(notes::render_remarks(&notes, &labels));
        parts.extend(notes::render_refusals(&notes));
        parts.join("\n")
    }

    /// Renders only the start of the report: the verdict, and the violation that decided it.
    pub fn render_verdict_header(&self) -> String {
        let violation = self.deciding_violation().map(|v| self.render_violation(v));
        std::iter::once(self.render_header()).chain(violation).collect::<Vec<_>>().join("\n")
    }

    fn render_header(&self) -> String {
        let o = self.outcome;
        let left = format!("{}   seed {}  {}", o.scenario, o.seed, self.override_args);
        let left = left.trim_end();
        let verdict =
            VerdictSeverity::of(o.verdict).paint(&self.verdict_and_class(), self.colour_mode);
        let title = &self.scenario.head.title.0;
        let checked = self.render_checked_summary();
        let mut head = format!("{left:<VERDICT_COLUMN$}  {verdict}\n{checked}");
        if o.class.is_none() {
            head += &format!("\n  {title}\n");
        }
        let scale = self.scenario.head.scale;
        if scale > 1 {
            head.push_str(&format!(
                "  hardware and load are scaled down 1:{scale}, including sizes and rates; \
                 use --set scale=1 for full size\n"
            ));
        }
        // Built-in nodes have too many for a run that needs no debugging.
        if o.class.is_none() && self.scenario.cluster.node.0 == "program" {
            head.extend(self.render_drawn_settings());
        }
        match self.render_why_inconclusive().as_str() {
            "" => head,
            reasons => format!("{head}\n{reasons}"),
        }
    }

    /// The verdict, followed by the class of the failure if there is one.
    pub(crate) fn verdict_and_class(&self) -> String {
        let word = verdict_label(self.outcome.verdict);
        let Some(class) = self.outcome.class else { return word };
        format!(
            "{word}  {}",
            death::class_label(class.word(), self.outcome.evidence.death.as_ref())
        )
    }

    /// Returns the violation that decides the verdict: the first that is not an expected symptom.
    pub(crate) fn deciding_violation(&self) -> Option<&Violation> {
        self.outcome.class?;
        let expected = |check: &str| {
            let symptoms = self.scenario.shows.iter().flat_map(|s| &s.symptoms);
            symptoms.into_iter().any(|(_, s)| *s == Symptom::Violates(check.to_string()))
        };
        self.outcome.violations.iter().find(|v| !expected(&v.check))
    }

    pub(crate) fn invariant_of(&self, violation: &Violation) -> Option<&'static str> {
        Some(self.registry.check(violation.check.split('(').next()?)?.about)
    }

    fn render_violation(&self, v: &Violation) -> String {
        let description = self.invariant_of(v).map_or(String::new(), |about| {
            wrap_text(&format!("{}: {about}", self.colour_mode.bold(&v.check)), 2, 120)
        });
        let text = death::describe(&v.text, self.outcome.evidence.death.as_ref());
        let labels = HostLabels::of(self.scenario);
        let labelled =
            |v: &Violation, text| Violation { text: labels.label_sentence(text), ..v.clone() };
        let first_failure = self.outcome.evidence.first_failure.as_ref();
        let first = first_failure.map_or(String::new(), |it| {
            let label = format!("first, at {}", format_seconds(it.at_ns));
            format_labelled(&label, &labels.label_sentence(&it.text)) + "\n"
        });
        let others = self.outcome.violations.iter().filter(|o| o.check != v.check);
        let mut others: Vec<&str> = others.map(|o| o.check.as_str()).collect();
        others.dedup();
        others.retain(|check| *check != death::BUILT_IN_CHECK);
        let is_first = |it: &Violation| {
            let host = first_failure.and_then(|first| first.host.as_deref());
            host.is_some() && it.blamed_hosts().first().copied() == host
        };
        let is_death = |it: &&Violation| it.check == death::BUILT_IN_CHECK && it.check != v.check;
        let death = self.outcome.violations.iter().filter(is_death).find(|it| !is_first(it));
        let death = death.map_or(String::new(), |it| violation_message(&labelled(it, &it.text), 2));
        let also = match others.as_slice() {
            [] => String::new(),
            many => format!("  also violated: {}\n", many.join(", ")),
        };
        let message = violation_message(&labelled(v, &text), 2);
        format!("{first}{description}{message}{also}{death}")
    }

    /// Lists at most `rows_max` faults.
    fn render_fault_plan(&self, rows_max: usize) -> Option<String> {
        let o = self.outcome;
        let planned: u64 = o.faults.iter().map(|f| f.drawn).sum();
        if planned == 0 {
            return None;
        }
        let noun = if planned == 1 { "fault" } else { "faults" };
        let injected = o.fired.iter().enumerate().filter(|(_, f)| !f.hosts.is_empty());
        let mut rows: Vec<Vec<String>> =
            injected.map(|(at, line)| self.fault_row(at, line)).collect();
        // A fault that cannot apply has a row, but has not fired.
        let fired = o.faults.iter().map(|f| f.fired as usize).sum::<usize>();
        let inapplicable = rows.len().saturating_sub(fired);
        let mut text = format!("  plan   {planned} {noun}, {fired} fired");
        match o.idle.iter().filter(|idle| !idle.hosts.is_empty()).skip(inapplicable).count() {
            0 => {}
            ineffective => text.push_str(&format!(" ({ineffective} with no effect)")),
        }
        if rows.len() > rows_max {
            rows.truncate(rows_max);
            text.push_str(&format!("; the first {rows_max}:"));
        }
        text.push('\n');
        if let Some(idle) = idle::describe_unfired_faults(o) {
            text.push_str(&format!("    {}\n", self.colour_mode.warn(&idle)));
        }
        if !rows.is_empty() {
            text.push_str(&render_table(rows, 4, None));
        }
        Some(text)
    }

    fn labelled_fault_cells(&self, fault: &FiredFault) -> Vec<String> {
        let mut cells = fault_table_cells(fault);
        let labels = HostLabels::of(self.scenario);
        cells[2] = labels.label_all(&cells[2]);
        cells[3] = labels.label_sentence(&cells[3]);
        cells
    }

    /// Returns the table row of a fired fault, with a note if it had no effect or was healed early.
    fn fault_row(&self, index: usize, line: &FiredFault) -> Vec<String> {
        let mut cells = self.labelled_fault_cells(line);
        let ineffective =
            self.outcome.idle.iter().find(|ineffective| ineffective.fired == Some(index));
        let no_effect = ineffective.map(|ineffective| format!("no effect: {}", ineffective.text));
        let active_ms =
            idle::duration_if_healed_early(self.outcome, line).map(host::unit::show_millis);
        let healed_early = active_ms.map(|ms| format!("healed after {ms} ms, when the load ended"));
        if let Some(note) = no_effect.or(healed_early) {
            let last = cells.last_mut().expect("a fault's row is not empty");
            *last =
                [last.as_str(), &self.colour_mode.warn(&note)].join("   ").trim_start().to_string();
        }
        cells
    }

    /// Renders the timeline with at most `max_lines` events, or returns `None` if there is no
    /// trace.
    pub fn render_timeline(&self, max_lines: usize) -> Option<String> {
        (!self.outcome.trace.is_empty()).then(|| {
            let (trace, selection) = self.select_timeline_events(max_lines);
            timeline::render_labelled_timeline(
                &trace,
                &selection,
                &HostLabels::of(self.scenario),
                self.colour_mode,
            )
        })
    }

    /// Returns a trace, and those of its events that form the timeline.
    pub(crate) fn select_timeline_events(
        &self,
        max_lines: usize,
    ) -> (Cow<'_, [RunTraceLine]>, timeline::TimelineSelection) {
        let trace = &self.outcome.trace;
        let of_operations = self
            .outcome
            .violations
            .first()
            .filter(|_| !self.outcome.evidence.violation_operations.is_empty());
        if let Some(violation) = self.deciding_violation().or(of_operations) {
            let (events, selection) = self.relevant_events(violation, BTreeSet::new(), max_lines);
            (events.into(), selection)
        } else if self.scenario.shows.is_some() {
            let metrics: Vec<&str> = symptom_metrics(self.scenario).collect();
            (trace.into(), timeline::select_for_symptoms(trace, &metrics, max_lines))
        } else {
            (trace.into(), timeline::select_around_fault(trace, max_lines))
        }
    }

    fn render_drawn_settings(&self) -> Option<String> {
        let drawn = drawn_settings(self.scenario, self.registry, self.outcome.seed);
        let setting = |(key, value): &(String, String)| format!("{key}={}", shell_quote(value));
        let settings: Vec<String> = drawn.iter().map(setting).collect();
        (!settings.is_empty()).then(|| format_labelled("this seed has", &settings.join(" ")))
    }
}

/// Formats parts per million as a percentage with two decimals.
pub fn format_ppm_as_percent(ppm: u64) -> String {
    format!("{}.{:02}%", ppm / 10_000, ppm / 100 % 100)
}

/// Renders the time and the message of a violation. Lines after the first are a program's output.
fn violation_message(v: &Violation, indent: usize) -> String {
    let verb = if v.check == death::BUILT_IN_CHECK { "failed" } else { "violated" };
    wrap_first_line(&format!("{verb} at {}: {}", format_seconds(v.at_ns), v.text), indent, 100)
}

/// Returns a verdict in upper case, such as `NOT SHOWN`.
pub fn verdict_label(verdict: Verdict) -> String {
    verdict.word().replace('_', " ").to_uppercase()
}

/// Returns the table cells of a fired fault: time, kind, hosts, trigger and details.
pub(crate) fn fault_table_cells(f: &FiredFault) -> Vec<String> {
    let params: Vec<String> =
        f.params.iter().map(|(k, v)| format!("{k} {}", humanise_units(v))).collect();
    let mut last = params.join(", ");
    if f.has_duration() {
        let lasts = format!("for {} ms", host::unit::show_millis(f.lasts));
        last = if last.is_empty() { lasts } else { format!("{lasts}, {last}") };
    }
    let data_loss = describe_data_loss(f);
    if !data_loss.is_empty() {
        last = [last, data_loss].join("   ").trim_start().to_string();
    }
    table_row([&format_seconds(f.at), &f.kind, &f.hosts.join(","), &f.trigger, &last])
}

/// Describes the unsynced file data that a power loss discarded. Empty if nothing was unsynced.
fn describe_data_loss(f: &FiredFault) -> String {
    let files: Vec<_> = f.survivors.iter().flatten().flat_map(|(_, files)| files).collect();
    if files.is_empty() {
        return String::new();
    }
    let lost: Vec<String> = files
        .iter()
        .filter(|s| s.kept_bytes < s.dirty_bytes && !s.path.is_empty())
        .map(|s| {
            let bytes = host::human::count_with_noun(s.dirty_bytes - s.kept_bytes, "bytes");
            format!("{bytes} of {}", s.path)
        })
        .collect();
    match lost.as_slice() {
        [] if files.iter().any(|s| s.kept_bytes < s.dirty_bytes) => {
            "lost only directory changes".to_string()
        }
        [] => "no file data lost".to_string(),
        [one] => format!("lost {one}"),
        [one, rest @ ..] => {
            format!(
                "lost {one}, and data of {}",
                host::human::count_with_noun(rest.len(), "other files")
            )
        }
    }
}
