//! The data behind the diagram in a run's HTML report. Rows are stored in five buffers that are
//! trimmed independently, so a million messages or log lines cannot evict ten role changes. Trimming
//! keeps the rows nearest to violations, faults, phase changes and re-elections.
//!
//! In the embedded JSON, rows are arrays and repeated strings are indexes into one table.
//! `html/run_model.js` decodes them.

use std::any::Any;
use std::collections::BTreeMap;

use events::ProgramEvent;
use host::{Event, EventWeight};
use seed::Time;
use seed::observe::{Actor, DeliveryStep, ObservedActivity, Observer, TaskCause};
use seed::outcome::Violation;
use serde::Serialize;

use super::buffer::{DroppedRange, RetentionPriority, TrimmedTimelineBuffer};
use super::spans::{HostSpan, SpanKind};
use crate::html::script_safe_json;
use crate::text::{humanise_units, truncate_with_ellipsis};

/// The maximum length of a row's text.
const ROW_CHARS_MAX: usize = 300;
/// The maximum length of a log line, in characters.
const LOG_LINE_CHARS_MAX: usize = 1_000;
/// The maximum size of the programs' logs in the JSON, in addition to the space of the other rows.
const LOG_BYTES_MAX: usize = 20_000_000;
/// Space reserved for the string table and the lists of gaps.
const RESERVED_JSON_BYTES: usize = 30_000;

#[derive(Default)]
struct RecordedMessage {
    id: u64,
    receiver_host: usize,
    class: &'static str,
    size_bytes: u64,
    arrived_ns: Option<Time>,
    read_ns: Option<Time>,
    loss_reason: &'static str,
    disruption: &'static str,
}

enum TimelineRowKind {
    Event { source: &'static str, name: &'static str, text: String, importance: EventWeight },
    Log(String),
    Message(RecordedMessage),
    Span { kind: SpanKind, to_ns: Time, name: String, outcome: &'static str },
}

struct RecordedTimelineRow {
    at_ns: Time,
    actor: Actor,
    kind: TimelineRowKind,
}

/// A recording in the form that the HTML report embeds.
#[derive(Serialize)]
pub struct RecordingJson<'a> {
    #[serde(flatten)]
    cluster: ClusterHostsJson,
    reels: BTreeMap<&'static str, RowBufferJson<'a>>,
    /// The strings that rows refer to by index.
    words: Vec<&'static str>,
}

#[derive(Serialize)]
struct ClusterHostsJson {
    hosts: Vec<String>,
    nodes: usize,
}

#[derive(Serialize)]
struct RowBufferJson<'a> {
    rows: Vec<RecordedRowJson<'a>>,
    gaps: Vec<DroppedRange>,
}

/// An index into the string table, [`RecordingJson::words`].
type StringIndex = usize;

/// A row, serialised as an array. Every row starts with its kind, time, host, thread and cause (a
/// message id, -1 for a timer, 0 for neither). Later times are relative to the row's time; -1 means
/// never.
#[derive(Serialize)]
#[serde(untagged)]
enum RecordedRowJson<'a> {
    /// The common fields, followed by the event's source, name, text and weight.
    Event(StringIndex, Time, usize, StringIndex, i64, StringIndex, StringIndex, &'a str, u8),
    /// The common fields, followed by the line that a program printed.
    Log(StringIndex, Time, usize, StringIndex, i64, &'a str),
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
pub struct RunRecording {
    host_names: Vec<String>,
    node_count: usize,
    role_rows: TrimmedTimelineBuffer<RecordedTimelineRow>,
    timeline_rows: TrimmedTimelineBuffer<RecordedTimelineRow>,
    operation_rows: TrimmedTimelineBuffer<RecordedTimelineRow>,
    minor_event_rows: TrimmedTimelineBuffer<RecordedTimelineRow>,
    log_rows: TrimmedTimelineBuffer<RecordedTimelineRow>,
    /// The sequence numbers in `minor_event_rows` of messages that are neither read nor lost yet,
    /// by message id.
    in_flight_messages: BTreeMap<u64, u64>,
    /// Whether there has been a leader since the last marked election.
    had_leader_since_election: bool,
}

impl Observer for RunRecording {
    fn begin(&mut self, hosts: &[&str], nodes: usize) {
        self.host_names = hosts.iter().map(|name| name.to_string()).collect();
        self.node_count = nodes;
    }

    fn see(&mut self, at_ns: Time, activity: &ObservedActivity<'_>) {
        match *activity {
            ObservedActivity::Event { by, event } => self.record_event(at_ns, by, event),
            ObservedActivity::Violated => self.retain_around(at_ns, RetentionPriority::High),
            ObservedActivity::Sent { by, frame, to, class, bytes } => {
                let sent = RecordedMessage {
                    id: frame,
                    receiver_host: to,
                    class,
                    size_bytes: bytes,
                    ..RecordedMessage::default()
                };
                let sequence = self.minor_event_rows.push(
                    at_ns,
                    RecordedTimelineRow { at_ns, actor: by, kind: TimelineRowKind::Message(sent) },
                );
                self.in_flight_messages.insert(frame, sequence);
            }
            ObservedActivity::Frame { frame, step } => {
                self.record_delivery_step(at_ns, frame, step)
            }
            _ => {}
        }
    }
}

impl RunRecording {
    fn record_event(&mut self, at_ns: Time, by: Actor, event: &dyn Event) {
        if let Some(ProgramEvent::Printed { text }) = (event as &dyn Any).downcast_ref() {
            let kind = TimelineRowKind::Log(truncate_with_ellipsis(text, LOG_LINE_CHARS_MAX));
            self.log_rows.push(at_ns, RecordedTimelineRow { at_ns, actor: by, kind });
            return;
        }
        let source = event.source();
        let name = event.word();
        let importance = event.weight();
        let role = event.role().map(|role| role.mark);
        self.had_leader_since_election |= role == Some('L');
        let election = role == Some('C') && std::mem::take(&mut self.had_leader_since_election);
        if source == "phase" {
            // Liveness violations are reported when a phase ends. Every run elects a leader after
            // the final power loss, so that election is not marked.
            self.retain_around(at_ns, RetentionPriority::Low);
            self.had_leader_since_election &= name != "blackout";
        } else if election || (source, name) == ("fault", "fault") {
            self.retain_around(at_ns, RetentionPriority::Medium);
        }
        let kind = TimelineRowKind::Event {
            source,
            name,
            text: RunRecording::format_event_text(source, &event.text()),
            importance,
        };
        let buffer = match source {
            "phase" => &mut self.role_rows,
            _ if importance == EventWeight::Story => &mut self.timeline_rows,
            _ => &mut self.minor_event_rows,
        };
        buffer.push(at_ns, RecordedTimelineRow { at_ns, actor: by, kind });
    }

    /// Truncates and formats an event's text for the HTML report.
    pub(crate) fn format_event_text(source: &str, text: &str) -> String {
        let text = truncate_with_ellipsis(text, ROW_CHARS_MAX);
        if source == "fault" { humanise_units(&text) } else { text }
    }

    fn record_delivery_step(&mut self, at_ns: Time, frame: u64, step: DeliveryStep) {
        let sequence = match step {
            DeliveryStep::Read(_) | DeliveryStep::Lost(_) => self.in_flight_messages.remove(&frame),
            _ => self.in_flight_messages.get(&frame).copied(),
        };
        let row = sequence.and_then(|sequence| self.minor_event_rows.get_mut(sequence));
        let Some(RecordedTimelineRow { kind: TimelineRowKind::Message(message), .. }) = row else {
            return;
        };
        match step {
            DeliveryStep::Held => message.disruption = "delayed",
            DeliveryStep::Damaged => message.disruption = "corrupted",
            DeliveryStep::Arrived => message.arrived_ns = Some(at_ns),
            DeliveryStep::Read(_) => message.read_ns = Some(at_ns),
            DeliveryStep::Lost(why) => message.loss_reason = why,
        }
    }

    pub(super) fn record_span(
        &mut self,
        HostSpan { kind, actor: by, from_ns, to_ns, name, outcome }: HostSpan,
    ) {
        let buffer = match kind {
            SpanKind::Role | SpanKind::DiskStall => &mut self.role_rows,
            SpanKind::Pause => &mut self.timeline_rows,
            SpanKind::Operation => &mut self.operation_rows,
            SpanKind::CpuWork | SpanKind::Fsync => &mut self.minor_event_rows,
        };
        let what = TimelineRowKind::Span {
            kind,
            to_ns,
            name: truncate_with_ellipsis(&name, ROW_CHARS_MAX),
            outcome,
        };
        buffer.push(to_ns, RecordedTimelineRow { at_ns: from_ns, actor: by, kind: what });
    }

    /// Returns the buffers that share the report's space, as (divisor, buffer). Each may use
    /// 1/divisor of the space that the earlier ones leave.
    fn buffers_with_shares(
        &mut self,
    ) -> [(usize, &mut TrimmedTimelineBuffer<RecordedTimelineRow>); 4] {
        [
            (8, &mut self.role_rows),
            (6, &mut self.timeline_rows),
            (5, &mut self.operation_rows),
            (1, &mut self.minor_event_rows),
        ]
    }

    fn retain_around(&mut self, at_ns: Time, mark: RetentionPriority) {
        self.buffers_with_shares()
            .into_iter()
            .for_each(|(_, buffer)| buffer.retain_around(at_ns, mark));
        self.log_rows.retain_around(at_ns, mark);
    }

    /// Trims the recording so that its JSON takes at most `free_bytes` plus the logs, and returns it
    /// for embedding.
    pub(crate) fn trim_to_fit(
        &mut self,
        free_bytes: usize,
        violations: &[Violation],
    ) -> RecordingJson<'_> {
        violations
            .iter()
            .for_each(|violation| self.retain_around(violation.at_ns, RetentionPriority::High));
        let cluster = ClusterHostsJson { hosts: self.host_names.clone(), nodes: self.node_count };
        let mut free_bytes =
            free_bytes.saturating_sub(script_safe_json(&cluster).len() + RESERVED_JSON_BYTES);
        let mut words = vec![""];
        let mut row_bytes =
            |row: &RecordedTimelineRow| script_safe_json(&row.to_json_row(&mut words)).len() + 1;
        for (divisor, buffer) in self.buffers_with_shares() {
            free_bytes -= buffer.trim(RetentionPriority::Low, free_bytes / divisor, &mut row_bytes);
        }
        self.log_rows.trim(RetentionPriority::Low, LOG_BYTES_MAX, row_bytes);
        let mut buffers = BTreeMap::new();
        for (name, buffer) in [
            ("roles", &self.role_rows),
            ("story", &self.timeline_rows),
            ("operations", &self.operation_rows),
            ("detail", &self.minor_event_rows),
            ("logs", &self.log_rows),
        ] {
            let gaps = buffer.dropped_ranges();
            let rows = buffer.items().map(|row| row.to_json_row(&mut words)).collect();
            buffers.insert(name, RowBufferJson { rows, gaps });
        }
        RecordingJson { cluster, reels: buffers, words }
    }
}

impl RecordedTimelineRow {
    /// Converts the row to its embedded form. New strings are appended to the string table `words`.
    fn to_json_row(&self, words: &mut Vec<&'static str>) -> RecordedRowJson<'_> {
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
            TaskCause::Frame(frame) => frame as i64,
            TaskCause::Timer => -1,
            TaskCause::Other => 0,
        };
        match &self.kind {
            TimelineRowKind::Event { source, name: word, text, importance } => {
                let [kind, source, word] = ["event", source, word].map(intern);
                RecordedRowJson::Event(
                    kind,
                    at,
                    host,
                    thread,
                    cause,
                    source,
                    word,
                    text,
                    *importance as u8,
                )
            }
            TimelineRowKind::Log(line) => {
                RecordedRowJson::Log(intern("log"), at, host, thread, cause, line)
            }
            TimelineRowKind::Message(m) => {
                let [kind, class, lost, trouble] =
                    ["message", m.class, m.loss_reason, m.disruption].map(intern);
                let [arrived, read] =
                    [m.arrived_ns, m.read_ns].map(|ns| ns.map_or(-1, |ns| (ns - at) as i64));
                RecordedRowJson::Message(
                    kind,
                    at,
                    host,
                    thread,
                    cause,
                    m.id,
                    m.receiver_host,
                    class,
                    m.size_bytes,
                    arrived,
                    read,
                    lost,
                    trouble,
                )
            }
            TimelineRowKind::Span { kind, to_ns, name, outcome } => {
                let [kind, end] = [kind.name(), outcome].map(intern);
                RecordedRowJson::Span(kind, at, host, thread, cause, to_ns - at, name, end)
            }
        }
    }
}
