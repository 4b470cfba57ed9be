//! The options of a comparison.

use std::path::PathBuf;
use std::time::Duration;

use super::network::Links;
use crate::machine::Load;
use crate::systems::System;

/// What to run for real and in simulation.
#[derive(Clone, Debug)]
pub struct CompareConfig {
    /// A directory for the members' logs. The default is below
    /// [`Session::state`](kernel::session::Session::state).
    pub dir: Option<PathBuf>,
    /// The profile to predict from. Without one, the machine is measured.
    pub profile: Option<String>,
    /// The cluster and its writes.
    pub load: Load,
    /// The system that the store is set up to resemble.
    pub system: &'static System,
    /// The members' settings, where they differ from the system's defaults.
    pub now: Vec<(String, String)>,
    /// The number of real runs, and of simulated ones; at least 2.
    pub runs: u64,
    /// How long each run writes before the first kill.
    pub steady: Duration,
    /// The number of leaders that are killed in each run.
    pub kills: u32,
    /// What the first change adds to each fsync; zero skips it.
    pub slower_syncs: Duration,
    /// What the second change adds to the one-way latency; zero skips it.
    pub slower_links: Duration,
    /// How members are connected. The default is namespaces, where they are available.
    pub links: Option<Links>,
}
