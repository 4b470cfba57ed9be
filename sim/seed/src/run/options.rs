//! The options of a single run.

use std::ops::Range;

use host::backend::Attachment;

use crate::Time;
use crate::branch::Branch;
use crate::cancellation::Cancellation;
use crate::history::Trace;
use crate::observe::{RunObservers, idle_observer};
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

/// How the caller watches or ends a run. Unlike [`Options`], none of this changes its course.
#[derive(Default)]
pub struct Hooks<'a> {
    /// What receives the run's activity.
    pub observers: RunObservers,
    /// The value of [`host::Host::attachment`].
    pub attachment: Option<Attachment>,
    /// When the run ends with [`RunError::Cancelled`](super::RunError::Cancelled).
    pub cancellation: Cancellation<'a>,
}

impl<'a> Hooks<'a> {
    /// Only observers.
    pub fn observed(observers: RunObservers) -> Self {
        Hooks { observers, ..Hooks::default() }
    }

    /// Makes the outcome have a `breakdown`.
    pub fn with_breakdown() -> Self {
        Hooks::observed(RunObservers { observer: Some(idle_observer()), reached_ns: None })
    }

    /// Adds an attachment.
    pub fn attach(self, attachment: Attachment) -> Self {
        Hooks { attachment: Some(attachment), ..self }
    }

    /// Adds a cancellation.
    pub fn until(self, cancellation: Cancellation<'a>) -> Self {
        Hooks { cancellation, ..self }
    }
}
