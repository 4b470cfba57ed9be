//! What a `Sim` has asked for, apart from its closures, and the defaults for the rest.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::fault::FaultFields;

const DEFAULT_DURATION: Duration = Duration::from_secs(5);
const SCRIPT_OVERTIME: Duration = Duration::from_secs(300);

/// The arguments of the builder's methods.
#[derive(Clone, Default, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the methods of `Sim` document the fields")]
pub struct Spec {
    pub host_names: Vec<String>,
    pub client_count: usize,
    pub setup_count: usize,
    pub script_count: usize,
    pub faults: Vec<FaultFields>,
    pub bounds: Vec<String>,
    pub default_faults: Option<bool>,
    pub allows_task_panics: bool,
    pub allows_unshared_state: bool,
    pub seeds: Option<Range<u64>>,
    pub duration: Option<Duration>,
    pub settings: BTreeMap<String, String>,
}

impl Spec {
    /// Whether the seeds get the default faults.
    pub fn has_default_faults(&self) -> bool {
        self.default_faults.unwrap_or(self.script_count == 0)
    }

    /// Whether the seeds get any faults besides those of the scripts.
    pub fn has_random_faults(&self) -> bool {
        self.has_default_faults() || !self.faults.is_empty()
    }

    /// Whether the test has nothing but scripts, which create madsim's nodes and inject all faults.
    pub fn creates_own_nodes(&self) -> bool {
        self.host_names.is_empty()
            && self.client_count + self.setup_count == 0
            && !self.has_random_faults()
    }

    /// The seeds, unless the environment chooses others.
    pub fn seeds(&self) -> Range<u64> {
        self.seeds.clone().unwrap_or(if self.has_random_faults() { 0..100 } else { 0..20 })
    }

    /// The length of the load.
    pub fn duration(&self) -> Duration {
        self.duration.unwrap_or(DEFAULT_DURATION)
    }

    /// The time after which a script fails.
    pub fn script_time_limit(&self) -> Duration {
        self.duration().saturating_add(SCRIPT_OVERTIME)
    }
}

/// How a test was started.
#[derive(Clone, Serialize, Deserialize)]
pub struct Invocation {
    /// The name of its scenario, and of its files.
    pub name: String,
    /// Where its files go.
    pub directory: PathBuf,
    /// The shell command that runs it again.
    pub command: String,
}
