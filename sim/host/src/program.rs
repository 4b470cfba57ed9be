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
