//! What the simulator and the kernel of its Linux programs tell each other, apart from I/O.

use std::collections::BTreeMap;

/// The names that a scenario defines for the commands and templates of its programs.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct ScenarioNames {
    /// The variables, with this seed's values.
    pub variables: BTreeMap<String, String>,
    /// The groups, each with the names of its hosts.
    pub groups: BTreeMap<String, Vec<String>>,
}

/// A thread of a program that is about to continue, unless a fault holds it.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct ProgramThread<'a> {
    /// Its tid on the simulated host.
    pub tid: u32,
    /// Its name, as `PR_SET_NAME` sets it.
    pub name: &'a str,
    /// Identifies the place in the program at which it has just entered or completed a syscall.
    /// `None` if it has been held.
    pub call_site: Option<u64>,
}

impl ProgramThread<'_> {
    /// Describes a thread.
    pub fn new(tid: u32, name: &str, call_site: Option<u64>) -> ProgramThread<'_> {
        ProgramThread { tid, name, call_site }
    }
}

crate::events! {
    /// The progress of a cluster towards the start of the load phase.
    #[non_exhaustive]
    pub enum ReadinessEvent: "setup" {
        /// The host's readiness condition holds, for the first time in this boot.
        Ready = "ready" => Detail, "is ready";
        /// A program reports that the whole cluster is ready.
        SetupComplete = "setup_complete" => Detail, "reports that the setup is complete";
        /// The cluster cannot be tested. This ends the run.
        SetupFailed = "setup_failed" {
            /// What happened on the host, as the rest of a sentence that starts with its name.
            why: String,
        } => Story, "{why}";
        /// The host's health check has failed more often than it may.
        Unhealthy = "unhealthy" {
            /// How it failed last.
            why: String,
        } => Story, "is unhealthy: its check {why}";
    }
}

/// What precedes a line of a program's output in the text of its `printed` event.
pub const PRINTED_PREFIX: &str = "prints: ";

/// The kind of [`Work`](crate::Work) that counts the syscalls of programs, one byte for each.
pub const SYSCALL_WORK: &str = "system_calls";

/// A frame of a program's backtrace, with as much as its executable tells.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum StackFrame {
    /// From the debug information.
    Source { function: String, file: String, line: u32 },
    /// From the symbol table.
    Symbol { function: String, binary: String },
    /// An address, relative to its binary if it is in one.
    Address(String),
}

impl std::fmt::Display for StackFrame {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            StackFrame::Source { function, file, line } => write!(f, "{function} at {file}:{line}"),
            StackFrame::Symbol { function, binary } => write!(f, "{function} in {binary}"),
            StackFrame::Address(address) => f.write_str(address),
        }
    }
}

/// The error of a node whose program exited without being asked to.
#[derive(Clone, Debug)]
pub struct ProgramExit {
    /// The command that exited, as the subject of a sentence, unless it is the server itself.
    pub helper: Option<String>,
    /// The exit code, as a shell reports it.
    pub code: i32,
    /// The name of the signal that killed it.
    pub signal: Option<String>,
    /// Its backtrace at that signal, if one was taken.
    pub frames: Vec<StackFrame>,
    /// The last line that it printed.
    pub last_line: String,
    /// Whether the program chose to exit, so that its last line probably says why.
    pub is_deliberate: bool,
    /// Whether a fatal signal or a panic caused the exit. No restart policy excuses that.
    pub is_crash: bool,
}

impl ProgramExit {
    /// The code and the signal as one word, such as `139/SIGSEGV`.
    pub fn status(&self) -> String {
        let code = self.code;
        self.signal.as_ref().map_or(code.to_string(), |signal| format!("{code}/{signal}"))
    }
}

impl std::fmt::Display for ProgramExit {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let subject = self.helper.as_deref().unwrap_or("the program");
        let colon = if self.last_line.is_empty() { "" } else { ": " };
        write!(formatter, "{subject} exited with {}{colon}{}", self.status(), self.last_line)
    }
}

impl std::error::Error for ProgramExit {}
