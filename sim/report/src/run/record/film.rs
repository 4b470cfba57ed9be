//! The data behind the diagram in a run's HTML report. Rows are stored in four buffers that are
//! trimmed independently, so a million messages cannot evict ten role changes. Trimming keeps the
//! rows nearest to violations, faults, phase changes and re-elections.
//!
//! In the embedded JSON, rows are arrays and repeated strings are indexes into one table.
//! `html/run_model.js` decodes them.

use std::collections::BTreeMap;

use host::{Event, Weight};
use kernel::Time;
use kernel::observe::{Actor, Cause, Observer, Seen, Step};
use kernel::outcome::Violation;
use serde::Serialize;

use super::reel::{Gap, Mark, Reel};
use super::spans::{Kind, Span};
use crate::html::embedded;
use crate::text::{clipped, legible};

/// The maximum length of a row's text.
const CHARS_MAX: usize = 300;
/// Space reserved for the string table and the lists of gaps.
const SPARE_BYTES: usize = 30_000;

struct Message {
    frame: u64,
    to: usize,
    class: &'static str,
    bytes: u64,
    arrived_ns: Option<Time>,
    read_ns: Option<Time>,
    lost: &'static str,
    trouble: &'static str,
}

enum What {
    Event { source: &'static str, word: &'static str, text: String, weight: Weight },
    Message(Message),
    Span { kind: Kind, to_ns: Time, name: String, end: &'static str },
}

struct Row {
    at_ns: Time,
    by: Actor,
    what: What,
}

/// A recording in the form that the HTML report embeds.
#[derive(Serialize)]
pub struct FilmData<'a> {
    #[serde(flatten)]
    cluster: Cluster,
    reels: BTreeMap<&'static str, ReelData<'a>>,
    /// The strings that rows refer to by index.
    words: Vec<&'static str>,
}

#[derive(Serialize)]
struct Cluster {
    hosts: Vec<String>,
    nodes: usize,
}

#[derive(Serialize)]
struct ReelData<'a> {
    rows: Vec<RowData<'a>>,
    gaps: Vec<Gap>,
}

/// An index into the string table, [`RecordingData::words`].
type Word = usize;

/// A row, serialised as an array. Every row starts with its kind, time, host, thread and cause (a
/// message id, -1 for a timer, 0 for neither). Later times are relative to the row's time; -1 means
/// never.
#[derive(Serialize)]
#[serde(untagged)]
enum RowData<'a> {
    /// The common fields, followed by the event's source, name, text and weight.
    Event(Word, Time, usize, Word, i64, Word, Word, &'a str, u8),
    /// The common fields, followed by the message's id, receiver, class, size, arrival time, read
    /// time, reason for loss, and whether it was delayed or corrupted.
    Message(Word, Time, usize, Word, i64, u64, usize, Word, u64, i64, i64, Word, Word),
    /// The common fields, followed by the span's duration, name and outcome.
    Span(Word, Time, usize, Word, i64, Time, &'a str, Word),
}

/// The events, messages and spans of a run, limited to the most relevant ones if there are too
/// many.
#[derive(Default)]
pub struct Film {
    hosts: Vec<String>,
    nodes: usize,
    roles: Reel<Row>,
    story: Reel<Row>,
    operations: Reel<Row>,
    detail: Reel<Row>,
    /// The sequence numbers in `detail` of messages that are neither read nor lost yet, by message
    /// id.
    under_way: BTreeMap<u64, u64>,
    /// Whether there has been a leader since the last marked election.
    led: bool,
}

impl Observer for Film {
    fn begin(&mut self, hosts: &[&str], nodes: usize) {
        self.hosts = hosts.iter().map(|name| name.to_string()).collect();
        self.nodes = nodes;
    }

    fn see(&mut self, at_ns: Time, seen: &Seen<'_>) {
        match *seen {
            Seen::Event { by, event } => self.event(at_ns, by, event),
            Seen::Violated => self.mark(at_ns, Mark::Main),
            Seen::Sent { by, frame, to, class, bytes } => {
                let (arrived_ns, read_ns, lost, trouble) = Default::default();
                let sent = Message { frame, to, class, bytes, arrived_ns, read_ns, lost, trouble };
                let place = self.detail.push(at_ns, Row { at_ns, by, what: What::Message(sent) });
                self.under_way.insert(frame, place);
            }
            Seen::Frame { frame, step } => self.step(at_ns, frame, step),
            _ => {}
        }
    }
}

impl Film {
    fn event(&mut self, at_ns: Time, by: Actor, event: &dyn Event) {
        let source = event.source();
        let word = event.word();
        let weight = event.weight();
        let role = event.role().map(|role| role.mark);
        self.led |= role == Some('L');
        let election = role == Some('C') && std::mem::take(&mut self.led);
        if source == "phase" {
            // Liveness violations are reported when a phase ends. Every run elects a leader after
            // the final power loss, so that election is not marked.
            self.mark(at_ns, Mark::Faint);
            self.led &= word != "blackout";
        } else if election || (source, word) == ("fault", "fault") {
            self.mark(at_ns, Mark::Side);
        }
        let what = What::Event { source, word, text: Film::text(source, &event.text()), weight };
        let reel = match source {
            "phase" => &mut self.roles,
            _ if weight == Weight::Story => &mut self.story,
            _ => &mut self.detail,
        };
        reel.push(at_ns, Row { at_ns, by, what });
    }

    /// Truncates and formats an event's text for the HTML report.
    pub fn text(source: &str, said: &str) -> String {
        let said = clipped(said, CHARS_MAX);
        if source == "fault" { legible(&said) } else { said }
    }

    fn step(&mut self, at_ns: Time, frame: u64, step: Step) {
        let place = match step {
            Step::Read(_) | Step::Lost(_) => self.under_way.remove(&frame),
            _ => self.under_way.get(&frame).copied(),
        };
        let row = place.and_then(|place| self.detail.get_mut(place));
        let Some(Row { what: What::Message(message), .. }) = row else { return };
        match step {
            Step::Held => message.trouble = "delayed",
            Step::Damaged => message.trouble = "corrupted",
            Step::Arrived => message.arrived_ns = Some(at_ns),
            Step::Read(_) => message.read_ns = Some(at_ns),
            Step::Lost(why) => message.lost = why,
        }
    }

    pub(super) fn span(&mut self, Span { kind, by, from_ns, to_ns, name, end }: Span) {
        let reel = match kind {
            Kind::Role | Kind::Stall => &mut self.roles,
            Kind::Pause => &mut self.story,
            Kind::Operation => &mut self.operations,
            Kind::Work | Kind::Sync => &mut self.detail,
        };
        let what = What::Span { kind, to_ns, name: clipped(&name, CHARS_MAX), end };
        reel.push(to_ns, Row { at_ns: from_ns, by, what });
    }

    /// Returns the buffers as (JSON name, divisor, buffer). Each may use 1/divisor of the space
    /// that the earlier ones leave.
    fn reels(&mut self) -> [(&'static str, usize, &mut Reel<Row>); 4] {
        [
            ("roles", 8, &mut self.roles),
            ("story", 6, &mut self.story),
            ("operations", 5, &mut self.operations),
            ("detail", 1, &mut self.detail),
        ]
    }

    fn mark(&mut self, at_ns: Time, mark: Mark) {
        self.reels().into_iter().for_each(|(.., reel)| reel.mark(at_ns, mark));
    }

    /// Trims the recording so that its JSON takes at most `free_bytes`, and returns it for
    /// embedding.
    pub fn cut(&mut self, room_bytes: usize, violations: &[Violation]) -> FilmData<'_> {
        violations.iter().for_each(|violation| self.mark(violation.at_ns, Mark::Main));
        let cluster = Cluster { hosts: self.hosts.clone(), nodes: self.nodes };
        let mut room_bytes = room_bytes.saturating_sub(embedded(&cluster).len() + SPARE_BYTES);
        let mut words = vec![""];
        let mut reels = BTreeMap::new();
        for (name, part, reel) in self.reels() {
            let bytes = |row: &Row| embedded(&row.data(&mut words)).len() + 1;
            room_bytes -= reel.thin(Mark::Faint, room_bytes / part, bytes);
            let gaps = reel.gaps();
            let rows = reel.items().map(|row| row.data(&mut words)).collect();
            reels.insert(name, ReelData { rows, gaps });
        }
        FilmData { cluster, reels, words }
    }
}

impl Row {
    /// Converts the row to its embedded form. New strings are appended to the string table `words`.
    fn data(&self, words: &mut Vec<&'static str>) -> RowData<'_> {
        let mut number = |word: &'static str| {
            words.iter().position(|known| *known == word).unwrap_or_else(|| {
                words.push(word);
                words.len() - 1
            })
        };
        let at = self.at_ns;
        let host = self.by.host;
        let thread = number(self.by.thread.unwrap_or(""));
        let cause = match self.by.cause {
            Cause::Frame(frame) => frame as i64,
            Cause::Timer => -1,
            Cause::Other => 0,
        };
        match &self.what {
            What::Event { source, word, text, weight } => {
                let [kind, source, word] = ["event", source, word].map(number);
                RowData::Event(kind, at, host, thread, cause, source, word, text, *weight as u8)
            }
            What::Message(m) => {
                let [kind, class, lost, trouble] =
                    ["message", m.class, m.lost, m.trouble].map(number);
                let [came, read] =
                    [m.arrived_ns, m.read_ns].map(|ns| ns.map_or(-1, |ns| (ns - at) as i64));
                RowData::Message(
                    kind, at, host, thread, cause, m.frame, m.to, class, m.bytes, came, read, lost,
                    trouble,
                )
            }
            What::Span { kind, to_ns, name, end } => {
                let [kind, end] = [kind.word(), end].map(number);
                RowData::Span(kind, at, host, thread, cause, to_ns - at, name, end)
            }
        }
    }
}
