//! The operation history of a program's clients, with the clients' own keys and values. Workloads
//! record these events, and checks pass them to `judge`. An event's virtual time is the time at
//! which the client printed the line.

use std::sync::Arc;

use host::{DigestInputBuffer, Event, EventWeight};
use judge::Datum;
use judge::recorded::{JepsenEventType, abbreviated_edn};

/// An operation that a client requested.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    /// The client's name for the requesting thread; empty if it gave none.
    pub process: String,
    /// The function: `read`, `write`, `cas`, `add`, `txn` and so on.
    pub f: String,
    /// The key, if the client named one.
    pub key: Option<Datum>,
    /// The argument.
    pub input: Datum,
    /// Whether it is a Kafka `assign` that rewinds its partitions.
    pub seeks_to_beginning: bool,
    /// Tells the connections of a built-in client apart. One may be stale while another works.
    pub connection: u64,
}

impl Request {
    /// A request by an unnamed process.
    pub fn new(f: &str, key: Option<Datum>, input: Datum) -> Request {
        Request {
            process: String::new(),
            f: f.to_string(),
            key,
            input,
            seeks_to_beginning: false,
            connection: 0,
        }
    }

    /// Whether the request only reads or consumes data.
    pub fn is_read(&self) -> bool {
        let is_read_step = |step: &Datum| match step {
            Datum::List(parts) => parts.first().is_some_and(|f| {
                matches!(f.to_string().trim_matches(['"', ':']), "r" | "read" | "poll")
            }),
            _ => false,
        };
        match (self.f.as_str(), &self.input) {
            ("read" | "get" | "range" | "scan" | "poll" | "dequeue" | "drain", _) => true,
            ("assign" | "subscribe", _) => true,
            ("txn", Datum::List(steps)) => steps.iter().all(is_read_step),
            _ => false,
        }
    }

    /// The request in the client's terms: `write "k" = 1`.
    pub fn describe(&self) -> String {
        let f = &self.f;
        match (&self.key, &self.input) {
            (Some(key), Datum::Absent) => format!("{f} {}", show(key)),
            (Some(key), input) if matches!(f.as_str(), "write" | "put") => {
                format!("{f} {} = {}", show(key), show(input))
            }
            (Some(key), input) => format!("{f} {} {}", show(key), show(input)),
            (None, Datum::Absent) => f.clone(),
            (None, input) => format!("{f} {}", show(input)),
        }
    }

    /// The request with its result: `read "k" -> 1`.
    pub fn describe_result(&self, kind: JepsenEventType, output: &Datum) -> String {
        let request = self.describe();
        let has_result = *output != self.input && *output != Datum::Absent;
        match kind {
            JepsenEventType::Ok if self.is_read() || has_result => {
                format!("{request} -> {}", show(output))
            }
            JepsenEventType::Ok | JepsenEventType::Invoke => request,
            JepsenEventType::Fail => format!("{request} (failed)"),
            JepsenEventType::Info => format!("{request} (outcome unknown)"),
        }
    }
}

fn show(value: &Datum) -> String {
    if *value == Datum::Absent { "null".to_string() } else { abbreviated_edn(value) }
}

/// An event in a client's history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HistoryEvent {
    /// The client starts its command, or a built-in client starts a phase.
    RunStarted {
        /// Whether it reads back after the final fault.
        is_final: bool,
    },
    /// The client restarts in the phase `load`, to test whether the cluster serves it.
    ProbeStarted {
        /// Whether the read-back is over, so that its writes are not read back.
        is_after_read_back: bool,
    },
    /// The command or phase ended on its own. A run without this event was killed.
    RunExited {
        /// Its exit code.
        code: i32,
    },
    /// An operation begins.
    Invoked {
        /// Unique among the host's open operations.
        id: u64,
        /// The requested operation.
        request: Arc<Request>,
    },
    /// An operation ends.
    Completed {
        /// The `id` of its invocation.
        id: u64,
        /// The requested operation.
        request: Arc<Request>,
        /// `Ok`, `Fail` or `Info`.
        kind: JepsenEventType,
        /// The result.
        output: Datum,
    },
    /// An operation was reported after the fact. It may have begun at any time since the run started.
    Reported {
        /// The requested operation.
        request: Arc<Request>,
        /// `Ok`, `Fail` or `Info`.
        kind: JepsenEventType,
        /// The result.
        output: Datum,
    },
    /// An output line looks like an operation but is not a valid one.
    Rejected {
        /// The line.
        line: String,
        /// What is wrong, and what was expected.
        why: String,
    },
}

impl HistoryEvent {
    /// The event names that a trigger can wait for.
    pub const WORDS: &'static [&'static str] = &[
        "client_started",
        "client_exited",
        "client_invoked",
        "client_completed",
        "client_line_rejected",
    ];
}

impl Event for HistoryEvent {
    fn source(&self) -> &'static str {
        "history"
    }

    fn word(&self) -> &'static str {
        match self {
            HistoryEvent::RunStarted { .. } | HistoryEvent::ProbeStarted { .. } => "client_started",
            HistoryEvent::RunExited { .. } => "client_exited",
            HistoryEvent::Invoked { .. } => "client_invoked",
            HistoryEvent::Completed { .. } | HistoryEvent::Reported { .. } => "client_completed",
            HistoryEvent::Rejected { .. } => "client_line_rejected",
        }
    }

    fn text(&self) -> String {
        match self {
            HistoryEvent::RunStarted { is_final: false } => "starts its workload".to_string(),
            HistoryEvent::RunStarted { is_final: true } => "starts to read back".to_string(),
            HistoryEvent::ProbeStarted { .. } => "starts as a new client".to_string(),
            HistoryEvent::RunExited { code } => format!("exits with {code}"),
            HistoryEvent::Invoked { request, .. } => format!("invokes {}", request.describe()),
            HistoryEvent::Completed { request, kind, output, .. }
            | HistoryEvent::Reported { request, kind, output } => {
                format!("completes {}", request.describe_result(*kind, output))
            }
            HistoryEvent::Rejected { why, .. } => format!("prints an unusable operation: {why}"),
        }
    }

    fn facts(&self, facts: &mut DigestInputBuffer<'_>) {
        let note = |facts: &mut DigestInputBuffer<'_>, request: &Request| {
            let key = request.key.as_ref().map(Datum::to_string).unwrap_or_default();
            facts.text(&request.process).text(&request.f).text(&key);
            facts.text(&request.input.to_string());
        };
        match self {
            HistoryEvent::RunStarted { is_final } => facts.num(u64::from(*is_final)),
            HistoryEvent::ProbeStarted { is_after_read_back } => {
                facts.num(2 + u64::from(*is_after_read_back))
            }
            HistoryEvent::RunExited { code } => facts.num(*code as u64),
            HistoryEvent::Invoked { id, request } => {
                note(facts, request);
                facts.num(*id)
            }
            HistoryEvent::Completed { id, kind, output, .. } => {
                facts.num(*id).text(kind.as_str()).text(&output.to_string())
            }
            HistoryEvent::Reported { request, kind, output } => {
                note(facts, request);
                facts.text(kind.as_str()).text(&output.to_string())
            }
            HistoryEvent::Rejected { line, .. } => facts.text(line),
        };
    }

    fn weight(&self) -> EventWeight {
        match self {
            HistoryEvent::RunStarted { .. }
            | HistoryEvent::ProbeStarted { .. }
            | HistoryEvent::RunExited { .. }
            | HistoryEvent::Rejected { .. } => EventWeight::Fine,
            _ => EventWeight::Detail,
        }
    }
}
