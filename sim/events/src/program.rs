//! Externally visible events of a program, such as its output and unsupported syscalls. They appear
//! in the timeline with their virtual time and are hashed into the digest. Internal events are not
//! included, because the program itself would have to emit them.

use host::internal::PRINTED_PREFIX;
use host::{DigestInputBuffer, Event, EventWeight};

use crate::names::{signal_name, syscall_name};

/// An event observed in a program or its clients.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "each variant describes its fields")]
pub enum ProgramEvent {
    /// The program printed a line.
    Printed { text: String },
    /// The program made an unsupported syscall. Emitted once per syscall number.
    Unanswered { call: u64, program: String },
    /// A client's request to a service failed. Emitted once per reason.
    Unserved { why: String },
    /// A command exited with a non-zero code.
    Ended { code: i32 },
    /// A client command printed a line that looks like an operation but is not a valid one. Emitted
    /// once per run of the command.
    Untold { why: String },
    /// The program is listening for connections. `only_here` means that other hosts cannot reach
    /// the address.
    Listens { address: String, only_here: bool },
    /// A client read a value that no client wrote. The built-in workloads leave this to the checks.
    Damaged { key: String, value: String },
    /// The host cannot continue to run the program.
    Stuck { why: String },
    /// A process was killed by a signal that dumps core.
    Died { program: String, signal: u64 },
}

impl ProgramEvent {
    /// The event names that a trigger can wait for.
    pub const WORDS: &'static [&'static str] = &[
        "printed",
        "unanswered",
        "unserved",
        "ended",
        "untold",
        "listens",
        "damaged",
        "stuck",
        "program_died",
    ];

    /// The line of output that a line of a trace reports, if it is that of [`Self::Printed`].
    pub fn printed_line_in(trace_text: &str) -> Option<&str> {
        trace_text.strip_prefix(PRINTED_PREFIX)
    }
}

impl Event for ProgramEvent {
    fn source(&self) -> &'static str {
        "program"
    }

    fn word(&self) -> &'static str {
        match self {
            ProgramEvent::Printed { .. } => "printed",
            ProgramEvent::Unanswered { .. } => "unanswered",
            ProgramEvent::Unserved { .. } => "unserved",
            ProgramEvent::Ended { .. } => "ended",
            ProgramEvent::Untold { .. } => "untold",
            ProgramEvent::Listens { .. } => "listens",
            ProgramEvent::Damaged { .. } => "damaged",
            ProgramEvent::Stuck { .. } => "stuck",
            ProgramEvent::Died { .. } => "program_died",
        }
    }

    fn text(&self) -> String {
        match self {
            ProgramEvent::Printed { text } => format!("{PRINTED_PREFIX}{text}"),
            ProgramEvent::Unanswered { call, program } => {
                let call = syscall_name(*call);
                format!("{program} makes the unsupported syscall `{call}`")
            }
            ProgramEvent::Unserved { why } => format!("gets no service: {why}"),
            ProgramEvent::Ended { code } => format!("the command exits with {code}"),
            ProgramEvent::Untold { why } => format!("prints an unusable operation: {why}"),
            ProgramEvent::Listens { address, only_here: false } => format!("listens on {address}"),
            ProgramEvent::Listens { address, only_here: true } => {
                format!("listens on {address}, which other hosts cannot reach")
            }
            ProgramEvent::Damaged { key, value } => format!("reads {key} as {value:?}"),
            ProgramEvent::Stuck { why } => why.clone(),
            ProgramEvent::Died { program, signal } => match signal_name(*signal as i32) {
                Some(name) => format!("{program} was killed by {name}"),
                None => format!("{program} was killed by signal {signal}"),
            },
        }
    }

    fn facts(&self, facts: &mut DigestInputBuffer<'_>) {
        match self {
            ProgramEvent::Printed { text } => facts.text(text),
            ProgramEvent::Unanswered { call, program } => facts.num(*call).text(program),
            ProgramEvent::Unserved { why }
            | ProgramEvent::Untold { why }
            | ProgramEvent::Stuck { why } => facts.text(why),
            ProgramEvent::Ended { code } => facts.num(*code as u64),
            ProgramEvent::Listens { address, .. } => facts.text(address),
            ProgramEvent::Damaged { key, value } => facts.text(key).text(value),
            ProgramEvent::Died { program, signal } => facts.text(program).num(*signal),
        };
    }

    fn weight(&self) -> EventWeight {
        match self {
            ProgramEvent::Printed { .. } | ProgramEvent::Ended { .. } => EventWeight::Detail,
            _ => EventWeight::Story,
        }
    }

    fn printed_line(&self) -> Option<&str> {
        if let ProgramEvent::Printed { text } = self { Some(text) } else { None }
    }

    fn warns(&self) -> bool {
        use ProgramEvent::*;
        !matches!(self, Printed { .. } | Ended { .. } | Listens { only_here: false, .. })
    }
}

/// An error that a sanitizer compiled into a program has found.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SanitizerEvent {
    /// A sanitizer has finished printing a report.
    Report {
        /// Its name, such as `AddressSanitizer`.
        sanitizer: String,
        /// The kind of error and its place, from the report's last line.
        summary: String,
    },
}

impl SanitizerEvent {
    /// The event names that a trigger can wait for.
    pub const WORDS: &'static [&'static str] = &["sanitizer_report"];
}

impl Event for SanitizerEvent {
    fn source(&self) -> &'static str {
        "program"
    }

    fn word(&self) -> &'static str {
        "sanitizer_report"
    }

    fn text(&self) -> String {
        let SanitizerEvent::Report { sanitizer, summary } = self;
        format!("{sanitizer}: {summary}")
    }

    /// The summary is omitted, because it names the directory in which the program was built.
    fn facts(&self, facts: &mut DigestInputBuffer<'_>) {
        let SanitizerEvent::Report { sanitizer, .. } = self;
        facts.text(sanitizer);
    }

    fn weight(&self) -> EventWeight {
        EventWeight::Story
    }

    fn warns(&self) -> bool {
        true
    }
}

host::events! {
    /// Output of a program that is not a line yet. A killed program never completes it.
    pub enum PartialLineEvent: "output" {
        /// A write did not end with a newline.
        Extended = "line_extended" {
            /// The process that began the line.
            pid: u64,
            /// Whether it goes to stdout rather than stderr.
            is_stdout: bool,
            /// The text after the write's last newline.
            text: String = untold,
        } => Fine, "prints a part of a line";
        /// The line is complete.
        Ended = "line_ended" {
            /// The process that began the line.
            pid: u64,
            /// Whether it goes to stdout rather than stderr.
            is_stdout: bool,
        } => Fine, "completes a line";
    }
}
