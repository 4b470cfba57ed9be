//! What the simulator and the kernel of its Linux programs tell each other, apart from I/O.

use std::collections::BTreeMap;
use std::sync::Arc;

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

/// A thread of a program that is waiting in a syscall.
#[doc(hidden)]
#[derive(Clone, Debug)]
pub struct BlockedThread {
    /// The virtual time at which the syscall began.
    pub since_ns: u64,
    pub tid: u32,
    /// The thread's name, as `PR_SET_NAME` sets it.
    pub name: String,
    /// The syscall and what it waits for, such as `read(TCP to n2:7000)`.
    pub syscall: String,
}

/// Lists the blocked threads of a host without changing them.
#[doc(hidden)]
pub type ThreadInspector = Arc<dyn Fn() -> Vec<BlockedThread> + Send + Sync>;

/// The error of a node whose program exited without being asked to.
#[doc(hidden)]
#[derive(Clone, Debug)]
pub struct ProgramExit {
    /// The command that exited, as the subject of a sentence.
    pub subject: String,
    /// The exit code, followed by the signal if there was one: `139/SIGSEGV`.
    pub status: String,
    pub last_line: String,
    /// Whether the program chose to exit, so that its last line probably says why.
    pub is_deliberate: bool,
}

impl std::fmt::Display for ProgramExit {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let colon = if self.last_line.is_empty() { "" } else { ": " };
        write!(formatter, "{} exited with {}{colon}{}", self.subject, self.status, self.last_line)
    }
}

impl std::error::Error for ProgramExit {}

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
    }
}
