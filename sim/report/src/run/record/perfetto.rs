//! A run in the JSON trace event format, which Perfetto reads. A host is a process; its threads are tracks
//! with their events and their work, beside tracks for its role, its syncs and its operations. A message is a
//! flow from the thread that sent it to the thread that read it. Phases, faults and violations are a process
//! of their own.
//!
//! Nothing is left out, and nothing is kept but frames under way: events are written as they come, one a
//! line, which the format allows in any order. Each is written whole, and the closing bracket is optional: so
//! the file of a run that was interrupted can be read.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};

use kernel::Time;
use kernel::observe::{Actor, Cause, Observer, Seen, Step};
use kernel::outcome::Outcome;
use serde_json::{Value, json};

use super::spans::{Kind, Span, faults};
use crate::run::page::fired;
use kernel::error::Error;

/// The process of what belongs to no host; those of hosts follow it.
const STORM: usize = 1;

/// A process and the name of a track in it.
type Track = (usize, &'static str);

fn pid(host: usize) -> usize {
    STORM + 1 + host
}

fn track(by: Actor) -> Track {
    (pid(by.host), by.thread.unwrap_or("machine"))
}

fn micros(ns: Time) -> f64 {
    ns as f64 / 1e3
}

fn cause(by: Actor) -> String {
    match by.cause {
        Cause::Frame(frame) => format!("message {frame}"),
        Cause::Timer => "timer".into(),
        Cause::Other => "other".into(),
    }
}

/// A file that is being written.
pub struct Perfetto {
    path: PathBuf,
    /// Or the first error.
    file: io::Result<BufWriter<File>>,
    events: u64,
    hosts: Vec<String>,
    tids: BTreeMap<Track, usize>,
    /// By frame: from whom, to whom, its class.
    under_way: BTreeMap<u64, (usize, usize, &'static str)>,
}

impl Perfetto {
    /// Starts the file.
    pub fn create(path: &Path) -> Result<Perfetto, Error> {
        let file = Ok(BufWriter::new(File::create(path).map_err(|e| Error::io(path, &e))?));
        let (hosts, tids, under_way) = Default::default();
        Ok(Perfetto { path: path.into(), file, events: 0, hosts, tids, under_way })
    }

    fn write(&mut self, event: &Value) {
        let before = if self.events == 0 { "[" } else { "," };
        self.events += 1;
        if let Ok(file) = &mut self.file
            && let Err(error) = file.write_all(format!("{before}\n{event}").as_bytes())
        {
            self.file = Err(error);
        }
    }

    /// A slice of a thread's track.
    fn slice(&mut self, track: Track, (from_ns, to_ns): (Time, Time), mut event: Value) {
        // A thread with the number of a process would be taken for that one's main thread.
        let fresh = pid(self.hosts.len()) + self.tids.len();
        let pid = track.0;
        let tid = *self.tids.entry(track).or_insert(fresh);
        if tid == fresh {
            let args = json!({"name": track.1});
            self.write(
                &json!({"ph": "M", "name": "thread_name", "pid": pid, "tid": tid, "args": args}),
            );
        }
        (event["ph"], event["pid"], event["tid"]) = (json!("X"), json!(pid), json!(tid));
        (event["ts"], event["dur"]) = (json!(micros(from_ns)), json!(micros(to_ns - from_ns)));
        self.write(&event);
    }

    /// A slice that may overlap others; those of one name share a track.
    fn overlapping(&mut self, pid: usize, (from_ns, to_ns): (Time, Time), mut event: Value) {
        (event["pid"], event["id2"]) =
            (json!(pid), json!({"local": format!("{:#x}", self.events)}));
        for (phase, at_ns) in [("b", from_ns), ("e", to_ns)] {
            (event["ph"], event["ts"]) = (json!(phase), json!(micros(at_ns)));
            self.write(&event);
            event["args"] = json!({});
        }
    }

    pub(super) fn span(&mut self, span: &Span) {
        let pid = pid(span.by.host);
        let time = (span.from_ns, span.to_ns);
        let mut event = json!({"cat": span.kind.word(), "name": span.name});
        if !span.end.is_empty() {
            event["args"]["end"] = json!(span.end);
        }
        match span.kind {
            Kind::Role => self.slice((pid, "role"), time, event),
            Kind::Work => self.slice(track(span.by), time, event),
            Kind::Operation => {
                (event["name"], event["args"]["text"]) = (json!("operation"), json!(span.name));
                self.overlapping(pid, time, event);
            }
            Kind::Pause | Kind::Stall | Kind::Sync => self.overlapping(pid, time, event),
        }
    }

    fn step(&mut self, at_ns: Time, frame: u64, step: Step) {
        let (verb, thread) = match step {
            Step::Read(thread) => ("read", thread),
            Step::Lost(_) => ("lost", "lost messages"),
            Step::Held | Step::Damaged | Step::Arrived => return,
        };
        let Some((from, to, class)) = self.under_way.remove(&frame) else { return };
        let mut event = json!({
            "cat": "message", "name": format!("{verb} {class}"),
            "bind_id": format!("{frame:#x}"), "flow_in": true,
            "args": {"message": frame, "from": self.hosts[from]},
        });
        if let Step::Lost(why) = step {
            event["args"]["why"] = json!(why);
        }
        self.slice((pid(to), thread), (at_ns, at_ns), event);
    }

    pub(super) fn finish(mut self, outcome: &Outcome) -> Result<(), Error> {
        for (fault, to_ns) in faults(outcome) {
            let args = json!({"hosts": fault.hosts.join(","), "text": fired(fault).last()});
            let event = json!({"cat": "plan", "name": fault.kind, "args": args});
            self.overlapping(STORM, (fault.at, to_ns), event);
        }
        for v in &outcome.violations {
            let event = json!({"cat": "violation", "name": v.check, "args": {"text": v.text}});
            self.slice((STORM, "violations"), (v.at_ns, v.at_ns), event);
        }
        let ended =
            self.file.and_then(|mut file| writeln!(file, "\n]").and_then(|()| file.flush()));
        ended.map_err(|e| Error::io(&self.path, &e))
    }
}

impl Observer for Perfetto {
    fn begin(&mut self, hosts: &[&str], _: usize) {
        self.hosts = hosts.iter().map(|name| name.to_string()).collect();
        for (pid, name) in (STORM..).zip(["storm"].iter().chain(hosts)) {
            self.write(
                &json!({"ph": "M", "name": "process_name", "pid": pid, "args": {"name": name}}),
            );
        }
    }

    fn see(&mut self, at_ns: Time, seen: &Seen<'_>) {
        match *seen {
            Seen::Event { by, event } => {
                let track = if event.source() == "phase" { (STORM, "phases") } else { track(by) };
                let args = json!({"text": event.text(), "cause": cause(by)});
                let event = json!({"cat": event.source(), "name": event.word(), "args": args});
                self.slice(track, (at_ns, at_ns), event);
            }
            Seen::Sent { by, frame, to, class, bytes } => {
                self.under_way.insert(frame, (by.host, to, class));
                let event = json!({
                    "cat": "message", "name": format!("send {class}"),
                    "bind_id": format!("{frame:#x}"), "flow_out": true,
                    "args": {"message": frame, "to": self.hosts[to], "bytes": bytes, "cause": cause(by)},
                });
                self.slice(track(by), (at_ns, at_ns), event);
            }
            Seen::Frame { frame, step } => self.step(at_ns, frame, step),
            _ => {}
        }
    }
}
