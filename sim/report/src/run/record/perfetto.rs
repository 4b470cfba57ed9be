//! Writes a run in the JSON trace event format, which Perfetto reads. Each host is a process, with
//! a track per thread and tracks for its role, fsyncs and operations. A message is a flow from the
//! sending thread to the reading thread. Phases, faults and violations belong to a separate
//! process. The series are counter tracks, which are written at the end.
//!
//! The trace is complete, yet only in-flight messages are held in memory: events are streamed one
//! per line, and the format allows any order. Each event is written whole and the closing bracket
//! is optional, so the trace of an interrupted run is readable.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::ops::Not;
use std::path::{Path, PathBuf};

use performance::series::RunSeries;
use runner::error::Error;
use seed::Time;
use seed::observe::{Actor, DeliveryStep, ObservedActivity, Observer, TaskCause};
use seed::outcome::Outcome;
use serde::Serialize;

use super::spans::{HostSpan, SpanKind};
use crate::run::curves::title_of;
use crate::run::faults::faults_with_end_times;
use crate::run::text::fault_table_cells;

/// The pid of the pseudo-process for phases, faults and violations. Hosts have the following pids.
const SIMULATOR_PID: usize = 1;

/// A pid, and the name of a track in that process.
type PerfettoTrack = (usize, &'static str);

fn host_pid(host: usize) -> usize {
    SIMULATOR_PID + 1 + host
}

fn actor_track(actor: Actor) -> PerfettoTrack {
    (host_pid(actor.host), actor.thread.unwrap_or("host"))
}

fn ns_to_micros(ns: Time) -> f64 {
    ns as f64 / 1e3
}

fn describe_task_cause(actor: Actor) -> String {
    match actor.cause {
        TaskCause::Frame(frame) => format!("message {frame}"),
        TaskCause::Timer => "timer".into(),
        TaskCause::Other => "other".into(),
    }
}

/// A trace event. Events are serialized directly, for speed, so the fields are declared in
/// alphabetical order.
#[derive(Default, Serialize)]
struct PerfettoEvent<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    args: Option<PerfettoEventArgs<'a>>,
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
    id2: Option<AsyncSliceId>,
    name: &'a str,
    /// The phase: `X` for a complete slice, `b` and `e` for the ends of an overlapping one, `C` for a
    /// counter, `M` for metadata.
    ph: &'a str,
    pid: usize,
    #[serde(skip_serializing_if = "Option::is_none")]
    tid: Option<usize>,
    /// The start time, in microseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    ts: Option<f64>,
}

#[derive(Serialize)]
struct AsyncSliceId {
    local: String,
}

/// The details that Perfetto shows for an event. As in `PerfettoEvent`, fields are in alphabetical
/// order.
#[derive(Serialize)]
#[serde(untagged)]
enum PerfettoEventArgs<'a> {
    Empty {},
    Name {
        name: &'a str,
    },
    Text {
        text: &'a str,
    },
    Counter {
        value: f64,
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

impl<'a> PerfettoEvent<'a> {
    fn new(category: &'a str, name: &'a str, args: PerfettoEventArgs<'a>) -> PerfettoEvent<'a> {
        PerfettoEvent { cat: Some(category), name, args: Some(args), ..PerfettoEvent::default() }
    }

    /// Creates a metadata event that names a process or a thread.
    fn metadata(kind: &'a str, pid: usize, tid: Option<usize>, name: &'a str) -> PerfettoEvent<'a> {
        let args = Some(PerfettoEventArgs::Name { name });
        PerfettoEvent { ph: "M", name: kind, pid, tid, args, ..PerfettoEvent::default() }
    }
}

/// A streaming writer of a Perfetto trace file.
pub struct PerfettoWriter {
    path: PathBuf,
    /// The output file, or the first write error.
    file: io::Result<BufWriter<File>>,
    events_written: u64,
    host_names: Vec<String>,
    tids: BTreeMap<PerfettoTrack, usize>,
    /// The (sender, receiver, class) of each in-flight message, by message id.
    in_flight_messages: BTreeMap<u64, (usize, usize, &'static str)>,
}

impl PerfettoWriter {
    /// Creates the trace file.
    pub fn create(path: &Path) -> Result<PerfettoWriter, Error> {
        let file = Ok(BufWriter::new(File::create(path).map_err(|e| Error::io(path, &e))?));
        let (host_names, tids, in_flight_messages) = Default::default();
        Ok(PerfettoWriter {
            path: path.into(),
            file,
            events_written: 0,
            host_names,
            tids,
            in_flight_messages,
        })
    }

    fn write_event(&mut self, event: &PerfettoEvent<'_>) {
        let mut line = Vec::with_capacity(256);
        line.extend_from_slice(if self.events_written == 0 { b"[\n" } else { b",\n" });
        serde_json::to_writer(&mut line, event).expect("a trace event has no maps");
        self.events_written += 1;
        if let Ok(file) = &mut self.file
            && let Err(error) = file.write_all(&line)
        {
            self.file = Err(error);
        }
    }

    /// Writes a slice on a thread's track.
    fn write_slice(
        &mut self,
        track: PerfettoTrack,
        (from_ns, to_ns): (Time, Time),
        mut event: PerfettoEvent<'_>,
    ) {
        // Tids start after the pids, because Perfetto treats a thread whose tid equals a pid as
        // that process's main thread.
        let next_tid = host_pid(self.host_names.len()) + self.tids.len();
        let pid = track.0;
        let tid = *self.tids.entry(track).or_insert(next_tid);
        if tid == next_tid {
            self.write_event(&PerfettoEvent::metadata("thread_name", pid, Some(tid), track.1));
        }
        event.ph = "X";
        event.pid = pid;
        event.tid = Some(tid);
        event.ts = Some(ns_to_micros(from_ns));
        event.dur = Some(ns_to_micros(to_ns - from_ns));
        self.write_event(&event);
    }

    /// Writes a slice that may overlap others. Slices with the same name share a track.
    fn write_async_slice(
        &mut self,
        pid: usize,
        (from_ns, to_ns): (Time, Time),
        mut event: PerfettoEvent<'_>,
    ) {
        event.pid = pid;
        event.id2 = Some(AsyncSliceId { local: format!("{:#x}", self.events_written) });
        for (phase, at_ns) in [("b", from_ns), ("e", to_ns)] {
            event.ph = phase;
            event.ts = Some(ns_to_micros(at_ns));
            self.write_event(&event);
            event.args = Some(PerfettoEventArgs::Empty {});
        }
    }

    pub(super) fn write_span(&mut self, span: &HostSpan) {
        let pid = host_pid(span.actor.host);
        let time = (span.from_ns, span.to_ns);
        let end = Some(span.outcome).filter(|end| !end.is_empty());
        let mut event = PerfettoEvent {
            cat: Some(span.kind.name()),
            name: &span.name,
            args: end.map(|_| PerfettoEventArgs::Span { end, text: None }),
            ..PerfettoEvent::default()
        };
        match span.kind {
            SpanKind::Role => self.write_slice((pid, "role"), time, event),
            SpanKind::CpuWork => self.write_slice(actor_track(span.actor), time, event),
            SpanKind::Operation => {
                event.name = "operation";
                event.args = Some(PerfettoEventArgs::Span { end, text: Some(&span.name) });
                self.write_async_slice(pid, time, event);
            }
            SpanKind::Pause | SpanKind::DiskStall | SpanKind::Fsync => {
                self.write_async_slice(pid, time, event)
            }
        }
    }

    fn write_message_step(&mut self, at_ns: Time, frame: u64, step: DeliveryStep) {
        let (verb, thread, why) = match step {
            DeliveryStep::Read(thread) => ("read", thread, None),
            DeliveryStep::Lost(why) => ("lost", "lost messages", Some(why)),
            DeliveryStep::Held | DeliveryStep::Damaged | DeliveryStep::Arrived => return,
        };
        let Some((from, to, class)) = self.in_flight_messages.remove(&frame) else { return };
        let name = format!("{verb} {class}");
        let args = PerfettoEventArgs::Delivery {
            from: self.host_names[from].clone(),
            message: frame,
            why,
        };
        let event = PerfettoEvent {
            bind_id: Some(format!("{frame:#x}")),
            flow_in: true,
            ..PerfettoEvent::new("message", &name, args)
        };
        self.write_slice((host_pid(to), thread), (at_ns, at_ns), event);
    }

    /// Writes each series as a counter track of its host, with an event wherever its value changes.
    fn write_counters(&mut self, run: &RunSeries) {
        for series in &run.series {
            let host = self.host_names.iter().position(|name| *name == series.host);
            // The clients together, and hardware that hosts share, have no process of their own.
            let (pid, owner) = host.map_or((SIMULATOR_PID, &*series.host), |it| (host_pid(it), ""));
            let unit = format!("({})", series.quantity.unit().as_str());
            let words = [owner, title_of(series.quantity), &series.detail, &unit];
            let name =
                words.into_iter().filter(|word| !word.is_empty()).collect::<Vec<_>>().join(" ");
            let mut last = None;
            for (index, value) in (0..).zip(&series.values) {
                let value = value.unwrap_or(0.0);
                if last.replace(value) != Some(value) {
                    let ts = Some(ns_to_micros(index * run.bucket_ns));
                    let event =
                        PerfettoEvent::new("series", &name, PerfettoEventArgs::Counter { value });
                    self.write_event(&PerfettoEvent { ph: "C", pid, ts, ..event });
                }
            }
        }
    }

    pub(super) fn finish(mut self, run: &Outcome) -> Result<(), Error> {
        self.write_counters(&run.series.to_series());
        for (fault, to_ns) in faults_with_end_times(run) {
            let args = PerfettoEventArgs::Fault {
                hosts: fault.hosts.join(","),
                text: fault_table_cells(fault).pop(),
            };
            let event = PerfettoEvent::new("plan", &fault.kind, args);
            self.write_async_slice(SIMULATOR_PID, (fault.at, to_ns), event);
        }
        for v in &run.violations {
            let event = PerfettoEvent::new(
                "violation",
                &v.check,
                PerfettoEventArgs::Text { text: &v.text },
            );
            self.write_slice((SIMULATOR_PID, "violations"), (v.at_ns, v.at_ns), event);
        }
        let ended =
            self.file.and_then(|mut file| writeln!(file, "\n]").and_then(|()| file.flush()));
        ended.map_err(|e| Error::io(&self.path, &e))
    }
}

impl Observer for PerfettoWriter {
    fn begin(&mut self, hosts: &[&str], _: usize) {
        self.host_names = hosts.iter().map(|name| name.to_string()).collect();
        for (pid, name) in (SIMULATOR_PID..).zip(["simulator"].iter().chain(hosts)) {
            self.write_event(&PerfettoEvent::metadata("process_name", pid, None, name));
        }
    }

    fn see(&mut self, at_ns: Time, activity: &ObservedActivity<'_>) {
        match *activity {
            ObservedActivity::Event { by: actor, event } => {
                let track = if event.source() == "phase" {
                    (SIMULATOR_PID, "phases")
                } else {
                    actor_track(actor)
                };
                let args = PerfettoEventArgs::Event {
                    cause: describe_task_cause(actor),
                    text: event.text(),
                };
                let event = PerfettoEvent::new(event.source(), event.word(), args);
                self.write_slice(track, (at_ns, at_ns), event);
            }
            ObservedActivity::Sent { by: actor, frame, to, class, bytes } => {
                self.in_flight_messages.insert(frame, (actor.host, to, class));
                let name = format!("send {class}");
                let to = self.host_names[to].clone();
                let args = PerfettoEventArgs::Sent {
                    bytes,
                    cause: describe_task_cause(actor),
                    message: frame,
                    to,
                };
                let event = PerfettoEvent {
                    bind_id: Some(format!("{frame:#x}")),
                    flow_out: true,
                    ..PerfettoEvent::new("message", &name, args)
                };
                self.write_slice(actor_track(actor), (at_ns, at_ns), event);
            }
            ObservedActivity::Frame { frame, step } => self.write_message_step(at_ns, frame, step),
            _ => {}
        }
    }
}
