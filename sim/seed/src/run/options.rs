//! What the caller decides about one run.

use std::ops::Range;

use crate::Time;
use crate::branch::Branch;
use crate::history::Trace;
use crate::plan::Plan;

/// How to run.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// The seed.
    pub seed: u64,
    /// Another interleaving of the same tasks.
    pub weave: u64,
    /// Defects to plant.
    pub plants: Vec<String>,
    /// Checks to leave out.
    pub mute: Vec<String>,
    /// How much to write down.
    pub trace: Trace,
    /// A plan that replaces the scenario's faults.
    pub plan: Option<Plan>,
    /// Where the run leaves its seed's draws.
    pub branch: Option<Branch>,
    /// A `sometimes` whose first time is wanted, and how many branches from there.
    pub explore: Option<(String, u64)>,
    /// Entries of the digest whose text is wanted.
    pub window: Range<u64>,
    /// An instant at which the run ends and says how things stand; the last there is, `Time::MAX`, is
    /// where it ends by itself.
    pub look_at: Option<Time>,
    /// The run is given up at this virtual time, in nanoseconds, if it has no verdict by then.
    pub until: Option<Time>,
    /// Other hash keys: what `verify` and second runs put around a run.
    pub perturbed: bool,
    /// Another day on the wall clocks, which `verify` adds where the node does not record what day it is.
    pub other_wall: bool,
}

impl Options {
    /// A plain run of a seed.
    pub fn seed(seed: u64) -> Options {
        Options { seed, ..Options::default() }
    }
}
