//! The report of a failing run, on one screen: the verdict, the cause, the evidence and the next
//! commands. With `--trace`, the whole plan and the metrics follow.

use std::collections::BTreeSet;

use explain::investigation::{DisturbedMessage, MessageFate};
use host::EventWeight;
use host::unit::show_millis;
use record::evidence::{NoteKind, RunNote};
use seed::outcome::{FailureClass, RunTraceLine, Violation};

use super::{RunReport, diagnosis, evidence, notes, output};
use crate::run::labels::HostLabels;
use crate::run::relevance::{self, CAUSAL_MESSAGE, LOST_MESSAGE, Query};
use crate::run::timeline::{self, TIMELINE_LINES_MAX, TimelineSelection};
use crate::table::{render_table, wrap_text};
use crate::text::truncate_with_ellipsis;

/// The timeline gets the lines of the screen that the other parts leave.
pub(super) const SCREEN_LINES: usize = 40;
const TIMELINE_LINES_MIN: usize = 6;
/// Its heading, its legends and the empty line after it.
const TIMELINE_FRAME_LINES: usize = 4;
const EVENT_CHARS_MAX: usize = 120;
/// Of more faults than this, only the latest are listed.
const LISTED_FAULTS_MAX: usize = 5;
const LATEST_FAULT_COUNT: usize = 3;

impl RunReport<'_> {
    /// Renders what follows the opening.
    pub(super) fn render_failure(&self, violation: &Violation, notes: &[&RunNote]) -> String {
        let labels = HostLabels::of(self.scenario);
        let opening = self.render_opening();
        let mut parts = Vec::from_iter(self.render_diagnosis(&labels));
        parts.extend(notes::render_power_losses(notes, &labels));
        parts.extend(self.render_needed_faults(violation));
        let crashes =
            if self.with_trace { notes.to_vec() } else { Vec::from_iter(self.decisive_crash()) };
        parts.extend(notes::render_crashes(&crashes, &labels, self.with_trace));
        parts.extend(notes::render_blocked_threads(notes, &labels, self.with_trace));
        parts.extend(notes::render_remarks(notes, &labels));
        parts.extend(evidence::render_involved_ops(&self.outcome.evidence, self.with_trace));
        let timeline_position = parts.len();
        let quoted = output::select_last_output(
            self.outcome,
            violation,
            self.outcome.evidence.death.as_ref(),
            notes,
        );
        parts.extend(output::render_last_output(&self.outcome.trace, &quoted, &labels));
        if self.with_trace || self.with_all_curves {
            parts.extend(self.render_curves());
        }
        if self.with_trace {
            parts.extend(notes::render_refusals(notes));
            parts.extend(self.render_symptoms());
            parts.extend(self.render_fault_plan(usize::MAX));
            parts.extend(self.render_metrics_table(usize::MAX));
        } else {
            let context = opening.clone() + &parts.concat();
            let suspects =
                notes.iter().copied().filter(|note| notes::may_explain(note, violation, &context));
            parts.extend(notes::render_refusals(&suspects.collect::<Vec<_>>()));
        }
        parts.push(self.render_drawn_settings().unwrap_or_default() + &self.render_footer());
        let used_lines = (opening + &parts.join("\n")).lines().count() + TIMELINE_FRAME_LINES;
        let free_lines =
            if self.with_trace { usize::MAX } else { SCREEN_LINES.saturating_sub(used_lines) };
        let max_lines = free_lines.clamp(TIMELINE_LINES_MIN, TIMELINE_LINES_MAX);
        let (mut events, selection) = self.relevant_events(violation, quoted, max_lines);
        if !events.is_empty() {
            events
                .iter_mut()
                .for_each(|it| it.text = truncate_with_ellipsis(&it.text, EVENT_CHARS_MAX));
            let text =
                timeline::render_labelled_timeline(&events, &selection, &labels, self.colour_mode);
            parts.insert(timeline_position, text);
        }
        parts.retain(|part| !part.is_empty());
        parts.join("\n")
    }

    /// Renders the result of the replay with one setting changed, and whether the replays ran out of time.
    fn render_diagnosis(&self, labels: &HostLabels) -> Option<String> {
        let describe = |it| diagnosis::describe(it, self.test_command.is_some());
        let diagnosis = self.findings.diagnosis.iter().map(describe);
        let cut_short = self.findings.spent_budget.map(|budget| {
            format!(
                "The replays that explain the failure were stopped after {} s.",
                budget.as_secs()
            )
        });
        let sentences = diagnosis.chain(cut_short);
        let text: String =
            sentences.map(|it| wrap_text(&labels.label_sentence(&it), 2, 100)).collect();
        (!text.is_empty()).then_some(text)
    }

    /// The last crash on a host that the violation blames, or else on any host.
    pub(super) fn decisive_crash(&self) -> Option<&RunNote> {
        let hosts = self.deciding_violation().map(Violation::blamed_hosts).unwrap_or_default();
        let crashes =
            self.outcome.evidence.notes.iter().filter(|note| note.kind == NoteKind::Crash);
        crashes.max_by_key(|note| hosts.contains(&note.host.as_str()))
    }

    /// Returns the events that explain the violation, apart from the `quoted` lines of the outcome's
    /// trace, and a selection of all of them.
    pub(crate) fn relevant_events(
        &self,
        violation: &Violation,
        quoted: BTreeSet<usize>,
        max_lines: usize,
    ) -> (Vec<RunTraceLine>, TimelineSelection) {
        let detailed = self
            .findings
            .detailed_trace
            .as_ref()
            .map(|it| with_messages(&it.lines, &it.chain.messages));
        let trace = detailed.as_ref().unwrap_or(&self.outcome.trace);
        let losses =
            self.outcome.evidence.notes.iter().filter(|note| note.kind == NoteKind::PowerLoss);
        let power_losses: Vec<_> = losses.map(|note| note.at_ns).collect();
        let fired = &self.outcome.fired;
        let query = Query {
            violation,
            invariant: self.invariant_of(violation).unwrap_or_default(),
            is_liveness: self.outcome.class == Some(FailureClass::Liveness),
            failed_at: self.outcome.evidence.failed_at(violation.at_ns),
            operations: &self.outcome.evidence.violation_operations,
            needed_faults: self
                .findings
                .needed_faults
                .as_ref()
                .map(|it| it.indices.iter().map(|index| &fired[*index]).collect()),
            power_losses,
            chain: self.findings.detailed_trace.as_ref().map(|it| &it.chain),
            quoted: if detailed.is_some() { BTreeSet::new() } else { quoted },
        };
        let TimelineSelection { event_indexes, highlighted } =
            relevance::select(trace, &query, max_lines);
        let all = 0..event_indexes.len();
        let selection = TimelineSelection {
            highlighted: all
                .clone()
                .filter(|at| highlighted.contains(&event_indexes[*at]))
                .collect(),
            event_indexes: all.collect(),
        };
        (event_indexes.iter().map(|index| trace[*index].clone()).collect(), selection)
    }

    fn render_needed_faults(&self, violation: &Violation) -> Option<String> {
        if self.findings.fails_without_faults {
            return Some(
                "  faults: none is needed; the seed also fails without any fault\n".into(),
            );
        }
        let until = self.outcome.evidence.failed_at(violation.at_ns);
        let fired = &self.outcome.fired;
        let earlier: Vec<usize> = (0..fired.len())
            .filter(|at| !fired[*at].hosts.is_empty() && fired[*at].at <= until)
            .collect();
        let needed = self.findings.needed_faults.as_ref().map_or(&earlier, |it| &it.indices);
        let is_minimal = self.findings.needed_faults.as_ref().is_some_and(|it| it.is_minimal);
        let is_explained = self.findings.needed_faults.as_ref().is_none()
            && self.outcome.evidence.notes.iter().any(|note| note.kind == NoteKind::PowerLoss);
        let total = earlier.len();
        let sentence = match needed.len() {
            _ if self.outcome.faults.is_empty() || is_explained => return None,
            _ if earlier.is_empty() => "none had fired yet".to_string(),
            0 if total == 1 => "1 had fired, but the failure also occurs without it".to_string(),
            0 => format!("{total} had fired, but the failure also occurs without them"),
            count if count < earlier.len() => {
                let rest = if is_minimal { "" } else { "; fewer may suffice" };
                format!(
                    "{total} had fired; the failure also occurs with only {count} of them{rest}"
                )
            }
            1 if is_minimal => "1 had fired, and the failure does not occur without it".to_string(),
            _ if is_minimal => {
                format!(
                    "{total} had fired, and without any one of them the run gets past this point"
                )
            }
            _ => format!("{total} had fired; shrinking finds those that matter"),
        };
        let other =
            self.findings.needed_faults.as_ref().and_then(|it| it.other_failing_node.as_ref());
        let other = other.map(|node| HostLabels::of(self.scenario).label(node));
        let other =
            other.map_or(String::new(), |node| format!("; without faults, {node} fails instead"));
        // The search drops the latest faults first, so the last that remain are the likeliest cause.
        let listed = if needed.len() > LISTED_FAULTS_MAX {
            &needed[needed.len() - LATEST_FAULT_COUNT..]
        } else {
            needed
        };
        let which = if listed.len() < needed.len() { ". The latest:" } else { "" };
        let mut text = format!("  faults: {sentence}{other}{which}\n");
        if !listed.is_empty() {
            let rows = listed.iter().map(|index| self.labelled_fault_cells(&fired[*index]));
            text += &render_table(rows.collect(), 4, None);
        }
        Some(text)
    }
}

/// Adds a line for each message, where it was read or lost.
fn with_messages(trace: &[RunTraceLine], messages: &[DisturbedMessage]) -> Vec<RunTraceLine> {
    let line_of = |DisturbedMessage { from, to, class, at_ns, fate, .. }: &DisturbedMessage| {
        let (host, word, text) = match fate {
            MessageFate::Late(age) => (
                to,
                CAUSAL_MESSAGE,
                format!(
                    "reads a late `{class}` from {from}, sent {} ms earlier",
                    show_millis(*age)
                ),
            ),
            MessageFate::Corrupted => {
                (to, CAUSAL_MESSAGE, format!("reads a corrupted `{class}` from {from}"))
            }
            MessageFate::Lost(why) => {
                (from, LOST_MESSAGE, format!("`{class}` to {to} is lost, {why}"))
            }
        };
        let previous = trace[..trace.partition_point(|line| line.at < *at_ns)].last();
        let marks = previous.map(|line| line.marks.clone()).unwrap_or_default();
        RunTraceLine {
            at: *at_ns,
            host: host.clone(),
            source: "link",
            word,
            text,
            weight: EventWeight::Detail,
            marks,
        }
    };
    let mut lines: Vec<_> = messages.iter().map(line_of).chain(trace.iter().cloned()).collect();
    lines.sort_by_key(|line| line.at);
    lines
}
