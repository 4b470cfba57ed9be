//! The data behind the diagram in a run's HTML report. Rows are stored in four buffers that are
//! trimmed independently, so a million messages cannot evict ten role changes. Trimming keeps the
//! rows nearest to violations, faults, phase changes and re-elections.
//!
//! In the embedded JSON, rows are arrays and repeated strings are indexes into one table.
//! `html/run_model.js` decodes them.

use std::collections::BTreeMap;

use host::{Event, Weight};
use kernel::Time;
use kernel::observe::{Actor, Cause, Observer, RunActivity, Step};
use kernel::outcome::Violation;
use serde::Serialize;

use super::buffer::{Gap, MarkPriority, MarkedBuffer};
use super::spans::{Kind, Span};
use crate::html::embedded_json;
use crate::text::{clipped, humanise_units};

/// The maximum length of a row's text.
const CHARS_MAX: usize = 300;
/// Space reserved for the string table and the lists of gaps.
const RESERVED_BYTES: usize = 30_000;

struct Message {
    id: u64,
    to: usize,
    class: &'static str,
    bytes: u64,
    arrived_ns: Option<Time>,
    read_ns: Option<Time>,
    loss_reason: &'static str,
    disruption: &'static str,
}

enum RowKind {
    Event { source: &'static str, word: &'static str, text: String, weight: Weight },
    Message(Message),
    Span { kind: Kind, to_ns: Time, name: String, end: &'static str },
}

struct Row {
    at_ns: Time,
    actor: Actor,
    kind: RowKind,
}

/// A recording in the form that the HTML report embeds.
#[derive(Serialize)]
pub struct RecordingData<'a> {
    #[serde(flatten)]
    cluster: Cluster,
    reels: BTreeMap<&'static str, BufferData<'a>>,
    /// The strings that rows refer to by index.
    words: Vec<&'static str>,
}

#[derive(Serialize)]
struct Cluster {
    hosts: Vec<String>,
    nodes: usize,
}

#[derive(Serialize)]
struct BufferData<'a> {
    rows: Vec<RowData<'a>>,
    gaps: Vec<Gap>,
}

/// An index into the string table, [`RecordingData::words`].
type StringIndex = usize;

/// A row, serialised as an array. Every row starts with its kind, time, host, thread and cause (a
/// message id, -1 for a timer, 0 for neither). Later times are relative to the row's time; -1 means
/// never.
#[derive(Serialize)]
#[serde(untagged)]
enum RowData<'a> {
    /// The common fields, followed by the event's source, name, text and weight.
    Event(StringIndex, Time, usize, StringIndex, i64, StringIndex, StringIndex, &'a str, u8),
    /// The common fields, followed by the message's id, receiver, class, size, arrival time, read
    /// time, reason for loss, and whether it was delayed or corrupted.
    Message(
        StringIndex,
        Time,
        usize,
        StringIndex,
        i64,
        u64,
        usize,
        StringIndex,
        u64,
        i64,
        i64,
        StringIndex,
        StringIndex,
    ),
    /// The common fields, followed by the span's duration, name and outcome.
    Span(StringIndex, Time, usize, StringIndex, i64, Time, &'a str, StringIndex),
}

/// The events, messages and spans of a run, limited to the most relevant ones if there are too
/// many.
#[derive(Default)]
pub struct Recording {
    hosts: Vec<String>,
    nodes: usize,
    roles: MarkedBuffer<Row>,
    timeline: MarkedBuffer<Row>,
    operations: MarkedBuffer<Row>,
    detail: MarkedBuffer<Row>,
    /// The sequence numbers in `detail` of messages that are neither read nor lost yet, by message
    /// id.
    in_flight: BTreeMap<u64, u64>,
    /// Whether there has been a leader since the last marked election.
    had_leader: bool,
}

impl Observer for Recording {
    fn begin(&mut self, hosts: &[&str], nodes: usize) {
        self.hosts = hosts.iter().map(|name| name.to_string()).collect();
        self.nodes = nodes;
    }

    fn see(&mut self, at_ns: Time, seen: &RunActivity<'_>) {
        match *seen {
            RunActivity::Event { by, event } => self.event(at_ns, by, event),
            RunActivity::Violated => self.mark(at_ns, MarkPriority::High),
            RunActivity::Sent { by, frame, to, class, bytes } => {
                let (arrived_ns, read_ns, lost, trouble) = Default::default();
                let sent = Message {
                    id: frame,
                    to,
                    class,
                    bytes,
                    arrived_ns,
                    read_ns,
                    loss_reason: lost,
                    disruption: trouble,
                };
                let sequence =
                    self.detail.push(at_ns, Row { at_ns, actor: by, kind: RowKind::Message(sent) });
                self.in_flight.insert(frame, sequence);
            }
            RunActivity::Frame { frame, step } => self.step(at_ns, frame, step),
            _ => {}
        }
    }
}

impl Recording {
    fn event(&mut self, at_ns: Time, by: Actor, event: &dyn Event) {
        let source = event.source();
        let word = event.word();
        let weight = event.weight();
        let role = event.role().map(|role| role.mark);
        self.had_leader |= role == Some('L');
        let election = role == Some('C') && std::mem::take(&mut self.had_leader);
        if source == "phase" {
            // Liveness violations are reported when a phase ends. Every run elects a leader after
            // the final power loss, so that election is not marked.
            self.mark(at_ns, MarkPriority::Low);
            self.had_leader &= word != "blackout";
        } else if election || (source, word) == ("fault", "fault") {
            self.mark(at_ns, MarkPriority::Medium);
        }
        let what =
            RowKind::Event { source, word, text: Recording::text(source, &event.text()), weight };
        let buffer = match source {
            "phase" => &mut self.roles,
            _ if weight == Weight::Story => &mut self.timeline,
            _ => &mut self.detail,
        };
        buffer.push(at_ns, Row { at_ns, actor: by, kind: what });
    }

    /// Truncates and formats an event's text for the HTML report.
    pub fn text(source: &str, text: &str) -> String {
        let text = clipped(text, CHARS_MAX);
        if source == "fault" { humanise_units(&text) } else { text }
    }

    fn step(&mut self, at_ns: Time, frame: u64, step: Step) {
        let sequence = match step {
            Step::Read(_) | Step::Lost(_) => self.in_flight.remove(&frame),
            _ => self.in_flight.get(&frame).copied(),
        };
        let row = sequence.and_then(|sequence| self.detail.get_mut(sequence));
        let Some(Row { kind: RowKind::Message(message), .. }) = row else { return };
        match step {
            Step::Held => message.disruption = "delayed",
            Step::Damaged => message.disruption = "corrupted",
            Step::Arrived => message.arrived_ns = Some(at_ns),
            Step::Read(_) => message.read_ns = Some(at_ns),
            Step::Lost(why) => message.loss_reason = why,
        }
    }

    pub(super) fn span(&mut self, Span { kind, actor: by, from_ns, to_ns, name, end }: Span) {
        let buffer = match kind {
            Kind::Role | Kind::Stall => &mut self.roles,
            Kind::Pause => &mut self.timeline,
            Kind::Operation => &mut self.operations,
            Kind::Work | Kind::Sync => &mut self.detail,
        };
        let what = RowKind::Span { kind, to_ns, name: clipped(&name, CHARS_MAX), end };
        buffer.push(to_ns, Row { at_ns: from_ns, actor: by, kind: what });
    }

    /// Returns the buffers as (JSON name, divisor, buffer). Each may use 1/divisor of the space
    /// that the earlier ones leave.
    fn buffers(&mut self) -> [(&'static str, usize, &mut MarkedBuffer<Row>); 4] {
        [
            ("roles", 8, &mut self.roles),
            ("story", 6, &mut self.timeline),
            ("operations", 5, &mut self.operations),
            ("detail", 1, &mut self.detail),
        ]
    }

    fn mark(&mut self, at_ns: Time, mark: MarkPriority) {
        self.buffers().into_iter().for_each(|(.., buffer)| buffer.mark(at_ns, mark));
    }

    /// Trims the recording so that its JSON takes at most `free_bytes`, and returns it for
    /// embedding.
    pub fn trim_to_fit(
        &mut self,
        free_bytes: usize,
        violations: &[Violation],
    ) -> RecordingData<'_> {
        violations.iter().for_each(|violation| self.mark(violation.at_ns, MarkPriority::High));
        let cluster = Cluster { hosts: self.hosts.clone(), nodes: self.nodes };
        let mut free_bytes =
            free_bytes.saturating_sub(embedded_json(&cluster).len() + RESERVED_BYTES);
        let mut words = vec![""];
        let mut reels = BTreeMap::new();
        for (name, divisor, buffer) in self.buffers() {
            let bytes = |row: &Row| embedded_json(&row.data(&mut words)).len() + 1;
            free_bytes -= buffer.trim(MarkPriority::Low, free_bytes / divisor, bytes);
            let gaps = buffer.gaps();
            let rows = buffer.items().map(|row| row.data(&mut words)).collect();
            reels.insert(name, BufferData { rows, gaps });
        }
        RecordingData { cluster, reels, words }
    }
}

impl Row {
    /// Converts the row to its embedded form. New strings are appended to the string table `words`.
    fn data(&self, words: &mut Vec<&'static str>) -> RowData<'_> {
        let mut intern = |word: &'static str| {
            words.iter().position(|known| *known == word).unwrap_or_else(|| {
                words.push(word);
                words.len() - 1
            })
        };
        let at = self.at_ns;
        let host = self.actor.host;
        let thread = intern(self.actor.thread.unwrap_or(""));
        let cause = match self.actor.cause {
            Cause::Frame(frame) => frame as i64,
            Cause::Timer => -1,
            Cause::Other => 0,
        };
        match &self.kind {
            RowKind::Event { source, word, text, weight } => {
                let [kind, source, word] = ["event", source, word].map(intern);
                RowData::Event(kind, at, host, thread, cause, source, word, text, *weight as u8)
            }
            RowKind::Message(m) => {
                let [kind, class, lost, trouble] =
                    ["message", m.class, m.loss_reason, m.disruption].map(intern);
                let [arrived, read] =
                    [m.arrived_ns, m.read_ns].map(|ns| ns.map_or(-1, |ns| (ns - at) as i64));
                RowData::Message(
                    kind, at, host, thread, cause, m.id, m.to, class, m.bytes, arrived, read, lost,
                    trouble,
                )
            }
            RowKind::Span { kind, to_ns, name, end } => {
                let [kind, end] = [kind.word(), end].map(intern);
                RowData::Span(kind, at, host, thread, cause, to_ns - at, name, end)
            }
        }
    }
}
