//! The options of a single run.

use std::ops::Range;

use crate::Time;
use crate::branch::Branch;
use crate::history::Trace;
use crate::plan::Plan;

/// The options of a single run, in addition to its scenario.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// The seed from which all randomness is derived.
    pub seed: u64,
    /// Selects a different interleaving of the same tasks.
    pub weave: u64,
    /// The names of the bugs to inject.
    pub plants: Vec<String>,
    /// The names of the checks to disable.
    pub mute: Vec<String>,
    /// The level of detail of the trace.
    pub trace: Trace,
    /// A plan that replaces the scenario's faults.
    pub plan: Option<Plan>,
    /// The point from which the run uses different random choices than its seed.
    pub branch: Option<Branch>,
    /// A `sometimes` check whose first occurrence should be timed, and the number of branches to
    /// run from that point.
    pub explore: Option<(String, u64)>,
    /// The range of digest entries to record as text.
    pub window: Range<u64>,
    /// The time at which to stop the run and take a snapshot of the cluster. `Time::MAX` takes it
    /// at the run's normal end.
    pub look_at: Option<Time>,
    /// The virtual time, in nanoseconds, at which the run is aborted if it has no verdict yet.
    pub until: Option<Time>,
    /// Whether to use different hash keys. `verify` and repeat runs set this to expose
    /// nondeterminism.
    pub perturbed: bool,
    /// Whether to start the wall clocks on a different day. `verify` sets this unless the run's
    /// events contain wall-clock time.
    pub other_wall: bool,
}

impl Options {
    /// Returns the default options with the given seed.
    pub fn seed(seed: u64) -> Options {
        Options { seed, ..Options::default() }
    }
}
