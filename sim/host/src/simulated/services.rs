//! Hosts as services: their start order, their restarts and their replacement.

use std::time::Duration;

use util::{Invalid, invalid};

use super::addresses::Networks;
use crate::settings::Setting;

/// How the simulator supervises a host, and what it is called.
#[derive(Clone, Debug, Default)]
pub struct ServiceSpec {
    /// The names that resolve to the host, besides its own and its group's.
    pub aliases: Vec<String>,
    /// The networks that it is on.
    pub networks: Networks,
    /// The names of the volumes that it shares with other hosts.
    pub shared_volumes: Vec<String>,
    /// What follows an exit of its program.
    pub restart: RestartPolicy,
    /// What it waits for before it starts.
    pub dependencies: Dependencies,
    /// The time from the start of the run within which its dependencies must hold.
    pub start_within: Duration,
    /// Whether only the faults that name the host hit it.
    pub is_fault_free: bool,
    /// Whether it runs software that the user only depends on, which gets fewer faults.
    pub is_third_party: bool,
    /// Whether its disk loses nothing in a power loss.
    pub is_battery_backed: bool,
    /// Whether it runs an image. Its disk is then synced before the load phase, and it restarts as
    /// in Docker.
    pub has_image: bool,
    /// Whether its image has a probe that runs again after the heal.
    pub has_health_check: bool,
    /// Whether it reports in each boot that it is ready.
    pub reports_readiness: bool,
    /// For how long after a start its health check may fail, before the host is unhealthy.
    pub healthy_within: Duration,
    /// The longest time from a recovery to the end of the probe that notices it.
    pub probe_delay_max: Duration,
}

/// The directory of a shared disk that has the shared volumes. The root of each container is beside it,
/// under the name of its host.
pub const SHARED_VOLUMES_DIRECTORY: &str = "volumes";

/// What rollouts have done to a host.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Deployment {
    /// How often its container has been replaced by a new one.
    pub recreation_count: u32,
    /// Whether it has left its previous version.
    pub is_upgraded: bool,
    /// The id of its container. The first has none, and goes by the name of the host.
    pub container_id: Option<ContainerId>,
}

/// The 12 hexadecimal digits that Docker shows of a container's id. They are a name of the container in
/// DNS, and its default host name. Source: `buildEndpointDNSNames` in moby's daemon.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ContainerId(u64);

impl ContainerId {
    /// All ids are below this.
    pub const LIMIT: u64 = 1 << 48;

    /// Returns `None` for an id without a letter. Docker avoids those, because they look like numbers.
    pub fn new(number: u64) -> Option<ContainerId> {
        Some(ContainerId(number)).filter(|id| id.to_string().contains(char::is_alphabetic))
    }
}

impl std::fmt::Display for ContainerId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:012x}", self.0)
    }
}

/// Why an upgrade has not reached the hosts that it was meant to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IncompleteUpgrade {
    /// A host took too long, or the load ended.
    EndedEarly,
    /// All its hosts are `fault_free`.
    AllExempt,
    /// It was due while a program had stopped the faults.
    FaultsStopped,
}

/// The simulator's supervision of a host, as the host's programs see it.
pub trait Supervision {
    /// What the host has to run in this boot.
    fn deployment(&self) -> Deployment;

    /// If the host shares its disk with others, the name of the first of them.
    fn shared_disk_owner(&self) -> Option<String>;

    /// The host's index, if its files survive a power loss of the others on its disk.
    fn spared_user(&self) -> Option<usize>;

    /// Ends the active faults, and lets none begin for `duration`.
    fn pause_faults(&self, duration: Duration);
}

/// The setting `restart`. Source: docs.docker.com, "Start containers automatically".
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RestartPolicy {
    /// Like `No`, except that a program that has exited with 0 starts again after the load phase.
    #[default]
    Unset,
    /// Any exit is final.
    No,
    /// Restarts after a non-zero exit, at most this many times.
    OnFailure(Option<u32>),
    /// Restarts after any exit.
    Always,
}

impl RestartPolicy {
    /// Whether the policy ever restarts a program.
    pub fn restarts(self) -> bool {
        matches!(self, RestartPolicy::OnFailure(_) | RestartPolicy::Always)
    }
}

impl Setting for RestartPolicy {
    const KIND: &'static str = "policy";

    fn parse(text: &str, _: &'static str) -> Result<RestartPolicy, Invalid> {
        let limit = text.strip_prefix("on-failure:").and_then(|count| count.parse().ok());
        match text {
            "" => Ok(RestartPolicy::Unset),
            "no" => Ok(RestartPolicy::No),
            "always" | "unless-stopped" => Ok(RestartPolicy::Always),
            // For Docker, a limit of 0 is no limit.
            _ if text == "on-failure" || limit.is_some() => {
                Ok(RestartPolicy::OnFailure(limit.filter(|count| *count > 0)))
            }
            _ => Err(invalid!(
                "`{text}` is not a restart policy; write `no`, `on-failure`, `on-failure:COUNT` or \
                 `always`"
            )),
        }
    }

    fn show(&self) -> String {
        match self {
            RestartPolicy::Unset => String::new(),
            RestartPolicy::No => "no".into(),
            RestartPolicy::OnFailure(None) => "on-failure".into(),
            RestartPolicy::OnFailure(Some(count)) => format!("on-failure:{count}"),
            RestartPolicy::Always => "always".into(),
        }
    }
}

crate::settings! {
    /// The state of another group that a host waits for.
    pub enum StartCondition {
        /// Its readiness condition holds, if it has one.
        Ready = "ready",
        /// Like `ready`, but the run cannot start if the group is unhealthy first.
        Healthy = "healthy",
        /// Its program has started.
        Started = "started",
        /// Its program has exited with 0.
        Completed = "completed",
    }
}

/// The setting `depends_on`: names of groups, each with a condition.
#[derive(Clone, Debug, Default)]
pub struct Dependencies(pub Vec<(String, StartCondition)>);

impl Setting for Dependencies {
    const KIND: &'static str = "text";

    fn parse(text: &str, _: &'static str) -> Result<Dependencies, Invalid> {
        let parse = |word: &str| {
            let (group, condition) = word.split_once(':').unwrap_or((word, "ready"));
            Ok((group.to_string(), StartCondition::parse(condition, "")?))
        };
        let words = text.split([' ', ',', '\n']).filter(|word| !word.is_empty());
        words.map(parse).collect::<Result<_, Invalid>>().map(Dependencies)
    }

    fn show(&self) -> String {
        let words = self.0.iter().map(|(group, it)| format!("{group}:{}", it.word()));
        words.collect::<Vec<_>>().join(" ")
    }
}
