//! Writes a run in the JSON trace event format, which Perfetto reads. Each host is a process, with
//! a track per thread and tracks for its role, fsyncs and operations. A message is a flow from the
//! sending thread to the reading thread. Phases, faults and violations belong to a separate
//! process.
//!
//! The trace is complete, yet only in-flight messages are held in memory: events are streamed one
//! per line, and the format allows any order. Each event is written whole and the closing bracket
//! is optional, so the trace of an interrupted run is readable.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::ops::Not;
use std::path::{Path, PathBuf};

use kernel::Time;
use kernel::observe::{Actor, Cause, Observer, RunActivity, Step};
use kernel::outcome::Outcome;
use serde::Serialize;

use super::spans::{Kind, Span, faults};
use crate::run::text::fault_cells;
use kernel::error::Error;

/// The pid of the pseudo-process for phases, faults and violations. Hosts have the following pids.
const SIMULATOR_PID: usize = 1;

/// A pid, and the name of a track in that process.
type Track = (usize, &'static str);

fn pid(host: usize) -> usize {
    SIMULATOR_PID + 1 + host
}

fn track(actor: Actor) -> Track {
    (pid(actor.host), actor.thread.unwrap_or("host"))
}

fn micros(ns: Time) -> f64 {
    ns as f64 / 1e3
}

fn cause(actor: Actor) -> String {
    match actor.cause {
        Cause::Frame(frame) => format!("message {frame}"),
        Cause::Timer => "timer".into(),
        Cause::Other => "other".into(),
    }
}

/// A trace event. Events are serialized directly, for speed, so the fields are declared in alphabetical order.
#[derive(Default, Serialize)]
struct TraceEvent<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    args: Option<Args<'a>>,
    /// Connects the two ends of a flow.
    #[serde(skip_serializing_if = "Option::is_none")]
    bind_id: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    cat: Option<&'a str>,
    /// The duration, in microseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    dur: Option<f64>,
    #[serde(skip_serializing_if = "Not::not")]
    flow_in: bool,
    #[serde(skip_serializing_if = "Not::not")]
    flow_out: bool,
    /// Connects the two ends of an overlapping slice.
    #[serde(skip_serializing_if = "Option::is_none")]
    id2: Option<LocalId>,
    name: &'a str,
    /// The phase: `X` for a complete slice, `b` and `e` for the ends of an overlapping one, `M` for metadata.
    ph: &'a str,
    pid: usize,
    #[serde(skip_serializing_if = "Option::is_none")]
    tid: Option<usize>,
    /// The start time, in microseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    ts: Option<f64>,
}

#[derive(Serialize)]
struct LocalId {
    local: String,
}

/// The details that Perfetto shows for an event. As in `TraceEvent`, fields are in alphabetical
/// order.
#[derive(Serialize)]
#[serde(untagged)]
enum Args<'a> {
    Empty {},
    Name {
        name: &'a str,
    },
    Text {
        text: &'a str,
    },
    Event {
        cause: String,
        text: String,
    },
    Fault {
        hosts: String,
        text: Option<String>,
    },
    Span {
        #[serde(skip_serializing_if = "Option::is_none")]
        end: Option<&'a str>,
        #[serde(skip_serializing_if = "Option::is_none")]
        text: Option<&'a str>,
    },
    Sent {
        bytes: u64,
        cause: String,
        message: u64,
        to: String,
    },
    Delivery {
        from: String,
        message: u64,
        /// Why the message was lost.
        #[serde(skip_serializing_if = "Option::is_none")]
        why: Option<&'a str>,
    },
}

impl<'a> TraceEvent<'a> {
    fn new(category: &'a str, name: &'a str, args: Args<'a>) -> TraceEvent<'a> {
        TraceEvent { cat: Some(category), name, args: Some(args), ..TraceEvent::default() }
    }

    /// Creates a metadata event that names a process or a thread.
    fn metadata(kind: &'a str, pid: usize, tid: Option<usize>, name: &'a str) -> TraceEvent<'a> {
        let args = Some(Args::Name { name });
        TraceEvent { ph: "M", name: kind, pid, tid, args, ..TraceEvent::default() }
    }
}

/// A streaming writer of a Perfetto trace file.
pub struct PerfettoWriter {
    path: PathBuf,
    /// The output file, or the first write error.
    file: io::Result<BufWriter<File>>,
    events: u64,
    hosts: Vec<String>,
    tids: BTreeMap<Track, usize>,
    /// The (sender, receiver, class) of each in-flight message, by message id.
    in_flight: BTreeMap<u64, (usize, usize, &'static str)>,
}

impl PerfettoWriter {
    /// Creates the trace file.
    pub fn create(path: &Path) -> Result<PerfettoWriter, Error> {
        let file = Ok(BufWriter::new(File::create(path).map_err(|e| Error::io(path, &e))?));
        let (hosts, tids, in_flight) = Default::default();
        Ok(PerfettoWriter { path: path.into(), file, events: 0, hosts, tids, in_flight })
    }

    fn write(&mut self, event: &TraceEvent<'_>) {
        let mut line = Vec::with_capacity(256);
        line.extend_from_slice(if self.events == 0 { b"[\n" } else { b",\n" });
        serde_json::to_writer(&mut line, event).expect("a trace event has no maps");
        self.events += 1;
        if let Ok(file) = &mut self.file
            && let Err(error) = file.write_all(&line)
        {
            self.file = Err(error);
        }
    }

    /// Writes a slice on a thread's track.
    fn slice(&mut self, track: Track, (from_ns, to_ns): (Time, Time), mut event: TraceEvent<'_>) {
        // Tids start after the pids, because Perfetto treats a thread whose tid equals a pid as
        // that process's main thread.
        let next_tid = pid(self.hosts.len()) + self.tids.len();
        let pid = track.0;
        let tid = *self.tids.entry(track).or_insert(next_tid);
        if tid == next_tid {
            self.write(&TraceEvent::metadata("thread_name", pid, Some(tid), track.1));
        }
        event.ph = "X";
        event.pid = pid;
        event.tid = Some(tid);
        event.ts = Some(micros(from_ns));
        event.dur = Some(micros(to_ns - from_ns));
        self.write(&event);
    }

    /// Writes a slice that may overlap others. Slices with the same name share a track.
    fn overlapping(
        &mut self,
        pid: usize,
        (from_ns, to_ns): (Time, Time),
        mut event: TraceEvent<'_>,
    ) {
        event.pid = pid;
        event.id2 = Some(LocalId { local: format!("{:#x}", self.events) });
        for (phase, at_ns) in [("b", from_ns), ("e", to_ns)] {
            event.ph = phase;
            event.ts = Some(micros(at_ns));
            self.write(&event);
            event.args = Some(Args::Empty {});
        }
    }

    pub(super) fn span(&mut self, span: &Span) {
        let pid = pid(span.actor.host);
        let time = (span.from_ns, span.to_ns);
        let end = Some(span.end).filter(|end| !end.is_empty());
        let mut event = TraceEvent {
            cat: Some(span.kind.word()),
            name: &span.name,
            args: end.map(|_| Args::Span { end, text: None }),
            ..TraceEvent::default()
        };
        match span.kind {
            Kind::Role => self.slice((pid, "role"), time, event),
            Kind::Work => self.slice(track(span.actor), time, event),
            Kind::Operation => {
                event.name = "operation";
                event.args = Some(Args::Span { end, text: Some(&span.name) });
                self.overlapping(pid, time, event);
            }
            Kind::Pause | Kind::Stall | Kind::Sync => self.overlapping(pid, time, event),
        }
    }

    fn step(&mut self, at_ns: Time, frame: u64, step: Step) {
        let (verb, thread, why) = match step {
            Step::Read(thread) => ("read", thread, None),
            Step::Lost(why) => ("lost", "lost messages", Some(why)),
            Step::Held | Step::Damaged | Step::Arrived => return,
        };
        let Some((from, to, class)) = self.in_flight.remove(&frame) else { return };
        let name = format!("{verb} {class}");
        let args = Args::Delivery { from: self.hosts[from].clone(), message: frame, why };
        let event = TraceEvent {
            bind_id: Some(format!("{frame:#x}")),
            flow_in: true,
            ..TraceEvent::new("message", &name, args)
        };
        self.slice((pid(to), thread), (at_ns, at_ns), event);
    }

    pub(super) fn finish(mut self, outcome: &Outcome) -> Result<(), Error> {
        for (fault, to_ns) in faults(outcome) {
            let args = Args::Fault { hosts: fault.hosts.join(","), text: fault_cells(fault).pop() };
            let event = TraceEvent::new("plan", &fault.kind, args);
            self.overlapping(SIMULATOR_PID, (fault.at, to_ns), event);
        }
        for v in &outcome.violations {
            let event = TraceEvent::new("violation", &v.check, Args::Text { text: &v.text });
            self.slice((SIMULATOR_PID, "violations"), (v.at_ns, v.at_ns), event);
        }
        let ended =
            self.file.and_then(|mut file| writeln!(file, "\n]").and_then(|()| file.flush()));
        ended.map_err(|e| Error::io(&self.path, &e))
    }
}

impl Observer for PerfettoWriter {
    fn begin(&mut self, hosts: &[&str], _: usize) {
        self.hosts = hosts.iter().map(|name| name.to_string()).collect();
        for (pid, name) in (SIMULATOR_PID..).zip(["simulator"].iter().chain(hosts)) {
            self.write(&TraceEvent::metadata("process_name", pid, None, name));
        }
    }

    fn see(&mut self, at_ns: Time, seen: &RunActivity<'_>) {
        match *seen {
            RunActivity::Event { by: actor, event } => {
                let track = if event.source() == "phase" {
                    (SIMULATOR_PID, "phases")
                } else {
                    track(actor)
                };
                let args = Args::Event { cause: cause(actor), text: event.text() };
                let event = TraceEvent::new(event.source(), event.word(), args);
                self.slice(track, (at_ns, at_ns), event);
            }
            RunActivity::Sent { by: actor, frame, to, class, bytes } => {
                self.in_flight.insert(frame, (actor.host, to, class));
                let name = format!("send {class}");
                let to = self.hosts[to].clone();
                let args = Args::Sent { bytes, cause: cause(actor), message: frame, to };
                let event = TraceEvent {
                    bind_id: Some(format!("{frame:#x}")),
                    flow_out: true,
                    ..TraceEvent::new("message", &name, args)
                };
                self.slice(track(actor), (at_ns, at_ns), event);
            }
            RunActivity::Frame { frame, step } => self.step(at_ns, frame, step),
            _ => {}
        }
    }
}
