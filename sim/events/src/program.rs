//! Externally visible events of a program, such as its output and unsupported syscalls. They appear
//! in the timeline with their virtual time and are hashed into the digest. Internal events are not
//! included, because the program itself would have to emit them.

use host::program::PRINTED_PREFIX;

use crate::names::{signal_name, syscall_name};

host::events! {
    /// An event observed in a program or its clients.
    pub enum ProgramEvent: "program" {
        /// The program printed a line.
        Printed = "printed" {
            /// The line.
            text: String,
        } => Detail, "{PRINTED_PREFIX}{text}";
        /// The program made an unsupported syscall. Emitted once per syscall number.
        Unanswered = "unanswered" {
            /// The syscall's number.
            call: u64,
            /// The program's path.
            program: String,
        } => Story, "{program} makes the unsupported syscall `{}`", syscall_name(*call);
        /// A client's request to a service failed. Emitted once per reason.
        Unserved = "unserved" {
            /// The reason.
            why: String,
        } => Story, "gets no service: {why}";
        /// A command exited with a non-zero code.
        Ended = "ended" {
            /// The exit code.
            code: i32,
        } => Detail, "the command exits with {code}";
        /// A client command printed a line that looks like an operation but is not a valid one.
        /// Emitted once per run of the command.
        Untold = "untold" {
            /// What is wrong with the line.
            why: String,
        } => Story, "prints an unusable operation: {why}";
        /// The program is listening for connections.
        Listens = "listens" {
            /// The local address and port.
            address: String,
            /// Whether other hosts cannot reach the address.
            only_here: bool = untold,
        } => Story, "listens on {address}{}",
            if *only_here { ", which other hosts cannot reach" } else { "" };
        /// A client read a value that no client wrote. The built-in workloads leave this to the checks.
        Damaged = "damaged" {
            /// The key that was read.
            key: String,
            /// The value that the read returned.
            value: String,
        } => Story, "reads {key} as {value:?}";
        /// The host cannot continue to run the program.
        Stuck = "stuck" {
            /// The reason.
            why: String,
        } => Story, "{why}";
        /// A process was killed by a signal that dumps core.
        Died = "program_died" {
            /// The program's path.
            program: String,
            /// The signal's number.
            signal: u64,
        } => Story, "{program} was killed by {}", describe_signal(*signal);
    }
    impl {
        fn printed_line(&self) -> Option<&str> {
            if let ProgramEvent::Printed { text } = self { Some(text) } else { None }
        }

        fn warns(&self) -> bool {
            use ProgramEvent::*;
            !matches!(self, Printed { .. } | Ended { .. } | Listens { only_here: false, .. })
        }
    }
}

impl ProgramEvent {
    /// The line of output that a line of a trace reports, if it is that of [`Self::Printed`].
    pub fn printed_line_in(trace_text: &str) -> Option<&str> {
        trace_text.strip_prefix(PRINTED_PREFIX)
    }
}

fn describe_signal(number: u64) -> String {
    signal_name(number as i32).map_or_else(|| format!("signal {number}"), String::from)
}

host::events! {
    /// An error that a sanitizer compiled into a program has found.
    pub enum SanitizerEvent: "program" {
        /// A sanitizer has finished printing a report.
        Report = "sanitizer_report" {
            /// Its name, such as `AddressSanitizer`.
            sanitizer: String,
            /// The kind of error and its place, from the report's last line. The digest omits it,
            /// because it names the directory in which the program was built.
            summary: String = untold,
        } => Story, "{sanitizer}: {summary}";
    }
    impl {
        fn warns(&self) -> bool {
            true
        }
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

host::events! {
    /// Computation that takes virtual time.
    pub enum ComputationEvent: "program" {
        /// A thread begins a long computation.
        Begins = "computes" {
            /// The thread's name.
            thread: String,
            /// The CPU time that it needs, in milliseconds.
            ms: u64,
        } => Story, "computes for {ms} ms on the thread `{thread}`";
    }
    impl {
        fn warns(&self) -> bool {
            true
        }
    }
}
