//! The options of a comparison.

use std::path::PathBuf;
use std::time::Duration;

use super::network::NetworkMode;
use crate::machine::ClusterAndWriteLoad;
use crate::systems::TunableSystem;

/// The cluster and workload to run, both with real processes and in simulation.
#[derive(Clone, Debug)]
pub struct CompareConfig {
    /// A directory for the members' logs. The default is under
    /// [`Session::state_dir`](runner::session::Session::state_dir).
    pub log_dir: Option<PathBuf>,
    /// The profile to predict from. If `None`, the host is measured.
    pub profile: Option<String>,
    /// The cluster size and write load.
    pub load: ClusterAndWriteLoad,
    /// The system that the store is configured to resemble.
    pub imitated_system: &'static TunableSystem,
    /// The members' settings (`--now`), where they differ from the system's defaults.
    pub current_member_settings: Vec<(String, String)>,
    /// The number of real runs per configuration, at least 2. Five times as many are simulated.
    pub runs_per_configuration: u64,
    /// How long each run writes before the first kill.
    pub steady_duration: Duration,
    /// The number of times that the leader is killed in each run.
    pub leader_kills_per_run: u32,
    /// The delay added to each fsync in the second configuration. Zero skips that configuration.
    pub added_fsync_delay: Duration,
    /// The delay added to the one-way latency in the third configuration. Zero skips that
    /// configuration.
    pub added_link_delay: Duration,
    /// How members are connected. The default is network namespaces, if they are available.
    pub network_mode: Option<NetworkMode>,
}
