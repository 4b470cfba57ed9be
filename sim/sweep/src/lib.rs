//! Runs one scenario under many seeds: scheduling, the `search`, stored results and their merging, known
//! failures and baselines. `kernel::sweep` has the supported part, with an example.

mod announcements;
pub mod baseline;
pub mod batch;
pub mod budget;
mod config;
pub mod coverage;
mod directory;
mod early_end;
mod envelope;
mod examination;
mod frequency;
pub mod known;
mod merge;
mod novelty;
mod other_build;
mod outcome;
mod repeated_failures;
mod rerun;
mod reworded;
mod run;
mod schedule;
pub mod search;
mod signature;
mod spec;
mod state;
pub mod tally;
mod tasks;
pub mod worker;
mod workers;

pub use config::{FailurePolicy, ResultsDirectory, ResumeMode, SeedListFile, SweepConfig};
pub use merge::{Merge, plan_merges};
pub use other_build::BuildMismatch;
pub use outcome::{MissingSweepPart, SweepResult};
pub use run::{LockedSweep, Sweep, SweepHandle};
pub use spec::ScenarioRunSpec;
pub use state::Announcement;
pub use state::SweepEvent;
pub use tally::{InconclusiveTolerance, SweepTally};
pub use workers::{PeakUsage, SeedIsolation, WorkerConfig};
