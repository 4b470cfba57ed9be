//! A sweep runs one scenario under many seeds, on all CPUs.
//!
//! ```
//! # use runner as kernel;
//! use kernel::registry::{Registry, node};
//! use kernel::session::Session;
//! use kernel::sweep::{ResultsDirectory, Sweep, SweepConfig};
//!
//! const SCENARIO: &str = r#"
//! title = "Five servers elect a leader"
//! about = "At most one server may lead in each term."
//! profile = "ssd_lan"
//! boot = "0ns"
//! duration = "10s"
//! cluster = { node = "elector", hosts = 5 }
//! workload = [{ kind = "await_leader", lasts = "2s" }]
//! check.always = ["election_safety"]
//! "#;
//!
//! let registry = Registry {
//!     nodes: vec![node("elector", "Raft elections.", elector::INJECTED_BUGS,
//!                      elector::EVENT_NAMES, elector::Config::validate, elector::run)],
//!     workloads: workloads::definitions(),
//!     checks: checks::definitions(),
//!     scenarios: vec![("election", SCENARIO)],
//!     // Where scenario files would be. Without that directory, the ones above are used.
//!     home: "elections",
//!     ..Registry::default()
//! };
//! let session = Session::new(kernel::run::leak(registry));
//!
//! let directory = std::env::temp_dir().join(format!("sweep-{}", std::process::id()));
//! let mut config = SweepConfig::new("election");
//! config.seeds = Some(0..20);
//! config.results_dir = ResultsDirectory::At(directory.clone());
//! let result = Sweep::new(&session, config)?.run()?;
//!
//! assert_eq!(result.tally.passed_count(), 20);
//! assert_eq!(result.exit_code(), 0);
//! # std::fs::remove_dir_all(directory)?;
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! Each result is stored as soon as its seed finishes. Running an interrupted sweep again resumes
//! it, with the same result as an uninterrupted one. Every failing seed, and one in twenty of the
//! others, is run twice and only counts as finished after its second run. The scenario's [saved
//! plans](crate::saved_plans) are replayed first, and the sweep fails if one of them still fails.
//!
//! Seeds run on threads unless [`WorkerConfig::isolation`] selects processes, as the command line
//! does.

// Public only for the other crates of this workspace.
mod announcements;
#[doc(hidden)]
pub mod baseline;
#[doc(hidden)]
pub mod batch;
pub(crate) mod budget;
mod config;
pub mod coverage;
mod directory;
mod early_end;
mod envelope;
mod examination;
mod frequency;
pub mod kind;
#[doc(hidden)]
pub mod known;
mod merge;
mod novelty;
mod other_build;
mod outcome;
mod repeated_failures;
mod rerun;
mod reworded;
mod run;
mod runner;
mod schedule;
mod spec;
mod state;
pub mod tally;
mod tasks;
pub(crate) mod worker;

#[doc(hidden)]
pub use crate::replayer::default_seed_timeout;
pub use config::{FailurePolicy, ResultsDirectory, ResumeMode, SeedListFile, SweepConfig};
pub use merge::merge_sweeps;
#[doc(hidden)]
pub use merge::{Merge, plan_merges};
pub use other_build::BuildMismatch;
pub use outcome::{MissingSweepPart, SweepResult};
pub use run::{LockedSweep, Sweep, SweepHandle};
pub use runner::{PeakUsage, SeedIsolation, WorkerConfig};
pub use spec::ScenarioRunSpec;
#[doc(hidden)]
pub use state::Announcement;
pub use state::SweepEvent;
pub use tally::{InconclusiveTolerance, SweepTally};
