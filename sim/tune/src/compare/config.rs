//! The options of a comparison.

use std::path::PathBuf;
use std::time::Duration;

use super::network::Links;
use crate::machine::Load;
use crate::systems::System;

/// The cluster and workload to run, both with real processes and in simulation.
#[derive(Clone, Debug)]
pub struct CompareConfig {
    /// A directory for the members' logs. The default is under
    /// [`Session::state`](kernel::session::Session::state).
    pub dir: Option<PathBuf>,
    /// The profile to predict from. If `None`, the host is measured.
    pub profile: Option<String>,
    /// The cluster size and write load.
    pub load: Load,
    /// The system that the store is configured to resemble.
    pub system: &'static System,
    /// The members' settings (`--now`), where they differ from the system's defaults.
    pub now: Vec<(String, String)>,
    /// The number of real runs per configuration, and also of simulated ones. At least 2.
    pub runs: u64,
    /// How long each run writes before the first kill.
    pub steady: Duration,
    /// The number of times that the leader is killed in each run.
    pub kills: u32,
    /// The delay added to each fsync in the second configuration. Zero skips that configuration.
    pub slower_syncs: Duration,
    /// The delay added to the one-way latency in the third configuration. Zero skips that
    /// configuration.
    pub slower_links: Duration,
    /// How members are connected. The default is network namespaces, if they are available.
    pub links: Option<Links>,
}
