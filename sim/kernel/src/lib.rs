//! Wavetank's API for a program with its own nodes, workloads, faults or checks. Define them with the
//! traits in [`workload`], [`fault`] and [`check`], and list them in a [`registry::Registry`]. Then pass
//! that to `cli::main` for the whole command line, or run a [`sweep`] yourself.
//!
//! This crate only names items of Wavetank's other crates. What it does not name may change in any
//! version.

#![warn(missing_docs)]

pub use seed::Time;

/// A check observes the events of a run, and finds violations or collects metrics.
pub mod check {
    pub use performance::series::Quantity;
    pub use seed::check::{
        Check, CheckSettings, CheckView, Conclusion, EventFilter, ExcusedViolations, FinalFault,
        Finding, LivenessStatus, Measure, MetricUnit, ObservedEvent, SteadyPeriod,
    };
}

/// The events that the simulator records, besides those of the nodes.
pub mod event {
    pub use record::event::{ClientEvent, KernelEvent, OpOutcome, Phase, PhaseTimes};
}

/// What a check or a workload has tested, and the kind of a violation.
pub mod evidence {
    pub use record::evidence::{CheckEvidence, ViolationKind};
}

/// A fault acts on hosts, disks and links.
pub mod fault {
    pub use host::simulated::addresses::DnsFault;
    pub use seed::fault::properties::{Facility, FaultProperties, Onset};
    pub use seed::fault::{
        AfterFailedFsync, CorruptionSpec, DamageOnset, Fault, FaultControl, IoEffect,
        NodeSettingOverrides,
    };
}

/// The verdict of a run, and the exit codes.
pub mod outcome {
    pub use record::verdict::{FailureClass, Verdict, exit};
}

/// The nodes, workloads, faults, checks and files that scenarios refer to by name.
pub mod registry {
    pub use seed::registry::{
        BootFn, CheckDefinition, Definition, EmbeddedFile, NoParams, PropertyKind, Registry,
        define_fault, define_node, define_workload,
    };
}

/// Prepares a registry for runs.
pub mod run {
    pub use seed::run::leak;
}

/// Finds scenarios by name.
pub mod session {
    pub use runner::error::Error;
    pub use runner::session::Session;
}

/// A sweep runs one scenario under many seeds, on all CPUs.
///
/// ```
/// use kernel::registry::{Registry, define_node};
/// use kernel::session::Session;
/// use kernel::sweep::{ResultsDirectory, Sweep, SweepConfig};
///
/// const SCENARIO: &str = r#"
/// title = "Five servers elect a leader"
/// about = "At most one server may lead in each term."
/// profile = "ssd_lan"
/// boot = "0ns"
/// duration = "10s"
/// cluster = { node = "elector", hosts = 5 }
/// workload = [{ kind = "await_leader", lasts = "2s" }]
/// check.always = ["election_safety"]
/// "#;
///
/// let registry = Registry {
///     nodes: vec![define_node("elector", "Raft elections.", elector::INJECTED_BUGS,
///                             elector::EVENT_NAMES, elector::Config::validate, elector::run)],
///     workloads: workloads::definitions(),
///     checks: checks::definitions(),
///     scenarios: vec![("election", SCENARIO)],
///     // Where scenario files would be. Without that directory, the ones above are used.
///     home: "elections",
///     ..Registry::default()
/// };
/// let session = Session::new(kernel::run::leak(registry));
///
/// let directory = std::env::temp_dir().join(format!("sweep-{}", std::process::id()));
/// let mut config = SweepConfig::new("election");
/// config.seeds = Some(0..20);
/// config.results_dir = ResultsDirectory::At(directory.clone());
/// let result = Sweep::new(&session, config)?.run()?;
///
/// assert_eq!(result.tally.passed_count(), 20);
/// assert_eq!(result.exit_code(), 0);
/// # std::fs::remove_dir_all(directory)?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// Each result is stored as soon as its seed finishes. Running an interrupted sweep again resumes
/// it, with the same result as an uninterrupted one. Every failing seed, and one in twenty of the
/// others, is run twice and only counts as finished after its second run. The scenario's saved
/// plans are replayed first, and the sweep fails if one of them still fails.
///
/// Seeds run on threads unless [`sweep::WorkerConfig::isolation`] selects processes, as the command line
/// does.
pub mod sweep {
    pub use ::sweep::worker::serve_if_worker;
    pub use ::sweep::{
        FailurePolicy, ResultsDirectory, ResumeMode, SeedIsolation, Sweep, SweepConfig,
        SweepResult, SweepTally, WorkerConfig,
    };
}

/// A workload is the clients of a run.
pub mod workload {
    pub use seed::service::ProbeStage;
    pub use seed::workload::{Client, ClientFuture, RetryOverride, Workload, WorkloadRun};
}
