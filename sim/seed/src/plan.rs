//! The plan of a run: which faults it injects. A plan has three forms.
//!
//! - *Drawn*: ranges and probabilities have been sampled from random streams keyed by the
//!   `[[fault]]` entry. Selectors such as `leader` and triggers such as `snapshot_started #2` are
//!   still symbolic.
//! - *Fired*: the faults as they happened, with hosts, time, trigger and the data that survived
//!   each power loss.
//! - *Plan file* (artifact): the fired faults and the skipped client operations, as TOML. When it
//!   is replayed with its seed, the target and time of each fault and the surviving data are fixed.
//!   A shrunk plan file may also turn off jitter, end the load phase early, and trigger faults by
//!   events again.

pub mod anchors;
mod artifact;
mod between;
mod entry;
mod expect;
mod names;
mod params;
mod selector;
mod swarm;
mod timing;
mod values;

pub use between::HostGroups;
pub use entry::{FaultHead, FaultSpec, PlannedFault};
pub(crate) use entry::{FaultPhase, FaultScope, draw_faults};
pub use expect::{ExpectedOutcome, migrate_stored_setting};
pub(crate) use names::{client_index, is_host_name, is_node_name};
pub use params::shrink_candidates;
pub use selector::Selector;
pub use swarm::{FaultDurationSpec, Swarm};
pub use timing::Timing;

use hardware::draw::RandomStreams;
use hardware::files::SurvivorsByHost;

use crate::Time;
use crate::branch::Branch;
pub use crate::mask::{ClientOpId, SkippedOps};
use crate::registry::Params;
pub(crate) use crate::world::EACH_OCCURRENCE;
pub use crate::world::FaultRecurrence;

/// A fault as it actually fired.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FiredFault {
    /// The name of the fault.
    pub kind: String,
    /// The parameters that it fired with.
    pub params: Params,
    /// The hosts that it targeted.
    pub hosts: Vec<String>,
    /// The time at which it fired, in nanoseconds since the start of the run.
    pub at: Time,
    /// A human-readable description of its trigger.
    pub trigger: String,
    /// The duration in nanoseconds. Zero means until the heal phase.
    pub lasts: Time,
    /// The unsynced data that survives each power loss. With `None`, the seed samples it.
    pub survivors: Option<SurvivorsByHost>,
    /// The key of the fault's random streams. It does not depend on the fault's position in the
    /// plan.
    pub origin: (u64, u64),
    /// In a plan file, an event that triggers the fault instead of the time `at`.
    pub when: Option<Timing>,
}

impl Default for FiredFault {
    /// A power loss that records no survivors loses everything.
    fn default() -> FiredFault {
        FiredFault {
            kind: String::new(),
            params: Params::new(),
            hosts: Vec::new(),
            at: 0,
            trigger: String::new(),
            lasts: 0,
            survivors: Some(Vec::new()),
            origin: (0, 0),
            when: None,
        }
    }
}

pub(crate) const ROLLOUT_KIND: &str = "rollout";

impl FiredFault {
    /// Whether `lasts` is its duration. A rollout ends by itself, and has only a limit there.
    pub fn has_duration(&self) -> bool {
        self.lasts > 0 && self.kind != ROLLOUT_KIND
    }
}

/// Whether link and disk latencies are random or constant.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LatencyJitterMode {
    /// Each latency is sampled from the profile's distribution.
    #[default]
    Drawn,
    /// Each latency is the median of the profile's distribution.
    Calm,
}

/// The faults of a run, and any restrictions on its workload.
#[derive(Clone, Debug, Default)]
pub struct Plan {
    /// Planned faults whose targets and triggers are resolved during the run.
    pub drawn: Vec<PlannedFault>,
    /// Faults to replay exactly.
    pub exact: Vec<FiredFault>,
    /// What survives the final power loss. If it is empty, the seed samples that.
    pub final_loss: SurvivorsByHost,
    /// What a search follows if `exact` no longer fails. They refer to its indices.
    pub anchors: Option<anchors::Anchors>,
    /// The client operations to skip.
    pub mask: SkippedOps,
    /// Whether link and disk latencies are random or constant.
    pub sky: LatencyJitterMode,
    /// The maximum duration of the load phase, in nanoseconds. The scenario may end it sooner.
    pub load: Option<Time>,
    /// The scenario that a plan file belongs to.
    pub scenario: Option<String>,
    /// The seed with which a plan file was recorded.
    pub seed: Option<u64>,
    /// The point at which a plan file's run branched from that seed.
    pub branch: Option<Branch>,
    /// The expected result of a saved plan, and the settings that produced it.
    pub expect: Option<ExpectedOutcome>,
}

impl Plan {
    /// Samples the plan of a seed.
    pub fn draw(specs: &[FaultSpec], swarm: &Swarm, streams: &RandomStreams) -> Plan {
        Plan { drawn: draw_faults(specs, swarm, streams), ..Plan::default() }
    }

    /// Returns the number of acknowledged operations below which the run is vacuous, given the
    /// scenario's `min_acks`. A plan that deliberately reduces the workload needs at most one.
    pub fn min_acks(&self, required: u64) -> u64 {
        if self.runs_full_workload() { required } else { required.min(1) }
    }

    /// Whether the plan runs the scenario's full workload, without skipping operations or ending
    /// early.
    pub(crate) fn runs_full_workload(&self) -> bool {
        self.load.is_none() && self.mask == SkippedOps::default()
    }
}
